//! Requests to the running nodes: which node leads, and which peers a node ignores.

use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::args::NodeKind;
use super::directory::{Cluster, Node, names};
use super::process::{self, POLL};
use crate::command::{Failure, Kind};
use crate::defaults::{REQUEST_TIMEOUT, STATUS_TIMEOUT};
use crate::http::client::{Client, ClientError};

/// Returns the nodes that lead. Only replica-nodes can have several leaders.
pub(super) async fn leaders(cluster: &Cluster) -> Result<Vec<Node>, Failure> {
    let mut requests = JoinSet::new();
    for node in cluster.nodes().filter(|node| process::find(cluster, *node).is_some()) {
        let cluster = cluster.clone();
        let path = if cluster.kind == NodeKind::Raft { "/status" } else { "/leader" };
        requests.spawn(async move { (node, ask(&cluster, node, Method::GET, path, None, STATUS_TIMEOUT).await) });
    }
    if requests.is_empty() {
        return Err(Failure::new(Kind::NoLeader, format!("no node is running. Start them with {}", cluster.kind.up())));
    }
    let mut answers = Vec::new();
    for (node, answer) in requests.join_all().await {
        match answer {
            Ok((StatusCode::OK, body)) => answers.push((node, body)),
            Err(failure) if failure.kind == Kind::Peer => return Err(failure),
            Ok(_) | Err(_) => {}
        }
    }
    if cluster.kind == NodeKind::Raft {
        // A deposed leader keeps its role until it learns of the later term.
        let term = answers.iter().filter_map(|(_, status)| status["term"].as_u64()).max();
        answers.retain(|(_, status)| status["state"] == "leader" && status["term"].as_u64() == term);
    }
    let mut leaders: Vec<_> = answers.into_iter().map(|(node, _)| node).collect();
    leaders.sort();
    Ok(leaders)
}

/// Waits until there is a leader. Gives up as soon as `check` fails.
pub(super) async fn wait_for_leaders(
    cluster: &Cluster,
    check: impl Fn() -> Result<(), Failure>,
) -> Result<Vec<Node>, Failure> {
    // The default election timeout of replica-node may expire twice.
    let timeout = Duration::from_secs(if cluster.kind == NodeKind::Raft { 10 } else { 20 });
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        check()?;
        let leaders = leaders(cluster).await?;
        if !leaders.is_empty() {
            return Ok(leaders);
        }
        sleep(POLL).await;
    }

    let health = match cluster.nodes().find(|node| process::find(cluster, *node).is_some()) {
        Some(node) => ask(cluster, node, Method::GET, "/health", None, STATUS_TIMEOUT).await.ok(),
        None => None,
    };
    let why = health.and_then(|(_, body)| Some(format!(": {}", body["status"].as_str()?))).unwrap_or_default();
    Err(Failure::new(Kind::NoLeader, format!("no leader within {timeout:?}{why}")))
}

/// Separates the nodes in `side` from the others; an empty `side` connects all. A node that starts later ignores no peer.
pub(super) async fn cut(cluster: &Cluster, side: &[Node]) -> Result<(), Failure> {
    let mut result = Ok(());
    for node in cluster.nodes().filter(|node| process::find(cluster, *node).is_some()) {
        let peers: Vec<_> = cluster.nodes().filter(|peer| side.contains(peer) != side.contains(&node)).collect();
        let body = json!({ "peers": names(&peers) });
        // Go on after a failure, so that a paused node does not keep the others apart.
        result = result.and(match ask(cluster, node, Method::POST, "/cut", Some(body), REQUEST_TIMEOUT).await {
            Ok((StatusCode::OK, _)) => Ok(()),
            Ok((status, _)) => Err(Failure::new(Kind::Peer, format!("{node} answered /cut with status {status}"))),
            Err(failure) => Err(failure),
        });
    }
    result
}

/// Returns true if `member` reports that `node` is a member, too.
pub(super) async fn is_member(cluster: &Cluster, member: Node, node: Node) -> bool {
    let Ok((_, status)) = ask(cluster, member, Method::GET, "/status", None, STATUS_TIMEOUT).await else {
        return false;
    };
    status["members"].as_array().into_iter().flatten().any(|known| known["id"] == node.to_string())
}

async fn ask(
    cluster: &Cluster,
    node: Node,
    method: Method,
    path: &str,
    body: Option<Value>,
    timeout: Duration,
) -> Result<(StatusCode, Value), Failure> {
    let addr = cluster.addr(node);
    let request = async {
        let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        Client::connect(&addr, cluster.kind.tool()).await?.ask(method, path, body, &[], timeout).await
    };
    let wrong_key = || {
        Failure::new(Kind::Peer, format!("{node} rejects this client. Pass its key to `netbelt cluster --key-file`"))
    };
    match tokio::time::timeout(timeout, request).await {
        Ok(Ok(response)) if response.status == StatusCode::UNAUTHORIZED => Err(wrong_key()),
        Ok(Ok(response)) => Ok((response.status, serde_json::from_slice(&response.body).unwrap_or_default())),
        Ok(Err(error)) if error.is_key_mismatch() => Err(wrong_key()),
        Ok(Err(ClientError::TimedOut { .. })) | Err(_) => {
            Err(Failure::new(Kind::Unreachable, format!("{node} did not answer within {timeout:?}. Is it paused?")))
        }
        Ok(Err(error)) => Err(Failure::new(Kind::Unreachable, format!("{node}: {error}"))),
    }
}
