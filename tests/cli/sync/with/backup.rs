//! `--send-only` and `restore --with`.

use super::*;
use crate::common::mount::Mount;

const BACKUP: &str = "once docs --with web:docs --send-only";

/// Returns all files with their inodes and change times, which any write alters.
fn stamps(root: &Path) -> Vec<(String, String, u64, i64, i64)> {
    let stamp = |(path, text): (String, String)| {
        let stat = root.join(&path).symlink_metadata().unwrap();
        (path, text, stat.ino(), stat.ctime(), stat.ctime_nsec())
    };
    // Any command probes the file system in `.sync/tmp`.
    tree(root).into_iter().filter(|(path, _)| path != "tmp").map(stamp).collect()
}

#[test]
#[ignore = "slow"]
fn thirty_nights_leave_the_source_alone_and_can_be_restored() {
    let Some(site) = Site::with_sshd() else { return };
    let Some(_disk) = Mount::tmpfs(&site.path("host/disk"), "40m") else { return };
    let docs = site.path("docs");
    let with = "--with web:~/disk/docs";
    site.shell(
        "mkdir -p docs/album0; seq 100000 >docs/mail; echo 1 >docs/album0/a; echo 2 >docs/deed; ln -s deed docs/link",
    );
    let mut nights = Vec::new();
    for night in 1..=30 {
        if night == 21 {
            site.shell("rm -r docs");
            site.run(&format!("once docs {with} --send-only")).expect(6).expect_stderr(&["restore"]);
            site.run(&format!("restore docs . {with}")).expect(0);
            assert_eq!(nights.last().map(|(_, last)| last), Some(&tree(&docs)));
            site.run(&format!("once docs {with} --send-only")).expect(0);
        }
        site.shell(&format!(
            "cd docs; echo {night} | tee -a mail diary note{night}; rm -f note{}; mv album* album{night}",
            night - 3
        ));
        site.shell(match night {
            4 | 24 => "cd host/disk/docs; echo damage >deed; echo stray >stray; echo diary >.syncignore",
            7 | 27 => "cd host/disk/docs; rm -r album* link; chmod 600 diary",
            9 => "cd host/disk/docs; touch -r deed ../date; echo 3 >deed; touch -r ../date deed",
            12 => "head -c 50000000 /dev/urandom >docs/video",
            13 => "rm docs/video",
            _ => "",
        });
        let before = stamps(&docs);
        let result = site.run(&format!("once docs {with} --send-only"));
        assert_eq!(stamps(&docs), before, "night {night}");
        if night == 12 {
            result.expect(1).expect_stderr(&["video"]);
            site.shell("cmp docs/diary host/disk/docs/diary");
            continue;
        }
        result.expect(0);
        assert_eq!(tree(&site.path("host/disk/docs")), tree(&docs), "night {night}");
        let runs = site.run("runs docs").stdout;
        nights.push((runs.lines().last().unwrap().split(' ').next().unwrap().to_owned(), tree(&docs)));
    }
    site.shell("rm -r docs; cat /dev/zero >host/disk/filler || :");
    for (number, (time, files)) in nights.iter().enumerate() {
        site.run(&format!("restore night{number} . --at {time} {with}")).expect(0);
        assert_eq!(tree(&site.path(&format!("night{number}"))), *files, "{time}");
    }
}

#[test]
fn restore_keeps_what_the_backup_lacks_and_changes_nothing_there() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; echo 1 | tee docs/a docs/d/b; seq 50000 >docs/d/large");
    site.run(BACKUP).expect(0);
    let first = tree(&site.path("docs/d"));
    site.shell("rm -r docs/d; echo 2 >docs/a; echo note >host/docs/note");
    site.run(BACKUP).expect(0);
    let before = stamps(&site.path("host/docs/.sync"));
    site.shell("echo unsaved >docs/a");
    assert_eq!(site.run("restore docs d --with web:docs").expect(0).stdout, "d\nd/b\nd/large\n");
    site.run("restore docs a --with web:docs").expect(0).expect_stderr(&["a.orig"]);
    site.run("restore docs note --with web:docs --reverted").expect(0);
    site.run("restore new a --with web:docs --at 2200-01-01").expect(0);
    assert_eq!(site.shell("cat docs/a docs/a.orig docs/note new/a; ls -A new"), "2 unsaved note 2 a");
    assert_eq!((tree(&site.path("docs/d")), stamps(&site.path("host/docs/.sync"))), (first, before));
    site.run("restore typo none --with web:docs").expect(1).expect_stderr(&["the log has no path 'none'"]);
    // A file system with reflinks has an intact copy.
    site.shell("test ! -e typo; rm -rf host/docs/.sync/copies; echo 3 >host/docs/a; echo mine >new/a");
    site.run("restore new a --with web:docs").expect(1).expect_stderr(&["damaged"]);
    assert_eq!(site.shell("cat new/a; ls -A new"), "mine a");
}

#[test]
fn backup_is_protected_from_wrong_directions_and_other_sources() {
    let site = Site::new();
    site.shell("mkdir docs other; echo 1 >docs/a; echo 2 >other/b");
    site.run(BACKUP).expect(0);
    for line in ["docs --with web:docs --prefer here", "docs --with web:docs --receive-only", "host/docs --with docs"] {
        site.run(&format!("once {line}")).expect(2).expect_stderr(&["is a backup", "--send-only"]);
    }
    site.run("once other --with web:docs --send-only").expect(5).expect_stderr(&["delete in web:docs: a"]);
    site.run("init other --folder docs").expect(0);
    site.run("once other --with web:docs --send-only --prefer here").expect(0);
    assert_eq!(site.shell("ls host/docs other"), "host/docs: b other: b");
    site.run(BACKUP).expect(5);
    let refused = site.run(&format!("untrust host/docs {}", site.run("id other").stdout));
    assert!(refused.code != Some(0) && refused.stderr.contains(".sync"), "{refused:?}");
    site.shell("echo 3 >host/docs/c; rm -r host/docs/.sync");
    site.once("other", "web:docs").expect(0);
    assert_eq!(site.shell("ls other"), "b c");
}

#[test]
fn source_does_not_undo_the_work_of_its_peer() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.once("docs", "desktop").expect(0);
    site.shell("echo 2 >desktop/a");
    site.run("once desktop --with web:docs --send-only").expect(0);
    site.run(&format!("{BACKUP} --prefer here")).expect(0);
    assert_eq!(site.shell("cat docs/a host/docs/a"), "1 1");
    site.once("docs", "desktop").expect(0);
    assert_eq!(site.shell("cat docs/a desktop/a"), "2 2");
}

#[test]
fn backup_expires_old_versions_and_restore_keeps_current_rules() {
    if !can_remove_old_versions() {
        return;
    }
    let site = Site::new();
    site.shell("mkdir docs; echo build >docs/.gitignore; echo 1 >docs/a");
    site.run(&format!("{BACKUP} --gitignore")).expect(0);
    site.shell("echo .env >>docs/.gitignore; rm docs/a");
    assert_eq!(site.run("restore docs . --with web:docs").expect(1).expect_stderr(&[".gitignore: "]).stdout, "a\n");
    site.shell("rm docs/a");
    for (keep, code) in [("1h", 0), ("1ms", 1)] {
        site.run(&format!("{BACKUP} --gitignore --keep {keep}")).expect(0);
        site.run(&format!("restore {keep} a --with web:docs")).expect(code);
    }
}

#[test]
fn emptied_or_lost_source_never_empties_its_backup() {
    let site = Site::new();
    site.shell("mkdir docs; for n in $(seq 12); do echo $n >docs/$n; done");
    site.run(&format!("{BACKUP} --copies never")).expect(0);
    site.shell("rm docs/*");
    site.run(BACKUP).expect(1).expect_stderr(&["--yes-delete 12"]);
    site.shell("mv docs unmounted; mkdir docs; touch docs/stray");
    site.run(&format!("{BACKUP} --prefer here")).expect(6);
    site.run("restore docs . --with web:docs").expect(0);
    site.shell("echo edited >docs/1");
    site.run(&format!("{BACKUP} --prefer here")).expect(0);
    assert_eq!(site.shell("ls host/docs | wc -l; cat host/docs/1"), "13 edited");
}

#[test]
#[ignore = "slow"]
fn unchanged_backup_sends_nothing_but_each_change_is_noticed() {
    // The change, the options of the next run, and a check of its result.
    for (change, options, check) in [
        ("touch -r a/d/f date; echo 2 >a/d/f; touch -r date a/d/f", "", "grep 2 b/d/f"),
        ("touch -r b/d/f date; echo 2 >b/d/f; touch -r date b/d/f", "", "grep 1 b/d/f"),
        ("mkdir a/d/new", "", "test -d b/d/new"),
        ("mv a/d a/e", "", "test -f b/e/f"),
        ("chmod 710 a/d", "", "ls -ld b/d | grep drwx--x---"),
        ("ln -sfn other a/link", "", "readlink b/link | grep other"),
        ("rm a/d/f", "", "test ! -e b/d/f"),
        ("rm b/d/f", "", "test -f b/d/f"),
        ("touch b/stray", "", "test ! -e b/stray"),
        ("mkfifo a/pipe", "", "host/bin/sync-peer ls b | grep pipe"),
        (": >a/.syncignore", "", "test -f b/secret"),
        ("echo more >>b/.sync/ignore; touch a/more", "", "test ! -e b/more"),
        ("", "--ignore more", "grep more b/.sync/pinned"),
        ("mv b c; cp -a c b", "", "grep 1 b/d/f"),
        ("rm -r a/d; echo file >a/d", "", "grep file b/d"),
        ("rm a/link; mkdir a/link; echo 3 >a/link/f", "", "grep 3 b/link/f; grep 1 b/d/f"),
        ("rm a/d/f; host/bin/sync-peer once a --with ./c --send-only", "", "test ! -e b/d/f"),
    ] {
        let site = Site::with_backup();
        site.shell("echo more >>a/secret; touch a/d/secret~");
        assert_eq!(site.count_sent(""), 0);
        site.shell(change);
        site.count_sent(options);
        site.shell(&format!("set -e; {check}"));
    }
}

#[test]
#[ignore = "slow"]
fn old_versions_expire_in_an_unchanged_backup() {
    let site = Site::with_backup();
    site.shell("rm a/d/f");
    eventually("the old version to expire", || {
        site.count_sent("--keep 3s");
        site.shell("find b/.sync/chunks -type f").is_empty().ok_or("it is kept")
    });
}

#[test]
fn backup_inside_its_source_is_skipped_and_named_once() {
    let site = Site::new();
    site.shell("mkdir -p docs/disk; echo 1 >docs/a");
    let night = || site.run("once docs --with docs/disk/b --send-only --quiet").expect(0).stderr;
    assert!(night().contains("not backed up: disk/b"));
    assert_eq!(night(), "");
    assert_eq!(site.shell("ls docs/disk/b docs/disk/b/disk"), "docs/disk/b: a disk docs/disk/b/disk:");
    site.shell("rm docs/a");
    site.run("restore docs a --with docs/disk/b").expect(0);
    site.run("once docs/disk/b/disk --with docs/disk/b --send-only")
        .expect(2)
        .expect_stderr(&["one contains the other"]);

    // Another backup of the source gets the plain copy, but neither the key nor the old versions.
    assert!(site.back_up("").contains("not backed up: disk/b/.sync"));
    assert_eq!([site.back_up(""), site.shell("ls -A b/disk/b")], ["", "a disk"]);
}

#[test]
fn backup_is_skipped_behind_a_bind_mount() {
    let site = Site::new();
    site.shell("mkdir -p docs/view disk; echo 1 >docs/a");
    let Some(_disk) = Mount::tmpfs(&site.path("disk"), "8m") else { return };
    let script = "mount --bind disk docs/view
        for night in 1 2; do host/bin/sync-peer once docs --with disk/b --send-only --quiet 2>&1; done; umount docs/view";
    assert!(site.shell(script).contains("not backed up: view/b"));
    assert_eq!(site.shell("ls disk/b/view"), "");
}

#[test]
fn hard_links_share_one_copy_even_if_they_are_added_later() {
    let site = Site::new();
    site.shell("mkdir -p docs/5; seq 100000 >docs/5/large; echo 1 >docs/5/small");
    let copies = || site.shell("stat -c %i b/*/large b/*/small | sort -u | wc -l");
    for change in
        [":", "cp -al docs/5 docs/1; cp -al docs/5 docs/9", "echo more >>docs/9/large; chmod 600 docs/1/small"]
    {
        site.shell(change);
        site.back_up("");
        assert_eq!(copies(), "2", "{change}");
        assert_eq!(tree(&site.path("b")), tree(&site.path("docs")));
    }
    site.shell("cp -p docs/1/small copy; mv copy docs/1/small; chmod 640 docs/1/small");
    site.back_up("");
    assert_eq!(site.shell("stat -c %a b/*/small"), "640 600 600");
}

#[test]
fn renamed_files_and_directories_keep_their_copies() {
    let site = Site::new();
    site.shell("mkdir -p docs/d/e; cd docs; echo 1 >d/e/a; echo 22 >log; echo 333 >log.1");
    site.back_up("");
    let before = site.shell("stat -c %i b/d/e b/d/e/a b/log b/log.1");
    site.shell("cd docs; mkdir new; mv d new; mv log.1 log.2; mv log log.1; : >log");
    site.back_up("");
    assert_eq!(site.shell("stat -c %i b/new/d/e b/new/d/e/a b/log.1 b/log.2"), before);
    assert_eq!(tree(&site.path("b")), tree(&site.path("docs")));
}

impl Site {
    fn with_backup() -> Self {
        let site = Self::new();
        site.shell("mkdir -p a/d; echo 1 | tee a/d/f a/secret; ln -s d a/link; echo secret >a/.syncignore");
        site.run("once a --with ./b --send-only").expect(0);
        site
    }

    /// Runs the backup, and returns the number of its changes.
    fn count_sent(&self, options: &str) -> u64 {
        let stdout = self.run(&format!("once a --with ./b --send-only --json {options}")).expect(0).stdout;
        let summary: serde_json::Value = serde_json::from_str(stdout.lines().last().unwrap()).unwrap();
        summary["sent"].as_u64().unwrap()
    }
}
