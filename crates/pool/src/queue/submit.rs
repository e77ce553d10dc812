//! Reads a whole list, and then stores its lines as jobs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use async_nats::header::NATS_EXPECTED_LAST_MESSAGE_ID;
use async_nats::{HeaderMap, HeaderValue};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use netbelt_base::helpers::unix_time;

use super::error::Error;
use super::records::{MAX_LINE_BYTES, QueuedJob, RESULT, Run, unique_id};
use super::repair::repair;
use super::room::has_room;
use super::scan::for_each_record;
use super::server::{DUPLICATE_WINDOW, Queue};
use crate::inputs;
use crate::list::Input;

/// Maximum number of jobs that are sent before the first of them is confirmed.
const IN_FLIGHT: usize = 256;
/// Number of jobs between two checks whether the run has been cancelled.
const CANCEL_CHECK_JOBS: u64 = 10_000;
/// Bytes that the server needs for a job in addition to its line: the subject, the headers, and its own record.
const OVERHEAD_BYTES: u64 = 256;

#[derive(Debug, thiserror::Error)]
pub enum SubmitError {
    #[error(transparent)]
    Queue(#[from] Error),
    #[error(transparent)]
    List(#[from] inputs::Error),
    #[error("cannot keep the list in {}", std::env::temp_dir().display())]
    Spool(#[from] io::Error),
    #[error("job {0} has more than {MAX_LINE_BYTES} bytes, so no job was added")]
    TooLong(u64),
    #[error("job {0} contains a NUL byte, so no job was added")]
    Nul(u64),
    #[error("the server is too full for {jobs} jobs of about {bytes} bytes")]
    NoRoom { jobs: u64, bytes: u64 },
    /// The run exists, and cannot be continued.
    #[error("the run {0} {1}")]
    Taken(String, &'static str),
    #[error("the run {0} was cancelled")]
    Cancelled(String),
}

/// The lines of a list, in a temporary file. Each line follows its length.
pub struct List {
    file: File,
    pub jobs: u64,
    bytes: u64,
    hash: String,
}

/// The state of a submission, which is also reported after a failure.
#[derive(Default)]
pub struct Progress {
    pub run: Option<Run>,
    pub added: u64,
    /// Number of jobs that an earlier attempt has stored.
    pub present: u64,
}

/// Stores `list` as the run `id`. Without an id, continues an interrupted run of the same list, or derives an id from `random`.
pub async fn submit(
    queue: &Queue,
    list: List,
    id: Option<&str>,
    random: u64,
    progress: &mut Progress,
) -> Result<(), SubmitError> {
    match repair(queue).await {
        Err(Error::Denied(_)) => {} // the workers repair the queue too
        repaired => repaired?,
    }
    let (run, finished) = match earlier_run(queue, id, &list).await? {
        Some(run) => (run.clone(), finished_jobs(queue, &run.run).await?),
        None => (new_run(queue, id.map_or(format!("{random:016x}"), str::to_owned), &list).await?, BTreeSet::new()),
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
        let job = QueuedJob { run: run.run.clone(), number, round: 0, line: line?.into() };
        Ok::<_, SubmitError>(job.submit(queue, run.has_fingerprints).await?)
    };
    let mut stored = stream::iter(lines).map(store).buffered(IN_FLIGHT);
    while let Some(receipt) = stored.next().await {
        *(if receipt?.duplicate { &mut progress.present } else { &mut progress.added }) += 1;
        if (progress.added + progress.present).is_multiple_of(CANCEL_CHECK_JOBS)
            && Run::is_cancelled(queue, &run.run).await?
        {
            break;
        }
    }
    drop(stored);
    if Run::is_cancelled(queue, &run.run).await? {
        *progress = Progress::default();
        queue.purge(&run.run).await?;
        return Err(SubmitError::Cancelled(run.run));
    }
    if run.is_complete { Ok(()) } else { Ok(Run { is_complete: true, ..run }.store(queue, &unique_id()).await?) }
}

/// Returns true if the server may have forgotten the ids of the run's jobs.
fn is_old(run: &Run) -> bool {
    run.submitted_at.saturating_add(DUPLICATE_WINDOW.as_secs()) < unix_time().as_secs()
}

fn other_list(id: &str) -> SubmitError {
    SubmitError::Taken(id.to_owned(), "has another list")
}

/// Returns the run that this command repeats: the run `id`, or without an id, a recent run of the same list that is not complete.
async fn earlier_run(queue: &Queue, id: Option<&str>, list: &List) -> Result<Option<Run>, SubmitError> {
    // Count the jobs first, because a concurrent `submit` stores its record before its jobs.
    let has_jobs = match id {
        Some(id) if Run::is_cancelled(queue, id).await? => {
            return Err(SubmitError::Taken(id.to_owned(), "was cancelled"));
        }
        Some(id) => queue.unfinished_jobs(id).await? > 0,
        None => false,
    };
    let latest = Run::latest(queue, if id.is_some() { "*" } else { &list.hash }, id.unwrap_or("*")).await;
    match (latest?, id) {
        (None, Some(id)) if has_jobs => Err(other_list(id)),
        (Some(run), Some(id)) if run.list != list.hash => Err(other_list(id)),
        (Some(run), None) if run.is_complete || is_old(&run) => Ok(None),
        (Some(run), None) => Ok((!Run::is_cancelled(queue, &run.run).await?).then_some(run)),
        (Some(run), Some(id)) if !run.is_complete && is_old(&run) => {
            Err(SubmitError::Taken(id.to_owned(), "is older than 24 hours, so it cannot be continued"))
        }
        (run, _) => Ok(run),
    }
}

async fn new_run(queue: &Queue, run: String, list: &List) -> Result<Run, SubmitError> {
    let jobs = list.jobs;
    let bytes = list.bytes + list.jobs * OVERHEAD_BYTES;
    if !has_room(queue, jobs, bytes).await? {
        return Err(SubmitError::NoRoom { jobs, bytes });
    }
    let submitted_at = unix_time().as_secs();
    let run = Run { run, list: list.hash.clone(), jobs, submitted_at, is_complete: false, has_fingerprints: true };
    let run = run.claim(queue).await?;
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

impl List {
    pub fn read(inputs: impl Iterator<Item = Result<Input, inputs::Error>>) -> Result<Self, SubmitError> {
        let mut file = BufWriter::new(tempfile::tempfile()?);
        let mut hasher = blake3::Hasher::new();
        let mut jobs = 0;
        let mut bytes = 0;
        for input in inputs {
            jobs += 1;
            let line = match input? {
                Input::Values(values) => Some(values.concat()).filter(|line| line.len() <= MAX_LINE_BYTES),
                Input::TooLong(_) => None,
            };
            let line = line.ok_or(SubmitError::TooLong(jobs))?;
            if line.contains(&0) {
                return Err(SubmitError::Nul(jobs));
            }
            let entry = [&(line.len() as u32).to_le_bytes()[..], &line].concat();
            hasher.update(&entry);
            file.write_all(&entry)?;
            bytes += line.len() as u64;
        }
        let mut file = file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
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
