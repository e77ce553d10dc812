//! Starts a node of the bully election.

mod config;
mod recovery;
mod timeouts;

use std::future;
use std::sync::Arc;

use netbelt_protocols::bully::{Bully, Event, Id, Term};
use netbelt_wire::defaults::CONNECT_TIMEOUT;
use tokio::time::Instant;

pub use self::config::Config;
use self::recovery::{Recovered, recover};
use self::timeouts::Timeouts;
use crate::bully::api::{Api, BullyProtocol, NodeInfo, Publisher, name_of, publish_warnings, timeout_warning};
use crate::disk;
use crate::http::monitoring::feed::Feed;
use crate::net::advertise::ServerAddress;
use crate::net::driver::{Driver, Handle};
use crate::net::fault_injection::FaultyTransport;
use crate::net::links::Links;
use crate::peering::roster::{ADDRESSES, MAY_DIFFER, Settings};
use crate::runtime::error::{Error, entropy};
use crate::runtime::reach::warn_if_unreachable;
use crate::runtime::site::{Node, Site};
use crate::runtime::waiting::{wait_until_admitted, warn_once};

/// Returns the node, its machine, and the origin of the machine's time. `on_stop` runs at the start of the shutdown.
/// `on_event` also gets the term before the event.
pub fn start(
    site: Site,
    config: Config,
    mut on_event: Box<dyn FnMut(Event, Term) + Send>,
    on_stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(Node, Handle<Bully>, Instant), Error> {
    let Recovered { mut machine, writer, memory, timeout_file } = recover(&site, &config)?;
    if config.has_fixed_timeout {
        machine.fix_timeouts();
    }
    let shared_settings = shared_settings(&config);
    let Config { machine: settings, peers, faults: (delay, loss), command, service, .. } = config;
    let known = memory.as_ref().map(|memory| Arc::clone(&memory.known));
    let (writer, disk) = writer.unzip();
    let links = Links::default();
    let feed = Feed::default();
    let tasks = site.tasks();
    let addrs = peers.iter().map(|(id, addr)| (name_of(*id), addr.clone())).collect();
    let mut roster = site.roster::<BullyProtocol>(shared_settings, addrs, known.clone(), links.clone())?;
    let mut publisher = Publisher::new(feed.clone(), settings.id, settings.rule, machine.term());
    let on_event = move |event: Event| {
        if let (Some(known), Event::Leader { term, .. }) = (&known, event) {
            known.has_seen_term(term.0);
        }
        if let (Some(known), Event::PeerUp { peer }) = (&known, event)
            && let Err(error) = known.record_voter(&peer.to_string())
        {
            tracing::warn!("{error}");
        }
        on_event(event, publisher.term());
        publisher.on_event(event);
    };
    let transport = FaultyTransport::new(links.clone(), delay, loss, entropy()?);
    let (driver, handle) = Driver::new(machine, entropy()?, site.busy_poll, writer, transport, on_event);
    if let Some(file) = timeout_file {
        let timeouts = Arc::new(Timeouts::new(file, site.id, settings.timeout, handle.clone()));
        tasks.spawn(Arc::clone(&timeouts).keep_lowering());
        roster = roster.with_settings_listener(timeouts);
    }
    let roster = Arc::new(roster.with_pings::<Bully>());
    links.measure_for(&handle, settings.heartbeat);
    tasks.spawn(publish_warnings(feed.clone(), settings.id, service.clone()));
    tasks.spawn(warn_once(handle.clone(), timeout_warning));

    let addr = site.addr.to_string();
    let names = site.host_names();
    let epoch = driver.epoch();
    let info = NodeInfo {
        id: settings.id,
        addr,
        names,
        roster: Arc::clone(&roster),
        may_cut: site.may_cut,
        command,
        disk,
        epoch,
        service,
    };
    feed.end_at(site.stop.clone());
    let api = Api::new(handle.clone(), info, feed).with_openapi(site.openapi);
    let place = ServerAddress::Listening(site.addr);
    tasks.spawn(Arc::clone(&roster).follow(place.clone()));
    tasks.spawn(Arc::clone(&roster).fetch_pings(handle.clone(), (epoch, settings.heartbeat), place.clone()));
    tasks.spawn(warn_if_unreachable(place, peers.into_values().collect(), site.names));
    let machine = handle.clone();
    let failing = tasks.clone();
    tasks.spawn(async move {
        let start_up = async {
            wait_until_admitted(&roster, settings.timeout.min(CONNECT_TIMEOUT)).await?;
            if let Some(memory) = memory {
                let (doubted, peers) = memory.enter_cluster()?;
                let _ = machine.configure(move |machine| machine.await_peers(doubted, peers)).await;
            }
            roster.start();
            let _ = machine.start().await; // fails only if the driver has stopped
            future::pending::<Result<(), Error>>().await
        };
        // Keep checking for another node with the same id, to prevent two leaders. One check can miss a node that starts at the same time.
        failing.fail(tokio::select! {
            biased;
            reason = roster.until_duplicate() => Error::Refused { reason },
            Err(error) = start_up => error,
        });
    });
    let failing = tasks.clone();
    let halt = move |error: &disk::Error| {
        tracing::error!("{error}. This node exits"); // another node takes over
        failing.fail(Error::Halted { reason: error.to_string() });
    };
    Ok((Box::pin(site.launch(tasks, api, driver, on_stop, halt)), handle, epoch))
}

/// Returns the settings that the nodes compare.
fn shared_settings(Config { machine: config, peers, addresses, .. }: &Config) -> Settings {
    let mut nodes: Vec<_> = peers.keys().chain([&config.id]).collect();
    nodes.sort_unstable();
    let nodes: Vec<_> = nodes.into_iter().map(Id::to_string).collect();
    let mut settings = Settings(vec![
        ("nodes", nodes.join(",")),
        ("rule", config.rule.as_str().to_owned()),
        ("quorum", Settings::switch(config.quorum)),
        ("sticky", Settings::switch(config.sticky)),
        ("heartbeat", Settings::time(config.heartbeat)),
        ("timeout", Settings::time(config.timeout)),
        ("grace", Settings::time(config.grace)),
    ]);
    if config.quorum {
        settings.0.push((MAY_DIFFER, "sticky,timeout,grace".to_owned()));
    }
    if !addresses.is_empty() {
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        settings.0.push((ADDRESSES, addresses.join(",")));
    }
    settings
}
