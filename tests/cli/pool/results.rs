//! Tests `--results`. `gnu` compares the usual names with GNU parallel.

use super::*;
use crate::common::Process;
use crate::common::mount::Mount;
use crate::common::system::has_linux_kernel;

#[test]
fn each_value_has_its_own_directory_below_the_base() {
    let dir = tempfile::tempdir().unwrap();
    let long = "x".repeat(300);
    let values = ["", ".", "..", "../..", r"..\_..", "/", &long, &format!("{long}y")];
    let arguments = [&["--results", "out", "--workdir", "/", "printf", "%s", ":::"], &values[..]].concat();
    assert_eq!(run_pool_in(dir.path(), "", &arguments).expect(0).stdout, "");
    let jobs = fs::read_dir(dir.path().join("out/1")).unwrap();
    let mut stored: Vec<_> = jobs.map(|job| fs::read_to_string(job.unwrap().path().join("stdout")).unwrap()).collect();
    stored.sort_by_key(|text| values.iter().position(|value| value == text));
    assert_eq!(stored, values);
}

#[test]
fn long_output_of_a_failed_job_is_stored_whole() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["--results", "out/{#}", "--shell", "head -c {} /dev/zero; echo no >&2; false"];
    run_pool_in(dir.path(), "3000000\n", &arguments).expect(1);
    let read = |name| fs::read(dir.path().join(name)).unwrap();
    assert_eq!((read("out/1").len(), read("out/1.err")), (3_000_000, b"no\n".to_vec()));
}

#[test]
fn job_whose_output_cannot_be_stored_is_not_logged() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    run_pool_in(dir.path(), "a\n", &["--results", "file/out", "touch"])
        .expect(6)
        .expect_stderr(&["--results", "file/out"]);
    assert!(!dir.path().join("a").exists());
    run_pool_in(dir.path(), "a\n", &["--results", "file/{}", "--joblog", "log", "echo"])
        .expect(6)
        .expect_stderr(&["file/a"]);
    assert_eq!(fs::read_to_string(dir.path().join("log")).unwrap().lines().count(), 1);
}

#[test]
fn two_jobs_cannot_have_the_same_name() {
    let dir = tempfile::tempdir().unwrap();
    let go = |name| run_pool_in(dir.path(), "a/x\nb/x\n", &["--results", name, "echo"]);
    go("r/{/}").expect(6).expect_stderr(&["job 2 (b/x)", "overwrite r/x", "{#}"]);
    assert_eq!(fs::read(dir.path().join("r/x")).unwrap(), b"a/x\n");
    for _ in 0..2 {
        go("r/{#}{/}").expect(0);
    }
}

#[test]
fn output_is_visible_while_the_job_runs_and_seq_marks_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let read = |name| fs::read_to_string(dir.path().join(name)).ok();
    fifo(&dir.path().join("gate"));
    let script = "printf {}; printf e >&2; [ -e second ] || read _ < gate; echo end";
    let arguments = ["--results", "out.{}", "--joblog", "log", "--resume", "--shell", script, ":::", "a"];
    let mut command = pool(&arguments);
    command.current_dir(&dir);
    let mut process = Process::start(command);
    let partial = [Some("a".to_owned()), Some("e".to_owned()), None];
    let files = || ["out.a", "out.a.err", "out.a.seq"].map(read);
    eventually("partial output", || if files() == partial { Ok(()) } else { Err(format!("{:?}", files())) });
    process.signal("HUP");
    assert_eq!(process.wait_for_exit().code(), Some(129));
    assert_eq!(files(), partial);
    fs::write(dir.path().join("second"), "").unwrap();
    run_pool_in(dir.path(), "", &arguments).expect(0);
    assert_eq!(files().map(Option::unwrap), ["aend\n", "e", "1"]);
}

#[test]
fn files_hold_the_last_attempt_and_need_no_temporary_file() {
    let dir = tempfile::tempdir().unwrap();
    let script = "if mkdir tried; then echo old >&2; seq 999999; false; else head -c {} /dev/zero; fi";
    let mut command =
        pool(&["--results", "{#}", "--joblog", "log", "--tries", "2", "--backoff", "0", "--shell", script]);
    command.current_dir(&dir).env("TMPDIR", "/no/such/directory");
    run_with(command, "2000000\n").expect(0);
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    assert!(read("1") == "\0".repeat(2_000_000) && !read("1.err").contains("old"));
    assert!(read("log").contains("\t2000000\t0\t0\t"));
}

#[test]
fn json_event_has_the_output_too() {
    let dir = tempfile::tempdir().unwrap();
    let (jobs, _) =
        jobs_and_summary(&run_pool_in(dir.path(), "a\n", &["--results", "{#}", "--json", "echo"]).expect(0));
    assert_eq!(jobs[0]["stdout"], "a\n");
    assert_eq!(fs::read(dir.path().join("1")).unwrap(), b"a\n");
}

#[test]
fn job_can_read_the_file_that_its_output_replaces() {
    for (name, command) in [
        ("./{}", &["sort"][..]),
        ("{.}.txt", &["--shell", "sort {.}.txt"]),
        ("{}", &["sh", "-c", "sort < {}"]),
        ("{}", &["--tries", "2", "--backoff", "0", "--shell", "mkdir tried && exit 1; sort {}"]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("list.txt"), "b\na\n").unwrap();
        run_pool_in(dir.path(), "list.txt\n", &[&["--results", name], command].concat()).expect(0);
        assert_eq!(fs::read(dir.path().join("list.txt")).unwrap(), b"a\nb\n", "{command:?}");
    }
    for input in ["x.err", "x.seq"] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(input), "data").unwrap();
        run_pool_in(dir.path(), input, &["--results", "{.}", "dd", "if={}"]).expect(0);
        assert_eq!(fs::read(dir.path().join("x")).unwrap(), b"data");
    }
}

#[test]
fn killed_job_replaces_no_file_and_gets_no_seq() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("old"), "data").unwrap();
    run_pool_in(dir.path(), "old\nnew\n", &["--results", "{}", "--shell", "printf part; : {}; kill -9 $$"]).expect(1);
    let files = ["old", "old.seq", "new", "new.seq"].map(|name| fs::read_to_string(dir.path().join(name)).ok());
    assert_eq!(files.each_ref().map(Option::as_deref), [Some("data"), None, Some("part"), None]);
}

#[test]
fn jobs_with_equal_values_do_not_mix_their_output() {
    let dir = tempfile::tempdir().unwrap();
    // The first of the two jobs to write in place outlives the other.
    let script = "printf {#}; until [ -s res/1/a/stdout ]; do sleep .01; done; \
                  [ $(cat res/1/a/stdout) = {#} ] || { echo other; exit; }; \
                  until [ $(wc -l < log) = 2 ]; do sleep .01; done; printf %s {}";
    run_pool_in(dir.path(), "a\na\n", &["-j2", "--results", "res", "--joblog", "log", "--shell", script]).expect(0);
    let read = |name| fs::read_to_string(dir.path().join("res/1/a").join(name)).unwrap();
    assert_eq!(read("stdout"), read("seq") + "a");
}

/// The failure stays only if the machine has stalled before the signal.
#[test]
fn seq_is_retracted_with_the_line_in_the_job_log() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script =
        "[ {} = 1 ] && exit 1; until [ $(wc -l < log) = 2 ]; do sleep .01; done; kill -HUP $PPID; read _ < gate";
    run_pool_in(dir.path(), seq(2), &["-j1", "--results", "o.{}", "--joblog", "log", "--shell", script]).expect(129);
    let is_logged = fs::read_to_string(dir.path().join("log")).unwrap().lines().count() > 1;
    assert_eq!(dir.path().join("o.1.seq").exists(), is_logged);
}

#[test]
fn job_is_not_logged_if_the_disk_fills_while_it_runs() {
    if !has_linux_kernel("/dev/full") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/dev/full", dir.path().join("1")).unwrap();
    let result = run_pool_in(dir.path(), "a\n", &["--results", "{#}", "--joblog", "log", "echo"]).expect(6);
    assert!(!result.expect_stderr(&["/1: No space left"]).stderr.contains("TMPDIR"));
    assert_eq!(fs::read_to_string(dir.path().join("log")).unwrap().lines().count(), 1);
    assert!(!dir.path().join("1.seq").exists());
}

#[test]
fn values_that_differ_only_in_case_keep_their_output_on_exfat() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = Mount::exfat(&dir.path().join("disk")) else { return };
    let mut values = ["ab", "\u{e4}", "AB", "Ab", "\u{c4}", "aB"].map(str::to_owned).to_vec();
    values.extend(["x", "X"].map(|letter| letter.repeat(247)));
    values.extend((0..12).flat_map(|number| [format!("n{number}"), format!("N{number}")]));
    for (name, outputs) in
        [("out", "1/*/stdout"), ("out/{}.txt", "*.txt"), ("out/{}/", "*/stdout"), ("out/{}/o", "*/o")]
    {
        let dir = tempfile::tempdir_in(&disk.0).unwrap().keep();
        fs::create_dir(dir.join("OUT")).unwrap(); // the fixed part of the name may have any spelling
        let resume = ["--joblog", "log", "--resume"];
        for (count, options, diverted) in [(2, &resume[..], 0), (32, &resume, 17), (32, &[], 17)] {
            let arguments = [options, &["-j8", "--results", name, "echo"]].concat();
            let stderr = run_pool_in(&dir, values[..count].join("\n"), &arguments).expect(0).stderr;
            let stored = run_line(&dir, &format!("cat OUT/{outputs}")).expect(0).stdout;
            let mut stored: Vec<_> = stored.lines().collect();
            stored.sort_by_key(|text| values.iter().position(|value| value == text));
            assert_eq!(stored, values[..count], "{name}");
            assert_eq!(stderr.matches("cannot distinguish their name").count(), diverted, "{stderr}");
        }
    }
}

#[test]
fn result_stays_beside_an_input_that_is_named_in_another_case() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = Mount::exfat(&dir.path().join("disk")) else { return };
    run_line(&disk.0, "mkdir Photos; echo hi >Photos/a").expect(0);
    assert_eq!(run_pool_in(&disk.0, "photos/a", &["--results", "{}.out", "cat"]).expect(0).stderr, "");
    assert_eq!(fs::read_to_string(disk.0.join("Photos/a.out")).unwrap(), "hi\n");
}
