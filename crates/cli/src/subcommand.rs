//! Lets options precede a subcommand where clap would reject that.

use std::ffi::OsString;

use clap::{Arg, Command};

/// Moves the name of a subcommand before the options that precede it, if the subcommand takes them all. clap rejects any option before a
/// subcommand that replaces the options of its parent, even a global one.
pub(super) fn move_to_front(root: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let mut command = root;
    let mut start = 1;
    let mut globals = Vec::new();
    while command.has_subcommands() {
        let known: Vec<_> = command.get_arguments().chain(globals.iter().copied()).collect();
        let (count, options) = leading_options(&known, words.get(start..).unwrap_or_default());
        let Some(inner) = words.get(start + count).and_then(|name| command.find_subcommand(name)) else { break };
        let is_taken = |option: &&Arg| {
            option.is_global_set() || inner.get_arguments().any(|own| own.get_long() == option.get_long())
        };
        if command.is_args_conflicts_with_subcommands_set() && options.iter().all(is_taken) {
            words[start..=start + count].rotate_right(1);
        } else {
            start += count;
        }
        globals.extend(command.get_arguments().filter(|option| option.is_global_set()));
        command = inner;
        start += 1;
    }
    words
}

/// Returns the number of leading `words` that are `known` options or their values, and these options.
pub(super) fn leading_options<'a>(known: &[&'a Arg], words: &[OsString]) -> (usize, Vec<&'a Arg>) {
    let mut count = 0;
    let mut options = Vec::new();
    while let Some(word) = words.get(count).map(|word| word.to_string_lossy()) {
        let takes_value = |option: &Arg| option.get_action().takes_values();
        if let Some(long) = word.strip_prefix("--") {
            let name = long.split_once('=').map_or(long, |(name, _)| name);
            let Some(option) = known.iter().find(|option| option.get_long() == Some(name)) else { break };
            count += 1 + usize::from(takes_value(option) && name == long);
            options.push(*option);
        } else {
            let flag =
                |letter| known.iter().copied().find(|flag| flag.get_short() == Some(letter) && !takes_value(flag));
            let letters = word.strip_prefix('-').filter(|letters| !letters.is_empty());
            let Some(flags) = letters.and_then(|letters| letters.chars().map(flag).collect::<Option<Vec<_>>>()) else {
                break;
            };
            count += 1;
            options.extend(flags);
        }
    }
    (count, options)
}
