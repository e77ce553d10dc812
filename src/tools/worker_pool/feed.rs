//! Turns a list or the blocks of `--pipe` into jobs: checks each job, numbers it, and skips it if the job log contains it.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Stdin;
use std::mem;
use std::num::NonZeroUsize;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::command::stdio::Blocking;
use crate::pool::blocks::Blocks;
use crate::pool::inputs::{Count, Input, Inputs};
use crate::pool::joblog::Seen;
use crate::pool::shell::Bashism;
use crate::pool::template::Template;
use crate::pool::{files, quote};

use super::job::Job;
use super::shell_check::ShellCheck;
use super::text::shorten;

/// Maximum number of values that are checked before the first job starts. Later ones are checked when they are read.
const MAX_PREVIEW: usize = 1_000_000;

pub(super) struct Feed {
    source: Source,
    /// Number of jobs so far.
    count: u64,
}

enum Source {
    List(Box<List>),
    Blocks(Blocks<Blocking<Stdin>>),
}

struct List {
    inputs: Inputs,
    rules: Rules,
    seen: Option<Seen>,
    /// The ways to number jobs that agree with the job log so far: 0 is the current one, and 1 and 2 are [`Inputs::older_numbers`]. All
    /// jobs use the first of them, so that no `{#}` is used twice.
    numberings: Vec<usize>,
    has_new_jobs: bool,
    has_warned_of_missing_value: bool,
    has_warned_of_empty_value: bool,
}

/// The conditions that the jobs of a list must meet.
pub(super) struct Rules {
    pub(super) template: Template,
    /// The name of `--results`, if it has placeholders.
    pub(super) name: Option<Template>,
    /// Hashes of the first [`MAX_PREVIEW`] names that `name` has given.
    pub(super) used_names: BTreeSet<[u8; 16]>,
    /// Set if each job is a script for `sh`.
    pub(super) scripts: Option<ShellCheck>,
    /// The command, if the list has columns and `--header` is not set.
    pub(super) headless_command: Option<OsString>,
    pub(super) has_columns: bool,
    /// Whether to warn about a value that ends with a carriage return. Set to false after the first warning.
    pub(super) warns_of_returns: bool,
    /// Likewise for a backslash, if the script passes a value to the `echo` of `sh`.
    pub(super) warns_of_backslashes: bool,
}

pub(super) enum Next {
    Run(Job),
    Skip,
}

impl Feed {
    /// Fails if the list can be read twice, and one of its jobs breaks the rules.
    pub(super) fn of_list(inputs: Inputs, mut rules: Rules, warn: &dyn Fn(&str)) -> Result<Self, String> {
        let can_fail =
            rules.has_columns || rules.scripts.is_some() || rules.name.is_some() || rules.template.can_refuse();
        let mut checked = 0;
        for (number, input) in (1..).zip(inputs.preview().filter(|_| can_fail).into_iter().flatten()) {
            if let Input::Values(values) = input.map_err(|error| error.to_string())? {
                rules.check(&values, number, warn)?;
                checked += values.len().max(1);
            }
            if checked >= MAX_PREVIEW {
                break;
            }
        }
        rules.used_names.clear();
        // Without values, a logged command fits the job of each numbering.
        let numberings = if rules.template.uses_values() { vec![0, 1, 2] } else { vec![0] };
        let list = List {
            inputs,
            rules,
            seen: None,
            numberings,
            has_new_jobs: false,
            has_warned_of_missing_value: false,
            has_warned_of_empty_value: false,
        };
        Ok(Self { source: Source::List(Box::new(list)), count: 0 })
    }

    pub(super) const fn of_blocks(blocks: Blocks<Blocking<Stdin>>) -> Self {
        Self { source: Source::Blocks(blocks), count: 0 }
    }

    fn list(&mut self) -> Option<&mut List> {
        if let Source::List(list) = &mut self.source { Some(list) } else { None }
    }

    /// Sets the commands to skip.
    pub(super) fn resume(&mut self, seen: Option<Seen>, warn: &dyn Fn(&str)) {
        if seen.as_ref().is_some_and(Seen::is_torn) {
            warn("the last line of the job log has no newline and may be incomplete, so its job runs again");
        }
        if let Some(list) = self.list() {
            list.seen = seen;
        }
    }

    pub(super) fn spread_over(&mut self, workers: NonZeroUsize) {
        if let Some(list) = self.list() {
            list.inputs.spread_over(workers.get());
        }
    }

    pub(super) fn counter(&mut self) -> Option<Count> {
        self.list().map(|list| list.inputs.counter())
    }

    /// Returns the number of skipped jobs that had failed.
    pub(super) fn skipped_failed(&mut self) -> u64 {
        self.list().and_then(|list| list.seen.as_ref()).map_or(0, Seen::failed)
    }

    /// Returns the next job, or the reason why no further job may run.
    pub(super) fn next(&mut self, warn: &dyn Fn(&str)) -> Option<Result<Next, String>> {
        self.count += 1;
        let number = self.count;
        match &mut self.source {
            Source::List(list) => {
                let input = list.inputs.next();
                list.inputs.take_warnings().iter().for_each(|warning| warn(warning));
                if input.is_none() {
                    list.warn_of_unmatched(warn);
                }
                Some(input?.map_err(|error| error.to_string()).and_then(|input| list.job(input, number, warn)))
            }
            Source::Blocks(blocks) => {
                let job = |block: Vec<u8>| Job {
                    number,
                    input: Input::Values(Vec::new()),
                    run: None,
                    stdin: Some(block.into()),
                };
                Some(blocks.next()?.map(job).map(Next::Run).map_err(|error| format!("cannot read stdin: {error}")))
            }
        }
    }
}

impl List {
    fn job(&mut self, input: Input, count: u64, warn: &dyn Fn(&str)) -> Result<Next, String> {
        let [without_blanks, with_blanks] = self.inputs.older_numbers().unwrap_or([count; 2]);
        let numbers = [count, without_blanks.max(count), with_blanks.max(count)];
        if let Input::Values(values) = &input {
            self.choose_numbering(values, numbers);
        }
        let number = numbers[self.numberings[0]];
        if let Input::Values(values) = &input {
            self.rules.check(values, number, warn)?;
            if let Some(seen) = &mut self.seen
                && has_form(&self.rules.template, &self.inputs, values, number, |command| seen.take(command))
            {
                return Ok(Next::Skip);
            }
            self.warn_of_values(values, number, warn);
        }
        self.has_new_jobs = true;
        Ok(Next::Run(Job { number, input, run: None, stdin: None }))
    }

    /// If the job log has this job under some of its `numbers`, rules out the other numberings.
    fn choose_numbering(&mut self, values: &[Vec<u8>], numbers: [u64; 3]) {
        let Some(seen) = self.seen.as_ref().filter(|_| numbers != [numbers[0]; 3]) else { return };
        let is_logged = |way: &usize| {
            has_form(&self.rules.template, &self.inputs, values, numbers[*way], |command| seen.contains(command))
        };
        let logged: Vec<_> = self.numberings.iter().copied().filter(is_logged).collect();
        if !logged.is_empty() {
            self.numberings = logged;
        }
    }

    fn warn_of_unmatched(&self, warn: &dyn Fn(&str)) {
        if let Some(unmatched @ 1..) = self.seen.as_ref().filter(|_| self.has_new_jobs).map(Seen::unmatched) {
            warn(&format!(
                "no job matches {unmatched} of the commands in the job log: if the command, the batches or {{#}} have changed, finished \
                 jobs run again"
            ));
        }
    }

    fn warn_of_values(&mut self, values: &[Vec<u8>], number: u64, warn: &dyn Fn(&str)) {
        if let Some(missing) = self.rules.template.missing_value(values)
            && !mem::replace(&mut self.has_warned_of_missing_value, true)
        {
            warn(&format!("job {number} has no value for {{{missing}}}, so this argument is left out"));
        }
        if self.rules.warns_of_backslashes && values.iter().any(|value| value.contains(&b'\\')) {
            self.rules.warns_of_backslashes = false;
            // An `echo` without `-e` always interprets backslashes.
            if !files::opening(|| Bashism::EchoEscapes.works_in_sh()) {
                warn(&format!(
                    r"job {number} has a backslash, which the echo of sh interprets: use printf '%s\n', or --shell=bash"
                ));
            }
        }
        if self.rules.warns_of_returns && values.iter().any(|value| value.ends_with(b"\r")) {
            self.rules.warns_of_returns = false;
            warn(&format!(
                "job {number} ends with a carriage return, which the command gets, too (remove them with tr -d '\\r')"
            ));
        }
        if let Some(column) = self.rules.template.empty_value(values).filter(|_| self.rules.has_columns)
            && !mem::replace(&mut self.has_warned_of_empty_value, true)
        {
            warn(&format!(
                "job {number} ({}) has an empty column {column}, which the command uses",
                shorten(&values.join(&b' '))
            ));
        }
    }
}

/// Returns true if `accepts` is true for the job's command, as any release of `worker-pool` or GNU parallel has logged it.
fn has_form(
    template: &Template,
    inputs: &Inputs,
    values: &[Vec<u8>],
    number: u64,
    mut accepts: impl FnMut(&str) -> bool,
) -> bool {
    let mut has = |values: &[Vec<u8>]| {
        template.identities(values, number).any(|command| accepts(&quote::line(&command)))
            || template.inlined(values, number).is_some_and(|script| accepts(&script))
    };
    has(values) || inputs.untrimmed(values).is_some_and(|values| has(&values))
}

impl Rules {
    fn check(&mut self, values: &[Vec<u8>], number: u64, warn: &dyn Fn(&str)) -> Result<(), String> {
        let refused = |why: String| format!("job {number} ({}): {why}", shorten(&values.join(&b' ')));
        if let Some(command) = self.headless_command.take() {
            let is_named = |value: &&Vec<u8>| {
                value.iter().any(u8::is_ascii_alphabetic)
                    && memchr::memmem::find(command.as_bytes(), &[b"{", &value[..], b"}"].concat()).is_some()
            };
            if let Some(name) = values.iter().find(is_named) {
                let name = String::from_utf8_lossy(name);
                return Err(refused(format!(
                    "the command has {{{name}}}, so this line seems to be a header: add --header"
                )));
            }
        }
        for template in self.name.iter().chain([&self.template]).filter(|template| template.can_refuse()) {
            template.check(values).map_err(|refusal| refused(refusal.to_string()))?;
        }
        if let Some(Ok(words)) = self.name.as_ref().map(|name| name.identity(values, number)) {
            let name: PathBuf = Path::new(&words.join(" ".as_ref())).components().collect();
            let mut hash = [0; 16];
            hash.copy_from_slice(&blake3::hash(name.as_os_str().as_bytes()).as_bytes()[..16]);
            if self.used_names.contains(&hash) {
                let name = name.display();
                return Err(refused(format!(
                    "--results would overwrite {name} of an earlier job: add {{#}} to the name"
                )));
            }
            self.used_names.extend((self.used_names.len() < MAX_PREVIEW).then_some(hash));
        }
        self.scripts.as_mut().map_or(Ok(()), |scripts| scripts.check(&values.join(&b' '), warn).map_err(refused))
    }
}
