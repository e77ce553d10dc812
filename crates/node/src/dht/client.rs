//! Starts and ends a client. Its operations are in `put` and `get`.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::address::resolve;
use netbelt_base::bind::BindError;
use netbelt_base::interfaces::own_addresses;
use netbelt_protocols::kademlia::{self, Kademlia};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::bootstrap::{families, has_ipv6_route, stay_joined};
use super::error::Error;
use super::handle::{NodeHandle, Notice, entropy};
use super::node_cache;
use crate::net::udp::Udp;

/// Time that the bootstrap nodes have before the client also tries its cached nodes.
const CACHE_DELAY: Duration = Duration::from_millis(500);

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
        let started = Instant::now();
        let names = config.bootstrap.clone();
        let udp = match &config.listen {
            Some(listen) => Udp::bind(listen, &resolve(listen).await.map_err(BindError::from)?)?,
            // Fall back to IPv4 if the host has no IPv6.
            None => Udp::bind("a free port", &[(Ipv6Addr::UNSPECIFIED, 0).into(), (Ipv4Addr::UNSPECIFIED, 0).into()])?,
        };
        let addr = udp.local_addr().map_err(|error| Error::System("read the address of the socket", error))?;
        let networks = families(addr).into_iter().map(|family| (family, None)).collect();
        let defaults = kademlia::Config::new(entropy()?);
        let machine = Kademlia::new(kademlia::Config { read_only: true, networks, port: addr.port(), ..defaults });
        let cached = config.node_cache.iter().flat_map(|file| node_cache::nodes(file, &names)).collect();
        let machine = machine
            .with_ipv6_route(has_ipv6_route())
            .with_host_addresses(own_addresses().unwrap_or_default())
            .with_saved_contacts(cached, CACHE_DELAY);
        let (mut node, mut tasks) = NodeHandle::start(machine, udp.clone(), true, Arc::new(observer)).await?;
        node.started = started;
        node.timeout = config.timeout;
        let handle = node.handle.clone();
        tasks.spawn(async move {
            if let Err(error) = udp.receive(&handle).await {
                tracing::error!("cannot receive datagrams: {error}");
            }
        });
        tasks.spawn(stay_joined(node.clone(), names, |_| false));
        Ok(Self { node, config, _tasks: tasks })
    }

    /// Updates [`Config::node_cache`] and ends the client. If only cached nodes responded, returns why the bootstrap nodes failed.
    pub async fn leave(self) -> Option<String> {
        let known =
            self.node.handle.inspect(|node| (node.contacts().collect::<Vec<_>>(), node.has_bypassed_bootstrap()));
        let (contacts, has_bypassed) = known.await.ok().filter(|(contacts, _)| !contacts.is_empty())?;
        node_cache::add(self.config.node_cache.as_deref()?, &self.config.bootstrap, &contacts);
        let error = self.node.shared.bootstrap.borrow().error.clone();
        has_bypassed.then(|| if error.is_empty() { "no bootstrap node answered in time".to_owned() } else { error })
    }

    #[doc(hidden)]
    pub fn elapsed_ms(&self) -> u64 {
        self.node.started.elapsed().as_millis() as u64
    }
}
