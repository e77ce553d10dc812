//! `raft-ctl members`, `raft-ctl transfer` and `raft-ctl cut`.

use clap::Subcommand;
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use super::cluster::{Cluster, Request, cell};
use crate::command::escape::escaped;
use crate::command::{Failure, Kind, Output, args};
use crate::http::client::Response;
use crate::node_id::NodeId;
use crate::tools::encoded;

#[derive(Clone, Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  \
        raft-ctl members\n  \
        raft-ctl members --json | jq -r .addr\n  \
        raft-node --id n4 --listen 127.0.0.1:7004 --join 127.0.0.1:7001    # a new member adds itself\n  \
        raft-ctl members remove n4"
)]
pub(super) struct Options {
    /// Read the data of one node, which may be stale; works without a leader
    #[arg(long)]
    stale: bool,
    #[command(subcommand)]
    change: Option<Change>,
}

#[derive(Clone, Debug, Subcommand)]
enum Change {
    /// Add a member, or change its address
    ///
    /// Usually this is not needed, because a node that is started with --join adds itself. Start the added node with --join and an
    /// empty --data-dir, too. Without --join, it would be a cluster of its own. It votes as soon as it has caught up.
    #[command(after_help = "Examples:\n  \
        raft-ctl members add n4=127.0.0.1:7004\n  \
        raft-node --id n4 --listen 127.0.0.1:7004 --join 127.0.0.1:7001    # then start it")]
    Add {
        /// Name and address
        #[arg(value_name = "ID=HOST:PORT", value_parser = member)]
        member: (NodeId, String),
    },
    /// Remove a member; exit 1 if there is no such member
    #[command(after_help = "Examples:\n  \
        raft-ctl members remove n3\n  \
        raft-ctl transfer n1 && raft-ctl members remove n3    # if n3 leads")]
    Remove {
        /// Name of the member
        id: NodeId,
    },
    /// Accept a copied or restored data directory that other nodes reject
    ///
    /// Each node remembers the latest start of the others, and rejects a data directory that was cloned, or restored to an older
    /// state. If you are sure that the directory is the right one, this command makes the nodes in --nodes accept its next start. It
    /// needs no leader.
    ///
    /// Votes and acknowledged writes that are missing in the directory are lost for good. Never use it for an image that is older than
    /// the last write, and never start another copy again. While the cluster has a leader, it is safer to remove the member and to
    /// let it join again with an empty directory.
    #[command(after_help = "Examples:\n  \
        raft-ctl members vouch n3 --nodes 127.0.0.1:7001,127.0.0.1:7002")]
    Vouch {
        /// Name of the member
        id: NodeId,
    },
}

fn member(text: &str) -> Result<(NodeId, String), String> {
    let (id, addr) = text.split_once('=').ok_or("must be ID=HOST:PORT")?;
    let id = id.parse().map_err(|error: crate::node_id::InvalidNodeId| error.to_string())?;
    Ok((id, args::node_address(addr)?))
}

/// Prints or changes the members.
pub(super) async fn members(cluster: &Cluster, options: Options, output: &Output) -> Result<(), Failure> {
    match options.change {
        None => print(cluster, options.stale, output).await,
        Some(Change::Add { member: (id, addr) }) => {
            let body = json!({ "id": id.as_str(), "addr": addr });
            let answer = cluster.send(change_request(Method::POST, "/members".to_owned(), &body)).await?;
            let is_new = answer.status == StatusCode::CREATED;
            let added = expect_ok(&answer)?;
            output.result(&added, || {
                if is_new { format!("added {id} at {addr}") } else { format!("{id} is a member, at {addr}") }
            })?;
            if added["voter"] == json!(false) {
                let at = &cluster.nodes[0];
                tracing::info!(
                    "{id} votes as soon as it has caught up. If it is not running yet: raft-node --id {id} --listen {addr} --join {at}"
                );
            }
            Ok(())
        }
        Some(Change::Remove { id }) => {
            let path = format!("/members/{}", encoded(id.as_str()));
            let answer = cluster.send(change_request(Method::DELETE, path, &Value::Null)).await?;
            output.result(&expect_ok(&answer)?, || format!("removed {id}"))
        }
        Some(Change::Vouch { id }) => vouch(cluster, id, output).await,
    }
}

/// Allows member `id` to reconnect with a copied or restored data directory, which the other nodes normally reject. Sends the request to
/// each node separately, because Raft does not replicate this permission.
async fn vouch(cluster: &Cluster, id: NodeId, output: &Output) -> Result<(), Failure> {
    for node in &cluster.nodes {
        let one = Cluster { nodes: vec![node.clone()], ..cluster.clone() };
        let path = format!("/members/{}/vouch", encoded(id.as_str()));
        let vouched = expect_ok(&one.send(change_request(Method::POST, path, &Value::Null)).await?)?;
        output.result(&vouched, || format!("{node} accepts the next start of {id}"))?;
    }
    tracing::warn!(
        "votes and writes that are missing in the directory of {id} are lost: never start another copy of it"
    );
    Ok(())
}

pub(super) async fn transfer(cluster: &Cluster, to: NodeId, output: &Output) -> Result<(), Failure> {
    let body = json!({ "to": to.as_str() });
    let answer = cluster.send(change_request(Method::POST, "/leader".to_owned(), &body)).await?;
    output.result(&expect_ok(&answer)?, || format!("{to} leads"))
}

/// Disconnects a node from `peers`, to simulate a network partition.
pub(super) async fn cut(cluster: &Cluster, peers: &[NodeId], output: &Output) -> Result<(), Failure> {
    let [node] = &cluster.nodes[..] else {
        return Err(Failure::usage("name exactly one node to disconnect: --nodes HOST:PORT"));
    };
    let names: Vec<_> = peers.iter().map(NodeId::as_str).collect();
    let answer = cluster.send(change_request(Method::POST, "/cut".to_owned(), &json!({ "peers": names }))).await?;
    if answer.status == StatusCode::NOT_FOUND {
        return Err(Failure::new(Kind::Peer, format!("{node} was started without --cut")));
    }
    output.result(&expect_ok(&answer)?, || match &names[..] {
        [] => format!("{node} is connected to all nodes"),
        names => format!("{node} is disconnected from {}", names.join(", ")),
    })
}

async fn print(cluster: &Cluster, stale: bool, output: &Output) -> Result<(), Failure> {
    let answer = expect_ok(&cluster.send(Request::get("/members", stale)).await?)?;
    if answer["members"].as_array().is_none_or(Vec::is_empty) {
        return Err(Failure::new(Kind::NoLeader, "this node knows no members. Ask another one with --nodes"));
    }
    if !output.is_json() {
        output.line(&format!("{:<12} {:<22} ROLE", "NODE", "ADDRESS"))?;
    }
    for member in answer["members"].as_array().map(Vec::as_slice).unwrap_or_default() {
        output.result(member, || {
            let role = if member["voter"] == json!(true) { "voter" } else { "learner" };
            // `connected` describes the link from the responding node to this member.
            let link = if member["connected"] == json!(false) { ", not connected" } else { "" };
            format!("{:<12} {:<22} {role}{link}", cell(&member["id"]), cell(&member["addr"]))
        })?;
    }
    Ok(())
}

fn change_request(method: Method, path: String, body: &Value) -> Request {
    let body = if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) };
    Request { method, path, body, idempotency_key: None, if_version: None } // these changes are idempotent
}

fn expect_ok(answer: &Response) -> Result<Value, Failure> {
    let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let error = escaped(body["error"].as_str().unwrap_or("no reason given"));
    let (kind, remedy) = match answer.status {
        StatusCode::OK | StatusCode::CREATED => return Ok(body),
        StatusCode::NOT_FOUND => (Kind::No, " (raft-ctl members lists the members)"),
        StatusCode::SERVICE_UNAVAILABLE => {
            (Kind::NoLeader, " (raft-ctl status shows which nodes run; name others with --nodes)")
        }
        StatusCode::GATEWAY_TIMEOUT => (Kind::Deadline, " (raft-ctl members and raft-ctl leader show the result)"),
        _ => (Kind::Peer, ""), // the node's message already includes the remedy
    };
    Err(Failure::new(kind, format!("{error}{remedy}")))
}
