//! Captures a command's output in memory, or in a temporary file if it is long. Can also forward it line by line, or write it to
//! a file of the user.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use memchr::memrchr;
use netbelt_base::files;
use netbelt_wire::defaults::MAX_OUTPUT_MEMORY;
use tempfile::NamedTempFile;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;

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
    /// Writing the temporary file or an [`Outlet`] failed, for example because the disk is full or the directory is missing.
    #[error("cannot write its output to {}: {error}{}", dir.display(), spill_hint(dir))]
    Spill { dir: PathBuf, error: io::Error },
}

fn spill_hint(dir: &Path) -> &'static str {
    if dir == tempfile::env::temp_dir() { " (set TMPDIR or --tmpdir to a directory with free space)" } else { "" }
}

/// A file that gets one stream of a command while the command runs.
#[derive(Debug)]
pub struct Outlet {
    file: File,
    path: PathBuf,
}

/// The outlets for stdout and stderr.
pub type Outlets = [Arc<Outlet>; 2];

impl Outlet {
    /// Creates or empties the file, and creates its directory.
    pub fn create(path: PathBuf) -> Result<Arc<Self>, Error> {
        let dir = path.parent().map_or(Ok(()), fs::create_dir_all);
        match dir.and_then(|()| files::opening(|| File::create(&path).map(keep))) {
            Ok(file) => Ok(Arc::new(Self { file, path })),
            Err(error) => Err(Error::Spill { dir: path, error }),
        }
    }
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
    /// Weak, so that a result that waits to be printed keeps no file open.
    outlet: Option<Weak<Outlet>>,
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
        Self { live: None, outlet: None, spill, head: Vec::new(), file: None, bytes: 0 }
    }

    /// Creates a `Capture` that forwards each complete line to `live`.
    pub fn live(live: Live, is_stderr: bool) -> Self {
        Self { live: Some((live, is_stderr)), ..Self::new(Spill::Unnamed) }
    }

    /// Writes the output to `outlet`. Unless the spill is named, the output is then only counted.
    pub(crate) fn with_outlet(self, outlet: Option<&Arc<Outlet>>) -> Self {
        Self { outlet: outlet.map(Arc::downgrade), ..self }
    }

    pub const fn has_outlet(&self) -> bool {
        self.outlet.is_some()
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

    /// Frees the memory that a complete output does not need. With `to_file`, moves a longer output to a temporary file if possible. The
    /// head stays if the spill is named.
    pub(crate) fn compact(&mut self, to_file: bool) {
        if self.spill == Spill::Unnamed {
            if to_file && self.head.len() > CHUNK / 4 {
                let _ = self.try_spill(&[]); // on failure, the output stays in memory
            }
            if self.file.is_some() {
                self.head.clear();
            }
        }
        self.head.shrink_to_fit();
    }

    /// Captures output until the pipe closes. Cancel-safe.
    pub async fn fill(&mut self, pipe: &mut pipe::Receiver) -> Result<(), Error> {
        if let Some((live, is_stderr)) = self.live.clone() {
            return self.forward_lines(pipe, &live, is_stderr).await;
        }
        while self.file.is_none() && self.outlet.is_none() {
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
                length => self.store(&chunk[..length])?,
            }
        }
    }

    pub async fn push(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.store(bytes)?;
        if let Some((live, is_stderr)) = self.live.clone() {
            self.send_lines(&live, is_stderr).await;
        }
        Ok(())
    }

    fn store(&mut self, bytes: &[u8]) -> Result<(), Error> {
        if let Some(outlet) = self.outlet.as_ref().and_then(Weak::upgrade) {
            (&outlet.file).write_all(bytes).map_err(|error| Error::Spill { dir: outlet.path.clone(), error })?;
            if self.spill == Spill::Unnamed {
                self.bytes += bytes.len() as u64;
                return Ok(());
            }
        }
        let free = if self.live.is_some() { usize::MAX } else { MAX_OUTPUT_MEMORY - self.head.len() };
        let (kept, rest) = bytes.split_at(bytes.len().min(free));
        self.head.extend_from_slice(kept);
        self.bytes += kept.len() as u64;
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
        written.map_err(|error| Error::Spill { dir: tempfile::env::temp_dir(), error })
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
