//! A user's state machine as a replicated service. The crate `netbelt` has the guide.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use netbelt_base::bind::BindError;
use netbelt_base::{address, tcp};
use netbelt_client::tls::{Key, Keyring, server_addr};
use netbelt_protocols::replicated::Ask;
use netbelt_protocols::replicated::json::{InJson, JsonError};
pub use netbelt_protocols::state_machine::{JsonMachine, StateMachine};
use netbelt_wire::defaults::{DRAIN, ELECTION_TIMEOUT, MIN_SNAPSHOT_EVERY, REQUEST_TIMEOUT, SNAPSHOT_EVERY};
pub use netbelt_wire::node_id::NodeId;
use serde::de::DeserializeOwned;
use tokio::sync::OnceCell;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::net::advertise::ServerAddress;
use crate::net::peer_addrs::is_addr;
use crate::net::setting_names::SettingNames;
use crate::raft::api::ServiceApi;
use crate::raft::start;
use crate::reply::Refusal;
pub use crate::runtime::Error;
use crate::runtime::Site;
use crate::runtime::Threads;

const NAMES: SettingNames = SettingNames {
    peers: "Config::peers",
    join: "Config::join",
    join_member: "Config::join",
    advertise: "Config::advertise",
    listen: "Config::listen",
    beyond_loopback: "",
    ..SettingNames::OPTIONS
};

/// The settings of one node. Addresses are `HOST:PORT`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The name of the service, in letters, digits, `-` and `_`. Nodes and data directories of other services are rejected.
    pub name: &'static str,
    /// The name of this node, which stays the same at every start.
    pub id: NodeId,
    /// The address for clients and peers. Port 0 chooses a free port.
    pub listen: String,
    /// The directory of this node, which is created if necessary.
    pub data_dir: PathBuf,
    /// The founding members and their addresses. The entry of this node is ignored.
    pub peers: BTreeMap<NodeId, String>,
    /// The address of a member. A new node joins its cluster instead of founding one.
    pub join: Option<String>,
    /// The address of this node for its peers, if it differs from `listen`.
    pub advertise: Option<String>,
    /// Further host names and IP addresses under which clients reach this node, such as those of a load balancer.
    pub server_names: Vec<String>,
    /// A file from `netbelt keygen`, which encrypts all connections and admits only holders of the key.
    pub key_file: Option<PathBuf>,
    /// Allows a `listen` address other than loopback without a `key_file`.
    pub insecure: bool,
    /// The interval between two heartbeats of the leader; 50 ms by default, and at most half of the shortest election timeout.
    pub heartbeat: Duration,
    /// The time without a leader after which a node starts an election. The default of 150 to 300 ms grows on a slow network.
    pub election_timeout: RangeInclusive<Duration>,
    /// The time after which a request fails; 5 s by default.
    pub request_timeout: Duration,
    /// The bytes of commands between two snapshots; 64 MiB by default, and at least 4 KiB.
    pub snapshot_every: u64,
}

impl Config {
    /// Returns the settings of a cluster with one node.
    pub fn new(name: &'static str, id: NodeId, listen: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            name,
            id,
            listen: listen.into(),
            data_dir: data_dir.into(),
            peers: BTreeMap::new(),
            join: None,
            advertise: None,
            server_names: Vec::new(),
            key_file: None,
            insecure: false,
            heartbeat: Duration::from_millis(50),
            election_timeout: ELECTION_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            snapshot_every: SNAPSHOT_EVERY,
        }
    }

    fn check(&self, addrs: &[SocketAddr]) -> Result<(), Error> {
        let is_exposed = addrs.iter().any(|addr| !addr.ip().is_loopback()) && self.key_file.is_none() && !self.insecure;
        let problem = if self.name.is_empty()
            || !self.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        {
            format!("the name {:?} must consist of letters, digits, - and _", self.name)
        } else if let Some(addr) =
            self.peers.values().chain(&self.join).chain(&self.advertise).find(|addr| !is_addr(addr))
        {
            format!("{addr:?} is not of the form HOST:PORT")
        } else if self.peers.values().collect::<BTreeSet<_>>().len() < self.peers.len() {
            "two peers have the same address".to_owned()
        } else if is_exposed {
            format!("other machines can reach {}, and neither key_file nor insecure is set", self.listen)
        } else if self.snapshot_every < MIN_SNAPSHOT_EVERY {
            format!("snapshot_every is below {MIN_SNAPSHOT_EVERY}")
        } else {
            return Ok(());
        };
        Err(Error::config(problem))
    }
}

/// The reason why a request has no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The request had no effect, for example because there is no leader. It is safe to send it again.
    #[error("{reason}")]
    NotDone {
        /// The node's explanation.
        reason: String,
    },
    /// The command may have been applied, or may still be applied.
    #[error("{reason}")]
    OutcomeUnknown {
        /// The node's explanation.
        reason: String,
    },
    /// The request is too large, or does not survive JSON. It had no effect.
    #[error("the request is invalid")]
    Invalid(#[from] JsonError),
    /// The request was carried out, but its result is too large, or does not survive JSON.
    #[error("the result is too large, or does not survive JSON")]
    BadResult,
}

impl From<Refusal> for CallError {
    fn from(refusal: Refusal) -> Self {
        match refusal.into_parts() {
            (StatusCode::GATEWAY_TIMEOUT, reason) => Self::OutcomeUnknown { reason },
            (_, reason) => Self::NotDone { reason },
        }
    }
}

/// A running node of the state machine `S`. Share it in an `Arc`. If it is dropped, the node shuts down in the background.
pub struct Service<S: JsonMachine> {
    api: ServiceApi<S>,
    addr: SocketAddr,
    keys: Option<(Arc<Keyring>, PathBuf)>,
    timeout: Duration,
    stop: DropGuard,
    released: CancellationToken,
    /// Set once the leader has answered this node.
    is_connected: OnceCell<()>,
    node: JoinHandle<Result<(), Error>>,
}

impl<S: JsonMachine> Service<S> {
    /// Recovers the state from the data directory, and starts the node as a task of the current tokio runtime. A query shows when it is ready.
    pub async fn start(mut config: Config) -> Result<Self, Error> {
        let addrs = address::resolve(&config.listen).await.map_err(BindError::Resolve)?;
        config.check(&addrs)?;
        let id = config.id;
        let stop = CancellationToken::new();
        let released = CancellationToken::new();
        let timing = start::timing(id, config.heartbeat, config.election_timeout);
        timing.validate().map_err(Error::config)?;
        let listener = tcp::bind(&config.listen, &addrs)?;
        let port = tcp::PortGuard::of(&listener)
            .map_err(|source| Error::Io { doing: "duplicate the socket".to_owned(), source })?;
        let addr = listener
            .local_addr()
            .map_err(|source| Error::Io { doing: "read the address of the socket".to_owned(), source })?;
        let named = config.server_names.iter().map(|name| server_addr(name, addr.port()));
        let mut given_addrs = named.collect::<Result<Vec<_>, _>>().map_err(Error::config)?;
        given_addrs.extend(config.advertise.iter().cloned().chain([config.listen]));
        let keyring = config
            .key_file
            .as_ref()
            .map(|path| Keyring::for_node(Key::read_file(path)?, id, addr, &given_addrs, false));
        let keyring = keyring.transpose()?.map(Arc::new);
        let site = Site {
            openapi: None,
            program: config.name,
            id,
            listener,
            addr,
            ports: Vec::new(),
            given_addrs,
            data_dir: config.data_dir,
            moved: false,
            is_etcd: false,
            peers_have_no_data: false,
            may_cut: false,
            busy_poll: Duration::ZERO,
            threads: Threads::ONE,
            keyring: keyring.clone(),
            certificates: None,
            names: NAMES,
            stop: stop.clone(),
        };
        config.peers.remove(&id);
        let place = config.advertise.map_or(ServerAddress::Listening(addr), ServerAddress::Said);
        let raft = start::Config {
            has_fixed_timeout: timing.election_timeout != ELECTION_TIMEOUT,
            raft: timing,
            peers: config.peers,
            join: config.join,
            place,
            client_addr: None,
            client_urls: Vec::new(),
            snapshot_every: config.snapshot_every,
            max_data: None,
            max_history: None,
            token: None,
            root_password: None,
            trusts_common_names: false,
        };
        let (node, api, _) =
            start::start(site, raft, Some(released.clone().drop_guard()), Arc::new(|_| ()), |api, _| ServiceApi(api))?;
        Ok(Self {
            api,
            addr,
            keys: keyring.zip(config.key_file),
            timeout: config.request_timeout,
            stop: stop.drop_guard(),
            released,
            is_connected: OnceCell::new(),
            node: tokio::spawn(async move {
                let _port = port;
                node.await
            }),
        })
    }

    /// Returns the address on which the node listens.
    pub const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Replicates a command, and returns its output.
    pub async fn apply(&self, command: &S::Command) -> Result<S::Output, CallError> {
        let command = InJson::<S>::command(&serde_json::to_vec(command).map_err(JsonError::Json)?)?;
        // A new node knows the leader before its own link is up. If that link fails, a read leaves no unknown outcome.
        self.is_connected.get_or_try_init(|| self.api.reach_leader(self.timeout)).await?;
        self.call(Ask::Write(command)).await
    }

    /// Reads this node's state as soon as it has every command that returned before this call.
    pub async fn query(&self, query: &S::Query) -> Result<S::Reply, CallError> {
        let query = InJson::<S>::query(serde_json::to_vec(query).map_err(JsonError::Json)?.into())?;
        self.call(Ask::Read(query)).await
    }

    async fn call<R: DeserializeOwned>(&self, ask: Ask<InJson<S>>) -> Result<R, CallError> {
        let json = self.api.call(ask, self.timeout).await?;
        json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or(CallError::BadResult)
    }

    /// Removes a node from the cluster for good, unless the other connected nodes would be no majority.
    pub async fn remove_member(&self, id: NodeId) -> Result<(), CallError> {
        Ok(self.api.remove_member(id, self.timeout).await?)
    }

    /// Reads [`Config::key_file`] again, and closes the connections of the keys that it lacks. After an error, the old keys stay valid.
    pub async fn reload_keys(&self) -> Result<(), Error> {
        let Some((keyring, path)) = &self.keys else { return Ok(()) };
        Ok(keyring.reload(std::slice::from_ref(path)).await?)
    }

    /// Waits until the node has failed, for example because its disk is full. [`stop`](Self::stop) returns the reason.
    pub async fn failed(&self) {
        self.stop.token().cancelled().await;
    }

    /// Passes the leadership on, finishes the requests in flight, and releases the port and the data directory.
    ///
    /// # Panics
    /// If the state machine has panicked.
    pub async fn stop(self) -> Result<(), Error> {
        drop(self.stop);
        let result = self.node.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        let _ = tokio::time::timeout(DRAIN, self.released.cancelled()).await; // a stalled disk keeps the directory locked
        result
    }
}
