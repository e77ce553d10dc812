//! Sets up the pool, the printer and the signal handlers, for a list and for a queue alike. Stops the pool on a signal, or when the reader
//! of stdout closes the pipe.
//!
//! The workers and the printer run on their own threads, so the main thread handles signals even if stdout is blocked.

use std::io;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::fs::{FileType, fstat};
use tokio::signal::unix;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::bar::hidden_bar;
use super::console::Console;
use super::options::Options;
use super::report::{Printed, Printer};
use super::result_files::ResultFiles;
use super::text::TextFormat;
use netbelt_base::helpers::at;
use netbelt_cli::helpers::entropy;
use netbelt_cli::signals::{Signal, Signals};
use netbelt_cli::{Failure, Kind, OrFail, Output, closed};
use netbelt_pool::backlog::Backlog;
use netbelt_pool::capture::Spill;
use netbelt_pool::functions::Functions;
use netbelt_pool::remote::hosts::Hosts;
use netbelt_pool::runner::ending::Tally;
use netbelt_pool::runner::job::{Finished, OpenOutlets, OutputMode, Work};
use netbelt_pool::runner::local::Local;
use netbelt_pool::runner::signals::{PauseSignals, listen_unless_ignored};
use netbelt_pool::runner::sizing::{Sizing, pool_for};
use netbelt_pool::runner::workers::WorkersFile;
use netbelt_pool::template::Template;
use netbelt_pool::{Jobs, Results};
use netbelt_wire::defaults::OUTPUT_QUEUE;

const LATE_KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// The handlers of all signals that stop the pool.
pub(super) struct Stops {
    signals: Signals,
    /// `None` if SIGHUP was ignored at start-up, as under `nohup`.
    hangup: Option<unix::Signal>,
    quit: unix::Signal,
}

impl Stops {
    /// Installs the handlers, except those that `installed` has.
    pub(super) fn install(installed: Option<Signals>) -> Result<Self, Failure> {
        let signals = installed.map_or_else(|| Signals::with_exit_after(3), Ok)?;
        let hangup = listen_unless_ignored(rustix::process::Signal::HUP).or_local(|| "cannot handle signals")?;
        Ok(Self { signals, hangup, quit: unix::signal(unix::SignalKind::quit()).or_local(|| "cannot handle signals")? })
    }

    /// Returns the next signal, and whether it is SIGHUP or SIGQUIT, which terminate all jobs immediately.
    async fn next(&mut self) -> (Signal, bool) {
        tokio::select! {
            signal = self.signals.next() => (signal, false),
            Some(()) = async { self.hangup.as_mut()?.recv().await } => (Signal::Stop(1), true),
            _ = self.quit.recv() => (Signal::Stop(3), true),
        }
    }

    pub(super) async fn stop(&mut self) -> u8 {
        loop {
            if let (Signal::Stop(number), _) = self.next().await {
                return number;
            }
        }
    }
}

/// The settings of a pool that do not follow from the options alone.
pub(super) struct Parts {
    pub(super) template: Template,
    pub(super) tag: Option<Template>,
    pub(super) hosts: Option<Arc<Hosts>>,
    pub(super) results: Option<ResultFiles>,
    pub(super) spill: Spill,
    pub(super) tmpdir: Option<PathBuf>,
}

pub(super) struct Harness {
    pub(super) printer: Printer,
    sizing: Sizing,
    pause: PauseSignals,
}

impl Harness {
    pub(super) fn new(
        options: &Options,
        Parts { template, tag, hosts, results, spill, tmpdir }: Parts,
        (workers, workers_file): (NonZeroUsize, Option<WorkersFile>),
        console: &Arc<Console>,
        output: &Output,
    ) -> Result<Self, Failure> {
        let pause = PauseSignals::new().or_local(|| "cannot handle signals")?;
        let (live, lines) = mpsc::channel(OUTPUT_QUEUE);
        let results = results.map(Arc::new);
        let open_outlets = |files: Arc<ResultFiles>| -> OpenOutlets { Box::new(move |job| files.open(job)) };
        let work = Arc::new(Work {
            template,
            tag,
            functions: Functions::exported(),
            local: Arc::new(Local::new(entropy()?)),
            hosts,
            notify: Box::new(console.notifier()),
            limits: options.limits(spill),
            retries: options.retries(),
            backoff: options.backoff,
            halt: options.halt,
            delay: options.delay,
            workers_file,
            output_mode: match (options.tty, options.line_buffer || options.ungroup) {
                (true, _) => OutputMode::Terminal,
                (false, true) if options.ungroup && !options.tag => OutputMode::Direct(live),
                (false, true) => OutputMode::Live(live),
                (false, false) => OutputMode::Collected,
            },
            tmpdir,
            open_outlets: results.clone().map(open_outlets),
            backlog: options.keep_order.then(Backlog::default),
            first: options.first,
            stop: Default::default(),
            state: Default::default(),
        });
        let Options { queue, window, pipe, .. } = *options;
        let sizing = Sizing { workers, queue, window, pipe };
        let printer = Printer {
            output: output.clone(),
            console: Arc::clone(console),
            format: TextFormat { tag: options.tag, finish_lines: options.tag || options.line_buffer },
            has_multiple_values: false,
            lines,
            joblog: None,
            exit_at: Instant::now(),
            results,
            seq_files: Default::default(),
            bar: hidden_bar(&work),
            shows_bar: false,
            signal: None,
            started: Instant::now(),
            tally: Tally { lost: work.hosts.is_some().then_some(0), ..Tally::default() },
            lost: Default::default(),
            work,
        };
        Ok(Self { printer, sizing, pause })
    }

    /// Starts the workers, which call `run` for each job.
    pub(super) fn start<J: Send + 'static, F: Future<Output = Option<Finished>> + Send + 'static>(
        &self,
        run: impl Fn(usize, J) -> F + Clone + Send + 'static,
    ) -> Result<(Jobs<J>, Results<Option<Finished>>), Failure> {
        let pool = pool_for(&self.sizing, &self.printer.work).or_fail(Kind::Local);
        let pool = pool.map_err(|failure| failure.remedy(" (raise it with ulimit -n)"))?;
        pool.start(run).or_local(|| "cannot start the workers")
    }

    /// Starts the printer, calls `begin`, and handles signals until all output is printed. Fails with [`Kind::Interrupted`] if the jobs
    /// are cancelled and printing then exceeds its deadline.
    pub(super) async fn run(
        self,
        results: Results<Option<Finished>>,
        mut stops: Stops,
        begin: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<Printed, Failure> {
        let Self { printer, mut pause, .. } = self;
        let (work, console, is_json) =
            (Arc::clone(&printer.work), Arc::clone(&printer.console), printer.output.is_json());
        let mut finished = printer.start(results)?;
        let is_pipe = fstat(io::stdout()).is_ok_and(|stdout| FileType::from_raw_mode(stdout.st_mode).is_fifo());
        begin()?;
        // The time for terminating all jobs and printing their output.
        let shutdown = work.limits.grace.saturating_mul(2).saturating_add(Duration::from_secs(1));
        let (mut closing, mut is_closed) = (pin!(closed::stdout()), false);
        let (mut signal, mut is_repeated, mut deadline) = (None, false, None);
        loop {
            tokio::select! {
                done = &mut finished => {
                    let (printer, outcome) = done.map_err(|_| Failure::local("a worker has panicked: see above"))?;
                    let outcome = if is_closed { Err(Failure::new(Kind::ClosedPipe, "")) } else { outcome };
                    if !matches!(&outcome, Err(failure) if failure.kind == Kind::ClosedPipe) {
                        netbelt_pool::process::warn_of_survivors();
                    }
                    return Ok((Printer { signal, ..printer }, outcome));
                }
                request = stops.next() => match request {
                    (Signal::Interval, _) => console.interval.notify_one(),
                    (Signal::Stop(number), true) => {
                        (signal, deadline) = (Some(number), Instant::now().checked_add(shutdown));
                        work.interrupt();
                        work.cancel_all();
                    }
                    (Signal::Stop(number), false) if signal.is_none() => {
                        signal = Some(number);
                        work.interrupt();
                        let what = if i32::from(number) == rustix::process::Signal::TERM.as_raw() {
                            "no new jobs start; a second signal ends the running jobs. \
                             To limit their time, use timeout -s HUP, or --timeout for each job"
                        } else {
                            "no new jobs start; a second signal ends the running jobs"
                        };
                        if is_json { tracing::debug!("{what}") } else { console.notice(what) } // the `summary` event reports it
                    }
                    (Signal::Stop(_), false) => {
                        work.cancel_all();
                        if std::mem::replace(&mut is_repeated, true) {
                            work.local.cancel.kill.cancel();
                        }
                        deadline = deadline.or_else(|| Instant::now().checked_add(shutdown));
                    }
                },
                () = pause.wait_for_request() => pause.suspend(&work.local.groups).await,
                () = &mut closing, if is_pipe && !is_closed => {
                    is_closed = true;
                    console.is_stdout_closed.store(true, Ordering::Relaxed);
                    work.cancel_all();
                }
                () = at(deadline) => {
                    // On a busy machine, the deadline can pass before a worker has sent its SIGKILL.
                    work.local.cancel.kill.cancel();
                    let _ = tokio::time::timeout(LATE_KILL_TIMEOUT, netbelt_pool::process::wait_for_kills()).await;
                    netbelt_pool::process::warn_of_survivors();
                    let kind = Kind::Interrupted { signal: signal.unwrap_or_default() };
                    return Err(Failure::new(kind, "interrupted before all output was printed"));
                }
            }
        }
    }
}
