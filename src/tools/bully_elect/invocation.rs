//! Parses the command line of `bully-elect`, and runs a node or a subcommand.

use clap::Subcommand;
use netbelt_cli::{Common, Failure, Output, Tool};

use super::args::{Args, NAME};
use super::{handover, serve, status};
use crate::guard::watchdog::{GUARD, LAUNCH};
use crate::tools::guard::{self, GuardOptions, LaunchOptions};
use crate::tools::invocation::node_invocation;
use crate::tools::{keygen, status_table};

#[derive(Debug, Subcommand)]
enum Action {
    #[command(skip)]
    Serve(Box<Args>),
    #[command(after_help = status::EXAMPLES)]
    Status(status_table::Options),
    Wait(status::WaitOptions),
    Move(handover::MoveOptions),
    #[command(after_help = keygen::examples(NAME))]
    Keygen(keygen::Options),
    #[command(name = GUARD, hide = true)]
    Guard(GuardOptions),
    #[command(name = LAUNCH, hide = true)]
    Launch(LaunchOptions),
}

node_invocation!();

impl Tool for Invocation {
    const NAME: &'static str = NAME;

    /// Do not raise the limit on open files, because CMD would inherit the raised limit.
    const TAKES_ALL_FILES: bool = false;

    fn common(&self) -> &Common {
        &self.common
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
            Action::Wait(options) => status::wait(&options, output).await,
            Action::Move(options) => handover::run(&options, output).await,
            Action::Guard(options) => guard::run(NAME, options).await,
            Action::Launch(options) => Err(guard::launch(&options)),
        }
    }
}
