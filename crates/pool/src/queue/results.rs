//! Reads the first result of each job of a run, and finds the jobs that ran more than once.

use std::collections::BTreeMap;

use async_nats::jetstream::Message;
use serde::Deserialize;
use serde_json::Value;

use super::connection::RETRY_PAUSE;
use super::error::Error;
use super::records::{AGAIN, RESULT, Record, Run, START};
use super::scan::Scan;
use super::server::{Queue, Stream};
use crate::runner::ending::{Status, Tally};

/// Receives the `job` event of each job. Returns false to abort.
type Visit<'a> = &'a mut dyn FnMut(&Value) -> bool;

#[derive(Default)]
pub struct Report {
    pub run: String,
    /// Number of jobs in the run. `None` if `submit` has not recorded the run, or if that record has expired.
    pub total: Option<u64>,
    /// Number of jobs of the run that the queue had at the latest check.
    unfinished: u64,
    /// True if no further result can arrive, because the run is submitted and the queue has none of its jobs.
    pub is_over: bool,
    pub is_cancelled: bool,
    jobs: BTreeMap<u64, JobState>,
    pub tally: Tally,
    is_disconnected: bool,
}

#[derive(Default)]
struct JobState {
    /// The latest round in which the job was queued. Results of earlier rounds do not count.
    round: u64,
    /// The workers that have started the job in that round, as `HOST:PID`.
    workers: Vec<String>,
    is_counted: bool,
}

impl Report {
    /// Reads the results of `self.run`, or of the latest run if that is empty. With `follow`, waits until each job has one. Returns false
    /// if there is no such run.
    pub async fn read(
        &mut self,
        mut queue: Queue,
        follow: bool,
        notify: impl Fn(&str),
        visit: Visit<'_>,
    ) -> Result<bool, Error> {
        match Run::latest(&queue, "*", if self.run.is_empty() { "*" } else { &self.run }).await? {
            Some(known) => {
                if !known.is_complete {
                    notify("submit has not stored all jobs of this run. If it was interrupted, repeat it");
                }
                self.run = known.run;
                self.total = Some(known.jobs);
            }
            None if self.run.is_empty() => return Ok(false),
            None => {}
        }
        queue.connection.is_patient = !follow;
        while let Err(error) = self.read_records(&queue, follow, visit).await {
            if !follow || !error.is_temporary() {
                return Err(error);
            }
            if !std::mem::replace(&mut self.is_disconnected, true) {
                notify(&format!("{} does not answer ({error}); trying again", queue.url.server));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(self.total.is_some() || !self.jobs.is_empty() || self.unfinished > 0 || self.is_cancelled)
    }

    /// Reads the records from the start, also after each new connection: a server that has lost data reuses its sequence numbers.
    async fn read_records(&mut self, queue: &Queue, follow: bool, visit: Visit<'_>) -> Result<(), Error> {
        loop {
            let generation = queue.connection.generation();
            for job in self.jobs.values_mut() {
                job.workers.clear();
            }
            // Read the rounds first, so that a failure is not counted if the job has been queued again since.
            let mut rounds = Scan::new(queue, Stream::Results, &format!("results.{}.{AGAIN}", self.run));
            self.catch_up(queue, &mut rounds, visit).await?;
            let mut scan = Scan::new(queue, Stream::Results, &format!("results.{}.*", self.run));
            self.catch_up(queue, &mut scan, visit).await?;
            self.is_disconnected = false;
            while queue.connection.generation() == generation {
                if !follow || self.pending() == 0 || self.is_over {
                    return Ok(());
                }
                // If no record arrives in a short time, check whether the queue still has jobs of the run.
                match &scan.follow().await?[..] {
                    [] => self.catch_up(queue, &mut scan, visit).await?,
                    messages => self.add_all(messages, visit)?,
                }
            }
        }
    }

    /// Counts the jobs in the queue, and then reads all stored records. In this order, a job that has left the queue has its result.
    async fn catch_up(&mut self, queue: &Queue, scan: &mut Scan<'_>, visit: Visit<'_>) -> Result<(), Error> {
        let is_submitted = Run::latest(queue, "*", &self.run).await?.is_none_or(|run| run.is_complete);
        let unfinished = queue.unfinished_jobs(&self.run).await?;
        let is_cancelled = unfinished == 0 && Run::is_cancelled(queue, &self.run).await?;
        scan.refresh();
        while let Some(messages) = scan.next().await? {
            self.add_all(&messages, visit)?;
        }
        self.unfinished = unfinished;
        self.is_cancelled = is_cancelled;
        self.is_over = is_cancelled || (is_submitted && unfinished == 0);
        Ok(())
    }

    fn add_all(&mut self, messages: &[(u64, Message)], visit: Visit<'_>) -> Result<(), Error> {
        messages.iter().filter_map(|(_, message)| Record::of(message)).try_for_each(|record| self.add(&record, visit))
    }

    fn add(&mut self, Record { kind, number, round, body, .. }: &Record, visit: Visit<'_>) -> Result<(), Error> {
        let job = self.jobs.entry(*number).or_default();
        if *round > job.round && !job.is_counted {
            *job = JobState { round: *round, ..JobState::default() };
        }
        match (kind.as_str(), Status::deserialize(&body["status"])) {
            _ if *round != job.round => {}
            (START, _) => job.workers.push(format!("{}:{}", body["host"].as_str().unwrap_or_default(), body["pid"])),
            (RESULT, Ok(status)) if !job.is_counted => {
                job.is_counted = true;
                self.tally.add(status);
                return visit(body).ok_or(Error::Aborted);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the jobs that were started several times, each with its workers.
    pub fn double_runs(&self) -> impl Iterator<Item = (u64, &[String])> {
        self.jobs.iter().map(|(number, job)| (*number, &job.workers[..])).filter(|(_, workers)| workers.len() > 1)
    }

    /// Returns the number of jobs without a result.
    pub fn pending(&self) -> u64 {
        self.total.map_or(self.unfinished, |total| total.saturating_sub(self.tally.jobs))
    }
}
