//! Runs a `replica-node`.

use std::sync::Arc;

use netbelt_cli::events::Events;
use netbelt_cli::{Failure, Kind, Output, ready, signals};
use netbelt_client::Client;
use netbelt_client::tls::Keyring;
use netbelt_node::replica::start;
use netbelt_node::replica::start::{ChangeError, Config, Print};
use netbelt_node::runtime::{Error, Site, Threads};
use netbelt_protocols::replica::Scaling;

use super::args::{Args, NAME, config_failure};
use super::{alone, report};
use crate::tools::node::{Listen, node_failure};

/// Runs a node until it receives a stop signal.
pub(super) async fn run(args: Args, output: &Output) -> Result<(), Failure> {
    let stop = signals::stop_token()?;
    args.check()?;
    alone::check_bare(&args)?;
    for warning in args.option_warnings() {
        tracing::warn!("{warning}");
    }
    let listen = Listen {
        tool: NAME,
        listen: args.listen.as_deref(),
        port: args.port,
        default_port: 4001,
        allows_other_machines: args.security.allows_other_machines(),
        ready_file: args.ready_file.as_deref(),
    };
    let refuse_exposed = |addr| {
        args.cut.then(|| format!(
        "other machines can reach {addr}, and with --cut every client can disconnect this node from its peers: listen on \
         127.0.0.1, or omit --cut"
    ))
    };
    let id = args.id();
    let Args { moved, peers_have_no_data, busy_poll, change_settings, .. } = args;
    let site = listen.site((args.id, args.data_dir()), "PEERS", &stop, refuse_exposed).await?;
    let addr = site.addr;
    let threads = Threads::of_store(args.workers);
    let mut site = Site { moved, peers_have_no_data, busy_poll, threads, may_cut: args.cut, ..site };
    site.given_addrs.extend(args.advertise.clone());
    args.security.apply(&mut site)?;
    alone::check_member(&args, site.keyring.clone()).await?;
    let peers = (Vec::from_iter(args.named().into_values().chain(args.unnamed())), site.keyring.clone());
    let is_lossless = args.config().is_lossless();
    let config = Config {
        machine: args.config(),
        scaling: Scaling { hash_every: args.hash_every.is_none(), backlog: args.backlog.is_none() },
        has_fixed_timeout: args.election_timeout.is_some(),
        named: args.named(),
        unnamed: args.unnamed(),
        advertise: args.advertise,
        change_settings,
        accept_loss: args.accept_loss,
        delay: args.replication_delay,
        allow_origin: args.allow_origin,
        max_data: args.max_data,
    };
    let events = Events::of_node(output)?;
    let is_json = output.is_json();
    let lines = events.clone();
    let print: Print =
        Arc::new(move |report, json| lines.put(if is_json { json.to_string() } else { report::text(id, report) }));
    let node = start::start(site, config, print).map_err(failure)?;
    ready::announce_node(output, NAME, id.as_str(), addr, None, args.ready_file.as_deref())?;
    let result = node.await;
    events.finish().await;
    match result {
        Err(error @ Error::Refused { .. }) if is_lossless => Err(failure(error).remedy(&ways_on(peers).await)),
        result => result.map_err(failure),
    }
}

/// Returns the advice for a node whose `peers` run in a mode that can lose writes.
async fn ways_on((peers, keyring): (Vec<String>, Option<Arc<Keyring>>)) -> String {
    let mut client = Client::new(peers);
    client.server = NAME;
    client.keyring = keyring;
    for (_, status) in client.statuses().await {
        let Ok(status) = status else { continue };
        let (Some(rule), Some(mode)) = (status.json["rule"].as_str(), status.json["replication"].as_str()) else {
            continue;
        };
        if rule != "vote" || mode == "async" {
            return format!(
                ". A peer runs in a mode that can lose writes: stop all nodes before you start them in the safe mode, or pass \
                 --rule {} --replication {} to this node",
                rule.escape_debug(),
                mode.escape_debug()
            );
        }
    }
    String::new()
}

fn failure(error: Error) -> Failure {
    let Error::Config(cause) = error else { return node_failure(error) };
    match cause.downcast().map(|error| config_failure(*error)) {
        Ok(failure) => failure,
        Err(cause) => {
            cause.downcast().map_or_else(|other| node_failure(Error::Config(other)), |it| change_failure(*it))
        }
    }
}

fn change_failure(error: ChangeError) -> Failure {
    let remedy = match error {
        ChangeError::TooFew { .. } => ". Start more of them with their directories, or pass --accept-loss",
        ChangeError::OtherPast { .. } => {
            ". Keep the directories of the nodes that have served your clients last, and start the others empty; see \
             docs/replica-node.md, 'Change the nodes'"
        }
        ChangeError::AssumesNoData { .. } => ". Start that node without --peers-have-no-data",
    };
    Failure::of(Kind::Local, error).remedy(remedy)
}
