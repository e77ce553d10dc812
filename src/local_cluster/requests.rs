//! Requests to the running nodes: which node leads, and which peers a node ignores.

use std::time::Duration;

use hyper::{Method, StatusCode};
use netbelt_client::http::connection::Response;
use netbelt_client::{self as client, Client, Request, Status};
use netbelt_wire::defaults::{REQUEST_TIMEOUT, STATUS_TIMEOUT};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::directory::{Cluster, Node, NodeKind, names};
use super::error::Error;
use super::process::{POLL, running};

/// Returns the nodes that lead. Only replica-nodes can have several leaders.
pub(crate) async fn leaders(cluster: &Cluster) -> Result<Vec<Node>, Error> {
    let mut requests = JoinSet::new();
    for node in running(cluster) {
        let cluster = cluster.clone();
        let request = Request::new(Method::GET, if cluster.kind == NodeKind::Raft { "/status" } else { "/leader" });
        requests.spawn(async move { (node, ask(&cluster, node, &request, STATUS_TIMEOUT).await) });
    }
    if requests.is_empty() {
        return Err(Error::NoneRunning { is_raft: cluster.kind == NodeKind::Raft });
    }
    let mut answers = Vec::new();
    for (node, answer) in requests.join_all().await {
        match answer {
            Ok(answer) if answer.status == StatusCode::OK => answers.push((node, Status::from_json(answer.json()))),
            Err(error @ Error::WrongKey(_)) => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    if cluster.kind == NodeKind::Raft {
        // A deposed leader keeps its role until it learns of the later term.
        let term = answers.iter().map(|(_, status)| status.term).max();
        answers.retain(|(_, status)| status.is_leader() && Some(status.term) == term);
    }
    let mut leaders: Vec<_> = answers.into_iter().map(|(node, _)| node).collect();
    leaders.sort();
    Ok(leaders)
}

/// Waits until there is a leader. Gives up as soon as `check` fails.
pub(crate) async fn wait_for_leaders(
    cluster: &Cluster,
    check: impl Fn() -> Result<(), Error>,
) -> Result<Vec<Node>, Error> {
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

    let health = async { client(cluster).health(&cluster.addr(running(cluster).next()?)).await.ok() };
    Err(Error::NoLeader(timeout, health.await.map_or_default(|health| format!(": {}", health.description))))
}

/// Separates the nodes in `side` from the others; an empty `side` connects all. A node that starts later ignores no peer.
pub(crate) async fn cut(cluster: &Cluster, side: &[Node]) -> Result<(), Error> {
    let mut result = Ok(());
    for node in running(cluster) {
        let peers: Vec<_> = cluster.nodes().filter(|peer| side.contains(peer) != side.contains(&node)).collect();
        // Go on after a failure, so that a paused node does not keep the others apart.
        result = result.and(match ask(cluster, node, &Request::cut(&names(&peers)), REQUEST_TIMEOUT).await {
            Ok(answer) if answer.status != StatusCode::OK => Err(Error::NotCut(node.to_string(), answer.status)),
            other => other.map(drop),
        });
    }
    result
}

/// Returns true if `member` reports that `node` is a member, too.
pub(crate) async fn is_member(cluster: &Cluster, member: Node, node: Node) -> bool {
    let status = client(cluster).status(&cluster.addr(member)).await;
    status.is_ok_and(|status| status.members.iter().any(|known| known.id == Some(node.to_string())))
}

fn client(cluster: &Cluster) -> Client {
    let mut client = Client::new(cluster.addrs());
    client.server = cluster.kind.tool();
    client.keyring = cluster.launcher.keyring.clone();
    client.login.clone_from(&cluster.launcher.login);
    client
}

async fn ask(cluster: &Cluster, node: Node, request: &Request, timeout: Duration) -> Result<Response, Error> {
    match client(cluster).ask(&cluster.addr(node), request, timeout).await {
        Ok(response) if response.status != StatusCode::UNAUTHORIZED => Ok(response),
        Err(client::Error::Silent(..)) => Err(Error::Silent(node.to_string(), timeout)),
        Err(error) if !error.is_key_mismatch() => Err(Error::Request(node.to_string(), error)),
        _ => Err(Error::WrongKey(node.to_string())),
    }
}
