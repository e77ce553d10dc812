//! The server of `bully-elect`. [`start`] recovers a node and runs it, and [`api`] has its HTTP routes.

pub mod api;
pub mod start;
