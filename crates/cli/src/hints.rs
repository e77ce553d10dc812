//! Suggests the correct syntax if an address is written in the style of other tools: `serve 7000`, `-p 7000`, `--listen HOST PORT`.

use clap::Command;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::address::address;

/// If clap reports an unknown argument for which `tip` has advice, puts that advice into the error in place of clap's own.
pub(super) fn replace_tip<S: Into<StyledStr>>(error: &mut clap::Error, tip: impl FnOnce(&str) -> Option<S>) {
    if let (ErrorKind::UnknownArgument, Some(ContextValue::String(invalid_arg))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
        && let Some(tip) = tip(invalid_arg)
    {
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
}

/// If clap reports an "unexpected argument" that looks like a part of an address, replaces clap's tip with the correct address syntax.
pub(super) fn amend(error: &mut clap::Error, mut command: Command) {
    replace_tip(error, |invalid_arg| {
        let words: Vec<_> = super::arguments().skip(1).filter_map(|word| word.into_string().ok()).collect();
        command.build();
        let command = words.iter().fold(&command, |command, word| command.find_subcommand(word).unwrap_or(command));
        tip(command, &words, invalid_arg)
    });
}

fn tip(command: &Command, words: &[String], invalid_arg: &str) -> Option<String> {
    let at = words
        .iter()
        .position(|word| word == invalid_arg || invalid_arg.starts_with('-') && word.starts_with(invalid_arg))?;
    let (before, after) = (&words[..at], words.get(at + 1));
    let option = address_option(command);
    if matches!(invalid_arg, "-p" | "--port") {
        let attached = words[at][invalid_arg.len()..].trim_start_matches('=');
        let port = port(attached).or_else(|| port(after?)).unwrap_or(7000);
        return Some(format!("the port is a part of the address: {}127.0.0.1:{port}", option?));
    }
    if let Some(host) = before.last()
        && port(invalid_arg).is_some()
        && is_host(command, host, before.iter().nth_back(1))
    {
        return address(&format!("{host}:{invalid_arg}"))
            .ok()
            .map(|together| format!("an address is one word: {together}"));
    }
    let written = match (port(invalid_arg), after.and_then(|word| port(word))) {
        (Some(port), _) => format!("127.0.0.1:{port}"),
        (None, Some(port)) if !invalid_arg.starts_with('-') => address(&format!("{invalid_arg}:{port}")).ok()?,
        (None, _) => address(invalid_arg).ok()?,
    };
    (option? == "--listen ").then(|| format!("to listen there, write --listen {written}"))
}

/// Returns the text that must precede an address on the command line: `"--listen "`, `"--nodes "`, or `""` for a positional address.
fn address_option(command: &Command) -> Option<&'static str> {
    let has = |long| command.get_arguments().any(|argument| argument.get_long() == Some(long));
    if command.get_positionals().any(takes_address) {
        return Some("");
    }
    // Prefer `--listen` to `--nodes`. If the command has neither option, search its subcommands.
    let own = ["--listen ", "--nodes "].into_iter().find(|option| has(option.trim_matches(['-', ' '])));
    own.or_else(|| command.get_subcommands().find_map(address_option))
}

fn takes_address(argument: &clap::Arg) -> bool {
    argument.get_value_names().into_iter().flatten().any(|name| name.contains("HOST:PORT"))
}

/// Returns true if the command accepts `word` as an address. `option` is the word before `word` on the command line.
fn is_host(command: &Command, word: &str, option: Option<&String>) -> bool {
    let is_named = |argument: &&clap::Arg| {
        let (long, short) = (argument.get_long(), argument.get_short());
        let names = [long.map(|long| format!("--{long}")), short.map(|short| format!("-{short}"))];
        option.is_some() && names.contains(&option.cloned())
    };
    match command.get_arguments().filter(|argument| argument.get_action().takes_values()).find(is_named) {
        Some(argument) => takes_address(argument),
        None => word != command.get_name() && !word.starts_with('-') && command.get_positionals().any(takes_address),
    }
}

fn port(word: &str) -> Option<u16> {
    word.strip_prefix(':').unwrap_or(word).parse().ok()
}
