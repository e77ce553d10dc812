//! `/metrics` of the store: our metrics, followed by those that etcd's alerts and dashboard use. The encoder appends `_total` to a counter's name.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use netbelt_protocols::kv::StoreNode;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use rustix::time::{ClockId, clock_gettime};

use super::maintenance::ETCD_VERSION;
use super::routes;
use super::shared::member_id;
use crate::http::grpc::meter;
use crate::http::monitoring::monitor::{Monitored, OPEN_METRICS};
use crate::metrics::gauge;
use crate::raft::api::{NodeInfo, StoreApi, usage};
use crate::reply::{Refusal, Reply, of_type};

pub(in crate::raft) async fn scrape(node: &StoreApi) -> Result<Reply, Refusal> {
    let info = node.info.clone();
    let is_halted = node.machine.halted.get().is_some();
    let read = move |machine: &StoreNode| {
        (
            info.metrics_of(machine, is_halted),
            of_machine(&info, machine, is_halted),
            machine.raft().configuration().clone(),
        )
    };
    let (mut all, mut registry, members) = node.machine.inspect(read).await?;
    let hex_id = |name| format!("{:x}", member_id(&members, name));
    node.tally.register(&mut registry);
    register_process(&mut registry);
    let fsyncs = node.info.disk.wal_seconds.clone();
    registry.register("etcd_disk_wal_fsync_duration_seconds", "Time to make a batch durable", fsyncs);
    registry.register("etcd_network_client_grpc_received_bytes", "Bytes of requests", meter::RECEIVED.total());
    registry.register("etcd_network_client_grpc_sent_bytes", "Bytes of responses", meter::SENT.total());
    let links = node.info.members.links();
    let peers = links.states().into_iter().map(|(id, link)| Peer {
        id: hex_id(id),
        dropped: link.dropped,
        sent_bytes: links.sent_bytes(id),
        received_bytes: links.received_bytes(id).load(Relaxed),
        round_trips: links.round_trips(id),
    });
    registry.register_collector(Box::new(Labelled { id: hex_id(node.info.id), peers: peers.collect() }));
    all.truncate(all.trim_end_matches("# EOF\n").len());
    text::encode(&mut all, &registry).expect("a string takes everything");
    Ok(of_type(OPEN_METRICS, Bytes::from(all).into()))
}

fn register_gauge(registry: &mut Registry, name: &str, help: &str, value: Option<u64>) {
    if let Some(value) = value {
        registry.register(name, help, ConstGauge::new(gauge(value)));
    }
}

fn of_machine(info: &NodeInfo, machine: &StoreNode, is_halted: bool) -> Registry {
    let raft = machine.raft();
    let store = machine.state().store();
    let leader = if !is_halted { raft.leader() } else { None };
    let mut registry = Registry::default();
    for (name, help, value) in [
        ("etcd_server_has_leader", "1 when a leader is known, else 0", u64::from(leader.is_some())),
        ("etcd_server_is_leader", "1 on the leader, else 0", u64::from(leader == Some(info.id))),
        ("etcd_server_is_learner", "1 on a learner, else 0", u64::from(info.is_learner(raft))),
        ("etcd_server_proposals_committed_total", "Last entry known to be committed", raft.commit_index().0),
        ("etcd_server_proposals_applied_total", "Last entry applied to the store", raft.last_applied().0),
        ("etcd_mvcc_db_total_size_in_bytes", "Size of the data that counts towards the quota", store.memory()),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "The same size, because nothing fragments", store.memory()),
        ("etcd_debugging_mvcc_keys_total", "Keys in the store", store.len() as u64),
        ("etcd_debugging_mvcc_current_revision", "Revision of the store", store.version() + 1),
    ] {
        register_gauge(&mut registry, name, help, Some(value));
    }
    let quota = info.quota.as_ref().map(|quota| usage(machine, quota).max_data_bytes);
    register_gauge(&mut registry, "etcd_server_quota_backend_bytes", "Limit of the data", quota);
    registry
}

fn register_process(registry: &mut Registry) {
    register_gauge(registry, "process_open_fds", "Open file descriptors", netbelt_os::files::open_count());
    register_gauge(
        registry,
        "process_max_fds",
        "Limit of the file descriptors",
        Some(netbelt_os::files::current_limit()),
    );
    register_gauge(registry, "process_resident_memory_bytes", "Resident memory", netbelt_os::memory::resident());
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = time.tv_sec as f64 + time.tv_nsec as f64 / 1e9;
    registry.register("process_cpu_seconds", "Processor time, user and system", ConstCounter::new(seconds));
}

/// The metrics that have labels.
#[derive(Debug)]
struct Labelled {
    id: String,
    peers: Vec<Peer>,
}

#[derive(Debug)]
struct Peer {
    id: String,
    dropped: u64,
    sent_bytes: u64,
    received_bytes: u64,
    round_trips: Option<Histogram>,
}

impl Collector for Labelled {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let minor = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor);
        for (name, help, label) in [
            ("etcd_server_id", "The member id of this node", ("server_id", self.id.as_str())),
            ("etcd_server_version", "The release of etcd whose API is served", ("server_version", ETCD_VERSION)),
            ("etcd_cluster_version", "The series of that release", ("cluster_version", minor)),
        ] {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            family.encode_family(&[label])?.encode_gauge(&1_i64)?;
        }
        let mut counter = |name, help, label, value: fn(&Peer) -> u64| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            self.peers.iter().try_for_each(|peer| {
                ConstCounter::new(value(peer)).encode(family.encode_family(&[(label, peer.id.as_str())])?)
            })
        };
        let help = "Messages not sent, because the peer is down or slow";
        counter("etcd_network_peer_sent_failures", help, "To", |peer| peer.dropped)?;
        counter("etcd_network_peer_sent_bytes", "Bytes of messages", "To", |peer| peer.sent_bytes)?;
        counter("etcd_network_peer_received_bytes", "Bytes of messages", "From", |peer| peer.received_bytes)?;
        let name = "etcd_network_peer_round_trip_time_seconds";
        let help = "Round trips to the peer";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for peer in &self.peers {
            if let Some(round_trips) = &peer.round_trips {
                round_trips.encode(family.encode_family(&[("To", peer.id.as_str())])?)?;
            }
        }
        meter::encode(routes::calls(), &mut encoder)
    }
}
