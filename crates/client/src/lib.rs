//! Clients of a running cluster. [`Client`] reads, writes and watches the store of `raft-node`, also with a [`Lease`] or in a [`Txn`],
//! and reads the [`Status`] of any node.
//!
//! `examples/kv_client.rs` shows its use.

#![warn(missing_docs)]

mod admin;
#[doc(hidden)]
pub mod binary;
#[doc(hidden)]
pub mod error;
#[doc(hidden)]
pub mod http;
mod lease;
mod lock;
#[doc(hidden)]
pub mod name;
#[doc(hidden)]
pub mod request;
#[doc(hidden)]
pub mod status;
mod store;
#[doc(hidden)]
#[allow(missing_docs, reason = "the crate exports what a program needs")]
pub mod tls;
mod txn;
#[doc(hidden)]
pub mod view;
mod watch;

use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::tls::Keyring;
pub use error::Error;
pub use lease::{Lease, LeaseId, Renewals};
pub use lock::{Contender, Lock, LockOptions};
use netbelt_wire::defaults::{REQUEST_TIMEOUT, STATUS_TIMEOUT};
#[doc(hidden)]
pub use request::Request;
pub use status::{Member, Status, Statuses};
pub use store::{Condition, Item, Lifetime, Page};
pub use txn::{Field, Op, OpResult, Relation, Span, Txn, TxnResult};
pub use watch::{Change, Watch};

/// A client of a cluster. It sends each request on a new connection, and tries the nodes in turn until one gives a definite response. The
/// next request starts with that node.
///
/// Each write has an `Idempotency-Key`, so the cluster applies it at most once, however many nodes receive it. Keep or clone one client,
/// because the cluster remembers a limited number of them.
#[derive(Clone, Debug)]
pub struct Client {
    /// Time for a request, which the nodes share. The default is 5 s.
    pub timeout: Duration,
    /// Time for the status of one node. The default is 1 s.
    pub status_timeout: Duration,
    /// The keys of the cluster, if its nodes require TLS.
    pub keyring: Option<Arc<Keyring>>,
    /// If true, a read returns the data of one node, which may be stale, and needs no leader. By default, reads are linearizable.
    pub stale: bool,
    /// A directory in which short-lived processes keep their idempotency keys, so that they count as one client.
    pub state_dir: Option<PathBuf>,
    /// Name of the expected program.
    #[doc(hidden)]
    pub server: &'static str,
    nodes: Vec<String>,
    /// Index of the node that gave the last definite response.
    preferred: Arc<AtomicUsize>,
    idle_names: Arc<Mutex<Vec<name::ClientName>>>,
}

impl Client {
    /// Creates a client of the `nodes`, each given as `HOST:PORT`. It does not connect yet.
    ///
    /// # Panics
    /// Panics if `nodes` is empty.
    pub fn new(nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let nodes: Vec<_> = nodes.into_iter().map(Into::into).collect();
        assert!(!nodes.is_empty(), "a client needs the address of a node");
        Self {
            timeout: REQUEST_TIMEOUT,
            status_timeout: STATUS_TIMEOUT,
            keyring: None,
            stale: false,
            state_dir: None,
            server: status::RAFT,
            nodes,
            preferred: Arc::default(),
            idle_names: Arc::default(),
        }
    }

    /// Returns a client with the same settings, which sends its requests to `nodes`.
    #[doc(hidden)]
    pub fn for_nodes(&self, nodes: Vec<String>) -> Self {
        Self { nodes, preferred: Arc::default(), ..self.clone() }
    }

    /// Returns the addresses of the nodes, in the order in which they are tried.
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }
}
