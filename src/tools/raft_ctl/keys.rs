//! `raft-ctl set`, `cas`, `get`, `del` and `list`.

use std::io::{IsTerminal, Read};

use hyper::Method;
use hyper::body::Bytes;
use serde_json::{Value, json};

use super::client_name::write;
use super::cluster::{Cluster, Request, cell, expect_done, expect_ok};
use crate::command::escape::{escaped, harmless};
use crate::command::stdio;
use crate::command::{Failure, Kind, Output};
use crate::defaults::{LIST_LIMIT, MAX_LIST_LIMIT, MAX_VALUE_BYTES};
use crate::tools::encoded;

/// The error for an oversized value on stdin reports the value's size. At most this many extra bytes are read to measure that size.
const MAX_COUNTED: u64 = 1 << 30;

/// Sets `key`. If `if_value` or `if_version` is given, the current value or version must match.
pub(super) async fn set(
    cluster: &Cluster,
    key: &str,
    value: String,
    if_value: Option<Value>,
    if_version: Option<u64>,
    output: &Output,
) -> Result<(), Failure> {
    let mut body = json!({ "key": key, "value": from_argument(value)? });
    if let Some(if_value) = if_value {
        body["if_value"] = if_value;
    }
    let item = expect_done(&write(cluster, Request::set(&body).if_version(if_version)).await?, key)?;
    output.result(&item, || format!("ok, version {}", item["version"]))
}

pub(super) async fn get(cluster: &Cluster, key: &str, stale: bool, output: &Output) -> Result<(), Failure> {
    let answer = cluster.send(Request::get(&format!("/kv/{}", encoded(key)), stale)).await?;
    let item = expect_ok(&answer, key)?;
    let value = item["value"].as_str().unwrap_or_default();
    let to_person = std::io::stdout().is_terminal();
    output.result(&item, || if to_person { harmless(value).into_owned() } else { value.to_owned() })
}

/// Deletes `key`. If `if_version` is given, the current version must match.
pub(super) async fn delete(
    cluster: &Cluster,
    key: &str,
    if_version: Option<u64>,
    output: &Output,
) -> Result<(), Failure> {
    let path = format!("/kv/{}", encoded(key));
    let request = Request::write(Method::DELETE, path, Bytes::new()).if_version(if_version);
    let answer = expect_done(&write(cluster, request).await?, key)?;
    if answer["deleted"] == json!(true) {
        output.result(&answer, || format!("deleted {}", escaped(key)))
    } else {
        Err(Failure::new(Kind::No, format!("key not found: {}", escaped(key))))
    }
}

/// Lists the keys that start with `prefix`, and prints each page as it arrives.
pub(super) async fn list(
    cluster: &Cluster,
    prefix: &str,
    limit: Option<usize>,
    keys: bool,
    stale: bool,
    output: &Output,
) -> Result<(), Failure> {
    let mut left = limit.unwrap_or(usize::MAX);
    let mut after = None::<String>;
    let page = if limit.is_some() { LIST_LIMIT } else { MAX_LIST_LIMIT };
    while left > 0 {
        let mut path = format!("/kv?prefix={}&limit={}", encoded(prefix), left.min(page));
        if let Some(after) = &after {
            path += &format!("&after={}", encoded(after));
        }
        let answer = expect_ok(&cluster.send(Request::get(&path, stale)).await?, prefix)?;
        let items = answer["items"].as_array().map(Vec::as_slice).unwrap_or_default();
        for item in items {
            let key = item["key"].as_str().unwrap_or_default();
            if keys {
                output.result(&json!({ "key": key, "version": item["version"] }), || escaped(key).into_owned())?;
            } else {
                output.result(item, || format!("{}\t{}", escaped(key), cell(&item["value"])))?;
            }
        }
        left -= items.len().min(left);
        match answer["next"].as_str() {
            Some(next) => after = Some(next.to_owned()),
            None => break,
        }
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
    read.map_err(|error| Failure::usage(format!("cannot read the value from stdin: {error}")))?;
    if bytes.len() > MAX_VALUE_BYTES {
        // Count the remaining bytes for the error message, but only up to a limit, because stdin may be endless.
        let rest = std::io::copy(&mut stdin.take(MAX_COUNTED), &mut std::io::sink()).unwrap_or_default();
        let (more, size) = (if rest == MAX_COUNTED { "more than " } else { "" }, bytes.len() as u64 + rest);
        let message = format!("a value has at most {MAX_VALUE_BYTES} bytes (1 MiB), and stdin has {more}{size}");
        return Err(Failure::new(Kind::Peer, message)); // same exit code as a rejection by the node
    }
    String::from_utf8(bytes)
        .map_err(|error| Failure::usage(format!("the value from stdin is not UTF-8 text: {}", error.utf8_error())))
}
