//! Adapts the remedies in messages to the command line of `netbelt etcd`.

use super::KnownPeers;

const EXISTING: &str = "--initial-cluster-state=existing";
/// raft-node's words and etcd's. A longer phrase precedes its parts.
const FLAGS: [(&str, &str); 6] = [
    ("--peer and --join", "--initial-cluster"),
    ("--join HOST:PORT of a member", EXISTING),
    ("--join HOST:PORT", EXISTING),
    ("--join", EXISTING),
    ("check --peer", "check --initial-cluster"),
    ("--peer of", "--initial-cluster of"),
];

impl KnownPeers {
    #[must_use]
    pub(crate) fn with_etcd_flags(self, has_etcd_flags: bool) -> Self {
        Self { has_etcd_flags, ..self }
    }

    pub(crate) fn with_own_flags(&self, message: String) -> String {
        if !self.has_etcd_flags {
            return message;
        }
        FLAGS.iter().fold(message, |message, (ours, etcd)| message.replace(ours, etcd))
    }

    /// Adds etcd's steps to a message about a lost directory.
    pub(crate) fn with_replacement_advice(&self, message: String) -> String {
        if !self.has_etcd_flags {
            return message;
        }
        format!("{message} (etcdctl member remove, then an empty directory and {EXISTING})")
    }
}
