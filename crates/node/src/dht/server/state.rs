//! The state file, which keeps the ids and the contacts of a node across restarts.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use netbelt_base::atomic_file::AtomicFile;
use netbelt_base::backoff::Backoff;
use netbelt_base::file_lock::LockedFile;
use netbelt_protocols::kademlia::{Endpoint, Family, Id, Kademlia};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::dht::error::Error;
use crate::dht::handle::{Notice, Observer};
use crate::net::driver::Handle;

/// Longest interval between writes of the state file. After a crash, most contacts that were saved this recently are still online.
const STATE_SAVE_INTERVAL: Duration = Duration::from_secs(180);

/// The JSON format of the state file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct StateJson {
    format: u32,
    /// The node's id in the IPv4 network.
    id4: Option<String>,
    /// The node's id in the IPv6 network.
    id6: Option<String>,
    contacts: Vec<SocketAddr>,
    /// Releases up to 0.4.0 saved neither this field nor the next.
    #[serde(default)]
    contact_ids: BTreeMap<SocketAddr, String>,
    #[serde(default)]
    bootstrap: Vec<SocketAddr>,
}

const FORMAT: u32 = 1;
/// Until the state file has this many contacts, it is saved at short intervals. To rejoin after a crash, the node needs at least one saved
/// contact that is still online.
const ENOUGH_CONTACTS: usize = 8;
const SHORT_PAUSE: Duration = Duration::from_millis(250);

/// The part of a node's state that survives a restart.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    ids: BTreeMap<Family, Id>,
    /// The nodes in the routing table.
    pub(super) contacts: BTreeMap<Endpoint, Option<Id>>,
    /// The contacts that were bootstrap nodes. They keep that role at a start without bootstrap nodes.
    pub(super) bootstrap: Vec<Endpoint>,
}

impl State {
    pub(super) fn of(machine: &Kademlia) -> Self {
        let ids =
            [Family::V4, Family::V6].into_iter().filter_map(|family| Some((family, machine.id(family)?))).collect();
        let contacts = machine.contacts().map(|contact| (contact.at, Some(contact.id))).collect();
        Self { ids, contacts, bootstrap: machine.bootstrap_contacts().collect() }
    }

    /// Keeps the contacts of `saved` while the routing table is empty.
    pub(super) fn or_contacts_of(self, saved: &Self) -> Self {
        if self.contacts.is_empty() { Self { ids: self.ids, ..saved.clone() } } else { self }
    }

    pub(super) fn id(&self, family: Family) -> Option<Id> {
        self.ids.get(&family).copied()
    }
}

/// A state file that is locked against other nodes.
#[derive(Debug)]
pub(super) struct StateFile {
    path: PathBuf,
    /// The open file that holds the lock. A new version of the file is locked before it replaces the old version.
    locked: Option<LockedFile>,
}

impl StateFile {
    /// Locks and reads the state file, which may be missing. A damaged file is reported and yields an empty state.
    pub(super) fn open(path: &Path, observer: &Observer) -> Result<(Self, State), Error> {
        let failed = Error::file("read", path);
        let locked = match File::open(path) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        if let Some(Err(fs::TryLockError::WouldBlock)) = locked.as_ref().map(File::try_lock) {
            return Err(Error::StateInUse(path.to_owned()));
        }
        let mut state = State::default();
        if locked.is_some() {
            let text = fs::read(path).map_err(failed)?;
            match read(&text) {
                Ok(read) => state = read,
                // The file will be overwritten. Keep a copy, because the user may have passed an unrelated file by mistake.
                Err(why) => {
                    let aside = path.with_added_extension("damaged");
                    fs::write(&aside, &text).map_err(failed)?;
                    observer(Notice::StateDamaged(&*why, &aside));
                }
            }
        }
        Ok((Self { path: path.to_owned(), locked: locked.map(LockedFile) }, state))
    }

    /// Replaces the file atomically, so that a crash leaves either the old or the new state.
    pub(super) fn write(&mut self, state: &State) -> Result<(), Error> {
        let failed = Error::file("write", &self.path);
        let mut file = AtomicFile::create(&self.path, 0o600).map_err(failed)?;
        file.write_all(text(state).as_bytes()).and_then(|()| file.file().lock()).map_err(failed)?;
        self.locked = Some(LockedFile(file.commit().map_err(failed)?));
        Ok(())
    }

    /// Saves the state periodically, and a last time when `stop` is cancelled. Skips the write if the state is unchanged.
    pub(super) async fn keep(
        mut self,
        initial: State,
        node: Handle<Kademlia>,
        stop: CancellationToken,
        observer: Observer,
    ) {
        let mut backoff = Backoff::new(SHORT_PAUSE..=STATE_SAVE_INTERVAL);
        let mut has_failed = false;
        let mut written = initial.clone();
        loop {
            let is_over = tokio::time::timeout(backoff.next_pause(), stop.cancelled()).await.is_ok();
            let Ok(state) = node.inspect(State::of).await else { return };
            let state = state.or_contacts_of(&initial);
            if state != written || has_failed {
                match self.write(&state) {
                    Ok(()) => {
                        written = state;
                        if std::mem::take(&mut has_failed) {
                            tracing::info!("{} is up to date again", self.path.display());
                        }
                    }
                    Err(_) if has_failed => {}
                    Err(error) => {
                        observer(Notice::StateUnsaved(error));
                        has_failed = true;
                    }
                }
            }
            if is_over {
                return;
            }
            if written.contacts.len() < ENOUGH_CONTACTS {
                backoff.reset();
            }
        }
    }
}

fn text(state: &State) -> String {
    let id = |family| state.id(family).map(|id| id.to_string());
    let text = StateJson {
        format: FORMAT,
        id4: id(Family::V4),
        id6: id(Family::V6),
        contacts: state.contacts.keys().copied().map(Into::into).collect(),
        contact_ids: state.contacts.iter().filter_map(|(&at, &id)| Some((at.into(), id?.to_string()))).collect(),
        bootstrap: state.bootstrap.iter().copied().map(Into::into).collect(),
    };
    serde_json::to_string(&text).expect("it is JSON") + "\n"
}

fn read(text: &[u8]) -> Result<State, Box<dyn std::error::Error>> {
    let text: StateJson = serde_json::from_slice(text).map_err(|error| format!("it is damaged ({error})"))?;
    if text.format != FORMAT {
        return Err(format!("this version does not know format {}", text.format).into());
    }
    let ids =
        [(Family::V4, text.id4), (Family::V6, text.id6)].into_iter().filter_map(|(family, id)| Some((family, id?)));
    let ids = ids.map(|(family, id)| id.parse().map(|id| (family, id))).collect::<Result<_, _>>()?;
    let mut contacts = BTreeMap::new();
    for at in text.contacts {
        contacts.insert(at.into(), text.contact_ids.get(&at).map(|id| id.parse()).transpose()?);
    }
    Ok(State { ids, contacts, bootstrap: text.bootstrap.into_iter().map(Into::into).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(path: &Path) -> Result<(StateFile, State), Error> {
        StateFile::open(path, &(std::sync::Arc::new(|_: Notice<'_>| {}) as Observer))
    }

    fn state() -> State {
        let [v4, v6]: [Endpoint; 2] = ["127.0.0.1:7", "[::1]:7"].map(|at| at.parse::<SocketAddr>().unwrap().into());
        State {
            ids: [(Family::V4, Id([1; 20]))].into(),
            contacts: [(v4, Some(Id([2; 20]))), (v6, None)].into(),
            bootstrap: vec![v4],
        }
    }

    /// Reads the state file, and retries while it is locked. A child process of another test can hold the lock between fork and exec.
    fn reopened(path: &Path) -> State {
        let opened = (0..1_000_000).find_map(|_| open(path).ok());
        opened.expect("the file is not locked for long").1
    }

    #[test]
    fn state_is_restored_unless_file_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dht.json");
        let (mut file, nothing) = open(&path).unwrap();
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
    fn second_node_cannot_open_locked_state_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dht.json");
        let (mut file, _) = open(&path).unwrap();
        for _ in 0..2 {
            file.write(&state()).unwrap();
            assert!(open(&path).unwrap_err().to_string().contains("another node uses"));
        }
        drop(file);
        reopened(&path);
    }
}
