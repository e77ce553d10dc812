//! Switches the store to a newer data format once every member has shown in a handshake that it can apply that format.
//!
//! An older netbelt stops at the log entry of a switch, so a node whose log has held that entry opens no link to an older node.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;

use super::members_table::Members;
use super::node::RaftApi;
use crate::http::reply::Refusal;
use crate::net::driver::Stopped;
use crate::net::identity::data_dir::STORE_FORMAT;
use netbelt_protocols::defaults::{JOIN_PAUSE, REQUEST_TIMEOUT};
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::{EncodedRequest, KeyValue, StoreNode};
use netbelt_protocols::raft::{Index, Payload, Position, RoleName};
use netbelt_protocols::replicated::Ask;

/// How long a request waits for the switch, which follows the first election of a new cluster within milliseconds.
const PATIENCE: Duration = Duration::from_secs(1);

/// Returns when the store has the newest format.
pub(super) async fn run(node: Arc<RaftApi<KeyValue>>) -> Result<(), Stopped> {
    tokio::try_join!(exclude_older_nodes(&node), propose(&node))?;
    tracing::debug!("the store has data format {STORE_FORMAT}");
    Ok(())
}

/// Takes 3 or 4.
fn switch_to(format: u32) -> EncodedRequest {
    if format == 3 { Request::Switch } else { Request::SwitchTo4 }.encode(None).expect("a switch has no fields")
}

async fn propose(node: &RaftApi<KeyValue>) -> Result<(), Stopped> {
    loop {
        let members = Arc::clone(&node.info.members);
        let due = node.machine.handle.until(move |machine| {
            let current = machine.state().format();
            if current == STORE_FORMAT {
                return Some(None);
            } else if machine.raft().role() != RoleName::Leader || machine.state().cluster().is_none() {
                return None;
            }
            let common = members.formats().into_iter().map(|(_, format)| format).fold(Some(STORE_FORMAT), Ord::min);
            (common > Some(current)).then_some(common)
        });
        let Some(format) = due.await? else { return Ok(()) };
        if !matches!(node.call(Ask::Write(switch_to(format)), REQUEST_TIMEOUT).await, Ok(Ok(_))) {
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }
}

async fn exclude_older_nodes(node: &RaftApi<KeyValue>) -> Result<(), Stopped> {
    let switches = [3, 4].map(|format| (format, Payload::Command(switch_to(format).into_bytes())));
    let members = Arc::clone(&node.info.members);
    let mut scanned = Position::ORIGIN;
    let exclude = move |machine: &StoreNode| {
        let log = machine.raft().log();
        let from = if log.contains(scanned) { scanned } else { log.base() };
        scanned = log.last();
        let new = (from.index.0 + 1..=scanned.index.0).filter_map(|index| log.get(Index(index)));
        let logged = new.filter_map(|entry| switches.iter().find(|(_, switch)| entry.payload == *switch));
        let format = logged.map(|(format, _)| *format).fold(machine.state().format(), Ord::max);
        if format > members.required_format().max(2) {
            members.require_format(format);
        }
        (format == STORE_FORMAT).then_some(())
    };
    node.machine.handle.until(exclude).await
}

/// Waits until this node has applied the switch to `format`. Fails with the names of the members that prevent it.
pub(super) async fn wait(node: &RaftApi<KeyValue>, format: u32, timeout: Duration) -> Result<(), Refusal> {
    let is_switched = || node.machine.inspect(move |machine| machine.state().format() >= format);
    if is_switched().await? {
        return Ok(());
    }
    node.request(Ask::Version, timeout).await??; // this node may lag
    let has_older = node.info.members.formats().iter().any(|(_, newest)| newest.is_some_and(|newest| newest < format));
    let switched = node.machine.handle.until(move |machine| (machine.state().format() >= format).then_some(()));
    if is_switched().await? || !has_older && tokio::time::timeout(PATIENCE.min(timeout), switched).await.is_ok() {
        return Ok(());
    }
    Err(refusal(&node.info.members, format))
}

fn refusal(members: &Members, format: u32) -> Refusal {
    let formats = members.formats();
    let names = |can_apply: Option<bool>| {
        let found = formats.iter().filter(|(_, newest)| newest.map(|newest| newest >= format) == can_apply);
        found.map(|(id, _)| id.as_str()).collect::<Vec<_>>().join(", ")
    };
    let (code, why) = match [Some(false), None].map(names) {
        [old, _] if !old.is_empty() => ("old_member", format!("the netbelt on {old} is too old. Upgrade it")),
        [_, unknown] if !unknown.is_empty() => {
            ("not_switched", format!("the netbelt on {unknown} is unknown. Start or remove it"))
        }
        _ => ("not_switched", "the leader has not reached all members yet".to_owned()),
    };
    let body =
        serde_json::json!({ "error": format!("this request needs data format {format}, but {why}"), "code": code });
    Refusal::with_body(StatusCode::SERVICE_UNAVAILABLE, &body).retry_after(1)
}
