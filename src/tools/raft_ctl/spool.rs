//! Holds back the output of `raft-ctl list`, so that a slow reader does not delay the requests.

use std::io::{self, Read, Seek, Write};

use netbelt_base::threads;
use netbelt_cli::{Failure, OrFail, Output};
use tempfile::SpooledTempFile;

/// More output waits in a temporary file, because this process may share its memory with a node.
const MAX_MEMORY: usize = 8 << 20;

pub(super) struct Spool<'a> {
    output: &'a Output,
    /// `None` once the output is printed as it arrives.
    file: Option<SpooledTempFile>,
    /// The bytes of `file` that count. A failed write can have left more.
    len: u64,
}

impl<'a> Spool<'a> {
    pub(super) fn new(output: &'a Output) -> Self {
        Self { output, file: Some(tempfile::spooled_tempfile(MAX_MEMORY)), len: 0 }
    }

    /// Holds `lines` back. If the temporary directory is missing or full, prints all output so far instead.
    pub(super) async fn add(&mut self, lines: String) -> Result<(), Failure> {
        if let Some(file) = &mut self.file {
            let Err(error) = file.write_all(lines.as_bytes()) else {
                self.len += lines.len() as u64;
                return Ok(());
            };
            tracing::debug!("printing each page as it arrives, because no temporary file takes the list: {error}");
            self.print().await?;
        }
        self.copy(io::Cursor::new(lines)).await
    }

    /// Prints the output that is held back.
    pub(super) async fn print(&mut self) -> Result<(), Failure> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        file.rewind().or_local(|| "cannot read the list from its temporary file")?;
        self.copy(file.take(self.len)).await
    }

    /// Another thread writes, so that a signal is handled while the reader stalls.
    async fn copy(&self, mut from: impl Read + Send + 'static) -> Result<(), Failure> {
        let output = self.output.clone();
        let print = move || Ok(output.write_with(|stdout| io::copy(&mut from, stdout).map(drop)));
        threads::blocking("output", print).await?
    }
}
