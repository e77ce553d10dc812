//! Rebuilds a state from the chunks of a [snapshot](super::snapshot).

use bytes::Bytes;

use super::command::Versioned;
use super::forgotten::Forgotten;
use super::key::Key;
use super::sessions::Sessions;
use super::snapshot::{Reader, SnapshotError};
use super::state::State;
use super::store::Store;

/// Builds a state from snapshot chunks. Allocates only for data that has arrived, so a corrupt count in the header cannot exhaust memory.
#[derive(Debug, Default)]
pub struct Restorer {
    reader: Reader,
    items: Vec<(Key, Versioned)>,
}

impl Restorer {
    /// Decodes the next chunk. After an error, this `Restorer` must not be used again.
    pub fn push(&mut self, chunk: Bytes) -> Result<(), SnapshotError> {
        self.reader.read(chunk, |key, versioned| self.items.push((Key::new(key), versioned)))
    }

    /// Returns the restored state. Fails if chunks are missing, or if two clients have the same name.
    pub fn finish(self) -> Result<State, SnapshotError> {
        let header = self.reader.check_complete()?;
        let forgotten = header.forgotten.map(|header| Forgotten::restore(header.since, &self.reader.forgotten));
        let sessions = Sessions::restore(header.clock, self.reader.clients, forgotten);
        if sessions.len() < header.clients {
            return Err(SnapshotError::Bad("client, which comes twice"));
        }
        Ok(State::restore(Store::restore(header.version, self.items), sessions, header.cluster))
    }
}
