//! Reads and writes the keys of the store. Keys and values are any bytes.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use netbelt_wire::defaults::MAX_LIST_LIMIT;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value, json};

use crate::binary::{bytes, either, optional_bytes, with_bytes};
use crate::http::connection::Response;
use crate::lease::{LeaseId, ttl_text};
use crate::request::{Request, encoded, parse};
use crate::{Client, Error};

/// How often a listing starts before it fails because its version leaves the history.
const LIST_ATTEMPTS: usize = 3;

/// A key with its value. Its JSON is that of the HTTP API.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// The key, of 1 to 1024 bytes.
    pub key: Bytes,
    /// The value, of at most 1 MiB.
    pub value: Bytes,
    /// The version that the store got when it set this value.
    pub version: u64,
    /// The lease with which the key ends.
    pub lease: Option<LeaseId>,
    /// The version that created the key. Only a transaction reports it.
    pub created: Option<u64>,
    /// The number of writes since the key was created, starting at 1. Only a transaction reports it.
    pub writes: Option<u64>,
}

#[derive(Deserialize)]
struct ItemJson {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    version: u64,
    lease: Option<LeaseId>,
    created: Option<u64>,
    writes: Option<u64>,
}

impl ItemJson {
    fn into_item(self, known_key: Option<Bytes>) -> Result<Item, String> {
        let Self { key, key_base64, value, value_base64, version, lease, created, writes } = self;
        let key = known_key.or(either("key", key, key_base64)?).ok_or("the field key is missing")?;
        let value = either("value", value, value_base64)?.ok_or("the field value is missing")?;
        Ok(Item { key, value, version, lease, created, writes })
    }
}

impl Item {
    /// Takes all fields except the key from `json`.
    pub(super) fn of(key: Bytes, json: &Value) -> Result<Self, String> {
        ItemJson::deserialize(json).map_err(|error| error.to_string())?.into_item(Some(key))
    }
}

impl<'de> Deserialize<'de> for Item {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        ItemJson::deserialize(json)?.into_item(None).map_err(de::Error::custom)
    }
}

impl TryFrom<Value> for Item {
    type Error = String;

    fn try_from(json: Value) -> Result<Self, String> {
        Self::deserialize(json).map_err(|error| error.to_string())
    }
}

impl Serialize for Item {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut json = with_bytes(with_bytes(json!({}), "key", &self.key), "value", &self.value);
        let Self { version, lease, created, writes, .. } = self;
        let others = [("version", json!(version)), ("lease", json!(lease))];
        for (name, value) in others.into_iter().chain([("created", json!(created)), ("writes", json!(writes))]) {
            if !value.is_null() {
                json[name] = value;
            }
        }
        json.serialize(serializer)
    }
}

/// A listing, or a part of it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Page {
    /// The items, sorted by key.
    pub items: Vec<Item>,
    /// The key after which the next page starts. `None` on the last page.
    pub next: Option<Bytes>,
    /// The version of the store that the items show. A [watch](Client::watch) after it misses nothing. `None` while the data format has no
    /// history.
    pub version: Option<u64>,
}

impl<'de> Deserialize<'de> for Page {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct PageJson {
            items: Vec<Item>,
            next: Option<String>,
            next_base64: Option<String>,
            version: Option<u64>,
        }
        let PageJson { items, next, next_base64, version } = PageJson::deserialize(json)?;
        Ok(Self { items, next: either("next", next, next_base64).map_err(de::Error::custom)?, version })
    }
}

impl TryFrom<Value> for Page {
    type Error = String;

    fn try_from(json: Value) -> Result<Self, String> {
        Self::deserialize(json).map_err(|error| error.to_string())
    }
}

/// The state that a key must have for a write. In another state, the write fails with [`Error::ConditionFailed`], or
/// [`Client::compare_and_put`] returns that state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition<'a> {
    /// Any state.
    Always,
    /// The key does not exist.
    Absent,
    /// The key has this value.
    Value(&'a [u8]),
    /// The key has this version.
    Version(u64),
}

/// The state of a key at the moment when a condition failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Current {
    /// The key did not exist.
    Absent,
    /// The key existed.
    #[non_exhaustive]
    Present {
        /// Its value.
        value: Bytes,
        /// The version of its latest write.
        version: u64,
    },
    /// The node left the value out, because it answered a retry or lacked memory. Read the key.
    Unreported,
}

impl Current {
    /// Returns `None` unless `response` reports a failed condition.
    fn of(response: &Response) -> Option<Self> {
        let body = (response.status == StatusCode::PRECONDITION_FAILED).then(|| response.json())?;
        Some(match (optional_bytes(&body, "value"), body.get("version")) {
            (Ok(Some(value)), Some(version)) if let Some(version) = version.as_u64() => {
                Self::Present { value, version }
            }
            (Ok(None), Some(Value::Null)) if body["earlier"] != true => Self::Absent,
            _ => Self::Unreported,
        })
    }
}

/// How long a key exists. Each write of the key replaces its lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lifetime {
    /// Until it is deleted.
    Unlimited,
    /// For this time. The key gets a lease of its own.
    Ttl(Duration),
    /// Until this lease ends. The write fails with [`Error::NoLease`] if it has ended.
    Lease(LeaseId),
}

impl Lifetime {
    /// Returns the JSON of a put with this lifetime.
    #[doc(hidden)]
    pub fn put(self, key: &[u8], value: &[u8]) -> Value {
        let lifetime = match self {
            Self::Unlimited => json!({}),
            Self::Ttl(ttl) => json!({ "ttl": ttl_text(ttl) }),
            Self::Lease(id) => json!({ "lease": id }),
        };
        with_bytes(with_bytes(lifetime, "key", key), "value", value)
    }
}

impl Client {
    /// Returns the item of `key`, or `None` if the key does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Item>, Error> {
        self.get_at(key, None).await
    }

    /// Like [`get`](Self::get), but at an earlier `version` of the store, if there is one. Fails with [`Error::Compacted`] or
    /// [`Error::Future`] if the history does not have it.
    pub async fn get_at(&self, key: impl AsRef<[u8]>, version: Option<u64>) -> Result<Option<Item>, Error> {
        self.item(at(Request::on_key(Method::GET, &key), version), key.as_ref()).await
    }

    pub(super) async fn item(&self, request: Request, key: &[u8]) -> Result<Option<Item>, Error> {
        let response = self.read(request).await?;
        // The response to an unknown path has the same status, but names no key.
        let names_key = |body: Value| bytes(&body, "key").is_ok() || body["error"] == "key not found";
        let is_absent = response.status == StatusCode::NOT_FOUND && names_key(response.json());
        if is_absent { Ok(None) } else { parse(&response, key).map(Some) }
    }

    /// Sets `key` to `value`, and returns the new item.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Item, Error> {
        self.put_with(key, value, Condition::Always, Lifetime::Unlimited).await
    }

    /// Like [`put`](Self::put), but only if `condition` holds, and with a `lifetime`. The check and the write are atomic.
    pub async fn put_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        condition: Condition<'_>,
        lifetime: Lifetime,
    ) -> Result<Item, Error> {
        let request = put_request(key.as_ref(), value.as_ref(), condition, lifetime);
        parse(&self.write(request).await?, key)
    }

    /// Like [`put_with`](Self::put_with), but a failed condition is the inner error, with the state that the key had at that moment.
    ///
    /// ```no_run
    /// # use netbelt_client::{Client, Condition, Current, Error, Lifetime};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// match client.compare_and_put("owner", "ada", Condition::Absent, Lifetime::Unlimited).await? {
    ///     Ok(item) => println!("ours since version {}", item.version),
    ///     Err(Current::Present { value, .. }) => println!("taken by {value:?}"),
    ///     Err(_) => println!("taken"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn compare_and_put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        condition: Condition<'_>,
        lifetime: Lifetime,
    ) -> Result<Result<Item, Current>, Error> {
        let request = put_request(key.as_ref(), value.as_ref(), condition, lifetime);
        let response = self.write(request).await?;
        Current::of(&response).map_or_else(|| parse(&response, key).map(Ok), |current| Ok(Err(current)))
    }

    /// Deletes `key`, and returns true if it existed. With `if_version`, the key must have this version.
    pub async fn delete(&self, key: impl AsRef<[u8]>, if_version: Option<u64>) -> Result<bool, Error> {
        let request = delete_request(key.as_ref(), if_version);
        Ok(parse::<Value>(&self.write(request).await?, key)?["deleted"] == true)
    }

    /// Deletes `key` if it has this `version`. Otherwise the inner error has the state of the key.
    pub async fn compare_and_delete(&self, key: impl AsRef<[u8]>, version: u64) -> Result<Result<(), Current>, Error> {
        let request = delete_request(key.as_ref(), Some(version));
        let response = self.write(request).await?;
        Current::of(&response)
            .map_or_else(|| parse::<Value>(&response, key).map(|_| Ok(())), |current| Ok(Err(current)))
    }

    /// Deletes the keys that start with `prefix` at one version. The prefix must not be empty. Returns their number, unless the history
    /// has lost it before a retry.
    pub async fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Option<u64>, Error> {
        #[derive(Deserialize)]
        struct Deleted {
            deleted: Option<u64>,
        }
        let request = Request::new(Method::DELETE, format!("/kv?prefix={}", encoded(&prefix)));
        Ok(parse::<Deleted>(&self.write(request).await?, prefix)?.deleted)
    }

    /// Returns all items whose keys start with `prefix`, as they were at one version: `version`, or else the latest. If the result has no
    /// version, writes can have occurred between the pages of a long listing.
    pub async fn list(&self, prefix: impl AsRef<[u8]>, version: Option<u64>) -> Result<Page, Error> {
        let mut attempts = 1;
        loop {
            match self.list_once(prefix.as_ref(), version).await {
                Err(Error::Compacted(_)) if version.is_none() && attempts < LIST_ATTEMPTS => attempts += 1,
                result => return result,
            }
        }
    }

    async fn list_once(&self, prefix: &[u8], version: Option<u64>) -> Result<Page, Error> {
        let mut all = self.page(prefix, None, MAX_LIST_LIMIT, version).await?;
        while let Some(after) = all.next {
            let page = self.page(prefix, Some(&after), MAX_LIST_LIMIT, all.version).await?;
            all.items.extend(page.items);
            all.next = page.next;
        }
        Ok(all)
    }

    /// Like [`list`](Self::list), but starts after the key `after`, and returns at most `limit` items. The highest limit is 1000. For the
    /// next page, pass the `next` and the `version` of this one.
    pub async fn page(
        &self,
        prefix: impl AsRef<[u8]>,
        after: Option<&[u8]>,
        limit: usize,
        version: Option<u64>,
    ) -> Result<Page, Error> {
        parse(&self.read(at(page_request(prefix.as_ref(), after, limit), version)).await?, prefix)
    }

    /// Like [`page`](Self::page), but the values may be left empty, which saves their transfer.
    pub async fn page_of_keys(
        &self,
        prefix: impl AsRef<[u8]>,
        after: Option<&[u8]>,
        limit: usize,
        version: Option<u64>,
    ) -> Result<Page, Error> {
        let header = Some(("prefer", "return=minimal".to_owned()));
        let request = Request { header, ..page_request(prefix.as_ref(), after, limit) };
        parse(&self.read(at(request, version)).await?, prefix)
    }
}

fn page_request(prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Request {
    let after = after.map_or_default(|after| format!("&after={}", encoded(after)));
    Request::new(Method::GET, format!("/kv?prefix={}&limit={limit}{after}", encoded(prefix)))
}

fn put_request(key: &[u8], value: &[u8], condition: Condition<'_>, lifetime: Lifetime) -> Request {
    let mut body = lifetime.put(key, value);
    let mut header = None;
    match condition {
        Condition::Always => {}
        Condition::Absent => body["if_value"] = Value::Null,
        Condition::Value(old) => body = with_bytes(body, "if_value", old),
        Condition::Version(version) => header = Some(if_match(version)),
    }
    Request { header, ..Request::post("/kv", &body) }
}

fn delete_request(key: &[u8], if_version: Option<u64>) -> Request {
    Request { header: if_version.map(if_match), ..Request::on_key(Method::DELETE, key) }
}

fn at(request: Request, version: Option<u64>) -> Request {
    match version {
        Some(version) => request.with_parameter(&format!("version={version}")),
        None => request,
    }
}

fn if_match(version: u64) -> (&'static str, String) {
    ("if-match", format!("\"{version}\""))
}
