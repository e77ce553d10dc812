//! What etcd stores in its database.
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | a [`Revision`] | a `KeyValue`. It is empty for a revision that has changed no key, as after `--bump-revision`. |
//! | `lease` | the id, big-endian | a `StoredLease` |
//! | `meta` | [`COMPACTIONS`] | a [`Revision`] |
//! | `auth` | [`AUTH_ENABLED`] | 1 or 0 |
//! | `auth` | [`AUTH_REVISION`] | a number, big-endian |
//! | `authUsers`, `authRoles` | the name | a `StoredUser`, a `StoredRole` |

use bytes::{Buf, BufMut, BytesMut};

use crate::raft::etcd::wire::Message;

pub(super) const KEY: &[u8] = b"key";
pub(super) const LEASE: &[u8] = b"lease";
pub(super) const META: &[u8] = b"meta";
pub(super) const ALARM: &[u8] = b"alarm";
pub(super) const AUTH: &[u8] = b"auth";
pub(super) const USERS: &[u8] = b"authUsers";
pub(super) const ROLES: &[u8] = b"authRoles";
pub(super) const BUCKETS: [&[u8]; 10] =
    [KEY, LEASE, META, ALARM, AUTH, USERS, ROLES, b"cluster", b"members", b"members_removed"];

pub(super) const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
/// etcd 3.6.0 to 3.6.4 require this key in the bucket `meta` (etcd-io/etcd#20495). A restore replaces the members.
pub(super) const VOTERS: &[u8] = b"confState";
pub(super) const AUTH_ENABLED: &[u8] = b"authEnabled";
pub(super) const AUTH_REVISION: &[u8] = b"authRevision";

/// The length of the SHA-256 after the database. etcd recognises it by the rest that the file's length leaves of [`SECTOR_BYTES`].
pub(super) const HASH_BYTES: u64 = 32;
pub(super) const SECTOR_BYTES: u64 = 512;

#[derive(Clone, Copy, Debug)]
pub(super) struct Revision {
    pub(super) main: u64,
    /// Distinguishes the changes of one transaction.
    pub(super) sub: u64,
    pub(super) is_deletion: bool,
}

impl Revision {
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let main = bytes.try_get_u64().ok()?;
        let separator = bytes.try_get_u8().ok()?;
        let sub = bytes.try_get_u64().ok()?;
        let is_deletion = bytes == b"t";
        (separator == b'_' && (is_deletion || bytes.is_empty())).then_some(Self { main, sub, is_deletion })
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(18);
        out.put_u64(self.main);
        out.put_u8(b'_');
        out.put_u64(self.sub);
        out.extend(self.is_deletion.then_some(b't'));
        out
    }
}

pub(super) fn encode(message: &impl Message) -> BytesMut {
    let mut bytes = BytesMut::with_capacity(message.encoded_len());
    message.encode(&mut bytes);
    bytes
}
