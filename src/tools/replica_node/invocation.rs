//! Parses the command line of `replica-node`, and runs a node or a subcommand.

use clap::{ArgMatches, Command, FromArgMatches, Subcommand};

use super::args::{Args, NAME};
use super::{dump, rejected, restore, serve, status};
use crate::command::{Common, Failure, Output, Tool};
use crate::tools::invocation::{impl_parser, node_command};
use crate::tools::{health, keygen, status_table};

#[derive(Debug)]
pub struct Invocation {
    action: Action,
    common: Common,
}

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

impl_parser!(Invocation);

impl Invocation {
    fn definition() -> Command {
        Action::augment_subcommands(node_command::<Args>())
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let common = Common::from_arg_matches(matches)?;
        let action = match matches.subcommand() {
            Some(_) => Action::from_arg_matches(matches)?,
            None => Action::Serve(Box::new(Args::from_arg_matches(matches)?)),
        };
        Ok(Self { action, common })
    }
}

impl Tool for Invocation {
    const NAME: &'static str = NAME;

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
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
