//! Captures a command's output in memory, or in a temporary file if it is long. Can also forward the output line by line.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use memchr::memrchr;
use tempfile::NamedTempFile;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;

use super::files;
use netbelt_protocols::defaults::MAX_OUTPUT_MEMORY;

/// Kind of temporary file for output that exceeds the memory limit. The file is in `$TMPDIR` and holds the whole stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spill {
    /// An anonymous file, which is deleted when it is closed.
    Unnamed,
    /// A named file, which the caller can keep.
    Named,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read its output: {0}")]
    Read(io::Error),
    /// Writing the temporary file failed, for example because the disk is full or the directory is missing.
    #[error("cannot write its output to {}: {error} (set TMPDIR to a directory with free space)", dir.display())]
    Spill { dir: PathBuf, error: io::Error },
}

/// Destination for the output lines of a running command.
#[derive(Clone, Debug)]
pub struct Live {
    /// The input line of the job, which can be printed as a prefix of each output line.
    pub job: Arc<[u8]>,
    pub to: mpsc::Sender<Lines>,
}

/// Complete lines of a command's output, or a part of a line that is longer than [`MAX_OUTPUT_MEMORY`].
#[derive(Debug)]
pub struct Lines {
    pub job: Arc<[u8]>,
    pub is_stderr: bool,
    pub text: Vec<u8>,
}

/// The captured stdout or stderr of a command. If output is forwarded line by line, only the incomplete last line is kept here.
#[derive(Debug)]
pub struct Capture {
    live: Option<(Live, bool)>,
    spill: Spill,
    head: Vec<u8>,
    file: Option<Spilled>,
    bytes: u64,
}

/// A temporary file that holds a whole output stream.
#[derive(Debug)]
pub enum Spilled {
    Unnamed(File),
    /// A named file, which is deleted on drop unless the caller keeps it.
    Named(NamedTempFile),
}

/// The capacity of a Linux pipe, so that one read empties the pipe.
const CHUNK: usize = 64 << 10;

impl Capture {
    pub const fn new(spill: Spill) -> Self {
        Self { live: None, spill, head: Vec::new(), file: None, bytes: 0 }
    }

    /// Creates a `Capture` that forwards each complete line to `live`.
    pub fn live(live: Live, is_stderr: bool) -> Self {
        Self { live: Some((live, is_stderr)), ..Self::new(Spill::Unnamed) }
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the start of the output, up to [`MAX_OUTPUT_MEMORY`] bytes.
    pub fn head(&self) -> &[u8] {
        &self.head
    }

    /// Returns the file with the whole output, or `None` if the output fits into memory.
    pub fn into_file(self) -> Option<Spilled> {
        self.file
    }

    /// Returns the file with the whole output, or `None` if the output fits into memory.
    pub const fn file(&self) -> Option<&Spilled> {
        self.file.as_ref()
    }

    /// Moves the output to its temporary file, even if it fits into memory. A named file is then not deleted on drop.
    pub fn keep_in_file(&mut self) -> Result<(), Error> {
        self.spill(&[])?;
        if let Some(Spilled::Named(file)) = &mut self.file {
            file.disable_cleanup(true);
        }
        Ok(())
    }

    /// Captures output until the pipe closes. Cancel-safe.
    pub async fn fill(&mut self, pipe: &mut pipe::Receiver) -> Result<(), Error> {
        if let Some((live, is_stderr)) = self.live.clone() {
            return self.forward_lines(pipe, &live, is_stderr).await;
        }
        while self.file.is_none() {
            let free = MAX_OUTPUT_MEMORY - self.head.len();
            if free == 0 {
                let mut one_more = [0];
                if pipe.read(&mut one_more).await.map_err(Error::Read)? == 0 {
                    return Ok(());
                }
                self.spill(&one_more)?;
                break;
            }
            self.head.reserve(free.min(CHUNK / 8).max(self.head.len().min(free)));
            let length = (&mut *pipe).take(free as u64).read_buf(&mut self.head).await.map_err(Error::Read)?;
            self.bytes += length as u64;
            if length == 0 {
                return Ok(());
            }
        }
        let mut chunk = vec![0; CHUNK];
        loop {
            match pipe.read(&mut chunk).await.map_err(Error::Read)? {
                0 => return Ok(()),
                length => self.spill(&chunk[..length])?,
            }
        }
    }

    pub async fn push(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let free = if self.live.is_some() { usize::MAX } else { MAX_OUTPUT_MEMORY - self.head.len() };
        let (kept, rest) = bytes.split_at(bytes.len().min(free));
        self.head.extend_from_slice(kept);
        self.bytes += kept.len() as u64;
        if let Some((live, is_stderr)) = self.live.clone() {
            self.send_lines(&live, is_stderr).await;
        }
        if rest.is_empty() { Ok(()) } else { self.spill(rest) }
    }

    async fn forward_lines(&mut self, pipe: &mut pipe::Receiver, live: &Live, is_stderr: bool) -> Result<(), Error> {
        loop {
            self.send_lines(live, is_stderr).await;
            self.head.reserve(CHUNK / 8);
            match pipe.read_buf(&mut self.head).await.map_err(Error::Read)? {
                0 => return Ok(()),
                length => self.bytes += length as u64,
            }
        }
    }

    /// Sends all complete lines, or a part of an overlong line, to `live`. Cancel-safe.
    async fn send_lines(&mut self, live: &Live, is_stderr: bool) {
        let whole = memrchr(b'\n', &self.head).map(|newline| newline + 1);
        if let Some(end) = whole.or((self.head.len() >= MAX_OUTPUT_MEMORY).then_some(self.head.len())) {
            let place = live.to.reserve().await;
            let rest = self.head.split_off(end);
            let text = std::mem::replace(&mut self.head, rest);
            if let Ok(place) = place {
                place.send(Lines { job: Arc::clone(&live.job), is_stderr, text });
            }
        }
    }

    /// Appends `bytes` to the temporary file. The first call creates the file and copies the buffered output into it.
    fn spill(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let written = self.try_spill(bytes);
        self.bytes += bytes.len() as u64;
        written.map_err(|error| Error::Spill { dir: std::env::temp_dir(), error })
    }

    fn try_spill(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = match self.spill {
                    Spill::Unnamed => Spilled::Unnamed(files::opening(|| tempfile::tempfile().map(keep))?),
                    Spill::Named => {
                        let mut name = tempfile::Builder::new();
                        let file = files::opening(|| name.prefix("worker-pool-").tempfile())?;
                        let (file, path) = file.into_parts();
                        Spilled::Named(NamedTempFile::from_parts(files::opening(|| keep(file)), path))
                    }
                };
                file.as_file().write_all(&self.head)?;
                self.file.insert(file)
            }
        };
        file.as_file().write_all(bytes)
    }
}

fn keep(file: File) -> File {
    files::keep(file.into()).into()
}

impl Spilled {
    pub fn as_file(&self) -> &File {
        match self {
            Self::Unnamed(file) => file,
            Self::Named(file) => file.as_file(),
        }
    }
}
