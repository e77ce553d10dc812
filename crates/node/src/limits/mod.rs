//! Divides the memory and the volume of a node, and limits the data of its cluster.
//!
//! - `system_memory`, `budget`: the memory of the process, and the shares of its parts.
//! - `quota`, `usage`, `fullness`: the limits that the members state, the data beside them, and the log of a full store.
//! - `offers`: the room for a growing history.

pub(crate) mod budget;
mod fullness;
pub(crate) mod offers;
pub(crate) mod quota;
pub(crate) mod system_memory;
pub(crate) mod usage;
