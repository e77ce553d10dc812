//! Tests of the options of `restore`, and of the commands that read another directory.

use std::os::unix::fs::MetadataExt;

use super::attributes::{ACCESS, DEFAULT, acl};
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

/// A worker could create its temporary file while the first thread has made the directory writable.
#[test]
fn only_writable_directories_get_a_worker() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(
        "cd docs; mkdir closed open; for n in $(seq 20); do echo $n | tee closed/c$n open/o$n; done; chmod 555 closed",
    );
    site.back_up("");
    site.shell(&format!("chown -R 65534 b; {AS_OWNER} sh -ec 'mkdir -p out/closed out/open; chmod 555 out/closed'"));
    if site.trace("-e trace=none", "--version").is_none() {
        return;
    }
    for (dir, expected) in [("closed", false), ("open", true)] {
        site.shell(&format!(
            "strace -f -s 99 -o trace -e trace=openat {AS_OWNER} ./sync-peer restore out {dir} --with b"
        ));
        let trace = fs::read_to_string(site.path("trace")).unwrap();
        let has_worker = trace.lines().any(|line| line.contains(".tmp~") && !line.contains(".1.tmp~"));
        assert_eq!(has_worker, expected, "{dir}");
        site.shell(&format!("diff -r docs/{dir} out/{dir}"));
    }
}

/// Creates `docs/tree`, which has enough entries for a worker.
const TREE: &str = "mkdir -p docs/tree/sub/empty; cd docs/tree; for n in $(seq 20); do echo $n >sub/$n; done; \
                    ln -s sub link; : >void; truncate -s 200000 sparse; chmod 666 sub/1 sub/2; chmod 400 sub/3";

#[test]
fn directory_that_is_built_as_a_whole_equals_its_source() {
    let site = Site::new();
    site.shell(&format!("{TREE}; chmod 1750 sub; chmod 555 sub/empty; touch -h -t 200101010000 . * sub/*"));
    if rustix::process::geteuid().is_root() {
        site.shell("cd docs/tree; chown -h 4242:4343 link sub/4 sub/5 sub/empty; chmod 4750 sub/5");
    }
    site.back_up("");
    site.run("restore out . --with b --allow-setuid").expect(0);
    assert_eq!(site.inventory("out"), site.inventory("docs"));
    site.shell("diff -r docs out");
    assert_eq!(site.run("restore out . --with b --allow-setuid").expect(0).stdout, "");
}

#[test]
fn directory_that_is_built_as_a_whole_inherits_no_acl() {
    let Some(site) = Site::with_attribute(ACCESS) else { return };
    site.shell(TREE);
    site.shell("mkdir out");
    site.set("out", DEFAULT, &acl(5));
    site.back_up("");
    site.run("restore out tree --with b").expect(0);
    assert_eq!(site.inventory("out/tree"), site.inventory("docs/tree"));
    for path in ["out/tree", "out/tree/sub", "out/tree/sub/7"] {
        assert_eq!([ACCESS, DEFAULT].map(|name| site.get(path, name)), [None, None], "{path}");
    }
}

#[test]
fn killed_restore_shows_no_partial_file_and_the_next_one_cleans_up() {
    let site = Site::new();
    site.shell(TREE);
    site.back_up("");
    let kill = "-e trace=pwrite64 -e inject=pwrite64:signal=KILL:when=9";
    if site.trace(kill, "restore out . --with b").is_none() {
        return;
    }
    assert_eq!((site.shell("ls out"), site.shell("ls -A out | wc -l")), (String::new(), "1".to_owned()));
    // Another user could give such a name to a directory that only root can empty.
    site.shell("cd out; mkdir -m 700 .sync-peer-restore.tmp~; echo 1 >.sync-peer-restore.tmp~/foreign");
    site.run("restore out . --with b").expect(0);
    site.shell("rm out/.sync-peer-restore.tmp~/foreign; rmdir out/.sync-peer-restore.tmp~; diff -r docs out");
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
    site.run("once a --with host:b --send-only").expect(0);
    site.shell(
        "for name in small2 large2; do echo x | dd of=host/b/$name conv=notrunc; touch -r a/$name host/b/$name; done",
    );
    for (out, backup) in [("near", "host/b"), ("far", "host:b")] {
        site.run(&format!("restore {out} . --with {backup}")).expect(0);
        site.shell(&format!("diff -r a {out}"));
    }
}
