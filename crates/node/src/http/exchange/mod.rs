//! The way from a request to its response.
//!
//! - `request`, `json_scan`: parse requests.
//! - [`machine`], `pending`: send requests to the machine, and track the requests in flight.
//! - `events`: builds streams of server-sent events.
//! - `memory`: limits the memory of bodies.
//! - `transfers`: lets a client resume a backup or a dump.

pub(crate) mod events;
pub(crate) mod json_scan;
pub mod machine;
pub(crate) mod memory;
pub(crate) mod pending;
pub(crate) mod request;
pub(crate) mod transfers;
