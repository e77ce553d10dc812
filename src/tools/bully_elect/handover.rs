//! The subcommand `bully-elect move`.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, Output, args};
use netbelt_client::documents::{BullyStatus, Fitness, Name, read};
use netbelt_client::{Client, Request};
use netbelt_protocols::bully::{Id, Rule};
use netbelt_wire::defaults::{STATUS_TIMEOUT, WAIT_PAUSE};
use serde_json::json;
use tokio::task::JoinSet;

use super::args::{NAME, id};
use crate::tools::client;
use crate::tools::key_options::KeyFiles;

/// Hand the addresses and the command over to another node, and wait until it serves
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    bully-elect move\n  \
    bully-elect move 2 --node 127.0.0.1:7101\n\n\
    Exit codes: 0 the node serves, 1 the node is not healthy or a takeover would undo\n\
    the move, 2 wrong command line, 3 a node is unreachable or there is no leader,\n\
    5 a node rejects the request, 124 the time limit expired")]
pub(super) struct MoveOptions {
    /// The next leader [default: the healthy follower that --rule prefers]
    #[arg(value_name = "ID", value_parser = id)]
    successor: Option<Id>,
    /// Address of any node
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7101", value_parser = args::node_address)]
    node: String,
    /// Time after which the command gives up; the handover may still finish
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = args::duration)]
    timeout: Duration,
    #[command(flatten)]
    keys: KeyFiles,
}

struct Node {
    addr: String,
    status: BullyStatus,
}

/// The nodes that respond.
type Nodes = BTreeMap<Id, Node>;

pub(super) async fn run(options: &MoveOptions, output: &Output) -> Result<(), Failure> {
    let client = client::new(std::slice::from_ref(&options.node), NAME, &options.keys)?;
    let mut progress = "the nodes have not answered".to_owned();
    interruptible(async {
        let Ok(moved) = tokio::time::timeout(options.timeout, hand_over(&client, options, &mut progress)).await else {
            let time = humantime::format_duration(options.timeout);
            return Err(Failure::new(Kind::Deadline, format!("the move did not finish within {time}: {progress}")));
        };
        let (leader, term) = moved?;
        output.result(&json!({ "leader": leader.0, "term": term, "leaderId": leader.0 }), || leader.to_string())
    })
    .await
}

/// Returns the new leader and its term. `progress` gets the reason why it does not serve yet.
async fn hand_over(client: &Client, options: &MoveOptions, progress: &mut String) -> Result<(Id, u64), Failure> {
    let nodes = find_nodes(client, &options.node).await?;
    let leaders = nodes.iter().filter(|(_, node)| node.status.standing.role == "leader");
    let Some((&leader, first)) = leaders.max_by_key(|(_, node)| node.status.standing.term) else {
        return Err(Failure::new(Kind::NoLeader, "no node that answers is the leader: see bully-elect status"));
    };
    let successor = choose(&nodes, leader, options.successor).map_err(|why| Failure::new(Kind::No, why))?;
    if successor != leader {
        // The leader hands over at once, so the others must know its successor by then.
        let followers = nodes.iter().filter(|(id, _)| **id != leader).map(|(_, node)| node);
        for node in followers.chain([&nodes[&leader]]) {
            name_successor(client, &node.addr, successor).await?;
        }
    }
    loop {
        match client.status(&nodes[&successor].addr).await {
            Ok(status) if read::<BullyStatus>(&status.json).serves => return Ok((successor, status.term)),
            Ok(status) if status.is_leader() => *progress = format!("node {successor} leads, but does not serve yet"),
            Ok(status) => match status.leader {
                Some(other) if other != leader.to_string() || status.term > first.status.standing.term => {
                    return Err(Failure::new(
                        Kind::No,
                        format!("node {other} leads instead of node {successor}: see the log of that node"),
                    ));
                }
                Some(_) => *progress = format!("node {leader} still leads"),
                None => *progress = "there is no leader".to_owned(),
            },
            Err(error) => *progress = error.to_string(),
        }
        tokio::time::sleep(WAIT_PAUSE).await;
    }
}

/// Asks the node at `addr`, and its live peers. Fails if one of those does not respond, because it could win the election.
async fn find_nodes(client: &Client, addr: &str) -> Result<Nodes, Failure> {
    let ask = |addr: String| {
        let client = client.clone();
        async move { client.status(&addr).await.map(|status| Node { addr, status: read(&status.json) }) }
    };
    let first = ask(addr.to_owned()).await.map_err(client::status_failure)?;
    let live = first.status.peers.iter().filter(|peer| peer.alive == Some(true) && peer.connected == Some(true));
    let requests: JoinSet<_> = live.filter_map(|peer| peer.addr.clone()).map(ask).collect();
    let mut nodes = Nodes::new();
    for node in requests.join_all().await.into_iter().chain([Ok(first)]) {
        let node = node.map_err(client::status_failure)?;
        if node.status.fitness.is_none() {
            return Err(Failure::new(
                Kind::Peer,
                format!("{} runs an older release, which cannot move: upgrade it", node.addr),
            ));
        }
        if let Some(Name::Number(id)) = node.status.standing.node_id {
            nodes.insert(Id(id), node);
        }
    }
    Ok(nodes)
}

fn choose(nodes: &Nodes, leader: Id, wanted: Option<Id>) -> Result<Id, String> {
    let rule = nodes[&leader].status.rule.parse().unwrap_or(Rule::Highest);
    let obstacle = |id: Id| {
        let Some(Node { status, .. }) = nodes.get(&id) else {
            return Some(format!("node {id} is no running node of this cluster"));
        };
        let is_lesson = nodes.values().all(|node| node.status.rank() == Fitness::TieBreaker);
        match status.rank() {
            Fitness::Healthy => {}
            Fitness::TieBreaker if is_lesson => {}
            Fitness::TieBreaker => return Some(format!("node {id} has neither a command nor an address")),
            Fitness::Failing if status.failed_runs > Some(0) => {
                return Some(format!(
                    "the command has failed on node {id}: restart that node, or after a shared outage wait a minute"
                ));
            }
            Fitness::Failing => return Some(format!("node {id} fails its check, or has not passed it twice yet")),
            Fitness::NoCarrier => return Some(format!("node {id} cannot use the interface of an address")),
        }
        let takes_over = |other: Id, node: &Node| {
            rule.prefers(other, id) && node.status.takes_over && node.status.rank() <= status.rank()
        };
        let (rival, _) = nodes.iter().find(|(other, node)| !status.sticky && takes_over(**other, node))?;
        Some(format!(
            "node {rival} would take over from node {id} again: stop it, or restart one of them with --sticky"
        ))
    };
    match wanted {
        Some(id) if id == leader => Ok(id),
        Some(id) => obstacle(id).map_or(Ok(id), Err),
        None => {
            let mut followers: Vec<_> = nodes.keys().copied().filter(|id| *id != leader).collect();
            if rule == Rule::Highest {
                followers.reverse();
            }
            followers.iter().copied().find(|id| obstacle(*id).is_none()).ok_or_else(|| {
                let why = followers.first().and_then(|id| obstacle(*id));
                why.map_or_else(
                    || "no other node runs".to_owned(),
                    |why| format!("no follower can take over, as {why}"),
                )
            })
        }
    }
}

async fn name_successor(client: &Client, addr: &str, successor: Id) -> Result<(), Failure> {
    let request = Request::post("/move", &json!({ "id": successor.0 }));
    let response = client.ask(addr, &request, STATUS_TIMEOUT).await.map_err(client::status_failure)?;
    if response.status.is_success() {
        return Ok(());
    }
    let body = response.json();
    let why = body["error"].as_str().unwrap_or_default();
    Err(Failure::new(Kind::Peer, format!("{addr} rejects the move with status {}: {why}", response.status)))
}
