//! Parses the command line of `bully-elect`, and runs a node or a subcommand.

use clap::{ArgMatches, Args as _, Command, CommandFactory, FromArgMatches};

use super::args::{Args, NAME};
use super::guard::{self, GuardOptions, LaunchOptions};
use super::status::{StatusOptions, WaitOptions};
use super::{serve, status};
use crate::command::{Common, Failure, Output, Tool};
use crate::pool::guard::watchdog::{GUARD, LAUNCH};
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
    Status(StatusOptions),
    Wait(WaitOptions),
    /// Run the guard of a node's command.
    Guard(GuardOptions),
    /// Execute the command as a child of the guard.
    Launch(LaunchOptions),
}

const STATUS: &str = "status";
const WAIT: &str = "wait";

impl_parser!(Invocation);

impl Invocation {
    fn definition() -> Command {
        Args::command()
            .subcommand(StatusOptions::augment_args(Command::new(STATUS)))
            .subcommand(WaitOptions::augment_args(Command::new(WAIT)))
            .subcommand(keygen::command(NAME))
            .subcommand(GuardOptions::augment_args(Command::new(GUARD)).hide(true))
            .subcommand(LaunchOptions::augment_args(Command::new(LAUNCH)).hide(true))
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let common = Common::from_arg_matches(matches)?;
        let action = match matches.subcommand() {
            Some((STATUS, of_status)) => Action::Status(StatusOptions::from_arg_matches(of_status)?),
            Some((GUARD, of_guard)) => Action::Guard(GuardOptions::from_arg_matches(of_guard)?),
            Some((LAUNCH, of_launch)) => Action::Launch(LaunchOptions::from_arg_matches(of_launch)?),
            Some((KEYGEN, of_keygen)) => Action::Keygen(keygen::Options::from_arg_matches(of_keygen)?),
            Some((_, of_wait)) => Action::Wait(WaitOptions::from_arg_matches(of_wait)?),
            None => Action::Serve(Box::new(Args::from_arg_matches(matches)?)),
        };
        Ok(Self { action, common })
    }
}

impl Tool for Invocation {
    const NAME: &'static str = NAME;

    /// Do not raise the limit on open files, because CMD would inherit the raised limit.
    const TAKES_ALL_FILES: bool = false;

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        match self.action {
            Action::Serve(args) => serve::run(*args, output).await,
            Action::Keygen(options) => keygen::run(&options, output),
            Action::Status(options) => status::status(&options, output).await,
            Action::Wait(options) => status::wait(&options, output).await,
            Action::Guard(options) => guard::run(options).await,
            Action::Launch(options) => Err(guard::launch(&options)),
        }
    }
}
