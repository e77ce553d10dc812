//! Jobs on other machines. Each host has one `ssh HOST worker-pool --remote`, whose stdin carries jobs and whose stdout carries results.
//!
//! - `messages`: the JSON lines in both directions. A command travels as a list of arguments, so no remote shell reads it;
//! - `agent`: the side on the host. It ends its jobs when the connection ends or is silent;
//! - `login`: a host on the command line;
//! - `ssh`: one ssh process; `connect`: from a host's name to an agent that accepts jobs;
//! - `link`: the jobs on one connection;
//! - `hosts`: all hosts, their free slots, and new connections after a loss.

pub(super) mod agent;
mod connect;
pub(super) mod hosts;
pub(super) mod link;
pub(super) mod login;
mod messages;
mod ssh;
