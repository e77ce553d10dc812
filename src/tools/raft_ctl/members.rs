//! `raft-ctl members`, `raft-ctl transfer` and `raft-ctl cut`.

use clap::Subcommand;
use netbelt_cli::{Failure, Kind, Output, args};
use netbelt_client::{Added, Client, Error, Request};
use netbelt_wire::node_id::NodeId;
use serde_json::json;

use super::failure::of_members;
use crate::tools::status_table::cell;

#[derive(Clone, Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  \
        raft-ctl members\n  \
        raft-ctl members --json | jq -r .addr\n  \
        raft-node --id n4 --listen 127.0.0.1:7004 --join 127.0.0.1:7001  # adds n4\n  \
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
        raft-node --id n4 --listen 127.0.0.1:7004 --join 127.0.0.1:7001  # start it")]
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

impl Options {
    pub(super) const fn is_for_one_node(&self) -> bool {
        matches!(self.change, Some(Change::Vouch { .. }))
    }
}

fn member(text: &str) -> Result<(NodeId, String), String> {
    let (id, addr) = text.split_once('=').ok_or("must be ID=HOST:PORT")?;
    let id = id.parse().map_err(|error: netbelt_wire::node_id::InvalidNodeId| error.to_string())?;
    Ok((id, args::node_address(addr)?))
}

/// Prints or changes the members.
pub(super) async fn members(mut client: Client, options: Options, output: &Output) -> Result<(), Failure> {
    client.stale = options.stale;
    match options.change {
        None => return print(&client, output).await,
        Some(Change::Add { member: (id, addr) }) => {
            let Added { is_new, is_voter, cluster_id, .. } =
                client.add_member(id.as_str(), &addr).await.map_err(of_members)?;
            let text = if is_new { format!("added {id} at {addr}") } else { format!("{id} is a member, at {addr}") };
            output.result(
                &json!({ "id": id.as_str(), "addr": addr, "voter": is_voter, "cluster": cluster_id }),
                || text,
            )?;
            if !is_voter {
                let at = &client.nodes()[0];
                tracing::info!(
                    "{id} votes as soon as it has caught up. If it is not running yet: raft-node --id {id} --listen {addr} --join {at}"
                );
            }
        }
        Some(Change::Remove { id }) => {
            client.remove_member(id.as_str()).await.map_err(of_members)?;
            output.result(&json!({ "id": id.as_str(), "removed": true }), || format!("removed {id}"))?;
        }
        Some(Change::Vouch { id }) => {
            let mut failed = Ok(());
            for node in client.nodes() {
                match client.vouch(node, id.as_str()).await.map_err(of_members) {
                    Ok(vouched) => output.result(&vouched, || format!("{node} accepts the next start of {id}"))?,
                    Err(failure) => failed = failed.and(Err(failure)),
                }
            }
            failed?;
            tracing::warn!(
                "votes and writes that are missing in the directory of {id} are lost: never start another copy of it"
            );
        }
    }
    Ok(())
}

pub(super) async fn transfer(client: &Client, to: NodeId, output: &Output) -> Result<(), Failure> {
    let leader = client.transfer_leadership(to.as_str()).await.map_err(of_members)?;
    output.result(&json!({ "leader": leader, "leaderId": leader }), || format!("{to} leads"))
}

/// Disconnects a node from `peers`, to simulate a network partition.
pub(super) async fn cut(client: &Client, peers: &[NodeId], output: &Output) -> Result<(), Failure> {
    let [node] = client.nodes() else {
        return Err(Failure::usage("name exactly one node to disconnect: --nodes HOST:PORT"));
    };
    let names: Vec<_> = peers.iter().map(NodeId::as_str).collect();
    let answer = client.change(&Request::cut(&names)).await.map_err(|error| match error {
        Error::Rejected(404, _) => Failure::new(Kind::Peer, format!("{node} was started without --cut")),
        error => of_members(error),
    })?;
    output.result(&answer.json(), || match &names[..] {
        [] => format!("{node} is connected to all nodes"),
        names => format!("{node} is disconnected from {}", names.join(", ")),
    })
}

async fn print(client: &Client, output: &Output) -> Result<(), Failure> {
    let members = client.member_rows().await.map_err(of_members)?;
    if members.is_empty() {
        return Err(Failure::new(Kind::NoLeader, "this node knows no members. Ask another one with --nodes"));
    }
    if !output.is_json() {
        output.line(&format!("{:<12} {:<22} ROLE", "NODE", "ADDRESS"))?;
    }
    members.into_iter().try_for_each(|(member, json)| {
        let role = if member.is_voter { "voter" } else { "learner" };
        let link = if member.is_connected == Some(false) { ", not connected" } else { "" };
        output.result(&json, || format!("{:<12} {:<22} {role}{link}", cell(member.id), cell(member.addr)))
    })
}
