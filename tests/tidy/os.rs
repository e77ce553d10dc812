//! Keeps what differs between operating systems in `crates/os`. The build for macOS finds the calls that it lacks; these checks also find
//! code that would compile there and misbehave.

use regex::Regex;

use crate::source::{File, Token, load_module_tree, tokens};
use crate::{CRATES, root};

/// Patterns for whole tokens.
const SPECIFIC: &[&str] = &[
    "target_os|target_vendor|target_env|linux",
    r#"r?#*"/(proc|sys|dev/shm)[/"].*"#,
    // On macOS, these two leave the data in the drive's cache.
    "fsync|fdatasync",
    "Inotify|WatchFlags|statx|openat2|syncfs|fallocate|fadvise|copy_file_range|ioctl_ficlone|RawDir",
    "pidfd_.+|prctl|set_child_subreaper|set_parent_process_death_signal|eventfd|timerfd_.+|epoll|Boottime",
    "sendmmsg|recvmmsg|SpliceFlags|sockopt_impl|bind_device|set_tcp_user_timeout|connect_unspec|join_multicast_v4_n",
];

fn specific_pattern() -> Regex {
    Regex::new(&format!("^(?:{})$", SPECIFIC.join("|"))).unwrap()
}

/// Returns the lines of the conditions that exclude Linux, unless they only declare or import the module `macos`.
fn stray_conditions(code: &[Token]) -> Vec<usize> {
    let is_stray = |at: &usize| {
        let text = |at: usize| code.get(at).map_or("", |token| &token.text);
        let excludes_linux = (text(at + 2) == "\"linux\"") == (text(at - 2) == "not");
        let mut item = (at + 3..code.len()).map(text).take_while(|word| !matches!(*word, ";" | "{"));
        let names_module = item.any(|word| matches!(word, "mod" | "use")) && item.any(|word| word == "macos");
        excludes_linux && text(at - 2) != "cfg_attr" && !names_module
    };
    (2..code.len()).filter(|at| code[*at].text == "target_os").filter(is_stray).map(|at| code[at].line).collect()
}

fn sources(folder: &str) -> Vec<File> {
    load_module_tree(&root().join(folder).join("src/lib.rs"), &[], false)
}

#[test]
fn only_the_os_crate_is_specific_to_a_system() {
    let pattern = specific_pattern();
    let mut wrong = Vec::new();
    for file in CRATES.iter().filter(|folder| **folder != "crates/os").flat_map(|folder| sources(folder)) {
        let found = file.tokens.iter().filter(|token| pattern.is_match(&token.text));
        wrong.extend(found.map(|token| format!("{}:{}: {}", file.path.display(), token.line, token.text)));
    }
    assert!(wrong.is_empty(), "these belong in crates/os: {wrong:#?}");
}

#[test]
fn code_that_linux_never_compiles_is_in_files_named_macos() {
    for file in sources("crates/os") {
        let lines = stray_conditions(&file.tokens);
        assert!(lines.is_empty(), "{}: move the code at the lines {lines:?} to macos.rs", file.path.display());
    }
}

/// Returns the lines that use `/dev/full` or a memory limit without an earlier check for Linux in the same function.
fn unguarded_lines(code: &[Token]) -> Vec<usize> {
    let needs_linux = |at: &usize| ["/dev/full", "ulimit -d", "ulimit -v"].iter().any(|it| code[*at].text.contains(it));
    let is_unguarded = |at: &usize| {
        let mut earlier = code[..*at].iter().rev().take_while(|token| token.text != "fn");
        !earlier.any(|token| token.text.starts_with("has_linux"))
    };
    (0..code.len()).filter(needs_linux).filter(is_unguarded).map(|at| code[at].line).collect()
}

#[test]
fn cli_tests_skip_what_macos_lacks() {
    let example = r#"fn guarded() { if has_linux_kernel("/dev/full") { open("/dev/full") } }
        fn unguarded() { sh("ulimit -d 1") }"#;
    assert_eq!(unguarded_lines(&tokens(example)), [2]);
    for file in load_module_tree(&root().join("tests/cli/main.rs"), &[], true) {
        let lines = unguarded_lines(&file.tokens);
        assert!(lines.is_empty(), "{}: guard the lines {lines:?} with has_linux_kernel", file.path.display());
    }
}

#[test]
fn checks_find_known_faults() {
    let pattern = specific_pattern();
    let is_specific = |code| tokens(code).iter().any(|token| pattern.is_match(&token.text));
    assert!(
        [r#"read("/proc/self/stat")"#, r#"Path::new("/sys")"#, "fs::fsync(file)", "pidfd_open(id)"]
            .into_iter()
            .all(is_specific)
    );
    assert!(![r#"get("/proclaim")"#, "file.sync_all() // fsync"].into_iter().any(is_specific));
    let code = r#"#[cfg(target_os = "macos")] mod macos;
        #[cfg(target_os = "linux")] fn fast() {}
        #[cfg(target_os = "macos")] fn slow() {}
        #[cfg(not(target_os = "linux"))] fn slow() {}"#;
    assert_eq!(stray_conditions(&tokens(code)), [3, 4]);
}
