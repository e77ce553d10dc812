//! Temporary paths in `.sync/tmp`, and the buffer through which files are hashed.

use std::io;

use crate::folder::{FileHasher, FileSystem};
use crate::merge::RelPath;

pub(in crate::engine) struct Scratch {
    buffer: Vec<u8>,
    /// The number in the name of the last temporary path.
    last_path: u64,
}

impl Scratch {
    /// The most bytes that one call of [`Self::hash_some`] reads.
    pub(in crate::engine) const BYTES_PER_READ: usize = 256 * 1024;

    pub(in crate::engine) fn new() -> Self {
        Self { buffer: vec![0; Self::BYTES_PER_READ], last_path: 0 }
    }

    /// Hashes the next part of a file. Returns true if more is left.
    pub(in crate::engine) fn hash_some<F: FileSystem>(
        &mut self,
        hasher: &mut FileHasher,
        disk: &F,
        file: &F::File,
    ) -> io::Result<bool> {
        hasher.work(disk, file, &mut self.buffer)
    }

    /// Returns the content of the file that was hashed last. The file must have fit into one read.
    pub(in crate::engine) fn last_file(&self, size: u64) -> &[u8] {
        &self.buffer[..size as usize]
    }

    /// Returns an unused path for staging a file or directory.
    pub(in crate::engine) fn new_temp(&mut self) -> RelPath {
        self.new_path("")
    }

    /// Returns an unused path for a new directory with files.
    pub(in crate::engine) fn new_temp_tree(&mut self) -> RelPath {
        self.new_path("t")
    }

    /// Returns an unused path for a user's file while its replacement is installed. Crash recovery preserves the
    /// files at these paths, whereas it deletes other temporary files.
    pub(in crate::engine) fn new_aside(&mut self) -> RelPath {
        self.new_path("x")
    }

    fn new_path(&mut self, prefix: &str) -> RelPath {
        self.last_path += 1;
        RelPath::private(&format!("tmp/{prefix}{}", self.last_path))
    }
}
