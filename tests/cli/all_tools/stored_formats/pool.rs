//! Job logs of `worker-pool`.

use std::fs;

use super::{copy, in_dir, sample_text};
use crate::common::{ProcessResult, run_with, worker_pool};

#[test]
fn worker_pool_resumes_job_log() {
    assert_job_log_resumes("job-log");
    assert_job_log_resumes("0.2.0/joblog");
    assert_job_log_resumes("0.3.0/joblog");
}

fn assert_job_log_resumes(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    copy(sample, &["jobs.log"], dir.path());
    let resume = |option: &str| -> ProcessResult {
        let job = r#"echo "$1"; [ "$1" != fails ]"#;
        let arguments = ["--joblog", "jobs.log", option, "--", "sh", "-c", job, "sh", "{}"];
        run_with(in_dir(worker_pool(), dir.path(), &arguments), "one\ntwo words\nit's\nfails\nnew\n")
    };
    assert_eq!(resume("--resume").stdout, "new\n");
    assert_eq!(resume("--resume-failed").expect(1).stdout, "fails\n");
    let log = fs::read_to_string(dir.path().join("jobs.log")).unwrap();
    assert!(log.starts_with(&sample_text(sample, "jobs.log")) && log.lines().count() == 7, "{log}");
}

#[test]
fn worker_pool_resumes_only_interrupted_jobs() {
    let dir = tempfile::tempdir().unwrap();
    copy("0.3.0/interrupted", &["jobs.log"], dir.path());
    fs::write(dir.path().join("job"), r#"echo "$1""#).unwrap();
    let resume = |option: &str| {
        let arguments = ["-j", "1", "--joblog", "jobs.log", option, "sh", "job"];
        run_with(in_dir(worker_pool(), dir.path(), &arguments), "works\nfails\nslow\nTERM\nKILL\n143\n")
    };
    assert_eq!(resume("--resume").stdout, "TERM\nKILL\n143\n");
    assert_eq!(resume("--resume-failed").expect(0).stdout, "fails\nslow\n");
}
