//! Shows the user's own command line with the options that cure a refusal.

use std::error::Error;
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use clap::Parser;
use netbelt_base::quote;
use netbelt_cli::{Failure, Tool};
use netbelt_pool::cure::{Curable, Cure};
use netbelt_pool::inputs;
use netbelt_pool::refusal::Refusal;
use netbelt_pool::runner::feed;

use super::Args;
use super::options::Options;

/// A longer command line, such as one with `::: *.png`, would hide the message.
const MAX_SHOWN_BYTES: usize = 2048;

/// The command line of this process, split where a further option belongs.
pub(super) struct CommandLine {
    options: Vec<OsString>,
    command: Vec<OsString>,
    /// The file of `-a`, unless it is stdin.
    list: Option<OsString>,
}

impl CommandLine {
    pub(super) fn of(options: &Options) -> Self {
        let mut words: Vec<_> = netbelt_cli::arguments().collect();
        let command = words.split_off(words.len() - options.command.len() - usize::from(options.is_behind_dashes()));
        let list = options.arg_file.first().filter(|file| *file != Path::new("-")).map(OsString::from);
        Self { options: words, command, list }
    }

    /// Returns a line for each cure that fits the other options. Each line begins with a newline.
    pub(super) fn advise(&self, cures: &[Cure]) -> String {
        let mut lines = String::new();
        for cure in cures {
            let added: Vec<_> = cure.options.iter().map(OsString::from).collect();
            let mut words = [&self.options[..], &added, &self.command].concat();
            if !is_valid(&words) {
                continue;
            }
            let mut filter = cure.filter.map_or_default(|filter| format!("{filter} | "));
            // With `-a FILE`, the pool would ignore the filter's output.
            if let (Some(program), Some(list)) = (cure.filter, &self.list) {
                let Some(piped) = with_list_on_stdin(&words, list.as_bytes()) else { continue };
                words = piped;
                filter = format!("{program} <{} | ", quote::line(std::slice::from_ref(list)));
            }
            let command = shown(&words).unwrap_or_else(|| format!("worker-pool {} ...", quote::line(&added)));
            lines.push_str(&format!("\n  {}: {filter}{command}", cure.purpose));
        }
        lines
    }

    /// Appends the cures of `failure` to its message.
    pub(super) fn explain(&self, failure: Failure) -> Failure {
        let cures = failure.error.chain().find_map(cures_of).unwrap_or_default();
        failure.remedy(self.advise(&cures))
    }
}

/// Returns the command line with `ours` in place of the unknown option `theirs`.
pub(super) fn with_option_replaced(theirs: &str, ours: &str) -> Option<String> {
    let mut words: Vec<_> = netbelt_cli::arguments().collect();
    *words.iter_mut().find(|word| *word == theirs)? = ours.into();
    if is_valid(&words) { shown(&words) } else { None }
}

/// Returns `words` with `-` in place of `list`, the file of `-a`. The parser decides which word that is, because `-a` has many spellings.
fn with_list_on_stdin(words: &[OsString], list: &[u8]) -> Option<Vec<OsString>> {
    words.iter().enumerate().find_map(|(at, word)| {
        let option = word.as_bytes().strip_suffix(list)?;
        let mut changed = words.to_vec();
        changed[at] = OsString::from_vec([option, b"-"].concat());
        let args = Args::try_parse_from(Args::complete(changed.clone())).ok()?;
        (args.options.arg_file == [Path::new("-")]).then_some(changed)
    })
}

/// Returns true if `words` run a list of jobs. A command line for a queue is never shown, because its URL can contain a password.
fn is_valid(words: &[OsString]) -> bool {
    Args::try_parse_from(Args::complete(words.to_vec())).is_ok_and(|args| args.other.is_none())
}

/// Quotes `words`, and names the program as the user did, such as `netbelt worker-pool`.
fn shown(words: &[OsString]) -> Option<String> {
    let mut all: Vec<_> = std::env::args_os().take(1).collect();
    if std::env::args_os().len() > netbelt_cli::arguments().len() {
        all.push(Args::NAME.into());
    }
    all.extend_from_slice(&words[1..]);
    let line = quote::line(&all);
    (line.len() <= MAX_SHOWN_BYTES).then_some(line)
}

fn cures_of(error: &(dyn Error + 'static)) -> Option<Vec<Cure>> {
    if let Some(curable) = error.downcast_ref::<Curable>() {
        return Some(curable.cures.clone());
    }
    if let Some(refusal) = error.downcast_ref::<Refusal>() {
        return Some(refusal.cures());
    }
    let of_list = match error.downcast_ref() {
        Some(feed::Error::List(error)) => error,
        Some(feed::Error::Stdin(_)) | None => error.downcast_ref()?,
    };
    let inputs::Error::Read { error, .. } = of_list else { return None };
    cures_of(error.get_ref()?)
}
