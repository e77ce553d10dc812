//! What a node remembers of an earlier life: its ids, and whom it knew.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::cli::Failure;
use crate::defaults::DHT_STATE_PAUSE;
use crate::kademlia::{Endpoint, Family, Id, InvalidId, Kademlia};
use crate::net::driver::Handle;
use crate::tools::dht::files;

/// As it stands in the file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Text {
    format: u32,
    /// In the network of IPv4.
    id4: Option<String>,
    /// In that of IPv6.
    id6: Option<String>,
    contacts: Vec<SocketAddr>,
}

/// The format of this version.
const FORMAT: u32 = 1;
/// While the file has fewer nodes than this, the state is checked after each short pause. After a crash, the node needs one that still runs.
const ENOUGH: usize = 8;
const SHORT_PAUSE: Duration = Duration::from_millis(250);

/// What is remembered.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    ids: BTreeMap<Family, Id>,
    /// Where the nodes are that it knew.
    pub(super) contacts: Vec<Endpoint>,
}

impl State {
    /// What this node would remember now.
    pub(super) fn of(machine: &Kademlia) -> Self {
        let ids =
            [Family::V4, Family::V6].into_iter().filter_map(|family| Some((family, machine.id(family)?))).collect();
        let known: Vec<_> = machine.contacts().map(|contact| contact.at).collect();
        // Who has met nobody yet has not forgotten whom it knew.
        Self { ids, contacts: if known.is_empty() { machine.config().contacts.clone() } else { known } }
    }

    /// Its id in that network.
    pub(super) fn id(&self, family: Family) -> Option<Id> {
        self.ids.get(&family).copied()
    }
}

/// A file that no other node uses.
#[derive(Debug)]
pub(super) struct StateFile {
    path: PathBuf,
    /// Locked as long as this node lives; the next version is locked before it takes the place of the last.
    locked: Option<File>,
}

impl StateFile {
    /// Opens a file, which need not be there yet, and reads it. One that cannot be understood is worth a warning, not a node.
    pub(super) fn open(path: &Path) -> Result<(Self, State), Failure> {
        let failed = |error: io::Error| Failure::local(format!("cannot read --state {}: {error}", path.display()));
        let locked = match File::open(path) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        if let Some(Err(fs::TryLockError::WouldBlock)) = locked.as_ref().map(File::try_lock) {
            return Err(Failure::local(format!(
                "another node uses --state {}. Give each node its own file, because nodes with the same id do not find each other",
                path.display()
            )));
        }
        let state = match &locked {
            Some(_) => {
                let text = fs::read(path).map_err(failed)?;
                read(&text).or_else(|why| {
                    // It may be another file, named by mistake.
                    let mut aside = path.as_os_str().to_owned();
                    aside.push(".damaged");
                    fs::write(&aside, &text).map_err(failed)?;
                    tracing::warn!(
                        "cannot use --state {}: {why}. This node starts with a new id, and the old content is in {}",
                        path.display(),
                        Path::new(&aside).display()
                    );
                    Ok(State::default())
                })?
            }
            None => State::default(),
        };
        Ok((Self { path: path.to_owned(), locked }, state))
    }

    /// Writes it anew: after a crash it is there whole, as it was or as it is.
    pub(super) fn write(&mut self, state: &State) -> Result<(), Failure> {
        let mut write = || {
            let mut file = files::new_beside(&self.path)?;
            file.write_all(text(state).as_bytes())?;
            file.as_file().sync_all()?;
            file.as_file().lock()?;
            self.locked = Some(file.persist(&self.path)?);
            Ok(())
        };
        let failed =
            |error: io::Error| Failure::local(format!("cannot write --state {}: {error}", self.path.display()));
        write().map_err(failed)
    }

    /// Writes the state whenever it has changed, with pauses, and at the end.
    pub(super) async fn keep(mut self, mut written: State, node: Handle<Kademlia>, stop: CancellationToken) {
        let (mut pause, mut has_failed) = (SHORT_PAUSE, false);
        loop {
            let is_over = tokio::time::timeout(pause, stop.cancelled()).await.is_ok();
            let Ok(state) = node.inspect(State::of).await else { return };
            if state != written {
                match self.write(&state) {
                    Ok(()) => (written, has_failed) = (state, false),
                    Err(_) if has_failed => {}
                    Err(failure) => {
                        tracing::warn!("{failure}");
                        has_failed = true;
                    }
                }
            }
            if is_over {
                return;
            }
            pause = if written.contacts.len() < ENOUGH { SHORT_PAUSE } else { (2 * pause).min(DHT_STATE_PAUSE) };
        }
    }
}

fn text(state: &State) -> String {
    let id = |family| state.id(family).map(|id| id.to_string());
    let contacts = state.contacts.iter().copied().map(Into::into).collect();
    let text = Text { format: FORMAT, id4: id(Family::V4), id6: id(Family::V6), contacts };
    serde_json::to_string(&text).expect("it is JSON") + "\n"
}

fn read(text: &[u8]) -> Result<State, String> {
    let text: Text = serde_json::from_slice(text).map_err(|error| format!("it is damaged ({error})"))?;
    if text.format != FORMAT {
        return Err(format!("this version does not know format {}", text.format));
    }
    let ids =
        [(Family::V4, text.id4), (Family::V6, text.id6)].into_iter().filter_map(|(family, id)| Some((family, id?)));
    let ids = ids.map(|(family, id)| Ok((family, id.parse().map_err(|error: InvalidId| error.to_string())?)));
    Ok(State {
        ids: ids.collect::<Result<_, String>>()?,
        contacts: text.contacts.into_iter().map(Into::into).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state() -> State {
        let contacts = ["127.0.0.1:7", "[::1]:7"].map(|at| at.parse::<SocketAddr>().unwrap().into());
        State { ids: [(Family::V4, Id([1; 20]))].into(), contacts: contacts.to_vec() }
    }

    /// The state in a file that no node uses. A process that another test starts shares the lock until its program runs.
    fn reopened(path: &Path) -> State {
        let opened = (0..1_000_000).find_map(|_| StateFile::open(path).ok());
        opened.expect("the file is not locked for long").1
    }

    #[test]
    fn a_node_remembers_what_it_wrote_and_nothing_of_a_damaged_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dht.json");
        let (mut file, nothing) = StateFile::open(&path).unwrap();
        assert_eq!(nothing, State::default());
        file.write(&state()).unwrap();
        drop(file);
        assert_eq!(reopened(&path), state());
        let whole = fs::read_to_string(&path).unwrap();
        for damaged in [&whole[..9], "", &whole.replace("0101", "01"), &whole.replace("\"format\":1", "\"format\":2")] {
            fs::write(&path, damaged).unwrap();
            assert_eq!(reopened(&path), State::default(), "{damaged}");
        }
    }

    #[test]
    fn two_nodes_do_not_share_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dht.json");
        let (mut file, _) = StateFile::open(&path).unwrap();
        for _ in 0..2 {
            file.write(&state()).unwrap();
            assert!(StateFile::open(&path).unwrap_err().to_string().contains("another node uses"));
        }
        drop(file);
        reopened(&path);
    }
}
