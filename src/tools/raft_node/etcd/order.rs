//! Lets flags precede their subcommand, as etcd's tools do.

use std::ffi::OsString;

use clap::Command;

/// Moves the names of the subcommands in front of all flags. `words` starts with the name of the program.
pub(super) fn subcommands_first(root: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let mut command = root;
    let mut front = 1;
    let mut at = 1;
    while let Some(word) = words.get(at).map(|word| word.to_string_lossy()) {
        if let Some(subcommand) = command.find_subcommand(&*word) {
            words[front..=at].rotate_right(1);
            command = subcommand;
            front += 1;
        } else if !word.starts_with('-') || word == "--" {
            break;
        } else if takes_next_word(root, &word) {
            at += 1;
        }
        at += 1;
    }
    words
}

fn takes_next_word(command: &Command, flag: &str) -> bool {
    let mut with_value =
        command.get_arguments().filter(|arg| arg.get_action().takes_values() && !arg.is_require_equals_set());
    with_value.any(|arg| {
        let mut longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        longs.any(|long| flag.strip_prefix("--") == Some(long))
            || arg.get_short().is_some_and(|short| flag == format!("-{short}"))
    }) || command.get_subcommands().any(|subcommand| takes_next_word(subcommand, flag))
}
