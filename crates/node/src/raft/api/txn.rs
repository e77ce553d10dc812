//! The JSON of transactions and of their results.

use bytes::Bytes;
use hyper::StatusCode;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::request::OpResult;
use netbelt_protocols::kv::txn::{Compare, Delete, Get, Op, Put, Relation, Span, Target, Txn};
use netbelt_wire::defaults::{MAX_LIST_BYTES, MAX_LIST_LIMIT};
use serde::{Deserialize, Serialize};

use crate::http::exchange::json_scan::{JsonScan, MAX_JSON_VALUES};
use crate::http::exchange::request::from_json;
use crate::kv::binary::{Named, optional, required};
use crate::kv::keys::{lease_id, lifetime};
use crate::reply::Refusal;

pub(in crate::raft) fn parse(body: &[u8]) -> Result<Txn, Refusal> {
    let mut scan = JsonScan::default();
    scan.find_end(body);
    if scan.has_too_many_values() {
        let why = format!("a transaction has at most {MAX_JSON_VALUES} JSON values");
        return Err(Refusal::with_code(StatusCode::BAD_REQUEST, "too_many_operations", &why));
    }
    from_json::<TxnJson>(body)?.convert()
}

/// Declares a JSON object that starts with the fields of a span. serde cannot reject unknown fields beside flattened ones.
macro_rules! with_span {
    ($name:ident { $($field:ident: $type:ty),* }) => {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct $name {
            key: Option<String>,
            key_base64: Option<String>,
            prefix: Option<String>,
            prefix_base64: Option<String>,
            from: Option<String>,
            from_base64: Option<String>,
            to: Option<String>,
            to_base64: Option<String>,
            $($field: Option<$type>),*
        }

        impl $name {
            fn take_span(&mut self) -> Result<Span, Refusal> {
                span([
                    optional("key", self.key.take(), self.key_base64.take())?,
                    optional("prefix", self.prefix.take(), self.prefix_base64.take())?,
                    optional("from", self.from.take(), self.from_base64.take())?,
                    optional("to", self.to.take(), self.to_base64.take())?,
                ])
            }
        }
    };
}

fn span(fields: [Option<Bytes>; 4]) -> Result<Span, Refusal> {
    match fields {
        [Some(key), None, None, None] if key.is_empty() => Err(Refusal::bad_request("a key cannot be empty")),
        [Some(key), None, None, None] => Ok(Span::Key(key)),
        [None, Some(prefix), None, None] => Ok(Span::prefix(prefix)),
        [None, None, Some(from), None] => Ok(Span::From(from)),
        [None, None, Some(from), Some(to)] => Ok(Span::Between(from, to)),
        _ => {
            Err(Refusal::bad_request("a compare, get or delete needs one of key, prefix, and from with an optional to"))
        }
    }
}

with_span!(CompareJson {
    value: String,
    value_base64: String,
    version: i64,
    created: i64,
    writes: i64,
    lease: String,
    exists: bool,
    is: String
});
with_span!(DeleteJson { previous: bool });
with_span!(GetJson { version: u64, limit: usize });

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TxnJson {
    #[serde(default)]
    r#if: Vec<CompareJson>,
    #[serde(default)]
    then: Vec<OpJson>,
    #[serde(default)]
    r#else: Vec<OpJson>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum OpJson {
    Put(PutJson),
    Delete(DeleteJson),
    Get(GetJson),
    Txn(TxnJson),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PutJson {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    ttl: Option<String>,
    lease: Option<String>,
    #[serde(default)]
    previous: bool,
}

impl TxnJson {
    fn convert(self) -> Result<Txn, Refusal> {
        let ops = |ops: Vec<OpJson>| ops.into_iter().map(OpJson::convert).collect::<Result<_, _>>();
        let compares = self.r#if.into_iter().map(CompareJson::convert).collect::<Result<_, _>>()?;
        Ok(Txn { compares, success: ops(self.then)?, failure: ops(self.r#else)? })
    }
}

impl CompareJson {
    fn convert(mut self) -> Result<Compare, Refusal> {
        let span = self.take_span()?;
        let relation = match (self.is.as_deref(), self.exists) {
            (None | Some("="), Some(true)) | (Some("!="), None | Some(false)) => Relation::NotEqual,
            (None | Some("=" | "!="), _) => Relation::Equal,
            (Some("<"), None) => Relation::Less,
            (Some(">"), None) => Relation::Greater,
            (Some(_), _) => {
                return Err(Refusal::bad_request("\"is\" must be =, !=, < or >, and = or != for exists"));
            }
        };
        let targets = [
            optional("value", self.value, self.value_base64)?.map(Target::Value),
            self.version.map(Target::Version),
            self.created.or(self.exists.map(|_| 0)).map(Target::Created),
            self.writes.map(Target::Writes),
            self.lease.as_deref().map(lease_id).transpose()?.map(|id| Target::Lease(id.get())),
        ];
        let mut targets = targets.into_iter().flatten();
        match (targets.next(), targets.next(), self.created.and(self.exists)) {
            (Some(target), None, None) => Ok(Compare { span, relation, target }),
            _ => Err(Refusal::bad_request("a compare needs one of value, version, created, writes, lease and exists")),
        }
    }
}

impl OpJson {
    fn convert(self) -> Result<Op, Refusal> {
        Ok(match self {
            Self::Put(put) => Op::Put(Put {
                key: required("key", put.key, put.key_base64)?,
                value: Some(required("value", put.value, put.value_base64)?),
                lifetime: lifetime(put.ttl.as_deref(), put.lease.as_deref())?,
                previous: put.previous,
            }),
            Self::Delete(delete) if [&delete.prefix, &delete.prefix_base64].contains(&&Some(String::new())) => {
                return Err(Refusal::bad_request(
                    "the prefix of a delete is empty. To delete all keys, use \"from\":\"\"",
                ));
            }
            Self::Delete(mut delete) => {
                Op::Delete(Delete { span: delete.take_span()?, previous: delete.previous == Some(true) })
            }
            Self::Get(GetJson { limit: Some(limit), .. }) if !(1..=MAX_LIST_LIMIT).contains(&limit) => {
                return Err(Refusal::bad_request(&format!("limit must be a number from 1 to {MAX_LIST_LIMIT}")));
            }
            Self::Get(mut get) => Op::Get(page(get.take_span()?, get.version, get.limit.unwrap_or(MAX_LIST_LIMIT))),
            Self::Txn(txn) => Op::Txn(txn.convert()?),
        })
    }
}

/// Returns the read of one page of `span`.
pub(in crate::raft) const fn page(span: Span, at: Option<u64>, limit: usize) -> Get {
    let mut get = Get::new(span);
    get.at = at;
    get.limit = limit as u64;
    get.max_bytes = MAX_LIST_BYTES as u64;
    get
}

#[derive(Serialize)]
pub(in crate::raft) struct TxnReply<'a> {
    succeeded: bool,
    version: u64,
    results: Option<Vec<ResultJson<'a>>>,
}

impl<'a> TxnReply<'a> {
    pub(in crate::raft) fn new(succeeded: bool, version: u64, results: Option<&'a [OpResult]>) -> Self {
        Self { succeeded, version, results: results.map(|results| results.iter().map(ResultJson::new).collect()) }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum ResultJson<'a> {
    Put {
        version: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        lease: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        previous: Option<ItemJson<'a>>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        more: bool,
    },
    Delete {
        deleted: u64,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        previous: Vec<ItemJson<'a>>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        more: bool,
    },
    Get {
        items: Vec<ItemJson<'a>>,
        more: bool,
    },
    Txn {
        succeeded: bool,
        results: Vec<Self>,
    },
}

impl<'a> ResultJson<'a> {
    fn new(result: &'a OpResult) -> Self {
        let all = |items: &'a [Item]| items.iter().map(ItemJson::new).collect();
        match *result {
            OpResult::Put { version, lease, ref items, more } => Self::Put {
                version,
                lease: lease.map(|id| id.to_string()),
                previous: items.first().map(ItemJson::new),
                more,
            },
            OpResult::Delete { deleted, ref items, more, .. } => Self::Delete { deleted, previous: all(items), more },
            OpResult::Get { ref items, more, .. } => Self::Get { items: all(items), more },
            OpResult::Txn { succeeded, ref results } => {
                Self::Txn { succeeded, results: results.iter().map(Self::new).collect() }
            }
        }
    }
}

#[derive(Serialize)]
struct ItemJson<'a> {
    #[serde(flatten)]
    key: Named<'a>,
    #[serde(flatten)]
    value: Named<'a>,
    version: u64,
    created: u64,
    writes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

impl<'a> ItemJson<'a> {
    fn new(Item { key, record }: &'a Item) -> Self {
        Self {
            key: Named("key", key),
            value: Named("value", &record.current.value),
            version: record.current.version,
            created: record.created,
            writes: record.writes,
            lease: record.lease.map(|id| id.to_string()),
        }
    }
}
