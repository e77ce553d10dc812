//! A node that stores values for others.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use keep::Keeper;
use netbelt_base::address::resolve;
use netbelt_base::bind::BindError;
use netbelt_base::interfaces::own_addresses;
use netbelt_protocols::kademlia::{Config, Family, Id, Kademlia, LIFETIME};
use state::{State, StateFile};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use values::{MAX_LIFETIME, ValuesFile};

use super::bootstrap::{check_loopback, families, follow_names, has_ipv6_route, stay_joined};
use super::error::Error;
use super::handle::{NodeHandle, Notice, Observer, entropy};
use crate::net::driver::Handle;
use crate::net::udp::{Udp, UdpMetrics};

pub(super) mod keep;
mod state;
pub(super) mod values;

/// The settings of a [`Node`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The `HOST:PORT` to listen on. Port 0 selects a free port.
    pub listen: String,
    /// The `HOST:PORT` of other nodes. The first node of a network has none.
    pub bootstrap: Vec<String>,
    /// A file that keeps the node's id and contacts across restarts. The values go to the same name with `.values` added.
    pub state: Option<PathBuf>,
    /// A file of signed values that the node stores in the network again every 45 minutes, or sooner if the lifetime is short.
    pub keep: Option<PathBuf>,
    /// If true, the node responds to no queries and stores no values (BEP 43).
    pub read_only: bool,
    /// How long the node keeps a value after it was last stored. The default is two hours, and the maximum is ten years.
    /// Without it, the values in `state` keep their expiry times.
    pub lifetime: Option<Duration>,
}

impl NodeConfig {
    /// Returns the settings of a node that uses no files.
    pub fn new(listen: &str, bootstrap: impl IntoIterator<Item: ToString>) -> Self {
        let bootstrap = bootstrap.into_iter().map(|node| node.to_string()).collect();
        Self { listen: listen.to_owned(), bootstrap, ..Self::default() }
    }
}

/// A node of a DHT that runs in this process. Dropping it ends its tasks.
pub struct Node {
    /// The address on which the node listens.
    pub addr: SocketAddr,
    /// The id with which the node started.
    pub id: Id,
    /// True if the node started without the address of any other node.
    pub is_first: bool,
    handle: Handle<Kademlia>,
    metrics: UdpMetrics,
    stop: CancellationToken,
    /// The tasks that end when `stop` is cancelled: they receive datagrams and write the files.
    stopping: JoinSet<io::Result<()>>,
    _tasks: JoinSet<()>,
}

impl Node {
    /// Binds the socket, loads the files, and joins the network in the background.
    pub async fn start(config: NodeConfig) -> Result<Self, Error> {
        Self::start_observed(config, |notice| match notice {
            Notice::StateUnsaved(error) | Notice::KeptUnread(error) | Notice::KeptIncomplete(_, error) => {
                tracing::warn!("{error}");
            }
            Notice::StateDamaged(why, aside) => tracing::warn!("moved the state to {}: {why}", aside.display()),
            Notice::KeptInvalid(line, why) => tracing::warn!("ignoring line {line} of the kept values: {why}"),
            Notice::KeptUnsaved(error) => tracing::warn!("cannot add to the kept values: {error}"),
            Notice::BeyondLoopback(name) => tracing::warn!("cannot reach {name} from a loopback address"),
            Notice::Event(_) | Notice::Renewed(..) => {}
        })
        .await
    }

    #[doc(hidden)]
    pub async fn start_observed(
        config: NodeConfig,
        observer: impl Fn(Notice<'_>) + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let NodeConfig { listen, bootstrap, state: path, keep, read_only, lifetime: given } = config;
        let lifetime = given.unwrap_or(LIFETIME).min(MAX_LIFETIME);
        let observer: Observer = Arc::new(observer);
        let kept = keep.as_deref().map(|path| keep::read(path, &observer)).transpose()?;
        let udp = Udp::bind(&listen, &resolve(&listen).await.map_err(BindError::from)?)?;
        let addr = udp.local_addr().map_err(|error| Error::System("listen", error))?;
        let (mut file, saved) = path.as_deref().map(|path| StateFile::open(path, &observer)).transpose()?.unzip();
        let saved = saved.unwrap_or_default();
        let networks = families(addr).into_iter().map(|family| (family, saved.id(family))).collect();
        let is_first = bootstrap.is_empty() && saved.contacts.is_empty();
        let contacts = if bootstrap.is_empty() { saved.bootstrap.clone() } else { Vec::new() };
        let own = own_addresses().unwrap_or_default();
        let mut machine =
            Kademlia::new(Config { networks, contacts, read_only, port: addr.port(), ..Config::new(entropy()?) })
                .with_ipv6_route(has_ipv6_route())
                .with_host_addresses(own.clone())
                .with_lifetime(lifetime)
                .with_saved_contacts(saved.contacts.clone(), Duration::ZERO);
        let id = machine.id(Family::V4).or(machine.id(Family::V6)).expect("it is in one of them");
        // Write the state file only if the state has changed. A failed write aborts the start-up, and a node must be able to restart on a
        // full disk.
        let state = State::of(&machine).or_contacts_of(&saved);
        if state != saved
            && let Some(file) = file.as_mut()
        {
            file.write(&state)?;
        }
        let values =
            path.as_deref().map(|path| ValuesFile::open(path, &mut machine, given.and(Some(lifetime)))).transpose()?;

        let (node, mut tasks) = NodeHandle::start(machine, udp.clone(), false, observer.clone()).await?;
        let handle = node.handle.clone();
        let metrics = udp.metrics().clone();
        let stop = CancellationToken::new();
        let mut stopping = JoinSet::new();
        if let Some((values, file)) = values.zip(file) {
            let values = values.keep(handle.clone(), stop.clone());
            let state = file.keep(state, handle.clone(), stop.clone(), observer.clone());
            stopping.spawn(async {
                tokio::join!(values, state);
                Ok(())
            });
        }
        let receiver = handle.clone();
        let stopped = stop.clone();
        stopping.spawn(async move {
            let received = stopped.run_until_cancelled(udp.receive(&receiver)).await;
            stopped.cancel();
            received.unwrap_or(Ok(()))
        });
        if addr.ip().is_loopback() {
            tasks.spawn(check_loopback(bootstrap.clone(), own.clone(), observer.clone()));
        }
        let is_own = move |other: SocketAddr| {
            let is_here = other.ip() == addr.ip() || (addr.ip().is_unspecified() && own.contains(&other.ip()));
            other.port() == addr.port() && is_here
        };
        tasks.spawn(follow_names(node.clone(), bootstrap.clone(), is_own.clone()));
        tasks.spawn(stay_joined(node.clone(), bootstrap.clone(), is_own.clone()));
        if let Some((path, items)) = keep.zip(kept) {
            let keeper = Keeper { path, node, observer, addr, bootstrap, lifetime, is_first };
            tasks.spawn(keeper.run(items, is_own));
        }
        Ok(Self { addr, id, is_first, handle, metrics, stop, stopping, _tasks: tasks })
    }

    /// Waits until the socket fails. [`Node::stop`] then returns the error.
    pub async fn failed(&self) {
        self.stop.cancelled().await;
    }

    /// Stops receiving, and syncs the node's files.
    pub async fn stop(&mut self) -> Result<(), Error> {
        self.stop.cancel();
        let ended: io::Result<()> = std::mem::take(&mut self.stopping).join_all().await.into_iter().collect();
        ended.map_err(|error| Error::System("receive datagrams", error))
    }

    /// Calls `look` with the state machine and the number of datagrams that could not be decoded.
    #[doc(hidden)]
    pub async fn inspect(&self, look: impl FnOnce(&Kademlia, u64) + Send + 'static) {
        let undecodable = self.metrics.bad.get();
        let _ = self.handle.inspect(move |node| look(node, undecodable)).await; // the driver lives as long as `self`
    }
}
