//! Sends jobs to a remote host and receives their results over a single connection.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use netbelt_base::ssh::{MAX_LINE, Output, ReadError, Ssh};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::messages::{self, Base64, Event, HEARTBEAT, Order, Request};
use crate::capture::Capture;
use crate::runner::ending::{AttemptResult, JobError, Status};
use crate::runner::local::Local;

/// Handle that workers use to run jobs on a connection.
#[derive(Clone, Debug)]
pub(crate) struct Link(pub(super) mpsc::Sender<Submission>);

/// The receiver of the events of each job that has been sent.
type Running = RefCell<HashMap<u64, mpsc::Sender<Event>>>;

#[derive(Debug)]
pub(super) struct Submission {
    job: u64,
    request: Vec<u8>,
    events: mpsc::Sender<Event>,
}

impl Link {
    pub(crate) fn is_open(&self) -> bool {
        !self.0.is_closed()
    }

    /// Runs a command on the host, and collects its stdout and stderr in `output`.
    pub(crate) async fn run(
        &self,
        job: u64,
        worker: usize,
        command: &[OsString],
        mut output: (Capture, Capture),
    ) -> AttemptResult {
        let argv_base64 = command.iter().map(|word| Base64(word.as_bytes().to_vec())).collect();
        let request = messages::line(&Request::Run { job, worker, argv_base64 });
        if request.len() > MAX_LINE {
            return AttemptResult::new(Status::Failed, Some(JobError::Remote("the command is too long".to_owned())));
        }
        let (events, mut received) = mpsc::channel(2);
        let _ = self.0.send(Submission { job, request, events }).await; // on a closed connection, the job is reported as lost below
        while let Some(event) = received.recv().await {
            match event {
                Event::Output { is_stderr, base64, .. } => {
                    let capture = if is_stderr { &mut output.1 } else { &mut output.0 };
                    if let Err(error) = capture.push(&base64.0).await {
                        return AttemptResult::new(Status::Failed, Some(error.into()));
                    }
                }
                Event::Job { status, exit, signal, left_behind, error, is_unstarted, .. } => {
                    let error = error.map(if is_unstarted { JobError::RemoteStart } else { JobError::Remote });
                    return AttemptResult { status, exit, signal, output: Some(output), left_behind, error };
                }
                Event::Ready { .. } | Event::Accepted | Event::Heartbeat => {}
            }
        }
        AttemptResult { output: Some(output), ..AttemptResult::new(Status::Lost, None) }
    }
}

/// Sends the jobs of `link` and receives results. Returns when the connection fails, or after `max_missed` heartbeat intervals without
/// data. The running jobs are then reported as lost, as they are if the future is dropped.
pub(super) async fn carry(
    link: mpsc::Receiver<Submission>,
    ssh: &mut Ssh,
    max_missed: u64,
    local: &Local,
) -> ReadError {
    // A tuple drops its first field first. The queue must close before dropping the running jobs triggers their retries.
    let (queue, running) = &mut (link, Running::default());
    let send = async {
        send(queue, running, &mut ssh.input, local).await;
        std::future::pending().await // results can still arrive until ssh exits
    };
    tokio::select! {
        why = receive(running, &mut ssh.output, max_missed) => why,
        why = send => why,
    }
}

/// Sends jobs and control messages until a write to ssh fails.
async fn send(queue: &mut mpsc::Receiver<Submission>, running: &Running, to: &mut pipe::Sender, local: &Local) {
    let cancel = &local.cancel;
    let mut pauses = local.groups.pauses();
    let mut heartbeat = interval(HEARTBEAT);
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_ended = false;
    let mut is_killed = false;
    let order = |order| messages::line(&Request::Order { order });
    loop {
        let line = tokio::select! {
            biased;
            _ = heartbeat.tick() => order(Order::Heartbeat),
            Ok(()) = pauses.changed() => order(if pauses.borrow().now { Order::Pause } else { Order::Continue }),
            () = cancel.end.cancelled(), if !is_ended => {
                is_ended = true;
                order(Order::End)
            }
            () = cancel.kill.cancelled(), if !is_killed => {
                is_killed = true;
                order(Order::Kill)
            }
            Some(Submission { job, request, events }) = queue.recv() => {
                running.borrow_mut().insert(job, events);
                request
            }
        };
        if to.write_all(&line).await.is_err() {
            return queue.close();
        }
    }
}

/// Passes each received event to its job. While one job waits to print its output, the events of all jobs on this host are delayed.
async fn receive(running: &Running, from: &mut Output, max_missed: u64) -> ReadError {
    loop {
        let event = match from.line(max_missed).await.map(|line| serde_json::from_slice(&line)) {
            Ok(Ok(event)) => event,
            Ok(Err(_)) => return ReadError::Invalid,
            Err(why) => return why,
        };
        let job = match &event {
            Event::Output { job, .. } => running.borrow().get(job).cloned(),
            Event::Job { job, .. } => running.borrow_mut().remove(job),
            Event::Ready { .. } | Event::Accepted | Event::Heartbeat => None,
        };
        if let Some(job) = job {
            let _ = job.send(event).await; // fails only if the job has ended early after an error in storing its output
        }
    }
}
