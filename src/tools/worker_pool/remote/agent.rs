//! The agent (`worker-pool --remote`) runs on a remote host. It reads jobs from stdin, and writes their results to stdout.
//!
//! If the connection closes or times out, the agent terminates its jobs and their descendants. It sends no results for these jobs, so the
//! pool counts them as lost.

use std::ffi::{OsStr, OsString};
use std::io::{BufRead, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use super::messages::{self, Base64, Event, HEARTBEAT, MAX_LINE, Order, Request, Setup, VERSION};
use crate::command::signals::Signals;
use crate::command::{Failure, Kind, stdio};
use crate::defaults::{MAX_OUTPUT_MEMORY, OUTPUT_QUEUE};
use crate::pool::capture::{Capture, Lines, Live};
use crate::pool::files;
use crate::pool::groups::Groups;
use crate::pool::process::{self, Cancel, Extras, Limits, Running, Streams};
use crate::threads;
use crate::tools::entropy;
use crate::tools::worker_pool::ending::{AttemptResult, Status};
use crate::tools::worker_pool::job::{self, START_PAUSE, START_TIMEOUT};
use crate::tools::worker_pool::signals::UrgentSignals;
use crate::tools::worker_pool::workers::processors;

/// Runs the jobs that a pool sends, until the connection to that pool ends.
pub(crate) async fn serve(limits: Limits) -> Result<(), Failure> {
    let (mut signals, mut urgent) = (Signals::with_exit_after(3)?, UrgentSignals::new()?);
    let closed = CancellationToken::new();
    let no_thread = |error| Failure::local(format!("cannot start a thread: {error}"));
    let events = start_writer(closed.clone()).map_err(no_thread)?;
    let mut requests = start_reader().map_err(no_thread)?;
    let runner = Runner { limits, cancel: Cancel::default(), groups: Arc::default(), events, closed, is_live: false };
    runner.send(&Event::Ready { version: VERSION.to_owned(), processors: processors().get() }).await;
    let mut agent = Agent {
        runner,
        jobs: JoinSet::new(),
        variables: Vec::new(),
        max_missed_heartbeats: None,
        has_heartbeats: false,
        paused_at: None,
    };
    let (mut heartbeat, mut missed) = (interval(HEARTBEAT), 0);
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let ended = loop {
        tokio::select! {
            request = requests.recv() => {
                missed = 0;
                let Some(request) = request else { break Ok(()) };
                if let Err(failure) = request.and_then(|request| agent.handle(request)) {
                    break Err(failure);
                }
            }
            // The pool sends no heartbeats while it is paused, so missed heartbeats are not counted during a pause.
            _ = heartbeat.tick(), if agent.has_heartbeats && agent.paused_at.is_none() => {
                // Skip this heartbeat if the outgoing queue is full, because any queued event also serves as a sign of life.
                let _ = agent.runner.events.try_send(messages::line(&Event::Heartbeat));
                missed += 1;
                if agent.max_missed_heartbeats.is_some_and(|max_missed| missed > max_missed) {
                    break Err(Failure::new(Kind::Deadline, "the pool has sent no heartbeat"));
                }
            }
            Some(_) = agent.jobs.join_next() => {}
            () = agent.runner.closed.cancelled() => break Ok(()),
            signal = signals.stop() => break Err(Failure::new(Kind::Interrupted { signal }, "stopped by a signal")),
            signal = urgent.next() => break Err(Failure::new(Kind::Interrupted { signal }, "stopped by a signal")),
        }
    };
    agent.runner.closed.cancel();
    agent.apply_order(Order::Continue);
    agent.apply_order(Order::End);
    agent.jobs.join_all().await;
    ended
}

struct Agent {
    runner: Runner,
    jobs: JoinSet<()>,
    /// The variables of `--env`.
    variables: Vec<(OsString, OsString)>,
    /// Number of heartbeats from the pool that may be missed ([`Setup::patience`]). If more are missed, the agent terminates its jobs.
    max_missed_heartbeats: Option<u64>,
    /// True once the pool's first heartbeat has arrived. The pool sends no heartbeats until it has connected to all hosts.
    has_heartbeats: bool,
    paused_at: Option<Instant>,
}

impl Agent {
    fn handle(&mut self, request: Request) -> Result<(), Failure> {
        match request {
            Request::Run { argv_base64, .. } if argv_base64.is_empty() => {
                return Err(Failure::usage("a job has no command"));
            }
            Request::Run { job, worker, argv_base64 } => {
                let command = argv_base64.into_iter().map(|word| OsString::from_vec(word.0)).collect();
                let variables = [self.variables.clone(), job::variables(job, worker)].concat();
                let extras = Extras { variables, ..Extras::default() };
                self.jobs.spawn(self.runner.clone().run(job, command, extras, format!("{:016x}", entropy()?)));
            }
            Request::Order { order } => self.apply_order(order),
            Request::Setup { setup } => self.set_up(&setup)?,
        }
        Ok(())
    }

    fn set_up(&mut self, setup: &Setup) -> Result<(), Failure> {
        if let Some(dir) = setup.workdir_base64.as_ref().map(|dir| Path::new(OsStr::from_bytes(&dir.0))) {
            let in_home = dir.strip_prefix("~").ok().and_then(|rest| Some(std::env::home_dir()?.join(rest)));
            std::env::set_current_dir(in_home.as_deref().unwrap_or(dir))
                .map_err(|error| Failure::local(format!("--workdir {}: {error}", dir.display())))?;
        }
        let text = |bytes: &Base64| OsString::from_vec(bytes.0.clone());
        self.variables = setup.variables_base64.iter().map(|(name, value)| (text(name), text(value))).collect();
        files::raise((setup.jobs as u64).saturating_add(1).saturating_mul(process::FILES));
        (self.runner.limits.timeout, self.runner.limits.grace) = (setup.timeout, setup.grace);
        (self.runner.is_live, self.max_missed_heartbeats) = (setup.is_live, Some(setup.patience));
        let _ = self.runner.events.try_send(messages::line(&Event::Accepted)); // cannot fail, because the queue is empty before the first job
        Ok(())
    }

    fn apply_order(&mut self, order: Order) {
        let Runner { cancel, groups, .. } = &self.runner;
        match order {
            Order::Heartbeat => self.has_heartbeats = true,
            Order::Pause => {
                groups.pause(); // cannot race with the start of a job, because this thread spawns all jobs
                self.paused_at.get_or_insert_with(Instant::now);
            }
            Order::Continue => self.paused_at.take().into_iter().for_each(|since| groups.go_on(since.elapsed())),
            Order::End => cancel.end.cancel(),
            Order::Kill => cancel.kill.cancel(),
        }
    }
}

/// Runs one job, and sends its output and result to the pool.
#[derive(Clone)]
struct Runner {
    limits: Limits,
    cancel: Cancel,
    groups: Arc<Groups>,
    events: mpsc::Sender<Vec<u8>>,
    /// Cancelled when the connection has ended.
    closed: CancellationToken,
    /// If true, a job's output is sent line by line. False by default, because a slow connection could block jobs until they time out.
    is_live: bool,
}

impl Runner {
    async fn run(self, job: u64, command: Vec<OsString>, extras: Extras, mark: String) {
        let (to, mut lines) = mpsc::channel(1);
        let streams =
            if self.is_live { Streams::Live(Live { job: Arc::new([]), to: to.clone() }) } else { Streams::Collected };
        let is_over = CancellationToken::new();
        let run = async {
            let _over = is_over.drop_guard_ref();
            match self.start(&command, &extras, &mark, &streams).await {
                Ok(running) => running.until_over(&self.limits, &self.cancel).await.into(),
                Err(error) => AttemptResult::from(error),
            }
        };
        let forward = async {
            loop {
                let Lines { is_stderr, text, .. } = tokio::select! {
                    biased;
                    Some(lines) = lines.recv() => lines,
                    () = is_over.cancelled() => return,
                };
                self.send(&Event::Output { job, is_stderr, base64: Base64(text) }).await;
            }
        };
        let (ending, ()): (AttemptResult, ()) = tokio::join!(run, forward);
        let is_unstarted = ending.is_unstarted();
        let AttemptResult { mut status, exit, signal, output, left_behind, error: job_error } = ending;
        let mut error = job_error.map(|job_error| job_error.to_string());
        for (is_stderr, capture) in output.iter().flat_map(|(stdout, stderr)| [(false, stdout), (true, stderr)]) {
            if let Err(unreadable) = self.send_capture(job, is_stderr, capture).await {
                (status, error) = (Status::Failed, Some(format!("cannot read its output: {unreadable}")));
            }
        }
        self.send(&Event::Job { job, status, exit, signal, left_behind, error, is_unstarted }).await;
    }

    /// Sends the buffered output of a finished job in chunks.
    async fn send_capture(&self, job: u64, is_stderr: bool, capture: &Capture) -> std::io::Result<()> {
        let (mut part, mut at) = (capture.head().to_vec(), 0);
        while !part.is_empty() && !self.closed.is_cancelled() {
            at += part.len() as u64;
            self.send(&Event::Output { job, is_stderr, base64: Base64(part) }).await;
            let Some(file) = capture.file() else { break };
            part = vec![0; MAX_OUTPUT_MEMORY];
            let length = file.as_file().read_at(&mut part, at)?;
            part.truncate(length);
        }
        Ok(())
    }

    /// Spawns a command. Retries while the system is out of resources, but fails once no job has been running for `START_TIMEOUT`.
    async fn start(
        &self,
        command: &[OsString],
        extras: &Extras,
        mark: &str,
        streams: &Streams,
    ) -> Result<Running, process::Error> {
        let (mut backoff, mut idle_time) = (*START_PAUSE.start(), Duration::ZERO);
        loop {
            match process::start_with(command, mark.to_owned(), extras, streams, &self.limits, &self.groups) {
                Err(error) if error.is_shortage() && idle_time < START_TIMEOUT && !self.cancel.end.is_cancelled() => {}
                started => return started,
            }
            idle_time = if self.groups.count() == 0 { idle_time + backoff } else { Duration::ZERO };
            sleep(backoff).await;
            backoff = (backoff * 2).min(*START_PAUSE.end());
        }
    }

    async fn send(&self, event: &Event) {
        self.closed.run_until_cancelled(self.events.send(messages::line(event))).await;
    }
}

/// Starts the thread that reads requests until stdin is closed.
fn start_reader() -> std::io::Result<mpsc::Receiver<Result<Request, Failure>>> {
    let (requests, received) = mpsc::channel(OUTPUT_QUEUE);
    threads::spawn("requests", move || {
        let (mut stdin, mut line) = (stdio::stdin(), Vec::new());
        while stdin.by_ref().take(MAX_LINE as u64).read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            let wrong = |_| Failure::usage("--remote is for worker-pool -S, and stdin has a line that is not from it");
            if requests.blocking_send(serde_json::from_slice(&line).map_err(wrong)).is_err() {
                return;
            }
            line.clear();
        }
    })?;
    Ok(received)
}

/// Starts the thread that writes events to stdout. A separate thread is needed, because writes block during a network partition.
fn start_writer(closed: CancellationToken) -> std::io::Result<mpsc::Sender<Vec<u8>>> {
    let (events, mut queue) = mpsc::channel::<Vec<u8>>(OUTPUT_QUEUE / 4);
    threads::spawn("events", move || {
        let mut lines = Vec::new();
        while queue.blocking_recv_many(&mut lines, OUTPUT_QUEUE) > 0 {
            if stdio::stdout().write_all(&std::mem::take(&mut lines).concat()).is_err() {
                return closed.cancel();
            }
        }
    })?;
    Ok(events)
}
