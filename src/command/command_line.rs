//! The command line of the running tool, without the leading `netbelt` of `netbelt TOOL`.

use std::ffi::OsString;
use std::sync::OnceLock;

/// The name of the tool, if the first argument has selected the tool, as in `netbelt raft-node`.
static SELECTED: OnceLock<&str> = OnceLock::new();

/// Returns the command line of the tool, starting with its name.
pub(crate) fn arguments() -> std::vec::IntoIter<OsString> {
    let mut words: Vec<_> = std::env::args_os().collect();
    if let Some(name) = SELECTED.get() {
        words.splice(..2, [name.into()]);
    }
    words.into_iter()
}

/// Makes [`arguments`] return `name` in place of the program's name and the first argument.
pub(crate) fn shift_arguments(name: &'static str) {
    SELECTED.get_or_init(|| name);
}
