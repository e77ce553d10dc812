//! The HTTP API of a node that uses single-leader replication. The table lists the routes, and "see" refers to a module.
//!
//! | request | response |
//! |---|---|
//! | `GET /key/KEY?after=OFFSET&timeout=` | `{"key","value","nodeRole","offset","lagMs"}`, or 404 |
//! | `PUT /key/KEY?term=&min-version=`, any JSON value as the body | `{"success","key","value","leaderId","term","offset","acks"}` |
//! | `DELETE /key/KEY?term=` | `{"success","key","leaderId","term","offset","acks"}`, or 404 |
//! | `GET /keys?prefix=` | see `dump` |
//! | `POST /keys?term=&min-version=` | see [`batch`] |
//! | `GET /status`, `GET /health`, `GET /readyz`, `GET /metrics` | see `status` |
//! | `GET /livez` | 200 as long as the process responds |
//! | `GET /leader`, `GET /replica?lag=SIZE` | 200 or 503, for load balancers, see `admin` |
//! | `POST /step-down`, `POST /promote`, `POST /verify` | see `admin` |
//! | `GET /rejected?after=&limit=` | writes that this node rolled back, see `pages` and [`rejected`] |
//! | `GET /events` | a stream of the node's events, see [`feed`](crate::http::monitoring::feed) |
//! | `POST /replace` | accepts a peer that has lost its data, see `http::replace` |
//! | `POST /cut` | with `--cut`: ignores peers, see `http::partition` |
//!
//! KEY is the rest of the path after `/key/`. It is percent-encoded and may contain slashes. Errors have the body `{"error": ...}`. After
//! 4xx or 503, the request had no effect. After 504, a write may still take effect. A node that is not the leader names the leader in its
//! error. A web page needs `--allow-origin`, see `cors`.

mod admin;
mod answers;
pub mod batch;
mod cors;
mod dump;
pub mod event_json;
mod keys;
mod node;
mod pages;
pub mod rejected;
mod routes;
mod status;
mod subscribers;
mod values;

use netbelt_protocols::replica::PROTOCOL;
use netbelt_wire::node_id::NodeId;
pub use routes::Api;
pub use status::{NodeInfo, SEMI_SYNC_WITHOUT_VOTE, minority_leader_warning};
pub(crate) use status::{majority_warning, rule_warning, timeout_warning, usage};
pub use subscribers::Subscribers;

use crate::peering::roster::RosterProtocol;
use crate::peering::upgrade::PeerProtocol;

#[derive(Debug)]
pub struct ReplicaProtocol;

impl RosterProtocol for ReplicaProtocol {
    const PROTOCOL: PeerProtocol = PeerProtocol { name: "netbelt-replica", number: PROTOCOL };

    type Peer = NodeId;

    fn peer(name: NodeId) -> NodeId {
        name
    }
}
