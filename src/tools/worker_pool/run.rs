//! Sets up the input reader, the pool, the result printer and the signal handlers, and runs all jobs.
//!
//! The reader, the workers and the printer run on their own threads. The main thread can therefore handle signals even if stdin, the job
//! queue or stdout is blocked.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use rustix::process::fchdir;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::command::events::Events;
use crate::command::output::Stream;
use crate::command::signals::Signals;
use crate::command::stdio;
use crate::command::{Common, Failure, Kind, Output};
use crate::defaults::{DRAIN, MAX_WORKERS, OUTPUT_QUEUE};
use crate::pool::capture::Spill;
use crate::pool::functions::Functions;
use crate::pool::inputs::Input;
use crate::pool::process::{Cancel, TERMINAL};
use crate::pool::quote;
use crate::pool::template::Template;
use crate::threads;

use super::bar::hidden_bar;
use super::control::Control;
use super::feed::Next;
use super::intake::Intake;
use super::job::{Job, OutputMode, SpawnState, Work};
use super::options::Options;
use super::plan::Plan;
use super::reader::{Reader, count_ahead, stdin_is_null};
use super::remote::hosts::{self, Connections, Hosts};
use super::report::{Printer, Tally};
use super::result_files::ResultFiles;
use super::signals::{PauseSignals, UrgentSignals};
use super::sizing::pool_for;
use super::text::TextFormat;
use super::workers::{Throttle, Workers, WorkersFile, processors};

pub(super) async fn run(options: &Options, common: &Common, output: &Output) -> Result<(), Failure> {
    let print_notice = |what: &str| {
        if !common.quiet {
            let _ = writeln!(stdio::stderr(), "worker-pool: {what}");
        }
    };
    let mut plan = options.plan(&print_notice)?;
    if options.dry_run {
        plan.feed.resume(options.read_joblog()?, &print_notice);
        plan.feed.spread_over(workers(options, None)?.0);
        return dry_run(plan, &print_notice, output);
    }
    let stdin_is_terminal = plan.reads_stdin && io::stdin().is_terminal();
    if options.tty {
        check_terminal(stdin_is_terminal)?;
    }
    let workdir = options.open_workdir()?;
    let (hosts, mut connections, signals) = connect(options, print_notice).await?;
    let (workers, workers_file) = workers(options, hosts.as_deref())?;
    let (joblog, seen) = options.open_joblog(false, output.is_json())?;
    plan.feed.resume(seen, &print_notice);
    plan.feed.spread_over(workers);
    plan.results.iter().try_for_each(ResultFiles::prepare)?;
    // Change the directory only after all files from the command line are open, because their paths can be relative.
    workdir.map(fchdir).transpose().map_err(|error| Failure::local(format!("--workdir: {error}")))?;
    // Install the signal handlers. Before this point, a signal terminates the process.
    let signals = signals.map_or_else(|| Signals::with_exit_after(3), Ok)?;
    let urgent = UrgentSignals::new()?;
    let pause = PauseSignals::new()?;

    let (shows_bar, lines) = mpsc::channel(OUTPUT_QUEUE);
    let printing = match (options.tty, options.line_buffer) {
        (true, _) => OutputMode::Terminal,
        (false, true) => OutputMode::Live(shows_bar),
        (false, false) => OutputMode::Collected,
    };
    let count = plan.feed.counter();
    let notices = hosts.is_some().then(|| Events::start_on(Stream::Stderr, CancellationToken::new())).transpose();
    let notices =
        notices.map_err(|error| Failure::local(format!("cannot start the thread that prints messages: {error}")))?;
    let work =
        Arc::new(Work { hosts, notices, ..work(options, plan.template, workers_file, printing, common, output)? });
    if let Some(hosts) = &work.hosts {
        let on_host = Arc::clone(&work);
        connections.serve(hosts, &work.cancel, &work.groups, &move |what: &str| on_host.print_notice(what));
    }
    let pool = pool_for(options, workers, &work)?;
    let (on_worker, prints_commands) = (Arc::clone(&work), options.print_commands || common.verbose > 0);
    let (jobs, results) = pool
        .start(move |worker, job| {
            let work = Arc::clone(&on_worker);
            async move {
                if prints_commands {
                    print_command(&work, worker, &job);
                }
                work.run(worker, job).await
            }
        })
        .map_err(|error| Failure::local(format!("cannot start the workers: {error}")))?;

    let shows_bar = io::stderr().is_terminal() && (options.bar || !output.is_json() && !common.quiet) && !options.tty;
    let intake = Arc::new(Intake::default());
    let bar = hidden_bar(&intake);
    if let Some(count) = count.filter(|_| shows_bar || options.halt.is_percentage()) {
        count_ahead(count, &bar, &intake, &work);
    }
    if stdin_is_terminal {
        plan.no_jobs_hint.take().into_iter().for_each(|doubt| print_notice(&doubt));
        print_notice("reading jobs from the terminal, one per line; press Ctrl-D after the last one");
    }
    let mut reader = Reader {
        jobs,
        feed: plan.feed,
        work: Arc::clone(&work),
        intake: Arc::clone(&intake),
        bar: bar.clone(),
        runtime: Handle::current(),
    };
    let interval = Arc::new(Notify::new());
    let printer = Printer {
        output: output.clone(),
        quiet: common.quiet,
        format: TextFormat { tag: options.tag, finish_lines: options.tag || options.line_buffer },
        has_multiple_values: plan.has_multiple_values,
        lines,
        work: Arc::clone(&work),
        intake,
        joblog,
        results: plan.results,
        bar,
        shows_bar,
        interval: Arc::clone(&interval),
        started: Instant::now(),
        tally: Tally::new(work.hosts.is_some()),
        lost: BTreeSet::new(),
    };
    let finished = printer.start(results)?;
    // Start the reader thread last. It starts the jobs, which could exhaust the process limit before the other threads exist. The thread is
    // never joined, because it can block indefinitely on stdin.
    threads::spawn("reader", move || reader.run())
        .map_err(|error| Failure::local(format!("cannot start the thread that reads jobs: {error}")))?;

    let mut control = Control { work, signals, urgent, pause, interval, json: output.is_json(), signal: None };
    let printed = control.run_until(finished).await;
    connections.close().await;
    if let Some(notices) = &control.work.notices {
        notices.written_within(DRAIN).await;
    }
    let Some((printer, outcome)) = printed? else {
        let signal = control.signal.unwrap_or_default();
        return Err(Failure::new(
            Kind::Interrupted { signal },
            "interrupted before all output was printed, because the reader of stdout is too slow or a host does not answer",
        ));
    };
    if printer.saw_no_jobs() {
        plan.no_jobs_hint.into_iter().for_each(|doubt| print_notice(&doubt));
        if plan.reads_stdin && stdin_is_null() {
            print_notice("there are no jobs, because stdin is closed or /dev/null");
        }
    }
    printer.conclude(outcome, control.signal)
}

/// Prints the command of a job to stderr, over the line of the progress bar.
fn print_command(work: &Work, worker: usize, job: &Job) {
    let Input::Values(values) = &job.input else { return };
    let Ok(command) = work.template.build(values, job.number, worker) else { return };
    let over_bar = if work.bar_shown.load(Ordering::Relaxed) { "\r\x1b[2K" } else { "" };
    let line = format!("{over_bar}{}", quote::line(&command));
    match &work.notices {
        Some(notices) => notices.put(line),
        None => drop(stdio::stderr().write_all((line + "\n").as_bytes())),
    }
}

/// Installs the signal handlers, and then connects to the remote hosts (`-S`). The handlers must come first because the ssh processes
/// ignore signals. This process must survive a signal in order to kill them.
async fn connect(
    options: &Options,
    print_notice: impl Fn(&str),
) -> Result<(Option<Arc<Hosts>>, Connections, Option<Signals>), Failure> {
    let Some(host_options) = options.host_options()? else { return Ok((None, Connections::default(), None)) };
    let mut signals = Signals::with_exit_after(3)?;
    let (hosts, connections) = tokio::select! {
        connected = hosts::connect(&host_options, print_notice) => connected?,
        signal = signals.stop() => return Err(Failure::new(Kind::Interrupted { signal }, "interrupted while connecting")),
    };
    Ok((Some(Arc::new(hosts)), connections, Some(signals)))
}

/// Checks that `--tty` can be used: a terminal must exist, and the list of jobs must not come from that terminal.
fn check_terminal(reads_jobs_from_terminal: bool) -> Result<(), Failure> {
    if reads_jobs_from_terminal {
        return Err(Failure::usage(
            "--tty is not possible while jobs are read from the terminal: pass the jobs after :::, or in a file with -a",
        ));
    }
    File::open(TERMINAL).map(drop).map_err(|error| Failure::local(format!("--tty: there is no terminal: {error}")))
}

/// Returns the initial number of workers. With `--workers FILE`, also returns the file that controls this number.
pub(super) fn workers(
    options: &Options,
    hosts: Option<&Hosts>,
) -> Result<(NonZeroUsize, Option<WorkersFile>), Failure> {
    if let Some(slots) = hosts.map(Hosts::slots) {
        let too_many = || {
            Failure::usage(format!(
                "the hosts would run {slots} jobs at a time, but {MAX_WORKERS} is the limit: lower -j"
            ))
        };
        return Ok((NonZeroUsize::new(slots).filter(|_| slots <= MAX_WORKERS).ok_or_else(too_many)?, None));
    }
    Ok(match &options.workers {
        Some(Workers::Number(number)) => (number.resolve(processors()), None),
        Some(Workers::File(path)) => {
            let (workers_file, number) =
                WorkersFile::new(path).map_err(|wrong| Failure::usage(format!("--workers: {wrong}")))?;
            (number, Some(workers_file))
        }
        None if options.tty => (NonZeroUsize::MIN, None),
        None => (processors(), None),
    })
}

pub(super) fn work(
    options: &Options,
    template: Template,
    workers_file: Option<WorkersFile>,
    output_mode: OutputMode,
    common: &Common,
    output: &Output,
) -> Result<Work, Failure> {
    let mark = getrandom::u64().map_err(|error| Failure::local(format!("cannot get random bytes: {error}")))?;
    Ok(Work {
        template,
        functions: Functions::exported(),
        hosts: None,
        notices: None,
        limits: options.limits(if output.is_json() { Spill::Named } else { Spill::Unnamed }),
        retries: options.retries(),
        backoff: options.backoff,
        halt: options.halt,
        failed: AtomicU64::new(0),
        total: OnceLock::new(),
        throttle: (!options.delay.is_zero()).then(|| Throttle::new(options.delay)),
        workers_file,
        output_mode,
        first: options.first,
        stop: CancellationToken::new(),
        cancel: Cancel::default(),
        running: AtomicU64::new(0),
        groups: Arc::default(),
        mark: format!("{mark:016x}"),
        spawn_state: SpawnState::default(),
        quiet: common.quiet,
        halted: AtomicBool::new(false),
        has_winner: AtomicBool::new(false),
        has_no_hosts: AtomicBool::new(false),
        is_interrupted: AtomicBool::new(false),
        is_stdout_closed: AtomicBool::new(false),
        bar_shown: AtomicBool::new(false),
    })
}

/// Prints the commands without running them.
fn dry_run(Plan { template, mut feed, .. }: Plan, warn: &dyn Fn(&str), output: &Output) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Planned {
        event: &'static str,
        job: u64,
        command: String,
    }
    #[derive(Serialize)]
    struct Summary {
        event: &'static str,
        jobs: u64,
        skipped: u64,
        dry_run: bool,
    }
    let mut summary = Summary { event: "summary", jobs: 0, skipped: 0, dry_run: true };
    while let Some(next) = feed.next(warn) {
        let Next::Run(Job { number: job, input, .. }) = next.map_err(Failure::local)? else {
            summary.skipped += 1;
            continue;
        };
        let bad = |what: String| Failure::new(Kind::No, format!("job {job}: {what}"));
        let Input::Values(values) = input else { return Err(bad("the line is too long".to_owned())) };
        let command = template.identity(&values, job).map_err(|error| bad(error.to_string()))?;
        let command = quote::line(&command);
        summary.jobs += 1;
        output.result(&Planned { event: "plan", job, command: command.clone() }, || command)?;
    }
    if output.is_json() { output.result(&summary, String::new) } else { Ok(()) }
}
