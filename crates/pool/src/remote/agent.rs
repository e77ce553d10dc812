//! The agent (`worker-pool --remote`) runs on a remote host. It reads jobs from stdin, and writes their results to stdout.
//!
//! If the connection closes or times out, the agent terminates its jobs and their descendants. It sends no results for these jobs, so the
//! pool counts them as lost.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::ssh::MAX_LINE;
use netbelt_base::{files, stdio, threads};
use netbelt_wire::defaults::{MAX_OUTPUT_MEMORY, OUTPUT_QUEUE};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::messages::{self, Base64, Event, HEARTBEAT, Order, Request, Setup, VERSION};
use crate::capture::{Capture, Lines, Live};
use crate::process::{self, Environment, Extras, Limits, Streams};
use crate::runner::ending::{AttemptResult, Status};
use crate::runner::job;
use crate::runner::local::Local;
use crate::runner::workers::processors;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot start a thread")]
    Thread(#[from] io::Error),
    #[error("cannot enter {}", .0.display())]
    Workdir(PathBuf, #[source] io::Error),
    #[error("stdin has a line that is not from a pool")]
    Foreign,
    #[error("a job has no command")]
    NoCommand,
    #[error("the pool has sent no heartbeat")]
    Silence,
    #[error("stopped by a signal")]
    Signal(u8),
}

/// Runs the jobs that a pool sends, until the connection to that pool ends.
pub async fn serve(local: Local, limits: Limits, signal: impl Future<Output = u8>) -> Result<(), Error> {
    let closed = CancellationToken::new();
    let mut signal = pin!(signal);
    let events = start_writer(closed.clone())?;
    let mut requests = start_reader()?;
    let runner = Runner { limits, local: Arc::new(local), events, closed, is_live: false };
    runner.send(&Event::Ready { version: VERSION.to_owned(), processors: processors().get() }).await;
    let mut agent = Agent { runner, jobs: JoinSet::new(), setup: None, has_heartbeats: false, paused_at: None };
    let mut heartbeat = interval(HEARTBEAT);
    let mut missed = 0;
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let ended = loop {
        tokio::select! {
            request = requests.recv() => {
                missed = 0;
                let Some(request) = request else { break Ok(()) };
                if let Err(error) = request.and_then(|request| agent.handle(request)) {
                    break Err(error);
                }
            }
            // The pool sends no heartbeats while it is paused, so missed heartbeats are not counted during a pause.
            _ = heartbeat.tick(), if agent.has_heartbeats && agent.paused_at.is_none() => {
                // Skip this heartbeat if the outgoing queue is full, because any queued event also serves as a sign of life.
                let _ = agent.runner.events.try_send(messages::line(&Event::Heartbeat));
                missed += 1;
                if agent.setup.as_ref().is_some_and(|setup| missed > setup.patience) {
                    break Err(Error::Silence);
                }
            }
            Some(_) = agent.jobs.join_next() => {}
            () = agent.runner.closed.cancelled() => break Ok(()),
            number = &mut signal => break Err(Error::Signal(number)),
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
    setup: Option<Setup>,
    /// True once the pool's first heartbeat has arrived. The pool sends no heartbeats until it has connected to all hosts.
    has_heartbeats: bool,
    paused_at: Option<Instant>,
}

impl Agent {
    fn handle(&mut self, request: Request) -> Result<(), Error> {
        match request {
            Request::Run { argv_base64, .. } if argv_base64.is_empty() => return Err(Error::NoCommand),
            Request::Run { job, worker, argv_base64 } => {
                let mut command: Vec<_> = argv_base64.into_iter().map(|word| OsString::from_vec(word.0)).collect();
                // The login has read `~/.zshenv`, and a second reading could undo `--workdir` and `--env`.
                if Path::new(&command[0]).ends_with("zsh") && names_file("SHELL", "zsh") {
                    command.insert(1, "-f".into());
                }
                let text = |bytes: &Base64| OsString::from_vec(bytes.0.clone());
                let given = self.setup.iter().flat_map(|setup| &setup.variables_base64);
                let variables = given.map(|(name, value)| (text(name), text(value))).chain(job::variables(job, worker));
                let environment = Environment { added: variables.collect(), removed: None };
                let extras = Extras { environment, ..Extras::default() };
                self.jobs.spawn(self.runner.clone().run(job, command, extras));
            }
            Request::Order { order } => self.apply_order(order),
            Request::Setup { setup } => self.set_up(setup)?,
        }
        Ok(())
    }

    fn set_up(&mut self, mut setup: Setup) -> Result<(), Error> {
        // Each bash would read the login's file again.
        if names_file("BASH_ENV", ".bashrc") {
            setup.variables_base64.insert(0, (Base64(b"BASH_ENV".to_vec()), Base64(Vec::new())));
        }
        if let Some(dir) = setup.workdir_base64.as_ref().map(|dir| Path::new(OsStr::from_bytes(&dir.0))) {
            let in_home = dir.strip_prefix("~").ok().and_then(|rest| Some(std::env::home_dir()?.join(rest)));
            std::env::set_current_dir(in_home.as_deref().unwrap_or(dir))
                .map_err(|error| Error::Workdir(dir.to_owned(), error))?;
        }
        files::raise((setup.jobs as u64).saturating_add(1).saturating_mul(process::FILES));
        self.runner.limits.timeout = setup.timeout;
        self.runner.limits.grace = setup.grace;
        self.runner.is_live = setup.is_live;
        self.setup = Some(setup);
        let _ = self.runner.events.try_send(messages::line(&Event::Accepted)); // cannot fail, because the queue is empty before the first job
        Ok(())
    }

    fn apply_order(&mut self, order: Order) {
        let Local { cancel, groups, .. } = &*self.runner.local;
        match order {
            Order::Heartbeat => self.has_heartbeats = true,
            Order::Pause => {
                groups.pause(); // cannot race with the start of a job, because this thread spawns all jobs
                self.paused_at.get_or_insert_with(Instant::now);
            }
            Order::Continue => {
                if let Some(since) = self.paused_at.take() {
                    groups.go_on(since.elapsed());
                }
            }
            Order::End => cancel.end.cancel(),
            Order::Kill => cancel.kill.cancel(),
        }
    }
}

fn names_file(variable: &str, name: &str) -> bool {
    std::env::var_os(variable).is_some_and(|path| Path::new(&path).ends_with(name))
}

/// Runs one job, and sends its output and result to the pool.
#[derive(Clone)]
struct Runner {
    limits: Limits,
    local: Arc<Local>,
    events: mpsc::Sender<Vec<u8>>,
    /// Cancelled when the connection has ended.
    closed: CancellationToken,
    /// If true, a job's output is sent line by line. False by default, because a slow connection could block jobs until they time out.
    is_live: bool,
}

impl Runner {
    async fn run(self, job: u64, command: Vec<OsString>, extras: Extras) {
        let (to, mut lines) = mpsc::channel(1);
        let streams =
            if self.is_live { Streams::Live(Live { job: Arc::new([]), to: to.clone() }) } else { Streams::Collected };
        let is_over = CancellationToken::new();
        let run = async {
            let _over = is_over.drop_guard_ref();
            let ran = self.local.run((&command, &extras, &streams), &self.limits, &self.local.cancel.end, |_| {}).await;
            ran.map_or_else(AttemptResult::from, |(_, ending)| ending)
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
                status = Status::Failed;
                error = Some(format!("cannot read its output: {unreadable}"));
            }
        }
        self.send(&Event::Job { job, status, exit, signal, left_behind, error, is_unstarted }).await;
    }

    /// Sends the buffered output of a finished job in chunks.
    async fn send_capture(&self, job: u64, is_stderr: bool, capture: &Capture) -> io::Result<()> {
        let mut part = capture.head().to_vec();
        let mut at = 0;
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

    async fn send(&self, event: &Event) {
        self.closed.run_until_cancelled(self.events.send(messages::line(event))).await;
    }
}

/// Starts the thread that reads requests until stdin is closed.
fn start_reader() -> io::Result<mpsc::Receiver<Result<Request, Error>>> {
    let (requests, received) = mpsc::channel(OUTPUT_QUEUE);
    threads::spawn("requests", move || {
        for line in LineReader::new(stdio::stdin(), MAX_LINE).map_while(Result::ok) {
            let (Line::Whole(line) | Line::Unterminated(line) | Line::TooLong(line)) = line;
            if requests.blocking_send(serde_json::from_slice(&line).map_err(|_| Error::Foreign)).is_err() {
                return;
            }
        }
    })?;
    Ok(received)
}

/// Starts the thread that writes events to stdout. A separate thread is needed, because writes block during a network partition.
fn start_writer(closed: CancellationToken) -> io::Result<mpsc::Sender<Vec<u8>>> {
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
