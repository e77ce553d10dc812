//! The HTTP API of a Raft key-value node. The table lists the routes, and "see" refers to a module.
//!
//! | request | response |
//! |---|---|
//! | `/kv`, `/txn` | see `keys` |
//! | `/leases` | see `leases` |
//! | `/locks/NAME` | see `locks` |
//! | `/users`, `/auth` | see `users` |
//! | `/members`, `/leader` | see `members` |
//! | `POST /snapshot` | writes a snapshot into this node's log and discards the entries that it replaces: `{"snapshotIndex"}` |
//! | `GET /snapshot` | a backup, see [`backup`] |
//! | `POST /version` `{"min"}` | skips versions, see `versions` |
//! | `GET /watch?prefix=&after=` | a stream of changes, see `watch` |
//! | `GET /events` | a stream of the node's events, see `events` |
//! | `GET /status`, `GET /debug`, `GET /health`, `GET /readyz`, `GET /metrics` | see `status` |
//! | `GET /version`, `/v3/...`, gRPC | see `raft::etcd` |
//! | `GET /livez` | 200 as long as the process responds |
//!
//! `Idempotency-Key: CLIENT:SEQ` identifies a write, so that it is executed only once even if it is retried through another node. `CLIENT`
//! may end in `;since=VERSION`, which gives the store version at which the client name was first used.
//!
//! A write can have one condition: `if_value` in the body, `If-Match: "VERSION"` or `If-None-Match: *`. If the condition fails, the 412
//! response contains the current value. If the node lacks memory for that value, the response has `omitted` instead. `?timeout=` limits how
//! long the node works on a request, and makes it wait for a leader even during an `outage`. `?consistency=stale` reads this node's
//! local state.
//!
//! With users, `rules` has what each route needs, and `door` identifies the caller.
//!
//! Errors have the body `{"error": ...}`. After 4xx or 503, the request had no effect. The outcome is unknown after 504, and after a 409
//! for an `Idempotency-Key` that the cluster no longer stores. Cross-origin browser requests are rejected, see `http::access::origin`.

pub(super) mod accounts;
mod admission;
mod answers;
pub mod backup;
mod door;
mod etcd_backup;
mod events;
pub mod fuzzing;
mod keys;
mod leases;
mod listeners;
pub(super) mod locks;
mod member_rows;
mod members;
mod node;
pub(super) mod outage;
mod readiness;
mod restore;
mod routes;
mod rules;
mod service;
mod status;
mod store;
mod switch;
#[cfg(test)]
mod tests;
mod txn;
mod users;
mod versions;
mod watch;

pub use accounts::RootPassword;
pub(crate) use listeners::Listeners;
pub(super) use member_rows::rows as member_rows;
pub(crate) use members::TOKEN;
pub(super) use members::{administer, remove as remove_member, transfer};
pub(crate) use node::RaftApi;
pub use routes::Api;
pub(crate) use service::ServiceApi;
pub(crate) use status::{NodeInfo, timeout_warning, usage};
pub(super) use store::{Call, StoreApi};
