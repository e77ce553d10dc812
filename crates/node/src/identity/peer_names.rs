//! Caches the names of peers that are given only by address, so that a restarted node knows the names even if the peers are down.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::files::{self, DataDirError, NAMES};

const FORMAT: u32 = 1;

/// The peer names stored in a data directory, keyed by address.
#[derive(Debug)]
pub struct PeerNames {
    dir: PathBuf,
    names: BTreeMap<String, String>,
}

#[derive(Deserialize, Serialize)]
struct File {
    format: u32,
    names: BTreeMap<String, String>,
}

impl PeerNames {
    /// Fails if the file is damaged, or if a newer version wrote it.
    pub fn open(dir: &Path) -> Result<Self, DataDirError> {
        let file: Option<File> = files::read_json(&dir.join(NAMES), FORMAT)?;
        Ok(Self { dir: dir.to_owned(), names: file.map_or_default(|file| file.names) })
    }

    /// Returns the last known name of the peer at `addr`.
    pub fn of(&self, addr: &str) -> Option<&str> {
        self.names.get(addr).map(String::as_str)
    }

    /// Replaces all stored names with `names`. The change is durable when this returns.
    ///
    /// # Errors
    /// If the write fails. The previous names are then kept.
    pub fn set(&mut self, names: BTreeMap<String, String>) -> Result<(), DataDirError> {
        if names == self.names {
            return Ok(());
        }
        let file = File { format: FORMAT, names };
        let json = serde_json::to_vec(&file).expect("names are strings");
        files::write_durably(&self.dir, NAMES, |_| json)?;
        self.names = file.names;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn peer_names_are_read_back_from_disk() {
        let dir = tempfile::tempdir().unwrap();
        let mut names = PeerNames::open(dir.path()).unwrap();
        assert_eq!(names.of("node2:4000"), None);
        names.set(BTreeMap::from([("node2:4000".to_owned(), "node-2".to_owned())])).unwrap();
        assert_eq!(PeerNames::open(dir.path()).unwrap().of("node2:4000"), Some("node-2"));
        std::fs::write(dir.path().join(NAMES), "{").unwrap();
        assert_matches!(PeerNames::open(dir.path()), Err(DataDirError::Damaged { .. }));
    }
}
