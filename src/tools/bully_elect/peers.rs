//! Asks the peers for their status.

use std::collections::BTreeMap;
use std::sync::Arc;

use netbelt_client::documents::{BullyStatus, read};
use netbelt_client::tls::Keyring;
use netbelt_client::{Client, Status};
use netbelt_protocols::bully::{Bully, Id};
use tokio::task::JoinSet;

use super::args::{Args, NAME};

/// The address of each peer, and a client that keeps its connection.
#[derive(Clone)]
pub(super) struct Peers(Arc<BTreeMap<Id, (String, Client)>>);

impl Peers {
    pub(super) fn new(args: &Args, keyring: Option<&Arc<Keyring>>) -> Self {
        let with_client = |(id, addr): (Id, &str)| {
            let mut client = Client::new([addr]);
            client.server = NAME;
            client.keyring = keyring.cloned();
            client.status_timeout = args.times.response_time();
            (id, (addr.to_owned(), client))
        };
        Self(Arc::new(args.others().map(with_client).collect()))
    }

    pub(super) fn ids(&self) -> Vec<Id> {
        self.0.keys().copied().collect()
    }

    /// Returns `None` if `id` is no peer, or does not respond.
    pub(super) async fn status(&self, id: Id) -> Option<Status> {
        let (addr, client) = self.0.get(&id)?;
        client.status(addr).await.ok()
    }

    /// Returns true as soon as one of these peers passes the `test`, which gets `None` for a peer that does not respond.
    pub(super) async fn any(&self, ids: Vec<Id>, test: impl Fn(Option<BullyStatus>) -> bool) -> bool {
        let mut requests = JoinSet::new();
        for id in ids {
            let peers = self.clone();
            requests.spawn(async move { peers.status(id).await });
        }
        while let Some(status) = requests.join_next().await {
            if test(status.ok().flatten().map(|status| read(&status.json))) {
                requests.detach_all(); // to abort a request would close its connection
                return true;
            }
        }
        false
    }
}

pub(super) fn live_peers(machine: &Bully) -> Vec<Id> {
    machine.peers().filter_map(|(id, is_alive)| is_alive.then_some(id)).collect()
}
