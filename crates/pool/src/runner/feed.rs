//! Turns a list or the blocks of stdin into jobs: numbers each job, and looks it up in the job log.

use std::io::{self, Read};
use std::num::NonZeroUsize;

use netbelt_base::quote;

use super::job::Job;
use crate::blocks::Blocks;
use crate::inputs;
use crate::inputs::{Count, Inputs};
use crate::joblog::Seen;
use crate::list::Input;
use crate::template::Template;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    List(#[from] inputs::Error),
    #[error("cannot read stdin")]
    Stdin(#[from] io::Error),
}

pub struct Feed {
    source: Source,
    /// Number of jobs so far.
    count: u64,
}

enum Source {
    List(Box<List>),
    Blocks(Box<Blocks<Box<dyn Read + Send>>>),
}

struct List {
    inputs: Inputs,
    template: Template,
    seen: Option<Seen>,
    /// The ways to number jobs that agree with the job log so far: 0 is the current one, and 1 and 2 are [`Inputs::older_numbers`]. All
    /// jobs use the first of them, so that no `{#}` is used twice.
    numberings: Vec<usize>,
    has_new_jobs: bool,
}

impl Feed {
    pub fn of_list(inputs: Inputs, template: Template) -> Self {
        // Without values, a logged command fits the job of each numbering.
        let numberings = if template.uses_values() { vec![0, 1, 2] } else { vec![0] };
        let list = List { inputs, template, seen: None, numberings, has_new_jobs: false };
        Self { source: Source::List(Box::new(list)), count: 0 }
    }

    pub fn of_blocks(blocks: Blocks<Box<dyn Read + Send>>) -> Self {
        Self { source: Source::Blocks(Box::new(blocks)), count: 0 }
    }

    fn list(&mut self) -> Option<&mut List> {
        if let Source::List(list) = &mut self.source { Some(list) } else { None }
    }

    /// Sets the commands to skip, and the number of workers that share the last batch.
    pub fn prepare(&mut self, seen: Option<Seen>, workers: NonZeroUsize, warn: &dyn Fn(&str)) {
        if seen.as_ref().is_some_and(Seen::is_torn) {
            warn("the last line of the job log has no newline and may be incomplete, so its job runs again");
        }
        if let Some(list) = self.list() {
            list.seen = seen;
            list.inputs.spread_over(workers.get());
        }
    }

    pub fn counter(&mut self) -> Option<Count> {
        self.list().map(|list| list.inputs.counter())
    }

    /// Returns the number of skipped jobs that had failed.
    pub fn skipped_failed(&mut self) -> u64 {
        self.list().and_then(|list| list.seen.as_ref()).map_or(0, Seen::failed)
    }

    /// Returns the next job, and whether it is skipped because the job log contains it.
    pub fn next(&mut self, warn: &dyn Fn(&str)) -> Option<Result<(Job, bool), Error>> {
        self.count += 1;
        let number = self.count;
        match &mut self.source {
            Source::List(list) => {
                let input = list.inputs.next();
                for warning in &list.inputs.take_warnings() {
                    warn(warning);
                }
                if input.is_none() {
                    list.warn_of_unmatched(warn);
                }
                Some(input?.map(|input| list.job(input, number)).map_err(Error::List))
            }
            Source::Blocks(blocks) => {
                let job = |stdin| (Job { number, input: Input::Values(Vec::new()), run: None, stdin }, false);
                Some(blocks.next()?.map(|block| job(Some(block.into()))).map_err(Error::Stdin))
            }
        }
    }
}

impl List {
    fn job(&mut self, input: Input, count: u64) -> (Job, bool) {
        let [without_blanks, with_blanks] = self.inputs.older_numbers().unwrap_or([count; 2]);
        let numbers = [count, without_blanks.max(count), with_blanks.max(count)];
        if let Input::Values(values) = &input {
            self.choose_numbering(values, numbers);
        }
        let number = numbers[self.numberings[0]];
        let is_logged = match (&input, &mut self.seen) {
            (Input::Values(values), Some(seen)) => {
                has_form(&self.template, &self.inputs, values, number, |command| seen.take(command))
            }
            _ => false,
        };
        self.has_new_jobs |= !is_logged;
        (Job { number, input, run: None, stdin: None }, is_logged)
    }

    /// If the job log has this job under some of its `numbers`, rules out the other numberings.
    fn choose_numbering(&mut self, values: &[Vec<u8>], numbers: [u64; 3]) {
        let Some(seen) = self.seen.as_ref() else { return };
        if numbers == [numbers[0]; 3] {
            return;
        }
        let is_logged = |way: &usize| {
            has_form(&self.template, &self.inputs, values, numbers[*way], |command| seen.contains(command))
        };
        let logged: Vec<_> = self.numberings.iter().copied().filter(is_logged).collect();
        if !logged.is_empty() {
            self.numberings = logged;
        }
    }

    fn warn_of_unmatched(&self, warn: &dyn Fn(&str)) {
        if self.has_new_jobs
            && let Some(unmatched @ 1..) = self.seen.as_ref().map(Seen::unmatched)
        {
            warn(&format!(
                "no job matches {unmatched} of the commands in the job log: if the command, the batches or {{#}} have changed, finished \
                 jobs run again"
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
    has(values) || inputs.untrimmed(values).iter().any(|values| has(values))
}
