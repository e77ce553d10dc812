//! Starts and ends a client. Its operations are in `put` and `get`.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::bootstrap::{families, has_ipv6_route, stay_joined};
use super::error::Error;
use super::handle::{BootstrapState, NodeHandle, Notice, entropy};
use super::node_cache;
use crate::net::udp::Udp;
use netbelt_base::address::resolve;
use netbelt_base::bind::BindError;
use netbelt_protocols::kademlia::{self, Kademlia};

/// The settings of a [`Client`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Config {
    /// The `HOST:PORT` of one or more nodes of the network.
    pub bootstrap: Vec<String>,
    /// The `HOST:PORT` to send from. The default is a free port.
    pub listen: Option<String>,
    /// Time limit for all operations of the client together. By default, each lookup and each write has 10 s.
    pub timeout: Option<Duration>,
    /// A write fails if fewer nodes store the value. The default is 3, or all nodes of a smaller network.
    pub min_copies: Option<usize>,
    /// A file in which [`Client::leave`] saves the nodes that responded. Later clients use them if no bootstrap node responds.
    pub node_cache: Option<PathBuf>,
}

impl Config {
    /// Returns the default settings with these bootstrap nodes.
    pub fn new(bootstrap: impl IntoIterator<Item: ToString>) -> Self {
        Self { bootstrap: bootstrap.into_iter().map(|node| node.to_string()).collect(), ..Self::default() }
    }
}

/// A client of a DHT. It responds to no queries and is in no routing table (BEP 43). Dropping it ends its tasks.
pub struct Client {
    pub(super) node: NodeHandle,
    pub(super) config: Config,
    _tasks: JoinSet<()>,
}

impl Client {
    /// Opens a socket and joins the network in the background. If no node responds, the first operation fails.
    pub async fn join(config: Config) -> Result<Self, Error> {
        Self::join_observed(config, |_| {}).await
    }

    #[doc(hidden)]
    pub async fn join_observed(
        config: Config,
        observer: impl Fn(Notice<'_>) + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let (started, names) = (Instant::now(), config.bootstrap.clone());
        let udp = match &config.listen {
            Some(listen) => Udp::bind(listen, &resolve(listen).await.map_err(BindError::from)?)?,
            // Fall back to IPv4 if the host has no IPv6.
            None => Udp::bind("a free port", &[(Ipv6Addr::UNSPECIFIED, 0).into(), (Ipv4Addr::UNSPECIFIED, 0).into()])?,
        };
        let addr = udp.local_addr().map_err(|error| Error::System("read the address of the socket", error))?;
        let networks = families(addr).into_iter().map(|family| (family, None)).collect();
        let defaults = kademlia::Config::new(entropy()?);
        let machine = Kademlia::new(kademlia::Config { read_only: true, networks, port: addr.port(), ..defaults });
        let machine = machine.with_ipv6_route(has_ipv6_route());
        let (mut node, mut tasks) = NodeHandle::start(machine, udp.clone(), true, Arc::new(observer)).await?;
        (node.started, node.timeout) = (started, config.timeout);
        let handle = node.handle.clone();
        tasks.spawn(async move {
            if let Err(error) = udp.receive(&handle).await {
                tracing::error!("cannot receive datagrams: {error}");
            }
        });
        let cached = config.node_cache.iter().flat_map(|file| node_cache::nodes(file, &names)).collect();
        tasks.spawn(stay_joined(node.clone(), names, cached, |_| false));
        Ok(Self { node, config, _tasks: tasks })
    }

    /// Updates [`Config::node_cache`] and ends the client. If only cached nodes responded, returns why the bootstrap nodes failed.
    pub async fn leave(self) -> Option<String> {
        let contacts = self.node.handle.inspect(|node| node.contacts().map(|contact| contact.at).collect::<Vec<_>>());
        let contacts = contacts.await.ok().filter(|contacts| !contacts.is_empty())?;
        let addrs: Vec<_> = contacts.iter().copied().map(Into::into).collect();
        node_cache::add(self.config.node_cache.as_deref()?, &self.config.bootstrap, &addrs);
        let BootstrapState { bypassed_nodes, error, .. } = self.node.shared.bootstrap.borrow().clone();
        bypassed_nodes?.iter().all(|node| !contacts.contains(node)).then_some(error)
    }

    #[doc(hidden)]
    pub fn elapsed_ms(&self) -> u64 {
        self.node.started.elapsed().as_millis() as u64
    }
}
