//! Builds the responses to `/status`, `/health`, `/readyz` and `/metrics`.

use std::sync::Arc;

use netbelt_client::documents::{
    Behind, Health, HealthCode, Lag, Name, ReplicaPeer, ReplicaStatus, Standing, Transfer,
};
use netbelt_protocols::replica::{Config, FollowerStatus, PROTOCOL, Replica, Replication, RoleName, Rule};
use netbelt_wire::defaults::LASTING_LAG;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::quorum::majority;
use netbelt_wire::time::Time;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use super::ReplicaProtocol;
use super::rejected::RejectedFiles;
use super::values::text;
use crate::disk::Reserve;
use crate::http::monitoring::monitor::{CATCHING_UP, Monitored, fractional_ms, lag_warning, ms};
use crate::identity::data_dir;
use crate::limits::quota::Quota;
use crate::limits::usage::Usage;
use crate::metrics;
use crate::metrics::{Metric, NodeMetrics, gauge};
use crate::net::writer::DiskMetrics;
use crate::peering::roster::Roster;

/// Maximum number of keys that `/status` lists.
const STATUS_KEYS: usize = 1000;

/// The state machine's clock, which measures the time since a fixed instant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock(Instant);

impl Clock {
    pub(super) fn read(self) -> Time {
        Time::after_epoch(self.0.elapsed())
    }
}

/// Node state that is kept outside the replica state machine.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    pub id: NodeId,
    /// The address on which the node serves HTTP.
    pub addr: String,
    /// Names that the node accepts in the `Host` header of loopback requests, in addition to `localhost`.
    pub names: Vec<String>,
    pub roster: Arc<Roster<ReplicaProtocol>>,
    /// Whether `POST /cut`, which simulates a network partition, is enabled.
    pub may_cut: bool,
    /// The origins whose web pages may read and write.
    pub allow_origin: Vec<String>,
    /// The instant that the state machine treats as time zero.
    pub epoch: Instant,
    pub disk: DiskMetrics,
    /// The disk space that the log reserves in case the disk fills up.
    pub reserve: Reserve,
    /// The files with the writes that this node rolled back.
    pub rejected: RejectedFiles,
    /// Before a rollback, the node saves the discarded writes to a file. This is the error while saving them fails.
    pub not_saved: watch::Receiver<Option<String>>,
}

pub(crate) fn timeout_warning(machine: &Replica) -> Option<String> {
    let advice = machine.peers().filter_map(|(peer, _)| Some((machine.patience().advice(peer)?, peer)));
    let (enough, peer) = advice.max()?;
    Some(format!(
        "the election timeout of {:?} is too short for the link to {peer}. Omit --election-timeout on all nodes, or raise it to {}ms",
        machine.config().timeout(),
        ms(enough).next_multiple_of(100)
    ))
}

pub(crate) fn usage(machine: &Replica, quota: &Quota) -> Usage {
    quota.usage(machine.store().size(), |id| machine.peers().any(|(peer, _)| peer == id))
}

fn name(id: NodeId) -> String {
    id.as_str().to_owned()
}

/// Returns a split-brain warning if this node became the leader without a vote and is not connected to a majority.
pub fn minority_leader_warning(rule: Rule, is_leader: bool, live_peers: usize, nodes: usize) -> Option<String> {
    if rule == Rule::Vote || !is_leader || live_peers + 1 >= majority(nodes) {
        return None;
    }
    let connectivity = match (live_peers, nodes - 1) {
        (0, 1) => "is not connected to its only peer".to_owned(),
        (0, peers) => format!("is connected to none of its {peers} peers"),
        (live_peers, peers) => format!("is connected to only {live_peers} of its {peers} peers"),
    };
    Some(format!(
        "this node is the leader but {}. With --rule {}, the other nodes may have a second leader: when the two reconnect, one of \
         them rolls back its writes and keeps them in rejected/",
        connectivity,
        rule.as_str()
    ))
}

impl Monitored<Replica> for NodeInfo {
    type Status = ReplicaStatus;

    fn status_of(&self, machine: &Replica, halted: Option<&str>) -> ReplicaStatus {
        let config = machine.config();
        let now = self.clock().read();
        let is_leader = machine.role() == RoleName::Leader;
        let (start, end) = machine.election_timeout().into_inner();
        // After a fatal error, the state machine still has its last role. Report "halted" instead of that outdated role.
        let (role, leader) =
            if halted.is_some() { ("halted", None) } else { (machine.role().as_str(), machine.leader()) };
        let lag = |follower: FollowerStatus| Lag {
            id: name(follower.id),
            entries: Some(follower.entries),
            bytes: follower.bytes,
            ms: follower.behind.map(ms),
            in_sync: follower.in_sync,
            resyncs: follower.resyncs,
        };
        let keys = machine.store().first_keys(STATUS_KEYS).map(|key| text(key).into_owned()).collect::<Vec<_>>();
        let behind =
            || Behind { entries: machine.lag_entries(), bytes: machine.lag_bytes(), ms: machine.lag(now).map(ms) };
        let usage = self.usage(machine);
        ReplicaStatus {
            standing: Standing {
                node_id: Some(self.id.into()),
                role: role.into(),
                term: machine.term().0,
                leader_id: leader.map(Name::from),
            },
            leader_addr: leader.and_then(|leader| self.addr_of(leader)),
            total_keys: Some(machine.store().len() as u64),
            data_bytes: usage.map(|usage| usage.data_bytes),
            max_data_bytes: usage.map(|usage| usage.max_data_bytes),
            keys_truncated: keys.len() < machine.store().len(),
            keys,
            offset: Some(machine.applied().0),
            last_offset: Some(machine.log().last().offset.0),
            lag: machine.followers(now).into_iter().map(lag).collect(),
            behind: (!is_leader).then(behind),
            transfer: machine.received_copy().map(|bytes| Transfer { bytes, total_bytes: None }),
            guarantee: config.guarantee(),
            netbelt: data_dir::VERSION.into(),
            protocol: PROTOCOL,
            skips_versions: true,
            rule: config.rule.as_str().into(),
            sticky: config.sticky,
            replication: config.replication.as_str().into(),
            min_replicas: config.followers_per_write(),
            lag_timeout_ms: config.lag_timeout.map(ms),
            heartbeat_ms: ms(config.heartbeat),
            election_timeout_ms: [ms(start), ms(end)],
            in_sync: (config.replication == Replication::Sync)
                .then(|| machine.in_sync().iter().copied().map(name).collect()),
            peers: self.peers(machine),
            rejected_writes: Some(machine.counters().rejected),
            health: self.health_of(machine, halted),
            warning: self.minority_warning(machine),
            warnings: self.warnings(machine),
        }
    }

    fn health_of(&self, machine: &Replica, halted: Option<&str>) -> Health {
        let stands_still = self.disk.stall_reason();
        if let Some(why) = halted.or(stands_still.as_deref()).or(self.not_saved.borrow().as_deref()) {
            return Health::fault(why);
        }
        match machine.leader() {
            Some(_) if machine.differs() => {
                Health::fault("this node is receiving a full resync, because its data differs from that of its leader")
            }
            Some(_) => Health::ok(),
            None => {
                // With votes, a node dials no peer before it has all names, so it knows nothing else about them.
                let waits_for_names = machine.config().rule == Rule::Vote && !self.roster.unnamed().is_empty();
                let refusal = if waits_for_names { None } else { self.roster.refusal() };
                let cause = refusal.map(Health::fault).or_else(|| self.unnamed_peers_message());
                cause.unwrap_or_else(|| Health::no_leader(timeout_warning(machine)))
            }
        }
    }

    fn read_fault(&self, machine: &Replica) -> Option<String> {
        let lag = if machine.is_resyncing() { None } else { machine.lag(self.clock().read()) };
        let Some(lag) = lag else { return Some(CATCHING_UP.to_owned()) };
        // An idle follower measures its lag only at each heartbeat.
        (lag.saturating_sub(machine.config().heartbeat) >= LASTING_LAG)
            .then(|| format!("this node has been behind its leader for {} s", lag.as_secs()))
    }

    fn metrics_of(&self, machine: &Replica, is_halted: bool) -> String {
        let mut registry = Registry::with_prefix("netbelt_replica");
        let disk = self.disk.clone();
        metrics::register_disk(&mut registry, "batch", &disk);
        registry.register("fsync_entries", "Log entries that one fdatasync made durable", disk.batch_entries);
        registry.register("log_segments", "Segment files of the log", disk.segments);
        registry.register("snapshots", "Snapshots that this node has made durable", disk.snapshots);
        let mut numbers = collect_metrics(self, machine, is_halted);
        numbers.gauges.extend(self.usage(machine).into_iter().flat_map(Usage::gauges));
        metrics::text(registry, numbers)
    }

    fn disk(&self) -> Option<&DiskMetrics> {
        Some(&self.disk)
    }
}

impl NodeInfo {
    pub(super) const fn clock(&self) -> Clock {
        Clock(self.epoch)
    }

    pub(super) fn usage(&self, machine: &Replica) -> Option<Usage> {
        Some(usage(machine, self.roster.quota.as_ref()?))
    }

    pub(super) fn addr_of(&self, node: NodeId) -> Option<String> {
        if node == self.id { Some(self.addr.clone()) } else { self.roster.peers().get(&node).cloned() }
    }

    fn peers(&self, machine: &Replica) -> Vec<ReplicaPeer> {
        let reports = self.roster.reports();
        let alive = |id: &NodeId| machine.peers().any(|(peer, alive)| peer == *id && alive);
        let named = reports.iter().map(|(id, report)| ReplicaPeer {
            id: Some(name(*id)),
            addr: Some(report.addr.clone()),
            alive: Some(alive(id)),
            connected: Some(report.is_connected),
            round_trip_ms: if report.is_connected {
                machine.patience().round_trip(*id).map(fractional_ms)
            } else {
                None
            },
            transfer: machine.sent_copy(*id).map(|(bytes, total)| Transfer { bytes, total_bytes: Some(total) }),
        });
        let unnamed = self.roster.unnamed().into_keys();
        let unnamed = unnamed.map(|addr| ReplicaPeer {
            addr: Some(addr),
            alive: Some(false),
            connected: Some(false),
            ..ReplicaPeer::default()
        });
        named.chain(unnamed).collect()
    }

    fn minority_warning(&self, machine: &Replica) -> Option<String> {
        let live_peers = machine.peers().filter(|(_, alive)| *alive).count();
        let config = machine.config();
        minority_leader_warning(config.rule, machine.role() == RoleName::Leader, live_peers, config.nodes())
    }

    /// Returns a health message that lists the peers whose names are unknown, if there are any.
    fn unnamed_peers_message(&self) -> Option<Health> {
        let unnamed: Vec<_> = self.roster.unnamed().into_keys().collect();
        let text = format!("no leader, and the node at {} has not reported its name", unnamed.join(", "));
        (!unnamed.is_empty()).then_some(Health { text, code: Some(HealthCode::NoLeader) })
    }

    pub(super) fn warnings(&self, machine: &Replica) -> Vec<String> {
        let mut warnings: Vec<_> = self.minority_warning(machine).into_iter().collect();
        let obstacle = machine.write_obstacle(self.clock().read());
        warnings.extend(obstacle.map(|why| format!("this leader cannot acknowledge writes: {why}")));
        warnings.extend(self.roster.reports().into_values().filter_map(|report| report.trouble));
        let unnamed = self.roster.unnamed().into_iter().map(|(addr, why)| match why {
            Some(why) => format!("the node at {addr} has not reported its name: {why}"),
            None => format!("the node at {addr} has not reported its name yet"),
        });
        warnings.extend(unnamed);
        for follower in machine.followers(self.clock().read()) {
            if follower.behind >= Some(LASTING_LAG) && machine.peers().any(|peer| peer == (follower.id, true)) {
                warnings.push(lag_warning(follower.id));
            }
        }
        warnings.extend(timeout_warning(machine));
        warnings.extend(rule_warning(machine.config()).map(str::to_owned));
        if self.reserve.bytes() == 0 {
            warnings.push("this node has no disk space in reserve for a full disk: free some space".to_owned());
        } else {
            warnings.extend(self.disk.space().and_then(|space| space.warning(self.reserve.bytes())));
        }
        warnings.extend(self.roster.key_warning());
        warnings.extend(self.usage(machine).and_then(|usage| usage.warning()));
        warnings
    }
}

type PeerGauge = fn(&FollowerStatus) -> u64;

/// Warning for `--replication semi-sync` without `--rule vote`: a node that lacks the latest writes can become the leader.
pub const SEMI_SYNC_WITHOUT_VOTE: &str = "--replication semi-sync can lose acknowledged writes without --rule vote: a node \
                                          that does not have such a write can become the leader";

/// Returns a warning if writes wait for copies that the election rule does not protect.
pub(crate) fn rule_warning(config: &Config) -> Option<&'static str> {
    let warning = match config.replication {
        Replication::Async => return None,
        Replication::SemiSync => SEMI_SYNC_WITHOUT_VOTE,
        Replication::Sync => {
            "--replication sync can lose acknowledged writes without --rule vote: a partition or a pause can produce two leaders"
        }
    };
    (config.rule != Rule::Vote && config.nodes() > 1).then_some(warning)
}

/// Returns a warning if the settings look safer than they are, because a new leader can lack the copies.
pub(crate) fn majority_warning(config: &Config) -> Option<String> {
    let enough = majority(config.nodes()) - 1;
    let has_votes = config.rule == Rule::Vote;
    let is_majority = config.followers_per_write() >= enough;
    match config.replication {
        _ if has_votes && config.nodes() == 2 => {
            Some("two nodes have no failover, because one of them is no majority: add a third node".to_owned())
        }
        Replication::SemiSync if has_votes && !is_majority => Some(format!(
            "--replication semi-sync can lose acknowledged writes unless they reach a majority: {} nodes need --min-replicas {enough}, \
             which is the default",
            config.nodes()
        )),
        Replication::Async if config.lag_timeout.is_some() && !(has_votes && is_majority) => Some(
            "--lag-timeout limits the loss at a failover only with --rule vote, and only if the leader and --min-replicas \
             followers are a majority"
                .to_owned(),
        ),
        Replication::Async | Replication::SemiSync | Replication::Sync => None,
    }
}

fn collect_metrics(info: &NodeInfo, machine: &Replica, is_halted: bool) -> NodeMetrics {
    let reports = info.roster.reports();
    let links_up = reports.values().filter(|report| report.is_connected).count();
    let counters = machine.counters();
    let now = info.clock().read();
    let has_leader = machine.leader().is_some() && !is_halted;
    let is_leader = has_leader && machine.role() == RoleName::Leader;
    let lag_ms = machine.lag(now).map_or(-1, |lag| gauge(ms(lag)));
    let of_followers: [Metric<PeerGauge>; 4] = [
        ("follower_lag_entries", "On the leader: log entries that a follower does not have", |follower| {
            follower.entries
        }),
        ("follower_lag_bytes", "On the leader: bytes of log that a follower does not have", |follower| follower.bytes),
        ("follower_lag_milliseconds", "On the leader: time for which a follower has been behind", |follower| {
            follower.behind.map_or(u64::MAX, ms)
        }),
        ("follower_in_sync", "On the leader: 1 if a follower is in sync, else 0", |follower| {
            u64::from(follower.in_sync)
        }),
    ];
    let followers = machine.followers(now);
    let alive = machine.peers().map(|(peer, is_alive)| (peer.to_string(), i64::from(is_alive))).collect();
    let of_followers = of_followers.into_iter().map(|(name, help, of)| {
        (name, help, followers.iter().map(|follower| (follower.id.to_string(), gauge(of(follower)))).collect())
    });
    let of_peers = [("peer_alive", "1 if a peer sent a message within the election timeout, else 0", alive)];
    NodeMetrics {
        gauges: vec![
            ("term", "Current term", gauge(machine.term().0)),
            ("is_leader", "1 if this node is the leader, else 0", i64::from(is_leader)),
            ("has_leader", "1 if this node knows the leader, else 0", i64::from(has_leader)),
            ("last_offset", "Offset of the last log entry", gauge(machine.log().last().offset.0)),
            (
                "commit_offset",
                "Offset of the last entry that this node knows to be acknowledged",
                gauge(machine.commit().0),
            ),
            ("applied_offset", "Offset of the last entry that reads can return", gauge(machine.applied().0)),
            (
                "lag_entries",
                "On a follower: log entries of the leader that it does not have",
                gauge(machine.lag_entries()),
            ),
            ("lag_bytes", "On a follower: bytes of the leader's log that it does not have", gauge(machine.lag_bytes())),
            ("lag_milliseconds", "Time since this node last had all data of its leader; -1 if never", lag_ms),
            (
                "unacknowledged_bytes",
                "Bytes of log entries that wait for enough copies",
                gauge(machine.unacknowledged_bytes()),
            ),
            (
                "log_kept_bytes",
                "Bytes of log that are kept for followers that reconnect",
                gauge(machine.log().kept_bytes()),
            ),
            ("in_sync", "Nodes in the in-sync set", gauge(machine.in_sync().len() as u64)),
            ("differs", "1 while the data differs from that of the leader, else 0", i64::from(machine.differs())),
            ("diverged", "1 while rejected writes are being saved, else 0", i64::from(machine.is_diverged())),
            (
                "not_saved",
                "1 while rejected writes cannot be saved, else 0",
                i64::from(info.not_saved.borrow().is_some()),
            ),
            ("reserve_bytes", "Bytes of disk space in reserve for a full disk", gauge(info.reserve.bytes())),
            ("keys", "Keys in the store", gauge(machine.store().len() as u64)),
            ("requests_in_hand", "Requests in progress", gauge(machine.requests_in_hand() as u64)),
            ("links_up", "Peers to which this node is connected", gauge(links_up as u64)),
            ("warnings", "Warnings in /status", gauge(info.warnings(machine).len() as u64)),
        ],
        counters: vec![
            ("elections", "Elections that this node started", counters.elections),
            ("writes", "Writes that this node appended as leader", counters.writes),
            ("reads", "Read requests to this node", counters.reads),
            (
                "rejected_writes",
                "Writes that this node rolled back because its leader did not have them",
                counters.rejected,
            ),
            ("whole_resyncs", "Full resyncs that this node has received", counters.whole_resyncs),
            ("whole_sent", "Full resyncs that this node has started to send", counters.whole_sent),
            ("hashes", "State hashes that were compared with the leader's", counters.hashes),
            ("hashes_differing", "State hashes that differed from the leader's", counters.differing),
            ("bad_messages", "Invalid messages from peers", counters.bad_messages),
            (
                "messages_dropped",
                "Messages that were not sent, because a peer was disconnected or slow",
                reports.values().map(|report| report.dropped).sum(),
            ),
        ],
        peer_gauges: of_peers.into_iter().chain(of_followers).collect(),
        roles: [RoleName::Follower, RoleName::Candidate, RoleName::Leader].map(RoleName::as_str).to_vec(),
        role: if is_halted { "halted" } else { machine.role().as_str() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_wait_for_copies_warn_only_if_they_can_lose_writes() {
        for (rule, replication, nodes, min_replicas, warns) in [
            (Rule::Lowest, Replication::Sync, 3, 1, true),
            (Rule::Lowest, Replication::Sync, 1, 0, false),
            (Rule::Lowest, Replication::Async, 3, 1, false),
            (Rule::Vote, Replication::Sync, 5, 1, false),
            (Rule::Vote, Replication::SemiSync, 3, 1, false),
            (Rule::Vote, Replication::SemiSync, 5, 1, true),
            (Rule::Vote, Replication::SemiSync, 5, 2, false),
        ] {
            let defaults = Config::new(NodeId::numbered(1), 0, (2..=nodes).map(NodeId::numbered));
            let config = Config { rule, replication, min_replicas, ..defaults };
            assert_eq!(rule_warning(&config).is_some() || majority_warning(&config).is_some(), warns, "{config:?}");
        }
    }

    #[test]
    fn leader_warns_of_split_brain_if_it_lacks_majority() {
        assert!(
            minority_leader_warning(Rule::Lowest, true, 0, 3)
                .is_some_and(|warning| warning.contains("connected to none of its 2 peers"))
        );
        assert!(
            minority_leader_warning(Rule::Lowest, true, 1, 3).is_none()
                && minority_leader_warning(Rule::Lowest, false, 0, 3).is_none()
        );
        assert!(
            minority_leader_warning(Rule::Vote, true, 0, 3).is_none()
                && minority_leader_warning(Rule::Highest, true, 0, 1).is_none()
        );
        assert!(
            minority_leader_warning(Rule::Highest, true, 1, 5)
                .is_some_and(|warning| warning.contains("1 of its 4 peers"))
        );
    }
}
