//! Parses the command line of `replica-node`, and runs a node or a subcommand.

use clap::{ArgMatches, Args as _, Command, CommandFactory, FromArgMatches};

use super::args::{self, Args};
use super::{dump, rejected, restore, serve, status};
use crate::command::{Common, Failure, Output, Tool};
use crate::tools::health::{self, HEALTH};
use crate::tools::invocation::impl_parser;
use crate::tools::keygen::{self, KEYGEN};

#[derive(Debug)]
pub struct Invocation {
    action: Action,
    common: Common,
}

#[derive(Debug)]
enum Action {
    Serve(Box<Args>),
    Keygen(keygen::Options),
    /// Print the writes that a node has rolled back.
    Rejected(rejected::Options),
    Status(status::Options),
    Dump(dump::Options),
    /// Write a dump or rolled-back writes to the leader.
    Restore(restore::Options),
    Health(health::Options),
}

const REJECTED: &str = "rejected";
const STATUS: &str = "status";
const DUMP: &str = "dump";
const RESTORE: &str = "restore";

impl_parser!(Invocation);

impl Invocation {
    fn definition() -> Command {
        Args::command()
            .subcommand(status::Options::augment_args(Command::new(STATUS)))
            .subcommand(dump::Options::augment_args(Command::new(DUMP)))
            .subcommand(restore::Options::augment_args(Command::new(RESTORE)))
            .subcommand(rejected::Options::augment_args(Command::new(REJECTED)))
            .subcommand(health::command(args::NAME, 4001))
            .subcommand(keygen::command(args::NAME))
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let common = Common::from_arg_matches(matches)?;
        let action = match matches.subcommand() {
            Some((STATUS, of_status)) => Action::Status(status::Options::from_arg_matches(of_status)?),
            Some((DUMP, of_dump)) => Action::Dump(dump::Options::from_arg_matches(of_dump)?),
            Some((RESTORE, of_restore)) => Action::Restore(restore::Options::from_arg_matches(of_restore)?),
            Some((HEALTH, of_health)) => Action::Health(health::Options::from_arg_matches(of_health)?),
            Some((KEYGEN, of_keygen)) => Action::Keygen(keygen::Options::from_arg_matches(of_keygen)?),
            Some((_, of_rejected)) => Action::Rejected(rejected::Options::from_arg_matches(of_rejected)?),
            None => Action::Serve(Box::new(Args::from_arg_matches(matches)?)),
        };
        Ok(Self { action, common })
    }
}

impl Tool for Invocation {
    const NAME: &'static str = args::NAME;

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        match self.action {
            Action::Serve(args) => serve::run(*args, output).await,
            Action::Keygen(options) => keygen::run(&options, output),
            Action::Status(options) => status::run(&options, output).await,
            Action::Dump(options) => dump::run(&options, output).await,
            Action::Restore(options) => restore::run(&options, output).await,
            Action::Rejected(options) => rejected::run(&options, output),
            Action::Health(options) => health::run(args::NAME, &options, output).await,
        }
    }
}
