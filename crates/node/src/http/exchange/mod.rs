//! The way from a request to its response.
//!
//! - `request`, `json_scan`: parse requests.
//! - [`machine`], `pending`: send requests to the machine, and track the requests in flight.
//! - [`reply`], `events`: build responses and streams of server-sent events.
//! - `memory`: limits the memory of bodies.
//! - `transfers`: lets a client resume a backup or a dump.

pub(super) mod events;
pub(super) mod json_scan;
pub mod machine;
pub(super) mod memory;
pub(crate) mod pending;
pub mod reply;
pub(crate) mod request;
pub(super) mod transfers;
