//! The requests of data format 3, and their replies.

use std::time::Duration;

use bytes::Bytes;

use super::leases::{LeaseId, check_ttl};
use super::record::Item;
pub use super::rejection::{MAX_REQUEST_BYTES, Rejection};
use super::txn::Txn;

/// All results of a reply together have at most this many records. The results beyond it end early, with `more`.
pub const MAX_REPLY_ITEMS: u64 = 100_000;
/// Likewise for the size of their keys and values, which the last record can exceed.
pub const MAX_REPLY_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Gets [`Reply::Txn`].
    Txn(Txn),
    /// Gets [`Reply::Leases`] with the new lease. Without `id`, the store chooses one.
    Grant { id: Option<LeaseId>, ttl: Duration },
    /// Gives each lease its whole time again. Gets [`Reply::Leases`] with those that exist.
    KeepAlive(Vec<LeaseId>),
    /// Ends a lease, and deletes its keys at one version. Gets [`Reply::Done`].
    Revoke(LeaseId),
    /// A read. Gets [`Reply::Leases`] with this lease, if it exists.
    Lease { id: LeaseId, with_keys: bool },
    /// A read. Gets [`Reply::Leases`] with at most `limit` leases after the id `after`.
    Leases { after: Option<LeaseId>, limit: u64 },
    /// Discards the changes before this version. Gets [`Reply::Done`].
    Compact(u64),
    /// Turns the store to format 3, which an older netbelt cannot apply. Until then, only reads are accepted. Gets [`Reply::Done`].
    Switch,
    /// Raises or clears etcd's alarm NOSPACE for a member id. With any alarm, the store counts as full. Gets [`Reply::Done`].
    Alarm { member: u64, is_active: bool },
}

/// `version` is the version of the store after the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// `results` is `None` for a retry whose first attempt has left the history.
    Txn {
        version: u64,
        succeeded: bool,
        results: Option<Vec<OpResult>>,
    },
    Leases {
        version: u64,
        leases: Vec<LeaseInfo>,
    },
    Done {
        version: u64,
    },
    /// Nothing has changed. `oldest` is the oldest version that can be read.
    Rejected {
        version: u64,
        oldest: u64,
        why: Rejection,
    },
}

/// The result of an [`Op`](super::txn::Op). `version` is that of the store after the operation, also for a read of the past. `more` is true
/// if a limit has ended `items` early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// `items` has the previous record, if it was requested and the key existed.
    Put {
        version: u64,
        lease: Option<LeaseId>,
        items: Vec<Item>,
        more: bool,
    },
    Delete {
        version: u64,
        deleted: u64,
        items: Vec<Item>,
        more: bool,
    },
    /// `count` is 0 unless it was requested.
    Get {
        version: u64,
        count: u64,
        items: Vec<Item>,
        more: bool,
    },
    Txn {
        succeeded: bool,
        results: Vec<OpResult>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    pub id: LeaseId,
    pub ttl: Duration,
    pub remaining: Duration,
    /// Empty unless they were requested. At most [`MAX_REPLY_ITEMS`].
    pub keys: Vec<Bytes>,
}

impl Reply {
    /// Returns the key that a transaction with one read has found.
    pub fn first_item(&self) -> Option<Item> {
        let Self::Txn { results: Some(results), .. } = self else { return None };
        let [OpResult::Get { items, .. }] = &results[..] else { return None };
        items.first().cloned()
    }
}

impl Request {
    /// Returns true if the request is served without a log entry.
    pub fn is_read(&self) -> bool {
        match self {
            Self::Txn(txn) => txn.is_read(),
            Self::Lease { .. } | Self::Leases { .. } => true,
            Self::Grant { .. }
            | Self::KeepAlive(_)
            | Self::Revoke(_)
            | Self::Compact(_)
            | Self::Switch
            | Self::Alarm { .. } => false,
        }
    }

    /// Checks what does not depend on the store.
    pub(super) fn check(&self) -> Result<(), Rejection> {
        match self {
            Self::Txn(txn) => txn.check(),
            Self::Grant { ttl, .. } => check_ttl(*ttl),
            Self::KeepAlive(_)
            | Self::Revoke(_)
            | Self::Lease { .. }
            | Self::Leases { .. }
            | Self::Compact(_)
            | Self::Switch
            | Self::Alarm { .. } => Ok(()),
        }
    }
}
