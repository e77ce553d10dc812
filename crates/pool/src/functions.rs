//! Runs commands that call exported bash functions (`export -f`). Such commands must run in bash.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

/// The exported bash functions. Each entry has the function's name and its environment variable as `NAME=VALUE`.
#[derive(Debug, Default)]
pub struct Functions(Vec<(Vec<u8>, OsString)>);

impl Functions {
    /// Finds the functions in the environment of this process. bash exports `f` as `BASH_FUNC_f%%`, or on some systems as `BASH_FUNC_f()`.
    pub fn exported() -> Self {
        let function = |(variable, value): (OsString, OsString)| {
            let name = variable.as_bytes().strip_prefix(b"BASH_FUNC_")?;
            let name = name.strip_suffix(b"%%").or_else(|| name.strip_suffix(b"()"))?;
            Some((name.to_vec(), [&*variable, &value].join("=".as_ref())))
        };
        Self(std::env::vars_os().filter_map(function).collect())
    }

    fn contains(&self, word: &[u8]) -> bool {
        self.0.iter().any(|(name, _)| name == word)
    }

    /// Returns true if `script` names one of the functions, and therefore runs in bash.
    pub fn occur_in(&self, script: &[u8]) -> bool {
        self.named_in(script).next().is_some()
    }

    /// Returns the definitions of the functions that `script` names.
    pub fn named_in(&self, script: &[u8]) -> impl Iterator<Item = &[u8]> {
        let words = move || script.split(|byte| b" \t\n;&|()<>`\"'".contains(byte));
        self.0.iter().filter(move |(name, _)| words().any(|word| word == name)).map(|(_, variable)| variable.as_bytes())
    }

    /// Rewrites `command` to run in bash if it calls an exported function. `is_script` means that `command` is `sh -c SCRIPT`.
    ///
    /// A command for a remote host also gets the definitions of all exported functions, because the functions can call each other.
    pub fn resolve(&self, command: &[OsString], is_script: bool, is_remote: bool) -> Option<Vec<OsString>> {
        let (bash, rest) = match command {
            _ if self.0.is_empty() => return None,
            [shell, _, script, ..] if is_script => {
                let in_bash = if shell.as_bytes().ends_with(b"bash") {
                    (&[][..], command)
                } else {
                    (&["bash"][..], &command[1..])
                };
                self.occur_in(script.as_bytes()).then_some(in_bash)?
            }
            _ => self
                .contains(command.first()?.as_bytes())
                .then_some((&["bash", "-c", r#""$@""#, "bash"][..], command))?,
        };
        let mut words = Vec::new();
        if is_remote {
            words.push(OsString::from("env"));
            words.extend(self.0.iter().map(|(_, variable)| variable.clone()));
        }
        words.extend(bash.iter().map(OsString::from));
        words.extend_from_slice(rest);
        Some(words)
    }
}
