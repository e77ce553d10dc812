//! Starts, runs and shuts down a `bully-elect` node.

use std::collections::BTreeMap;
use std::future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};

use super::args::{Args, NAME};
use super::guard::check_program;
use super::report::Reporter;
use super::supervisor::{Supervisor, SupervisorContext};
use crate::bully::{Bully, Event, Promise, Term};
use crate::command::{Failure, Kind, Output, origin, ready, signals};
use crate::defaults::{CONNECT_TIMEOUT, DRAIN};
use crate::http::bully::{Api, BullyProtocol, NodeInfo, PROTOCOL, Publisher, name_of};
use crate::http::feed::Feed;
use crate::http::roster::Roster;
use crate::net::advertise::ServerAddress;
use crate::net::disk::{self, Log, Options};
use crate::net::driver::{Driver, Handle};
use crate::net::fault_injection::FaultyTransport;
use crate::net::identity::boot_history::BootHistory;
use crate::net::identity::data_dir::{Claim, DataDir, DataDirError};
use crate::net::identity::known_peers::{KnownPeers, Membership};
use crate::net::identity::random_id::RandomId;
use crate::net::links::Links;
use crate::net::node;
use crate::net::writer::{self, DiskMetrics, RecordKind, Writer};
use crate::tools::entropy;
use crate::tools::node::{
    Listen, data_dir_failure, disk_failure, names, open_data_dir, replay, start_writer, wait_for_founding,
    warn_if_unreachable,
};

/// Runs a node until it receives a stop signal or its command exits.
pub(super) async fn run(args: Args, output: &Output) -> Result<(), Failure> {
    let stop = signals::stop_token()?;
    args.check()?;
    if let Some(program) = args.command.first() {
        check_program(program)?; // a node that cannot run the command must not be elected
    }
    let (listener, addr) = bind(&args).await?;
    args.security.install(name_of(args.id), addr, args.listen.as_deref().into_iter())?;
    let has_command = !args.command.is_empty();
    // If the leader runs a command, stdout is reserved for that command and events go to stderr. JSON events always go to stdout.
    let output = if has_command { &output.beside(args.common.quiet) } else { output };
    let reporter = Reporter::start(output, args.id, args.rule)
        .map_err(|error| Failure::local(format!("cannot start the thread that prints events: {error}")))?;

    let (machine, disk) = args.recover(addr)?;
    let (known, writer, disk_metrics) = match disk {
        Some(Disk { known, writer, metrics, _dir }) => (Some(Arc::new(known)), Some((writer, _dir)), Some(metrics)),
        None => (None, None, None),
    };
    let (writer, _data_dir) = writer.unzip();
    let links = Links::default();
    let addrs = args.others().map(|(id, addr)| (name_of(id), addr.to_owned())).collect();
    let boot = RandomId(entropy()?);
    let name = name_of(args.id);
    let roster = Roster::<BullyProtocol>::new(name, args.settings(), boot, addrs, known.clone(), links.clone());
    let roster = Arc::new(roster);
    let (events, event_receiver) = mpsc::unbounded_channel();
    let feed = Feed::default();
    let on_event = {
        let mut publisher = Publisher::new(feed.clone(), args.id, args.rule, machine.term());
        let reporter = reporter.clone();
        let known = known.clone();
        move |event: Event| {
            if let (Some(known), Event::Leader { term, .. }) = (&known, event) {
                known.has_seen_term(term.0);
            }
            reporter.event(&event);
            publisher.on_event(event);
            let _ = events.send(event); // fails only if the supervisor has stopped
        }
    };
    let transport = FaultyTransport::new(links, args.delay, args.loss, entropy()?);
    let (driver, handle) = Driver::new(machine, entropy()?, Duration::ZERO, writer, transport, on_event);

    let (command_state, command) = watch::channel(None);
    let info = NodeInfo {
        id: args.id,
        addr: addr.to_string(),
        names: names(args.listen.as_deref().into_iter(), name),
        roster: Arc::clone(&roster),
        may_cut: args.cut,
        command,
        disk: disk_metrics,
        epoch: driver.epoch(),
    };
    let server = Api::with_feed(handle.clone(), info, feed).serve(listener, stop.clone());
    tokio::spawn(Arc::clone(&roster).follow(ServerAddress::Listening(addr)));
    tokio::spawn(warn_if_unreachable(
        ServerAddress::Listening(addr),
        args.others().map(|(_, addr)| addr.to_owned()).collect(),
    ));
    ready::announce(output, NAME, Some(&args.id.0), addr, args.ready_file.as_deref())?;

    let (rejection_sender, mut rejection_receiver) = oneshot::channel();
    let starting = {
        let (handle, stop, timeout) = (handle.clone(), stop.clone(), args.timeout.min(CONNECT_TIMEOUT));
        let ready_file = args.ready_file.clone();
        async move {
            let why = run_until_rejected(&roster, known.as_deref(), &handle, timeout).await;
            ready::forget(ready_file.as_deref());
            let _ = rejection_sender.send(why); // the receiver is still open: it is read after the shutdown
            stop.cancel();
        }
    };
    tokio::spawn(starting);
    let supervisor = {
        let (epoch, reporter, stop) = (driver.epoch(), reporter.clone(), stop.clone());
        Supervisor::new(
            &args,
            SupervisorContext { handle, epoch, events: event_receiver, reporter, command_state, stop },
        )
    };
    let (exit_sender, mut exit_receiver) = oneshot::channel();
    let supervised = {
        let ending = stop.clone();
        async move {
            let code = supervisor.run().await;
            ending.cancel();
            let _ = exit_sender.send(code); // the receiver is still open: it is read after the shutdown
        }
    };
    let supervised = tokio::spawn(supervised);
    let grace = args.grace;
    let on_stop = async move {
        ready::stopping();
        if tokio::time::timeout(grace + DRAIN, supervised).await.is_err() {
            tracing::error!("this node exits although its command still runs: the guard will end the command");
        }
    };
    let halt_stop = stop.clone();
    let mut halted = None;
    let halt = |error: &disk::Error| {
        tracing::error!("{error}. This node exits"); // another node takes over
        halted = Some(error.to_string());
        halt_stop.cancel();
    };
    node::run(driver, server, stop, on_stop, halt).await.map_err(|error| Failure::local(error.to_string()))?;
    reporter.finish().await;
    if let Some(why) = halted {
        return Err(Failure::local(why));
    }
    if let Ok(why) = rejection_receiver.try_recv() {
        return Err(Failure::new(Kind::Peer, why));
    }
    match exit_receiver.try_recv().ok().flatten() {
        Some(code) if code != 0 => Err(Failure::new(Kind::Command { code }, "")),
        Some(_) | None => Ok(()),
    }
}

/// Starts the election state machine once the peers accept this node. Returns only if the peers reject this node, and gives the reason.
async fn run_until_rejected(
    roster: &Arc<Roster<BullyProtocol>>,
    known: Option<&KnownPeers>,
    handle: &Handle<Bully>,
    timeout: Duration,
) -> String {
    let start_up = async {
        if let Err(why) = roster.may_start(timeout).await {
            return why;
        }
        if let Some(known) = known {
            wait_for_founding(known).await;
        }
        roster.start();
        let _ = handle.start().await; // fails only if the driver has stopped
        future::pending().await
    };
    // Keep checking for another node with the same ID, to prevent two leaders. A single check can miss a node that starts at the same time.
    tokio::select! {
        biased;
        why = roster.until_duplicate() => why,
        why = start_up => why,
    }
}

async fn bind(args: &Args) -> Result<(TcpListener, SocketAddr), Failure> {
    let listen = Listen {
        tool: NAME,
        listen: args.listen.as_deref(),
        port: args.port,
        default_port: 7101,
        allows_other_machines: args.security.allows_other_machines(),
        ready_file: args.ready_file.as_deref(),
    };
    let fault_option = [(args.cut, "--cut"), (!args.delay.is_zero(), "--delay"), (args.loss > 0.0, "--loss")];
    let fault_option = fault_option.into_iter().find_map(|(is_given, name)| is_given.then_some(name));
    let may_be_exposed = |addr| match fault_option {
        None => Ok(()),
        Some(name) => Err(Failure::usage(format!(
            "{name} works only on a loopback address, but other machines can reach {addr}: listen on 127.0.0.1, or omit {name}"
        ))),
    };
    listen.start(may_be_exposed).await
}

/// Durable state of a node that runs with `--quorum`.
struct Disk {
    known: KnownPeers,
    writer: Writer<Promise>,
    metrics: DiskMetrics,
    _dir: DataDir,
}

impl Args {
    /// Creates the election state machine. With `--quorum`, restores its state from the data directory.
    fn recover(&self, addr: SocketAddr) -> Result<(Bully, Option<Disk>), Failure> {
        let usage = |error: crate::bully::ConfigError| Failure::usage(error.to_string());
        if !self.quorum {
            return Ok((Bully::recover(self.config(), []).map_err(usage)?, None));
        }
        let (local, id) = (|error: DataDirError| data_dir_failure(&error), self.id.to_string());
        let members = self.members(&addr.to_string());
        let claim = Claim {
            tool: NAME,
            protocol: PROTOCOL,
            id: &id,
            incarnation: RandomId(entropy()?),
            members: &members,
            moved: self.moved,
        };
        let mut dir = open_data_dir(&self.data_dir(), &claim)?;
        let path = dir.log();
        let mut log = Log::open(&path, Options::new(entropy()?)).map_err(|error| disk_failure(&error))?;
        let mut promises = Vec::new();
        replay(&path, log.by_ref(), |promise: Promise| {
            promises = vec![promise]; // the latest record has the highest term
            Ok(())
        })?;
        let (mut log, _) = log.finish().map_err(|error| disk_failure(&error))?;
        let mut known = BootHistory::begin(dir.path(), RandomId(entropy()?))
            .and_then(|starts| KnownPeers::open(dir.path(), &id, dir.incarnation(), starts))
            .map_err(local)?
            .with_membership(Membership::Fixed);
        // A stored vote normally proves that this node has taken part in the cluster. While a new cluster is being founded, the vote proves
        // nothing, because the option `--first-term` also stores a vote.
        let has_begun = known.has_waited() || (!promises.is_empty() && !dir.is_founding());
        let newest = promises.first().map_or(Term(0), |promise| promise.term);
        self.check_members(&mut dir, &members, has_begun, newest)?;
        // Store a vote as if this node had voted in term `--first-term`. The node can then be the leader only in higher terms, even after a
        // restart.
        if Term(self.first_term) > newest {
            let first = Promise { term: Term(self.first_term), to: self.id };
            writer::write_now(&mut log, &first).map_err(|error| disk_failure(&error))?;
            promises = vec![first];
        }
        known.has_seen_term(newest.0);
        if dir.is_founding() && !has_begun {
            let peers = members.keys().filter(|name| **name != id).cloned().collect();
            known = known.waiting_for(peers, self.peers_have_no_data);
        } else if self.peers_have_no_data {
            tracing::info!(
                "--peers-have-no-data has no effect: it applies only to the first start of a node that has peers"
            );
        }
        // Each record replaces all earlier records.
        let kind = RecordKind { entries: |_| 1, begins: |_| true, completes: |_| true };
        let (writer, metrics) = start_writer(log, Some(&known), kind)?;
        let machine = Bully::recover(self.config(), promises).map_err(usage)?;
        let machine = if self.peers_have_no_data { machine } else { machine.without_memory() };
        Ok((machine, Some(Disk { known, writer, metrics, _dir: dir })))
    }

    /// Checks that the configured members equal the members stored in the data directory. A difference is an error, because an old and a
    /// new majority might not overlap. But if this node has not taken part in the cluster yet, the configured members replace the stored
    /// ones.
    fn check_members(
        &self,
        dir: &mut DataDir,
        members: &BTreeMap<String, String>,
        has_begun: bool,
        newest: Term,
    ) -> Result<(), Failure> {
        if dir.first_members().keys().eq(members.keys()) {
            return Ok(());
        }
        if !has_begun {
            return dir.begin_with(members).map_err(|error| data_dir_failure(&error));
        }
        let names = |members: &BTreeMap<String, String>| members.keys().cloned().collect::<Vec<_>>().join(", ");
        Err(Failure::local(format!(
            "{} belongs to the nodes {}, but {} and --id name {}. With --quorum the nodes must stay the same: name the nodes of the \
             directory, or start a new cluster with terms above {} (see docs/bully-elect.md)",
            dir.path().display(),
            names(dir.first_members()),
            origin::name("--peer", "PEER_IDS"),
            names(members),
            newest.0,
        )))
    }
}
