//! Transactions: compares, and then the operations of one branch, at one version.

use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::binary::with_bytes;
use crate::request::{Request, parse};
use crate::{Client, Error, Item, LeaseId, Lifetime};

/// A transaction for [`Client::txn`]. All compares see the state before the transaction, and a read sees the writes before it.
///
/// It has at most 128 compares and as many operations in each branch, and writes each key at most once.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Txn {
    compares: Vec<Value>,
    success: Vec<Value>,
    failure: Vec<Value>,
}

/// A set of adjacent keys. A text or bytes convert into the span of this one key.
#[derive(Clone, Debug)]
pub struct Span(Value);

/// A fact about a key. A key that does not exist has the numbers 0, and fails each compare of its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Field<'a> {
    /// Whether the key exists.
    Exists(bool),
    /// Its value.
    Value(&'a [u8]),
    /// The version of its latest write.
    Version(u64),
    /// The version that created it.
    Created(u64),
    /// The number of writes since then.
    Writes(u64),
    /// Its lease.
    Lease(LeaseId),
}

/// How the stored field must relate to the given one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relation {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `>`
    Greater,
}

/// An operation of a transaction. The node rejects an option that does not belong to the operation.
#[derive(Clone, Debug)]
#[must_use]
pub struct Op {
    name: &'static str,
    fields: Value,
}

/// The outcome of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct TxnResult {
    /// True if all compares held.
    pub succeeded: bool,
    /// The version of the store after the transaction.
    pub version: u64,
    /// One result for each operation of the branch that ran. `None` if only a retry was answered, after the first attempt had left the history.
    pub results: Option<Vec<OpResult>>,
}

/// The result of an [`Op`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OpResult {
    /// Of [`Op::put`].
    #[non_exhaustive]
    Put {
        /// The lease of the key.
        lease: Option<LeaseId>,
        /// The item that was replaced, with [`Op::previous`].
        previous: Option<Item>,
    },
    /// Of [`Op::delete`].
    #[non_exhaustive]
    Delete {
        /// The number of deleted keys.
        deleted: u64,
        /// Their items, with [`Op::previous`]. A size limit can end the list early.
        #[serde(default)]
        previous: Vec<Item>,
    },
    /// Of [`Op::get`].
    #[non_exhaustive]
    Get {
        /// The items, sorted by key: at most 1000, and about 4 MiB.
        items: Vec<Item>,
        /// True if a limit has ended the list early.
        more: bool,
    },
    /// Of [`Op::txn`].
    #[non_exhaustive]
    Txn {
        /// True if all its compares held.
        succeeded: bool,
        /// The results of the branch that ran.
        results: Vec<Self>,
    },
}

impl Txn {
    /// Returns a transaction without compares and operations.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a compare, which must hold for every key of `span`.
    pub fn when(mut self, span: impl Into<Span>, relation: Relation, field: Field<'_>) -> Self {
        let mut compare = span.into().0;
        match field {
            Field::Exists(exists) => compare["exists"] = exists.into(),
            Field::Value(value) => compare = with_bytes(compare, "value", value),
            Field::Version(version) => compare["version"] = version.into(),
            Field::Created(version) => compare["created"] = version.into(),
            Field::Writes(writes) => compare["writes"] = writes.into(),
            Field::Lease(id) => compare["lease"] = json!(id),
        }
        match relation {
            Relation::Equal => {}
            Relation::NotEqual => compare["is"] = "!=".into(),
            Relation::Less => compare["is"] = "<".into(),
            Relation::Greater => compare["is"] = ">".into(),
        }
        self.compares.push(compare);
        self
    }

    /// Adds an operation that runs if all compares hold.
    pub fn then(mut self, op: Op) -> Self {
        self.success.push(op.into_json());
        self
    }

    /// Adds an operation that runs if a compare fails.
    pub fn otherwise(mut self, op: Op) -> Self {
        self.failure.push(op.into_json());
        self
    }

    fn to_json(&self) -> Value {
        json!({ "if": self.compares, "then": self.success, "else": self.failure })
    }
}

impl Span {
    /// The keys that start with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self(with_bytes(json!({}), "prefix", prefix.as_ref()))
    }

    /// The keys from `from`, and before `to` if there is one.
    pub fn range(from: impl AsRef<[u8]>, to: Option<&[u8]>) -> Self {
        let end = to.map_or_else(|| json!({}), |to| with_bytes(json!({}), "to", to));
        Self(with_bytes(end, "from", from.as_ref()))
    }
}

impl<K: AsRef<[u8]>> From<K> for Span {
    fn from(key: K) -> Self {
        Self(with_bytes(json!({}), "key", key.as_ref()))
    }
}

impl Op {
    /// Sets `key` to `value`.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::put_with(key, value, Lifetime::Unlimited)
    }

    /// Like [`put`](Self::put), with a `lifetime`.
    pub fn put_with(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lifetime: Lifetime) -> Self {
        Self { name: "put", fields: lifetime.put(key.as_ref(), value.as_ref()) }
    }

    /// Deletes the keys of `span`.
    pub fn delete(span: impl Into<Span>) -> Self {
        Self { name: "delete", fields: span.into().0 }
    }

    /// Reads the keys of `span`.
    pub fn get(span: impl Into<Span>) -> Self {
        Self { name: "get", fields: span.into().0 }
    }

    /// Runs a nested transaction.
    pub fn txn(txn: &Txn) -> Self {
        Self { name: "txn", fields: txn.to_json() }
    }

    /// Makes a put or a delete return the items that it has replaced or deleted.
    pub fn previous(self) -> Self {
        self.with("previous", true.into())
    }

    /// Makes a get read the store as it was at `version`.
    pub fn at(self, version: u64) -> Self {
        self.with("version", version.into())
    }

    /// Makes a get return at most `limit` items.
    pub fn limit(self, limit: usize) -> Self {
        self.with("limit", limit.into())
    }

    fn with(mut self, option: &str, value: Value) -> Self {
        self.fields[option] = value;
        self
    }

    fn into_json(self) -> Value {
        Value::from_iter([(self.name, self.fields)])
    }
}

impl Client {
    /// Runs a transaction at most once. A failed compare is no error. If both branches only read, [`stale`](Self::stale) applies.
    pub async fn txn(&self, txn: &Txn) -> Result<TxnResult, Error> {
        Ok(self.txn_of_json(txn.to_json().to_string().into()).await?.0)
    }

    /// Runs the transaction in `body`, which only the node validates. Also returns the node's response.
    #[doc(hidden)]
    pub async fn txn_of_json(&self, body: Bytes) -> Result<(TxnResult, Bytes), Error> {
        let only_reads = serde_json::from_slice(&body).is_ok_and(|txn| only_reads(&txn));
        let request = Request { body, only_reads, ..Request::new(Method::POST, "/txn") };
        let response = if only_reads { self.read(request).await? } else { self.write(request).await? };
        Ok((parse(&response, "a key of the transaction")?, response.body))
    }
}

fn only_reads(txn: &Value) -> bool {
    let mut ops = ["then", "else"].into_iter().filter_map(|branch| txn[branch].as_array()).flatten();
    ops.all(|op| op.get("put").or_else(|| op.get("delete")).is_none() && only_reads(&op["txn"]))
}
