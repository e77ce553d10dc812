//! The hidden subcommands and the settings with which a node guards its command.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use super::args::{Args, NAME};
use crate::command::{Failure, Kind, args};
use crate::pool::guard::command::CommandSpec;
use crate::pool::guard::watchdog::{self, Error};

/// Run a command, and end it when its node stops being the leader.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct GuardOptions {
    /// Time between SIGTERM and SIGKILL
    #[arg(long, value_parser = args::duration_or_zero)]
    kill_after: Duration,
    /// Mark in the environment of every process that the command starts
    #[arg(long)]
    mark: String,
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

pub(super) async fn run(options: GuardOptions) -> Result<(), Failure> {
    watchdog::run(NAME, &options.command, &options.mark, options.kill_after).await.map_err(failure)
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
        Error::Reported => Failure::new(Kind::Command { code: 126 }, ""), // the node logs the error
        Error::Orphaned => Failure::new(Kind::Interrupted { signal: 15 }, ""),
    }
}

pub(super) fn command_spec(args: &Args) -> Option<CommandSpec> {
    let config = args.config();
    (!args.command.is_empty()).then(|| CommandSpec {
        tool: NAME,
        command: args.command.clone(),
        variables: ["NETBELT_ID", "NETBELT_LEADER"].map(|name| (name, args.id.0.to_string())).into(),
        // Send SIGKILL before the grace period ends, because killing takes time, especially on a busy machine.
        kill_after: config.grace - Duration::min(config.grace / 5, config.timeout / 20),
        ack_timeout: config.lease(),
        prints_on_stderr: args.common.json,
        restarts: args.restart,
    })
}
