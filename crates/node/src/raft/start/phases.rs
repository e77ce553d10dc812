//! Starts a Raft node in four phases: [`load`] its directory, [`open`] its log and its members, spawn its tasks, and [`launch`] its server.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netbelt_protocols::raft::Record;
use netbelt_protocols::replicated::{Event, PROTOCOL, Replicated};
use netbelt_wire::node_id::NodeId;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::DropGuard;

use super::config::{Config, Notice, Notify};
use super::{contradiction, limits, membership, recovery, request_ids};
use crate::disk::{self, Log};
use crate::http::access::logins::Logins;
use crate::http::access::port::Purpose;
use crate::http::connection::server::AsyncHandler;
use crate::http::exchange::machine::Halted;
use crate::identity::data_dir::DataDir;
use crate::identity::known_peers::KnownPeers;
use crate::limits::budget::Budget;
use crate::net::driver::{Driver, Handle};
use crate::net::links::Links;
use crate::net::writer::{RecordKind, Writer};
use crate::peering::hello::ClientAddrs;
use crate::raft::api::{Api, Listeners, NodeInfo, RaftApi};
use crate::raft::membership::{Beginning, Claims, Endpoint, Members, Settings, log_moves};
use crate::raft::store::figures::Served;
use crate::runtime::error::{Error, entropy};
use crate::runtime::loading;
use crate::runtime::loading::Loading;
use crate::runtime::reach::{guess_advertised_addr, warn_if_unreachable};
use crate::runtime::site::{Node, Site, Tasks};
use crate::runtime::storage::{first_request, halt_reason, reserve, start_writer};

/// Lets the disk writer recognise the start and the end of a snapshot. A complete snapshot makes all earlier log records obsolete.
pub(crate) const RECORDS: RecordKind<Record> = RecordKind {
    entries: Record::entries,
    begins: |record| matches!(record, Record::SnapshotBegin(_)),
    completes: |record| matches!(record, Record::SnapshotEnd),
};

/// An `async fn` would be compiled in its caller's crate, with the whole server, and that crate is optimised less.
#[inline(never)]
pub fn start_store(site: Site, config: Config, notify: Notify) -> impl Future<Output = Result<Node, Error>> {
    let document = site.openapi;
    let root_password = config.root_password.clone();
    let routes = |node, listeners: &_| Api::of_store(node, listeners, root_password).with_openapi(document);
    let started = start(site, config, None, notify, routes).map(|(node, _, listens_until)| (node, listens_until));
    async {
        let (node, listens_until) = started?;
        if let Some(end) = listens_until {
            sleep_until(end).await;
        }
        Ok(node)
    }
}

/// `routes` adds the routes of the application. A new store without peers waits for their calls until the returned time.
///
/// A node inside a user's program has the guard `released`, which is dropped when the directory is free. It accepts only peers of that
/// program, and ends if its disk is full.
pub(crate) fn start<A: Served, H: AsyncHandler>(
    site: Site,
    mut config: Config,
    released: Option<DropGuard>,
    notify: Notify,
    routes: impl FnOnce(Arc<RaftApi<A>>, &Listeners<A::Reply>) -> H,
) -> Result<(Node, H, Option<Instant>), Error> {
    config.raft.window.bytes = Budget::of_process().window(config.raft.window.bytes);
    let settings = settings(&site, &config, released.is_some().then_some(site.program));
    let loaded = load::<A>(&site, &config, settings.service.is_none())?;
    let path = loaded.dir.path().to_owned();
    let listens_until = loaded.listens_until;
    let Opened { machine, writer, endpoint, info } = open(&site, &config, settings, loaded, released)?;

    let listeners = Listeners::default();
    let on_event = on_event(listeners.clone(), Arc::clone(&notify), Arc::clone(&info.members));
    let links = info.members.links();
    let (driver, handle) = Driver::new(machine, entropy()?, site.busy_poll, writer, links.clone(), on_event);
    links.measure_for(&handle, config.raft.heartbeat);

    let tasks = site.tasks();
    let halted = Halted::default();
    spawn_warnings(&tasks, &handle, &site, &config);
    spawn_membership(&tasks, &handle, &endpoint, path, listens_until);
    let api = Arc::new(RaftApi::new(handle.clone(), info.clone(), &listeners, Arc::clone(&endpoint), halted.clone()));
    tasks.spawn(request_ids::store_bound(Arc::clone(&endpoint)));
    limits::spawn(&tasks, &handle, &info, &api);
    if let Some(at) = config.join {
        let joiner = membership::Joiner { at, endpoint, program: site.program };
        let handle = handle.clone();
        tasks.spawn(async move { joiner.join(handle).await.inspect(|joined| notify(*joined)) });
    }

    let routes = routes(Arc::clone(&api), &listeners);
    let node = launch(site, Running { tasks, handle, info, api, listeners, halted }, driver, routes.clone());
    Ok((node, routes, listens_until))
}

fn settings(site: &Site, config: &Config, service: Option<&'static str>) -> Settings {
    let of_port = site.ports.iter().find_map(|port| port.certificates.clone());
    Settings {
        id: site.id,
        addr: config.advertised().unwrap_or_else(|| guess_advertised_addr(site.addr).to_string()),
        place: config.place.clone(),
        host_names: site.host_names(),
        service,
        keyring: site.keyring.clone(),
        certificates: site.certificates.clone().into_iter().chain(of_port).collect(),
        has_client_ports: site.ports.iter().any(|port| port.purpose == Purpose::Clients),
        is_etcd: site.is_etcd,
        token: config.token.as_ref().map(|token| blake3::hash(token.as_bytes()).to_string()),
        may_cut: site.may_cut,
    }
}

struct Loaded<A: Served> {
    dir: DataDir,
    log: Log,
    machine: Replicated<A>,
    known: KnownPeers,
    is_lone_founder: bool,
    listens_until: Option<Instant>,
}

/// Rebuilds the machine from the data directory. Meanwhile the node answers only probes.
fn load<A: Served>(site: &Site, config: &Config, is_store: bool) -> Result<Loaded<A>, Error> {
    let started = Instant::now();
    let mut dir = site.open_data_dir(PROTOCOL, &config.first_members())?;
    let was_dialled = Arc::new(AtomicBool::new(false));
    let handler = if is_store { Loading::Store(Arc::clone(&was_dialled)) } else { Loading::Other };
    let (log, mut machine, known) =
        loading::serve_during(site, handler, || recovery::recover::<A>(site, config, &mut dir))?;
    if config.has_fixed_timeout {
        machine.fix_timeouts();
    }
    let is_lone_founder = is_store && dir.first_members().len() == 1;
    let may_be_known = !site.given_addrs.iter().any(|addr| addr.ends_with(":0"));
    let is_unproven = known.is_lone_copy() || recovery::is_untouched(&dir, machine.raft());
    let listens_until = (is_lone_founder && may_be_known && is_unproven)
        .then(|| membership::end_of_listening(site.addr, started, was_dialled.load(Ordering::Relaxed)));
    Ok(Loaded { dir, log, machine, known, is_lone_founder, listens_until })
}

struct Opened<A: Served> {
    machine: Replicated<A>,
    writer: Writer<Record>,
    endpoint: Arc<Endpoint>,
    info: NodeInfo,
}

/// Limits the machine, passes the log to the disk's thread, and builds the table of members.
fn open<A: Served>(
    site: &Site,
    config: &Config,
    settings: Settings,
    loaded: Loaded<A>,
    released: Option<DropGuard>,
) -> Result<Opened<A>, Error> {
    let Loaded { dir, mut log, mut machine, known, is_lone_founder, listens_until } = loaded;
    let quota = settings.service.is_none().then(|| Arc::new(limits::open_quota(site, config, dir.path(), &log)));
    limits::set_first(&mut machine, quota.as_deref(), &log);
    let reserve = reserve(&mut log, machine.application().snapshot_bytes());

    let beginning = Beginning::of(&dir);
    let configuration = machine.raft().configuration().clone();
    let addrs = recovery::open_addrs(site, config, &dir, &known, &configuration);
    let (writer, disk) = start_writer(log, Some(&known), RECORDS, (dir, released))?;

    let next_request = Arc::new(AtomicU64::new(first_request().max(known.request_bound())));
    let claims = is_lone_founder.then(|| Claims::new(listens_until.is_some()));
    let members = Arc::new(Members::new(site.id, configuration, addrs, Arc::new(known), beginning, claims)?);
    members.record_client_addrs(site.id, ClientAddrs::new(config.client_addr.clone(), &config.client_urls.join(",")));
    let logins = Logins::new(machine.application().users(), config.root_password.is_some(), config.trusts_common_names);
    let endpoint =
        Arc::new(Endpoint { settings: Arc::new(settings), members, quota, next_request, logins: logins.into() });
    let info = NodeInfo::new(&endpoint, disk, reserve);
    Ok(Opened { machine, writer, endpoint, info })
}

fn on_event<R: Send + 'static>(listeners: Listeners<R>, notify: Notify, members: Arc<Members>) -> impl FnMut(Event<R>) {
    move |event| {
        if let Event::RoleChanged { role, term, leader } = event {
            notify(Notice::Role { role, term, leader });
        } else if let Event::MembersChanged(configuration) = &event {
            membership::on_members_changed(&members, configuration);
        }
        listeners.on_event(event);
    }
}

fn spawn_warnings(tasks: &Tasks, handle: &Handle<Replicated<impl Served>>, site: &Site, config: &Config) {
    tasks.spawn(warn_if_unreachable(config.place.clone(), config.peers.values().cloned().collect(), site.names));
    if config.has_fixed_timeout {
        tasks.spawn(membership::warn_of_short_timeout(handle.clone(), site.names));
    }
}

/// Starts the machine once it may, and keeps the links and the files in `dir` in step with its cluster.
fn spawn_membership(
    tasks: &Tasks,
    handle: &Handle<Replicated<impl Served>>,
    endpoint: &Arc<Endpoint>,
    dir: PathBuf,
    listens_until: Option<Instant>,
) {
    tasks.spawn(membership::begin(handle.clone(), Arc::clone(&endpoint.members), listens_until));
    tasks.spawn(membership::learn_cluster(handle.clone(), Arc::clone(&endpoint.members)));
    if endpoint.settings.service.is_none() {
        tasks.spawn(membership::record_switch(handle.clone(), dir));
    }
    tasks.spawn(membership::follow(Arc::clone(endpoint), tasks.clone()));
    tasks.spawn(log_moves(handle.clone(), Arc::clone(endpoint)));
}

struct Running<A: Served> {
    tasks: Tasks,
    handle: Handle<Replicated<A>>,
    info: NodeInfo,
    api: Arc<RaftApi<A>>,
    listeners: Listeners<A::Reply>,
    halted: Halted,
}

/// Serves `routes`, and decides how the node stops or halts.
fn launch<A: Served>(
    site: Site,
    Running { tasks, handle, info, api, listeners, halted }: Running<A>,
    driver: Driver<Replicated<A>, Links<NodeId>, Writer<Record>, impl FnMut(Event<A::Reply>) + Send + 'static>,
    routes: impl AsyncHandler,
) -> Node {
    let ended = tasks.until_end(std::future::pending::<()>());
    let connected = Arc::clone(&api);
    tokio::spawn(async move {
        ended.await;
        connected.disconnect_peers();
    });
    let watchers = listeners.clone();
    let disk = info.disk;
    let on_stop = async move {
        watchers.dismiss_watchers();
        api.transfer_leadership(None).await;
        if let Some(why) = disk.stall_reason() {
            tracing::warn!("{why}. Stopping without waiting for the disk");
            watchers.give_up();
        }
    };
    let failing = tasks.clone();
    let is_store = info.settings.service.is_none();
    let halt = move |reason: String| {
        tracing::error!("{reason}. Rejecting all requests until the node has stopped"); // the other nodes continue without this node
        drop(halted.set(reason.clone()));
        listeners.give_up();
        if !is_store {
            failing.fail(Error::Halted { reason });
        }
    };
    contradiction::spawn(&tasks, handle, info.first_contact, is_store, halt.clone());
    let halt = move |error: &disk::Error| halt(halt_reason(error, is_store.then_some("raft-node dump")));
    Box::pin(site.launch(tasks, routes, driver, on_stop, halt))
}
