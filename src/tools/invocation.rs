//! Command-line parsing for tools that start a node by default, but also have subcommands.

/// Implements clap's `Parser` for a tool's `Invocation` type. This is a macro, because each tool has its own public `Invocation`.
/// The type needs two functions: `definition` returns the clap command, and `read` converts the parsed arguments.
macro_rules! impl_parser {
    ($invocation:ty) => {
        impl clap::Parser for $invocation {}

        impl clap::CommandFactory for $invocation {
            fn command() -> clap::Command {
                Self::definition()
                    .subcommand_negates_reqs(true)
                    .args_conflicts_with_subcommands(true)
                    .disable_help_subcommand(true)
                    .propagate_version(true)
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
