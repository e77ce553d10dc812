//! Discovers the names of peers that are given only by address, as in `PEERS=http://node2:4000`.
//!
//! The node requests the name from each such address. An address that turns out to be this node itself is removed before any decision
//! depends on the number of nodes. With `--rule vote`, the node starts only when all names are known, because a majority requires a fixed
//! set of nodes. With the other rules, an unreachable peer counts as down, and the node starts without its name.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use hyper::StatusCode;

use super::args::{Args, peers_option_name};
use super::cluster_id::NAME_RETRY_INTERVAL;
use super::recovery::check_members;
use crate::command::{Failure, Kind};
use crate::http::replica::ReplicaProtocol;
use crate::http::roster::{NameLookup, Roster};
use crate::net::advertise::ServerAddress;
use crate::net::driver::Handle;
use crate::net::identity::data_dir::DataDir;
use crate::net::identity::known_peers::KnownPeers;
use crate::net::identity::peer_names::PeerNames;
use crate::node_id::NodeId;
use crate::replica::{Command, Replica, Rule};
use crate::tools::node::ProgressLog;

pub(super) struct NameDiscovery {
    pub(super) roster: Arc<Roster<ReplicaProtocol>>,
    pub(super) handle: Handle<Replica>,
    pub(super) place: ServerAddress,
    /// Peer names that the node stored before its last restart.
    pub(super) stored_names: PeerNames,
    pub(super) dir: Arc<Mutex<DataDir>>,
    pub(super) has_begun: bool,
    /// Peer names that the node knows so far, by address.
    pub(super) names_by_addr: BTreeMap<String, NodeId>,
}

impl NameDiscovery {
    /// Requests the names of all unnamed peers. With `--rule vote`, retries until all names are known.
    pub(super) async fn learn(&mut self, args: &Args, own: &str) -> Result<(), Failure> {
        self.request_names(args, true).await?;
        self.use_stored_names().await;
        self.roster.were_asked();
        let mut progress = ProgressLog::default();
        while args.rule == Rule::Vote && !self.roster.unnamed().is_empty() {
            let unnamed: Vec<_> = self.roster.unnamed().into_keys().collect();
            let message = format!("{} waits until the nodes at {} report their names", args.id, unnamed.join(", "));
            progress.report(&message, false);
            tokio::time::sleep(NAME_RETRY_INTERVAL).await;
            self.request_names(args, false).await?;
        }
        self.store_names(args, own)
    }

    /// Deletes the stored IDs of the peers' data directories. A node that runs without `--rule vote` does not keep these IDs up to date. At
    /// a later start with `--rule vote`, a stale ID would make this node reject a peer that has replaced its directory.
    pub(super) fn forget_directories(&self) {
        let dir = self.dir.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = KnownPeers::forget(dir.path()) {
            tracing::warn!(
                "{error}; a later start with --rule vote will reject peers whose data directory was replaced"
            );
        }
    }

    /// Keeps requesting names until all peers have reported theirs.
    pub(super) async fn learn_the_rest(mut self, args: Arc<Args>, own: String) {
        while !self.roster.unnamed().is_empty() {
            tokio::time::sleep(NAME_RETRY_INTERVAL).await;
            if let Err(why) = self.request_names(&args, false).await.and_then(|()| self.store_names(&args, &own)) {
                tracing::warn!("{why}");
                return;
            }
        }
    }

    /// Requests the name of each peer whose name is unknown. A peer may turn out to have this node's ID or an incompatible version. On the
    /// first call (`is_first`), that is an error. Later calls only log the problem, because it may be temporary.
    async fn request_names(&mut self, args: &Args, is_first: bool) -> Result<(), Failure> {
        for (addr, lookup) in self.roster.ask_names(&self.place).await {
            let refuse = |why: String| Failure::new(Kind::Peer, why);
            match lookup {
                NameLookup::Name(name) => self.introduce(&addr, name).await,
                NameLookup::Own => {
                    tracing::info!("{addr} is this node itself, so {} can omit it", peers_option_name());
                    self.forget(args, &addr).await?;
                }
                NameLookup::Again(name) => {
                    tracing::warn!("{addr} is {name}, which {} also names by another address", peers_option_name());
                    self.forget(args, &addr).await?;
                }
                NameLookup::Duplicate => {
                    let id = args.id;
                    let why = format!(
                        "there are two nodes {id}: one answers at {addr}, and the other is this node. Give every node its own \
                         ID, or stop one of the two"
                    );
                    if is_first {
                        return Err(refuse(why));
                    }
                    tracing::debug!("{why}");
                }
                NameLookup::Other { status: StatusCode::UPGRADE_REQUIRED | StatusCode::FORBIDDEN, why } if is_first => {
                    return Err(refuse(format!("{addr} rejects this node: {why}")));
                }
                NameLookup::Other { why, .. } => tracing::debug!("{addr} does not report its name: {why}"),
            }
        }
        Ok(())
    }

    /// Registers a peer's name, first with the state machine and then with the roster. The machine ignores messages from unknown peers.
    async fn introduce(&mut self, addr: &str, name: NodeId) {
        tracing::debug!("{addr} is {name}");
        let _ = self.handle.request(Command::Introduced { peer: name }).await; // fails only if the driver has stopped
        self.roster.name(addr, name);
        self.names_by_addr.insert(addr.to_owned(), name);
    }

    async fn forget(&mut self, args: &Args, addr: &str) -> Result<(), Failure> {
        self.roster.forget(addr);
        let nodes = self.roster.peers().len() + self.roster.unnamed().len();
        let others = nodes - args.named().len();
        args.config(others, 0).validate().map_err(|error| Failure::usage(error.to_string()))?;
        let _ = self.handle.request(Command::NoPeer).await; // fails only if the driver has stopped
        Ok(())
    }

    /// Uses the stored names for the peers that did not respond.
    async fn use_stored_names(&mut self) {
        let unnamed: Vec<_> = self.roster.unnamed().into_keys().collect();
        for addr in unnamed {
            let name = self.stored_names.of(&addr).and_then(|name| name.parse::<NodeId>().ok());
            if let Some(name) = name.filter(|name| !self.roster.peers().contains_key(name)) {
                self.introduce(&addr, name).await;
            }
        }
    }

    /// Stores the discovered names. Once all names are known, also checks and stores the member list.
    fn store_names(&mut self, args: &Args, own: &str) -> Result<(), Failure> {
        let names = self.names_by_addr.iter().map(|(addr, name)| (addr.clone(), name.to_string())).collect();
        if let Err(error) = self.stored_names.set(names) {
            tracing::warn!(
                "{error}; if this node restarts while a peer is down, it cannot learn the name of that peer"
            );
        }
        if !self.roster.unnamed().is_empty() {
            return Ok(());
        }
        let peers = self.roster.peers();
        let mut members: BTreeMap<_, _> = peers.iter().map(|(name, addr)| (name.to_string(), addr.clone())).collect();
        let names = members.keys().cloned().collect();
        members.insert(args.id.to_string(), own.to_owned());
        let mut dir = self.dir.lock().unwrap_or_else(PoisonError::into_inner);
        check_members(&mut dir, &members, args.rule, self.has_begun)?;
        if let Some(known) = self.roster.known_peers() {
            known.set_peer_names(names);
        }
        Ok(())
    }
}
