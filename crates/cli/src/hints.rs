//! Replaces the tips in clap's errors.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// If clap reports an unknown argument for which `tip` has advice, puts that advice into the error.
pub(super) fn replace_tip(error: &mut clap::Error, tip: fn(&str) -> Option<&'static str>) {
    if let (ErrorKind::UnknownArgument, Some(ContextValue::String(invalid_arg))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
        && let Some(tip) = tip(invalid_arg)
    {
        set_tip(error, tip.to_owned());
    }
}

pub(super) fn set_tip(error: &mut clap::Error, tip: String) {
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}

/// If `error` rejects a word in the place of a subcommand, adds the valid ones.
pub(super) fn list_subcommands(error: &mut clap::Error, root: &Command, words: &[OsString]) {
    let unknown = match error.kind() {
        ErrorKind::InvalidSubcommand | ErrorKind::ArgumentConflict => error.get(ContextKind::InvalidSubcommand),
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        _ => None,
    };
    let Some(ContextValue::String(unknown)) = unknown else { return };
    let before = words.iter().skip(1).take_while(|word| *word != unknown.as_str());
    let command = before.fold(root, |command, word| command.find_subcommand(word).unwrap_or(command));
    let names: Vec<_> = command.get_subcommands().filter(|inner| !inner.is_hide_set()).map(Command::get_name).collect();
    if names.is_empty() || unknown.starts_with('-') || command.find_subcommand(unknown).is_some() {
        return;
    }
    let mut tips = match error.remove(ContextKind::Suggested) {
        Some(ContextValue::StyledStrs(tips)) => tips,
        _ => Vec::new(),
    };
    tips.push(format!("the subcommands are {}", names.join(", ")).into());
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
}
