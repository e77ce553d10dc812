//! What a command printed: in memory up to a bound, all of it in a file beyond. Or its lines, handed on as they come.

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
use crate::defaults::MAX_OUTPUT_MEMORY;

/// Where output goes that is too long for memory: in both cases all of it, below `$TMPDIR`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spill {
    /// A file without a name, which is gone when it is closed.
    Unnamed,
    /// A file to keep.
    Named,
}

/// Why output could not be kept.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The pipe broke.
    #[error("cannot read its output: {0}")]
    Read(io::Error),
    /// The disk is full, or there is no such directory.
    #[error("cannot write its output to {}: {error} (set TMPDIR to a directory with free space)", dir.display())]
    Spill {
        /// Where.
        dir: PathBuf,
        /// Why.
        error: io::Error,
    },
}

/// Takes lines while the command runs.
#[derive(Clone, Debug)]
pub struct Live {
    /// The job, as whoever prints the lines knows it.
    pub job: Arc<[u8]>,
    /// Where they go.
    pub to: mpsc::Sender<Lines>,
}

/// Whole lines of a command's output; or a part of one that is longer than [`MAX_OUTPUT_MEMORY`].
#[derive(Debug)]
pub struct Lines {
    /// That of [`Live`].
    pub job: Arc<[u8]>,
    /// Whether they are from stderr.
    pub is_stderr: bool,
    /// As they came.
    pub text: Vec<u8>,
}

/// One stream of a command's output, as far as it came. Of one that is handed on, what follows the last newline.
#[derive(Debug)]
pub struct Capture {
    live: Option<(Live, bool)>,
    spill: Spill,
    head: Vec<u8>,
    file: Option<Spilled>,
    bytes: u64,
}

/// A file that holds all of a stream.
#[derive(Debug)]
pub enum Spilled {
    /// Without a name.
    Unnamed(File),
    /// With a name; deleted when dropped, unless it is kept.
    Named(NamedTempFile),
}

/// A pipe of Linux holds this much, so that one read empties it.
const CHUNK: usize = 64 << 10;

impl Capture {
    /// Nothing yet.
    pub const fn new(spill: Spill) -> Self {
        Self { live: None, spill, head: Vec::new(), file: None, bytes: 0 }
    }

    /// Nothing yet, and its lines shall be handed on.
    pub fn live(live: Live, is_stderr: bool) -> Self {
        Self { live: Some((live, is_stderr)), ..Self::new(Spill::Unnamed) }
    }

    /// How many bytes came.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The first [`MAX_OUTPUT_MEMORY`] bytes.
    pub fn head(&self) -> &[u8] {
        &self.head
    }

    /// All bytes, when they are more than that.
    pub fn into_file(self) -> Option<Spilled> {
        self.file
    }

    /// All bytes, when they are more than that.
    pub const fn file(&self) -> Option<&Spilled> {
        self.file.as_ref()
    }

    /// Takes all that comes until the pipe is closed. Cancelling it loses nothing.
    ///
    /// # Errors
    /// When the output cannot be read or kept.
    pub async fn fill(&mut self, pipe: &mut pipe::Receiver) -> Result<(), Error> {
        if let Some((live, is_stderr)) = self.live.clone() {
            return self.hand_on(pipe, &live, is_stderr).await;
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

    /// Takes output that does not come from a pipe.
    ///
    /// # Errors
    /// When the output cannot be kept.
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

    async fn hand_on(&mut self, pipe: &mut pipe::Receiver, live: &Live, is_stderr: bool) -> Result<(), Error> {
        loop {
            self.send_lines(live, is_stderr).await;
            self.head.reserve(CHUNK / 8);
            match pipe.read_buf(&mut self.head).await.map_err(Error::Read)? {
                0 => return Ok(()),
                length => self.bytes += length as u64,
            }
        }
    }

    /// Hands on the complete lines, or a part of a line that is too long. Cancelling it loses nothing.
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

    /// Writes to the file, with all that came before if there was none yet.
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
    /// The file.
    pub fn as_file(&self) -> &File {
        match self {
            Self::Unnamed(file) => file,
            Self::Named(file) => file.as_file(),
        }
    }
}
