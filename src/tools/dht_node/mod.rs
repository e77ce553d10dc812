//! `dht-node`: runs a node of a DHT.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::command::signals::{Signal, Signals};
use crate::command::{Common, Failure, Output, Tool, ready};
use crate::datagram::socket::own_addresses;
use crate::kademlia::{Config, Family, Kademlia};
use crate::net::driver::{Driver, Handle};
use crate::net::node;
use crate::net::udp::{Udp, UdpMetrics};
use crate::net::writer::NoJournal;
use crate::tools::dht::bootstrap::{families, stay_joined};
use crate::tools::dht::node::{Dispatcher, NodeHandle};
use crate::tools::{bind_failure, entropy, resolve};
use netbelt_net::node::reach::guess_advertised_addr;

mod args;
mod keep;
mod report;
mod state;
mod values;

pub use args::Args;
use report::Reporter;
use state::{State, StateFile};
use values::ValuesFile;

impl Tool for Args {
    const NAME: &'static str = "dht-node";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let (signals, stop) = (Signals::install()?, CancellationToken::new());
        ready::forget(self.ready_file.as_deref());
        let kept = self.keep.as_deref().map(keep::read).transpose()?;
        let udp = Udp::bind(&self.listen, &resolve(&self.listen).await?).map_err(|error| bind_failure(&error))?;
        let addr = udp.local_addr().map_err(|error| Failure::local(format!("cannot listen: {error}")))?;
        let (mut file, state) = match self.state.as_deref().map(StateFile::open).transpose()? {
            Some((file, state)) => (Some(file), state),
            None => (None, State::default()),
        };
        let names = self.entrance.names();
        let networks = families(addr, &names).into_iter().map(|family| (family, state.id(family))).collect();
        let is_first = names.is_empty() && state.contacts.is_empty();
        let config = Config {
            networks,
            contacts: state.contacts.clone(),
            read_only: self.read_only,
            port: addr.port(),
            ..Config::new(entropy()?)
        };
        let mut machine = Kademlia::new(config);
        let id = machine.id(Family::V4).or(machine.id(Family::V6)).expect("it is in one of them");
        // Write the state file only if the state has changed. A failed write aborts the start-up, and a node must be able to restart on a
        // full disk.
        let (old_state, state) = (state, State::of(&machine));
        if let Some(file) = file.as_mut().filter(|_| state != old_state) {
            file.write(&state)?;
        }
        let values = self.state.as_deref().map(|path| ValuesFile::open(path, &mut machine)).transpose()?;

        // `--quiet` suppresses events, unless `--json` is given. The "ready" line is printed in any case.
        let events = if self.common.quiet { output.beside(true) } else { output.clone() };
        let reporter = Reporter::start(&events, self.common.verbose > 0);
        let reporter =
            reporter.map_err(|error| Failure::local(format!("cannot start the thread that prints events: {error}")))?;
        let (dispatcher, mut event_reporter) = (Dispatcher::new(), reporter.clone());
        let event_dispatcher = dispatcher.clone();
        let on_event = move |event| {
            if let Some(event) = event_dispatcher.dispatch(event) {
                event_reporter.event(&event);
            }
        };
        let (driver, handle) = Driver::new(machine, entropy()?, Duration::ZERO, NoJournal, udp.clone(), on_event);
        handle.start().await.map_err(|stopped| Failure::local(stopped.to_string()))?;
        let node = NodeHandle::new(handle.clone(), dispatcher);

        if !addr.ip().is_loopback() && !self.read_only {
            tracing::warn!(
                "other machines can reach {addr}: this node stores values from anyone, up to its limits (see docs/dht.md)"
            );
        }
        ready::announce(output, Self::NAME, Some(id.to_string()), addr, self.ready_file.as_deref())?;
        if is_first {
            tracing::info!(
                "this is the first node of a network: start the other nodes with --bootstrap {}",
                guess_advertised_addr(addr)
            );
        }
        let metrics = udp.metrics().clone();
        tokio::spawn(handle_signals(signals, stop.clone(), handle.clone(), reporter.clone(), metrics.clone()));
        let saving_values = values.map(|file| tokio::spawn(file.keep(handle.clone(), stop.clone())));
        let saving_state = file.map(|file| tokio::spawn(file.keep(state, handle.clone(), stop.clone())));
        let (fail, failed) = oneshot::channel();
        let (server_stop, receiving) = (stop.clone(), handle.clone());
        let server = tokio::spawn(async move {
            tokio::select! {
                () = server_stop.cancelled() => {}
                Err(error) = udp.receive(&receiving) => {
                    let _ = fail.send(error.to_string()); // `failed` is awaited at the end of this function
                    server_stop.cancel();
                }
            }
        });
        let own = own_addresses().unwrap_or_default();
        let is_own = move |other: SocketAddr| {
            let is_here = other.ip() == addr.ip() || addr.ip().is_unspecified() && own.contains(&other.ip());
            other.port() == addr.port() && is_here
        };
        tokio::spawn(stay_joined(node.clone(), names, Vec::new(), is_own));
        if let (Some(path), Some(items)) = (self.keep, kept) {
            let (node, reporter) = (node.clone(), reporter.clone());
            tokio::spawn(async move { keep::renew(&path, items, is_first, &node, &reporter).await });
        }
        let summary = reporter.clone();
        let shutdown = async move {
            ready::stopping();
            for saving in saving_values.into_iter().chain(saving_state) {
                let _ = saving.await; // the task logs its own errors
            }
            let _ = handle.inspect(move |node| summary.totals("summary", node, metrics.bad.get())).await;
        };
        let ended = node::run(driver, server, stop, shutdown, |_| {}).await;
        ended.map_err(|error| Failure::local(error.to_string()))?;
        reporter.finish().await;
        match failed.await {
            Ok(why) => Err(Failure::local(format!("cannot receive datagrams: {why}"))),
            Err(_) => Ok(()),
        }
    }
}

/// Prints an `interval` event on each SIGUSR1, and cancels `stop` on SIGINT or SIGTERM.
async fn handle_signals(
    mut signals: Signals,
    stop: CancellationToken,
    node: Handle<Kademlia>,
    reporter: Reporter,
    metrics: UdpMetrics,
) {
    while signals.next().await == Signal::Interval {
        let (reporter, undecodable) = (reporter.clone(), metrics.bad.get());
        let _ = node.inspect(move |node| reporter.totals("interval", node, undecodable)).await; // the node may have stopped
    }
    stop.cancel();
    tracing::info!("stopping; a second signal stops at once");
}
