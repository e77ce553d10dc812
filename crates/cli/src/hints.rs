//! Replaces the tips in clap's errors, and escapes the words that they quote.

use std::error::Error as _;
use std::ffi::OsString;

use clap::Command;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use netbelt_base::escape::{escaped, harmless};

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

/// If `error` quotes a word with control characters, returns it without colours, and with these characters escaped.
pub(super) fn escape_words(mut error: clap::Error) -> clap::Error {
    let has_controls = |text: &str| text.contains(['\n', '\t']) || harmless(text) != text;
    let hidden = error.context().filter_map(|(kind, value)| match value {
        ContextValue::String(word) if has_controls(word) => Some((kind, escaped(word).into_owned())),
        _ => None,
    });
    let hidden: Vec<_> = hidden.collect();
    if hidden.is_empty() {
        return error;
    }
    error.remove(ContextKind::Suggested); // a tip would repeat the word
    for (kind, word) in hidden {
        error.insert(kind, ContextValue::String(word));
    }
    // clap cannot replace the parser's message, and its plain text drops some of the characters.
    let mut text = error.render().ansi().to_string();
    if let Some(cause) = error.source().map(ToString::to_string).filter(|cause| has_controls(cause)) {
        text = text.replace(&cause, &escaped(&cause));
    }
    let text = StyledStr::from(text).to_string();
    clap::Error::raw(error.kind(), harmless(text.trim_start_matches("error: ")))
}
