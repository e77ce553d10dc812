//! Runs a `bully-elect` node and its command.

use netbelt_cli::{Failure, Kind, Output, ready, signals};
use netbelt_node::bully::api::name_of;
use netbelt_node::bully::start;
use netbelt_node::bully::start::Config;
use netbelt_node::runtime::{Error, Site};
use netbelt_protocols::bully::{Event, Term};
use netbelt_wire::defaults::DRAIN;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::args::{Args, NAME};
use super::failures::Failures;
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
    let Args { moved, peers_have_no_data, grace, .. } = args;
    let addr = site.addr;
    let mut site = Site { moved, peers_have_no_data, may_cut: args.cut, stop: shutdown.clone(), ..site };
    args.security.apply(&mut site)?;
    // If the leader runs a command, stdout is reserved for that command and events go to stderr. JSON events always go to stdout.
    let output = if args.command.is_empty() { output } else { &output.beside(args.common.quiet) };
    let reporter = Reporter::start(output, args.id, args.rule)?;

    let (to_supervisor, events) = mpsc::unbounded_channel();
    let (command_state, command) = watch::channel(None);
    let peers = args.others().map(|(id, addr)| (id, addr.to_owned())).collect();
    let mut failures = Failures::new(&args.command, args.restart);
    if !args.command.is_empty() {
        failures.take_from(&args.data_dir());
    }
    let config = Config {
        machine: args.config(),
        has_fixed_timeout: args.timeout.is_some(),
        peers,
        stores_votes: args.stores_votes(),
        first_term: Term(args.first_term.unwrap_or(0)),
        faults: (args.delay, args.loss),
        command,
        failed_runs: failures.subscribe(),
    };
    let standby = Standby::new(&config.machine, config.peers.clone(), site.keyring.as_ref());
    let has_classic_peer = standby.has_classic_peer();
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
    ready::announce_node(output, NAME, args.id.0, addr, None, args.ready_file.as_deref())?;

    let printer = reporter.clone();
    let report = Box::new(move |term, report| printer.command(term, report));
    let context = SupervisorContext { handle, epoch, events, report, command_state, stop, failed: shutdown.clone() };
    let supervisor = Supervisor::new(&args, failures, standby, context);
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
        Err(error @ Error::Refused { .. }) if !args.no_quorum && has_classic_peer.await => {
            return Err(failure(error).remedy(
                ". A peer runs without a quorum: stop all nodes before you start them with one, or pass --no-quorum to this node",
            ));
        }
        result => result.map_err(failure)?,
    }
    let Some((code, failures)) = exit.try_recv().ok().flatten() else { return Ok(()) };
    if args.others().next().is_some() {
        failures.store_in(&args.data_dir());
    }
    if code == 0 { Ok(()) } else { Err(Failure::new(Kind::Command { code }, "")) }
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
