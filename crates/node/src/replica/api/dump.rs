//! `GET /keys?prefix=` streams a point-in-time copy of the keys and values, with one line of JSON per key. Its header
//! `netbelt-current` is `true` if the copy has every write that was acknowledged before the request.

use hyper::Request;
use hyper::body::{Bytes, Incoming};
use hyper::header::HeaderValue;
use netbelt_client::http::CURRENT;
use netbelt_protocols::kv::Key;
use netbelt_protocols::replica::{Replica, RoleName};
use netbelt_wire::defaults::{CHUNK_BYTES, REQUEST_TIMEOUT};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::sync::mpsc;

use super::node::ReplicaApi;
use super::values::{json_of, text};
use crate::http::exchange::request::Parameters;
use crate::http::exchange::transfers::Part;
use crate::reply::{Refusal, Reply};

#[derive(Serialize)]
struct Item<'a> {
    key: &'a str,
    value: &'a RawValue,
    /// True in all lines but the last, so that a restore notices a cut file.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    more: bool,
}

pub(super) async fn start(node: &ReplicaApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["prefix", "resume", "offset"])?;
    if let Some(rest) = node.dumps.resume(&parameters).await? {
        return Ok(rest);
    }
    let prefix = parameters.get("prefix").unwrap_or_default().to_owned();
    let is_current = node.machine.halted.get().is_none() && node.confirm(REQUEST_TIMEOUT).await?;
    let slot = node.dumps.slot().await.ok_or_else(|| Refusal::unavailable("too many dumps").retry_after(5))?;
    // Collect all items in one step. This is cheap, because the values are reference-counted and not copied.
    let items = node.machine.inspect(move |machine: &Replica| {
        let state = machine.state_to_dump()?;
        let items = state.store().with_prefix(prefix.as_bytes(), None);
        let items: Vec<_> = items.map(|(key, item)| (key.clone(), item.value.clone())).collect();
        Ok((items, machine.role() == RoleName::Leader))
    });
    let (items, still_leads) = items.await?.map_err(|error| node.refusal(&error))?;
    let (parts, body) = mpsc::channel(1);
    tokio::spawn(send(items, parts));
    let mut reply = node.dumps.start(slot, body)?;
    let is_current = HeaderValue::from_static(if is_current && still_leads { "true" } else { "false" });
    reply.headers_mut().insert(CURRENT, is_current);
    Ok(reply)
}

/// Sends all `items` as JSON lines, unless the transfer ends.
async fn send(items: Vec<(Key, Bytes)>, parts: mpsc::Sender<Part>) {
    let mut lines = Vec::new();
    let mut items = items.into_iter().peekable();
    while let Some((key, value)) = items.next() {
        let start = lines.len();
        let line = Item { key: &text(&key), value: &json_of(&value), more: items.peek().is_some() };
        serde_json::to_writer(&mut lines, &line).expect("it is written to memory");
        // Raw JSON can contain line breaks between tokens. Replace them with spaces to keep one item per line.
        for byte in lines[start..].iter_mut().filter(|byte| matches!(**byte, b'\n' | b'\r')) {
            *byte = b' ';
        }
        lines.push(b'\n');
        if lines.len() < CHUNK_BYTES && items.peek().is_some() {
            continue;
        }
        if parts.send(Ok(std::mem::take(&mut lines).into())).await.is_err() {
            return;
        }
    }
}
