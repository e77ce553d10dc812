//! `raft-ctl set`, `cas`, `get`, `del` and `list`.

use std::io::{IsTerminal, Read};

use serde_json::json;

use super::failure::of_write;
use crate::client::{Client, Condition};
use crate::command::escape::{escaped, harmless};
use crate::command::{Failure, Kind, OrFail, Output, stdio};
use crate::defaults::{LIST_LIMIT, MAX_LIST_LIMIT, MAX_VALUE_BYTES};

/// The error for an oversized value on stdin reports the value's size. At most this many extra bytes are read to measure that size.
const MAX_COUNTED: u64 = 1 << 30;

pub(super) async fn set(
    client: &Client,
    key: &str,
    value: String,
    condition: Condition<'_>,
    output: &Output,
) -> Result<(), Failure> {
    let item = client.put_if(key, &from_argument(value)?, condition).await.map_err(of_write)?;
    output.result(&item, || format!("ok, version {}", item.version))
}

pub(super) async fn get(client: &Client, key: &str, output: &Output) -> Result<(), Failure> {
    let item = client.get(key).await?.ok_or_else(|| not_found(key))?;
    let to_person = std::io::stdout().is_terminal();
    output.result(&item, || if to_person { harmless(&item.value).into_owned() } else { item.value.clone() })
}

pub(super) async fn delete(client: &Client, key: &str, version: Option<u64>, output: &Output) -> Result<(), Failure> {
    if !client.delete(key, version).await.map_err(of_write)? {
        return Err(not_found(key));
    }
    output.result(&json!({ "key": key, "deleted": true }), || format!("deleted {}", escaped(key)))
}

fn not_found(key: &str) -> Failure {
    Failure::new(Kind::No, format!("key not found: {}", escaped(key)))
}

/// Lists the keys that start with `prefix`, and prints each page as it arrives.
pub(super) async fn list(
    client: &Client,
    prefix: &str,
    limit: Option<usize>,
    keys: bool,
    output: &Output,
) -> Result<(), Failure> {
    let (mut left, mut after) = (limit.unwrap_or(usize::MAX), None);
    let most = if limit.is_some() { LIST_LIMIT } else { MAX_LIST_LIMIT };
    while left > 0 {
        let page = client.page(prefix, after.as_deref(), left.min(most)).await?;
        for item in &page.items {
            let key = escaped(&item.key);
            if keys {
                output.result(&json!({ "key": item.key, "version": item.version }), || key.into_owned())?;
            } else {
                output.result(item, || format!("{key}\t{}", escaped(&item.value)))?;
            }
        }
        left = if page.next.is_some() { left.saturating_sub(page.items.len()) } else { 0 };
        after = page.next;
    }
    Ok(())
}

/// Returns `value`, or the content of stdin if `value` is `-`.
fn from_argument(value: String) -> Result<String, Failure> {
    if value != "-" {
        return Ok(value);
    }
    let (mut bytes, mut stdin) = (Vec::new(), stdio::stdin());
    let read = stdin.by_ref().take(MAX_VALUE_BYTES as u64 + 1).read_to_end(&mut bytes);
    read.or_fail(Kind::Usage).map_err(|failure| failure.context("cannot read the value from stdin"))?;
    if bytes.len() > MAX_VALUE_BYTES {
        // Count the remaining bytes for the error message, but only up to a limit, because stdin may be endless.
        let rest = std::io::copy(&mut stdin.take(MAX_COUNTED), &mut std::io::sink()).unwrap_or_default();
        let (more, size) = (if rest == MAX_COUNTED { "more than " } else { "" }, bytes.len() as u64 + rest);
        let message = format!("a value has at most {MAX_VALUE_BYTES} bytes (1 MiB), and stdin has {more}{size}");
        return Err(Failure::new(Kind::Peer, message)); // same exit code as a rejection by the node
    }
    let text = String::from_utf8(bytes).or_fail(Kind::Usage);
    text.map_err(|failure| failure.context("the value from stdin is not UTF-8 text"))
}
