//! Background tasks of a Raft node: connecting to the other members, joining a cluster and storing the cluster ID.

use std::pin::pin;
use std::sync::Arc;

use hyper::Method;
use hyper::body::Bytes;
use serde_json::{Value, json};

use super::args::Args;
use crate::command::{Output, Tool, origin};
use crate::defaults::{JOIN_PAUSE, REQUEST_TIMEOUT};
use crate::http::client::Client;
use crate::http::raft::{self, Dialler, Members};
use crate::net::driver::{Handle, Stopped};
use crate::net::identity::random_id::RandomId;
use crate::net::link::{self, Outbox};
use crate::node_id::NodeId;
use crate::raft::Configuration;
use crate::raft_kv::RaftKv;
use crate::tools::node::{self, ProgressLog};

/// Logs a membership change, and passes the new configuration to `members`.
pub(super) fn on_members_changed(members: &Members, configuration: &Configuration) {
    let names: Vec<_> = configuration
        .members()
        .iter()
        .map(|(id, member)| format!("{id}{}", if member.voter { "" } else { " (learner)" }))
        .collect();
    tracing::info!("the members are {}", names.join(", "));
    if let Err(error) = members.set_configuration(configuration.clone()) {
        tracing::error!("{error}"); // the node tries again at its next start
    }
}

/// Maintains a connection to every member.
pub(super) async fn follow(dialler: Dialler) {
    let keep_up = |to: NodeId, addr: String, outbox: Arc<Outbox>| {
        let dialler = dialler.clone();
        async move {
            let name = format!("{to} at {addr}");
            link::keep_up(&name, &outbox, || raft::dial(&addr, &dialler, to)).await;
        }
    };
    dialler.members.follow(keep_up).await;
}

/// Starts the Raft state machine. If the data directory is new, waits beforehand until the peers confirm that they have no data.
pub(super) async fn begin(machine: Handle<RaftKv>, members: Arc<Members>) {
    node::wait_for_founding(members.known_peers()).await;
    let _ = machine.start().await; // fails only if the driver has stopped
}

/// Stores the cluster ID as soon as it appears in the replicated state.
pub(super) async fn learn_cluster(node: Handle<RaftKv>, members: Arc<Members>) {
    let Ok(cluster) = node.until(|machine| machine.state().cluster()).await else { return };
    if let Err(error) = members.known_peers().set_cluster(RandomId(cluster)) {
        tracing::error!("{error}");
    }
}

/// Joins a cluster through the node with the address `at`, and repeats the request until the member list arrives. Reports success once this
/// node is in the list and knows a leader. Without a known leader, the list could be outdated.
pub(super) async fn join(at: String, node: Handle<RaftKv>, dialler: Dialler, output: Output) {
    let Dialler { id, members, .. } = &dialler;
    let (id, known) = (*id, members.known_peers());
    if !members.is_empty() {
        let join = origin::name("--join", "JOIN");
        tracing::info!("{join} has no effect, because {id} already belongs to a cluster");
    }
    let is_member = move |machine: &RaftKv| {
        let raft = machine.raft();
        raft.leader().is_some() && raft.configuration().contains(id)
    };
    let has_joined = match node.inspect(is_member).await {
        Ok(false) => retry_join(node.until(move |machine| is_member(machine).then_some(())), &at, &dialler).await,
        result => result.map(drop),
    };
    if has_joined.is_err() {
        return;
    }
    known.refused_by(&at, None);
    let cluster = known.cluster();
    let joined = json!({ "event": "joined", "id": id.as_str(), "cluster": cluster });
    let name = cluster.map_or("a cluster".to_owned(), |cluster| format!("cluster {cluster}"));
    let _ = output.result(&joined, || format!("raft-node {id} is a member of {name}")); // an output error must not stop the server
}

/// Repeats the join request until the future `joined` completes. That happens when the node has joined or has stopped.
async fn retry_join(
    joined: impl Future<Output = Result<(), Stopped>>,
    at: &str,
    dialler: &Dialler,
) -> Result<(), Stopped> {
    let mut joined = pin!(joined);
    let mut progress = ProgressLog::default();
    loop {
        let mut attempt = pin!(try_join(at, dialler, &mut progress));
        tokio::select! {
            biased;
            () = &mut attempt => {}
            found = &mut joined => {
                found?;
                attempt.await; // the node has joined, but wait for the response: it provides the cluster ID and the advertised address
                return Ok(());
            }
        }
        if let Ok(found) = tokio::time::timeout(JOIN_PAUSE, &mut joined).await {
            return found;
        }
    }
}

/// Sends one join request, unless this node already knows the members. Logs the outcome.
async fn try_join(at: &str, dialler: &Dialler, progress: &mut ProgressLog) {
    let Dialler { id, members, .. } = dialler;
    let known = members.known_peers();
    if !members.is_empty() {
        known.refused_by(at, None);
        let why = known.refusal().map(|why| format!(": {why}")).unwrap_or_default();
        return progress.report(&format!("{id} waits for the leader of its cluster{why}"), why.is_empty());
    }
    match send_join_request(at, dialler).await {
        Ok((cluster, addr)) => {
            known.refused_by(at, None);
            if let Err(error) = known.set_cluster(cluster) {
                tracing::error!("{error}");
            }
            let what = format!(
                "{at} adds {id} to cluster {cluster}. Waiting for its leader to connect to {addr} (--advertise sets another address)"
            );
            progress.report(&what, true);
        }
        Err(why) => {
            known.refused_by(at, Some(&why));
            progress.report(&format!("cannot join the cluster of {at}, trying again: {why}"), false);
        }
    }
}

/// Sends a join request. Returns the cluster ID and the address that this node advertised in the request.
async fn send_join_request(at: &str, dialler: &Dialler) -> Result<(RandomId, String), String> {
    let mut client = Client::connect(at, Args::NAME).await.map_err(|error| error.to_string())?;
    let (local, remote) = client.ends().ok_or("the connection was closed at once")?;
    let addr = dialler.place.toward(local, remote).map_err(|why| why.to_string())?;
    let incarnation = dialler.members.known_peers().incarnation();
    let body = json!({ "id": dialler.id.as_str(), "addr": addr, "incarnation": incarnation });
    // Wait slightly longer than the remote node's own timeout, so that its error response can arrive.
    let timeout = REQUEST_TIMEOUT + JOIN_PAUSE;
    let answer = client.ask(Method::POST, "/members", Bytes::from(body.to_string()), &[], timeout).await;
    let answer = answer.map_err(|error| error.to_string())?;
    let response_json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    if !answer.status.is_success() {
        return Err(response_json["error"].as_str().unwrap_or("no reason given").to_owned());
    }
    let cluster = response_json["cluster"].as_str().and_then(|cluster| cluster.parse().ok());
    let cluster = cluster.ok_or_else(|| "its cluster has no leader yet".to_owned())?;
    dialler.members.reached_at(addr.clone());
    Ok((cluster, addr))
}
