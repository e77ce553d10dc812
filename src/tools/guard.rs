//! The hidden subcommands of a tool that runs a command under a lease.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use netbelt_cli::{Failure, Kind, args};

use crate::guard::watchdog;
use crate::guard::watchdog::Error;

/// Run a command, and end it before the lease ends.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct GuardOptions {
    /// Time between SIGTERM and SIGKILL
    #[arg(long, value_parser = args::duration_or_zero)]
    kill_after: Duration,
    /// Mark in the environment of every process that the command starts
    #[arg(long)]
    mark: String,
    /// Leave the command in the process group of the parent
    #[arg(long)]
    shares_group: bool,
    /// The command
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Run a command that ends when the guard ends.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct LaunchOptions {
    /// Process ID of the guard
    #[arg(long)]
    parent: i32,
    /// The command
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(super) async fn run(tool: &str, options: GuardOptions) -> Result<(), Failure> {
    watchdog::run(tool, &options.command, &options.mark, options.kill_after, options.shares_group)
        .await
        .map_err(failure)
}

pub(super) fn launch(options: &LaunchOptions) -> Failure {
    failure(watchdog::launch(options.parent, &options.command))
}

pub(super) fn check_program(program: &OsStr) -> Result<(), Failure> {
    watchdog::check_program(program).map_err(|error| failure(error.into()))
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Io(..) => Failure::of(Kind::Local, error),
        Error::Exec(error) => Failure::of(Kind::Command { code: error.describe().0 }, error),
        Error::Reported => Failure::new(Kind::Command { code: 126 }, ""), // the tool logs the error
        Error::Orphaned => Failure::new(Kind::Interrupted { signal: 15 }, ""),
    }
}
