//! Finds out whether the server has room for a list, before its first job is stored.

use async_nats::jetstream::ErrorCode;
use serde_json::{Value, json};

use super::error::Error;
use super::server::{Queue, Stream};

/// Returns false if the limits of the stream, the account or the server leave no room for `jobs` more jobs of `bytes` in total.
pub(super) async fn has_room(queue: &Queue, jobs: u64, bytes: u64) -> Result<bool, Error> {
    let info = queue.info(Stream::Jobs).await?;
    if !fits(&info["config"]["max_msgs"], &info["state"]["messages"], jobs)
        || !fits(&info["config"]["max_bytes"], &info["state"]["bytes"], bytes)
    {
        return Ok(false);
    }
    match has_storage(queue, &info["config"], bytes).await {
        Err(Error::Denied(_)) => Ok(true), // a user who may only submit finds out while storing
        known => known,
    }
}

fn fits(limit: &Value, used: &Value, more: u64) -> bool {
    limit.as_u64().is_none_or(|limit| limit == 0 || used.as_u64().unwrap_or(0).saturating_add(more) <= limit)
}

async fn has_storage(queue: &Queue, config: &Value, bytes: u64) -> Result<bool, Error> {
    let account = queue.request("INFO", &json!({})).await?;
    let copies = config["num_replicas"].as_u64().unwrap_or(1);
    if !fits(&account["limits"]["max_storage"], &account["storage"], bytes.saturating_mul(copies)) {
        return Ok(false);
    }
    // The server has reserved the space of a stream with a limit. A cluster reports only the sum over its servers.
    if config["max_bytes"].as_i64() > Some(0) || queue.connection.is_cluster() {
        return Ok(true);
    }
    // The server does not reveal its own limit, but it rejects a stream whose `max_bytes`, added to those of all streams, exceeds it.
    let name = format!("{}_room", queue.stream_name(Stream::Jobs));
    let delete = format!("STREAM.DELETE.{name}");
    // The stream exists only if an earlier check was interrupted.
    if let Err(denied @ Error::Denied(_)) = queue.request(&delete, &json!({})).await {
        return Err(denied);
    }
    let needed = account["storage"].as_u64().unwrap_or(0).saturating_add(bytes);
    let unreserved = needed.saturating_sub(reserved_bytes(queue).await?);
    if unreserved == 0 {
        return Ok(true);
    }
    let created =
        queue.request(&format!("STREAM.CREATE.{name}"), &json!({ "name": name, "max_bytes": unreserved })).await;
    let _ = queue.request(&delete, &json!({})).await; // a concurrent check may have deleted the stream
    // Another error, such as a limit on the number of streams, is no evidence.
    Ok(!created.is_err_and(|error| error.has_code(ErrorCode::STORAGE_RESOURCES_EXCEEDED)))
}

/// Returns the sum of `max_bytes` over the account's streams on disk.
async fn reserved_bytes(queue: &Queue) -> Result<u64, Error> {
    let mut reserved = 0_u64;
    let mut offset = 0;
    loop {
        let list = queue.request("STREAM.LIST", &json!({ "offset": offset })).await?;
        let page = list["streams"].as_array().map_or(&[][..], Vec::as_slice);
        let on_disk = page.iter().map(|stream| &stream["config"]).filter(|config| config["storage"] == "file");
        reserved = on_disk.filter_map(|config| config["max_bytes"].as_u64()).fold(reserved, u64::saturating_add);
        offset += page.len() as u64;
        if page.is_empty() || list["total"].as_u64() <= Some(offset) {
            return Ok(reserved);
        }
    }
}
