//! Reads and writes the keys of the store.

use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::request::{Request, encoded, parse};
use super::{Client, Error};
use netbelt_protocols::defaults::MAX_LIST_LIMIT;

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Item {
    /// The key, of 1 to 1024 bytes.
    pub key: String,
    /// The value, of at most 1 MiB.
    pub value: String,
    /// The version that the store got when it set this value.
    pub version: u64,
}

/// A part of a listing.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Page {
    /// The items, sorted by key.
    pub items: Vec<Item>,
    /// The key after which the next page starts. `None` on the last page.
    pub next: Option<String>,
}

/// The state that a key must have for a write. In another state, the write fails with [`Error::ConditionFailed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition<'a> {
    /// Any state.
    Always,
    /// The key does not exist.
    Absent,
    /// The key has this value.
    Value(&'a str),
    /// The key has this version.
    Version(u64),
}

impl Client {
    /// Returns the item of `key`, or `None` if the key does not exist.
    pub async fn get(&self, key: &str) -> Result<Option<Item>, Error> {
        let response = self.read(Request::on_key(Method::GET, key)).await?;
        // The response to an unknown path has the same status, but names no key.
        let names_key = |body: Value| body["key"].is_string() || body["error"] == "key not found";
        let is_absent = response.status == StatusCode::NOT_FOUND && names_key(response.json());
        if is_absent { Ok(None) } else { parse(&response, key).map(Some) }
    }

    /// Sets `key` to `value`, and returns the new item.
    pub async fn put(&self, key: &str, value: &str) -> Result<Item, Error> {
        self.put_if(key, value, Condition::Always).await
    }

    /// Like [`put`](Self::put), but only if `condition` holds. The check and the write are atomic.
    pub async fn put_if(&self, key: &str, value: &str, condition: Condition<'_>) -> Result<Item, Error> {
        let (mut body, mut header) = (json!({ "key": key, "value": value }), None);
        match condition {
            Condition::Always => {}
            Condition::Absent => body["if_value"] = Value::Null,
            Condition::Value(old) => body["if_value"] = old.into(),
            Condition::Version(version) => header = Some(if_match(version)),
        }
        parse(&self.write(Request { condition: header, ..Request::post("/kv", &body) }).await?, key)
    }

    /// Deletes `key`, and returns true if it existed. With `if_version`, the key must have this version.
    pub async fn delete(&self, key: &str, if_version: Option<u64>) -> Result<bool, Error> {
        let request = Request { condition: if_version.map(if_match), ..Request::on_key(Method::DELETE, key) };
        Ok(parse::<Value>(&self.write(request).await?, key)?["deleted"] == true)
    }

    /// Returns the items whose keys start with `prefix`, sorted by key. Writes can occur between the pages of a long listing.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Item>, Error> {
        let Page { mut items, mut next } = self.page(prefix, None, MAX_LIST_LIMIT).await?;
        while let Some(after) = next {
            let page = self.page(prefix, Some(&after), MAX_LIST_LIMIT).await?;
            items.extend(page.items);
            next = page.next;
        }
        Ok(items)
    }

    /// Like [`list`](Self::list), but starts after the key `after`, and returns at most `limit` items. The highest limit is 1000.
    pub async fn page(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, Error> {
        let after = after.map(|after| format!("&after={}", encoded(after))).unwrap_or_default();
        let path = format!("/kv?prefix={}&limit={limit}{after}", encoded(prefix));
        parse(&self.read(Request::new(Method::GET, path)).await?, prefix)
    }
}

fn if_match(version: u64) -> (&'static str, String) {
    ("if-match", format!("\"{version}\""))
}
