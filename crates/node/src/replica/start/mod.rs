//! Starts a node of the leader-replicated store.

mod change;
mod cluster_id;
mod config;
mod names;
mod readmission;
mod recovery;
mod report;
mod saver;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use change::ChangeError;
use cluster_id::ClusterIdTask;
pub use config::{Config, default_backlog};
use names::NameDiscovery;
use netbelt_os::lock::Mutex;
use netbelt_protocols::replica::{Event, Record, Replica};
use netbelt_wire::defaults::DRAIN;
use recovery::RecoveredNode;
use report::Reporter;
pub use report::{Print, Report};
use saver::Saver;
use tokio::sync::{Notify, mpsc, watch};

use crate::disk;
use crate::http::exchange::machine::Halted;
use crate::limits::budget::Budget;
use crate::limits::quota::Quota;
use crate::net::advertise::ServerAddress;
use crate::net::driver::Driver;
use crate::net::fault_injection::FaultyTransport;
use crate::net::full_disk;
use crate::net::links::Links;
use crate::net::writer::RecordKind;
use crate::replica::api::{Api, NodeInfo, ReplicaProtocol, Subscribers, timeout_warning, usage};
use crate::runtime::error::{Error, entropy};
use crate::runtime::reach::{guess_advertised_addr, warn_if_unreachable};
use crate::runtime::site::{Node, Site};
use crate::runtime::storage::{first_request, halt_reason, reserve, start_writer};
use crate::runtime::waiting::warn_once;
use crate::runtime::{loading, upkeep};

/// Lets the disk writer recognise the start and the end of a snapshot. A complete snapshot makes all earlier log records obsolete.
const RECORDS: RecordKind<Record> =
    RecordKind { entries: Record::entries, begins: Record::begins, completes: Record::completes };

pub fn start(site: Site, mut config: Config, print: Print) -> Result<Node, Error> {
    config.machine.window = Budget::of_process().window(config.machine.window);
    let own = config.advertise.clone().unwrap_or_else(|| guess_advertised_addr(site.addr).to_string());
    let place = config.advertise.clone().map_or(ServerAddress::Listening(site.addr), ServerAddress::Said);
    let RecoveredNode { dir, mut log, machine, known, cluster, stored_names, past, change, rejected } =
        loading::serve_during(&site, loading::Loading::Other, || recovery::recover(&site, &config, &own))?;
    let quota = Arc::new(Quota::open(site.id, config.max_data, dir.path(), log.volume()));
    let dir = Arc::new(Mutex::new(dir));
    let known = known.map(Arc::new);
    let cluster = Arc::new(cluster);
    let reserve = reserve(&mut log, machine.state().snapshot_bytes());
    let (writer, disk) = start_writer(log, known.as_deref(), RECORDS, Arc::clone(&dir))?;
    let links = Links::default();
    let first = first_request();
    let halted = Halted::default();
    let tasks = site.tasks();
    let mut roster = site.roster::<ReplicaProtocol>(config.settings(), config.named.clone(), known, links.clone())?;
    roster.quota = Some(Arc::clone(&quota));
    let roster = Arc::new(roster.and_unnamed(config.unnamed.clone()).of(Arc::clone(&cluster)).with_pings::<Replica>());

    roster.state_past(None::<&change::Statement>);

    let subscribers = Subscribers::new(first / 1000); // keeps event ids small enough for JavaScript numbers
    let reporter = Reporter::new(site.id, print, subscribers.feed.clone(), config.machine.rule, Arc::clone(&roster));
    let (to_saver, events) = mpsc::unbounded_channel();
    let role_changed = Arc::new(Notify::new());
    let on_event = {
        let subscribers = subscribers.clone();
        let reporter = reporter.clone();
        let role_changed = Arc::clone(&role_changed);
        move |event| match event {
            Event::Answered { id, answer } => subscribers.answer(id, answer),
            event => {
                reporter.event(&event);
                if matches!(event, Event::RoleChanged { .. }) {
                    role_changed.notify_one();
                }
                let _ = to_saver.send(event); // fails only if the saver has stopped
            }
        }
    };
    let transport = FaultyTransport::new(links.clone(), config.delay, 0.0, entropy()?);
    let (driver, handle) = Driver::new(machine, entropy()?, site.busy_poll, writer, transport, on_event);
    links.measure_for(&handle, config.machine.pulse_interval());
    tasks.spawn(warn_once(handle.clone(), timeout_warning));

    tasks.spawn(warn_if_unreachable(
        place.clone(),
        config.named.values().chain(&config.unnamed).cloned().collect(),
        site.names,
    ));
    let times = (driver.epoch(), config.machine.heartbeat);
    tasks.spawn(Arc::clone(&roster).fetch_pings(handle.clone(), times, place.clone()));
    {
        let roster = Arc::clone(&roster);
        let handle = handle.clone();
        let place = place.clone();
        tasks.spawn(ClusterIdTask { cluster, roster, handle, place, role_changed }.run());
    }
    let (save_error, not_saved) = watch::channel(None);
    tasks.spawn(Saver { files: rejected.clone(), handle: handle.clone(), reporter, save_error }.run(events));
    let info = NodeInfo {
        id: site.id,
        addr: own.clone(),
        names: site.host_names(),
        roster: Arc::clone(&roster),
        may_cut: site.may_cut,
        allow_origin: config.allow_origin.clone(),
        epoch: driver.epoch(),
        disk: disk.clone(),
        reserve: reserve.clone(),
        rejected,
        not_saved,
    };
    let api = Api::new(handle.clone(), info, subscribers.clone(), first, halted.clone()).with_openapi(site.openapi);
    tasks.spawn(readmission::run(Arc::clone(&roster), handle.clone(), api.clone(), driver.epoch()));
    let machine = handle.clone();
    let compacting = api.clone();
    let snapshot_bytes = async move || machine.inspect(|machine| machine.state().snapshot_bytes()).await;
    tasks.spawn(full_disk::compact(reserve, snapshot_bytes, async move || compacting.compact().await));
    tasks.spawn(upkeep::follow_volume(Arc::clone(&quota), disk.clone(), links));
    let compacting = api.clone();
    let compact = async move || compacting.compact().await;
    tasks.spawn(upkeep::run(
        handle.clone(),
        quota,
        usage,
        |machine| machine.log().kept_bytes(),
        |machine, usage| machine.set_limits(usage.limits),
        compact,
    ));

    let handover_timeout = DRAIN.min(*config.machine.election_timeout.end());
    let discovery = NameDiscovery {
        config,
        own,
        names: site.names,
        roster,
        handle,
        api: api.clone(),
        place,
        stored_names,
        dir,
        past,
        change,
        assumes_no_data: site.peers_have_no_data,
        names_by_addr: BTreeMap::new(),
    };
    tasks.spawn(discovery.run(tasks.clone()));
    let leader = api.clone();
    let watchers = subscribers.clone();
    let on_stop = async move {
        watchers.feed.end();
        leader.hand_over(handover_timeout).await;
        if let Some(why) = disk.stall_reason() {
            tracing::warn!("{why}: stopping without the requests that wait for the disk");
            watchers.give_up();
        }
    };
    let halt = move |error: &disk::Error| {
        let reason = halt_reason(error, Some("replica-node dump --local"));
        tracing::error!("{reason}. This node rejects all requests until it is restarted"); // the other nodes continue without this node
        drop(halted.set(reason));
        subscribers.give_up();
    };
    Ok(Box::pin(site.launch(tasks, api, driver, on_stop, halt)))
}
