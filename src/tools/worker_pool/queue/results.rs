//! `worker-pool results`: prints the first result of each job of a run, and names the jobs that ran more than once.

use std::collections::BTreeMap;
use std::io::{self, Write};

use async_nats::jetstream::Message;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Deserialize;
use serde_json::{Value, json};

use super::args::Results;
use super::connection::RETRY_PAUSE;
use super::error::Error;
use super::long_output;
use super::records::{AGAIN, RESULT, Record, Run, START};
use super::scan::Scan;
use super::server::{Queue, Stream};
use crate::command::escape::{escaped, harmless};
use crate::command::signals::Signals;
use crate::command::{Failure, Kind, Output, closed, stdio};
use crate::tools::counted;
use crate::tools::worker_pool::ending::Status;
use crate::tools::worker_pool::report::Tally;
use crate::tools::worker_pool::text::shorten;

struct Report<'a> {
    output: &'a Output,
    quiet: bool,
    run: String,
    /// Number of jobs in the run. `None` if `submit` has not recorded the run, or if that record has expired.
    total: Option<u64>,
    /// Number of jobs of the run that the queue had at the latest check.
    unfinished: u64,
    /// True if no further result can arrive, because the run is submitted and the queue has none of its jobs.
    is_over: bool,
    is_cancelled: bool,
    jobs: BTreeMap<u64, JobState>,
    tally: Tally,
    /// Number of jobs whose stdout was printed only in part.
    incomplete: u64,
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Server(#[from] Error),
    #[error("{0}")]
    Output(Failure),
}

impl From<Failure> for ReadError {
    fn from(failure: Failure) -> Self {
        Self::Output(failure)
    }
}

impl ReadError {
    fn failure(self, queue: &Queue) -> Failure {
        match self {
            Self::Server(error) => queue.failure(&error),
            Self::Output(failure) => failure,
        }
    }
}

#[derive(Default)]
struct JobState {
    /// The latest round of `dead --again`. Results of earlier rounds do not count.
    round: u64,
    /// The workers that have started the job in that round, as `HOST:PID`.
    workers: Vec<String>,
    is_counted: bool,
}

pub(super) async fn run(args: &Results, quiet: bool, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let mut report = Report {
        output,
        quiet,
        run: args.run.clone().unwrap_or_default(),
        total: None,
        unfinished: 0,
        is_over: false,
        is_cancelled: false,
        jobs: BTreeMap::new(),
        tally: Tally::new(false),
        incomplete: 0,
    };
    let signal = tokio::select! {
        result = report.read(args) => result.map(|()| None)?,
        signal = signals.stop() => Some(signal),
        () = closed::stdout() => return Ok(()),
    };
    report.conclude(signal)
}

impl Report<'_> {
    async fn read(&mut self, args: &Results) -> Result<(), Failure> {
        let mut queue = Queue::connect(&args.address).await?;
        let known = Run::latest(&queue, "*", args.run.as_deref().unwrap_or("*")).await;
        let url = queue.url.clone();
        let no_run = |run: &str| Failure::new(Kind::No, format!("{url} has no {run}. Results are kept for seven days"));
        match known.map_err(|error| queue.failure(&error))? {
            Some(known) => {
                if !known.is_complete {
                    self.notice("submit has not stored all jobs of this run. If it was interrupted, repeat it");
                }
                (self.run, self.total) = (known.run, Some(known.jobs));
            }
            None if args.run.is_none() => return Err(no_run("runs")),
            None => {}
        }
        queue.connection.is_patient = !args.follow;
        let mut is_disconnected = false;
        loop {
            match self.read_records(&queue, args.follow, &mut is_disconnected).await {
                Ok(()) => break,
                Err(ReadError::Server(error)) if args.follow && error.is_temporary() => {
                    if !std::mem::replace(&mut is_disconnected, true) {
                        self.notice(&format!("{} does not answer ({error}); trying again", url.server));
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error.failure(&queue)),
            }
        }
        if self.total.is_none() && self.jobs.is_empty() && self.unfinished == 0 && !self.is_cancelled {
            return Err(no_run(&format!("run {}", self.run)));
        }
        Ok(())
    }

    /// Reads the records from the start, also after each new connection: a server that has lost data reuses its sequence numbers.
    async fn read_records(&mut self, queue: &Queue, follow: bool, is_disconnected: &mut bool) -> Result<(), ReadError> {
        loop {
            let generation = queue.connection.generation();
            self.jobs.values_mut().for_each(|job| job.workers.clear());
            // Read the rounds first, so that a failure is not counted if the job has been queued again since.
            self.catch_up(queue, &mut Scan::new(queue, Stream::Results, &format!("results.{}.{AGAIN}", self.run)))
                .await?;
            let mut scan = Scan::new(queue, Stream::Results, &format!("results.{}.*", self.run));
            self.catch_up(queue, &mut scan).await?;
            *is_disconnected = false;
            while queue.connection.generation() == generation {
                if !follow || self.pending() == 0 || self.is_over {
                    return Ok(());
                }
                self.read_more(queue, &mut scan).await?;
            }
        }
    }

    /// Waits a short time for new records. If none arrives, checks whether the queue still has jobs of the run.
    async fn read_more(&mut self, queue: &Queue, scan: &mut Scan<'_>) -> Result<(), ReadError> {
        let messages = scan.follow().await?;
        if messages.is_empty() { self.catch_up(queue, scan).await } else { Ok(self.add_all(&messages)?) }
    }

    /// Counts the jobs in the queue, and then reads all stored records. In this order, a job that has left the queue has its result.
    async fn catch_up(&mut self, queue: &Queue, scan: &mut Scan<'_>) -> Result<(), ReadError> {
        let is_submitted = Run::latest(queue, "*", &self.run).await?.is_none_or(|run| run.is_complete);
        let unfinished = queue.unfinished_jobs(&self.run).await?;
        let is_cancelled = unfinished == 0 && Run::is_cancelled(queue, &self.run).await?;
        scan.refresh();
        while let Some(messages) = scan.next().await? {
            self.add_all(&messages)?;
        }
        (self.unfinished, self.is_cancelled) = (unfinished, is_cancelled);
        self.is_over = is_cancelled || is_submitted && unfinished == 0;
        Ok(())
    }

    fn add_all(&mut self, messages: &[(u64, Message)]) -> Result<(), Failure> {
        messages.iter().filter_map(|(_, message)| Record::of(message)).try_for_each(|record| self.add(&record))
    }

    fn add(&mut self, Record { kind, number, round, body, .. }: &Record) -> Result<(), Failure> {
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
                return if self.output.is_json() { self.output.line(&body.to_string()) } else { self.print_text(body) };
            }
            _ => {}
        }
        Ok(())
    }

    /// Prints the output of a job as the pool does.
    fn print_text(&mut self, result: &Value) -> Result<(), Failure> {
        let host = result["host"].as_str().map(|host| format!(" on {host}")).unwrap_or_default();
        let job = format!("job {} ({}){host}", result["job"], shorten(&bytes_of(result, "input")));
        for stream in ["stdout", "stderr"] {
            let mut text = bytes_of(result, stream);
            let mut whole = long_output::open(result, stream, &text);
            let missing = result[format!("{stream}_file")].as_str().filter(|_| whole.is_none());
            if missing.is_some()
                && let Some(newline) = text.iter().rposition(|byte| *byte == b'\n')
            {
                text.truncate(newline + 1);
            }
            let mut write = |to: &mut dyn Write| match &mut whole {
                Some(file) => io::copy(file, to).map(drop),
                None => to.write_all(&text),
            };
            if stream == "stdout" {
                self.output.write_with(|to| write(to))?;
                self.incomplete += u64::from(missing.is_some());
            } else {
                let _ = write(&mut stdio::stderr()); // a failure of stderr cannot be reported
            }
            if let Some(file) = missing {
                self.notice(&format!(
                    "{job}: only the start of its {stream} is shown, and the whole is in {file} there"
                ));
            }
        }
        let failure = match (result["status"].as_str(), result["error"].as_str(), result["signal"].as_i64()) {
            (Some("ok"), ..) => return Ok(()),
            (_, Some(error), _) => error.to_owned(),
            (Some("timeout"), ..) => "timed out".to_owned(),
            (.., Some(signal)) => format!("ended by signal {signal}"),
            _ => format!("exit code {}", result["exit"]),
        };
        let attempts =
            result["attempts"].as_u64().filter(|attempts| *attempts > 1).map(|many| format!(" ({many} attempts)"));
        self.notice(&format!("{job}: {failure}{}", attempts.unwrap_or_default()));
        Ok(())
    }

    fn conclude(&self, signal: Option<u8>) -> Result<(), Failure> {
        let double_runs = self.jobs.iter().filter(|(_, job)| job.workers.len() > 1);
        let has_failed = self.tally.ok < self.tally.jobs;
        if self.output.is_json() {
            let mut summary = json!({ "event": "summary", "run": self.run });
            summary
                .as_object_mut()
                .into_iter()
                .for_each(|fields| fields.extend(json!(self.tally).as_object().cloned().unwrap_or_default()));
            summary["pending"] = json!(self.pending());
            summary["double_runs"] =
                double_runs.map(|(number, job)| json!({ "job": number, "workers": job.workers })).collect();
            summary["run_cancelled"] = json!(self.is_cancelled);
            summary["interrupted"] = json!(signal.is_some());
            self.output.line(&summary.to_string())?;
        } else {
            for (number, job) in double_runs {
                self.notice(&format!(
                    "job {number} was started {} times, by {}",
                    job.workers.len(),
                    escaped(&job.workers.join(", "))
                ));
            }
            if self.pending() > 0 && !self.is_over {
                self.notice(&format!("no result yet for {}", counted(self.pending(), "job")));
            }
        }
        let text = if self.output.is_json() { String::new() } else { self.tally.to_string() };
        match signal {
            Some(signal) => Err(Failure::new(Kind::Interrupted { signal }, text)),
            None if self.is_cancelled && (self.pending() > 0 || self.total.is_none()) => Err(Failure::new(
                Kind::No,
                format!("the run was cancelled after {}", counted(self.tally.jobs, "result")),
            )),
            None if self.pending() > 0 && self.is_over => {
                let missing = counted(self.pending(), "job");
                Err(Failure::new(
                    Kind::No,
                    format!(
                        "the server has lost {missing} of this run, or the results have expired. Submit them again"
                    ),
                ))
            }
            None if has_failed => Err(Failure::new(Kind::No, text)),
            None if self.incomplete > 0 => Err(Failure::local(format!(
                "the output of {} is incomplete, because its file cannot be read on this machine",
                counted(self.incomplete, "job")
            ))),
            None => Ok(()),
        }
    }

    /// Returns the number of jobs without a result.
    fn pending(&self) -> u64 {
        self.total.map_or(self.unfinished, |total| total.saturating_sub(self.tally.jobs))
    }

    fn notice(&self, text: &str) {
        if !self.quiet {
            let _ = writeln!(stdio::stderr(), "worker-pool: {}", harmless(text)); // a failure of stderr cannot be reported
        }
    }
}

/// Returns the content of a field of a `job` event, which is either text or base64.
fn bytes_of(result: &Value, field: &str) -> Vec<u8> {
    let encoded = || BASE64.decode(result[format!("{field}_base64")].as_str()?).ok();
    result[field].as_str().map(|text| text.as_bytes().to_vec()).or_else(encoded).unwrap_or_default()
}
