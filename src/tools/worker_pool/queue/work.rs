//! `worker-pool work`: the usual pool, in which each free slot requests one job from the queue.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Access, access};
use rustix::process::fchdir;
use serde_json::json;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use super::args;
use super::delivery::Worker;
use super::repair::keep_repaired;
use super::server::Queue;
use crate::command::signals::Signals;
use crate::command::{Common, Failure, Kind, Output};
use crate::pool::capture::Spill;
use crate::tools::worker_pool::bar::hidden_bar;
use crate::tools::worker_pool::control::Control;
use crate::tools::worker_pool::intake::Intake;
use crate::tools::worker_pool::job::{OutputMode, Work};
use crate::tools::worker_pool::report::{Printer, Tally};
use crate::tools::worker_pool::run;
use crate::tools::worker_pool::signals::{PauseSignals, UrgentSignals};
use crate::tools::worker_pool::sizing::pool_for;
use crate::tools::worker_pool::text::TextFormat;

pub(super) async fn run(
    args::Work { address, replicas, options }: &args::Work,
    common: &Common,
    output: &Output,
) -> Result<(), Failure> {
    let (template, columns) = options.queue_template()?;
    let (workdir, (workers, workers_file)) = (options.open_workdir()?, run::workers(options, None)?);
    let (mut signals, mut urgent) = (Signals::with_exit_after(3)?, UrgentSignals::new()?);
    let connect = async {
        let queue = Queue::create(address, *replicas).await?;
        let consumer = queue.workers().await.map_err(|error| queue.failure(&error))?;
        Ok::<_, Failure>((queue, consumer))
    };
    let (queue, consumer) = tokio::select! {
        connected = connect => connected?,
        _ = signals.stop() => return print_empty_summary(output),
        _ = urgent.next() => return print_empty_summary(output),
    };
    let (joblog, _) = options.open_joblog(true, output.is_json())?;
    workdir.map(fchdir).transpose().map_err(|error| Failure::local(format!("--workdir: {error}")))?;
    if let Some(program) = options.program().filter(|program| !args::is_program(program)) {
        return Err(Failure::usage(format!(
            "cannot run {}: command not found. Check its name, or use --shell",
            program.display()
        )));
    }
    let is_executable = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    if let Some(program) = options.program().filter(|program| !args::has_program(program, is_executable)) {
        return Err(Failure::local(format!("cannot run {}: it is not executable. Use chmod +x", program.display())));
    }
    let pause = PauseSignals::new()?;

    let work = run::work(options, template, workers_file, OutputMode::Collected, common, output)?;
    let work = Arc::new(Work { limits: options.limits(Spill::Named), ..work }); // a result names the file of a long output
    work.spawn_state.one_started.cancel(); // all slots wait for jobs from the start
    if queue.is_new {
        work.print_notice(&format!("created the queue {}, which did not exist", address.url));
    }
    let has_multiple_values = columns.is_some();
    let worker = Arc::new(Worker::new(queue, consumer, Arc::clone(&work), columns));
    let on_slot = Arc::clone(&worker);
    let (mut turns, results) = pool_for(options, workers, &work)?
        .start(move |slot, ()| Arc::clone(&on_slot).run_next_job(slot))
        .map_err(|error| Failure::local(format!("cannot start the workers: {error}")))?;
    tokio::spawn(async move { while turns.submit(()).await.is_ok() {} });

    let (intake, interval) = (Arc::new(Intake::default()), Arc::new(Notify::new()));
    let printer = Printer {
        output: output.clone(),
        quiet: common.quiet,
        format: TextFormat { tag: options.tag, finish_lines: options.tag },
        has_multiple_values,
        lines: mpsc::channel(1).1,
        work: Arc::clone(&work),
        bar: hidden_bar(&intake),
        intake,
        joblog,
        results: None,
        shows_bar: false,
        interval: Arc::clone(&interval),
        started: Instant::now(),
        tally: Tally::new(false),
        lost: BTreeSet::new(),
    };
    let finished = printer.start(results)?;
    work.print_notice(&format!("ready on {}", address.url));
    let repairer = Arc::clone(&worker);
    tokio::spawn(async move { keep_repaired(&repairer.queue).await });
    let mut control = Control { work, signals, urgent, pause, interval, json: output.is_json(), signal: None };
    let Some((printer, outcome)) = control.run_until(finished).await? else {
        let signal = control.signal.unwrap_or_default();
        return Err(Failure::new(Kind::Interrupted { signal }, "interrupted before all output was printed"));
    };
    match printer.conclude(outcome.and(worker.close().await), control.signal) {
        // A signal is the normal end of a worker, as of a server.
        Err(Failure { kind: Kind::Interrupted { .. }, .. }) => Ok(()),
        result => result,
    }
}

/// Prints the summary of a worker that was stopped while it was connecting.
fn print_empty_summary(output: &Output) -> Result<(), Failure> {
    let summary = json!({
        "event": "summary", "jobs": 0, "ok": 0, "failed": 0, "timeout": 0, "cancelled": 0, "skipped": 0, "not_started": 0, "seconds": 0.0,
        "halted": false, "interrupted": true,
    });
    if output.is_json() { output.line(&summary.to_string()) } else { Ok(()) }
}
