//! Builds the responses to `/status`, `/health`, `/readyz` and `/metrics`.

use std::net::IpAddr;
use std::sync::Arc;

use netbelt_client::documents::{BullyPeer, BullyStatus, CommandState, Fitness, Health, Name, Promised, Standing};
use netbelt_protocols::bully::{Bully, Id, RoleName};
use netbelt_wire::time::Time;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use super::protocol::{BullyProtocol, PROTOCOL, name_of};
use crate::http::monitoring::monitor::{Monitored, fractional_ms, ms};
use crate::identity::data_dir;
use crate::metrics;
use crate::metrics::{NodeMetrics, gauge};
use crate::net::writer::DiskMetrics;
use crate::peering::roster::{ADDRESSES, Roster};

/// Node state that is kept outside the Bully state machine.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    pub id: Id,
    /// The address on which the node serves HTTP.
    pub addr: String,
    /// Names that the node accepts in the `Host` header of loopback requests, in addition to `localhost`.
    pub names: Vec<String>,
    pub roster: Arc<Roster<BullyProtocol>>,
    /// Whether `POST /cut`, which simulates a network partition, is enabled.
    pub may_cut: bool,
    /// The child process that this node runs while it is the leader. `None` if the process is not running.
    pub command: watch::Receiver<Option<CommandState>>,
    /// Disk metrics, or `None` if the node has no data directory.
    pub disk: Option<DiskMetrics>,
    /// The instant that the state machine treats as time zero.
    pub epoch: Instant,
    pub service: watch::Receiver<ServiceState>,
}

/// The state of the node's command and addresses.
#[derive(Clone, Debug, Default)]
pub struct ServiceState {
    /// The failed runs of the command in a row. `None` on a tie-breaker.
    pub failed_runs: Option<u64>,
    /// Set while these make the node a standby.
    pub standby_warning: Option<String>,
    /// Why the latest check has failed.
    pub check_failure: Option<String>,
    /// Leaves out the failed runs.
    pub fitness: Fitness,
    /// Why the fitness has dropped.
    pub health_warning: Option<String>,
    /// True if the node has a command that does not run, or has not passed its check yet.
    pub awaits_command: bool,
    /// The addresses that the node holds now. `None` if it has none to hold.
    pub addresses: Option<Vec<IpAddr>>,
    /// True if the node has addresses that it does not hold now.
    pub awaits_addresses: bool,
    pub is_stopping: bool,
}

impl ServiceState {
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> + use<> {
        [self.health_warning.clone(), self.standby_warning.clone()].into_iter().flatten()
    }

    fn overall_fitness(&self) -> Fitness {
        if self.is_stopping {
            Fitness::TieBreaker
        } else if self.standby_warning.is_some() {
            self.fitness.max(Fitness::Failing)
        } else {
            self.fitness
        }
    }
}

impl Monitored<Bully> for NodeInfo {
    type Status = BullyStatus;

    fn status_of(&self, machine: &Bully, _: Option<&str>) -> BullyStatus {
        let config = machine.config();
        let reports = self.roster.reports();
        let peer = |(id, alive): (Id, bool)| {
            let report = reports.get(&name_of(id));
            let connected = report.is_some_and(|report| report.is_connected);
            BullyPeer {
                id: Some(Name::Number(id.0)),
                alive: Some(alive),
                addr: Some(report.map_or_default(|report| report.addr.clone())),
                connected: Some(connected),
                round_trip_ms: if connected { machine.patience().round_trip(id).map(fractional_ms) } else { None },
            }
        };
        let service = self.service.borrow().clone();
        BullyStatus {
            standing: Standing {
                node_id: Some(Name::Number(self.id.0)),
                role: machine.role().as_str().into(),
                term: machine.term().0,
                leader_id: machine.leader().map(|leader| Name::Number(leader.0)),
            },
            peers: machine.peers().map(peer).collect(),
            netbelt: data_dir::VERSION.into(),
            protocol: PROTOCOL,
            rule: config.rule.as_str().into(),
            quorum: config.quorum,
            sticky: config.sticky,
            heartbeat_ms: ms(config.heartbeat),
            timeout_ms: ms(config.timeout),
            grace_ms: ms(config.grace),
            promised: machine.promise().map(|promise| Promised { term: promise.term.0, to: promise.to.0 }),
            command: *self.command.borrow(),
            fitness: Some(service.overall_fitness()),
            serves: self.is_leader(machine) && !service.awaits_command && !service.awaits_addresses,
            electable: Some(machine.is_electable()),
            takes_over: config.takes_over(),
            failed_runs: service.failed_runs,
            check_failure: service.check_failure,
            addresses: service.addresses,
            health: self.health_of(machine, None),
            warnings: self.warnings(machine),
        }
    }

    fn health_of(&self, machine: &Bully, _: Option<&str>) -> Health {
        let stands_still = self.disk.as_ref().and_then(DiskMetrics::stall_reason);
        match (machine.leader(), stands_still) {
            (_, Some(why)) => Health::fault(why),
            (Some(_), None) => Health::ok(),
            (None, None) => {
                self.roster.refusal().map_or_else(|| Health::no_leader(timeout_warning(machine)), Health::fault)
            }
        }
    }

    fn metrics_of(&self, machine: &Bully, _: bool) -> String {
        let mut registry = Registry::with_prefix("netbelt_bully");
        if let Some(disk) = &self.disk {
            metrics::register_disk(&mut registry, "promise", disk);
        }
        metrics::text(registry, collect_metrics(self, machine))
    }

    fn disk(&self) -> Option<&DiskMetrics> {
        self.disk.as_ref()
    }
}

impl NodeInfo {
    /// Returns true if this node is the leader and its lease, if any, is valid. A lease can expire while the process is paused.
    pub(super) fn is_leader(&self, machine: &Bully) -> bool {
        let now = Time::after_epoch(self.epoch.elapsed());
        machine.role() == RoleName::Leader && machine.leads_until().is_none_or(|until| now < until)
    }

    fn warnings(&self, machine: &Bully) -> Vec<String> {
        self.roster
            .reports()
            .into_values()
            .filter_map(|report| report.trouble)
            .chain(self.roster.key_warning())
            .chain(self.disk.as_ref().and_then(|disk| disk.space()?.warning(0)))
            .chain(self.service.borrow().warnings())
            .chain(self.roster.warnings_of_setting(ADDRESSES))
            .chain(timeout_warning(machine))
            .chain(vote_warning(machine))
            .collect()
    }
}

fn vote_warning(machine: &Bully) -> Option<String> {
    let awaited: Vec<_> = machine.awaited_peers().iter().map(Id::to_string).collect();
    (!awaited.is_empty())
        .then(|| format!("this node votes only after these nodes have answered: {}", awaited.join(", ")))
}

pub(crate) fn timeout_warning(machine: &Bully) -> Option<String> {
    let (enough, peer) = machine.timeout_advice()?;
    Some(format!(
        "the timeout of {:?} is too short for the link to node {peer}. Raise --timeout to {}ms on all nodes",
        machine.config().timeout,
        ms(enough).next_multiple_of(100)
    ))
}

fn collect_metrics(info: &NodeInfo, machine: &Bully) -> NodeMetrics {
    let reports = info.roster.reports();
    let links_up = reports.values().filter(|report| report.is_connected).count();
    let is_leader = machine.role() == RoleName::Leader;
    let service = info.service.borrow().clone();
    let is_unhealthy = matches!(service.overall_fitness(), Fitness::Failing | Fitness::NoCarrier);
    NodeMetrics {
        gauges: vec![
            ("term", "Current term", gauge(machine.term().0)),
            ("is_leader", "1 if this node is the leader, else 0", i64::from(is_leader)),
            ("has_leader", "1 if this node knows the leader, else 0", i64::from(machine.leader().is_some())),
            ("command_runs", "1 while the command runs, else 0", i64::from(info.command.borrow().is_some())),
            (
                "addresses",
                "Floating addresses that this node holds",
                gauge(service.addresses.map_or(0, |held| held.len() as u64)),
            ),
            (
                "unhealthy",
                "1 if this node fails its check, lacks a carrier or is a standby, else 0",
                i64::from(is_unhealthy),
            ),
            ("links_up", "Peers to which this node is connected", gauge(links_up as u64)),
            ("warnings", "Number of warnings in /status", gauge(info.warnings(machine).len() as u64)),
        ],
        counters: vec![
            ("elections", "Elections that this node started", machine.counters().elections),
            ("bad_messages", "Invalid messages from peers", machine.counters().bad_messages),
            (
                "messages_dropped",
                "Messages that were not sent, because a peer was disconnected or slow",
                reports.values().map(|report| report.dropped).sum(),
            ),
        ],
        peer_gauges: vec![(
            "peer_alive",
            "1 if a peer sent a message within the timeout, else 0",
            machine.peers().map(|(peer, is_alive)| (peer.to_string(), i64::from(is_alive))).collect(),
        )],
        roles: RoleName::ALL.map(RoleName::as_str).to_vec(),
        role: machine.role().as_str(),
    }
}
