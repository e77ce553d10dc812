//! The command-line tools. Each tool has one module, which parses its arguments and calls the rest of the library.

mod backup_source;
mod backup_target;
pub mod belt_view;
pub mod bully_elect;
mod client;
mod client_certificates;
mod default_nodes;
mod dht;
pub mod dht_get;
pub mod dht_node;
pub mod dht_put;
mod guard;
mod health;
mod invocation;
mod key_options;
mod keygen;
pub(crate) mod netbelt;
pub mod netsim;
mod node;
pub mod raft_ctl;
pub mod raft_node;
mod remedies;
pub mod replica_node;
mod screen;
mod status_table;
pub mod sync_peer;

use std::path::PathBuf;

use netbelt_base::helpers::{at, counted};
use netbelt_cli::helpers::{bind_failure, entropy, interrupted, resolve};
pub use netbelt_echo::tcp_echo;
pub use netbelt_pool_tool as worker_pool;
pub use netbelt_udp_tools::{udp_listen, udp_send};

/// Returns the directory in the XDG `variable`, or else `in_home` in the home directory. A relative path counts as unset.
fn user_dir(variable: &str, in_home: &str) -> Option<PathBuf> {
    let given = std::env::var_os(variable).map(PathBuf::from).filter(|dir| dir.is_absolute());
    given.or_else(|| Some(std::env::home_dir().filter(|dir| dir.is_absolute())?.join(in_home)))
}
