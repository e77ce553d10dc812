//! The command line of the running tool, without the leading `netbelt` of `netbelt TOOL`.

use std::ffi::OsString;
use std::sync::OnceLock;

/// The name of the tool and its position, if an argument has selected the tool, as in `netbelt raft-node`.
static SELECTED: OnceLock<(&str, usize)> = OnceLock::new();

/// Returns the command line of the tool, starting with its name.
pub fn arguments() -> std::vec::IntoIter<OsString> {
    let mut words: Vec<_> = std::env::args_os().collect();
    if let Some((name, position)) = SELECTED.get() {
        words.remove(*position);
        words[0] = name.into();
    }
    words.into_iter()
}

/// Makes [`arguments`] return `name` in place of the program's name, and omit the argument at `position`.
pub fn shift_arguments(name: &'static str, position: usize) {
    SELECTED.get_or_init(|| (name, position));
}
