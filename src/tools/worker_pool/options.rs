//! Defines the command-line options, and converts them into settings for the pool.

use std::ffi::{OsStr, OsString};
use std::io;
use std::num::NonZeroUsize;
use std::os::fd::OwnedFd;
use std::path::{self, Path, PathBuf};
use std::time::Duration;

use regex::bytes::{Regex, RegexBuilder};
use rustix::fs::{Mode, OFlags};

use crate::cli::Failure;
use crate::cli::args::{duration, duration_or_zero};
use crate::pool::capture::Spill;
use crate::pool::inputs::{Inputs, Shape, Source};
use crate::pool::joblog::{Error as LogError, Joblog, Seen, Skip};
use crate::pool::lines::Separator;
use crate::pool::list::Format;
use crate::pool::process::Limits;
use crate::pool::template::{Error, Places, Template, number_columns};

use super::halt::Halt;
use super::remote::args::RemoteArgs;
use super::remote::hosts::HostOptions;
use super::workers::{Concurrency, Workers};

/// Upper limit for `--queue` and `--window`, in jobs. It is a round number that is small enough for any computer's memory.
const MAX_QUEUE: usize = 1 << 20;

/// Options for running jobs.
#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(super) struct Options {
    /// Number of jobs that run at the same time: N, a percentage of the processors such as 200%, or a file that contains such a
    /// value and is read again after each job [default: one job per processor]
    #[arg(long, short = 'j', visible_short_alias = 'P', value_name = "N|FILE", allow_negative_numbers = true, value_parser = Workers::parse)]
    pub(super) workers: Option<Workers>,
    /// Maximum number of jobs that are read in advance [default: two per worker]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_capacity)]
    pub(super) queue: Option<NonZeroUsize>,
    /// Print results in the order of the input
    #[arg(long, short = 'k')]
    pub(super) keep_order: bool,
    /// Maximum number of jobs that can start before an earlier one has been printed [default: 16 per worker]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_capacity, requires = "keep_order")]
    pub(super) window: Option<NonZeroUsize>,
    /// Minimum time between the starts of two commands
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration_or_zero)]
    pub(super) delay: Duration,
    /// Time limit for each job; after it, the job and all its processes get SIGTERM, then SIGKILL
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Time between SIGTERM and SIGKILL, and time limit for the output of processes that a finished job has left behind
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration_or_zero)]
    grace: Duration,
    /// Number of retries for a job that fails, times out or is lost; only the output of the last attempt is printed
    #[arg(long, value_name = "N", default_value_t = 0)]
    retries: u32,
    /// Number of attempts including the first one, as --retries of GNU parallel counts them; 0 means no limit
    #[arg(long, value_name = "N", conflicts_with = "retries")]
    tries: Option<u32>,
    /// Pause before the first retry; it doubles for each further retry, up to 30s
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = duration_or_zero)]
    pub(super) backoff: Duration,
    /// Effect of a failed job on the others: never (none), soon (no new jobs start) or now (running jobs are also ended).
    /// soon,fail=3 and now,fail=10% take effect only after several failures
    #[arg(long, value_name = "never|soon|now|..", default_value = "never", value_parser = Halt::parse)]
    pub(super) halt: Halt,
    /// End all other jobs as soon as one succeeds, and print only the output of that job
    #[arg(long, conflicts_with = "halt")]
    pub(super) first: bool,
    /// Write a line for each finished job to this new log file, in the format of GNU parallel
    #[arg(long, value_name = "FILE")]
    pub(super) joblog: Option<PathBuf>,
    /// Skip the commands that the job log already contains, and continue the log
    #[arg(long, requires = "joblog")]
    resume: bool,
    /// Like --resume, but run failed commands again
    #[arg(long, requires = "joblog", conflicts_with = "resume")]
    resume_failed: bool,
    /// Read jobs from this file instead of stdin; with several sources, each combination of their lines is a job
    #[arg(long, short = 'a', value_name = "FILE")]
    arg_file: Vec<PathBuf>,
    /// Pass up to N lines to each command; with 0, the command runs for each line but does not get it
    #[arg(long, short = 'n', visible_short_aliases = ['N', 'L'], visible_alias = "max-lines", value_name = "N", value_parser = lines)]
    max_args: Option<usize>,
    /// Split each line at this regular expression into the columns {1}, {2} and so on, without surrounding blanks
    #[arg(long, short = 'C', value_name = "REGEXP")]
    colsep: Option<String>,
    /// Read jobs as CSV with the columns {1}, {2} and so on; --colsep sets another delimiter than the comma
    #[arg(long, conflicts_with = "null")]
    csv: bool,
    /// Take the names of the columns from the first line, for {name} in CMD; columns are separated by tabs by default
    #[arg(long)]
    header: bool,
    /// Run a job for each blank line, too; by default, blank lines are skipped as in xargs
    #[arg(long)]
    keep_blank: bool,
    /// String that stands for the job in CMD, instead of {}
    #[arg(short = 'I', value_name = "REPLACE", value_parser = replace)]
    replace: Option<OsString>,
    /// Print the job and a tab before each line of its output
    #[arg(long, conflicts_with = "json")]
    pub(super) tag: bool,
    /// Print each line immediately, so that the lines of different jobs mix
    #[arg(long, visible_alias = "lb", conflicts_with_all = ["json", "keep_order", "first"])]
    pub(super) line_buffer: bool,
    /// Let jobs read from and print to the terminal, one job at a time unless you also use --workers
    #[arg(long, conflicts_with_all = ["json", "keep_order", "first", "tag", "line_buffer"])]
    pub(super) tty: bool,
    /// Run CMD with sh, where {} is safely quoted. Without CMD, each line is a command
    #[arg(long)]
    shell: bool,
    /// Read jobs that end with a NUL byte instead of a newline, as from find -print0
    #[arg(long, short = '0')]
    null: bool,
    /// Print the commands without running them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Start the jobs in this directory; with -S, it must have the same path on all hosts
    #[arg(long, visible_alias = "wd", value_name = "DIR")]
    workdir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) on_hosts: RemoteArgs,
    /// Run the jobs of another worker-pool, which starts this command through ssh
    #[arg(long, hide = true, exclusive = true)]
    pub(super) remote: bool,
    /// Command and its arguments
    #[arg(value_name = "CMD", trailing_var_arg = true)]
    command: Vec<OsString>,
}

fn parse_capacity(text: &str) -> Result<NonZeroUsize, String> {
    let number = text.parse().ok().filter(|number: &NonZeroUsize| number.get() <= MAX_QUEUE);
    number.ok_or_else(|| format!("it must be a number from 1 to {MAX_QUEUE}"))
}

fn lines(text: &str) -> Result<usize, String> {
    text.parse().map_err(|_| format!("'{text}' is not a number of lines"))
}

/// Parses the placeholder string of `-I`.
fn replace(text: &str) -> Result<OsString, String> {
    if text.is_empty() { Err("it must not be empty".to_owned()) } else { Ok(text.into()) }
}

/// The command template, and the inputs from which the jobs are built.
pub(super) struct Plan {
    pub(super) template: Template,
    pub(super) inputs: Inputs,
    pub(super) reads_stdin: bool,
    /// True if a job can have several input values, such as the columns of a line.
    pub(super) has_multiple_values: bool,
    /// Hint to print if there are no jobs.
    pub(super) no_jobs_hint: Option<String>,
}

impl Options {
    /// Parses the command template, and opens the sources of jobs.
    pub(super) fn plan(&self) -> Result<Plan, Failure> {
        let behind_dashes = self.is_behind_dashes();
        let separator = self.command.iter().position(|word| is_separator(word));
        let (command, behind) = self.command.split_at(match separator {
            Some(at) if !behind_dashes => at,
            Some(_) | None => self.command.len(),
        });
        let mut sources: Vec<_> = self.arg_file.iter().cloned().map(Source::File).collect();
        sources.extend(parse_sources(behind)?);
        let lines = self.max_args.unwrap_or(1);
        let (columns, csv) = self.columns()?;
        let has_columns = columns.is_some() || csv.is_some();
        let numbered = match (has_columns, sources.is_empty() && self.max_args.is_none()) {
            (true, _) => usize::MAX,
            (false, true) => 0,
            (false, false) => sources.len().max(1).saturating_mul(lines),
        };
        let places = Places { job: self.replace.clone().unwrap_or_else(|| "{}".into()), numbered };
        // Validate the command before opening the input, because reading the input's header line can block.
        let mut template = self.template(command, &places)?;

        // With `-n 0`, the command runs once per line and ignores the line's content, so blank lines are not skipped.
        let format = Format { skips_blank: !self.keep_blank && lines > 0, csv, has_header: self.header };
        let inputs = Inputs::open_as(&sources, Shape { separator: self.separator(), lines, columns }, format);
        let inputs = inputs.map_err(|error| Failure::local(error.to_string()))?;
        if !inputs.names().is_empty() {
            template = self.template(&self.with_columns(command, inputs.names())?, &places)?;
        }
        let reads_stdin = sources.is_empty() || sources.iter().any(Source::is_stdin);
        let hint = no_jobs_hint(behind_dashes && separator.is_some(), &sources);
        let has_multiple_values = sources.len() > 1 || lines != 1 || has_columns;
        Ok(Plan { template, inputs, reads_stdin, has_multiple_values, no_jobs_hint: hint })
    }

    /// Opens the list of `submit`, which has one source and no command.
    #[cfg(feature = "nats")]
    pub(super) fn queue_inputs(&self) -> Result<Inputs, Failure> {
        if let Some(word) = self.command.first().filter(|word| !is_separator(word)) {
            return Err(Failure::usage(format!(
                "submit takes no command, but got {}. Give the command to worker-pool work, and the jobs on stdin or after :::",
                word.display()
            )));
        }
        if let Some(word) = self.command.iter().find(|word| word.as_encoded_bytes().starts_with(b"--")) {
            return Err(Failure::usage(format!(
                "{} would become a job. Put options before :::, or pass the jobs on stdin",
                word.display()
            )));
        }
        let mut sources: Vec<_> = self.arg_file.iter().cloned().map(Source::File).collect();
        sources.extend(parse_sources(&self.command)?);
        if sources.len() > 1 {
            return Err(Failure::usage(
                "submit takes one list. Put the values of a job into one line, and split it with work --colsep",
            ));
        }
        let format = Format { skips_blank: !self.keep_blank, ..Format::default() };
        let inputs = Inputs::open_as(&sources, Shape { separator: self.separator(), lines: 1, columns: None }, format);
        inputs.map_err(|error| Failure::local(error.to_string()))
    }

    /// Returns the command of `work`, and the pattern of `--colsep`. Fails if a job could choose the program.
    #[cfg(feature = "nats")]
    pub(super) fn queue_template(&self) -> Result<(Template, Option<Regex>), Failure> {
        if self.command.is_empty() {
            return Err(Failure::usage(
                "work needs a command, because a queue carries only data. Write worker-pool work URL -- CMD {}",
            ));
        }
        let (columns, _) = self.columns()?;
        let numbered = if columns.is_some() { usize::MAX } else { 0 };
        let places = Places { job: self.replace.clone().unwrap_or_else(|| "{}".into()), numbered };
        let template = self.template(&self.command, &places)?;
        if template.lets_job_choose_program() {
            return Err(Failure::usage(
                "a job from a queue must not choose the program. Name a program, and pass {} as its argument",
            ));
        }
        if !self.is_behind_dashes() && self.command.iter().any(|word| is_separator(word)) {
            return Err(Failure::usage("work takes its jobs from the queue. Pass ::: to worker-pool submit"));
        }
        Ok((template, columns))
    }

    /// Returns the program of the command, unless a shell runs the command.
    #[cfg(feature = "nats")]
    pub(super) fn program(&self) -> Option<&OsStr> {
        self.command.first().filter(|_| !self.shell).map(OsString::as_os_str)
    }

    /// Returns how to split a line into columns: by a delimiter byte with `--csv`, and by an optional pattern without `--csv`.
    fn columns(&self) -> Result<(Option<Regex>, Option<u8>), Failure> {
        if self.csv {
            return match self.colsep.as_deref().unwrap_or(",").as_bytes() {
                br"\t" => Ok((None, Some(b'\t'))),
                [delimiter] | [b'\\', delimiter @ (b'|' | b'.')] if !b"\"\n".contains(delimiter) => {
                    Ok((None, Some(*delimiter)))
                }
                _ => Err(Failure::usage(r"with --csv, --colsep must be one character, such as ';' or '\t'")),
            };
        }
        // Disable Unicode, because the lines need not be UTF-8.
        let regex = |colsep| RegexBuilder::new(colsep).unicode(false).build();
        let columns = self.colsep.as_deref().or(self.header.then_some("\t")).map(regex).transpose();
        Ok((columns.map_err(|error| Failure::usage(format!("--colsep: {error}")))?, None))
    }

    /// Replaces the column names in `command` with column numbers.
    fn with_columns(&self, command: &[OsString], names: &[Vec<u8>]) -> Result<Vec<OsString>, Failure> {
        let numbered = command.iter().map(|word| number_columns(word, names, self.shell));
        numbered.collect::<Result<_, _>>().map_err(|unknown| {
            let known: Vec<_> = names.iter().map(|name| format!("{{{}}}", String::from_utf8_lossy(name))).collect();
            Failure::usage(format!(
                "the header has no column {{{unknown}}}, only {}: check the name, --csv and --colsep, or write {{ {unknown} }} for text",
                known.join(" ")
            ))
        })
    }

    fn template(&self, command: &[OsString], places: &Places) -> Result<Template, Failure> {
        let template = if self.shell { Template::script(command, places) } else { Template::words(command, places) };
        template.map_err(|error| match error {
            Error::NoCommand => Failure::usage(
                "there is no command: add one, as in ls | worker-pool -- wc -l, or use --shell to run each line as a \
                 command",
            ),
            error => Failure::usage(error.to_string()),
        })
    }

    /// Returns the number of attempts after the first one.
    pub(super) fn retries(&self) -> u32 {
        self.tries.map_or(self.retries, |tries| tries.checked_sub(1).unwrap_or(u32::MAX))
    }

    pub(super) const fn limits(&self, spill: Spill) -> Limits {
        Limits { timeout: self.timeout, grace: self.grace, spill }
    }

    /// Returns the options for remote execution, or `None` without `-S`.
    pub(super) fn host_options(&self) -> Result<Option<HostOptions>, Failure> {
        let jobs = match self.workers {
            _ if !self.on_hosts.is_used() => return Ok(None),
            Some(Workers::File(_)) => return Err(Failure::usage("-j FILE does not work with -S: use a number")),
            Some(Workers::Number(number)) => number,
            None => Concurrency::DEFAULT,
        };
        let workdir = self
            .workdir
            .as_deref()
            .map(|dir| path::absolute(dir).map_err(|error| no_workdir(dir, &error)))
            .transpose()?;
        self.on_hosts.host_options(jobs, self.line_buffer, workdir, self.limits(Spill::Unnamed)).map(Some)
    }

    /// Opens the `--workdir` directory, unless all jobs run on remote hosts.
    pub(super) fn open_workdir(&self) -> Result<Option<OwnedFd>, Failure> {
        let is_local = self.on_hosts.has_local_jobs()?;
        let dir = self.workdir.as_deref().filter(|_| is_local);
        let open = |dir: &Path| rustix::fs::open(dir, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        dir.map(|dir| open(dir).map_err(|error| no_workdir(dir, &error.into()))).transpose()
    }

    /// Returns true if `--` precedes the command on the command line. Separators such as `:::` are then ordinary arguments.
    fn is_behind_dashes(&self) -> bool {
        let before = crate::cli::arguments().len().checked_sub(self.command.len() + 1);
        before.and_then(|before| crate::cli::arguments().nth(before)).is_some_and(|word| word == "--")
    }

    pub(super) const fn separator(&self) -> Separator {
        if self.null { Separator::Nul } else { Separator::Newline }
    }

    /// Returns which commands from the job log to skip, or `None` without `--resume` and `--resume-failed`.
    pub(super) const fn skip(&self) -> Option<Skip> {
        match (self.resume, self.resume_failed) {
            (true, _) => Some(Skip::Finished),
            (_, true) => Some(Skip::Succeeded),
            (false, false) => None,
        }
    }

    pub(super) fn open_joblog(&self) -> Result<(Option<Joblog>, Option<Seen>), Failure> {
        let Some(path) = &self.joblog else { return Ok((None, None)) };
        let opened = match self.skip() {
            None => Joblog::create(path).map(|log| (Some(log), None)),
            Some(skip) => Joblog::resume(path, skip).map(|(log, seen)| (Some(log), Some(seen))),
        };
        opened.map_err(|error| match error {
            LogError::Exists { .. } | LogError::NoFile { .. } => Failure::usage(error.to_string()),
            LogError::Io { .. } | LogError::InUse { .. } | LogError::Format { .. } => Failure::local(error.to_string()),
        })
    }
}

fn no_workdir(dir: &Path, error: &io::Error) -> Failure {
    Failure::local(format!("--workdir {}: {error}", dir.display()))
}

/// Returns a hint to print if there are no jobs and a misused `:::` is the likely cause.
fn no_jobs_hint(has_separator_in_command: bool, sources: &[Source]) -> Option<String> {
    if has_separator_in_command {
        return Some(
            "after --, the word ::: belongs to the command: to pass jobs, write worker-pool CMD ::: a b c".to_owned(),
        );
    }
    let is_empty = sources.iter().any(|source| matches!(source, Source::Words(words) if words.is_empty()));
    is_empty.then(|| "there are no jobs, because nothing follows :::".to_owned())
}

/// Returns true if `word` is one of GNU parallel's separators between the command and its jobs.
fn is_separator(word: &OsStr) -> bool {
    [":::", "::::", ":::+", "::::+"].iter().any(|separator| word == *separator)
}

/// Parses the job sources that follow the command. `:::` introduces values, and `::::` introduces files.
fn parse_sources(words: &[OsString]) -> Result<Vec<Source>, Failure> {
    if words.last().is_some_and(|word| word == "::::") {
        return Err(Failure::usage(
            "no file follows ::::, which reads jobs from files (to pass jobs as words, use :::)",
        ));
    }
    let (mut sources, mut are_files) = (Vec::new(), false);
    for word in words {
        match word.to_str() {
            Some(":::") => {
                are_files = false;
                sources.push(Source::Words(Vec::new()));
            }
            Some("::::") => are_files = true,
            Some(":::+" | "::::+") => {
                let word = word.display();
                return Err(Failure::usage(format!(
                    "{word} is not supported: put the values of each job into one line, and split it with --colsep"
                )));
            }
            _ if are_files => sources.push(Source::File(word.into())),
            _ => match sources.last_mut() {
                Some(Source::Words(words)) => words.push(word.clone()),
                Some(Source::Stdin | Source::File(_)) | None => unreachable!("a word follows its separator"),
            },
        }
    }
    Ok(sources)
}
