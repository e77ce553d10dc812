//! The guards of a backup under another home or host name.

use super::*;
use crate::common::inside;
use crate::common::system::{can_show_proc, is_proc_hidden};

const BACKUP: &str = "once docs --with mnt/b --send-only --quiet";

/// A user namespace needs `/proc`. Without it, only root can have a host name of its own.
fn in_uts_namespace() -> Command {
    let mut command = Command::new("unshare");
    command.arg(if is_proc_hidden() { "-u" } else { "-ru" });
    command
}

impl Site {
    /// Has 40 texts and 15 photos, and their backup from the host `first`.
    fn with_first_night() -> Option<Self> {
        if !can_show_proc() {
            return None;
        }
        if !in_uts_namespace().args(["hostname", "probe"]).output().is_ok_and(|it| it.status.success()) {
            skip("a UTS namespace");
            return None;
        }
        let site = Self::new();
        site.shell(
            "mkdir -p docs/texts docs/photos mnt
            for n in $(seq 40); do echo $n >docs/texts/$n; done; for n in $(seq 15); do echo p$n >docs/photos/$n; done",
        );
        let result = site.on_host("first", BACKUP).expect(0).expect_stderr(&["starting a new backup in mnt/b"]);
        assert_eq!(result.stderr.lines().count(), 1);
        Some(site)
    }

    fn on_host(&self, name: &str, line: &str) -> ProcessResult {
        let mut outer = in_uts_namespace();
        outer.args(["sh", "-c", r#"hostname "$0" && exec "$@""#, name]);
        run(inside(outer, &self.command(&Vec::from_iter(line.split(' ')))))
    }

    /// Runs `change`, and then the backup without its cache.
    fn night(&self, host: &str, change: &str) -> ProcessResult {
        self.shell(&format!("rm -rf state; {change}"));
        self.on_host(host, BACKUP)
    }
}

#[test]
fn same_directory_or_snapshot_under_a_new_host_name_continues_in_silence() {
    let Some(site) = Site::with_first_night() else { return };
    let edits = "for file in docs/texts/*; do echo more >>$file; done; rm -r docs/photos";
    let snapshot = "mv docs old; cp -a old docs; rm docs/texts/[1-3]; echo more >>docs/texts/4";
    for (host, change) in [("second", edits), ("third", snapshot)] {
        assert_eq!(site.night(host, change).expect(0).stderr, "");
        assert_eq!(tree(&site.path("mnt/b")), tree(&site.path("docs")));
    }
    site.shell("rm -r state docs/texts/5");
    assert!(!site.on_host("fourth", &format!("{BACKUP} --dry-run")).expect(0).stderr.contains("refused"));
    site.night("fourth", "rm docs/texts/[12]?").expect(6).expect_stderr(&["--yes-delete 21"]);
    // Earlier releases store no identity.
    site.night("fourth", "cp -a mnt/b/texts docs; rm docs/texts/5 mnt/b/.sync/source.json").expect(5);
}

#[test]
fn other_server_with_equal_names_is_refused() {
    let Some(site) = Site::with_first_night() else { return };
    let stored = tree(&site.path("mnt/b"));
    let equal_stamps = "mv docs own; cp -a own docs
        for n in 1 2 3 4 5 6; do echo x >docs/texts/$n; touch -r own/texts/$n docs/texts/$n; done";
    site.night("other", equal_stamps).expect(5).expect_stderr(&["--prefer here"]);
    assert_eq!(tree(&site.path("mnt/b")), stored);

    // Two files differ, and did so before the last run.
    site.shell("cp -p own/texts/[1-4] docs/texts; mv docs clone; mv own docs");
    site.night("first", "").expect(0);
    site.night("other", "mv docs own; mv clone docs").expect(5);
}

#[test]
fn hostname_shows_another_server_only_at_the_top_or_in_etc() {
    let Some(site) = Site::with_first_night() else { return };
    site.night("first", "mkdir docs/etc; echo a | tee docs/etc/hostname >docs/texts/hostname").expect(0);
    site.night("second", "echo b >>docs/texts/hostname").expect(0);
    site.night("third", "echo b >>docs/etc/hostname").expect(5);
}

#[test]
fn new_files_excuse_a_missing_directory_only_if_they_replace_it() {
    let Some(site) = Site::with_first_night() else { return };
    let night = |to: &str, lost: &str| {
        let new = format!("mkdir -p docs/{to}; for n in $(seq 15); do mktemp -u >docs/{to}/new$n; done");
        site.night("first", &format!("rm -rf old; mv docs old; cp -a old docs; rm -r docs/{lost}; {new}")).expect(0)
    };
    assert_eq!(night("renewed", "photos").stderr, "");
    night("texts", "renewed").expect_stderr(&["lacks 15 of the 55 files"]);
}

#[test]
fn unmounted_disk_is_refused_with_the_cache_and_named_without_it() {
    let Some(site) = Site::with_first_night() else { return };
    site.shell("mv mnt disk; mkdir mnt");
    site.on_host("second", BACKUP).expect(5).expect_stderr(&["Mount its disk"]);
    site.night("second", "").expect(0).expect_stderr(&["starting a new backup"]);
}

#[test]
fn partial_restore_gets_a_warning_whose_command_completes_it() {
    let Some(site) = Site::with_first_night() else { return };
    let whole = tree(&site.path("docs"));
    for loss in ["mv docs lost", "rm -r state docs/*", "rm -r docs/*"] {
        site.shell(&format!("{loss}; host/bin/sync-peer restore docs texts --with mnt/b"));
        let warning = site.on_host("first", BACKUP).expect(0).expect_stderr(&["lacks 15 of the 55 files"]).stderr;
        site.shell(&format!("host/bin/{}", warning.split_once(" as in ").unwrap().1));
        assert_eq!(tree(&site.path("docs")), whole);
        assert_eq!(site.on_host("first", BACKUP).expect(0).stderr, "");
    }
}
