//! The limits of a backup.

use super::*;
use crate::common::mount::Mount;

impl Site {
    /// Runs `sync-peer` some days later. The dates of files stay, so the old versions are that much older.
    fn run_later(&self, days: u32, line: &str) -> Option<ProcessResult> {
        let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
        if !Path::new(&library).exists() {
            skip("faketime");
            return None;
        }
        let mut command = self.command(&Vec::from_iter(line.split(' ')));
        command.env("LD_PRELOAD", library).env("FAKETIME", format!("+{days}d"));
        command.env("NO_FAKE_STAT", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        Some(run(command).expect(0))
    }

    fn with_deleted_thesis(options: &str) -> Self {
        let site = Self::new();
        site.shell("mkdir docs; echo 1 >docs/a; echo 2 >docs/thesis");
        site.back_up(options);
        site.shell("rm docs/thesis");
        site.back_up("");
        site
    }
}

const BY_HAND: &str = "once docs --with b --send-only -q";

#[test]
fn stored_age_holds_for_commands_without_the_option() {
    let site = Site::with_deleted_thesis("--keep 90d");
    for (days, line, first_run) in
        [(40, BY_HAND, "complete"), (40, "gc b", "complete"), (91, BY_HAND, "complete"), (92, BY_HAND, "expired")]
    {
        let Some(result) = site.run_later(days, line) else { return };
        if !can_remove_old_versions() {
            return;
        }
        assert_eq!((&*result.stderr, &*site.runs("b", 1)[0]), ("", first_run), "{days}: {line}");
    }
    site.run("verify b").expect(0);
}

#[test]
fn one_run_with_a_clock_ahead_removes_nothing_but_gc_does() {
    let site = Site::with_deleted_thesis("");
    site.shell("echo 3 >docs/a");
    for (days, line, first_run) in [(400, BY_HAND, "complete"), (1, BY_HAND, "complete"), (400, "gc b", "expired")] {
        let Some(result) = site.run_later(days, line) else { return };
        if !can_remove_old_versions() {
            return;
        }
        assert_eq!((&*result.stderr, &*site.runs("b", 1)[0]), ("", first_run), "{days}: {line}");
    }
}

/// The old versions are sparse, so their removal does not end the shortage.
#[test]
fn default_size_applies_only_while_the_disk_is_short_of_space() {
    for line in [BY_HAND, "once b --with docs -q"] {
        let site = Site::new();
        let Some(_disk) = Mount::tmpfs(&site.path("disk"), "40m") else { return };
        if !can_remove_old_versions() {
            return;
        }
        site.shell("mkdir docs disk/b; ln -s disk/b b; echo 0 >docs/a");
        site.run(line).expect(0);
        if line == BY_HAND {
            // A backup keeps only the files that its runs need.
            for version in 1..=3 {
                site.shell(&format!("echo {version} >docs/a"));
                site.run(line).expect(0);
            }
            site.shell("truncate -s 4G b/.sync/chunks/*/*");
        } else {
            site.shell("for n in 1 2 3; do truncate -s 4G b/.sync/chunks/0/$(printf %064d $n); done");
        }
        let run = || (site.run(line).expect(0).stderr, site.shell("ls b/.sync/chunks/*/* | wc -l"));
        assert_eq!(run(), (String::new(), "3".to_owned()), "{line}");
        site.shell("head -c 37000000 /dev/zero >disk/other");
        let (warning, versions) = run();
        assert!(
            warning.contains("4294967296 bytes of old versions") && warning.contains("short of space"),
            "{warning}"
        );
        assert_eq!([versions, run().1], ["2", "2"], "{line}");
    }
}

#[test]
fn backup_without_stored_limits_warns_for_thirty_days() {
    let site = Site::with_deleted_thesis("");
    site.shell("rm b/.sync/limits.json");
    for (days, warns, first_run) in [(20, false, "complete"), (40, true, "complete"), (51, false, "expired")] {
        let Some(result) = site.run_later(days, BY_HAND) else { return };
        if !can_remove_old_versions() {
            return;
        }
        assert_eq!((result.stderr.contains("pass --keep once"), &*site.runs("b", 1)[0]), (warns, first_run), "{days}");
    }
}

#[test]
fn keep_of_zero_removes_all_versions_once() {
    if !can_remove_old_versions() {
        return;
    }
    let site = Site::with_deleted_thesis("--keep 90d");
    assert_eq!(site.back_up("--keep 0s --ignore thesis"), "");
    assert_eq!(site.runs("b", 1)[0], "expired", "a later rule excuses no missing version");
    site.run(&format!("restore out . --with b --at {}", site.runs("b", 0)[0])).expect(1);
    let status = site.run("status b --json").json();
    assert_eq!([&status["history_bytes"], &status["backups"][0]["keep_seconds"]], [0, 90 * 86_400]);
}

#[test]
fn keep_in_m_never_shortens_a_limit_of_days() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    let keep = || site.run("status b --json").json()["backups"][0]["keep_seconds"].clone();
    let advice = "write 6min for minutes, or 180d for months";
    site.back_up("--keep 90d");
    assert!(site.back_up("--keep 6m").contains(advice), "a run without changes");
    site.shell("rm docs/a; echo 2 >docs/b");
    assert!(site.back_up("--keep 6m").contains(advice));
    assert_eq!(keep(), 90 * 86_400);
    site.run("gc b --keep 6m --dry-run -q").expect(0).expect_stderr(&[advice]);
    assert_eq!((site.back_up("--keep 6min"), keep()), (String::new(), 360.into()));
}

#[test]
fn previous_run_may_exceed_the_size_limit_until_the_next() {
    if !can_remove_old_versions() {
        return;
    }
    let site = Site::with_deleted_thesis("--max-size 100KB");
    site.shell("mkdir docs/photos; for n in 1 2 3; do head -c 70000 /dev/urandom >docs/photos/$n; done");
    assert_eq!(site.back_up(""), "");
    site.shell("mv docs/photos .");
    assert!(site.back_up("").contains("exceed --max-size"));
    site.run("gc b").expect(0);
    site.run("restore out photos --with b").expect(0);
    assert_eq!(tree(&site.path("out/photos")), tree(&site.path("photos")));
    assert_eq!(site.runs("b", 1), ["complete"; 4]);
    assert!(site.back_up("").contains("removed before the end of --keep: raise --max-size"));
    assert_eq!(site.runs("b", 1), ["expired", "complete", "expired", "complete", "complete"]);
    assert_eq!(site.back_up(""), "");
}

#[test]
#[ignore = "slow"]
fn full_disk_fails_the_run_instead_of_removing_the_previous_one() {
    let site = Site::new();
    let Some(_disk) = Mount::tmpfs(&site.path("b"), "10m") else { return };
    if !can_remove_old_versions() {
        return;
    }
    site.shell("mkdir docs; head -c 5000000 /dev/urandom >docs/video");
    site.back_up("");
    site.shell("mv docs/video first; head -c 5000000 /dev/urandom >docs/next; echo 1 >docs/note");
    site.run(BY_HAND).expect(1).expect_stderr(&["sync-peer gc '", "/b' --keep 0s"]);
    assert_eq!(site.runs("b", 1), ["complete", "skipped"]);
    for (time, dir) in site.runs("b", 0).iter().zip(["one", "two"]) {
        site.run(&format!("restore {dir} . --with b --at {time}")).expect(0);
    }
    assert_eq!(site.shell("cmp first one/video; ls two"), "note");
    site.run("gc b --keep 0s").expect(0);
    assert_eq!(site.back_up(""), "");
    site.shell("cp first docs/next");
    site.run(BY_HAND).expect(1);
    assert_eq!(site.runs("b", 1).last().unwrap(), "skipped");
    site.run("verify b").expect(0);
}

#[test]
fn small_edit_is_saved_on_a_disk_that_another_program_has_filled() {
    let site = Site::new();
    let Some(_disk) = Mount::tmpfs(&site.path("disk"), "8m") else { return };
    let once = "once docs --with disk/b --send-only";
    site.shell("mkdir docs; echo 1 >docs/a");
    site.run(once).expect(0);
    site.shell("cat /dev/zero >disk/other || true");
    for version in ["2", "3"] {
        site.shell(&format!("echo {version} >docs/a"));
        site.run(once).expect(0);
        assert_eq!(site.shell("cat disk/b/a"), version);
    }
}

/// The runs are 40 days apart, so each has a month of its own.
#[test]
fn monthly_runs_outlive_their_age_until_the_option_ends() {
    let site = Site::new();
    site.shell("mkdir docs; echo 0 >docs/a");
    site.back_up("--keep 1d --keep-monthly 4");
    for days in [40, 80, 120, 160, 200] {
        site.shell(&format!("echo {days} >docs/a"));
        let Some(result) = site.run_later(days, BY_HAND) else { return };
        assert_eq!(result.stderr, "");
    }
    // The last run is not counted yet, because its clock may be wrong.
    assert_eq!(site.runs("b", 1), ["expired", "complete", "complete", "complete", "complete", "complete"]);
    assert_eq!(site.run("status b --json").json()["backups"][0]["keep_monthly"], 4);
    site.run(&format!("restore out a --with b --at {}", site.runs("b", 0)[1])).expect(0);
    assert_eq!(site.shell("cat out/a"), "40");

    site.run_later(200, "gc b --keep 0s");
    assert_eq!(site.runs("b", 1), ["expired", "expired", "complete", "complete", "complete", "complete"]);
    site.run_later(202, &format!("{BY_HAND} --keep-monthly 0"));
    assert_eq!(site.runs("b", 1)[2..], ["expired", "expired", "complete", "complete", "complete"]);
    assert_eq!(site.run("status b --json").json()["backups"][0]["keep_monthly"], 0);
    site.run("verify b").expect(0);
}

#[test]
fn size_limit_removes_a_yearly_run_after_the_newer_ones() {
    let site = Site::new();
    site.shell("mkdir docs; head -c 40000 /dev/urandom >docs/a");
    site.back_up("--keep 9000d --keep-yearly 2 --keep-weekly 1 --max-size 100KB");
    let mut warnings = String::new();
    for _ in 0..3 {
        site.shell("head -c 40000 /dev/urandom >docs/a");
        let Some(result) = site.run_later(400, BY_HAND) else { return };
        warnings = result.stderr;
    }
    assert!(warnings.contains("40000 bytes of old versions were removed"), "{warnings}");
    assert_eq!(site.runs("b", 1), ["complete", "expired", "complete", "complete"]);
}

#[test]
fn periods_are_only_for_backups() {
    let site = Site::new();
    site.shell("mkdir docs");
    site.run("init docs").expect(0);
    site.run("once docs --with b --keep-weekly 1").expect(2).expect_stderr(&["--send-only"]);
    site.run("run docs --with b --receive-only --keep-yearly 1").expect(2);
    site.run("gc docs --keep-monthly 1").expect(2);
    assert!(!site.path("b").exists());
}

#[test]
fn dry_gc_counts_what_gc_removes() {
    let site = Site::with_deleted_thesis("");
    for line in ["gc b --keep 0s --json --dry-run", "gc b --keep 0s --json"] {
        assert_eq!(site.runs("b", 1), ["complete"; 2]);
        let result = site.run(line).expect(0).json();
        assert_eq!([&result["contents"], &result["bytes"], &result["left"]], [1, 2, 0], "{line}");
    }
    assert_eq!(site.runs("b", 1), ["expired", "complete"]);
}

#[test]
fn gc_repairs_each_file_of_the_catalog_from_its_copy() {
    let site = Site::with_deleted_thesis("");
    for damage in [
        "for file in b/.sync/catalog/*; do printf '\\377' | dd of=$file bs=1 seek=20 conv=notrunc status=none; done",
        "rm -r b/.sync/catalog-copy",
    ] {
        site.shell(damage);
        site.run("verify b").expect(1);
        site.run("gc b").expect(0);
        site.shell("diff -r b/.sync/catalog b/.sync/catalog-copy");
        site.run("verify b").expect(0);
    }
}

#[test]
fn forget_follows_renames_and_leaves_the_versions_of_other_files() {
    let site = Site::new();
    site.shell("mkdir -p docs/conf docs/export; cd docs; echo secret1 >conf/key; echo 1 >conf/other");
    site.shell("cd docs; echo secret2 >token; echo draft >thesis; cp thesis export; seq 9 | split -l 1");
    site.back_up("");
    site.shell("cd docs; echo secret3 >conf/key; echo secret4 >token; echo final >thesis");
    site.back_up("");
    site.shell("cd docs; mv conf config; mv token export");
    site.back_up("");
    for path in ["config/key", "export"] {
        site.run(&format!("forget docs {path}")).expect(0);
    }
    site.back_up("");
    assert_eq!(site.shell("grep -rl secret b || :"), "");
    site.run(&format!("restore out thesis --with b --at {}", site.runs("b", 0)[0])).expect(0);
    assert_eq!(site.shell("cat out/thesis"), "draft");
    site.run("verify b").expect(0);
}

#[test]
fn failing_forget_stops_neither_the_run_nor_the_expiry() {
    let site = Site::new();
    site.shell("mkdir docs; echo secret >docs/key; echo 1 >docs/a");
    site.back_up("");
    site.shell("ls b/.sync/catalog*/*.pack >first; echo 2 >docs/a");
    site.back_up("");
    site.shell("rm $(cat first)");
    site.run("forget docs key").expect(0);
    site.run(&format!("{BY_HAND} --keep 0s")).expect_stderr(&["the run is recorded, but forget has failed"]);
    assert_eq!(site.runs("b", 1), ["expired", "expired", "complete"]);
    site.back_up("");
    assert_eq!(site.shell("grep -rl secret b || :"), "");
}
