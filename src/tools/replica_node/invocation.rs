//! Parses the command line of `replica-node`, and runs a node or a subcommand.

use clap::Subcommand;
use netbelt_cli::{Common, Failure, Output, Tool};

use super::args::{Args, NAME};
use super::{dump, rejected, restore, serve, status};
use crate::tools::invocation::node_invocation;
use crate::tools::{health, keygen, status_table};

#[derive(Debug, Subcommand)]
enum Action {
    #[command(skip)]
    Serve(Box<Args>),
    #[command(after_help = status::EXAMPLES)]
    Status(status_table::Options),
    Dump(dump::Options),
    Restore(restore::Options),
    Rejected(rejected::Options),
    #[command(after_help = health::example(NAME, 4001))]
    Health(health::Options),
    #[command(after_help = keygen::examples(NAME))]
    Keygen(keygen::Options),
}

node_invocation!();

impl Tool for Invocation {
    const NAME: &'static str = NAME;

    fn common(&self) -> &Common {
        &self.common
    }

    fn only_prints(&self) -> bool {
        matches!(self.action, Action::Dump(_))
    }

    fn is_node(&self) -> bool {
        matches!(self.action, Action::Serve(_))
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let output = &if self.is_node() { output.clone() } else { output.past_close() };
        match self.action {
            Action::Serve(args) => serve::run(*args, output).await,
            Action::Keygen(options) => keygen::run(&options, output),
            Action::Status(options) => status::TABLE.print(NAME, &options, output).await,
            Action::Dump(options) => dump::run(&options, output).await,
            Action::Restore(options) => restore::run(&options, output).await,
            Action::Rejected(options) => rejected::run(&options, output),
            Action::Health(options) => health::run(NAME, &options, output).await,
        }
    }
}
