//! What a node's status shows of its state.

use std::collections::BTreeMap;
use std::sync::Arc;

use netbelt_protocols::kv::KeyValue;
use netbelt_protocols::kv::users::Users;
use netbelt_protocols::memory::DataSize;
use netbelt_protocols::replicated::Application;
use netbelt_protocols::replicated::json::InJson;
use netbelt_protocols::state_machine::JsonMachine;
use netbelt_wire::defaults::MAX_LIST_LIMIT;

use super::history::History;

/// Maximum bytes of the store that `/debug` shows.
const MAX_DEBUG_BYTES: usize = 1 << 20;

/// A state that a node can serve.
pub(crate) trait Served: Application {
    fn figures(&self) -> Figures {
        Figures::default()
    }

    fn users(&self) -> Arc<Users> {
        Arc::default()
    }

    /// Returns the first keys with their values, and whether further keys follow.
    fn first_keys(&self) -> Option<(BTreeMap<String, String>, bool)> {
        None
    }
}

#[derive(Default)]
pub(crate) struct Figures {
    pub(crate) keys: usize,
    pub(crate) leases: usize,
    pub(crate) sessions: usize,
    pub(crate) forgotten_names: usize,
    pub(crate) size: DataSize,
    pub(crate) history: Option<History>,
    pub(crate) has_alarm: bool,
    /// The data format of the store. `None` for a user's service.
    pub(crate) format: Option<u32>,
}

impl<S: JsonMachine> Served for InJson<S> {}

impl Served for KeyValue {
    fn users(&self) -> Arc<Users> {
        Arc::clone(self.state().store().users())
    }

    fn figures(&self) -> Figures {
        let store = self.state().store();
        let sessions = self.state().sessions();
        Figures {
            keys: store.len(),
            leases: store.leases().count(),
            sessions: sessions.len(),
            forgotten_names: sessions.forgotten_names(),
            size: store.size(),
            history: Some(History::of(store)),
            has_alarm: !store.alarms().is_empty(),
            format: Some(self.state().format()),
        }
    }

    fn first_keys(&self) -> Option<(BTreeMap<String, String>, bool)> {
        let page = self.state().store().list(b"", None, MAX_LIST_LIMIT);
        let mut bytes = 0;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut map = BTreeMap::new();
        for (key, versioned) in &page.items {
            bytes += key.len() + versioned.value.len();
            if bytes > MAX_DEBUG_BYTES {
                return Some((map, true));
            }
            map.insert(text(key), text(&versioned.value));
        }
        Some((map, page.more))
    }
}
