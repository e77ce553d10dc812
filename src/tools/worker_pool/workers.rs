//! How many jobs run at the same time, which a file may say, and change; and how quickly they follow each other.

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

/// How many jobs run at the same time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Workers {
    Number(Relative),
    /// What this file says at the time.
    File(PathBuf),
}

impl Workers {
    /// `8`, `200%`, `+1`, `-1`, or the name of a file that holds one of them.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match Relative::parse(text) {
            Err(_) if PathBuf::from(text).is_file() => Ok(Self::File(text.into())),
            Err(wrong) => Err(format!("{wrong}, or a file that contains such a value")),
            Ok(number) => Ok(Self::Number(number)),
        }
    }
}

/// A number of jobs, which can depend on the processors of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relative {
    Exactly(usize),
    Percent(usize),
    More(usize),
    Less(usize),
}

impl Relative {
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

    /// Returns the number for a machine with so many processors.
    pub(super) fn on(self, processors: NonZeroUsize) -> NonZeroUsize {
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

/// Reads a number of jobs for this machine.
pub(super) fn number(text: &str) -> Result<NonZeroUsize, String> {
    Relative::parse(text).map(|number| number.on(processors()))
}

/// A file that says how many workers there shall be, and the pool that follows it.
#[derive(Debug)]
pub(super) struct Followed {
    /// The path as the user wrote it.
    name: PathBuf,
    path: PathBuf,
    /// What it said last.
    said: Mutex<String>,
    pub(super) size: Size,
}

impl Followed {
    /// Reads it for the first time; gives the number, too.
    pub(super) fn new(path: &Path) -> Result<(Self, NonZeroUsize), String> {
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned()); // --workdir changes the directory
        let said = read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let workers = number(&said).map_err(|wrong| format!("the value in {} is invalid: {wrong}", path.display()))?;
        Ok((
            Self { name: path.to_owned(), path: absolute, said: Mutex::new(said), size: Size::new(workers.get()) },
            workers,
        ))
    }

    /// Reads it again. While it is gone, or being written, the number stays; and when it makes no sense, which is said once.
    pub(super) fn look(&self) -> Result<(), String> {
        let Ok(now) = read(&self.path) else { return Ok(()) };
        let mut said = self.said.lock().unwrap_or_else(PoisonError::into_inner);
        if now.is_empty() || *said == now {
            return Ok(());
        }
        let workers = number(&now);
        *said = now;
        self.size
            .set(workers.map_err(|wrong| format!("ignored the new value in {}: {wrong}", self.name.display()))?.get());
        Ok(())
    }
}

/// Its beginning, without blanks around it: a number is short.
fn read(path: &Path) -> std::io::Result<String> {
    let mut text = Vec::new();
    files::opening(|| File::open(path))?.take(64).read_to_end(&mut text)?;
    Ok(String::from_utf8_lossy(&text).trim().to_owned())
}

/// How quickly commands follow each other.
#[derive(Debug)]
pub(super) struct Pace {
    /// From the start of one to that of the next.
    delay: Duration,
    last: tokio::sync::Mutex<Option<Instant>>,
}

impl Pace {
    pub(super) fn new(delay: Duration) -> Self {
        Self { delay, last: tokio::sync::Mutex::default() }
    }

    /// Waits until one more may be started.
    pub(super) async fn turn(&self) {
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
    fn a_number_may_go_by_the_processors() {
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
