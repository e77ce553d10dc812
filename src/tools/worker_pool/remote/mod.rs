//! Runs jobs on other machines. The pool starts `ssh HOST worker-pool --remote` once per host, writes jobs to the stdin of that process and
//! reads results from its stdout. The submodules are:
//!
//! - `messages` defines the JSON protocol. A command is sent as a list of arguments, so no remote shell parses it;
//! - `agent` runs on the host, and terminates its jobs if the connection closes or times out;
//! - `args` defines the options, and `login` parses one host;
//! - `ssh` wraps one ssh process, and `connect` uses it to start an agent;
//! - `link` sends jobs and receives results on one connection;
//! - `hosts` assigns jobs to hosts, and reconnects to lost hosts.

pub(super) mod agent;
pub(super) mod args;
mod connect;
pub(super) mod hosts;
pub(super) mod link;
mod login;
mod messages;
mod ssh;
