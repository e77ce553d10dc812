//! `raft-node --force-new-cluster`: turns a surviving node into a new single-node cluster after the majority is lost.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use netbelt_base::helpers::unix_time;
use netbelt_cli::helpers::entropy;
use netbelt_cli::{Code, Failure, Kind, OrFail, Output, Tool};
use netbelt_client::documents::stamped;
use netbelt_client::{Client, Error};
use netbelt_node::identity::data_dir::Remains;
use netbelt_node::identity::random_id::{MemberAddr, RandomId};
use netbelt_node::raft::start;
use netbelt_node::raft::start::LogContents;
use netbelt_protocols::raft::{Checkpoint, HardState, Member, Position, Seat};
use netbelt_protocols::replicated::PROTOCOL;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::versions::skip_target;
use serde_json::json;

use super::args::Args;
use super::{dump, layout};
use crate::tools::client;
use crate::tools::node::{data_dir_failure, node_failure};

/// Timeout of the status request to each of the other members.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Converts the data directory to that of a new single-node cluster.
pub(super) async fn run(args: &Args, output: &Output) -> Result<(), Failure> {
    let id = args.id();
    let dir = layout::locate(&args.data_dir(), false)?;
    let mut client = args.peer_login.apply(client::new(&[String::new()], Args::NAME, &args.security.keys)?)?;
    client.keyring = args.peer_certificates.keyring()?.or(client.keyring);
    client.status_timeout = STATUS_TIMEOUT;
    let remains = Remains::take(&dir, Args::NAME, id.as_str()).map_err(data_dir_failure)?;
    let LogContents { machine, committed } = start::read(&remains).map_err(node_failure)?;
    let raft = machine.raft();
    let last = raft.log().last();
    let hard_state = raft.hard_state();
    let given = args.others().map(|peer| (peer.id, peer.addr.clone())).collect();
    let mut others = start::member_addrs(&remains, raft.configuration(), &given);
    let mut members = raft.configuration().members().clone();
    members.retain(|_, member| Seat::vacant(&member.addr).is_none());
    let state = machine.into_state(last.index).or_fail(Kind::Local)?;
    let Some(cluster) = state.cluster().map(RandomId) else {
        return Err(rejection(format!(
            "{} contains no data, because its cluster never had a leader. Start {id} with an empty --data-dir",
            dir.display()
        )));
    };
    if members.keys().eq([&id]) {
        return Err(rejection(format!(
            "{id} is already the only member of the cluster in {}. Start it without --force-new-cluster",
            dir.display()
        )));
    }
    if !members.contains_key(&id) {
        tracing::warn!("{id} was removed from its cluster, so later writes are missing");
    }
    others.retain(|name, _| *name != id && members.contains_key(name));
    check_other_members(id, cluster, last, &others, &client).await?;

    let new_cluster = RandomId(entropy()?);
    let incarnation = RandomId(entropy()?);
    let is_reachable =
        |addr: &String| addr.parse().is_ok_and(|at: SocketAddr| at.port() != 0 && !at.ip().is_unspecified());
    let addr = args.advertise.clone().or_else(|| args.listen.clone().filter(is_reachable));
    let addr = addr.unwrap_or_else(|| members.get(&id).map_or_default(|own| MemberAddr::of(&own.addr).addr));
    let own = MemberAddr { addr, incarnation: Some(incarnation) };
    let keys = state.store().len();
    let version = state.store().version();
    let log = remains.new_log().map_err(data_dir_failure)?;
    let configuration = [(id, Member { voter: true, addr: own.to_string() })].into_iter().collect();
    let checkpoint = Checkpoint { hard_state: HardState { voted_for: None, ..hard_state }, last, configuration };
    let state = state.moved_and_skipped_to(new_cluster.0, skip_target(version, unix_time()));
    if let Err(error) = start::write_snapshot(&log, state, checkpoint) {
        remains.give_up();
        return Err(node_failure(error));
    }
    let kept = remains.replace(&format!("before-{cluster}"), incarnation, PROTOCOL).map_err(data_dir_failure)?;

    let names: Vec<_> = others.keys().map(NodeId::as_str).collect();
    let names = names.join(", ");
    let done = json!({
        "event": "forced", "id": id.as_str(), "cluster": new_cluster, "oldCluster": cluster, "keys": keys, "version": version,
        "through": last.index.0, "committed": committed.0, "lostMembers": others.keys().map(NodeId::as_str).collect::<Vec<_>>(),
        "kept": kept.display().to_string(),
    });
    output.result(&stamped(id.as_str(), done), || {
        let doubt = if committed < last.index {
            format!(
                "Kept, although not known to be committed: {}. They may contain writes that were never acknowledged, or that failed.\n",
                dump::entries(committed, last.index)
            )
        } else {
            String::new()
        };
        let last = last.index.0;
        let at = if own.addr.is_empty() { "HOST:PORT" } else { &own.addr };
        format!(
            "{id} is the only member of the new cluster {new_cluster}.\n\
             It has {keys} keys, version {version}, and all entries of the old cluster {cluster} up to {last}.\n{doubt}\
             Lost: all writes after entry {last}, if there were any. Only {names} could have them.\n\
             The old content of {} is in {}.\n\
             Next: start {id} as usual, and let the others join with empty directories: raft-node --id {} --listen HOST:PORT --join {at}, or with \
             netbelt etcd --initial-cluster-state=existing",
            dir.display(),
            kept.display(),
            others.keys().next().map_or("n2", NodeId::as_str),
        )
    })
}

/// Fails if another member of the old cluster responds and reports a leader or newer data, or if its response shows neither.
async fn check_other_members(
    id: NodeId,
    cluster: RandomId,
    last: Position,
    others: &BTreeMap<NodeId, Vec<String>>,
    client: &Client,
) -> Result<(), Failure> {
    let requests =
        others.iter().flat_map(|(name, addrs)| addrs.iter().map(move |addr| (name, addr))).map(|(name, addr)| {
            let client = client.clone();
            let addr = addr.clone();
            let name = *name;
            (name, addr.clone(), tokio::spawn(async move { client.status(&addr).await }))
        });
    for (name, addr, answer) in requests.collect::<Vec<_>>() {
        let status = match answer.await {
            Ok(Ok(status)) => status,
            Ok(Err(error)) if client::has_answered(&error) => {
                let code = error.is_key_mismatch().then_some(Code::KeyMismatch);
                return Err(Failure::of(Kind::Peer, error)
                    .code(code)
                    .context(format!("{name} or another server runs, but its data cannot be compared"))
                    .remedy(format!(
                        ". If the members have certificates, pass --cacert, --cert and --key; if they have users, --credentials. Otherwise stop {name}, or if its address \
                         belongs to another server, replace it with --peer {name}=HOST:PORT"
                    )));
            }
            Ok(Err(error @ Error::Silent(..))) => {
                tracing::warn!("{error}. If {name} is only frozen or cut off, it must never run on its old data again");
                continue;
            }
            Ok(Err(_)) | Err(_) => continue,
        };
        if status.cluster_id != Some(cluster.to_string()) {
            continue; // the node at this address is not in the old cluster
        }
        if let Some(leader) = &status.leader {
            return Err(rejection(format!(
                "the cluster has a leader, {leader}, so nothing is lost ({name} at {addr} reports it). To replace a lost member ID: \
                 raft-ctl members remove ID, then raft-node --id ID --join {addr} with an empty --data-dir (netbelt etcd: --initial-cluster-state=existing)"
            )));
        }
        if status.last_entry() > Some((last.term.0, last.index.0)) {
            return Err(rejection(format!(
                "{name} at {addr} has newer data: its last entry is {} of term {}, and that of {id} is {} of term {}. Force the new \
                 cluster from the directory of {name}, or stop {name} if you want to continue without these entries",
                json!(status.last_index),
                json!(status.last_term),
                last.index.0,
                last.term.0
            )));
        }
        tracing::warn!("{name} at {addr} answers. Its data is not newer than that of {id}");
    }
    Ok(())
}

fn rejection(message: String) -> Failure {
    Failure::new(Kind::No, message)
}
