//! Simulation of Kademlia. Large networks of ten thousand nodes measure performance, and small networks with faults check correctness.
//!
//! - `large`: measures a large network and collects `figures`. It runs on `swarm`, a lightweight simulator that uses `address`, `chance`
//!   (random distributions) and `crowd` (colluding attackers);
//! - `nodes`: the scenario for small networks, with `witness` (checks of one node), `aftermath` (growth and restarts) and `observe`;
//! - `script`: the DHT-specific part of scripts.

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
