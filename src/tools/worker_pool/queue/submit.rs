//! `worker-pool submit`: reads the whole list, and then stores its lines as jobs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use async_nats::header::NATS_EXPECTED_LAST_MESSAGE_ID;
use async_nats::{HeaderMap, HeaderValue};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde_json::json;
use tokio::sync::oneshot;

use super::args::Submit;
use super::error::Error;
use super::records::{MAX_LINE_BYTES, QueuedJob, RESULT, Run};
use super::repair::repair;
use super::room::has_room;
use super::scan::for_each_record;
use super::server::{DUPLICATE_WINDOW, Queue};
use crate::command::signals::Signals;
use crate::command::{Failure, Kind, Output};
use crate::pool::inputs::{Input, Inputs};
use crate::threads;
use crate::tools::{counted, entropy};

/// Maximum number of jobs that are sent before the first of them is confirmed.
const IN_FLIGHT: usize = 256;
/// Number of jobs between two checks whether the run has been cancelled.
const CANCEL_CHECK_JOBS: u64 = 10_000;
/// Bytes that the server needs for a job in addition to its line: the subject, the headers, and its own record.
const OVERHEAD_BYTES: u64 = 256;

/// The lines of a list, in a temporary file. Each line follows its length.
struct List {
    file: File,
    jobs: u64,
    bytes: u64,
    hash: String,
}

/// The state of a submission, which is also reported after a failure.
#[derive(Default)]
struct Progress {
    run: Option<Run>,
    added: u64,
    /// Number of jobs that an earlier attempt has stored.
    present: u64,
}

pub(super) async fn run(args: &Submit, output: &Output) -> Result<(), Failure> {
    let inputs = args.options.queue_inputs()?;
    let (mut signals, mut progress) = (Signals::install()?, Progress::default());
    let result = tokio::select! {
        result = submit(args, inputs, &mut progress) => result,
        signal = signals.stop() => Err(Failure::new(Kind::Interrupted { signal }, "interrupted")),
    };
    let Progress { run, added, present } = progress;
    let is_interrupted = matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. }));
    let Some(Run { run, jobs, .. }) = run else {
        if output.is_json() && (result.is_ok() || is_interrupted) {
            output.line(
                &json!({ "event": "summary", "run": null, "jobs": 0, "added": 0, "interrupted": is_interrupted })
                    .to_string(),
            )?;
        }
        return result;
    };
    if result.is_ok() || is_interrupted && output.is_json() {
        let summary =
            json!({ "event": "summary", "run": run, "jobs": jobs, "added": added, "interrupted": is_interrupted });
        let earlier = if present > 0 { format!(", {present} from an earlier attempt") } else { String::new() };
        output.result(&summary, || format!("run {run}: {}{earlier}", counted(jobs, "job")))?;
    }
    result.map_err(|failure| {
        let stored = added + present;
        failure.context(format!(
            "at least {stored} of {jobs} jobs are stored, and the same command with --run {run} adds the others"
        ))
    })
}

async fn submit(args: &Submit, inputs: Inputs, progress: &mut Progress) -> Result<(), Failure> {
    let queue = Queue::create(&args.address, args.replicas).await?;
    let failure = |error| queue.failure(&error);
    let list = read_on_thread(inputs).await?;
    if list.jobs == 0 && args.run.is_none() {
        tracing::warn!("the list is empty, so there is no new run");
        return Ok(());
    }
    match repair(&queue).await {
        Err(Error::Denied(_)) => {} // the workers repair the queue too
        repaired => repaired.map_err(failure)?,
    }
    let (run, finished) = match earlier_run(&queue, args.run.as_deref(), &list).await? {
        Some(run) => (run.clone(), finished_jobs(&queue, &run.run).await.map_err(failure)?),
        None => (new_run(&queue, args.run.as_deref(), &list).await?, BTreeSet::new()),
    };
    progress.run = Some(run.clone());
    // A complete run that is recent gets its jobs again, in case the server has lost some.
    if run.is_complete && is_old(&run) {
        progress.present = run.jobs;
        return Ok(());
    }
    progress.present = finished.len() as u64;
    let lines = (1..).zip(list.lines()).filter(|(number, _)| !finished.contains(number));
    let store = async |(number, line): (u64, io::Result<Vec<u8>>)| {
        let line = line.map_err(|error| spool_failure(&error))?.into();
        QueuedJob { run: run.run.clone(), number, round: 0, line }
            .submit(&queue, run.has_fingerprints)
            .await
            .map_err(failure)
    };
    let mut stored = stream::iter(lines).map(store).buffered(IN_FLIGHT);
    while let Some(receipt) = stored.next().await {
        *(if receipt?.is_duplicate { &mut progress.present } else { &mut progress.added }) += 1;
        if (progress.added + progress.present).is_multiple_of(CANCEL_CHECK_JOBS)
            && Run::is_cancelled(&queue, &run.run).await.map_err(failure)?
        {
            break;
        }
    }
    drop(stored);
    if Run::is_cancelled(&queue, &run.run).await.map_err(failure)? {
        progress.run = None;
        queue.purge(&run.run).await.map_err(failure)?;
        return Err(Failure::new(Kind::No, format!("the run {} was cancelled", run.run)));
    }
    if run.is_complete { Ok(()) } else { Run { is_complete: true, ..run }.store(&queue).await.map_err(failure) }
}

/// Returns true if the server may have forgotten the ids of the run's jobs.
fn is_old(run: &Run) -> bool {
    run.submitted_at.saturating_add(DUPLICATE_WINDOW.as_secs()) < now()
}

fn other_list(id: &str) -> Failure {
    Failure::usage(format!("the run {id} has another list. Choose a new --run"))
}

/// Returns the run that this command repeats: the run `id`, or without an id, a recent run of the same list that is not complete.
async fn earlier_run(queue: &Queue, id: Option<&str>, list: &List) -> Result<Option<Run>, Failure> {
    let failure = |error| queue.failure(&error);
    // Count the jobs first, because a concurrent `submit` stores its record before its jobs.
    let has_jobs = match id {
        Some(id) if Run::is_cancelled(queue, id).await.map_err(failure)? => {
            return Err(Failure::usage(format!("the run {id} was cancelled. Choose a new --run")));
        }
        Some(id) => queue.unfinished_jobs(id).await.map_err(failure)? > 0,
        None => false,
    };
    let latest = Run::latest(queue, if id.is_some() { "*" } else { &list.hash }, id.unwrap_or("*")).await;
    match (latest.map_err(failure)?, id) {
        (None, Some(id)) if has_jobs => Err(other_list(id)),
        (Some(run), Some(id)) if run.list != list.hash => Err(other_list(id)),
        (Some(run), None) if run.is_complete || is_old(&run) => Ok(None),
        (Some(run), None) => Ok((!Run::is_cancelled(queue, &run.run).await.map_err(failure)?).then_some(run)),
        (Some(run), Some(id)) if !run.is_complete && is_old(&run) => Err(Failure::usage(format!(
            "the run {id} is older than 24 hours, so it cannot be continued. Choose a new --run"
        ))),
        (run, _) => Ok(run),
    }
}

async fn new_run(queue: &Queue, id: Option<&str>, list: &List) -> Result<Run, Failure> {
    let bytes = list.bytes + list.jobs * OVERHEAD_BYTES;
    if !has_room(queue, list.jobs, bytes).await.map_err(|error| queue.failure(&error))? {
        return Err(Failure::local(format!(
            "{} is too full for {} of about {bytes} bytes, so no job was added. Free space there, or raise its limit",
            queue.url,
            counted(list.jobs, "job")
        )));
    }
    let run = id.map_or(format!("{:016x}", entropy()?), str::to_owned);
    let run = Run {
        run,
        list: list.hash.clone(),
        jobs: list.jobs,
        submitted_at: now(),
        is_complete: false,
        has_fingerprints: true,
    };
    let run = run.claim(queue).await.map_err(|error| queue.failure(&error))?;
    if run.list == list.hash { Ok(run) } else { Err(other_list(&run.run)) }
}

/// Returns the numbers of the jobs that have a result. After a restart, the server does not recognise these jobs as duplicates.
async fn finished_jobs(queue: &Queue, run: &str) -> Result<BTreeSet<u64>, Error> {
    // The server collects the ids of its jobs at the first message after a restart. Send a message that it must reject, so that a job that
    // finishes during the scan is either in the results or among those ids.
    let mut impossible = HeaderMap::new();
    impossible.insert(NATS_EXPECTED_LAST_MESSAGE_ID, HeaderValue::from_lossy("none"));
    match queue.store(&format!("jobs.{run}"), &format!("{run}:check"), impossible, Bytes::new()).await {
        Err(error) if error.is_temporary() => return Err(error),
        Ok(_) | Err(_) => {}
    }
    let mut finished = BTreeSet::new();
    for_each_record(queue, run, RESULT, |record| finished.extend([record.number])).await?;
    Ok(finished)
}

/// Reads on a thread, so that a signal is handled while stdin blocks.
async fn read_on_thread(inputs: Inputs) -> Result<List, Failure> {
    let (sender, list) = oneshot::channel();
    threads::spawn("reader", move || drop(sender.send(List::read(inputs))))
        .map_err(|error| Failure::local(format!("cannot start the thread that reads jobs: {error}")))?;
    list.await.map_err(|_| Failure::local("the thread that reads jobs has panicked: see above"))?
}

impl List {
    fn read(inputs: Inputs) -> Result<Self, Failure> {
        let mut file = BufWriter::new(tempfile::tempfile().map_err(|error| spool_failure(&error))?);
        let (mut hasher, mut jobs, mut bytes) = (blake3::Hasher::new(), 0, 0);
        for input in inputs {
            jobs += 1;
            let line = match input.map_err(|error| Failure::local(error.to_string()))? {
                Input::Values(values) => Some(values.concat()).filter(|line| line.len() <= MAX_LINE_BYTES),
                Input::TooLong(_) => None,
            };
            let line = line.ok_or_else(|| {
                Failure::usage(format!("job {jobs} has more than {MAX_LINE_BYTES} bytes, so no job was added. Pass the name of a file instead"))
            })?;
            if line.contains(&0) {
                return Err(Failure::usage(format!(
                    "job {jobs} contains a NUL byte, so no job was added. Use -0 if the jobs end with NUL"
                )));
            }
            let entry = [&(line.len() as u32).to_le_bytes()[..], &line].concat();
            hasher.update(&entry);
            file.write_all(&entry).map_err(|error| spool_failure(&error))?;
            bytes += line.len() as u64;
        }
        let mut file = file.into_inner().map_err(|error| spool_failure(error.error()))?;
        file.rewind().map_err(|error| spool_failure(&error))?;
        Ok(Self { file, jobs, bytes, hash: hasher.finalize().to_hex()[..32].to_owned() })
    }

    fn lines(self) -> impl Iterator<Item = io::Result<Vec<u8>>> {
        let mut file = BufReader::new(self.file);
        (0..self.jobs).map(move |_| {
            let mut length = [0; 4];
            file.read_exact(&mut length)?;
            let mut line = vec![0; u32::from_le_bytes(length) as usize];
            file.read_exact(&mut line).map(|()| line)
        })
    }
}

fn spool_failure(error: &io::Error) -> Failure {
    let dir = std::env::temp_dir();
    Failure::local(format!(
        "cannot keep the list in {}: {error}. Set TMPDIR to a directory with free space",
        dir.display()
    ))
}

#[expect(clippy::disallowed_methods, reason = "a later process must know the age of the run")]
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
