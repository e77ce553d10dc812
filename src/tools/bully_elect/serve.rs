//! Runs a `bully-elect` node and its command.

use netbelt_cli::{Failure, Kind, OrFail, Output, ready, signals};
use netbelt_client::documents::{BullyStatus, Fitness};
use netbelt_node::bully::api::{ServiceState, name_of};
use netbelt_node::bully::start;
use netbelt_node::bully::start::Config;
use netbelt_node::runtime::{Error, Site};
use netbelt_protocols::bully::{self, Event, Term};
use netbelt_wire::defaults::DRAIN;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::address::{AddressOption, Holder, HolderContext, Placement};
use super::args::{Args, NAME};
use super::deference::defer_to_fitter_peers;
use super::failures::Failures;
use super::health::Health;
use super::lease;
use super::peers::Peers;
use super::report::Reporter;
use super::standby::Standby;
use super::supervisor::{Supervisor, SupervisorContext};
use crate::tools::guard::check_program;
use crate::tools::node::{Listen, node_failure};

/// Allows for the elections that a node has missed.
const UNSEEN_TERMS: u64 = 1000;

/// Runs a node until it receives a stop signal or its command exits.
pub(super) async fn run(args: Args, output: &Output) -> Result<(), Failure> {
    let stop = signals::stop_token()?;
    // A node serves its peers and clients during a planned handover, so only the end of the supervisor or a failure shuts it down.
    let shutdown = CancellationToken::new();
    args.check()?;
    if let Some(program) = args.command.first() {
        check_program(program)?; // a node that cannot run the command must not be elected
    }
    let placement = if args.addresses.is_empty() { None } else { Some(Placement::find(&args.addresses)?) };
    let listen = Listen {
        tool: NAME,
        listen: args.listen.as_deref(),
        port: args.port,
        default_port: 7101,
        allows_other_machines: args.security.allows_other_machines(),
        ready_file: args.ready_file.as_deref(),
    };
    let faults = [(args.cut, "--cut"), (!args.delay.is_zero(), "--delay"), (args.loss > 0.0, "--loss")];
    let refuse_exposed = |addr| {
        let (_, name) = faults.into_iter().find(|(is_given, _)| *is_given)?;
        Some(format!(
            "{name} works only on a loopback address, but other machines can reach {addr}: listen on 127.0.0.1, or omit {name}"
        ))
    };
    let site = listen.site((Some(name_of(args.id)), args.data_dir()), "PEER_IDS", &stop, refuse_exposed).await?;
    let Args { moved, peers_have_no_data, .. } = args;
    let grace = args.config().grace;
    let addr = site.addr;
    let mut site = Site { moved, peers_have_no_data, may_cut: args.cut, stop: shutdown.clone(), ..site };
    args.security.apply(&mut site)?;
    // If the leader runs a command, stdout is reserved for that command and events go to stderr. JSON events always go to stdout.
    let output = if args.command.is_empty() { output } else { &output.beside(args.common.quiet) };
    let reporter = Reporter::start(output, args.id, args.rule)?;

    let (to_supervisor, events) = mpsc::unbounded_channel();
    let (command_state, command) = watch::channel(None);
    let service = watch::Sender::new(initial_state(&args));
    let health = placement.is_some().then(|| Health::new(&args, service.clone(), reporter.clone()));
    let mut failures = Failures::new(&args.command, args.restart, service.clone());
    if !args.command.is_empty() {
        failures.take_from(&args.data_dir());
    }
    let config = Config {
        machine: bully::Config { may_take_over: !failures.has_failed(), ..args.config() },
        has_fixed_timeout: args.times.has_fixed_timeout(),
        peers: args.others().map(|(id, addr)| (id, addr.to_owned())).collect(),
        addresses: args.addresses.iter().map(AddressOption::ip).collect(),
        stores_votes: args.stores_votes(),
        first_term: Term(args.first_term.unwrap_or(0)),
        faults: (args.delay, args.loss),
        command,
        service: service.subscribe(),
    };
    let peers = Peers::new(&args, site.keyring.as_ref());
    let printer = reporter.clone();
    let on_event = Box::new(move |event: Event, last_term: Term| {
        printer.event(&event, last_term);
        let _ = to_supervisor.send(event); // fails only if the supervisor has stopped
    });
    let (supervising, supervised) = oneshot::channel::<()>();
    let stop_supervisor = stop.clone();
    let on_stop = async move {
        stop_supervisor.cancel();
        if tokio::time::timeout(grace + DRAIN, supervised).await.is_err() {
            tracing::error!("this node exits although its command still runs: the guard will end the command");
        }
    };
    let (node, handle, epoch) = start::start(site, config, on_event, on_stop).map_err(failure)?;
    let lease = lease::watch(handle.clone(), epoch);
    let mut holder = None;
    if let Some((placement, health)) = placement.zip(health) {
        let (link_fault, link) = watch::channel(None);
        let context = HolderContext {
            lease: lease.clone(),
            grace,
            service: service.clone(),
            link_fault,
            reporter: reporter.clone(),
        };
        holder = Some(Holder::start(placement, context).or_local(|| "cannot start the thread for the addresses")?);
        tokio::spawn(health.run(link));
    }
    ready::announce_node(output, NAME, args.id.0, addr, None, args.ready_file.as_deref())?;

    tokio::spawn(defer_to_fitter_peers(handle.clone(), peers.clone(), service.subscribe()));
    let failed = shutdown.clone();
    let context = SupervisorContext {
        handle,
        lease,
        events,
        reporter: reporter.clone(),
        holder,
        service,
        command_state,
        stop,
        failed,
    };
    let supervisor = Supervisor::new(&args, failures, Standby::new(&args, peers.clone()), context);
    let (exit_sender, mut exit) = oneshot::channel();
    tokio::spawn(async move {
        let _ = exit_sender.send(supervisor.run().await); // the receiver is read after the shutdown
        shutdown.cancel();
        drop(supervising);
    });
    let result = node.await;
    if result.is_err() {
        ready::forget(args.ready_file.as_deref());
    }
    reporter.events.finish().await;
    match result {
        Err(error @ Error::Refused { .. }) => {
            return Err(failure(error).remedy(remedy_for_refusal(&args, &peers).await));
        }
        result => result.map_err(failure)?,
    }
    let Some((code, failures)) = exit.try_recv().ok().flatten() else { return Ok(()) };
    if args.others().next().is_some() {
        failures.store_in(&args.data_dir());
    }
    if code == 0 { Ok(()) } else { Err(Failure::new(Kind::Command { code }, "")) }
}

fn initial_state(args: &Args) -> ServiceState {
    ServiceState {
        failed_runs: args.has_service().then_some(0),
        fitness: if args.has_service() { Fitness::Healthy } else { Fitness::TieBreaker },
        awaits_command: !args.command.is_empty(),
        awaits_addresses: !args.addresses.is_empty(),
        addresses: (!args.addresses.is_empty()).then(Vec::new),
        ..ServiceState::default()
    }
}

/// Returns the step for a node whose defaults differ from those of an older peer.
async fn remedy_for_refusal(args: &Args, peers: &Peers) -> &'static str {
    let config = args.config();
    if config.quorum && peers.any(peers.ids(), |peer| peer.is_some_and(|peer| !peer.quorum)).await {
        return ". A peer runs without a quorum: stop all nodes before you start them with one, or pass --no-quorum to this node";
    }
    let own = (config.sticky, config.timeout.as_millis(), config.grace.as_millis());
    let is_older = |peer: BullyStatus| {
        peer.fitness.is_none() && (peer.sticky, peer.timeout_ms.into(), peer.grace_ms.into()) != own
    };
    if peers.any(peers.ids(), |peer| peer.is_some_and(is_older)).await {
        return ". A peer runs an older release, whose defaults are --take-over, --timeout 1500ms and --grace 500ms: pass its settings until all nodes are upgraded";
    }
    if !config.quorum && peers.any(peers.ids(), |peer| peer.is_some_and(|peer| peer.sticky != config.sticky)).await {
        return ". Only a node with a command or an address is sticky by default: pass --sticky or --take-over to all nodes";
    }
    ""
}

fn failure(error: Error) -> Failure {
    let Error::OtherMembers { dir, stored, given, term } = error else { return node_failure(error) };
    Failure::local(format!(
        "{} belongs to the nodes {}, but the nodes are now {}, without a majority of the old ones and their directories. Keep more \
         of them, and let the old list elect a leader first; or, to accept that the others may run the command too, start all nodes with empty directories and --first-term {}",
        dir.display(),
        stored.join(", "),
        given.join(", "),
        term.saturating_add(UNSEEN_TERMS),
    ))
}
