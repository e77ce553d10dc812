//! The result of one attempt to run a job, locally or remotely, and the counts of results.

use std::fmt;
use std::os::unix::process::ExitStatusExt;

use netbelt_wire::defaults::MAX_JOB_BYTES;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::capture::{self, Capture};
use crate::cure::Cure;
use crate::process::{self, End, Outcome};
use crate::refusal::Refusal;

/// Number of consecutive jobs with the exit code 126 or 127 after which a machine counts as unable to run the command.
pub(crate) const MAX_SUSPECTS: u32 = 3;
pub(crate) const LACKS_PROGRAM: &str =
    "3 jobs in a row exited with 126 or 127, so a program is missing or not executable";

#[derive(Debug)]
pub struct AttemptResult {
    pub status: Status,
    pub exit: Option<i32>,
    pub signal: Option<i32>,
    /// Stdout and stderr, if the command ran.
    pub output: Option<(Capture, Capture)>,
    pub(crate) left_behind: bool,
    pub error: Option<JobError>,
}

/// The status of a job, as shown in the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Ok,
    Failed,
    Timeout,
    Cancelled,
    /// The connection to the host failed before the job's result arrived.
    Lost,
}

/// A reason for a job's failure other than the command's own exit code.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    #[error("line {0} is too long: a job can have at most {MAX_JOB_BYTES} bytes")]
    TooLong(u64),
    #[error(transparent)]
    Template(#[from] Refusal),
    #[error(transparent)]
    Process(#[from] process::Error),
    #[error(transparent)]
    Output(#[from] capture::Error),
    #[error("it tried to use the terminal: pass the input in a file or an option, or allow the terminal with --tty")]
    Terminal,
    #[error("it is still running after SIGKILL")]
    Unkillable,
    /// The error message from a remote host.
    #[error("{0}")]
    Remote(String),
    /// The message of a remote host that could not start the program.
    #[error("{0}")]
    RemoteStart(String),
}

impl JobError {
    pub fn cures(&self) -> Vec<Cure> {
        match self {
            Self::Template(refusal) => refusal.cures(),
            Self::Process(error) if error.needs_shell() => vec![Cure::BASH],
            Self::Terminal => vec![Cure::new("to allow it", &["--tty"])],
            _ => Vec::new(),
        }
    }
}

impl AttemptResult {
    /// Creates a result without an exit code or output.
    pub const fn new(status: Status, error: Option<JobError>) -> Self {
        Self { status, exit: None, signal: None, output: None, left_behind: false, error }
    }

    /// Returns true if nothing has run, and the cause is the machine and not the job.
    pub(crate) fn is_unstarted(&self) -> bool {
        match &self.error {
            Some(JobError::Process(error)) => error.is_fault_of_machine(),
            other => matches!(other, Some(JobError::RemoteStart(_))),
        }
    }

    /// Returns true if the command exited as a shell does that cannot run a program. Other parts of its script may have run.
    pub(crate) const fn lacks_program(&self) -> bool {
        matches!((self.status, self.exit, &self.error), (Status::Failed, Some(126 | 127), None))
    }
}

impl From<process::Error> for AttemptResult {
    fn from(error: process::Error) -> Self {
        Self { exit: Some(error.exit_code()), ..Self::new(Status::Failed, Some(error.into())) }
    }
}

impl From<Outcome> for AttemptResult {
    fn from(outcome: Outcome) -> Self {
        let exit = outcome.status.and_then(|status| status.code());
        let immortal = outcome.status.is_none().then_some(JobError::Unkillable);
        let (status, job_error) = match outcome.end {
            End::Itself if exit == Some(0) => (Status::Ok, immortal),
            End::Itself => (Status::Failed, immortal),
            End::TimedOut => (Status::Timeout, immortal),
            End::Cancelled => (Status::Cancelled, immortal),
            End::Stopped => (Status::Failed, Some(JobError::Terminal)),
            End::Lost(error) => (Status::Failed, Some(error.into())),
        };
        let signal = outcome.status.and_then(|status| status.signal());
        let output = Some((outcome.stdout, outcome.stderr));
        Self { status, exit, signal, output, left_behind: outcome.left_behind, error: job_error }
    }
}

/// Counts of finished jobs, by status.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Tally {
    /// Number of finished jobs, whatever their status.
    pub jobs: u64,
    pub ok: u64,
    pub failed: u64,
    pub timeout: u64,
    pub cancelled: u64,
    /// Jobs whose connection failed before their result arrived. `None` without remote hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<u64>,
}

impl Tally {
    /// Returns a JSON object with the fields of `before`, the counts, and the fields of `after`.
    pub fn event(&self, before: Value, after: Value) -> Value {
        let fields = |part| if let Value::Object(fields) = part { fields } else { serde_json::Map::new() };
        [before, json!(self), after].into_iter().flat_map(fields).collect()
    }

    pub fn add(&mut self, status: Status) {
        self.jobs += 1;
        *match status {
            Status::Ok => &mut self.ok,
            Status::Failed => &mut self.failed,
            Status::Timeout => &mut self.timeout,
            Status::Cancelled => &mut self.cancelled,
            Status::Lost => self.lost.get_or_insert(0),
        } += 1;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} jobs succeeded", self.ok, self.jobs)?;
        let lost = self.lost.unwrap_or(0);
        for (count, name) in
            [(self.failed, "failed"), (self.timeout, "timed out"), (self.cancelled, "cancelled"), (lost, "lost")]
        {
            if count > 0 {
                write!(f, ", {count} {name}")?;
            }
        }
        Ok(())
    }
}
