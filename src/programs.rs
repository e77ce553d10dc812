//! The main function of each tool.
//!
//! These functions are not generic, so each tool is compiled once, as a part of the library and in parallel on all cores. With a generic
//! main function, each binary would compile all asynchronous code of its tool again.

use std::path::Path;
use std::process::ExitCode;

use netbelt_cli::{Common, main_as_task};

use crate::tools;

pub type Program = fn() -> ExitCode;

/// Defines a main function for each tool.
macro_rules! programs {
    ($($name:literal => $tool:ident = $main:expr,)*) => {
        /// The name and main function of every tool, for an executable that contains all tools.
        pub const ALL: [(&str, Program); 14] = [$(($name, $tool)),*];
        $(
            #[must_use]
            pub fn $tool() -> ExitCode {
                $main
            }
        )*
    };
}

programs! {
    "belt-view" => belt_view = main_as_task::<tools::belt_view::Args>(),
    "bully-elect" => bully_elect = main_as_task::<tools::bully_elect::Invocation>(),
    "dht-get" => dht_get = main_as_task::<tools::dht_get::Args>(),
    "dht-node" => dht_node = main_as_task::<tools::dht_node::Args>(),
    "dht-put" => dht_put = main_as_task::<tools::dht_put::Args>(),
    "netsim" => netsim = main_as_task::<tools::netsim::Args>(),
    "raft-ctl" => raft_ctl = main_as_task::<tools::raft_ctl::Args>(),
    "raft-node" => raft_node = tools::raft_node::main(),
    "replica-node" => replica_node = main_as_task::<tools::replica_node::Invocation>(),
    "sync-peer" => sync_peer = netbelt_sync::tool::main(),
    "tcp-echo" => tcp_echo = netbelt_echo::tcp_echo::main(),
    "udp-listen" => udp_listen = netbelt_udp_tools::udp_listen::main(),
    "udp-send" => udp_send = netbelt_udp_tools::udp_send::main(),
    "worker-pool" => worker_pool = netbelt_pool_tool::main(),
}

/// Runs the tool that the program's name or else its first argument after the common options names.
#[doc(hidden)]
pub fn netbelt() -> ExitCode {
    let mut words = netbelt_cli::arguments();
    let called = words.next().unwrap_or_default();
    let called = Path::new(&called).file_name().unwrap_or_default().to_string_lossy();
    // Compare only the prefix, because `worker-pool --bring` appends a version to the name.
    if tools::raft_node::ALIASES.contains(&&*called) {
        return raft_node();
    } else if let Some((_, run)) = ALL.iter().find(|(name, _)| called.starts_with(name)) {
        return run();
    }
    // `netbelt node` is the default command of the container image. Only replica-node reads `PEERS`.
    let node = if std::env::var_os("PEERS").is_some() { "replica-node" } else { "raft-node" };
    let skipped = Common::count_in(words.as_slice());
    let first = words.nth(skipped).unwrap_or_default();
    let mut all = ALL.into_iter().chain(tools::raft_node::ALIASES.map(|name| (name, raft_node as Program)));
    match all.find(|(name, _)| first == *name || (first == "node" && node == *name)) {
        Some((name, run)) => {
            netbelt_cli::shift_arguments(name, 1 + skipped);
            run()
        }
        None => main_as_task::<tools::netbelt::Invocation>(),
    }
}
