//! Runs a `replica-node`.

use std::sync::Arc;

use netbelt_node::node::replica::{self, Config, Print};
use netbelt_node::node::{Error, Site};

use super::args::{Args, NAME, config_failure, peers_option_name};
use super::{alone, report};
use crate::command::events::Events;
use crate::command::{Failure, Output, ready, signals};
use crate::replica::Scaling;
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
    let (addr, mut site) = (site.addr, Site { moved, peers_have_no_data, busy_poll, may_cut: args.cut, ..site });
    site.given_addrs.extend(args.advertise.clone());
    args.security.apply(&mut site)?;
    alone::check_member(&args, site.keyring.clone()).await?;
    let config = Config {
        machine: args.config(),
        scaling: Scaling { hash_every: args.hash_every.is_none(), backlog: args.backlog.is_none() },
        has_fixed_timeout: args.election_timeout.is_some(),
        named: args.named(),
        unnamed: args.unnamed(),
        advertise: args.advertise,
        change_settings,
        delay: args.replication_delay,
        allow_origin: args.allow_origin,
        max_data: args.max_data,
    };
    let (events, is_json) = (Events::of_node(output)?, output.is_json());
    let lines = events.clone();
    let print: Print =
        Arc::new(move |report, json| lines.put(if is_json { json.to_string() } else { report::text(id, report) }));
    let node = replica::start(site, config, print).map_err(failure)?;
    ready::announce_node(output, NAME, id.as_str(), addr, None, args.ready_file.as_deref())?;
    let result = node.await;
    events.finish().await;
    result.map_err(failure)
}

fn failure(error: Error) -> Failure {
    if let Error::Config(cause) = error {
        return cause
            .downcast()
            .map_or_else(|other| node_failure(Error::Config(other)), |error| config_failure(*error));
    }
    let Error::OtherMembers { dir, stored, given, .. } = error else { return node_failure(error) };
    if stored.len() == 1 {
        return Failure::local(format!(
            "{} has run alone, so its log could overwrite the acknowledged writes of a cluster with --rule vote. Keep the \
             directories of the other nodes, and see docs/replica-node.md, 'Change the nodes'",
            dir.display()
        ));
    }
    Failure::local(format!(
        "{} belongs to the nodes {}, but {} and --id name {}. With --rule vote the nodes must stay the same: name the nodes of the \
         directory, or see docs/replica-node.md, 'Change the nodes'",
        dir.display(),
        stored.join(", "),
        peers_option_name(),
        given.join(", "),
    ))
}
