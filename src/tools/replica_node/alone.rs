//! Keeps a member whose peers were omitted from leading beside its cluster's leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use netbelt_cli::Failure;
use netbelt_client::Client;
use netbelt_client::tls::Keyring;
use netbelt_node::identity::data_dir::Remains;
use netbelt_protocols::replica::Rule;

use super::args::{Args, NAME};
use crate::tools::client;

/// Fails if a node without an ID has the directory of a member.
pub(super) fn check_bare(args: &Args) -> Result<(), Failure> {
    if args.id.is_none() && !stored_peers(args).is_empty() {
        return Err(Failure::usage(format!(
            "{} belongs to a member of a cluster. Pass --id default and the cluster's options",
            args.data_dir().display()
        )));
    }
    Ok(())
}

/// Fails if a node without peers is the member of a running cluster. A last survivor or a copy may run alone.
pub(super) async fn check_member(args: &Args, keyring: Option<Arc<Keyring>>) -> Result<(), Failure> {
    if args.config().nodes() > 1 {
        return Ok(());
    }
    let peers = stored_peers(args);
    if peers.is_empty() {
        return Ok(());
    }
    let id = args.id();
    if !args.moved && !args.change_settings {
        let mut client = Client::new(peers.values());
        client.server = NAME;
        client.keyring = keyring;
        for (addr, status) in client.statuses().await {
            let why = match status {
                Ok(status) if status.peers.iter().any(|peer| peer.id.as_deref() == Some(id.as_str())) => {
                    format!("would be a second leader of its cluster, which runs at {addr}")
                }
                Err(error) if client::has_answered(&error) => {
                    format!("its cluster may still run at {addr}, which cannot be asked ({error})")
                }
                Ok(_) | Err(_) => continue,
            };
            return Err(Failure::usage(format!(
                "{id} has no peers, and {why}. Pass --peer and the cluster's options, or --change-settings to leave the cluster"
            )));
        }
    }
    if args.rule == Rule::Vote && !args.accept_loss {
        return Ok(()); // the node rejects this change itself
    }
    tracing::warn!(
        "{id} leaves its peers {}, and runs alone. To return, see docs/replica-node.md, 'Change the nodes'",
        peers.into_keys().collect::<Vec<_>>().join(", ")
    );
    Ok(())
}

/// Returns the addresses by name. The node's start reports a directory that cannot be opened.
fn stored_peers(args: &Args) -> BTreeMap<String, String> {
    let stored = Remains::take(&args.data_dir(), NAME, args.id().as_str());
    let mut members = stored.map_or_default(|stored| stored.first_members().clone());
    members.remove(args.id().as_str());
    members
}
