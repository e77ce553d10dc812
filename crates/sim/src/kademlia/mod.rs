//! Simulation of Kademlia. Networks of ten thousand nodes are used to measure performance, and small networks with faults are used to check
//! correctness. The submodules are:
//!
//! - `large` measures a large network, and `figures` holds the statistics;
//! - `swarm` is the lightweight simulator for large networks. `address` assigns IP addresses, `chance` has the random distributions, and
//!   `crowd` simulates colluding attackers;
//! - `nodes` is the scenario for small networks. `witness` checks each node, `aftermath` adds and restarts nodes after the faults end,
//!   and `observe` describes nodes and messages for traces;
//! - `script` has the script commands that are specific to the DHT.

pub mod address;
mod aftermath;
pub mod chance;
pub mod crowd;
pub mod figures;
pub mod large;
pub mod nodes;
mod observe;
pub mod script;
pub mod swarm;
pub mod witness;
