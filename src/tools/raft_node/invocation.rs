//! Parses the command line of `raft-node`, and runs a node or a subcommand.

use clap::{ArgMatches, Args as _, Command, CommandFactory, FromArgMatches};

use super::args::Args;
use super::dump;
use crate::command::{Common, Failure, Output, Tool};
use crate::tools::health::{self, HEALTH};
use crate::tools::invocation::impl_parser;
use crate::tools::keygen::{self, KEYGEN};

#[derive(Debug)]
pub enum Invocation {
    Serve(Box<Args>),
    /// Back up a data directory.
    Dump(dump::Options, Common),
    Health(health::Options, Common),
    Keygen(keygen::Options, Common),
}

impl_parser!(Invocation);

impl Invocation {
    fn definition() -> Command {
        let dump = dump::Options::augment_args(Command::new(dump::NAME));
        Args::command()
            .subcommand(dump.about(dump::ABOUT).after_help(dump::AFTER_HELP))
            .subcommand(health::command(Args::NAME, 7001))
            .subcommand(keygen::command(Args::NAME))
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match matches.subcommand() {
            Some((HEALTH, of_health)) => {
                Ok(Self::Health(health::Options::from_arg_matches(of_health)?, Common::from_arg_matches(matches)?))
            }
            Some((KEYGEN, of_keygen)) => {
                Ok(Self::Keygen(keygen::Options::from_arg_matches(of_keygen)?, Common::from_arg_matches(matches)?))
            }
            Some((_, of_dump)) => {
                Ok(Self::Dump(dump::Options::from_arg_matches(of_dump)?, Common::from_arg_matches(matches)?))
            }
            None => Args::from_arg_matches(matches).map(|args| Self::Serve(Box::new(args))),
        }
    }
}

impl Tool for Invocation {
    const NAME: &'static str = Args::NAME;

    fn common(&self) -> &Common {
        match self {
            Self::Serve(args) => args.common(),
            Self::Dump(_, common) | Self::Health(_, common) | Self::Keygen(_, common) => common,
        }
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        match self {
            Self::Serve(args) => args.run(output).await,
            Self::Dump(options, _) => dump::run(&options, output).await,
            Self::Keygen(options, _) => keygen::run(&options, output),
            Self::Health(options, _) => health::run(Args::NAME, &options, output).await,
        }
    }
}
