//! Tests `--results`. `gnu` compares the usual names with GNU parallel.

use super::*;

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
