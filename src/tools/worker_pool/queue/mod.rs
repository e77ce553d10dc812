//! Jobs on a NATS JetStream queue. docs/design/queue.md has the reasons.
//!
//! - `args` defines the subcommands, and `url` the address of a queue. The other modules need the cargo feature `nats`.
//! - `connection` sends requests, and `error` interprets their errors.
//! - `server` has the streams of a queue, and `records` defines their messages. `scan` and `outcomes` read them.
//! - `room` checks the server's limits, and `repair` its state after a power cut.
//! - `submit`, `work`, `results`, `runs` and `dead` implement the subcommands.
//! - `delivery` takes one job from its delivery to its acknowledgement, and `result` builds its result.
//! - `suspects` tells a broken worker from failing jobs, and `long_output` finds the file that a result names.

mod args;
#[cfg(feature = "nats")]
mod connection;
#[cfg(feature = "nats")]
mod dead;
#[cfg(feature = "nats")]
mod delivery;
#[cfg(feature = "nats")]
mod error;
#[cfg(feature = "nats")]
mod long_output;
#[cfg(feature = "nats")]
mod outcomes;
#[cfg(feature = "nats")]
mod records;
#[cfg(feature = "nats")]
mod repair;
#[cfg(feature = "nats")]
mod result;
#[cfg(feature = "nats")]
mod results;
#[cfg(feature = "nats")]
mod room;
#[cfg(feature = "nats")]
mod runs;
#[cfg(feature = "nats")]
mod scan;
#[cfg(feature = "nats")]
mod server;
#[cfg(feature = "nats")]
mod submit;
#[cfg(feature = "nats")]
mod suspects;
mod url;
#[cfg(feature = "nats")]
mod work;

pub(super) use args::{Command, keep_program_names};

use crate::command::{Common, Failure, Output};

#[cfg(feature = "nats")]
pub(super) async fn run(command: &Command, common: &Common, output: &Output) -> Result<(), Failure> {
    command.reject_csv()?;
    match command {
        Command::Submit(args) => submit::run(args, output).await,
        Command::Work(args) => work::run(args, common, output).await,
        Command::Results(args) => results::run(args, common.quiet, output).await,
        Command::Runs(address) => runs::list(address, output).await,
        Command::Cancel(args) => runs::cancel(args, output).await,
        Command::Dead(args) => dead::run(args, output).await,
    }
}

#[cfg(not(feature = "nats"))]
pub(super) async fn run(command: &Command, _: &Common, _: &Output) -> Result<(), Failure> {
    command.reject_csv()?;
    Err(Failure::usage(
        "this build has no support for NATS queues. Install it from a checkout of netbelt with: cargo install --path . --features nats",
    ))
}
