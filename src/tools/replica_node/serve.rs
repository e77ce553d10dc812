//! Starts, runs and shuts down a `replica-node`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::args::{Args, NAME};
use super::cluster_id::ClusterIdTask;
use super::names::NameDiscovery;
use super::recovery::RecoveredNode;
use super::report::Reporter;
use super::saver::Saver;
use crate::command::{Failure, Kind, Output, ready, signals};
use crate::defaults::{CONNECT_TIMEOUT, DRAIN};
use crate::http::machine::Halted;
use crate::http::replica::{Api, NodeInfo, ReplicaProtocol, SEMI_SYNC_WITHOUT_VOTE, Subscribers};
use crate::http::roster::Roster;
use crate::net::advertise::ServerAddress;
use crate::net::disk::{self, Reserve};
use crate::net::driver::{Driver, Handle};
use crate::net::fault_injection::FaultyTransport;
use crate::net::full_disk;
use crate::net::identity::random_id::RandomId;
use crate::net::links::Links;
use crate::net::node;
use crate::net::writer::RecordKind;
use crate::replica::{Event, Record, Replica, Replication, Rule};
use crate::tools::entropy;
use crate::tools::node::{
    Listen, first_request, guess_advertised_addr, names, start_writer, wait_for_founding, warn_if_unreachable,
};

/// Lets the disk writer recognise the start and the end of a snapshot. A complete snapshot makes all earlier log records obsolete.
const RECORDS: RecordKind<Record> =
    RecordKind { entries: Record::entries, begins: Record::begins, completes: Record::completes };

/// Runs a node until it receives a stop signal.
pub(super) async fn run(args: Args, output: &Output) -> Result<(), Failure> {
    let stop = signals::stop_token()?;
    args.check()?;
    if args.replication == Replication::SemiSync && args.rule != Rule::Vote {
        tracing::warn!("{SEMI_SYNC_WITHOUT_VOTE}");
    }
    for warning in args.option_warnings() {
        tracing::warn!("{warning}");
    }
    let (listener, addr) = bind(&args).await?;
    args.security.install(args.id, addr, args.listen.iter().chain(&args.advertise).map(String::as_str))?;
    let own = args.advertise.clone().unwrap_or_else(|| guess_advertised_addr(addr).to_string());
    let place = args.advertise.clone().map_or(ServerAddress::Listening(addr), ServerAddress::Said);

    let RecoveredNode { dir, mut log, machine, known, cluster, names: stored_names, has_begun, rejected } =
        args.recover(&own)?;
    let dir = Arc::new(Mutex::new(dir)); // keeps the directory locked until the node exits
    let known = known.map(Arc::new);
    let reserve = Reserve::default();
    reserve.set_snapshot_bytes(machine.state().snapshot_bytes());
    log.keep(reserve.clone());
    let (writer, disk) = start_writer(log, known.as_deref(), RECORDS)?;
    let (links, boot) = (Links::default(), RandomId(entropy()?));
    let roster =
        Roster::<ReplicaProtocol>::new(args.id, args.settings(), boot, args.named(), known.clone(), links.clone());
    let cluster = Arc::new(cluster);
    let roster = Arc::new(roster.and_unnamed(args.unnamed()).of(Arc::clone(&cluster)));

    let (first, halted) = (first_request()?, Halted::default());
    let subscribers = Subscribers::new(first / 1000); // keeps event IDs small enough for JavaScript numbers
    let reporter = Reporter::start(output, subscribers.feed.clone(), args.id, args.rule, Arc::clone(&roster));
    let reporter =
        reporter.map_err(|error| Failure::local(format!("cannot start the thread that prints events: {error}")))?;
    let (event_sender, event_receiver) = mpsc::unbounded_channel();
    let role_changed = Arc::new(Notify::new());
    let on_event = {
        let (subscribers, reporter, role_changed) = (subscribers.clone(), reporter.clone(), Arc::clone(&role_changed));
        move |event| match event {
            Event::Answered { id, answer } => subscribers.answer(id, answer),
            event => {
                reporter.event(&event);
                if matches!(event, Event::RoleChanged { .. }) {
                    role_changed.notify_one();
                }
                let _ = event_sender.send(event); // fails only if the saver has stopped
            }
        }
    };
    let transport = FaultyTransport::new(links, args.replication_delay, 0.0, entropy()?);
    let (driver, handle) = Driver::new(machine, entropy()?, args.busy_poll, writer, transport, on_event);

    tokio::spawn(warn_if_unreachable(
        place.clone(),
        args.peers.iter().flatten().map(|peer| peer.addr.clone()).collect(),
    ));
    let new_id = RandomId(entropy()?);
    let (task_roster, task_handle, task_address, is_first) =
        (Arc::clone(&roster), handle.clone(), place.clone(), !has_begun);
    tokio::spawn(
        ClusterIdTask {
            cluster,
            roster: task_roster,
            handle: task_handle,
            place: task_address,
            new_id,
            is_first,
            role_changed,
        }
        .run(),
    );
    let (save_error, cannot_save) = watch::channel(None);
    let saver = Saver { files: rejected.clone(), handle: handle.clone(), reporter: reporter.clone(), save_error };
    tokio::spawn(saver.run(event_receiver));
    let own_addrs = args.listen.as_deref().into_iter().chain(args.advertise.as_deref());
    let info = NodeInfo {
        id: args.id,
        addr: own.clone(),
        names: names(own_addrs, args.id),
        roster: Arc::clone(&roster),
        may_cut: args.cut,
        allow_origin: args.allow_origin.clone(),
        epoch: driver.epoch(),
        disk: disk.clone(),
        reserve: reserve.clone(),
        rejected,
        not_saved: cannot_save,
    };
    let api = Api::new(handle.clone(), info, subscribers.clone(), first, halted.clone());
    let (size_handle, compaction_api) = (handle.clone(), api.clone());
    tokio::spawn(full_disk::compact(
        reserve,
        async move || size_handle.inspect(|machine| machine.state().snapshot_bytes()).await,
        async move || compaction_api.compact().await,
    ));
    let server = api.clone().serve(listener, stop.clone());
    ready::announce(output, NAME, Some(args.id.as_str()), addr, args.ready_file.as_deref())?;

    let handover_timeout = DRAIN.min(*args.election_timeout.end());
    let (error_sender, mut error_receiver) = oneshot::channel();
    let names_by_addr = BTreeMap::new();
    let named = NameDiscovery { roster, handle, place, stored_names, dir: Arc::clone(&dir), has_begun, names_by_addr };
    let stop_on_error = stop.clone();
    tokio::spawn(async move {
        if let Err(why) = start(named, Arc::new(args), own).await {
            let _ = error_sender.send(why); // `run` returns this error after the shutdown
            stop_on_error.cancel();
        }
    });
    let watchers = subscribers.clone();
    let on_stop = async move {
        ready::stopping();
        watchers.feed.end();
        api.hand_over(handover_timeout).await;
        if let Some(why) = disk.stall_reason() {
            tracing::warn!("{why}: stopping without the requests that wait for the disk");
            watchers.give_up();
        }
    };
    let halt = |error: &disk::Error| {
        tracing::error!("{error}. This node rejects all requests until it is restarted"); // the other nodes continue without this node
        drop(halted.set(error.to_string()));
        subscribers.give_up();
    };
    node::run(driver, server, stop, on_stop, halt).await.map_err(|error| Failure::local(error.to_string()))?;
    reporter.finish().await;
    drop(dir);
    error_receiver.try_recv().map_or(Ok(()), Err) // a start-up error is sent before the shutdown begins
}

/// Discovers the names of the peers, checks that no peer rejects this node, and then starts the replication state machine.
async fn start(mut named: NameDiscovery, args: Arc<Args>, own: String) -> Result<(), Failure> {
    named.learn(&args, &own).await?;
    let others = named.roster.peers().len() + named.roster.unnamed().len() - args.named().len();
    tracing::info!("{}", args.config(others, 0).guarantee());
    let (roster, handle): (_, Handle<Replica>) = (Arc::clone(&named.roster), named.handle.clone());
    tokio::spawn(Arc::clone(&roster).follow(named.place.clone()));
    // Contact the peers first. If they reject this node's settings, this node must not become the leader of a separate cluster.
    roster.may_start(CONNECT_TIMEOUT).await.map_err(|why| Failure::new(Kind::Peer, why))?;
    match roster.known_peers() {
        Some(known) => wait_for_founding(known).await,
        None => named.forget_directories(),
    }
    roster.start();
    let _ = handle.start().await; // fails only if the driver has stopped
    tokio::spawn(named.learn_the_rest(args, own));
    Ok(())
}

async fn bind(args: &Args) -> Result<(TcpListener, SocketAddr), Failure> {
    let listen = Listen {
        tool: NAME,
        listen: args.listen.as_deref(),
        port: args.port,
        default_port: 4001,
        allows_other_machines: args.security.allows_other_machines(),
        ready_file: args.ready_file.as_deref(),
    };
    let may_be_exposed = |addr| {
        if !args.cut {
            return Ok(());
        }
        Err(Failure::usage(format!(
            "other machines can reach {addr}, and with --cut every client can disconnect this node from its peers: listen on \
             127.0.0.1, or omit --cut"
        )))
    };
    listen.start(may_be_exposed).await
}
