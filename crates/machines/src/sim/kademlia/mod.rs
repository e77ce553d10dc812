//! Kademlia in virtual time: ten thousand nodes for figures, and small networks full of faults for what must always hold.
//!
//! - `large`: what a large network is put through, with `figures`; over `swarm`, a world of its own, with `address`, `chance` and
//!   `crowd` (nodes that lie together);
//! - `nodes`: the scenario of small ones, with `witness` (a node under watch), `aftermath` (growth and restarts) and `observe`;
//! - `script`: a script's lines.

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
