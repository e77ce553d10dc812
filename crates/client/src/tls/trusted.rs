//! The keys that a process trusts at the moment. A reload replaces them.

use std::sync::Arc;

use netbelt_os::lock::RwLock;
use tokio_util::sync::CancellationToken;

use super::key::Key;

/// The requests that a token allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    ReadOnly,
    Full,
}

#[derive(Debug)]
pub struct TrustedKey {
    pub(super) key: Key,
    /// The hash of each token of the key. Hashes are compared, so the duration reveals nothing about a token.
    tokens: [(blake3::Hash, Access); 2],
    /// Cancelled when a reload removes the key.
    pub removed: CancellationToken,
}

impl TrustedKey {
    pub(super) fn new(key: Key) -> Arc<Self> {
        let tokens = [(&*key.read_only_token(), Access::ReadOnly), (key.token(), Access::Full)]
            .map(|(token, access)| (blake3::hash(token.as_bytes()), access));
        Arc::new(Self { key, tokens, removed: CancellationToken::new() })
    }

    pub(super) fn access(&self, token_hash: blake3::Hash) -> Option<Access> {
        self.tokens.iter().find(|(hash, _)| *hash == token_hash).map(|(_, access)| *access)
    }
}

pub(super) type KeyList = Arc<[Arc<TrustedKey>]>;

#[derive(Debug)]
pub(super) struct Trusted(RwLock<KeyList>);

impl Trusted {
    pub(super) fn new(keys: Vec<Key>) -> Self {
        Self(RwLock::new(keys.into_iter().map(TrustedKey::new).collect()))
    }

    pub(super) fn keys(&self) -> KeyList {
        Arc::clone(&self.0.read())
    }

    /// Returns the list for `keys`. A key that is trusted already keeps its entry, so that its connections stay open.
    pub(super) fn list_of(&self, keys: Vec<Key>) -> KeyList {
        let old = self.keys();
        let entry =
            |key: Key| old.iter().find(|old| old.key.is_same(&key)).cloned().unwrap_or_else(|| TrustedKey::new(key));
        keys.into_iter().map(entry).collect()
    }

    /// Trusts only `keys`, a result of [`Self::list_of`], and ends the connections of all other keys.
    pub(super) fn replace(&self, keys: &KeyList) {
        let old = std::mem::replace(&mut *self.0.write(), Arc::clone(keys));
        let removed = old.iter().filter(|old| !keys.iter().any(|key| Arc::ptr_eq(key, old)));
        for key in removed {
            key.removed.cancel();
        }
    }
}
