//! Ports for one purpose each, as etcd has them.
//!
//! The peer protocol carries the whole log and forwarded writes. So a client port never opens a peer's link, and a node that demands
//! certificates of its clients must have a key or certificates for its peers.

use std::net::IpAddr;
use std::sync::Arc;

use hyper::{Method, Request, StatusCode};
use tokio::net::TcpListener;

use super::gate::closing_error;
use super::refusal_log;
use crate::http::monitoring::{openapi, probe};
use crate::net::x509::Certificates;
use crate::peering::upgrade;
use crate::reply::{Refusal, Reply};

/// A listener beside the node's own. One for peers is protected like that, and the others only as their fields say.
#[derive(Debug)]
pub struct Port {
    pub listener: TcpListener,
    pub purpose: Purpose,
    pub allows_plain: bool,
    /// Without them, the port has no TLS.
    pub certificates: Option<Arc<Certificates>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    All,
    Clients,
    /// Links and joins, and the status that raft-ctl requests at the address of each member.
    Peers,
    Probes,
}

impl Purpose {
    /// Returns the error response if the request belongs to another port.
    pub(crate) fn refusal<B>(self, request: &Request<B>) -> Option<Box<Reply>> {
        let path = request.uri().path();
        let (is_served, why) = match self {
            Self::All => return None,
            Self::Clients => (path != upgrade::PATH, "this port serves only clients. Use the node's peer URL"),
            Self::Peers => (
                matches!(path, upgrade::PATH | "/members" | "/status" | openapi::PATH)
                    || (path == "/version" && request.method() == Method::GET)
                    || probe::is_check(path),
                "this port serves only peers. Use the node's client URL",
            ),
            Self::Probes => {
                (probe::is_check_or_metrics(path), "this port serves only /health, /livez, /readyz and /metrics")
            }
        };
        let status = match self {
            Self::Probes => StatusCode::NOT_FOUND,
            // raft-ctl would take 404 for a missing key, and etcd takes 403 and 410 for its own removal.
            Self::Peers => StatusCode::MISDIRECTED_REQUEST,
            Self::All | Self::Clients => StatusCode::FORBIDDEN,
        };
        (!is_served).then(|| Box::new(Refusal::new(status, why).into_reply()))
    }
}

pub(crate) fn refuse_plain<B>(request: &Request<B>, ip: IpAddr) -> Box<Reply> {
    if let Some(peer) = upgrade::dialler(request) {
        refusal_log::log(Some(peer), ip, "it does not speak https. Use certificates on both sides");
    }
    closing_error(
        StatusCode::BAD_REQUEST,
        "this port speaks only https. A peer needs certificates, and raft-ctl needs --cacert (for the target of import, --dest-cacert)",
    )
}

/// Returns the error response for a path under `/raft`. etcd's members use these paths, and so do people who look for Raft's RPCs.
pub(crate) fn refuse_etcd_peer<B>(request: &Request<B>, ip: IpAddr) -> Option<Box<Reply>> {
    const WHY: &str = "peers use netbelt's own protocol, and there are no routes under /raft. Members of etcd and of netbelt \
        cannot be mixed: to leave etcd, copy it into a separate cluster with raft-ctl import";
    request.uri().path().strip_prefix("/raft").filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
    refusal_log::log(None, ip, WHY);
    Some(closing_error(StatusCode::MISDIRECTED_REQUEST, WHY))
}
