//! Checks that a clone is small, and builds and tests the same everywhere.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::{files, root, skip};

/// Returns the entries of `git ls-files`, or none if the test must be skipped.
pub(crate) fn listed(options: &[&str]) -> Vec<String> {
    let mut git = Command::new("git");
    git.args(["-c", "safe.directory=*", "ls-files", "-z"]).args(options).current_dir(root());
    let listed = match git.output() {
        Ok(listed) if root().join(".git").exists() => listed,
        _ => {
            skip::skip("a git repository");
            return Vec::new();
        }
    };
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    String::from_utf8_lossy(&listed.stdout).split_terminator('\0').map(str::to_owned).collect()
}

/// Large files must not be committed, because every user downloads them, and git keeps them in its history for ever.
#[test]
fn repository_has_no_large_file() {
    let mut large = listed(&[]);
    large.retain(|name| root().join(name).metadata().is_ok_and(|file| file.len() > 256 << 10));
    assert_eq!(large, [""; 0]);
}

/// Git for Windows writes CRLF, and a link's path in place of the link. Only `cargo package` reads the links to the licences.
#[test]
fn clone_on_windows_has_the_same_sources() {
    let mut changed = listed(&["--stage", "--eol"]);
    changed.retain(|entry| {
        (entry.starts_with("120000") && !entry.contains("/LICENSE-"))
            || (!entry.contains("eol=lf") && !entry.contains("attr/-text"))
    });
    assert_eq!(changed, [""; 0]);
}

/// The lessons are copies, because a published crate has only its own directory.
#[test]
fn lessons_equal_their_scenarios() {
    let mut compared = 0;
    for lesson in files(&root().join("crates/sim/src/play/lessons"), "netsim") {
        let scenario = match lesson.file_name().unwrap().to_str().unwrap() {
            "raft-figure-8.netsim" => "crates/sim/tests/protocols/simulation/scripts/figure-8.netsim".to_owned(),
            name => format!("docs/scenarios/{name}"),
        };
        let Ok(text) = fs::read(root().join(&scenario)) else { continue };
        assert!(text == fs::read(&lesson).unwrap(), "copy {scenario} to {}", lesson.display());
        compared += 1;
    }
    assert!(compared >= 20, "only {compared} lessons have a scenario");
}

#[test]
fn listed_tests_exist() {
    let sources = ["crates", "src", "tests"].into_iter().flat_map(|dir| files(&root().join(dir), "rs"));
    let code: String = sources.map(|path| fs::read_to_string(path).unwrap()).collect();
    let lines = code.lines().map(|line| line.trim_start().trim_start_matches("async "));
    let functions: BTreeSet<_> = lines.filter_map(|line| line.strip_prefix("fn ")?.split('(').next()).collect();
    let lists = concat!(include_str!("../long.txt"), include_str!("../gvisor.txt"));
    for test in lists.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        assert!(
            functions.contains(test.rsplit(':').next().unwrap()),
            "a list in tests names {test}, which does not exist"
        );
    }
}

#[test]
fn only_a_rebuild_is_incremental() {
    let dir = tempfile::TempDir::with_prefix("a b").unwrap();
    let compile = || {
        let mut wrapper = Command::new(root().join("scripts/rustc-wrapper.sh"));
        wrapper
            .args(["printf", "%s,", "-C", "incremental=i", "", "-C", "extra-filename=-1", "--out-dir"])
            .arg(dir.path());
        String::from_utf8(wrapper.output().unwrap().stdout).unwrap().split_once("--out-dir").unwrap().0.to_owned()
    };
    if Command::new("bash").arg("--version").output().is_err() {
        return skip::skip("bash");
    }
    fs::write(dir.path().join("other-2.d"), "").unwrap();
    assert_eq!(compile(), ",-C,extra-filename=-1,");
    fs::write(dir.path().join("own-1.d"), "").unwrap();
    assert_eq!(compile(), "-C,incremental=i,,-C,extra-filename=-1,");
}

#[test]
fn scripts_keep_the_users_wrapper_for_rustc() {
    let home = tempfile::tempdir().unwrap();
    let wrapper_after = |setup: &str| {
        let script = format!(
            r#"{setup}; root=$0 name=test; . "$root/scripts/lib.sh"; need_cargo; printf "<%s>" "$RUSTC_WRAPPER""#
        );
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!("cargo() {{ :; }}; {script}")])
            .arg(root())
            .env_clear()
            .env("CARGO_HOME", home.path());
        String::from_utf8(shell.output().unwrap().stdout).unwrap()
    };
    assert_eq!(wrapper_after("RUSTC_WRAPPER=sccache"), "<sccache>");
    assert_eq!(wrapper_after("CARGO_INCREMENTAL=1"), "<>");
    assert_eq!(wrapper_after(r#"echo 'build.rustc-wrapper = "sccache"' >"$CARGO_HOME/config.toml""#), "<>");
}
