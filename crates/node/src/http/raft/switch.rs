//! Switches the store to data format 3 once every member has shown in a handshake that it can apply that format.
//!
//! An older netbelt stops at the log entry of the switch, so a node whose log has held that entry opens no link to an older node.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;

use super::members_table::Members;
use super::node::RaftApi;
use crate::http::reply::Refusal;
use crate::net::driver::Stopped;
use netbelt_protocols::defaults::{JOIN_PAUSE, REQUEST_TIMEOUT};
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::{EncodedRequest, KeyValue, StoreNode};
use netbelt_protocols::raft::{Index, Payload, Position, RoleName};
use netbelt_protocols::replicated::Ask;

/// How long a request waits for the switch, which follows the first election of a new cluster within milliseconds.
const PATIENCE: Duration = Duration::from_secs(1);

/// Returns when the store has switched.
pub(super) async fn run(node: Arc<RaftApi<KeyValue>>) -> Result<(), Stopped> {
    let switch = Request::Switch.encode(None).expect("the switch has no fields");
    tokio::try_join!(exclude_older_nodes(&node, switch.clone()), propose(&node, switch))?;
    tracing::debug!("the store has data format 3");
    Ok(())
}

async fn propose(node: &RaftApi<KeyValue>, switch: EncodedRequest) -> Result<(), Stopped> {
    loop {
        let members = Arc::clone(&node.info.members);
        let is_due = node.machine.handle.until(move |machine| {
            let leads = machine.raft().role() == RoleName::Leader && machine.state().cluster().is_some();
            let is_due = || leads && members.switch_support().iter().all(|(_, can)| *can == Some(true));
            if machine.state().is_switched() { Some(false) } else { is_due().then_some(true) }
        });
        if !is_due.await? {
            return Ok(());
        }
        if !matches!(node.call(Ask::Write(switch.clone()), REQUEST_TIMEOUT).await, Ok(Ok(_))) {
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }
}

async fn exclude_older_nodes(node: &RaftApi<KeyValue>, switch: EncodedRequest) -> Result<(), Stopped> {
    let (mut scanned, switch, members) =
        (Position::ORIGIN, Payload::Command(switch.into_bytes()), Arc::clone(&node.info.members));
    let exclude = move |machine: &StoreNode| {
        let log = machine.raft().log();
        let from = if log.contains(scanned) { scanned } else { log.base() };
        scanned = log.last();
        let mut new = (from.index.0 + 1..=scanned.index.0).filter_map(|index| log.get(Index(index)));
        (machine.state().is_switched() || new.any(|entry| entry.payload == switch))
            .then(|| members.exclude_older_nodes())
    };
    node.machine.handle.until(exclude).await
}

/// Waits until this node has applied the switch. Fails with the names of the members that prevent it.
pub(super) async fn wait(node: &RaftApi<KeyValue>, timeout: Duration) -> Result<(), Refusal> {
    let is_switched = || node.machine.inspect(|machine| machine.state().is_switched());
    if is_switched().await? {
        return Ok(());
    }
    node.request(Ask::Version, timeout).await??; // this node may lag
    let has_older = node.info.members.switch_support().iter().any(|(_, can)| *can == Some(false));
    let switched = node.machine.handle.until(|machine| machine.state().is_switched().then_some(()));
    if is_switched().await? || !has_older && tokio::time::timeout(PATIENCE.min(timeout), switched).await.is_ok() {
        return Ok(());
    }
    Err(refusal(&node.info.members))
}

fn refusal(members: &Members) -> Refusal {
    let support = members.switch_support();
    let names = |of| support.iter().filter(move |(_, can)| *can == of).map(|(id, _)| id.as_str()).collect::<Vec<_>>();
    let (code, why) = match [Some(false), None].map(|of| names(of).join(", ")) {
        [old, _] if !old.is_empty() => ("old_member", format!("the netbelt on {old} is too old. Upgrade it")),
        [_, unknown] if !unknown.is_empty() => {
            ("not_switched", format!("the netbelt on {unknown} is unknown. Start or remove it"))
        }
        _ => ("not_switched", "the leader has not reached all members yet".to_owned()),
    };
    let body = serde_json::json!({ "error": format!("this request needs data format 3, but {why}"), "code": code });
    Refusal::with_body(StatusCode::SERVICE_UNAVAILABLE, &body).retry_after(1)
}
