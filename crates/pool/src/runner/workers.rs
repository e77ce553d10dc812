//! The number of concurrent jobs, and the file that changes it while they run.

use std::fs::File;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::thread::available_parallelism;

use netbelt_base::files;
use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::MAX_WORKERS;

use crate::size::Size;

/// Maximum size of a file with the number of workers.
const MAX_FILE_BYTES: usize = 4096;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("it must be a number from 1 to {MAX_WORKERS}, or a percentage of the processors such as 200%")]
pub struct InvalidNumber;

#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot read {}", .0.display())]
    Read(PathBuf, #[source] io::Error),
    #[error("the value in {} is invalid", .0.display())]
    Invalid(PathBuf, #[source] InvalidNumber),
}

/// A number of concurrent jobs, either absolute or relative to the number of processors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concurrency {
    Exactly(usize),
    Percent(usize),
    More(usize),
    Less(usize),
}

impl Concurrency {
    /// One job for each processor.
    pub const DEFAULT: Self = Self::Percent(100);

    pub fn parse(text: &str) -> Result<Self, InvalidNumber> {
        let parse = |text: &str| if text.starts_with('+') { None } else { text.parse::<usize>().ok() };
        let number = match (text.strip_suffix('%'), text.strip_prefix('+'), text.strip_prefix('-')) {
            (Some(percent), ..) => parse(percent).filter(|percent| *percent > 0).map(Self::Percent),
            (_, Some(more), _) => parse(more).map(Self::More),
            (.., Some(less)) => parse(less).map(Self::Less),
            _ => parse(text).filter(|number| *number > 0).map(Self::Exactly),
        };
        number.filter(|number| number.unlimited(processors()) <= MAX_WORKERS).ok_or(InvalidNumber)
    }

    /// Returns the number of jobs for a machine with `processors` processors.
    pub fn resolve(self, processors: NonZeroUsize) -> NonZeroUsize {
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

pub fn processors() -> NonZeroUsize {
    available_parallelism().unwrap_or(NonZeroUsize::MIN)
}

/// Parses a number of jobs. Converts a relative value, such as `200%`, using this machine's number of processors.
pub fn number(text: &str) -> Result<NonZeroUsize, InvalidNumber> {
    Concurrency::parse(text).map(|number| number.resolve(processors()))
}

/// The file that sets the number of workers, and the current pool size.
#[derive(Debug)]
pub struct WorkersFile {
    /// The path as the user wrote it.
    name: PathBuf,
    path: PathBuf,
    /// Contents of the file at the last read.
    contents: Mutex<String>,
    pub size: Size,
}

impl WorkersFile {
    /// Reads the file, and also returns the initial number of workers.
    pub fn new(name: &Path) -> Result<(Self, NonZeroUsize), FileError> {
        let path = std::path::absolute(name).unwrap_or_else(|_| name.to_owned()); // the current directory can change later
        let contents = read(name).map_err(|error| FileError::Read(name.to_owned(), error))?;
        let workers = number(&contents).map_err(|error| FileError::Invalid(name.to_owned(), error))?;
        Ok((
            Self { name: name.to_owned(), path, contents: Mutex::new(contents), size: Size::new(workers.get()) },
            workers,
        ))
    }

    /// Reads the file again and resizes the pool. A missing or empty file is ignored. An invalid value is reported only once.
    pub(crate) fn reload(&self, notify: impl Fn(&str)) {
        let Ok(now) = read(&self.path) else { return };
        let mut previous = self.contents.lock();
        if now.is_empty() || *previous == now {
            return;
        }
        *previous = now;
        match number(&previous) {
            Ok(workers) => self.size.set(workers.get()),
            Err(wrong) => notify(&format!("ignored the new value in {}: {wrong}", self.name.display())),
        }
    }
}

fn read(path: &Path) -> io::Result<String> {
    let text = netbelt_base::text::read(files::opening(|| File::open(path))?, MAX_FILE_BYTES)?;
    Ok(String::from_utf8_lossy(&text).trim().to_owned())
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
            assert!(number(bad).unwrap_err().to_string().contains("from 1 to 4096"), "{bad}");
        }
    }
}
