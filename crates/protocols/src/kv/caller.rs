//! The sender of a request, as the node that received it has identified it.

use std::sync::Arc;

use netbelt_wire::hex;
use sha2::{Digest, Sha256};

use super::command::SessionId;
use super::forgotten::{SINCE, parse_since};

/// The name of a user or of a role.
pub type Name = Arc<str>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    Anonymous,
    /// Has sent a password for this name while users were disabled, so the node has not checked it.
    Unverified(Name),
    /// Has the cluster's key, or is a node.
    Root,
    /// Has the key's read-only token.
    Reader,
    User(Name, Proof),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    Certificate,
    /// The password that the user got at `revision`. If it `replaces_key`, the port is closed to this caller once users are disabled.
    Password {
        revision: u64,
        replaces_key: bool,
    },
}

impl Caller {
    /// Gives a user's session a name of its own, so that users cannot take or block each other's client names.
    pub(super) fn scope(&self, session: &mut SessionId) {
        let (Self::Unverified(user) | Self::User(user, _)) = self else { return };
        let hash = Sha256::new().chain_update((user.len() as u64).to_be_bytes()).chain_update(&**user);
        let hash = hash.chain_update(&session.client).finalize();
        let since = parse_since(&session.client).map_or_default(|version| format!("{SINCE}{version}"));
        // No header can contain a zero byte, so no other caller has such a name.
        session.client = format!("\0{}{since}", hex::of(&hash[..16])).into();
    }
}
