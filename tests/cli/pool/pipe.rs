//! Tests `--pipe`. `gnu` compares the sizes of its blocks with GNU parallel.

use super::*;
use crate::common::{Process, has, inside, with_128_mib};

#[test]
fn blocks_arrive_whole_and_in_order() {
    let text = seq(300_000) + &"x".repeat(300_000);
    assert!(run_pool(&*text, &["-k", "-j4", "--pipe", "--block", "100K", "cat"]).expect(0).stdout == text);
}

#[test]
fn job_can_ignore_the_rest_of_its_block() {
    assert_eq!(run_pool(seq(200_000), &["-k", "--pipe", "-N100000", "head", "-n1"]).expect(0).stdout, "1\n100001\n");
}

#[test]
fn retry_gets_the_block_again() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["--pipe", "--retries", "1", "--backoff", "0", "--shell", "cat; ! mkdir tried"];
    assert_eq!(run_pool_in(dir.path(), "a\nb\n", &arguments).expect(0).stdout, "a\nb\n");
}

#[test]
fn complete_records_run_while_stdin_is_open() {
    let (mut process, mut stdin) = Process::start_with_stdin(pool(&["--pipe", "-N2", "wc", "-l"]));
    stdin.write_all(b"a\nb\nc").unwrap();
    process.out.line_with("2");
    drop(stdin);
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

#[test]
#[ignore = "slow"]
fn memory_does_not_grow_with_the_input() {
    let (mut process, mut stdin) = Process::start_with_stdin(pool(&["-j2", "--pipe", "--shell", "sleep 0.01"]));
    let mebibyte = format!("{}\n", "x".repeat(1023)).repeat(1024);
    for _ in 0..128 {
        stdin.write_all(mebibyte.as_bytes()).unwrap();
    }
    let peak = system::peak_memory(process.pid());
    assert!(peak < 48 << 20, "{peak} bytes");
    drop(stdin);
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

/// Runs `--pipe wc -c` with 128 MiB of memory. The input is a line `h`, and `mebibytes` without a newline.
fn count_with_128_mib(mebibytes: u64, options: &[&str]) -> Option<ProcessResult> {
    let mut input = tempfile::NamedTempFile::new().unwrap();
    input.write_all(b"h\n").unwrap();
    input.as_file().set_len(2 + (mebibytes << 20)).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$@" <"$0""#]).arg(input.path());
    let command = inside(shell, &pool(&[&["-j1", "--pipe"], options, &["wc", "-c"]].concat()));
    Some(run_with(with_128_mib(&command)?, ""))
}

#[test]
fn record_beyond_the_memory_limit_is_refused() {
    for (mebibytes, options) in [(400, &[][..]), (400, &["--block", "1G"]), (63, &["--header"])] {
        let Some(result) = count_with_128_mib(mebibytes, options) else { return };
        result.expect(6).expect_stderr(&["do not fit into memory"]);
    }
}

#[test]
fn record_within_the_memory_limit_runs() {
    for (options, wanted) in [(&[][..], &["2", "20971520"][..]), (&["--block", "1G"], &["20971522"])] {
        let Some(result) = count_with_128_mib(20, options) else { return };
        assert_eq!(result.expect(0).stdout.split_whitespace().collect::<Vec<_>>(), wanted);
    }
}

#[test]
fn options_that_need_values_are_rejected() {
    for (arguments, cause) in [
        (&["cat", "{}"][..], "{} has no value"),
        (&["cat", ":::", "a"], "reads stdin"),
        (&["--joblog", "/dev/null", "--resume", "cat"], "--resume"),
        (&["--results", "/dev/null/out", "cat"], "out/{#}"),
        (&["-N0", "cat"], "at least 1"),
        (&["-L4", "--recstart", "@", "cat"], "--recstart"),
        (&["--block", "0", "cat"], "--block"),
    ] {
        run_pool("a\n", &[&["--pipe"], arguments].concat()).expect(2).expect_stderr(&[cause]);
    }
}

#[test]
fn fasta_is_cut_before_its_headers() {
    let fasta = "; comment\n>a\nAC\nGT\n>b x>y\nTT\n>c\nG";
    let blocks = |options: &[&str]| {
        run_pool(fasta, &[&["-k", "--pipe", "--recstart", ">"], options, &["--shell", "cat; printf +"]].concat())
            .expect(0)
            .stdout
    };
    assert_eq!(blocks(&["-N1"]), "; comment\n+>a\nAC\nGT\n+>b x+>y\nTT\n+>c\nG+");
    assert_eq!(blocks(&["--block", "1", "--recend", r"\n"]), "; comment\n+>a\nAC\nGT\n+>b x>y\nTT\n+>c\nG+");
    run_pool("", &["--recstart", ">", "cat"]).expect(2).expect_stderr(&["--pipe"]);
}

/// Each record fits into a block, because GNU parallel would otherwise raise the size for the rest of the input.
#[test]
fn records_are_cut_as_by_gnu_parallel() {
    if !has(&["parallel"]) {
        return;
    }
    let record = |number: usize| {
        let lines = "ACGT\n".repeat(number * number % 7);
        format!(">{number}{}\n{lines}//\n", if number.is_multiple_of(5) { " a>b" } else { "" })
    };
    let text: String = (1..=23).map(record).collect();
    let home = tempfile::tempdir().unwrap();
    for options in [
        &["--recstart", ">", "--block", "97"][..],
        &["--recstart", ">", "--recend", r"\n", "-N", "4"],
        &["--recend", "//\n", "--block", "128", "--header", ":"],
        &["--recend", "", "--block", "100"],
    ] {
        let arguments = [&["-k", "--pipe"], options, &["cksum"]].concat();
        let mut gnu = Command::new("parallel");
        gnu.arg("--will-cite").args(&arguments).env("HOME", home.path()).env_remove("PARALLEL");
        assert_eq!(
            run_pool(&*text, &arguments).expect(0).stdout,
            run_with(gnu, &*text).expect(0).stdout,
            "{options:?}"
        );
    }
}
