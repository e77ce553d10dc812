//! Finds commands that were written for GNU parallel, which runs each command in the user's shell.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::pool::files;
use crate::pool::functions::Functions;
use crate::pool::shell::{Bashism, is_shell};

/// Checks scripts that will run in `sh` for syntax of bash.
pub(super) struct ShellCheck {
    functions: Functions,
    /// True with `-S`, where the `sh` of the hosts is unknown.
    is_remote: bool,
    /// The kinds that work in `sh`, or that were already reported.
    known: BTreeSet<Bashism>,
}

impl ShellCheck {
    pub(super) fn new(is_remote: bool) -> Self {
        Self { functions: Functions::exported(), is_remote, known: BTreeSet::new() }
    }

    /// Fails if `script` cannot work in `sh`, and warns once about each kind of syntax that may not.
    pub(super) fn check(&mut self, script: &[u8], warn: &dyn Fn(&str)) -> Result<(), String> {
        if self.functions.occur_in(script) {
            return Ok(());
        }
        for bashism in Bashism::find(script) {
            let name = bashism.name();
            if !self.known.insert(bashism) {
                continue;
            } else if self.is_remote {
                warn(&format!("the script uses {name}, which the sh of a host may lack: use --shell=bash"));
            } else if !files::opening(|| bashism.works_in_sh()) {
                let why = format!(
                    "the script uses {name}, which this machine's sh lacks: use --shell=bash, or --shell=sh to insist"
                );
                if bashism.is_fatal() {
                    return Err(why);
                }
                warn(&why);
            }
        }
        Ok(())
    }
}

/// Warns about `--shell bash 'echo {}'`, where `bash` is a part of the script and looks for a file named `echo`.
pub(super) fn warn_of_shell_name(command: &[OsString], warn: &dyn Fn(&str)) {
    let [shell, next, ..] = command else { return };
    let file = next.to_str().and_then(|next| next.split_whitespace().next()).unwrap_or_default();
    let is_command = file.starts_with(|first: char| first.is_ascii_alphabetic() || first == '[')
        && !file.contains(['.', '/', '{'])
        && !Path::new(file).exists();
    if is_shell(shell.as_bytes()) && is_command {
        warn(&format!("{0} is a part of the script: to choose the shell, write --shell={0}", shell.display()));
    }
}

/// Warns if a command that runs without a shell has a word that only a shell would interpret.
pub(super) fn warn_of_shell_syntax(command: &[OsString], warn: &dyn Fn(&str)) {
    let words: Vec<_> = command.iter().map(|word| word.as_bytes()).collect();
    let names: Vec<_> = words.iter().filter_map(|word| word.rsplit(|byte| *byte == b'/').next()).collect();
    // These programs have such words as their own arguments, or pass them to a shell.
    let is_exempt = |name: &&[u8]| {
        is_shell(name)
            || name.ends_with(b"awk")
            || matches!(*name, b"ssh" | b"find" | b"tr" | b"expr" | b"perl" | b"jq")
    };
    if names.iter().any(is_exempt) {
        return;
    }
    let is_syntax = |(nth, word): &(usize, &&[u8])| match **word {
        [b'$', b'(' | b'A'..=b'Z', ..] => true,
        [b'|' | b'>' | b'<' | b';'] | b"||" | b"&&" | b">>" | b"2>" | b"&>" | b"2>&1" => true,
        [b'>', b'/' | b'{', ..] | [b'2', b'>', b'/', ..] => true,
        _ => {
            *nth == 0 && (word.contains(&b'=') || matches!(**word, b"cd" | b"for" | b"if" | b"exit" | b"export"))
                || memchr::memmem::find(word, b"$PARALLEL_").is_some()
        }
    };
    if let Some((nth, _)) = words.iter().enumerate().find(is_syntax) {
        warn(&format!(
            "there is no shell to interpret {}: use --shell, or put -- before the command if it is meant as text",
            crate::pool::quote::quote(words[nth])
        ));
    }
}
