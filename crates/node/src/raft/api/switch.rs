//! Switches the store to data format 4. A new cluster begins in format 2, and the switch is an entry of its log, so that all
//! members change at the same position. Every release that may be a peer can apply that entry.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::raft::RoleName;
use netbelt_protocols::replicated::Ask;
use netbelt_wire::defaults::{JOIN_PAUSE, REQUEST_TIMEOUT};

use super::node::RaftApi;
use crate::identity::data_dir::STORE_FORMAT;
use crate::net::driver::Stopped;
use crate::reply::Refusal;

/// Proposes the switch whenever this node leads. Returns when the store has format 4.
pub(super) async fn run(node: Arc<RaftApi<KeyValue>>) -> Result<(), Stopped> {
    let is_due = |machine: &StoreNode| {
        let may_propose = machine.raft().role() == RoleName::Leader && machine.state().cluster().is_some();
        if machine.state().format() >= STORE_FORMAT { Some(false) } else { may_propose.then_some(true) }
    };
    while node.machine.handle.until(is_due).await? {
        let switch = Request::SwitchTo4.encode(None).expect("a switch has no fields");
        if !matches!(node.call(Ask::Write(switch), REQUEST_TIMEOUT).await, Ok(Ok(_))) {
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }
    tracing::debug!("the store has data format {STORE_FORMAT}");
    Ok(())
}

/// Waits until this node has applied the switch to `format`, which follows the first election of a new cluster.
pub(super) async fn wait(node: &RaftApi<KeyValue>, format: u32, timeout: Duration) -> Result<(), Refusal> {
    if node.machine.inspect(move |machine| machine.state().format() >= format).await? {
        return Ok(());
    }
    node.request(Ask::Version, timeout).await??; // fails without a leader
    let switched = node.machine.handle.until(move |machine| (machine.state().format() >= format).then_some(()));
    if tokio::time::timeout(timeout / 2, switched).await.is_ok() {
        return Ok(());
    }
    let why = format!("this request needs data format {format}, and the leader has not switched to it yet");
    Err(Refusal::with_code(StatusCode::SERVICE_UNAVAILABLE, "not_switched", &why).retry_after(1))
}
