//! etcd's v3 API over the keys of a Raft node, as gRPC and as etcd's JSON gateway. A revision of etcd is our version + 1.
//!
//! - `varint`, `wire`, `messages`: the messages, in protobuf and in JSON.
//! - `framing`, `streams`, `call`, `answer`, `pieces`: carry the messages of one call.
//! - `shared`, `context`, `convert`: connect a call to the store.
//! - `kv` with `operations`, `range`, `counts` and `scan`, `watch`, `lease`, `lock`, `cluster`, `auth`, `maintenance`: the services.
//! - `health`, `metrics`: etcd's probes and metrics.
//! - `routes`: the table of methods.
//! - `fuzzing`: passes arbitrary bytes to the decoders.

mod answer;
mod auth;
mod call;
mod cluster;
mod context;
pub(crate) mod convert;
mod counts;
pub(crate) mod framing;
pub mod fuzzing;
mod health;
mod kv;
mod lease;
mod lock;
pub mod maintenance;
pub(crate) mod messages;
mod metrics;
mod operations;
mod pieces;
mod range;
mod routes;
mod scan;
mod shared;
mod streams;
mod varint;
mod watch;
pub(crate) mod wire;

pub(super) use health::probe;
pub(super) use metrics::scrape;
#[cfg(test)]
pub(super) use routes::gateway_paths;
pub(super) use routes::{answer, handles, version};
pub(super) use shared::Etcd;
