//! Simulation of the store of raft-node, with transactions, leases, locks and watches, in these modules:
//!
//! - [`cluster`]: the scenario, and `node`: a node with a clock of its own;
//! - `clients`, `contender` and `requests`: the load;
//! - `journal`: what the clients and the nodes have seen;
//! - `checker` and `timing`: compare the journal with the `model`.

mod checker;
mod clients;
pub mod cluster;
mod contender;
mod journal;
mod model;
mod node;
mod requests;
#[cfg(test)]
mod tests;
mod timing;
