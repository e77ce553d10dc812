//! The command lines of the subcommands for a queue.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::Arg;
use netbelt_cli::Failure;
use netbelt_pool::process::locations;
use netbelt_pool::queue_url::QueueUrl;

use super::url::{self, UrlParser};
use crate::options::Options;

const NAMES: [&str; 6] = ["submit", "work", "results", "runs", "cancel", "dead"];
const REPLICAS_HELP: &str =
    "Keep the queue on N servers of a cluster; this also changes an existing queue [default: 1 for a new queue]";
/// The options of worker-pool that apply to `submit`.
const SUBMIT_OPTIONS: [&str; 4] = ["arg_file", "null", "delimiter", "keep_blank"];
/// The options of worker-pool that apply to `work`.
const WORK_OPTIONS: [&str; 14] = [
    "workers",
    "delay",
    "timeout",
    "grace",
    "retries",
    "tries",
    "backoff",
    "joblog",
    "colsep",
    "replace",
    "tag",
    "shell",
    "workdir",
    "allow_empty",
];

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Put a job for each line of stdin into a NATS queue
    ///
    /// No job is queued until stdin ends. The command returns when the server has stored every line, and prints the id of the run and
    /// the number of jobs. If it is interrupted, repeat it with the same list within 24 hours: it then adds only the missing jobs.
    #[command(after_help = "Examples:\n  \
        ls *.png | worker-pool submit nats://127.0.0.1/resize\n  \
        worker-pool submit nats://127.0.0.1/resize --run monday ::: a.png b.png\n  \
        # A stream, with a run for each line:\n  \
        inotifywait -mq -e close_write --format %f . |\n    \
        worker-pool -j1 --pipe -N1 --halt soon,fail=1 \\\n    \
        worker-pool submit nats://127.0.0.1/resize\n\n\
        Exit codes: 0 all jobs are stored, 2 wrong command line or list, 3 no server or no JetStream, 5 login or permission refused, 6 the server \
        is full or the list cannot be read")]
    Submit(Submit),
    /// Run CMD for the jobs of a NATS queue, until a signal arrives
    ///
    /// Each job runs at least once. If a worker is paused or disconnected for 30 s, another worker runs the job too. The variable
    /// WORKER_POOL_JOB is the same in each attempt, so that CMD can detect a repetition. A job whose last attempt fails goes to the
    /// dead jobs. The placeholders in CMD are those of worker-pool.
    #[command(after_help = "Example:\n  \
        worker-pool work nats://127.0.0.1/resize -j 8 --timeout 5m --retries 2 \\\n    \
        -- ./resize {}\n\n\
        After Ctrl-C, the running jobs finish. A second Ctrl-C ends them, and returns them to the queue.\n\n\
        Exit codes: 0 stopped by a signal, 2 wrong command line, 3 no server or no JetStream at the start, 5 login or permission refused, 6 the \
        server or this machine is full, or CMD cannot start here")]
    Work(Work),
    /// Print the results of a run in a NATS queue, once for each job
    #[command(after_help = "Examples:\n  \
        worker-pool results nats://127.0.0.1/resize --follow\n  \
        worker-pool results nats://127.0.0.1/resize --run monday --json |\n    \
        jq 'select(.status == \"failed\")'\n\n\
        Exit codes: 0 no job has failed so far, 1 a job failed, or the run is unknown or cancelled, 3 no server or no JetStream, \
        5 login or permission refused, 6 a long output cannot be read on this machine")]
    Results(Results),
    /// List the runs of a NATS queue, with the latest last
    ///
    /// A run is queued (jobs wait or are running), finished, cancelled, or incomplete (submit has not stored all jobs).
    #[command(after_help = "Example:\n  \
        worker-pool runs nats://127.0.0.1/resize\n\n\
        Exit codes: 0 done, 1 no such queue, 3 no server or no JetStream, 5 login or permission refused")]
    Runs(Address),
    /// Remove the jobs of a run from a NATS queue
    ///
    /// Running jobs finish, and are included in the printed number. Results and dead jobs stay.
    #[command(after_help = "Example:\n  \
        worker-pool cancel nats://127.0.0.1/resize --run monday\n\n\
        Exit codes: 0 done, 1 no such queue or run, 3 no server or no JetStream, 5 login or permission refused")]
    Cancel(Cancel),
    /// List the jobs of a NATS queue that have failed permanently, or queue them again
    #[command(after_help = "Examples:\n  \
        worker-pool dead nats://127.0.0.1/resize\n  \
        worker-pool dead nats://127.0.0.1/resize --again\n\n\
        Exit codes: 0 done, 1 no such queue or run, 3 no server or no JetStream, 5 login or permission refused, 6 the server is full")]
    Dead(Dead),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Address {
    #[arg(value_name = "QUEUE_URL", value_parser = UrlParser)]
    #[arg(
        help = "The queue: nats://[USER:PASSWORD@]HOST[:PORT]/NAME, tls://.., or env:VARIABLE to hide a password; separate the \
                hosts of a cluster with commas"
    )]
    pub(super) url: QueueUrl,
    /// Log in with this credentials file of NATS
    #[arg(long, value_name = "FILE", env = "NATS_CREDS")]
    pub(super) creds: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
#[command(mut_args = |option| restrict(option, &SUBMIT_OPTIONS))]
#[command(mut_arg("arg_file", |file| file.help("Read the jobs from this file instead of stdin")))]
#[command(mut_arg("command", |jobs| jobs.value_name("::: JOB").help("The jobs, instead of stdin")))]
pub(crate) struct Submit {
    #[command(flatten)]
    pub(super) address: Address,
    /// Id of the run; a job that this run already has is not added again [default: a new id]
    #[arg(long, value_name = "ID", value_parser = url::name)]
    pub(super) run: Option<String>,
    #[arg(long, value_name = "N", help = REPLICAS_HELP, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub(super) replicas: Option<u8>,
    #[command(flatten)]
    pub(super) options: Options,
}

#[derive(Debug, clap::Args)]
#[command(mut_args = |option| restrict(option, &WORK_OPTIONS))]
#[command(mut_arg("joblog", |log| log.help("Append a line for each finished job to this log file, in the format of GNU parallel")))]
#[command(mut_arg("workdir", |dir| dir.help("Start the jobs in this directory")))]
#[command(mut_arg("shell", |shell| shell.help("Run CMD with sh, or with SHELL, where {} is safely quoted")))]
pub(crate) struct Work {
    #[command(flatten)]
    pub(super) address: Address,
    #[arg(long, value_name = "N", help = REPLICAS_HELP, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub(super) replicas: Option<u8>,
    #[command(flatten)]
    pub(super) options: Options,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Results {
    #[command(flatten)]
    pub(super) address: Address,
    /// Id of the run [default: the latest run]
    #[arg(long, value_name = "ID", value_parser = url::name)]
    pub(super) run: Option<String>,
    /// Wait until each job has a result
    #[arg(long, short)]
    pub(super) follow: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Cancel {
    #[command(flatten)]
    pub(super) address: Address,
    /// Id of the run
    #[arg(long, value_name = "ID", value_parser = url::name)]
    pub(super) run: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Dead {
    #[command(flatten)]
    pub(super) address: Address,
    /// Only the jobs of this run [default: all runs]
    #[arg(long, value_name = "ID", value_parser = url::name)]
    pub(super) run: Option<String>,
    /// Put the jobs back into the queue
    #[arg(long)]
    pub(super) again: bool,
}

impl Command {
    pub(crate) const fn only_prints(&self) -> bool {
        match self {
            Self::Results(_) | Self::Runs(_) => true,
            Self::Dead(options) => !options.again,
            Self::Submit(_) | Self::Work(_) | Self::Cancel(_) => false,
        }
    }

    /// Rejects the options for tables that `restrict` lets pass, with advice that clap cannot give.
    pub(super) fn reject_csv(&self) -> Result<(), Failure> {
        let is_table = match self {
            Self::Submit(Submit { options, .. }) => options.csv || options.header || options.colsep.is_some(),
            Self::Work(Work { options, .. }) => options.csv || options.header,
            Self::Results(_) | Self::Runs(_) | Self::Cancel(_) | Self::Dead(_) => false,
        };
        if is_table {
            return Err(Failure::usage(
                "a queue takes plain lines, and no CSV or header. Submit one line for each job with tabs between its columns, and split it \
                 with worker-pool work URL --colsep '\\t'",
            ));
        }
        Ok(())
    }
}

/// Hides and rejects an option of worker-pool that is not in `allowed`, because it would have no effect.
fn restrict(option: Arg, allowed: &[&str]) -> Arg {
    let id = option.get_id().as_str();
    if allowed.contains(&id) || ["url", "creds", "replicas", "run", "command"].contains(&id) {
        option
    } else if ["csv", "header", "colsep"].contains(&id) {
        option.hide(true)
    } else {
        option.hide(true).conflicts_with("url")
    }
}

/// Lets `worker-pool submit` run a program that is called `submit`, and likewise for the other names. The word counts as the subcommand if
/// a URL follows, or if it is the first argument and no such program exists. Otherwise, this function inserts `--` before it.
pub(crate) fn keep_program_names(arguments: &mut Vec<OsString>, pool: impl Fn() -> clap::Command) {
    let is_subcommand = |at: &usize| {
        NAMES.iter().any(|name| arguments[*at] == *name)
            && pool()
                .ignore_errors(true)
                .try_get_matches_from(&arguments[..=*at])
                .is_ok_and(|found| found.subcommand().is_some())
    };
    let Some(at) = (1..arguments.len()).find(is_subcommand) else { return };
    let is_program = has_program(&arguments[at], Path::is_file);
    let reach = if is_program { 1 } else { usize::MAX };
    let has_url = arguments[at + 1..].iter().take(reach).any(|argument| url::is_url(&argument.to_string_lossy()));
    if !has_url && (at > 1 || is_program) {
        arguments.insert(at, "--".into());
    }
}

/// Returns true if `name` is a file that `accepts` is true for, such a file in the PATH, or a function that bash has exported.
pub(super) fn has_program(name: &OsStr, accepts: impl Fn(&Path) -> bool) -> bool {
    locations(name).iter().any(|path| accepts(path))
        || std::env::var_os(format!("BASH_FUNC_{}%%", name.display())).is_some()
}
