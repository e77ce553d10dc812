//! Settings that must be the same on every node of a cluster.

use std::collections::BTreeMap;
use std::fmt;

use netbelt_wire::node_id::NodeId;

/// Key of the setting that lists the names of all nodes. A node omits this setting until it knows every name.
pub(super) const NAMES: &str = "names";

/// Key of the setting that tells whether `replica-node` computes the number of copies. A node in another mode omits it.
pub const MAJORITY: &str = "default-min-replicas";

/// Two nodes normally reject each other if their settings differ. If either node has a setting with this key, they tolerate differences.
/// The operator can then change a setting on one node at a time.
pub const CHANGES: &str = "changes";
/// Settings that must match on all nodes even during a rolling change ([`CHANGES`]), because they decide which node can be the leader.
const NEVER_CHANGES: [&str; 3] = ["nodes", NAMES, "rule"];

/// If both nodes have a setting with this key, the settings in its value may differ. Unlike [`CHANGES`], 0.8.0 ignores it.
pub(crate) const MAY_DIFFER: &str = "may-differ";

/// Key of the setting that lists the floating addresses. It may differ, so that nodes can get a further one in turn.
pub(crate) const ADDRESSES: &str = "addresses";

/// Learns the settings of each peer, before any of its messages arrives.
pub(crate) trait SettingsListener: Send + Sync {
    /// An error rejects the peer for now.
    fn on_peer(&self, peer: NodeId, settings: &BTreeMap<&str, &str>) -> Result<(), String>;
}

impl fmt::Debug for dyn SettingsListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SettingsListener")
    }
}

pub(super) fn parse(settings: &str) -> BTreeMap<&str, &str> {
    settings.split(';').map(str::trim).map(|one| one.split_once('=').unwrap_or((one, ""))).collect()
}

/// Options that must be the same on every node, as pairs of a name and a value, such as `("timeout", "1500ms")`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings(pub Vec<(&'static str, String)>);

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(&all.join("; "))
    }
}

impl Settings {
    pub(crate) fn switch(is_on: bool) -> String {
        if is_on { "on" } else { "off" }.to_owned()
    }

    pub(crate) fn time(duration: std::time::Duration) -> String {
        humantime::format_duration(duration).to_string()
    }

    /// Describes each difference between these settings and those of another node.
    pub(super) fn differences(&self, theirs: &str) -> Vec<String> {
        let theirs = parse(theirs);
        let own_list = self.0.iter().find(|(name, _)| *name == MAY_DIFFER).map_or("", |(_, list)| list);
        let lists = [own_list, theirs.get(MAY_DIFFER).unwrap_or(&"")];
        let may_differ = |name: &str| {
            [MAY_DIFFER, ADDRESSES].contains(&name) || lists.iter().all(|list| list.split(',').any(|one| one == name))
        };
        let changes = self.0.iter().any(|(name, _)| *name == CHANGES) || theirs.contains_key(CHANGES);
        let differs = |(name, ours): &(&str, String)| match theirs.get(name) {
            _ if changes && !NEVER_CHANGES.contains(name) => None,
            _ if may_differ(name) => None,
            Some(same) if same == ours => None,
            Some(other) => Some(format!("{name} is {} there and {ours} here", other.escape_debug())),
            None if [NAMES, MAJORITY].contains(name) => None,
            None => Some(format!("{name} is {ours} here and unknown there")),
        };
        self.0.iter().filter_map(differs).collect()
    }
}
