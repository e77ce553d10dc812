//! `worker-pool work`: the usual pool, in which each free slot requests one job from the queue.

use std::path::Path;
use std::sync::Arc;

use netbelt_cli::{Failure, Kind, OrFail, Output};
use netbelt_pool::capture::Spill;
use netbelt_pool::process::Environment;
use netbelt_pool::queue::delivery::Worker;
use netbelt_pool::queue::repair::keep_repaired;
use netbelt_pool::runner::job::Work;
use rustix::fs::{Access, access};
use rustix::process::fchdir;
use serde_json::json;

use super::args;
use crate::console::Console;
use crate::harness::{Harness, Parts, Stops};

pub(super) async fn run(
    args::Work { address, replicas, options }: &args::Work,
    console: &Arc<Console>,
    output: &Output,
) -> Result<(), Failure> {
    let (template, columns) = options.queue_template()?;
    let workdir = options.open_workdir()?;
    let workers = options.workers(None)?;
    let mut stops = Stops::install(None)?;
    stops.drains_at_sigterm = true;
    let connect = async {
        let mut queue = address.connect().await?;
        let is_new = address.explain(queue.create(*replicas).await)?;
        address.explain(queue.workers().await).map(|consumer| (queue, consumer, is_new))
    };
    let (queue, consumer, is_new) = tokio::select! {
        connected = connect => connected?,
        _ = stops.stop() => return print_empty_summary(output),
    };
    let (joblog, _) = options.open_joblog(true, output.is_json())?;
    workdir.map(fchdir).transpose().or_local(|| "--workdir")?;
    if let Some(program) = options.program().filter(|program| !args::has_program(program, Path::is_file)) {
        return Err(Failure::usage(format!(
            "cannot run {}: command not found. Check its name, or use --shell=bash",
            program.display()
        )));
    }
    let is_executable = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    if let Some(program) = options.program().filter(|program| !args::has_program(program, is_executable)) {
        return Err(Failure::local(format!("cannot run {}: it is not executable. Use chmod +x", program.display())));
    }

    let environment = Environment { added: Vec::new(), removed: address.url.secret_variable.clone().map(Into::into) };
    // A result names the file of a long output.
    let parts = Parts { template, tag: None, hosts: None, results: None, spill: Spill::Named, environment };
    let mut harness = Harness::new(options, parts, workers, console, output)?;
    harness.printer.joblog = joblog;
    harness.printer.has_multiple_values = columns.is_some();
    let work = Arc::clone(&harness.printer.work);
    work.local.one_started.cancel(); // all slots wait for jobs from the start
    if is_new {
        console.notice(&format!("created the queue {}, which did not exist", address.url));
    }
    let worker = Arc::new(Worker::new(queue, consumer, work, columns, warn_of_quotes));
    let on_slot = Arc::clone(&worker);
    let repairer = Arc::clone(&worker);
    let (mut turns, results) = harness.start(move |slot, ()| Arc::clone(&on_slot).run_next_job(slot))?;
    let begin = || {
        console.notice(&format!("ready on {}", address.url));
        tokio::spawn(async move { while turns.submit(()).await.is_ok() {} });
        tokio::spawn(async move { keep_repaired(&repairer.queue).await });
        Ok(())
    };
    let (printer, outcome) = harness.run(results, stops, begin).await?;
    match printer.conclude(outcome.and(address.explain(worker.close().await))) {
        // A signal is the normal end of a worker, as of a server.
        Err(Failure { kind: Kind::Interrupted { .. }, .. }) => Ok(()),
        result => result,
    }
}

fn warn_of_quotes(work: &Work, job: &str) {
    work.notice(&format!(
        "job {job}: a column begins with a double quote, but --colsep does not read CSV: it keeps quotes, and splits inside them. \
         Separate the columns with tabs instead"
    ));
}

/// Prints the summary of a worker that was stopped while it was connecting.
fn print_empty_summary(output: &Output) -> Result<(), Failure> {
    let summary = json!({
        "event": "summary", "jobs": 0, "ok": 0, "failed": 0, "timeout": 0, "cancelled": 0, "skipped": 0, "skipped_failed": 0,
        "not_started": 0, "seconds": 0.0, "halted": false, "interrupted": true,
    });
    if output.is_json() { output.line(&summary.to_string()) } else { Ok(()) }
}
