//! What the nodes of all protocols have in common: an identity, a port, a data directory, and the order of their shutdown.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use netbelt_client::tls::Keyring;
use netbelt_os::lock::Mutex;
use netbelt_protocols::protocol::Protocol;
use netbelt_wire::node_id::NodeId;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::error::{Error, entropy};
use super::shutdown;
use crate::disk;
use crate::http::access::port::Port;
use crate::http::connection::server;
use crate::http::connection::server::{AsyncHandler, Credentials};
use crate::http::connection::spread::{Spread, Threads};
use crate::identity::boot_history::BootHistory;
use crate::identity::data_dir::{Claim, DataDir};
use crate::identity::known_peers::KnownPeers;
use crate::identity::random_id::RandomId;
use crate::net::driver::Driver;
use crate::net::links::Links;
use crate::net::setting_names::SettingNames;
use crate::net::transport::Transport;
use crate::net::writer::Journal;
use crate::net::x509::Certificates;
use crate::peering::roster::{Roster, RosterProtocol, Settings};

/// A node that runs while it is polled, until it has shut down.
pub type Node = Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>;

#[derive(Debug)]
pub struct Site {
    /// The name of the program, which the data directory records.
    pub program: &'static str,
    /// The body of `GET /openapi.json`.
    pub openapi: Option<&'static str>,
    pub id: NodeId,
    pub listener: TcpListener,
    pub addr: SocketAddr,
    /// Further listeners.
    pub ports: Vec<Port>,
    /// The addresses of this node as the user wrote them, and those of its load balancers.
    pub given_addrs: Vec<String>,
    pub data_dir: PathBuf,
    /// Accept a data directory that was moved.
    pub moved: bool,
    /// Follow etcd's rules: stored members override the configured ones, a node that never had a peer accepts a copied directory, and
    /// the history can grow.
    pub is_etcd: bool,
    /// Found the cluster without the peers that do not answer.
    pub peers_have_no_data: bool,
    /// Serve `POST /cut`.
    pub may_cut: bool,
    pub busy_poll: Duration,
    pub threads: Threads,
    pub keyring: Option<Arc<Keyring>>,
    /// The operator's certificates at `listener`: for clients beside the keys, or for peers instead of keys.
    pub certificates: Option<Arc<Certificates>>,
    pub names: SettingNames,
    /// Starts the shutdown. A node that fails cancels it too.
    pub stop: CancellationToken,
}

/// The background tasks of a node. They end with the node, and can make it fail.
#[derive(Clone)]
pub(crate) struct Tasks {
    stop: CancellationToken,
    ended: CancellationToken,
    /// Makes the driver drop all further input.
    pub(crate) freeze: CancellationToken,
    error: Arc<Mutex<Option<Error>>>,
}

impl Tasks {
    pub(crate) fn spawn(&self, task: impl Future + Send + 'static) {
        tokio::spawn(self.until_end(task));
    }

    pub(crate) fn until_end<F: Future>(&self, task: F) -> impl Future<Output = ()> + use<F> {
        let ended = self.ended.clone();
        async move { drop(ended.run_until_cancelled(task).await) }
    }

    /// Shuts the node down. It returns the first such error.
    pub(crate) fn fail(&self, error: Error) {
        self.error.lock().get_or_insert(error);
        self.stop.cancel();
    }
}

impl Site {
    pub(crate) fn tasks(&self) -> Tasks {
        Tasks {
            stop: self.stop.clone(),
            ended: CancellationToken::new(),
            freeze: CancellationToken::new(),
            error: Arc::default(),
        }
    }

    pub(crate) fn credentials(&self) -> Credentials {
        Credentials { keys: self.keyring.clone(), certificates: self.certificates.clone() }
    }

    /// Returns the host names that clients may use: the node's id, and the hosts of its addresses unless they are IP addresses.
    pub(crate) fn host_names(&self) -> Vec<String> {
        let hosts = self.given_addrs.iter().filter_map(|addr| addr.rsplit_once(':').map(|(host, _)| host.to_owned()));
        let names = hosts.filter(|host| !host.starts_with('[') && host.parse::<IpAddr>().is_err());
        names.chain([self.id.to_string()]).collect()
    }

    pub(crate) fn open_data_dir(&self, protocol: u32, members: &BTreeMap<String, String>) -> Result<DataDir, Error> {
        let tool = self.program;
        let id = self.id.as_str();
        let incarnation = RandomId(entropy()?);
        let claim = Claim { tool, protocol, id, incarnation, members, moved: self.moved };
        let dir = DataDir::open(&self.data_dir, &claim, self.is_etcd)?;
        dir.check_log()?;
        Ok(dir)
    }

    /// Records this start, and loads the identities of the peers.
    pub(crate) fn known_peers(&self, dir: &DataDir) -> Result<KnownPeers, Error> {
        let starts = BootHistory::begin(dir.path(), RandomId(entropy()?))?;
        Ok(KnownPeers::open(dir.path(), self.id.as_str(), dir.incarnation(), starts)?.with_names(self.names))
    }

    pub(crate) fn log_needless_founding(&self) {
        if self.peers_have_no_data {
            let name = self.names.peers_have_no_data;
            tracing::info!("{name} has no effect: it applies only to the first start of a node that has peers");
        }
    }

    pub(crate) fn roster<S: RosterProtocol>(
        &self,
        settings: Settings,
        peers: BTreeMap<NodeId, String>,
        known: Option<Arc<KnownPeers>>,
        links: Links<S::Peer>,
    ) -> Result<Roster<S>, Error> {
        Ok(Roster::new(self.id, settings, RandomId(entropy()?), peers, known, links).with_keyring(self.keyring.clone()))
    }

    /// Serves `api`, and returns the node. See [`shutdown::run`] for `on_stop` and `halt`.
    pub(crate) fn launch<P, T, J, F>(
        self,
        tasks: Tasks,
        api: impl AsyncHandler,
        driver: Driver<P, T, J, F>,
        on_stop: impl Future<Output = ()> + Send + 'static,
        halt: impl FnOnce(&disk::Error) + Send + 'static,
    ) -> impl Future<Output = Result<(), Error>>
    where
        P: Protocol,
        T: Transport<P>,
        J: Journal<P::Record>,
        F: FnMut(P::Event),
    {
        let credentials = self.credentials();
        let spread = Spread::new(self.threads);
        let serving =
            server::serve_with(self.listener, self.ports, api, credentials, Arc::clone(&spread), self.stop.clone());
        let server = tokio::spawn(serving);
        // The threads outlast the server, because a closed connection can leave a task behind that needs the machine.
        let held = (tasks.ended.clone().drop_guard(), self.stop.clone().drop_guard(), spread);
        async move {
            let _held = held;
            shutdown::run(driver, server, self.stop, tasks.freeze, on_stop, halt).await?;
            tasks.error.lock().take().map_or(Ok(()), Err)
        }
    }
}
