//! An asynchronous client of `raft-node`, the replicated key-value store of netbelt. It fails over between the nodes, applies each write at
//! most once, and reuses its connections. It needs Linux or macOS, and a tokio runtime with I/O and timers. It logs through `tracing`.
//!
//! ```no_run
//! use netbelt_client::{Client, Condition, Current, Lifetime};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let client = Client::new(["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"]).with_key_file("client.key")?;
//!     let mut watch = client.watch("config/", None).await?;
//!     client.put("config/colour", "green").await?;
//!     println!("{:?}", watch.next().await?);
//!
//!     let claim = client.compare_and_put("owner", "ada", Condition::Absent, Lifetime::Unlimited).await?;
//!     if let Err(Current::Present { value, .. }) = claim {
//!         println!("the owner is {value:?}");
//!     }
//!     println!("saved {} keys", client.save_backup("today.backup").await?.keys);
//!     Ok(())
//! }
//! ```
//!
//! | task | start at |
//! |---|---|
//! | use a cluster with a key | [`Client::with_key_file`], [`Keyring`] |
//! | log in as a user | [`Client::with_credentials_file`], [`Client::with_login`] |
//! | read and write | [`Client::get`], [`Client::list`], [`Client::put`], [`Client::delete`] |
//! | write on a condition | [`Client::compare_and_put`], [`Txn`] |
//! | follow changes | [`Client::watch`] |
//! | let keys expire | [`Client::grant`], [`Lifetime`] |
//! | lock, or elect a leader | [`Client::lock`] |
//! | monitor | [`Client::health`], [`Client::statuses`] |
//! | change the cluster | [`Client::members`], [`Client::add_member`], [`Client::remove_member`], [`Client::transfer_leadership`] |
//! | back up | [`Client::save_backup`], [`Client::backup`] |
//! | handle a failure | [`Error::is_outcome_unknown`], [`Error::is_temporary`] |
//!
//! The crate `netbelt` has the same items in its module `client`, and there also `restore_backup`.

#![warn(missing_docs)]

mod admin;
mod backup;
#[doc(hidden)]
pub mod backup_file;
#[doc(hidden)]
pub mod binary;
#[doc(hidden)]
pub mod documents;
mod error;
#[cfg(feature = "tool")]
mod failure;
#[doc(hidden)]
pub mod http;
mod lease;
mod liveness;
mod lock;
mod login;
mod name;
mod queue;
#[doc(hidden)]
pub mod request;
mod status;
mod store;
#[cfg(test)]
mod tests;
#[doc(hidden)]
#[allow(missing_docs, reason = "the crate exports what a program needs")]
pub mod tls;
mod transfer;
mod txn;
#[doc(hidden)]
#[allow(missing_docs, reason = "not part of the documented library")]
pub mod users;
#[doc(hidden)]
pub mod view;
mod watch;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

pub use admin::{Added, Health};
pub use backup::{BackupError, BackupInfo, Download};
#[doc(no_inline)]
pub use bytes::Bytes;
pub use error::Error;
#[doc(inline)]
pub use http::connection::ClientError;
pub use lease::{Lease, LeaseId, Renewals};
pub use lock::{Contender, Lock, LockOptions};
pub use login::{CredentialsError, Login};
#[doc(hidden)]
pub use name::ClientName;
use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::{REQUEST_TIMEOUT, STATUS_TIMEOUT};
#[doc(hidden)]
pub use request::Request;
#[doc(hidden)]
pub use status::RAFT;
pub use status::{Member, Status, Statuses};
pub use store::{Condition, Current, Item, Lifetime, Page};
#[doc(inline)]
pub use tls::{KeyError, KeyFileError, Keyring};
#[doc(hidden)]
pub use transfer::Transfer;
pub use txn::{Field, Op, OpResult, Relation, Span, Txn, TxnResult};
pub use watch::{Change, Watch};

/// A client of a cluster. It tries the nodes in turn until one gives a definite response, the time ends, or all refuse the connection.
/// The next request starts with the node that responded.
///
/// Each write has an `Idempotency-Key`, so the cluster applies it at most once, however many nodes receive it. Keep or clone one client,
/// because the cluster remembers a limited number of them.
///
/// # Connections
/// A client and its clones share their connections, separately for each runtime and each keyring. They close a connection that is idle for
/// 2 s, but keep four to each node for 30 s.
///
/// They have at most 128 requests in flight. A further one waits for up to half of its timeout, and then fails unsent with
/// [`Error::Unavailable`]. Renewals of leases have 128 places of their own, and grants and revocations another 128. Watches, backups, held
/// or awaited locks, [`status`](Self::status) and [`health`](Self::health) need no place.
///
/// If a reused connection turns out to be dead, the request is repeated on a new one to the same node. A change of the members or of the
/// leader has no idempotency key, so it always gets a new connection.
#[derive(Clone, Debug)]
pub struct Client {
    /// Time for a request, which the nodes share. The default is 5 s. Large values have longer on a slow link.
    pub timeout: Duration,
    /// Time for the status of one node. The default is 1 s. A far node also has the round trips of its handshakes.
    pub status_timeout: Duration,
    /// The keys of the cluster, if its nodes require TLS.
    pub keyring: Option<Arc<Keyring>>,
    /// The user of the requests. It replaces the token of the key.
    pub login: Option<Login>,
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
    idle_names: Arc<Mutex<Vec<ClientName>>>,
    seen_version: Arc<tokio::sync::Mutex<Option<name::SeenVersion>>>,
    pool: Arc<http::pool::Pool>,
    queues: Arc<queue::Queues>,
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
            login: None,
            stale: false,
            state_dir: None,
            server: RAFT,
            nodes,
            preferred: Arc::default(),
            idle_names: Arc::default(),
            seen_version: Arc::default(),
            pool: Arc::default(),
            queues: Arc::default(),
        }
    }

    /// Sets [`keyring`](Self::keyring) to the keys of a file from `raft-ctl keygen`: one for nodes, for clients, or for reading only.
    ///
    /// # Errors
    /// Fails like [`Keyring::from_files`].
    pub fn with_key_file(self, path: impl AsRef<Path>) -> Result<Self, KeyFileError> {
        Ok(Self { keyring: Some(Arc::new(Keyring::from_files([path])?)), ..self })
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
