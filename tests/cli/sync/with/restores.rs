//! Tests of the options of `restore`, and of the commands that read another directory.

use std::os::unix::fs::MetadataExt;

use super::sudo::{AS_OWNER, site_of_other_user};
use super::*;

fn site_with_backup() -> Site {
    let site = Site::new();
    site.shell("mkdir -m 750 docs; mkdir docs/d; echo 1 | tee docs/a docs/b docs/d/c docs/d/e");
    site.run("once docs --with host:b --send-only").expect(0);
    site
}

#[test]
fn dry_run_lists_the_several_paths_that_a_restore_writes() {
    let site = site_with_backup();
    let line = "restore out d/c a d --with host:b";
    let planned = site.run(&format!("{line} --dry-run")).expect(0).stdout;
    assert!(site.run(&format!("{line} -n --json")).expect(0).stdout.contains(r#""dry_run":true"#));
    site.run("restore out a missing --with host:b").expect(1);
    assert!(!site.path("out").exists());
    assert_eq!([planned, site.run(line).expect(0).stdout], ["a\nd\nd/c\nd/e\n"; 2]);
    assert_eq!(site.files("out"), "a d/c d/e");
}

#[test]
fn synchronised_directory_restores_several_paths_after_a_dry_run() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 | tee docs/a docs/b docs/c");
    let once = || site.run("once docs --with peer --copies always").expect(0);
    once();
    site.shell("rm docs/a docs/b");
    once();
    assert_eq!(site.run("restore docs a b --dry-run").expect(0).stdout, "a\nb\n");
    assert_eq!(site.files("docs"), "c");
    assert_eq!(site.run("restore docs a b").expect(0).stdout, "a\nb\n");
    assert_eq!(site.files("docs"), "a b c");
}

#[test]
fn file_with_other_rules_stays_and_fails_the_restore() {
    let site = Site::new();
    site.shell(
        "mkdir -p docs/d; echo old | tee docs/a docs/.syncignore docs/d/.syncignore; chmod 644 docs/.syncignore",
    );
    site.run("once docs --with host:b --send-only").expect(0);
    site.shell("rm docs/a; chmod 600 docs/.syncignore; echo secret >>docs/d/.syncignore");
    for option in ["--dry-run", ""] {
        let result = site.run(&format!("restore docs . --with host:b {option}"));
        assert_eq!(result.expect(1).expect_stderr(&["d/.syncignore: it differs"]).stdout, ".syncignore\na\n");
    }
    assert_eq!(site.shell("cat docs/d/.syncignore"), "old secret");
    assert_eq!(site.run("restore docs . d/.syncignore --with host:b").expect(0).stdout, "d/.syncignore\n");
    assert_eq!(site.run("restore docs . --with host:b").expect(0).stdout, "");
}

/// The second thread could create its temporary file while the first one has made the directory writable.
#[test]
fn only_writable_directories_get_a_second_writer() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(
        "cd docs; mkdir closed open; for n in $(seq 20); do echo $n | tee closed/c$n open/o$n; done; chmod 555 closed",
    );
    site.back_up("");
    site.shell("chown -R 65534 b");
    if site.trace("-e trace=none", "--version").is_none() {
        return;
    }
    for (dir, expected) in [("closed", false), ("open", true)] {
        site.shell(&format!(
            "strace -f -s 99 -o trace -e trace=openat {AS_OWNER} ./sync-peer restore out {dir} --with b"
        ));
        assert_eq!(fs::read_to_string(site.path("trace")).unwrap().contains(".2.tmp~"), expected, "{dir}");
        site.shell(&format!("diff -r docs/{dir} out/{dir}"));
    }
}

#[test]
fn restore_leaves_the_temporary_file_of_a_running_one_alone() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a; head -c 1000000 /dev/urandom >docs/video");
    site.run("once docs --with host:b --send-only").expect(0);
    site.set_ssh(&format!("({SSH}) | {{ dd bs=1 count=50000 2>/dev/null; cat >/dev/null; }}"));
    let mut first = Process::start(site.command(&["restore", "out", "video", "--with", "host:b"]));
    let names = || fs::read_dir(site.path("out")).map_or(0, Iterator::count);
    eventually("a temporary file", || if names() == 1 { Ok(()) } else { Err(names()) });
    site.run("restore out a --with host/b").expect(0);
    assert_eq!(names(), 2);
    first.kill();
    site.run("restore out video --with host/b").expect(0);
    assert_eq!(site.shell("diff -r docs out"), "");
}

#[test]
fn runs_ls_and_verify_read_a_remote_backup() {
    let site = site_with_backup();
    for command in ["runs", "ls", "verify"] {
        let [remote, local] =
            ["--with host:b", "host/b"].map(|place| site.run(&format!("{command} {place} --json")).expect(0).stdout);
        assert!(remote == local && !local.is_empty(), "{remote} {local}");
    }
    assert_eq!(site.run("ls d --with host:b").expect(0).stdout, site.run("ls host/b d").expect(0).stdout);
    site.shell("printf x 1<>host/b/a");
    assert!(site.run("verify --with host:b").expect(1).stdout.starts_with("a: "));
    site.run("runs --with host:none").expect(5).expect_stderr(&["not mounted"]);
    site.run("runs").expect(2);
}

#[test]
fn replaced_version_stays_private_and_without_setuid() {
    let site = site_with_backup();
    site.shell("echo tampered >docs/a; chmod 4755 docs/a");
    site.run("restore docs a --with host:b").expect(0);
    assert_eq!(site.path("docs/a.orig").metadata().unwrap().mode() & 0o7777, 0o700);
}

#[test]
fn backup_restore_and_verify_show_a_bar_only_on_a_terminal() {
    if !(crate::common::system::has_linux_kernel("script -c") && has(&["script"])) {
        return;
    }
    let site = Site::new();
    site.shell("mkdir docs; head -c 300000 /dev/urandom >docs/video");
    for line in ["once docs --with b --send-only --rate 200KiB", "restore out . --with b", "verify b"] {
        let program = env!("CARGO_BIN_EXE_sync-peer");
        let screen = site.shell(&format!("TERM=xterm script -qec \"stty cols 100; '{program}' {line}\" /dev/null"));
        assert!(screen.contains("KiB, ") && screen.contains("1 file and"), "{line}: {screen}");
        assert!(!site.run(line).expect(0).stderr.contains("1 file and"));
    }
}

#[test]
fn restore_from_a_host_omits_holes_and_compresses_only_with_the_option() {
    let site = Site::new();
    site.shell("mkdir docs; yes a line | head -c 300000 >docs/text; truncate -s 3M docs/sparse");
    site.shell("echo a >docs/small; truncate -s 9000 docs/small; truncate -s 1000000 docs/ends; echo b >>docs/ends");
    site.run("once docs --with host:b --send-only").expect(0);
    site.set_ssh(&SSH.replace(
        "cd host && HOME=$PWD PATH=$PWD/bin exec /bin/sh -c \"exec $1\"",
        "cd host && HOME=$PWD PATH=$PWD/bin /bin/sh -c \"$1\" | tee ../sent",
    ));
    for (dir, option, bytes) in [("small", "--compress", 0..10_000), ("large", "", 300_000..320_000)] {
        site.run(&format!("restore {dir} . --with host:b {option}")).expect(0);
        site.shell(&format!("diff -r docs {dir}"));
        let sent = site.path("sent").metadata().unwrap().len();
        assert!(bytes.contains(&sent), "{sent} bytes {option}");
    }
}

#[test]
fn intact_file_is_restored_although_its_twin_is_damaged() {
    let site = Site::new();
    site.shell("mkdir a; seq 9 | tee a/small1 >a/small2; seq 30000 | tee a/large1 >a/large2");
    site.run("once a --with ./b --send-only").expect(0);
    site.shell("for name in small2 large2; do echo x | dd of=b/$name conv=notrunc; touch -r a/$name b/$name; done");
    site.run("restore c . --with ./b").expect(0);
    site.shell("diff -r a c");
}
