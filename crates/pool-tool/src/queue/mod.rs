//! The subcommands for a NATS queue. `args` and `url` define them, and the other modules need the cargo feature `nats`.

mod args;
#[cfg(feature = "nats")]
mod client;
#[cfg(feature = "nats")]
mod commands;
#[cfg(feature = "nats")]
mod results;
mod url;
#[cfg(feature = "nats")]
mod work;

use std::sync::Arc;

pub(super) use args::{Command, keep_program_names};
use netbelt_cli::{Failure, Output};

use super::console::Console;

#[cfg(feature = "nats")]
pub(super) async fn run(command: &Command, console: &Arc<Console>, output: &Output) -> Result<(), Failure> {
    command.reject_csv()?;
    let output = &if command.only_prints() || matches!(command, Command::Work(_)) {
        output.clone()
    } else {
        output.past_close()
    };
    match command {
        Command::Submit(args) => commands::submit(args, output).await,
        Command::Work(args) => work::run(args, console, output).await,
        Command::Results(args) => results::run(args, console, output).await,
        Command::Runs(address) => commands::runs(address, output).await,
        Command::Cancel(args) => commands::cancel(args, output).await,
        Command::Dead(args) => commands::dead(args, output).await,
    }
}

#[cfg(not(feature = "nats"))]
pub(super) async fn run(command: &Command, _: &Arc<Console>, _: &Output) -> Result<(), Failure> {
    command.reject_csv()?;
    Err(Failure::usage(
        "this build has no support for NATS queues. In a checkout of netbelt, run cargo install --locked --features nats --path . \
         (for worker-pool alone: cargo install --locked --path crates/standalone --profile standalone --example worker-pool \
         --features worker-pool,nats)",
    ))
}
