//! The HTTP API of a `bully-elect` node.
//!
//! | request | response |
//! |---|---|
//! | `GET /status` | `{"nodeId","role","term","leaderId","peers":[{"id","alive",..}],..}`, see `status` |
//! | `GET /leader` | `{"leaderId","term"}`: 200 on the leader, 503 on every other node |
//! | `GET /events` | a stream of the node's events, see `events` |
//! | `GET /health`, `GET /readyz` | 200 if a leader is known, otherwise 503 with the reason |
//! | `GET /livez` | 200 as long as the process responds |
//! | `GET /metrics` | OpenMetrics |
//! | `POST /move` | leaves the next election to the node `{"id"}`; a leader hands over |
//! | `POST /cut` | with `--cut`: ignores peers, see `http::partition` |
//!
//! Errors have the body `{"error": ...}`. Cross-origin browser requests are rejected, see `http::access::origin`.

mod events;
mod protocol;
mod routes;
mod status;

pub use events::Publisher;
pub(crate) use events::publish_warnings;
pub use protocol::{BullyProtocol, PROTOCOL, name_of};
pub use routes::Api;
pub(crate) use status::timeout_warning;
pub use status::{NodeInfo, ServiceState};
