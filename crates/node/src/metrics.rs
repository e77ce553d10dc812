//! Encodes the response to `GET /metrics` for any protocol. The values are read from the state machine on each request.

use std::sync::atomic::AtomicU64;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;

use crate::net::writer::DiskMetrics;

/// A metric's name, help text and value.
pub(crate) type Metric<T> = (&'static str, &'static str, T);

/// The metrics of a node at one moment.
#[derive(Debug)]
pub(crate) struct NodeMetrics {
    pub(crate) gauges: Vec<Metric<i64>>,
    pub(crate) counters: Vec<Metric<u64>>,
    /// Gauges with one value per peer.
    pub(crate) peer_gauges: Vec<Metric<Vec<(String, i64)>>>,
    /// Names of all roles of the protocol.
    pub(crate) roles: Vec<&'static str>,
    pub(crate) role: &'static str,
}

/// Converts a count to a gauge value, saturating at `i64::MAX`.
pub(crate) fn gauge(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Registers metrics for the free space and the durations of fsyncs. The help texts call the written data by the name in `what`.
pub(crate) fn register_disk(registry: &mut Registry, what: &str, disk: &DiskMetrics) {
    let fsync_age = Gauge::<f64, AtomicU64>::default();
    fsync_age.set(disk.pending_write_time().as_secs_f64());
    let help = format!("Age of the {what} that is being written to disk");
    registry.register("fsync_in_hand_seconds", help, fsync_age);
    registry.register("fsync_seconds", format!("Time to make a {what} durable"), disk.fsync_seconds.clone());
    if let Some(space) = disk.space() {
        registry.register(
            "disk_free_bytes",
            "Free space on the disk of the log",
            ConstGauge::new(gauge(space.free_bytes)),
        );
        registry.register("disk_size_bytes", "Size of the disk of the log", ConstGauge::new(gauge(space.total_bytes)));
    }
}

/// Encodes `registry` and `numbers` in the OpenMetrics text format.
pub(crate) fn text(mut registry: Registry, numbers: NodeMetrics) -> String {
    registry.register_collector(Box::new(numbers));
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &registry).expect("a string takes everything");
    text
}

impl Collector for NodeMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        for (name, help, value) in &self.gauges {
            let gauge = ConstGauge::new(*value);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        for (name, help, value) in &self.counters {
            let counter = ConstCounter::new(*value);
            counter.encode(encoder.encode_descriptor(name, help, None, counter.metric_type())?)?;
        }
        let role = "1 for the role it plays, else 0";
        let mut family = encoder.encode_descriptor("role", role, None, MetricType::Gauge)?;
        for role in &self.roles {
            let plays = ConstGauge::new(i64::from(*role == self.role));
            plays.encode(family.encode_family(&[("role", *role)])?)?;
        }
        for (name, help, values) in self.peer_gauges.iter().filter(|(_, _, values)| !values.is_empty()) {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (peer, value) in values {
                ConstGauge::new(*value).encode(family.encode_family(&[("peer", peer.as_str())])?)?;
            }
        }
        Ok(())
    }
}
