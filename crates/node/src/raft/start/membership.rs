//! Background tasks of a Raft node: connecting to the other members, joining a cluster and storing the cluster ID.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use netbelt_client::http::connection::Client;
use netbelt_protocols::raft::Configuration;
use netbelt_protocols::replicated::{Application, Replicated};
use netbelt_wire::defaults::{CONNECT_TIMEOUT, JOIN_PAUSE, RECONNECT, REQUEST_TIMEOUT};
use netbelt_wire::node_id::NodeId;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::config::Notice;
use super::recovery::voters;
use crate::identity::data_dir::{self, USERS_FORMAT};
use crate::identity::random_id::RandomId;
use crate::net::driver::{Handle, Stopped};
use crate::net::link::Outbox;
use crate::net::setting_names::SettingNames;
use crate::net::x509;
use crate::peering::upgrade::APPLIES;
use crate::raft::api;
use crate::raft::membership::{Endpoint, Members, keep_up};
use crate::raft::store::figures::Served;
use crate::runtime::site::Tasks;
use crate::runtime::waiting::{ProgressLog, wait_for_founding};

const WARNING_CHECK: Duration = Duration::from_secs(1);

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
pub(super) async fn follow(endpoint: Arc<Endpoint>, tasks: Tasks) {
    let link = |to: NodeId, addr: String, outbox: Arc<Outbox>| {
        let endpoint = Arc::clone(&endpoint);
        tasks.until_end(async move { keep_up(&addr, &endpoint, to, &outbox).await })
    };
    endpoint.members.follow(link).await;
}

/// Returns the time by which each running member that can reach `addr` has called it. A call during the loading must be repeated.
pub(super) fn end_of_listening(addr: SocketAddr, started: Instant, was_dialled: bool) -> Instant {
    const HANDSHAKE: Duration = Duration::from_millis(50);
    let now = Instant::now();
    let since = if was_dialled { now } else { started };
    // A host that was down has dropped the packets of a call, which must time out first.
    let pending = if addr.ip().is_loopback() { Duration::ZERO } else { CONNECT_TIMEOUT };
    now.max(since + pending + *RECONNECT.end()) + HANDSHAKE
}

/// Starts the Raft state machine. If the data directory is new, waits beforehand until the peers confirm that they have no data.
pub(super) async fn begin(
    machine: Handle<Replicated<impl Application>>,
    members: Arc<Members>,
    listens_until: Option<Instant>,
) {
    if let Some((end, claims)) = listens_until.zip(members.claims.as_ref()) {
        tokio::time::sleep_until(end).await;
        claims.wait_until_none().await;
    }
    members.known_peers().accept_copy();
    wait_for_founding(members.known_peers()).await;
    let _ = machine.start().await; // fails only if the driver has stopped
}

/// Logs once that the election timeout is too short, when that shows.
pub(super) async fn warn_of_short_timeout(
    node: Handle<Replicated<impl Application>>,
    names: SettingNames,
) -> Result<(), Stopped> {
    loop {
        tokio::time::sleep(WARNING_CHECK).await;
        if let Some(warning) = node.inspect(move |machine| api::timeout_warning(machine.raft(), &names)).await? {
            tracing::warn!("{warning}");
            return Ok(());
        }
    }
}

/// Stores the cluster ID as soon as it appears in the replicated state.
pub(super) async fn learn_cluster(node: Handle<Replicated<impl Application>>, members: Arc<Members>) {
    let Ok(cluster) = node.until(|machine| machine.application().cluster()).await else { return };
    if let Err(error) = members.known_peers().set_cluster(RandomId(cluster)) {
        tracing::error!("{error}");
    }
}

/// Marks the data directory after each switch of the store.
pub(super) async fn record_switch(node: Handle<Replicated<impl Served>>, dir: PathBuf) {
    let mut marked = data_dir::FORMAT;
    while marked < USERS_FORMAT {
        let newer = node.until(move |machine| machine.application().figures().format.filter(|format| *format > marked));
        let Ok(format) = newer.await else { return };
        if let Err(error) = data_dir::raise_format(&dir, format) {
            tracing::warn!("{error}"); // the next start tries again
        }
        marked = format;
    }
}

/// The reason with which a member has rejected a request to join.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refused(String);

type JoinError = Box<dyn std::error::Error + Send + Sync>;

/// The response to a join request.
struct Accepted {
    cluster: RandomId,
    /// The address that this node has advertised.
    addr: String,
    /// False if the member list had this node before, which a new leader could still roll back.
    is_committed: bool,
}

/// Joins a cluster through the node with the address `at`.
pub(super) struct Joiner {
    pub(super) at: String,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) program: &'static str,
}

impl Joiner {
    /// Repeats the request until this node is in the member list and knows a leader. Without a known leader, the list could be outdated.
    pub(super) async fn join<A: Application>(&self, node: Handle<Replicated<A>>) -> Result<Notice, Stopped> {
        let id = self.endpoint.settings.id;
        let known = self.endpoint.members.known_peers();
        if !self.endpoint.members.is_empty() {
            tracing::info!("{} has no effect, because {id} already belongs to a cluster", known.names().join);
        }
        let is_member =
            move |node: &Replicated<A>| node.raft().leader().is_some() && node.raft().configuration().contains(id);
        if !node.inspect(is_member).await? {
            self.retry(&node, node.until(move |machine| is_member(machine).then_some(()))).await?;
        }
        known.refused_by(&self.at, None);
        Ok(Notice::Joined { cluster: known.cluster() })
    }

    /// Repeats the join request until the future `joined` completes. That happens when the node has joined or has stopped.
    async fn retry<A: Application>(
        &self,
        node: &Handle<Replicated<A>>,
        joined: impl Future<Output = Result<(), Stopped>>,
    ) -> Result<(), Stopped> {
        let mut joined = pin!(joined);
        let mut progress = ProgressLog::default();
        let mut added = None;
        loop {
            let is_receiving = node.inspect(|machine| machine.raft().leader().is_some()).await?;
            let mut attempt = pin!(self.attempt(is_receiving, &mut added, &mut progress));
            tokio::select! {
                biased;
                () = &mut attempt => {}
                found = &mut joined => {
                    found?;
                    attempt.await; // the response provides the cluster id and the advertised address
                    return Ok(());
                }
            }
            if let Ok(found) = tokio::time::timeout(JOIN_PAUSE, &mut joined).await {
                return found;
            }
        }
    }

    /// Sends one join request, unless this node already knows the members. Logs the outcome. `added` gets the message of a request that
    /// was committed. A further request could only undo a removal.
    async fn attempt(&self, is_receiving: bool, added: &mut Option<String>, progress: &mut ProgressLog) {
        let at = &self.at;
        let id = self.endpoint.settings.id;
        let known = self.endpoint.members.known_peers();
        if is_receiving && known.cluster().is_some() {
            return; // the data can take minutes, and the member list comes with them
        }
        if !self.endpoint.members.may_join() {
            known.refused_by(at, None);
            let why = known.refusal().map_or_default(|why| format!(": {why}"));
            return progress.report(&format!("{id} waits for the leader of its cluster{why}"), why.is_empty());
        }
        if let Some(removal) = known.removal() {
            return progress.report(&removal, false);
        } else if let Some(message) = added {
            return progress.report(message, true);
        }
        let _joining = self.endpoint.members.joining.lock().await;
        let outcome = self.request().await.map_err(|error| self.explain(error));
        let refusal = outcome.as_ref().err().and_then(|error| error.downcast_ref::<Refused>());
        known.refused_by(at, refusal.map(|refusal| refusal.0.as_str()));
        let failure = outcome.as_ref().err().map(|why| format!("cannot join the cluster of {at}: {why}"));
        self.endpoint.members.join_failure.send_replace(failure);
        match outcome {
            Ok(Accepted { cluster, addr, is_committed }) => {
                if let Err(error) = known.set_cluster(cluster) {
                    tracing::error!("{error}");
                }
                let hint = format!("{} sets another address", known.names().advertise);
                let message = format!(
                    "{at} adds {id} to cluster {cluster}. Waiting for its leader to connect to {addr} ({hint})"
                );
                progress.report(&message, true);
                *added = is_committed.then_some(message);
            }
            Err(why) => progress.report(&format!("cannot join the cluster of {at}, trying again: {why}"), false),
        }
    }

    /// Replaces a TLS alert about an operator's certificate with its cause.
    fn explain(&self, error: JoinError) -> JoinError {
        let has_certificates = self.endpoint.settings.keyring.as_ref().is_some_and(|keys| keys.certified().is_some());
        match x509::rejection_in(&*error) {
            Some(why) if has_certificates => why.into(),
            _ => error,
        }
    }

    async fn request(&self) -> Result<Accepted, JoinError> {
        let Endpoint { settings, members, .. } = &*self.endpoint;
        let mut client = Client::connect(&self.at, self.program, settings.keyring.as_deref()).await?;
        let (local, remote) = client.ends().ok_or("the connection was closed at once")?;
        let addr = settings.place.toward(local, remote).map_err(|why| why.message(members.known_peers().names()))?;
        let mut body =
            json!({ "id": settings.id.as_str(), "addr": addr, "incarnation": members.known_peers().incarnation() });
        if let Some(service) = settings.service {
            body["service"] = service.into();
        }
        let mut headers = vec![(APPLIES, USERS_FORMAT.to_string())];
        headers.extend(settings.token.clone().map(|token| (api::TOKEN, token)));
        // Wait slightly longer than the remote node's own timeout, so that its error response can arrive.
        let body = Bytes::from(body.to_string());
        let timeout = REQUEST_TIMEOUT + JOIN_PAUSE;
        let answer = client.ask(Method::POST, "/members", body, &headers, timeout).await?;
        let json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let founders = BTreeMap::<String, String>::deserialize(&json["founders"]).ok();
        if founders.is_some() || answer.status.is_success() {
            let founders = founders.map(|founders| voters(&founders, &self.at, |_| None)).transpose()?;
            members.adopt(RandomId::deserialize(&json["backup"]).ok(), founders)?;
        }
        if !answer.status.is_success() {
            return Err(Refused(json["error"].as_str().unwrap_or("no reason given").to_owned()).into());
        }
        let cluster =
            json["cluster"].as_str().and_then(|cluster| cluster.parse().ok()).ok_or("its cluster has no leader yet")?;
        members.reached_at(addr.clone());
        members.avoid_addrs(BTreeMap::deserialize(&json["replaced"]).unwrap_or_default());
        Ok(Accepted { cluster, addr, is_committed: answer.status == StatusCode::CREATED })
    }
}
