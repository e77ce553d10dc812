//! Transactions: compares, then the operations of one branch, at one version. The semantics are those of etcd's `Txn`.
//!
//! All compares, nested ones too, see the state before the transaction. A read sees the earlier writes of its transaction.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};

use super::leases::{LeaseId, check_ttl};
pub use super::rejection::MAX_OPERATIONS;
use super::rejection::Rejection;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    pub compares: Vec<Compare>,
    /// Runs if all compares hold.
    pub success: Vec<Op>,
    pub failure: Vec<Op>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put(Put),
    Delete(Delete),
    Get(Get),
    Txn(Txn),
}

/// A set of adjacent keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Span {
    Key(Bytes),
    /// From the first key, and before the second. Empty if they are reversed.
    Between(Bytes, Bytes),
    From(Bytes),
}

/// Holds if it holds for every key of the span. Without any key, a number counts as 0, and a compare of the value fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    pub span: Span,
    /// How the stored field must relate to `target`.
    pub relation: Relation,
    pub target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Equal,
    NotEqual,
    Greater,
    Less,
}

/// A field of a [`Record`](super::record::Record), and the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Value(Bytes),
    Version(i64),
    Created(i64),
    Writes(i64),
    Lease(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    pub key: Bytes,
    /// `None` keeps the value of an existing key.
    pub value: Option<Bytes>,
    pub lifetime: Lifetime,
    /// Whether the result has the previous record.
    pub previous: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    Unlimited,
    /// Keeps the lease of an existing key.
    Unchanged,
    Lease(LeaseId),
    /// Attaches the key to a new lease, which ends with its last key.
    Ttl(Duration),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delete {
    pub span: Span,
    /// Whether the result has the deleted records.
    pub previous: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Get {
    pub span: Span,
    /// Reads the store as it was at this version.
    pub at: Option<u64>,
    pub limit: u64,
    /// The result ends early once its keys and values have this size.
    pub max_bytes: u64,
    /// Leaves the values empty.
    pub keys_only: bool,
    /// Counts all keys of the span, regardless of the limits and the filters.
    pub count: bool,
    pub order: Order,
    pub descending: bool,
    /// The lowest and the highest version of a record in the result.
    pub versions: (u64, u64),
    /// Likewise for the version of its creation.
    pub created: (u64, u64),
}

/// The field by which a result is sorted. Equal records stay in ascending order of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Key,
    Version,
    Created,
    Writes,
    Value,
}

impl Span {
    pub fn prefix(prefix: Bytes) -> Self {
        let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else { return Self::From(prefix) };
        let mut end = prefix[..=last].to_vec();
        end[last] += 1;
        Self::Between(prefix, end.into())
    }

    /// Returns the part of this span that follows `key`.
    #[must_use]
    pub fn after(self, key: &[u8]) -> Self {
        let next = Bytes::from([key, &[0]].concat());
        match self {
            Self::Key(only) if only < next => Self::Between(next, only),
            Self::Key(only) => Self::Key(only),
            Self::Between(start, end) => Self::Between(start.max(next), end),
            Self::From(start) => Self::From(start.max(next)),
        }
    }

    /// Returns bounds that are never reversed.
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        match self {
            Self::Key(key) => (Bound::Included(key), Bound::Included(key)),
            Self::Between(start, end) => (Bound::Included(start), Bound::Excluded(end.max(start))),
            Self::From(start) => (Bound::Included(start), Bound::Unbounded),
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(only) => only == key,
            Self::Between(start, end) => **start <= *key && *key < **end,
            Self::From(start) => **start <= *key,
        }
    }
}

impl Put {
    pub const fn new(key: Bytes, value: Bytes) -> Self {
        Self { key, value: Some(value), lifetime: Lifetime::Unlimited, previous: false }
    }

    fn check(&self) -> Result<(), Rejection> {
        if !(1..=MAX_KEY_BYTES).contains(&self.key.len()) {
            return Err(Rejection::KeySize);
        }
        if self.value.as_ref().is_some_and(|value| value.len() > MAX_STORED_VALUE_BYTES) {
            return Err(Rejection::ValueSize);
        }
        if let Lifetime::Ttl(ttl) = self.lifetime { check_ttl(ttl) } else { Ok(()) }
    }
}

impl Get {
    /// Reads all current records of `span`, sorted by key.
    pub const fn new(span: Span) -> Self {
        Self {
            span,
            at: None,
            limit: u64::MAX,
            max_bytes: u64::MAX,
            keys_only: false,
            count: false,
            order: Order::Key,
            descending: false,
            versions: (0, u64::MAX),
            created: (0, u64::MAX),
        }
    }
}

impl From<Op> for Txn {
    fn from(op: Op) -> Self {
        Self { success: vec![op], ..Self::default() }
    }
}

impl Txn {
    /// Returns true if neither branch can change the store.
    pub fn is_read(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| match op {
            Op::Put(_) | Op::Delete(_) => false,
            Op::Get(_) => true,
            Op::Txn(txn) => txn.is_read(),
        })
    }

    /// Checks the limits, and that no run can put a key twice, or put and delete it.
    pub(super) fn check(&self) -> Result<(), Rejection> {
        self.check_limits(MAX_OPERATIONS)?;
        if matches!(
            (&self.success[..], &self.failure[..]),
            ([Op::Put(_) | Op::Delete(_) | Op::Get(_)], [] | [Op::Get(_)])
        ) {
            return Ok(()); // the usual request needs no sets
        }
        Writes::of(&self.success).and(Writes::of(&self.failure)).map(drop)
    }

    fn check_limits(&self, most: usize) -> Result<(), Rejection> {
        let longest = self.compares.len().max(self.success.len()).max(self.failure.len());
        let left = most.checked_sub(longest).ok_or(Rejection::TooManyOperations)?;
        self.success.iter().chain(&self.failure).try_for_each(|op| match op {
            Op::Put(put) => put.check(),
            Op::Delete(_) | Op::Get(_) => Ok(()),
            Op::Txn(txn) => txn.check_limits(left),
        })
    }
}

/// The keys that some operations can write.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<&'a Span>,
}

impl<'a> Writes<'a> {
    fn of(ops: &'a [Op]) -> Result<Self, Rejection> {
        let mut all = Self::default();
        for op in ops {
            let mut own = Self::default();
            match op {
                Op::Put(put) => _ = own.puts.insert(&put.key),
                Op::Delete(delete) => own.deletes.push(&delete.span),
                Op::Get(_) => {}
                Op::Txn(txn) => {
                    own = Self::of(&txn.success)?;
                    own.add(Self::of(&txn.failure)?); // only one branch runs
                }
            }
            if !own.puts.is_disjoint(&all.puts) || own.deletes_put_of(&all) || all.deletes_put_of(&own) {
                return Err(Rejection::DuplicateKey);
            }
            all.add(own);
        }
        Ok(all)
    }

    fn add(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }

    fn deletes_put_of(&self, other: &Self) -> bool {
        self.deletes.iter().any(|span| other.puts.range::<[u8], _>(span.bounds()).next().is_some())
    }
}
