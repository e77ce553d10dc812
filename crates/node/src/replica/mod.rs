//! The server of `replica-node`. [`start`] recovers a node and runs it, [`api`] has its HTTP routes, and [`restore`]
//! writes a dump to a cluster.

pub mod api;
pub mod restore;
pub mod start;
