//! Builds the responses to `/status`, `/debug`, `/health`, `/readyz` and `/metrics`.

use std::sync::Arc;

use netbelt_client::documents::{Health, RaftMember, RaftStatus};
use netbelt_protocols::raft::Raft;
use netbelt_protocols::replicated::{PROTOCOL, Replicated};
use netbelt_wire::node_id::NodeId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use super::member_rows::{data_format, rows};
use super::readiness::Readiness;
use crate::disk::Reserve;
use crate::http::access::logins::Logins;
use crate::http::monitoring::checks::Faults;
use crate::http::monitoring::monitor::{Monitored, lag_warning, ms};
use crate::identity::data_dir;
use crate::identity::random_id::RandomId;
use crate::limits::quota::Quota;
use crate::limits::usage::Usage;
use crate::metrics;
use crate::metrics::{NodeMetrics, gauge};
use crate::net::link::UNREACHABLE_AFTER;
use crate::net::setting_names::SettingNames;
use crate::net::writer::DiskMetrics;
use crate::raft::membership::{Endpoint, Members, Settings};
use crate::raft::store::figures::Served;
use crate::raft::store::first_contact::FirstContact;
use crate::raft::store::history::{Ages, History};

/// Node state that is kept outside the Raft state machine.
#[derive(Clone)]
pub(crate) struct NodeInfo {
    pub(crate) id: NodeId,
    pub(crate) settings: Arc<Settings>,
    pub(crate) members: Arc<Members>,
    pub(crate) quota: Option<Arc<Quota>>,
    pub(crate) logins: Arc<Logins>,
    pub(crate) disk: DiskMetrics,
    /// The disk space that the log reserves in case the disk fills up.
    pub(crate) reserve: Reserve,
    pub(crate) first_contact: Arc<FirstContact>,
    pub(in crate::raft) readiness: Arc<Readiness>,
    pub(super) ages: Arc<Ages>,
    /// Number of `consistency=stale` reads that were served without waiting for the disk.
    pub(in crate::raft) stale_reads: Counter,
}

impl NodeInfo {
    pub(crate) fn new(endpoint: &Endpoint, disk: DiskMetrics, reserve: Reserve) -> Self {
        Self {
            id: endpoint.settings.id,
            settings: Arc::clone(&endpoint.settings),
            members: Arc::clone(&endpoint.members),
            quota: endpoint.quota.clone(),
            logins: Arc::clone(&endpoint.logins),
            disk,
            reserve,
            first_contact: Arc::default(),
            readiness: Arc::default(),
            ages: Arc::default(),
            stale_reads: Counter::default(),
        }
    }
}

impl<A: Served> Monitored<Replicated<A>> for NodeInfo {
    type Status = RaftStatus;

    fn status_of(&self, machine: &Replicated<A>, halted: Option<&str>) -> RaftStatus {
        self.status(machine, halted, false)
    }

    fn health_of(&self, machine: &Replicated<A>, halted: Option<&str>) -> Health {
        let configuration = machine.raft().configuration();
        let obstacle = self.disk_stall(machine.raft()).or_else(|| self.members.claim());
        Health::fault(match (halted.or(obstacle.as_deref()), machine.raft().leader()) {
            (Some(why), _) => why.to_owned(),
            (None, Some(leader)) if self.cannot_connect_to(leader) => {
                format!("this node cannot connect to its leader {leader}")
            }
            (None, Some(_)) if let Some(why) = self.logins.closure() => why.to_owned(),
            (None, Some(_)) => return self.readiness.stall().map_or_else(Health::ok, Health::fault),
            (None, None) => match self.members.known_peers().refusal() {
                Some(refusal) => refusal,
                None if configuration.members().is_empty() => {
                    format!("not a member of a cluster yet: {}", self.join_hint())
                }
                None if !configuration.contains(self.id) => format!("{} was removed from the cluster", self.id),
                None => return Health::no_leader(timeout_warning(machine.raft(), self.members.known_peers().names())),
            },
        })
    }

    fn read_fault(&self, _: &Replicated<A>) -> Option<String> {
        self.readiness.fault()
    }

    fn metrics_of(&self, machine: &Replicated<A>, is_halted: bool) -> String {
        let mut registry = Registry::with_prefix("netbelt_raft");
        let disk = self.disk.clone();
        metrics::register_disk(&mut registry, "batch", &disk);
        registry.register("log_segments", "Segment files that the log has", disk.segments);
        registry.register(
            "snapshots",
            "Snapshots that this node has made durable, its own and its leader's",
            disk.snapshots,
        );
        registry.register("fsync_entries", "Log entries made durable by one fdatasync", disk.batch_entries);
        let mut numbers = collect_metrics(self, machine, is_halted);
        numbers.gauges.extend(self.usage(machine).into_iter().flat_map(Usage::gauges));
        numbers.gauges.extend(self.history(machine).into_iter().flat_map(History::gauges));
        if let Some(expiry) = self.settings.certificates.iter().map(|certificates| certificates.expiry()).min() {
            let help = "Unix time at which the first of the operator's certificates or CAs expires";
            numbers.gauges.push(("certificate_expiry_timestamp_seconds", help, gauge(expiry)));
        }
        metrics::text(registry, numbers)
    }

    fn disk(&self) -> Option<&DiskMetrics> {
        Some(&self.disk)
    }
}

impl NodeInfo {
    /// Returns the node's status. If `with_store` is true, the status includes the first keys and values of the store.
    pub(crate) fn status<A: Served>(
        &self,
        machine: &Replicated<A>,
        halted: Option<&str>,
        with_store: bool,
    ) -> RaftStatus {
        let raft = machine.raft();
        let log = raft.log();
        let name = |id: NodeId| id.as_str().to_owned();
        let (state_machine, state_machine_truncated) =
            with_store.then(|| machine.application().first_keys()).flatten().unzip();
        // After a fatal error, the state machine still has its last role. Report "halted" instead of that outdated role.
        let (state, leader) = if halted.is_some() { ("halted", None) } else { (raft.role().as_str(), raft.leader()) };
        let usage = self.usage(machine);
        let cluster = machine.application().cluster().map(RandomId).or(self.members.known_peers().cluster());
        RaftStatus {
            node_id: name(self.id),
            netbelt: data_dir::VERSION.into(),
            data_format: data_format(machine),
            protocol: PROTOCOL,
            state: state.into(),
            role: state.into(),
            non_voter: self.non_voter(raft).map(String::from),
            term: raft.hard_state().current_term.0,
            leader_id: leader.map(name),
            voted_for: raft.hard_state().voted_for.map(name),
            log_length: log.len(),
            first_index: log.first_index().0,
            last_index: Some(log.last().index.0),
            last_term: Some(log.last().term.0),
            commit_index: Some(raft.commit_index().0),
            last_applied: raft.last_applied().0,
            snapshot_index: raft.snapshot().index.0,
            cluster_id: cluster.map(String::from),
            incarnation: self.members.known_peers().incarnation().into(),
            members: rows(machine, &self.members, &self.settings.addr),
            election_timeout_ms: <[_; 2]>::from(raft.election_timeout().into_inner()).map(ms),
            health: self.health_of(machine, halted),
            warnings: self.warnings(machine),
            keys: Some(machine.application().figures().keys as u64),
            data_bytes: usage.map(|usage| usage.data_bytes),
            max_data_bytes: usage.map(|usage| usage.max_data_bytes),
            history: self.history(machine).map(|history| history.span),
            version: Some(machine.application().version()),
            state_machine,
            state_machine_truncated,
        }
    }

    /// Returns a message if this node was removed from its cluster.
    pub(super) fn removal(&self, raft: &Raft) -> Option<String> {
        let members = raft.configuration().members();
        // The leader stops sending to a removed member, so the member's log often lacks the removal.
        // A joining member passes through older configurations without it.
        let was_member = raft.log().earlier_configuration().is_none_or(|earlier| earlier.contains(self.id));
        let is_in_log = raft.leader().is_none() && was_member && !members.is_empty() && !members.contains_key(&self.id);
        let removal = is_in_log.then(|| format!("{} was removed from the cluster", self.id));
        removal.or_else(|| self.members.known_peers().removal())
    }

    pub(in crate::raft) fn faults<A: Served>(&self, machine: &Replicated<A>, halted: Option<String>) -> Faults {
        let raft = machine.raft();
        let state = machine.application();
        let unhealthy = self.health_of(machine, halted.as_deref()).into_fault();
        let unready = unhealthy.clone().or_else(|| self.readiness.fault());
        let has_data = state.cluster().is_some() || state.version() > 0;
        let is_readable =
            halted.is_none() && has_data && self.logins.closure().is_none() && self.removal(raft).is_none();
        Faults {
            unreadable: if is_readable { None } else { unready.clone() },
            halted,
            unhealthy,
            unready,
            lost_log: self.disk.loss().cloned(),
            lacks_leader: raft.leader().is_none(),
            has_alarm: state.figures().has_alarm,
            is_learner: self.is_learner(raft),
        }
    }

    pub(in crate::raft) fn is_learner(&self, raft: &Raft) -> bool {
        self.non_voter(raft) == Some("learner")
    }

    fn non_voter(&self, raft: &Raft) -> Option<&'static str> {
        if raft.leader().is_none() && self.removal(raft).is_some() {
            return Some("removed");
        }
        // The member list that names a joining node arrives with its data.
        let own = raft.configuration().members().get(&self.id);
        own.map_or(raft.leader().is_some_and(|leader| leader != self.id), |member| !member.voter).then_some("learner")
    }

    pub(super) fn usage<A: Served>(&self, machine: &Replicated<A>) -> Option<Usage> {
        let has_alarm = machine.application().figures().has_alarm;
        Some(usage(machine, self.quota.as_ref()?).with_alarm(has_alarm))
    }

    fn history<A: Served>(&self, machine: &Replicated<A>) -> Option<History> {
        Some(machine.application().figures().history?.dated(&self.ages))
    }

    /// Returns the reason why this node is not in a cluster, or `None` if it is a member or knows a leader.
    pub(crate) fn outside<A: Served>(&self, machine: &Replicated<A>) -> Option<String> {
        let raft = machine.raft();
        if raft.leader().is_some() || raft.configuration().contains(self.id) {
            return None;
        }
        let id = self.id;
        Some(match self.members.known_peers().refusal() {
            Some(refusal) => format!("{id} is not in a cluster: {refusal}"),
            None if raft.configuration().members().is_empty() => {
                format!("{id} is not in a cluster yet: {}", self.join_hint())
            }
            None => format!("{id} was removed from the cluster"),
        })
    }

    /// Returns a hint for the operator of a node that has not received the cluster's member list yet.
    fn join_hint(&self) -> String {
        if let Some(failure) = self.members.join_failure.borrow().as_ref() {
            return failure.clone();
        }
        let SettingNames { advertise, join_member, .. } = self.members.known_peers().names();
        match self.members.known_peers().cluster() {
            Some(cluster) => format!(
                "the leader of cluster {cluster} has not connected to {}. If the others cannot reach this address, correct it \
                 with {advertise}",
                self.settings.addr
            ),
            None => format!("start it with {join_member}"),
        }
    }

    /// Returns warnings if members are disconnected, if connections are rejected, or if disk space or memory is short.
    fn warnings<A: Served>(&self, machine: &Replicated<A>) -> Vec<String> {
        let known = self.members.known_peers();
        let refusals = known.refusals();
        let turned_away = known.turned_away();
        let warning = |member: &RaftMember| {
            let id = member.id.as_str();
            let addr = &member.addr;
            match (refusals.get(id), turned_away.get(id)) {
                (Some(why), _) => Some(format!("{id} at {addr} refuses this node: {why}")),
                // This node rejected a process that used the member's name. If the member is connected, the rejected process was a
                // different one, so no warning is needed.
                (None, Some(why)) if member.connected == Some(false) => {
                    Some(format!("{id} at {addr} is refused: {why}"))
                }
                (None, _) if member.connected == Some(false) => Some(format!("{id} at {addr} is not connected")),
                (None, _) => None,
            }
        };
        let mut warnings: Vec<_> =
            rows(machine, &self.members, &self.settings.addr).iter().filter_map(warning).collect();
        warnings.extend(machine.raft().laggards().filter(|id| !self.cannot_connect_to(*id)).map(lag_warning));
        warnings.extend(timeout_warning(machine.raft(), known.names()));
        if self.reserve.bytes() == 0 {
            warnings.push("no space is reserved for a full disk: free some space".to_owned());
        } else {
            warnings.extend(self.disk.space().and_then(|space| space.warning(self.reserve.bytes())));
        }
        warnings.extend(self.settings.keyring.as_ref().and_then(|keys| keys.warning()));
        warnings.extend(self.settings.certificates.iter().flat_map(|certificates| certificates.warnings()));
        warnings.extend(self.usage(machine).and_then(|usage| usage.warning()));
        warnings
    }

    /// A disk that is always slow has not stalled. The node's reads show whether it is too slow.
    pub(in crate::raft) fn disk_stall(&self, raft: &Raft) -> Option<String> {
        if self.disk.pending_write_time() >= raft.disk_stall_timeout() { self.disk.stall_reason() } else { None }
    }

    pub(super) fn cannot_connect_to(&self, peer: NodeId) -> bool {
        self.members.links().is_down_for(peer, UNREACHABLE_AFTER) == Some(true)
    }

    /// Returns `ok`, or the reason why the node cannot serve requests.
    pub(crate) fn health<A: Served>(&self, machine: &Replicated<A>, halted: Option<&str>) -> String {
        self.health_of(machine, halted).text
    }
}

/// Returns a warning if the election timeout that the user has set is too short for the link to a voter.
pub(crate) fn timeout_warning(raft: &Raft, names: &SettingNames) -> Option<String> {
    let advice = raft.configuration().voters().filter_map(|voter| Some((raft.patience().advice(voter)?, voter)));
    let (enough, voter) = advice.max()?;
    let ms = enough.as_millis().next_multiple_of(100);
    let value = if names.has_single_timeout { ms.to_string() } else { format!("{ms}ms..{}ms", 2 * ms) };
    Some(format!(
        "the election timeout of {:?} is too short for the link to {voter}. Omit --election-timeout, or raise it to {value}",
        raft.config().election_timeout.start(),
    ))
}

pub(crate) fn usage<A: Served>(machine: &Replicated<A>, quota: &Quota) -> Usage {
    quota.usage(machine.application().figures().size, |id| machine.raft().configuration().contains(id))
}

fn collect_metrics(info: &NodeInfo, machine: &Replicated<impl Served>, is_halted: bool) -> NodeMetrics {
    let figures = machine.application().figures();
    let raft = machine.raft();
    let has_leader = raft.leader().is_some() && !is_halted;
    let is_leader = has_leader && raft.role() == netbelt_protocols::raft::RoleName::Leader;
    let links = info.members.links().states();
    let links_up = links.values().filter(|link| link.is_up).count();
    let followers = raft.progress().into_iter().flatten();
    NodeMetrics {
        gauges: vec![
            ("term", "Current term", gauge(raft.hard_state().current_term.0)),
            ("is_leader", "1 on the leader, else 0", i64::from(is_leader)),
            ("has_leader", "1 when a leader is known, else 0", i64::from(has_leader)),
            ("last_index", "Last entry of the log", gauge(raft.log().last().index.0)),
            ("commit_index", "Last entry known to be committed", gauge(raft.commit_index().0)),
            ("applied_index", "Last entry applied to the store", gauge(raft.last_applied().0)),
            (
                "apply_lag",
                "Entries committed and not applied yet",
                gauge(raft.commit_index().0 - raft.last_applied().0),
            ),
            ("snapshot_index", "Last entry that the latest snapshot replaces", gauge(raft.snapshot().index.0)),
            ("sessions", "Clients whose writes are remembered", gauge(figures.sessions as u64)),
            ("forgotten_names", "Forgotten clients that are recognised by name", gauge(figures.forgotten_names as u64)),
            ("members", "Members of the cluster", gauge(raft.configuration().members().len() as u64)),
            ("reserve_bytes", "Space that is reserved for a full disk", gauge(info.reserve.bytes())),
            ("keys", "Keys in the store", gauge(figures.keys as u64)),
            ("leases", "Leases in the store", gauge(figures.leases as u64)),
            ("requests_in_hand", "Requests in progress", gauge(machine.requests_in_hand() as u64)),
            ("links_up", "Peers this node is connected to", gauge(links_up as u64)),
            ("warnings", "Warnings in /status", gauge(info.warnings(machine).len() as u64)),
        ],
        counters: vec![
            ("elections", "Elections started by this node", raft.counters().elections),
            ("proposals", "Writes proposed on this node", machine.counters().proposals),
            ("reads", "Reads on this node", machine.counters().reads + info.stale_reads.get()),
            ("forwarded", "Writes forwarded to the leader", machine.counters().forwarded),
            ("bad_messages", "Messages of peers that broke a rule", raft.counters().bad_messages),
            (
                "messages_dropped",
                "Messages not sent, to peers that are down or slow",
                links.values().map(|link| link.dropped).sum(),
            ),
        ],
        role: if is_halted { "halted" } else { raft.role().as_str() },
        peer_gauges: vec![(
            "match_index",
            "How far a follower's log is known to match, on the leader",
            followers.map(|(id, progress)| (id.to_string(), gauge(progress.match_index.0))).collect(),
        )],
        roles: vec!["follower", "candidate", "leader"],
    }
}
