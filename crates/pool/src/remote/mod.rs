//! Runs jobs on other machines. The pool starts `ssh HOST worker-pool --remote` once per host, writes jobs to the stdin of that process and
//! reads results from its stdout. The submodules are:
//!
//! - `messages` defines the JSON protocol. A command is sent as a list of arguments, so no remote shell parses it;
//! - `agent` runs on the host, and terminates its jobs if the connection closes or times out;
//! - `connect` starts an agent;
//! - `link` sends jobs and receives results on one connection;
//! - `hosts` assigns jobs to hosts, and reconnects to lost hosts.

pub mod agent;
mod connect;
pub mod hosts;
pub(crate) mod link;
pub mod messages;
