//! Rebuilds a state from the chunks of a [snapshot](super::snapshot).

use bytes::Bytes;

use super::forgotten::Forgotten;
use super::key::Key;
use super::record::Record;
use super::sessions::Sessions;
use super::snapshot::{Reader, SnapshotError, damage};
use super::state::State;
use super::store::Store;

/// Builds a state from snapshot chunks. Allocates only for data that has arrived, so a corrupt count in the header cannot exhaust memory.
#[derive(Clone, Debug, Default)]
pub struct Restorer {
    reader: Reader,
    items: Vec<(Key, Record)>,
}

impl Restorer {
    /// Decodes the next chunk. After an error, this `Restorer` must not be used again.
    pub fn push(&mut self, chunk: Bytes) -> Result<(), SnapshotError> {
        self.reader.read_records(chunk, |key, record| self.items.push((Key::new(&key), record)))
    }

    /// Returns the restored state. Fails if chunks are missing, or if two clients have the same name.
    pub fn finish(self) -> Result<State, SnapshotError> {
        let header = self.reader.check_complete()?;
        let forgotten = header.forgotten.map(|header| Forgotten::restore(header.since, &self.reader.forgotten));
        let sessions = Sessions::restore(header.clock, self.reader.clients, forgotten);
        if sessions.len() < header.clients {
            return Err(SnapshotError::Bad("client, which comes twice"));
        }
        let mut store = Store::restore(header.version, self.items);
        self.reader.extension.map_or(Ok(()), |extension| extension.finish(&mut store)).map_err(damage)?;
        Ok(State::restore(store, sessions, header.cluster))
    }
}
