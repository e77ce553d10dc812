//! `worker-pool work`: the usual pool, in which each free slot requests one job from the queue.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use rustix::process::fchdir;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use super::args;
use super::delivery::Worker;
use super::server::Queue;
use crate::cli::signals::Signals;
use crate::cli::{Common, Failure, Kind, Output};
use crate::pool::capture::Spill;
use crate::pool::joblog::{Joblog, Skip};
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
    args::Work { url, options }: &args::Work,
    common: &Common,
    output: &Output,
) -> Result<(), Failure> {
    let (template, columns) = options.queue_template()?;
    let (workdir, (workers, workers_file)) = (options.open_workdir()?, run::workers(options, None)?);
    let queue = Queue::connect(url).await?;
    let consumer = queue.workers().await.map_err(|error| queue.failure(&error))?;
    let open_log = |path: &Path| {
        if path.is_file() { Joblog::resume(path, Skip::Finished).map(|(log, _)| log) } else { Joblog::create(path) }
    };
    let joblog = options.joblog.as_deref().map(open_log).transpose();
    let joblog = joblog.map_err(|error| Failure::local(error.to_string()))?;
    workdir.map(fchdir).transpose().map_err(|error| Failure::local(format!("--workdir: {error}")))?;
    if let Some(program) = options.program().filter(|program| !args::is_program(program)) {
        // Without this check, each job of the queue would fail within seconds.
        return Err(Failure::usage(format!(
            "cannot run {}: command not found. Check its name, or use --shell",
            program.display()
        )));
    }
    let (signals, urgent, pause) = (Signals::patient()?, UrgentSignals::new()?, PauseSignals::new()?);

    let work = run::work(options, template, workers_file, OutputMode::Collected, common, output)?;
    let work = Arc::new(Work { limits: options.limits(Spill::Named), ..work }); // a result names the file of a long output
    work.spawn_state.one_started.cancel(); // all slots wait for jobs from the start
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
        shows_bar: false,
        interval: Arc::clone(&interval),
        started: Instant::now(),
        tally: Tally::new(false),
        lost: BTreeSet::new(),
    };
    let finished = printer.start(results)?;
    work.print_notice(&format!("ready on {url}"));
    let mut control = Control { work, signals, urgent, pause, interval, json: output.is_json(), signal: None };
    let Some((printer, outcome)) = control.run_until(finished).await? else {
        let signal = control.signal.unwrap_or_default();
        return Err(Failure::new(Kind::Interrupted { signal }, "interrupted before all output was printed"));
    };
    match printer.conclude(outcome.and_then(|()| worker.outcome()), control.signal) {
        // A signal is the normal end of a worker, as of a server.
        Err(Failure { kind: Kind::Interrupted { .. }, .. }) => Ok(()),
        result => result,
    }
}
