//! Command-line parsing for tools whose subcommands clap cannot derive alone.

/// Returns the command of a node with the options `T`, which a subcommand replaces.
pub(super) fn node_command<T: clap::CommandFactory>() -> clap::Command {
    T::command()
        .subcommand_negates_reqs(true)
        .args_conflicts_with_subcommands(true)
        .disable_help_subcommand(true)
        .propagate_version(true)
}

/// Implements clap's `Parser` for a tool's `Invocation` type. This is a macro, because each tool has its own public `Invocation`.
/// The type needs two functions: `definition` returns the clap command, and `read` converts the parsed arguments.
macro_rules! impl_parser {
    ($invocation:ty) => {
        impl clap::Parser for $invocation {}

        impl clap::CommandFactory for $invocation {
            fn command() -> clap::Command {
                Self::definition()
            }

            fn command_for_update() -> clap::Command {
                Self::command()
            }
        }

        impl clap::FromArgMatches for $invocation {
            fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
                Self::read(matches)
            }

            fn update_from_arg_matches(&mut self, matches: &clap::ArgMatches) -> Result<(), clap::Error> {
                Self::read(matches).map(|parsed| *self = parsed)
            }
        }
    };
}

pub(super) use impl_parser;
