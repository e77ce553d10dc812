//! The short-lived node of `dht-put` and `dht-get`. It is read-only (BEP 43): it responds to no queries and is in no routing table.

use std::fmt::Display;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::bootstrap::BOOTSTRAP_BACKOFF;
use super::bootstrap::{BootstrapOptions, families, stay_joined};
use super::node::{BootstrapState, Dispatcher, NodeHandle};
use super::{node_cache, trace};
use crate::command::{Failure, Kind, Output, args};
use crate::defaults::DHT_TIMEOUT;
use crate::kademlia::{Config, Event, Found, Kademlia, Place, Search, Store, Stored};
use crate::net::driver::Driver;
use crate::net::udp::Udp;
use crate::net::writer::NoJournal;
use crate::tools::{bind_failure, entropy, resolve};

/// The network options that `dht-put` and `dht-get` share.
#[derive(Clone, Debug, clap::Args)]
pub(in crate::tools) struct NetworkOptions {
    #[command(flatten)]
    pub(in crate::tools) entrance: BootstrapOptions,
    /// Time limit of the command [default: 10s for each lookup and each write; a large value needs many of them]
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    timeout: Option<Duration>,
    /// Send from this address and port [default: any free port]
    #[arg(long, value_name = "HOST:PORT", value_parser = args::address)]
    listen: Option<String>,
}

impl NetworkOptions {
    /// Fails if no bootstrap node is given. Call this before the command has any side effects.
    pub(in crate::tools) fn check(&self) -> Result<(), Failure> {
        if self.entrance.names().is_empty() {
            return Err(Failure::usage(
                "no bootstrap node is given: add --bootstrap HOST:PORT, or set DHT_BOOTSTRAP=HOST:PORT. To start a new network, \
                 run dht-node, which listens on 127.0.0.1:6881",
            ));
        }
        Ok(())
    }
}

/// A read-only DHT node. Cheap to clone.
#[derive(Clone)]
pub(in crate::tools) struct Client {
    node: NodeHandle,
    /// The bootstrap nodes as given on the command line.
    bootstrap_names: Vec<String>,
    started: Instant,
    timeout: Option<Duration>,
}

impl Client {
    /// Starts the node. With `--trace`, each queried node is printed to `output`.
    pub(in crate::tools) async fn start(options: &NetworkOptions, output: &Output) -> Result<Self, Failure> {
        let bootstrap_names = options.entrance.names();
        let started = Instant::now();
        let udp = match &options.listen {
            Some(listen) => Udp::bind(listen, &resolve(listen).await?),
            // Fall back to IPv4 if the host has no IPv6.
            None => Udp::bind("a free port", &[(Ipv6Addr::UNSPECIFIED, 0).into(), (Ipv4Addr::UNSPECIFIED, 0).into()]),
        };
        let udp = udp.map_err(|error| bind_failure(&error))?;
        let addr = udp
            .local_addr()
            .map_err(|error| Failure::local(format!("cannot read the address of the socket: {error}")))?;
        let networks = families(addr, &bootstrap_names).into_iter().map(|family| (family, None)).collect();
        let machine = Kademlia::new(Config { read_only: true, networks, port: addr.port(), ..Config::new(entropy()?) });
        let (dispatcher, tracer) = (Dispatcher::new(), output.clone());
        let event_dispatcher = dispatcher.clone();
        let on_event = move |event| {
            if let Some(Event::Answered { hop, .. }) = event_dispatcher.dispatch(event) {
                trace::print_hop(&hop, &tracer);
            }
        };
        let (mut driver, handle) = Driver::new(machine, entropy()?, Duration::ZERO, NoJournal, udp.clone(), on_event);
        // These tasks end with the process.
        tokio::spawn(async move { driver.run(CancellationToken::new()).await });
        let receiving = handle.clone();
        tokio::spawn(async move {
            if let Err(error) = udp.receive(&receiving).await {
                tracing::error!("cannot receive datagrams: {error}");
            }
        });
        handle.start().await.map_err(|stopped| Failure::local(stopped.to_string()))?;
        let node = NodeHandle::new(handle, dispatcher);
        tokio::spawn(stay_joined(node.clone(), bootstrap_names.clone(), node_cache::nodes(&bootstrap_names), |_| {
            false
        }));
        Ok(Self { node, bootstrap_names, started, timeout: options.timeout })
    }

    /// Caches the addresses of the nodes that responded, for later runs. Logs a warning if no bootstrap node responded and this run had to
    /// use cached addresses instead.
    pub(in crate::tools) async fn finish(&self) {
        let contacts =
            self.node.handle.inspect(|node| node.contacts().map(|contact| contact.at).collect::<Vec<_>>()).await;
        let Some(contacts) = contacts.ok().filter(|contacts| !contacts.is_empty()) else { return };
        let BootstrapState { bypassed_nodes, error, .. } = self.node.bootstrap_state().borrow().clone();
        if bypassed_nodes.is_some_and(|bootstrap| !bootstrap.iter().any(|node| contacts.contains(node))) {
            tracing::warn!("{error}. This command used nodes that earlier commands found through the same --bootstrap");
        }
        node_cache::add(&self.bootstrap_names, &contacts.into_iter().map(Into::into).collect::<Vec<_>>());
    }

    /// Runs a search, and retries until a node responds or the time limit expires. [`Found::is_late`] is set if the result is incomplete
    /// because of the time limit.
    pub(in crate::tools) async fn search(&self, search: Search, trace: bool) -> Result<Found, Failure> {
        let deadline = Instant::now() + self.step_timeout()?;
        let mut state = self.node.bootstrap_state().subscribe();
        let _ = timeout_at(deadline, state.wait_for(|state| state.has_addresses)).await; // the loop below reports a timeout
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(no_response_error(&state.borrow()));
            }
            let found = self.node.search(search.clone(), left, trace).await?;
            if found.answered > 0 {
                return Ok(found);
            }
            let pause = deadline.min(Instant::now() + *BOOTSTRAP_BACKOFF.start());
            let _ = timeout_at(pause, state.changed()).await; // retry early if the node has found a contact
        }
    }

    /// Stores a value on the nodes that an earlier search has found (`places`).
    pub(in crate::tools) async fn store(&self, what: Store, places: Vec<Place>) -> Result<Stored, Failure> {
        self.node.store(what, places, self.step_timeout()?).await
    }

    pub(in crate::tools) fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns a timeout error whose message starts with `what`.
    pub(in crate::tools) fn timeout_error(&self, what: impl Display) -> Failure {
        let time = humantime::format_duration(Duration::from_millis(self.elapsed_ms()));
        Failure::new(
            Kind::Deadline,
            format!("{what} within {time}, because some nodes answered late or not at all: set a longer --timeout"),
        )
    }

    /// Returns the time limit for the next search or store. Fails if `--timeout` has expired.
    fn step_timeout(&self) -> Result<Duration, Failure> {
        let Some(timeout) = self.timeout else { return Ok(DHT_TIMEOUT) };
        let left = timeout.saturating_sub(self.started.elapsed());
        if left.is_zero() { Err(self.timeout_error("not finished")) } else { Ok(left) }
    }
}

/// Returns the error for a search to which no node has responded.
fn no_response_error(state: &BootstrapState) -> Failure {
    let reason = if state.error.is_empty() { "no node answered in time" } else { &state.error };
    if state.has_addresses {
        let message = format!("{reason}. Check that a node runs there, or start one with dht-node");
        Failure::new(Kind::Unreachable, message)
    } else {
        Failure::new(Kind::NameNotFound, reason)
    }
}
