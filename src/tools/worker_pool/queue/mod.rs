//! Jobs on a NATS JetStream queue: the subcommands `submit`, `work`, `results` and `dead`. docs/design/queue.md has the reasons.
//!
//! - `args` defines the subcommands, and `url` the address of a queue. The other modules need the cargo feature `nats`.
//! - `server` has the streams of a queue, `scan` reads a stream, and `records` defines the messages in the streams.
//! - `submit`, `work`, `results` and `dead` implement the subcommands. `delivery` takes one job from its delivery to its acknowledgement.

mod args;
#[cfg(feature = "nats")]
mod dead;
#[cfg(feature = "nats")]
mod delivery;
#[cfg(feature = "nats")]
mod records;
#[cfg(feature = "nats")]
mod results;
#[cfg(feature = "nats")]
mod scan;
#[cfg(feature = "nats")]
mod server;
#[cfg(feature = "nats")]
mod submit;
mod url;
#[cfg(feature = "nats")]
mod work;

pub(super) use args::{Command, keep_program_names};

use crate::cli::{Common, Failure, Output};

#[cfg(feature = "nats")]
pub(super) async fn run(command: &Command, common: &Common, output: &Output) -> Result<(), Failure> {
    match command {
        Command::Submit(args) => submit::run(args, output).await,
        Command::Work(args) => work::run(args, common, output).await,
        Command::Results(args) => results::run(args, common.quiet, output).await,
        Command::Dead(args) => dead::run(args, output).await,
    }
}

#[cfg(not(feature = "nats"))]
pub(super) async fn run(_: &Command, _: &Common, _: &Output) -> Result<(), Failure> {
    Err(Failure::usage(
        "this build has no support for NATS queues. Install it from a checkout of netbelt with: cargo install --path . --features nats",
    ))
}
