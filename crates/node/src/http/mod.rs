//! The HTTP and JSON layer. It converts requests into commands for a protocol's state machine, and the results into responses.
//!
//! These modules are independent of any protocol:
//!
//! - [`server`]: accepts connections and limits their number, duration and header size.
//! - `http2`, `paced`, `share`: serve HTTP/2, and limit the time and the memory that one connection takes.
//! - `authority`: admits gRPC clients that name several hosts.
//! - `events`, `hangup`: send server-sent events, and detect when the client disconnects.
//! - [`feed`], `leadership`: serve the events of a node, and add the age of its leadership to its status.
//! - [`page`]: serves one HTML page with a feed.
//! - `request`, `json_scan`, [`reply`], `memory`: parse requests, build responses, and limit the memory of their bodies.
//! - [`machine`], `pending`: send requests to the machine, and track the requests in flight.
//! - `monitor`, `probe`, `checks`, `loading`: the routes for monitoring, the probes, and the responses before the data is loaded.
//! - `transfers`: lets a client resume a backup or a dump.
//! - `welcome`: describes a node at `GET /`.
//! - `quota`: agrees with the peers on the limit of the data.
//! - `partition`: simulates a network partition.
//! - `accept`: starts TLS on incoming connections.
//! - `gate`, `refusal_log`: check the certificate of a peer and the token of a client, and log refusals.
//! - `tether`: ends the connections of a removed key.
//! - `origin`: rejects cross-origin browser requests.
//! - `peers`, [`upgrade`]: dial and accept peers by upgrading an HTTP connection to a peer link.
//! - `hello`, `handshake`: exchange and verify the identities of nodes that have data directories.
//! - [`roster`], `dial_outcome`: manage a fixed list of peers, and classify the result of dialling a peer.
//! - [`loader`]: a low-overhead client for load generators.
//!
//! [`kv`] contains the code that all key-value stores share, and `watch` the engine behind their watches.
//! [`raft`], [`bully`] and [`replica`] contain the routes of each protocol.

mod accept;
mod authority;
pub mod bully;
mod checks;
mod dial_outcome;
pub(crate) mod etcd;
mod events;
pub mod feed;
mod gate;
mod handshake;
mod hangup;
pub(crate) mod hello;
mod http2;
mod json_scan;
pub mod kv;
mod leadership;
pub mod loader;
pub(crate) mod loading;
pub mod machine;
mod memory;
mod metrics;
mod monitor;
mod origin;
mod paced;
pub mod page;
mod partition;
mod peers;
mod pending;
mod probe;
pub(crate) mod quota;
pub mod raft;
mod refusal_log;
mod replace;
pub mod replica;
pub mod reply;
mod request;
pub mod roster;
pub mod server;
mod share;
mod tether;
mod transfers;
pub mod upgrade;
mod watch;
mod welcome;
#[doc(hidden)]
pub use etcd::fuzzing::check_etcd_message;
