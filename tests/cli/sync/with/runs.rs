//! The runs of a backup, and what `restore` and `verify` read.

use super::*;
use crate::common::limits::{idle_user, limited_to};
use crate::common::mount::Mount;

#[test]
fn time_selects_only_a_state_that_the_backup_received() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("echo 2 >docs/a");
    let between = now();
    site.shell("echo 3 >docs/a");
    site.back_up("");
    let log = site.run("log docs a").stdout;
    assert_eq!(log.lines().count(), 2);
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

/// Other threads write the small files. They read a local backup themselves, and get a remote one's contents from the first thread.
#[test]
fn restore_of_many_small_files_reports_each_in_order() {
    let site = Site::new();
    site.shell("mkdir -p docs/a docs/tight docs/z; for d in a tight z; do for n in $(seq 10 59); do echo $d$n >docs/$d/$n; done; done");
    site.shell(": >docs/a/11; seq 30000 >docs/z/40; seq 200000 >docs/large; chmod 555 docs/tight");
    site.run("once docs --with host:b --send-only").expect(0);
    site.shell("printf x 1<>host/b/a/30; truncate -s 1000000 host/b/large");
    for (out, backup) in [("near", "host/b"), ("far", "host:b")] {
        site.shell(&format!("mkdir -p {out}/z; : >{out}/z/.sync-peer-restore.2.tmp~; echo other >{out}/z/58"));
        let restored = site.run(&format!("restore {out} . --with {backup}"));
        let restored = restored.expect(1).expect_stderr(&["a/30", "large", "damaged"]);
        let paths = Vec::from_iter(restored.stdout.lines().filter(|line| line.contains('/')));
        assert!(paths.len() >= 149 && paths.is_sorted(), "{paths:?}");
        assert_eq!(site.path(out).join("tight").metadata().unwrap().mode() & 0o777, 0o555);
        let differences = site.shell(&format!("diff -r docs {out} || true; chmod 755 {out}/tight"));
        assert_eq!(differences, format!("Only in docs/a: 30 Only in docs: large Only in {out}/z: 58.orig"));
    }
    site.shell("chmod 755 docs/tight host/b/tight");
}

#[test]
fn local_restore_keeps_the_holes_between_data() {
    let site = Site::new();
    site.shell(
        "mkdir docs; for block in $(seq 0 64 1024); do echo $block | dd of=docs/sparse bs=4096 seek=$block; done",
    );
    site.back_up("");
    site.run("restore out . --with b").expect(0);
    site.shell("cmp docs/sparse out/sparse");
    let [original, restored] = ["docs/sparse", "out/sparse"].map(|path| site.path(path).metadata().unwrap().blocks());
    assert!(restored <= original + (2 << 20) / 512, "{restored} blocks instead of {original}");
}

#[test]
fn local_restore_that_has_begun_needs_no_further_thread() {
    let site = Site::new();
    site.shell(
        "for d in a b c d; do mkdir -p docs/$d; (cd docs/$d; seq 300 | split -l 1); done; seq 300000 >docs/large",
    );
    site.back_up("");
    let mut successes = 0;
    for processes in 2..=9 {
        let user = idle_user();
        let Some(mut command) = limited_to(processes, user, site.0.path(), "sync-peer") else { return };
        site.shell(&format!("rm -rf out; mkdir out; chown -R {user} b out"));
        command.args(["restore", "out", ".", "--with", "b"]);
        let result = run(command);
        if site.shell("ls out").is_empty() {
            assert_ne!(result.code, Some(0));
        } else {
            assert_eq!(site.shell("diff -r docs out || true"), "", "{processes} processes: {result:?}");
            successes += 1;
        }
    }
    assert!(successes >= 3, "{successes}");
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
    /// Starts a run over a slow link, and returns when it has walked its source.
    fn start_limited_run(&self) -> Process {
        let source = self.start("once docs --with b --send-only --rate 100KiB");
        eventually("the start of the run", || {
            let head = fs::read_to_string(self.path("b/.sync/catalog-copy/head")).unwrap_or_default();
            if head.contains(r#""running":{"#) { Ok(()) } else { Err(head) }
        });
        source
    }

    /// Leaves a run whose files have arrived, and whose record has not.
    fn back_up_without_record(&self) {
        self.back_up("");
        self.shell("for copy in b/.sync/catalog*/runs.jsonl; do sed '$d' $copy >rest; cat rest >$copy; done");
    }
}

/// Returns the id that a warning offers for `--at`.
fn advised_id(warning: &str) -> &str {
    warning.split_once("add --at ").unwrap().1.split_whitespace().next().unwrap()
}

#[test]
fn restore_during_and_after_a_cut_run_gives_the_last_one_that_ended() {
    let site = Site::new();
    site.shell("mkdir -p docs/0; echo dump >docs/monday");
    site.back_up("");
    site.shell("rm docs/monday; head -c 5000000 /dev/urandom >docs/0/video");
    let mut source = site.start_limited_run();
    let during = site.run("restore during . --with b").expect(0).expect_stderr(&["a later one was cut"]);
    site.run("verify b").expect(0).expect_stderr(&["was cut"]);
    source.kill();
    source.wait_for_exit();
    site.run("verify b").expect(0).expect_stderr(&["was cut"]);
    let after = site.run("restore after . --with b").expect(0).expect_stderr(&["a later one was cut"]);
    assert_eq!([site.files("during"), site.files("after")], ["monday"; 2]);
    assert_eq!(advised_id(&during.stderr), advised_id(&after.stderr));
    site.run("gc b").expect(0);
    assert_eq!(site.runs("b", 1), ["complete"]);
    site.shell("rm docs/0/video");
    site.back_up("");
    assert_eq!(site.run("restore next . --with b").expect(0).stderr, "");
}

#[test]
fn files_of_a_cut_run_are_restored_by_its_id_or_by_their_names() {
    let site = Site::new();
    site.shell("mkdir docs; echo dump >docs/monday; echo 1 >docs/old");
    site.back_up("");
    site.shell("rm docs/old");
    site.back_up("");
    site.shell("rm docs/monday; echo new >docs/note");
    site.back_up_without_record();
    let result = site.run("restore whole . --with b").expect(0).expect_stderr(&["a later one was cut"]);
    site.run(&format!("restore later . --with b --at {}", advised_id(&result.stderr))).expect(0);
    site.run("restore named note old --with b").expect(0);
    assert_eq!(["whole", "later", "named"].map(|dir| site.files(dir)), ["monday", "note", "note old"]);
}

#[test]
fn files_of_a_cut_first_run_can_be_restored() {
    let site = Site::new();
    site.shell("mkdir docs; echo new >docs/note");
    site.back_up_without_record();
    site.run("restore out . --with b").expect(0).expect_stderr(&["no run has ended"]);
    assert_eq!(site.files("out"), "note");
}

#[test]
fn run_with_a_clock_in_the_past_hides_no_other_and_at_names_its_choice() {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    if !Path::new(&library).exists() {
        return skip("faketime");
    }
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("echo 2 >docs/a");
    let mut command = site.command(&["once", "docs", "--with", "b", "--send-only"]);
    command.env("LD_PRELOAD", library).env("FAKETIME", "@2001-02-03 04:05:06").env("TZ", "UTC");
    command.env("NO_FAKE_STAT", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    run(command).expect(0);
    let first = &site.runs("b", 0)[0];
    site.run(&format!("restore first . --with b --at {first}")).expect(0).expect_stderr(&[&first[..19]]);
    site.run("restore past . --with b --at 2001-02-03").expect(0).expect_stderr(&["run of 2001-02-03T04:05:", "(UTC)"]);
    site.run("restore last . --with b").expect(0);
    assert_eq!(site.shell("cat first/a past/a last/a"), "1 2 2");
}

#[test]
fn verify_finds_a_missing_link_and_spares_ignored_files() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a; ln -s a docs/link; mkfifo docs/pipe");
    site.back_up("--ignore *.log");
    site.shell("rm b/link; echo 2 | tee b/foreign b/own.log");
    let found = site.run("verify b").expect(1).stdout;
    assert_eq!(found, "foreign: it is not in the log\nlink: it is missing\n1 file, 2 bytes: 2 differences\n");
}

#[test]
fn verify_on_exfat_accepts_links_that_exist_only_in_listings() {
    let site = Site::new();
    let Some(_disk) = Mount::exfat(&site.path("usb")) else { return };
    site.shell("mkdir docs; echo 1 >docs/a; ln -s a docs/link");
    site.run("once docs --with usb/b --send-only").expect(0);
    site.run("verify usb/b").expect(0);
}

#[test]
#[ignore = "slow"]
fn backup_on_exfat_follows_renames_that_change_only_case() {
    let site = Site::new();
    let Some(_disk) = Mount::exfat(&site.path("usb")) else { return };
    site.shell("mkdir -p docs/photos; echo 1 >docs/photos/a; echo 2 >docs/readme; echo 3 >docs/k");
    site.run("once docs --with usb/b --send-only").expect(0);
    site.shell("cd docs; mv photos Photos; mv readme README; rm k; mkdir K; echo 4 >K/x");
    site.run("once docs --with usb/b --send-only").expect(0);
    site.run("restore out . --with usb/b").expect(0);
    assert_eq!(
        site.shell("diff -r docs out; diff -r -x .sync docs usb/b; cat out/Photos/a out/README out/K/x"),
        "1 2 4"
    );
    site.run("verify usb/b").expect(0);
}

#[test]
fn expired_run_is_listed_and_refused() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("echo 2 >docs/a");
    site.back_up("--keep 0s");
    assert_eq!(site.runs("b", 1), ["expired", "complete"]);
    let first = &site.runs("b", 0)[0];
    site.run(&format!("restore out . --with b --at {first}")).expect(1).expect_stderr(&["has expired"]);
    assert!(!site.path("out").exists());
    site.run("verify b").expect(0);
}

#[test]
fn restore_takes_the_current_name_of_a_renamed_path() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; echo 1 >docs/d/edited; echo 2 >docs/d/same");
    site.back_up("");
    site.shell("mv docs/d docs/e; echo 3 >docs/e/edited");
    site.back_up("");
    site.shell("mv docs/e/edited docs/last; echo 4 >docs/new");
    site.back_up("");
    let first = &site.runs("b", 0)[0];
    site.run(&format!("restore out last --with b --at {first}")).expect(0);
    site.run("restore out d/edited e/edited --with b").expect(0);
    assert_eq!(site.shell("cat out/last out/d/edited out/e/edited"), "1 1 3");
    site.run(&format!("restore out new --with b --at {first}")).expect(1).expect_stderr(&["did not exist"]);
}

#[test]
#[ignore = "slow"]
fn bad_byte_in_sync_costs_at_most_one_version_and_verify_finds_it() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/small; seq 20000 >docs/whole; seq 100000 >docs/reduced; echo 2 >docs/same");
    site.back_up("");
    site.shell("cp -Rp docs first; rm docs/small docs/whole; echo more >>docs/reduced");
    site.back_up("");
    let first = &site.runs("b", 0)[0];
    for name in site.shell("cd b/.sync; find * .gitignore -type f -size +0").split(' ') {
        let file = site.path("b/.sync").join(name);
        let intact = fs::read(&file).unwrap();
        let mut damaged = intact.clone();
        damaged[intact.len() / 2] ^= 0x80;
        fs::write(&file, damaged).unwrap();

        site.shell("rm -rf last past");
        site.run("restore last . --with b").expect(0);
        assert_eq!(tree(&site.path("last")), tree(&site.path("docs")), "{name}");
        site.run(&format!("restore past . --with b --at {first}"));
        let expected = tree(&site.path("first"));
        let restored = tree(&site.path("past"));
        let is_of_version = ["chunks/", "files/", "manifests/"].iter().any(|kind| name.starts_with(kind));
        assert!(restored.iter().all(|(path, found)| expected.get(path) == Some(found)), "{name}");
        assert!(restored.len() + usize::from(is_of_version) >= expected.len(), "{name}");
        // The other files are settings without a checksum, or only hold space.
        if is_of_version || name.starts_with("catalog") || ["key", "folder.json", "limits.json"].contains(&name) {
            let verified = site.run("verify b");
            assert!(verified.stderr.contains("does not match"), "{name}: {verified:?}");
        }
        fs::write(&file, intact).unwrap();
    }
    site.run("verify b").expect(0);
}

#[test]
#[ignore = "slow"]
fn run_lacks_the_files_that_it_has_found_deleted() {
    let site = Site::new();
    site.shell("mkdir -p docs/d docs/f; echo 1 >docs/d/a; echo 3 >docs/f/earlier");
    site.back_up("");
    site.shell("rm docs/f/earlier; echo 4 >docs/f/note; head -c 600000 /dev/urandom >docs/video");
    let mut source = site.start_limited_run();
    site.shell("mv docs/d .");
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
        self.start_limited_run()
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
fn run_in_which_a_folder_keeps_moving_has_its_files_or_is_skipped() {
    let site = Site::new();
    let mut source = site.start_slow_run();
    let folder = |number| site.path(&format!("docs/{number}"));
    // The source reads an open file wherever it moves, so the run can succeed.
    if beside(&mut source, |count| fs::rename(folder(count - 1), folder(count)).unwrap()) == Some(0) {
        site.run("restore out . --with b").expect(0);
        site.shell("cmp docs/*/video out/*/video; cmp docs/*/stored out/*/stored");
    } else {
        source.err.line_with("moved");
        assert_eq!(site.runs("b", 1), ["complete", "skipped"]);
    }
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
fn run_names_the_files_that_vanish_before_they_are_sent() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a; for n in $(seq 10 99); do head -c 5000 /dev/urandom >docs/log$n; done");
    let mut process = site.start_limited_run();
    site.shell("rm docs/log*");
    let text = "vanished before being sent: log";
    process.err.line_with(text);
    assert_eq!(process.wait_for_exit().code(), Some(0));
    for dir in ["docs", "b"] {
        let runs = site.run(&format!("runs {dir}")).expect(0).stdout;
        assert!(runs.contains("complete") && runs.contains(text), "{runs}");
    }
    assert!(site.run("runs b --json").json()["vanished"][0].as_str().unwrap().starts_with("log"));
}
