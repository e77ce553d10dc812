//! The main function of each tool.
//!
//! These functions are not generic, so each tool is compiled once, as a part of the library and in parallel on all cores. With a generic
//! main function, each binary would compile all asynchronous code of its tool again.

use std::path::Path;
use std::process::ExitCode;

use crate::command::{self, main_as_task};
use crate::tools;

pub type Program = fn() -> ExitCode;

/// The name and main function of every tool, for an executable that contains all tools.
pub const ALL: [(&str, Program); 14] = [
    ("belt-view", belt_view),
    ("bully-elect", bully_elect),
    ("dht-get", dht_get),
    ("dht-node", dht_node),
    ("dht-put", dht_put),
    ("netsim", netsim),
    ("raft-ctl", raft_ctl),
    ("raft-node", raft_node),
    ("replica-node", replica_node),
    ("sync-peer", sync_peer),
    ("tcp-echo", tcp_echo),
    ("udp-listen", udp_listen),
    ("udp-send", udp_send),
    ("worker-pool", worker_pool),
];

/// Runs the tool that the program's name or else its first argument names.
#[doc(hidden)]
#[must_use]
pub fn netbelt() -> ExitCode {
    let mut words = command::arguments();
    let (called, first) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let called = Path::new(&called).file_name().unwrap_or_default().to_string_lossy();
    // Compare only the prefix, because `worker-pool --bring` appends a version to the name.
    if let Some((_, run)) = ALL.iter().find(|(name, _)| called.starts_with(name)) {
        return run();
    }
    // `netbelt node` is the default command of the container image. Only replica-node reads `PEERS`.
    let node = if std::env::var_os("PEERS").is_some() { "replica-node" } else { "raft-node" };
    match ALL.iter().find(|(name, _)| first == *name || (first == "node" && node == *name)) {
        Some((name, run)) => {
            command::shift_arguments(name);
            run()
        }
        None => main_as_task::<tools::netbelt::Invocation>(),
    }
}

#[must_use]
pub fn belt_view() -> ExitCode {
    main_as_task::<tools::belt_view::Args>()
}

#[must_use]
pub fn bully_elect() -> ExitCode {
    main_as_task::<tools::bully_elect::Invocation>()
}

#[must_use]
pub fn dht_get() -> ExitCode {
    main_as_task::<tools::dht_get::Args>()
}

#[must_use]
pub fn dht_node() -> ExitCode {
    main_as_task::<tools::dht_node::Args>()
}

#[must_use]
pub fn dht_put() -> ExitCode {
    main_as_task::<tools::dht_put::Args>()
}

#[must_use]
pub fn netsim() -> ExitCode {
    main_as_task::<tools::netsim::Args>()
}

#[must_use]
pub fn raft_ctl() -> ExitCode {
    main_as_task::<tools::raft_ctl::Args>()
}

#[must_use]
pub fn raft_node() -> ExitCode {
    main_as_task::<tools::raft_node::Invocation>()
}

#[must_use]
pub fn replica_node() -> ExitCode {
    main_as_task::<tools::replica_node::Invocation>()
}

#[must_use]
pub fn sync_peer() -> ExitCode {
    main_as_task::<tools::sync_peer::Args>()
}

#[must_use]
pub fn tcp_echo() -> ExitCode {
    main_as_task::<tools::tcp_echo::Args>()
}

#[must_use]
pub fn udp_listen() -> ExitCode {
    main_as_task::<tools::udp_listen::Args>()
}

#[must_use]
pub fn udp_send() -> ExitCode {
    main_as_task::<tools::udp_send::Args>()
}

#[must_use]
pub fn worker_pool() -> ExitCode {
    main_as_task::<tools::worker_pool::Args>()
}
