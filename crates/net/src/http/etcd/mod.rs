//! etcd's v3 API over the keys of a Raft node, as gRPC and as etcd's JSON gateway. A revision of etcd is our version + 1.

mod call;
pub(crate) mod framing;
pub(crate) mod messages;
mod shared;
pub(super) mod status;
mod streams;
pub(crate) mod wire;

pub(super) use shared::Etcd;
