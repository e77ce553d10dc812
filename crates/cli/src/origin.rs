//! Finds out whether a value came from an option or from an environment variable. Error messages can then name the right source.

use std::ffi::OsStr;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command};

/// Returns the name of a setting's source: `variable` if that environment variable set it, and otherwise `option` (such as `--peer`).
pub fn name<'a>(option: &'a str, variable: &'a str) -> &'a str {
    if std::env::var_os(variable).is_some() && !is_on_command_line(option) { variable } else { option }
}

/// Returns true if the option is on the command line, or if its environment variable has a value.
pub(super) fn is_set(option: &str, variable: &str) -> bool {
    is_on_command_line(option) || std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// Rewrites `error` to mention the environment variable instead of the option, if the invalid value came from that variable.
pub(super) fn amend(error: &mut clap::Error, mut command: Command) {
    command.build(); // arguments can be formatted only after `build`
    let Some(ContextValue::String(invalid_arg)) = error.get(ContextKind::InvalidArg) else { return };
    let Some(argument) = find(&command, invalid_arg) else { return };
    let (Some(option), Some(variable)) = (argument.get_long(), argument.get_env()) else { return };
    let option = format!("--{option}");
    if let Some(variable) = variable.to_str()
        && name(&option, variable) == variable
    {
        let invalid_arg = format!("{variable} (environment)");
        error.insert(ContextKind::InvalidArg, ContextValue::String(invalid_arg));
    }
}

fn find<'a>(command: &'a Command, invalid_arg: &str) -> Option<&'a Arg> {
    let own = command.get_arguments().find(|argument| argument.to_string() == invalid_arg);
    own.or_else(|| command.get_subcommands().find_map(|command| find(command, invalid_arg)))
}

fn is_on_command_line(option: &str) -> bool {
    let is_it = |argument: &OsStr| {
        let rest = argument.as_encoded_bytes().strip_prefix(option.as_bytes());
        rest.is_some_and(|rest| rest.is_empty() || rest[0] == b'=')
    };
    super::command_line::arguments().skip(1).any(|argument| is_it(&argument))
}
