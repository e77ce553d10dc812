//! The runs of a backup, and what `restore` and `verify` read.

use super::*;

#[test]
fn time_selects_only_a_state_that_the_backup_received() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("echo 2 >docs/a");
    site.log_changes();
    let between = now();
    site.shell("echo 3 >docs/a");
    site.back_up("");
    let log = site.run("log docs a").stdout;
    assert_eq!(log.lines().count(), 3);
    let first = log.split_whitespace().nth(1).unwrap();
    for (at, text) in [(&*between, "1"), (&site.runs("b", 0)[1], "3"), (first, "1")] {
        site.run(&format!("restore out . --with b --at {at}")).expect(0);
        assert_eq!(site.shell("cat out/a"), text, "{at}");
    }
    site.run(&format!("checkout b past --at {between}")).expect(0);
    assert_eq!((site.shell("cat past/a"), site.runs("docs", 0)), ("1".to_owned(), site.runs("b", 0)));
    assert_eq!(site.run("status docs --json").json()["backups"][0]["last_success"], site.runs("b", 0)[1]);
}

#[test]
fn continuous_backup_records_each_state_and_restore_undoes_the_last_change() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    let _source = site.start("run docs --with web:docs --send-only --max-size 1");
    site.wait_for("host/docs/a");
    site.run("wait docs").expect(0);
    let first = now();
    site.shell("echo 22 >docs/a");
    site.run("wait docs").expect(0);
    site.run("once docs --with web:docs --send-only").expect(6).expect_stderr(&["another sync-peer"]);
    site.run("restore docs a").expect(0);
    site.run("wait docs").expect(0);
    site.run(&format!("restore out . --with web:docs --at {first}")).expect(0);
    assert_eq!(site.shell("cat docs/a host/docs/a out/a"), "1 1 1");
    eventually("three runs", || Some(site.runs("host/docs", 1)).filter(|runs| runs.len() >= 3).ok_or("fewer"));
}

#[test]
fn verify_finds_damaged_and_missing_old_versions() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/small; seq 20000 >docs/large; seq 30000 50000 >docs/stays");
    site.back_up("");
    site.shell("rm b/.sync/manifests/*/*; mv docs/small docs/large .");
    site.back_up("");
    site.run("verify b").expect(0);
    site.run(&format!("restore out . --with b --at {}", site.runs("b", 0)[0])).expect(0);
    site.shell("cmp large out/large; cmp docs/stays out/stays");
    site.shell("rm b/.sync/chunks/*/*; for old in b/.sync/files/*/*; do printf x 1<>$old; done");
    let found = site.run("verify b").expect(1).stdout;
    for (path, what) in [("small: ", "is missing"), ("large: ", "is damaged")] {
        assert!(found.lines().any(|line| line.starts_with(path) && line.ends_with(what)), "{found}");
    }
}

/// A second thread writes such files.
#[test]
fn restore_of_many_small_files_reports_each_in_order() {
    let site = Site::new();
    site.shell("mkdir -p docs/a docs/tight docs/z; for d in a tight z; do for n in $(seq 10 59); do echo $d$n >docs/$d/$n; done; done");
    site.shell(": >docs/a/11; seq 30000 >docs/z/40; chmod 555 docs/tight");
    site.back_up("");
    site.shell("mkdir -p out/z; : >out/z/.sync-peer-restore.2.tmp~; echo other >out/z/58");
    // A file system with reflinks has an intact copy.
    site.shell("rm -rf b/.sync/copies; printf x 1<>b/a/30");
    let restored = site.run("restore out . --with b").expect(1).expect_stderr(&["a/30", "damaged"]);
    let paths = Vec::from_iter(restored.stdout.lines().filter(|line| line.contains('/')));
    assert!(paths.len() >= 149 && paths.is_sorted(), "{paths:?}");
    assert_eq!(site.path("out/tight").metadata().unwrap().mode() & 0o777, 0o555);
    let differences = site.shell("diff -r docs out || true; chmod 755 docs/tight b/tight out/tight");
    assert_eq!(differences, "Only in docs/a: 30 Only in out/z: 58.orig");
}

#[test]
fn time_before_the_first_run_names_the_start_of_the_log() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    let result = site.run("restore out a --with b --at 1d");
    assert!(result.stderr.contains("the log begins only at 20") && !site.path("out").exists(), "{result:?}");
}

#[test]
fn interrupted_restore_reports_each_written_file() {
    let site = Site::new();
    site.shell("mkdir -p docs/a docs/z; for n in $(seq 10 59); do echo $n >docs/a/$n; done");
    site.shell("head -c 1000000 /dev/urandom >docs/z/video");
    site.run("once docs --with host:b --send-only").expect(0);
    site.set_ssh(&format!("({SSH}) | {{ dd bs=1 count=50000 2>/dev/null; cat >/dev/null; }}"));
    let mut restore = Process::start(site.command(&["restore", "out", ".", "--with", "host:b"]));
    site.wait_for("out/a/59");
    eventually("a temporary file", || {
        fs::read_dir(site.path("out/z")).ok().and_then(|mut all| all.next()).ok_or("none")
    })
    .unwrap();
    restore.signal("TERM");
    assert!(!restore.wait_for_exit().success());
    assert_eq!(restore.out.text().lines().filter(|line| line.contains("a/")).count(), 50);
    assert_eq!(site.shell("ls -A out/z"), "");
}

#[test]
fn restored_directories_get_their_modes() {
    let site = Site::new();
    site.shell("mkdir -p docs/d/e; echo 1 >docs/d/e/a; chmod 775 docs/d; chmod 750 docs/d/e");
    site.back_up("");
    site.shell("chmod 777 docs");
    site.back_up("");
    let modes = |dir: &str| ["", "d", "d/e"].map(|at| site.path(dir).join(at).metadata().unwrap().mode() & 0o777);
    site.run("restore new d/e/a --with b").expect(0);
    assert_eq!(modes("new"), [0o777, 0o775, 0o750]);
    site.shell("rm -r new/d/e; chmod 711 new/d");
    site.run("restore new d/e/a --with b").expect(0);
    assert_eq!(modes("new"), [0o777, 0o711, 0o750]);
}

#[test]
fn quiet_once_keeps_its_json_events_and_ready_file() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 | tee docs/a docs/b");
    let result = site.run("once docs --with b --send-only -q --json --ready-file ready --ignore b").expect(0);
    assert!(["ready", "warning", "summary"].iter().all(|event| result.stdout.contains(event)), "{result:?}");
    assert!(site.path("ready").exists());
}

impl Site {
    /// Replaces `docs/monday`, and kills the next run once `note` has arrived. The new dump would take minutes.
    fn cut_run(&self) {
        self.shell("rm -f docs/monday; echo new >docs/note; head -c 5000000 /dev/urandom >docs/tuesday");
        let mut source = self.start("once docs --with b --send-only --rate 50KiB");
        self.wait_for("b/note");
        eventually("the events", || {
            let is_logged = self.run("ls b").stdout.contains("tuesday") && !self.path("b/monday").exists();
            is_logged.then_some(()).ok_or("they have not arrived")
        });
        source.kill();
        eventually("the end of the agent", || {
            let status = self.run("status b").stdout;
            if status.contains("is not running") { Ok(()) } else { Err(status) }
        });
    }
}

#[test]
fn restore_after_a_cut_run_gives_the_last_one_that_ended() {
    let site = Site::new();
    site.shell("mkdir docs; echo dump >docs/monday; echo 1 >docs/old");
    site.back_up("");
    site.shell("rm docs/old");
    site.back_up("");
    site.cut_run();
    site.run("gc b").expect(0);
    let result = site.run("restore whole . --with b").expect(0).expect_stderr(&["a later one was cut"]);
    assert_eq!(site.files("whole"), "monday");
    site.run("verify b").expect(0).expect_stderr(&["was cut"]);

    let advice = result.stderr.split_once("add --at ").unwrap().1.split_whitespace().next().unwrap();
    site.run(&format!("restore later . --with b --at {advice}")).expect(1).expect_stderr(&["tuesday"]);
    // Only the end of a run brings the owners.
    let incomplete = i32::from(rustix::process::geteuid().is_root());
    site.run("restore named note --with b").expect(incomplete).expect_stderr(&["left out the owner"]);
    site.run("restore named old --with b").expect(0);
    assert_eq!([site.files("later"), site.files("named")], ["note", "note old"]);

    // An earlier release removes the mark when it receives data.
    site.shell("mv b/.sync/tmp/run-* .");
    site.run("restore unmarked . --with b").expect(1);
    assert_eq!(site.files("unmarked"), "note");
    site.shell("mv run-* b/.sync/tmp");
    if can_remove_old_versions() {
        site.run("gc b --keep 0s").expect(0);
        site.run("restore expired . --with b").expect(1).expect_stderr(&["has expired"]);
        assert_eq!(site.files("expired"), "note");
    }
    site.shell("rm docs/tuesday");
    site.back_up("");
    assert_eq!(site.run("restore next . --with b").expect(0).stderr, "");
}

#[test]
fn files_of_a_cut_first_run_can_be_restored() {
    let site = Site::new();
    site.shell("mkdir docs");
    site.cut_run();
    site.run("restore out . --with b").expect(1).expect_stderr(&["tuesday"]);
    assert_eq!(site.files("out"), "note");
}

#[test]
fn run_with_a_clock_in_the_past_hides_no_other_and_at_names_its_choice() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("echo 2 >docs/a");
    site.back_up("");
    let (times, file) = (site.runs("b", 0), site.path("b/.sync/runs.jsonl"));
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(&times[1], "2001-02-03T04:05:06Z")).unwrap();
    site.run(&format!("restore first . --with b --at {}", times[0])).expect(0).expect_stderr(&[&times[0][..19]]);
    site.run("restore past . --with b --at 2001-02-03").expect(0).expect_stderr(&["run of 2001-02-03T04:05:06Z (UTC)"]);
    site.run("restore last . --with b").expect(0);
    assert_eq!(site.shell("cat first/a past/a last/a"), "1 2 2");
}

#[test]
#[ignore = "slow"]
fn run_lacks_the_files_that_it_has_found_deleted() {
    let site = Site::new();
    site.shell("mkdir -p docs/d docs/f; echo 1 >docs/d/a; echo 3 >docs/f/earlier");
    site.back_up("");
    site.shell("rm docs/f/earlier; echo 4 >docs/f/note; head -c 600000 /dev/urandom >docs/video");
    let mut source = site.start("once docs --with b --send-only --rate 100KiB");
    site.wait_for("b/f/note");
    site.shell("mv docs/d .");
    site.run("wait docs").expect(0); // makes the source scan
    assert!(source.wait_for_exit().success());
    site.run("restore out . --with b").expect(0);
    site.run(&format!("checkout b past --at {}", site.runs("b", 0)[1])).expect(0);
    assert_eq!(["b", "out", "past"].map(|dir| site.files(dir)), ["f/note video"; 3]);
}

/// Repeats `act` until `process` has ended, and returns its exit code.
fn beside(process: &mut Process, mut act: impl FnMut(usize)) -> Option<i32> {
    let mut count = 0;
    eventually("the end of the run", || {
        if process.has_exited() {
            return Ok(());
        }
        count += 1;
        act(count);
        Err(process.err.text())
    });
    process.wait_for_exit().code()
}

impl Site {
    /// Starts a backup of some seconds, and returns when it has listed `docs/0/video`.
    fn start_slow_run(&self) -> Process {
        self.shell("mkdir -p docs/0; echo 1 >docs/0/stored");
        self.back_up("");
        self.shell("echo 2 >docs/note; head -c 900000 /dev/urandom >docs/0/video");
        let source = self.start("once docs --with b --send-only --rate 100KiB");
        eventually("the events", || self.run("ls b").stdout.contains("video").then_some(()).ok_or("none"));
        source
    }
}

#[test]
#[ignore = "slow"]
fn folder_that_moves_once_during_a_run_is_restored() {
    let site = Site::new();
    let mut source = site.start_slow_run();
    site.shell("mv docs/0 docs/1");
    assert!(source.wait_for_exit().success());
    site.run("restore out . --with b").expect(0);
    assert_eq!(tree(&site.path("out")), tree(&site.path("docs")));
}

#[test]
#[ignore = "slow"]
fn run_in_which_a_folder_keeps_moving_names_a_file_and_is_skipped() {
    let site = Site::new();
    let mut source = site.start_slow_run();
    let folder = |number| site.path(&format!("docs/{number}"));
    assert_eq!(beside(&mut source, |count| fs::rename(folder(count - 1), folder(count)).unwrap()), Some(1));
    source.err.line_with("it was moved or deleted while it was read or sent");
    assert_eq!(site.runs("b", 1), ["complete", "skipped"]);
    site.back_up("");
    assert_eq!(tree(&site.path("b")), tree(&site.path("docs")));
}

#[test]
#[ignore = "slow"]
fn once_ends_beside_a_writer_that_outruns_the_link() {
    for (options, from, to) in [("--send-only", "docs", "b"), ("", "b", "docs")] {
        let site = Site::new();
        site.shell("mkdir -p docs/camera; echo 1 >docs/a");
        site.run(&format!("once docs --with b {options}")).expect(0);
        site.shell(&format!("head -c 1500000 /dev/urandom >{from}/earlier"));
        let mut once = site.start(&format!("once docs --with b --rate 100KiB {options}"));
        let record = |count| drop(site.shell(&format!("head -c 10000 /dev/urandom >{from}/camera/{count}")));
        assert_eq!(beside(&mut once, record), Some(0), "{}", once.err.text());
        site.shell(&format!("cmp {from}/earlier {to}/earlier"));
    }
}

#[test]
fn run_names_a_file_that_vanishes_before_it_is_sent() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a; head -c 20000000 /dev/urandom >docs/log");
    let line = "once docs --with b --send-only --quiet --rate 500KiB";
    let mut process = Process::start(site.command(&Vec::from_iter(line.split(' '))));
    eventually("the event of the file", || {
        let log = fs::read_to_string(site.path("b/.sync/events.jsonl")).unwrap_or_default();
        if log.contains(r#""log""#) { Ok(()) } else { Err(log) }
    });
    site.shell("rm docs/log");
    let text = "1 file vanished before being sent: log";
    process.err.line_with(text);
    assert_eq!(process.wait_for_exit().code(), Some(0));
    for dir in ["docs", "b"] {
        let runs = site.run(&format!("runs {dir}")).expect(0).stdout;
        assert!(runs.contains("complete") && runs.contains(text), "{runs}");
    }
    assert_eq!(site.run("runs b --json").json()["vanished"][0], "log");
}
