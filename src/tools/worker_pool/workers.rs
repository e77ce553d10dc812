//! Implements `--workers`, which sets the number of concurrent jobs, and `--delay`, which limits how fast they start.

use std::fs::File;
use std::io::Read;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::defaults::MAX_WORKERS;
use crate::pool::files;
use crate::pool::size::Size;

/// Number of workers for `-j 0`, which means "as many as possible" in `xargs` and GNU parallel.
const MANY: usize = 1024;

/// The value of `--workers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Workers {
    Number(Concurrency),
    /// A file that contains the number of concurrent jobs. The file is read again after each job.
    File(PathBuf),
}

impl Workers {
    /// Parses `8`, `200%`, `+1`, `-1`, or the name of a file that contains such a value.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match Concurrency::parse(text) {
            Err(_) if text == "0" => Ok(Self::Number(Concurrency::Exactly(MANY))),
            Err(_) if PathBuf::from(text).is_file() => Ok(Self::File(text.into())),
            Err(wrong) => Err(format!("{wrong}, or a file that contains such a value")),
            Ok(number) => Ok(Self::Number(number)),
        }
    }
}

/// A number of concurrent jobs, either absolute or relative to the number of processors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Concurrency {
    Exactly(usize),
    Percent(usize),
    More(usize),
    Less(usize),
}

impl Concurrency {
    /// One job for each processor.
    pub(super) const DEFAULT: Self = Self::Percent(100);

    fn parse(text: &str) -> Result<Self, String> {
        let parse =
            |text: &str| text.parse::<usize>().ok().filter(|_| text.starts_with(|first: char| first.is_ascii_digit()));
        let number = match (text.strip_suffix('%'), text.strip_prefix('+'), text.strip_prefix('-')) {
            (Some(percent), ..) => parse(percent).filter(|percent| *percent > 0).map(Self::Percent),
            (_, Some(more), _) => parse(more).map(Self::More),
            (.., Some(less)) => parse(less).map(Self::Less),
            _ => parse(text).filter(|number| *number > 0).map(Self::Exactly),
        };
        number.filter(|number| number.unlimited(processors()) <= MAX_WORKERS).ok_or_else(|| {
            format!("it must be a number from 1 to {MAX_WORKERS}, or a percentage of the processors such as 200%")
        })
    }

    /// Returns the number of jobs for a machine with `processors` processors.
    pub(super) fn resolve(self, processors: NonZeroUsize) -> NonZeroUsize {
        NonZeroUsize::new(self.unlimited(processors).min(MAX_WORKERS)).unwrap_or(NonZeroUsize::MIN)
    }

    const fn unlimited(self, processors: NonZeroUsize) -> usize {
        match self {
            Self::Exactly(number) => number,
            Self::Percent(percent) => processors.get().saturating_mul(percent) / 100,
            Self::More(more) => processors.get().saturating_add(more),
            Self::Less(less) => processors.get().saturating_sub(less),
        }
    }
}

pub(super) fn processors() -> NonZeroUsize {
    available_parallelism().unwrap_or(NonZeroUsize::MIN)
}

/// Parses a number of jobs. Converts a relative value, such as `200%`, using this machine's number of processors.
pub(super) fn number(text: &str) -> Result<NonZeroUsize, String> {
    Concurrency::parse(text).map(|number| number.resolve(processors()))
}

/// The file that sets the number of workers (`--workers FILE`), and the current pool size.
#[derive(Debug)]
pub(super) struct WorkersFile {
    /// The path as the user wrote it.
    name: PathBuf,
    path: PathBuf,
    /// Contents of the file at the last read.
    contents: Mutex<String>,
    pub(super) size: Size,
}

impl WorkersFile {
    /// Reads the file, and also returns the initial number of workers.
    pub(super) fn new(path: &Path) -> Result<(Self, NonZeroUsize), String> {
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned()); // made absolute, because `--workdir` changes the current directory later
        let contents = read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let workers =
            number(&contents).map_err(|wrong| format!("the value in {} is invalid: {wrong}", path.display()))?;
        Ok((
            Self {
                name: path.to_owned(),
                path: absolute,
                contents: Mutex::new(contents),
                size: Size::new(workers.get()),
            },
            workers,
        ))
    }

    /// Reads the file again and resizes the pool. A missing or empty file is ignored. An invalid value is reported only once.
    pub(super) fn reload(&self) -> Result<(), String> {
        let Ok(now) = read(&self.path) else { return Ok(()) };
        let mut previous = self.contents.lock().unwrap_or_else(PoisonError::into_inner);
        if now.is_empty() || *previous == now {
            return Ok(());
        }
        let workers = number(&now);
        *previous = now;
        self.size
            .set(workers.map_err(|wrong| format!("ignored the new value in {}: {wrong}", self.name.display()))?.get());
        Ok(())
    }
}

/// Reads the first 64 bytes of the file, which is enough for a number, and trims whitespace.
fn read(path: &Path) -> std::io::Result<String> {
    let mut text = Vec::new();
    files::opening(|| File::open(path))?.take(64).read_to_end(&mut text)?;
    Ok(String::from_utf8_lossy(&text).trim().to_owned())
}

/// Enforces a minimum delay between the starts of commands.
#[derive(Debug)]
pub(super) struct Throttle {
    delay: Duration,
    last: tokio::sync::Mutex<Option<Instant>>,
}

impl Throttle {
    pub(super) fn new(delay: Duration) -> Self {
        Self { delay, last: tokio::sync::Mutex::default() }
    }

    /// Waits until the next command may start.
    pub(super) async fn wait(&self) {
        let mut last = self.last.lock().await;
        if let Some(last) = *last {
            sleep(self.delay.saturating_sub(last.elapsed())).await;
        }
        *last = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_count_can_be_relative_to_processor_count() {
        let processors = available_parallelism().unwrap().get();
        for (text, workers) in
            [("3", 3), ("100%", processors), ("200%", 2 * processors), ("1%", 1), ("+2", processors + 2), ("-1000", 1)]
        {
            assert_eq!(number(text).map(NonZeroUsize::get), Ok(workers), "{text}");
        }
        for bad in ["", "0", "0%", "%", "+", "-", "--1", "5000", "x", "1.5"] {
            assert!(number(bad).unwrap_err().contains("from 1 to 4096"), "{bad}");
        }
    }
}
