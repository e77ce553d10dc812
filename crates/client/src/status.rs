//! Reads the `/status` of raft-node, replica-node and bully-elect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::{Method, StatusCode};
use netbelt_wire::quorum::majority;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::documents::{
    BullyPeer, BullyStatus, HEALTHY, HealthCode, RaftMember, RaftStatus, ReplicaPeer, ReplicaStatus, TimedStatus,
    Transfer, read,
};
use crate::{Client, Error, Request};

#[doc(hidden)]
pub const RAFT: &str = "raft-node";

/// The state of a node. A field is `None` or empty if the node's program does not report it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// `raft-node`, `replica-node` or `bully-elect`.
    pub program: Option<&'static str>,
    /// The node's name.
    pub id: String,
    /// The random id of a Raft cluster.
    pub cluster_id: Option<String>,
    /// Usually `leader`, `follower` or `candidate`.
    pub role: String,
    /// The node's current term.
    pub term: u64,
    /// The name of the leader.
    pub leader: Option<String>,
    /// The address of the leader, for raft-node and replica-node.
    pub leader_addr: Option<String>,
    /// Milliseconds since the node learned of the leader.
    pub leader_for_ms: Option<u64>,
    /// The code of the reason why this node became the leader, such as `heartbeat-timeout`.
    pub election_reason: Option<String>,
    /// `ok`, or the reason why the node cannot serve requests.
    pub health: String,
    /// False if the node cannot work even with a leader, for example because its disk has stalled.
    pub can_work: bool,
    /// Problems that need an operator's attention.
    pub warnings: Vec<String>,
    /// The members of a Raft cluster, including this node.
    pub members: Vec<Member>,
    /// The other nodes, for replica-node and bully-elect.
    pub peers: Vec<Member>,
    /// Number of voters that the cluster needs to work.
    pub quorum_size: usize,
    /// Number of voters that the cluster needs to work after the loss of its leader.
    #[doc(hidden)]
    pub failover_size: usize,
    /// Index of the last committed entry.
    pub commit_index: Option<u64>,
    /// Index of the last entry in the node's log.
    pub last_index: Option<u64>,
    /// Term of that entry, for raft-node.
    pub last_term: Option<u64>,
    /// Number of keys in the store.
    pub keys: Option<u64>,
    /// The version of the store, for raft-node.
    pub version: Option<u64>,
    /// Number of writes that a replica-node has rolled back since it started.
    pub rejected_writes: Option<u64>,
    /// Duration of the latest fsync in microseconds.
    pub last_fsync_us: Option<u64>,
    /// All fields, as the node has sent them.
    pub json: Value,
}

/// A node of the cluster, as another node reports it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Member {
    /// `None` if the member has not reported its name yet.
    pub id: Option<String>,
    /// The address, as `HOST:PORT`.
    pub addr: Option<String>,
    /// False for a learner.
    pub is_voter: bool,
    /// Whether the reporting node has a link to the member.
    pub is_connected: Option<bool>,
    /// Whether a message of the member has arrived recently, for replica-node and bully-elect.
    pub is_alive: Option<bool>,
    /// Index of the last entry that the member has. Only the leader reports it.
    pub match_index: Option<u64>,
    round_trip_ms: Option<f64>,
    transfer: Option<Transfer>,
}

/// The result of the status request to each node, by address.
pub type Statuses = BTreeMap<String, Result<Status, Error>>;

impl Status {
    /// Reads the body of `/status`.
    pub fn from_json(json: Value) -> Self {
        let programs = [("commitIndex", RAFT), ("guarantee", "replica-node"), ("quorum", "bully-elect")];
        let program = programs.into_iter().find_map(|(field, program)| json.get(field).map(|_| program));
        // A field that several programs report has one name, so any of their documents reads it.
        let TimedStatus::<RaftStatus> { status: raft, leader_for_ms, election_reason, last_fsync_us } = read(&json);
        let replica: ReplicaStatus = read(&json);
        let bully: BullyStatus = read(&json);
        let quorum_size = quorum_size(&raft, &replica, &bully);
        let failover_size = quorum_size.max(sync_election_size(&replica));
        let peers = match program {
            Some("bully-elect") => bully.peers.into_iter().map(Member::of_bully).collect(),
            _ => replica.peers.iter().map(|peer| Member::of_replica(peer, &replica)).collect(),
        };
        let standing = replica.standing;
        let health = raft.health;
        let leader = standing.leader_id.map(String::from);
        let members: Vec<_> = raft.members.into_iter().map(Member::of_raft).collect();
        let leading = members.iter().find(|member| leader.is_some() && member.id == leader);
        let only_lacks_leader = health.code == Some(HealthCode::NoLeader);
        Self {
            program,
            id: standing.node_id.map_or_default(String::from),
            cluster_id: raft.cluster_id,
            role: standing.role,
            term: standing.term,
            leader,
            leader_addr: replica.leader_addr.or_else(|| leading?.addr.clone()),
            leader_for_ms,
            election_reason,
            can_work: only_lacks_leader || health.text.is_empty() || health.text == HEALTHY,
            health: health.text,
            warnings: raft.warnings,
            peers,
            quorum_size,
            failover_size,
            members,
            commit_index: raft.commit_index.or(replica.offset),
            last_index: raft.last_index.or(replica.last_offset),
            last_term: raft.last_term,
            keys: raft.keys.or(replica.total_keys),
            version: raft.version,
            rejected_writes: replica.rejected_writes,
            last_fsync_us,
            json,
        }
    }

    #[doc(hidden)]
    pub fn raft(&self) -> RaftStatus {
        read(&self.json)
    }

    /// Returns true if the node reports that it leads. A deposed leader does so until it learns of the later term.
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    /// Returns the term and index of a raft-node's last entry. The node with the higher pair has the newer data.
    pub fn last_entry(&self) -> Option<(u64, u64)> {
        self.last_term.zip(self.last_index)
    }

    pub(super) fn round_trip_to_leader(&self) -> Option<Duration> {
        let leader = self.rows().find(|row| self.leader.is_some() && row.id == self.leader)?;
        Duration::try_from_secs_f64(leader.round_trip_ms? / 1e3).ok()
    }

    /// Returns a sentence about each full copy that this node sends. The names are not escaped.
    #[doc(hidden)]
    pub fn transfer_notes(&self) -> impl Iterator<Item = String> {
        self.rows().filter_map(|row| {
            let (name, transfer) = row.id.as_ref().zip(row.transfer)?;
            let [done, total] = [transfer.bytes, transfer.total_bytes?].map(|bytes| bytes as f64 / 1e6);
            Some(format!("{name} receives a full resync: {done:.1} of at most {total:.1} MB"))
        })
    }

    fn rows(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().chain(&self.peers)
    }

    /// Returns the status that names the leader of the highest term.
    pub fn with_newest_leader(statuses: &Statuses) -> Option<&Self> {
        statuses.values().flatten().filter(|status| status.leader.is_some()).max_by_key(|status| status.term)
    }
}

impl Member {
    pub(super) fn of_raft(row: RaftMember) -> Self {
        let RaftMember { voter: is_voter, connected: is_connected, match_index, round_trip_ms, transfer, .. } = row;
        let [id, addr] = [row.id, row.addr].map(|text| Some(text).filter(|text| !text.is_empty()));
        Self { id, addr, is_voter, is_connected, is_alive: None, match_index, round_trip_ms, transfer }
    }

    fn of_replica(peer: &ReplicaPeer, status: &ReplicaStatus) -> Self {
        let ReplicaPeer { connected: is_connected, alive: is_alive, round_trip_ms, transfer, .. } = *peer;
        let lag = status.lag.iter().find(|lag| Some(&lag.id) == peer.id.as_ref()).and_then(|lag| lag.entries);
        let match_index = status.last_offset.zip(lag).map(|(last, lag)| last.saturating_sub(lag));
        let id = peer.id.clone();
        let addr = peer.addr.clone();
        Self { id, addr, is_voter: true, is_connected, is_alive, match_index, round_trip_ms, transfer }
    }

    fn of_bully(BullyPeer { id, alive: is_alive, addr, connected: is_connected, round_trip_ms }: BullyPeer) -> Self {
        let id = id.map(String::from);
        Self { id, addr, is_voter: true, is_connected, is_alive, match_index: None, round_trip_ms, transfer: None }
    }
}

fn quorum_size(raft: &RaftStatus, replica: &ReplicaStatus, bully: &BullyStatus) -> usize {
    let voters = raft.members.iter().filter(|member| member.voter).count().max(replica.peers.len() + 1);
    let needs_majority = !raft.members.is_empty() || bully.quorum || replica.rule == "vote";
    let needs_copies = replica.replication != "async" || replica.lag_timeout_ms.is_some();
    let copies = if needs_copies { replica.min_replicas } else { 0 };
    copies.saturating_add(1).max(if needs_majority { majority(voters) } else { 1 })
}

/// With `sync` and without votes, an election needs so many nodes that they overlap with every possible in-sync set.
fn sync_election_size(replica: &ReplicaStatus) -> usize {
    let needs_overlap = replica.replication == "sync" && replica.rule != "vote" && replica.min_replicas > 0;
    if needs_overlap { (replica.peers.len() + 1).saturating_sub(replica.min_replicas) } else { 1 }
}

impl Client {
    /// Returns the status of the node at `addr`.
    pub async fn status(&self, addr: &str) -> Result<Status, Error> {
        let status = self.any_status(addr, self.status_timeout).await?;
        let expected = match self.server {
            RAFT if !status.json.is_object() => "raft-node: its status is not a JSON object".to_owned(),
            server if server != RAFT && status.program != Some(server) => format!("node of {server}"),
            _ => return Ok(status),
        };
        Err(Error::Foreign(format!("{addr} is not a {expected}"), None))
    }

    /// Requests the status of the client's nodes concurrently, and of the further members that they report.
    pub async fn statuses(&self) -> Statuses {
        let mut statuses = Statuses::new();
        let mut requested = BTreeSet::new();
        let mut answers = JoinSet::new();
        let mut pending = self.nodes.clone();
        loop {
            for addr in pending.drain(..).filter(|addr| requested.insert(addr.clone())) {
                let client = self.clone();
                answers.spawn(async move { (client.status(&addr).await, addr) });
            }
            let Some(answer) = answers.join_next().await else { return statuses };
            let (status, addr) = answer.expect("a request does not panic");
            pending.extend(status.iter().flat_map(|status| &status.members).filter_map(|member| member.addr.clone()));
            statuses.insert(addr, status);
        }
    }

    /// Like `status`, but accepts the response of any program.
    pub(super) async fn any_status(&self, addr: &str, timeout: Duration) -> Result<Status, Error> {
        let response = self.ask(addr, &Request::new(Method::GET, "/status"), timeout).await?;
        let status = response.status;
        let body = response.json();
        if status == StatusCode::OK {
            return Ok(Status::from_json(body));
        }
        let reason = body["error"].as_str().map_or_default(|reason| format!(": {reason}"));
        Err(Error::NoStatus(status.as_u16(), format!("{addr} answered with status {status}{reason}")))
    }
}
