//! Where a host has the agent.

use std::io;
use std::sync::Arc;

use super::binary::Binary;

/// Appends the directories of the installer and of cargo, which the `PATH` of an ssh command often lacks. sh, csh and fish all accept
/// this, and unlike a second shell, `env` keeps exported functions.
const WITH_LONGER_PATH: &str = r#"/usr/bin/env PATH="$PATH":"$HOME"/.local/bin:"$HOME"/.cargo/bin:/usr/local/bin"#;

#[derive(Clone, Debug)]
pub enum Program {
    Installed,
    /// A path that [`Program::parse_path`] has accepted.
    At(String),
    /// This executable, which is copied to a host that lacks it.
    Brought(Arc<Binary>),
}

impl Program {
    /// Converts the options `--bring` and `--remote-path` of the tool `name`.
    pub fn new(name: &str, brings: bool, path: Option<String>) -> io::Result<Self> {
        Ok(if brings { Self::Brought(Binary::own(name)?.into()) } else { path.map_or(Self::Installed, Self::At) })
    }

    /// Rejects the characters that login shells treat differently within single quotes.
    pub fn parse_path(text: &str) -> Result<String, &'static str> {
        if text.is_empty() {
            return Err("it is empty, perhaps because a variable is not set");
        }
        if text.contains(|letter: char| letter.is_control() || "'\\!".contains(letter)) {
            return Err("the path cannot contain ', \\, ! or control characters");
        }
        Ok(text.to_owned())
    }

    /// Returns the line for the login shell.
    pub(super) fn command(&self, name: &str, argument: &str) -> String {
        match self {
            Self::Installed => format!("{WITH_LONGER_PATH} {name} {argument}"),
            Self::At(path) if let Some(below) = path.strip_prefix("~/") => format!("~/'{below}' {argument}"),
            Self::At(path) => format!("'{path}' {argument}"),
            // With `; exit`, the shell stays the program's parent, and turns a crash into an exit code, which ssh passes on.
            Self::Brought(binary) => format!("{} {argument}; exit", binary.path),
        }
    }
}
