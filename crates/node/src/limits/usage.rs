//! The size of a store beside its limits, and the messages that name the tightest one.

use std::fmt;

use hyper::StatusCode;
use netbelt_protocols::memory::{DataSize, Limits};
use netbelt_wire::node_id::NodeId;

use crate::metrics::{Metric, gauge};
use crate::reply::Refusal;

/// The cause of the tightest limit, with the member that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bound {
    /// Has the name of the option.
    Given(&'static str, NodeId),
    Memory(NodeId),
    Volume(NodeId),
    /// etcd's alarm NOSPACE.
    Alarm,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) data_bytes: u64,
    /// The limit of `data_bytes`. Under the limit of a volume, it is that for further keys like the stored ones.
    pub(crate) max_data_bytes: u64,
    /// The limits of this node's machine.
    pub(crate) limits: Limits,
    /// The size of the smallest volume.
    pub(crate) volume: Option<u64>,
    pub(crate) size: DataSize,
    pub(super) bound: Bound,
}

impl Usage {
    pub(super) fn limit_on_disk(&mut self, limit: u64, of: NodeId) {
        self.limits.data_on_disk = limit;
        let in_memory = (u128::from(limit) * u128::from(self.size.memory)).checked_div(self.size.on_disk.into());
        let in_memory = in_memory.map_or(limit, |bytes| u64::try_from(bytes).unwrap_or(u64::MAX));
        if in_memory < self.max_data_bytes {
            self.max_data_bytes = in_memory;
            self.bound = Bound::Volume(of);
        }
    }

    /// The alarm lowers the limit to 0.
    pub(crate) const fn with_alarm(mut self, has_alarm: bool) -> Self {
        if has_alarm {
            self.max_data_bytes = 0;
            self.limits.data = 0;
            self.bound = Bound::Alarm;
        }
        self
    }

    /// Returns the memory up to which a leader lets the data grow.
    pub(crate) fn write_limit(&self) -> u64 {
        self.limits.data_limit(self.size)
    }

    /// Returns a warning from 80 % of the limit on.
    pub(crate) fn warning(&self) -> Option<String> {
        (self.data_bytes >= self.max_data_bytes - self.max_data_bytes / 5).then(|| self.to_string())
    }

    pub(crate) fn refusal(&self) -> Refusal {
        let body = serde_json::json!({
            "error": format!("the store has no room for this write: {self}"),
            "code": "full",
            "dataBytes": self.data_bytes,
            "maxDataBytes": self.max_data_bytes,
        });
        Refusal::with_body(StatusCode::INSUFFICIENT_STORAGE, &body)
    }

    pub(crate) fn gauges(self) -> [Metric<i64>; 3] {
        [
            ("data_bytes", "Memory of the keys and values, with their overhead", gauge(self.data_bytes)),
            (
                "max_data_bytes",
                "Limit of data_bytes, above which growing writes are rejected",
                gauge(self.max_data_bytes),
            ),
            (
                "resident_memory_bytes",
                "Resident memory of the process",
                netbelt_os::memory::resident().map_or(-1, gauge),
            ),
        ]
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data = size(self.data_bytes);
        let limit = size(self.limits.data);
        match self.bound {
            Bound::Alarm => f.write_str("a client has raised the alarm NOSPACE. Run etcdctl alarm disarm"),
            Bound::Given(option, node) => write!(
                f,
                "the data takes {data} of the {limit} that {option} of {node} allows. Delete keys, or raise it on every node"
            ),
            Bound::Memory(node) => write!(
                f,
                "the data takes {data} of the {limit} that the memory of {node} allows. Delete keys, or restart {node} with more memory"
            ),
            Bound::Volume(node) => write!(
                f,
                "the data takes {} on disk, of the {} that the volume of {node} allows, which is a tenth of its size. Delete keys, or \
                 enlarge the volume",
                size(self.size.on_disk),
                size(self.limits.data_on_disk)
            ),
        }
    }
}

pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        ..1024 => format!("{bytes} bytes"),
        1024..1_048_576 => format!("{:.1} KiB", bytes as f64 / 1024.0),
        _ => format!("{:.1} MiB", bytes as f64 / 1_048_576.0),
    }
}
