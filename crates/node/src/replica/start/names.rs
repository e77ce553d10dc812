//! Starts the machine once the node knows its peers, and discovers the names of those that are given only by address.
//!
//! The node requests the name from each such address. An address that turns out to be this node itself is removed before any decision
//! depends on the number of nodes. With votes, the node starts only when all names are known, because a majority requires a fixed
//! set of nodes. With the other rules, an unreachable peer counts as down, and the node starts without its name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hyper::StatusCode;
use netbelt_os::lock::Mutex;
use netbelt_protocols::replica::change::Past;
use netbelt_protocols::replica::{self, Command, Replica, Rule};
use netbelt_wire::defaults::CONNECT_TIMEOUT;
use netbelt_wire::node_id::NodeId;

use super::change::{self, Agreement, Change, Statement};
use super::cluster_id::NAME_RETRY_INTERVAL;
use super::config::Config;
use crate::identity::data_dir::DataDir;
use crate::identity::known_peers::KnownPeers;
use crate::identity::peer_names::PeerNames;
use crate::net::advertise::ServerAddress;
use crate::net::driver::Handle;
use crate::net::setting_names::SettingNames;
use crate::peering::roster::{NameLookup, Roster};
use crate::replica::api::{Api, ReplicaProtocol, majority_warning, rule_warning};
use crate::runtime::error::Error;
use crate::runtime::site::Tasks;
use crate::runtime::storage::set_members;
use crate::runtime::waiting::{ProgressLog, wait_until_admitted};

pub(super) struct NameDiscovery {
    pub(super) config: Config,
    /// The address at which clients reach this node.
    pub(super) own: String,
    pub(super) names: SettingNames,
    pub(super) roster: Arc<Roster<ReplicaProtocol>>,
    pub(super) handle: Handle<Replica>,
    pub(super) api: Api,
    pub(super) place: ServerAddress,
    /// Peer names that the node stored before its last restart.
    pub(super) stored_names: PeerNames,
    pub(super) dir: Arc<Mutex<DataDir>>,
    /// With votes, the past of a node that has data.
    pub(super) past: Option<Past>,
    /// The change that an earlier start has begun.
    pub(super) change: Option<Change>,
    pub(super) assumes_no_data: bool,
    /// Peer names that the node knows so far, by address.
    pub(super) names_by_addr: BTreeMap<String, NodeId>,
}

impl NameDiscovery {
    /// Discovers the names, starts the machine, and then discovers the remaining names.
    pub(super) async fn run(mut self, tasks: Tasks) {
        match self.start(&tasks).await {
            Ok(()) => self.learn_the_rest().await,
            Err(error) => tasks.fail(error),
        }
    }

    async fn start(&mut self, tasks: &Tasks) -> Result<(), Error> {
        self.learn().await?;
        let config = self.machine_config();
        if config.rule == Rule::Vote {
            self.pass_change(config.is_lossless()).await?;
            tasks.spawn(self.restate_past(config.is_lossless()));
            self.store_names()?;
        } else {
            self.state_past(None);
        }
        self.roster.were_asked();
        tracing::info!("{}", config.guarantee());
        if let Some(warning) = rule_warning(&config).map(str::to_owned).or_else(|| majority_warning(&config)) {
            tracing::warn!("{warning}");
        }
        tasks.spawn(Arc::clone(&self.roster).follow(self.place.clone()));
        wait_until_admitted(&self.roster, CONNECT_TIMEOUT).await?;
        if config.rule != Rule::Vote {
            self.store_names()?; // a start that the peers reject must not replace the stored members
            self.forget_directories();
        }
        if let Some(known) = self.roster.known_peers() {
            match known.set_lossless(config.is_lossless()) {
                Err(error) if config.is_lossless() => tracing::warn!("{error}"), // the next start then waits for all nodes
                result => result?,
            }
        }
        if self.roster.known_peers().is_some_and(KnownPeers::was_wiped) {
            let _ = self.handle.configure(Replica::distrust_memory).await; // whatever the operator has assumed
        }
        self.roster.start();
        let _ = self.handle.start().await; // fails only if the driver has stopped
        Ok(())
    }

    /// States this node's past to its peers. If its nodes or its rule have changed, or its mode has become lossless, also waits for
    /// theirs, and makes the machine rejoin.
    async fn pass_change(&mut self, is_lossless: bool) -> Result<(), Error> {
        let (Some(known), Some(mut stored)) = (self.roster.known_peers(), self.past.take()) else {
            self.state_past(None);
            return Ok(());
        };
        let members = self.members();
        let path = self.dir.lock().path().to_owned();
        let nodes: BTreeSet<_> = members.keys().cloned().collect();
        // A peer that had never answered is stored by its address, and so is this node if its list includes it.
        for addr in self.config.unnamed.iter().filter(|addr| !nodes.contains(*addr)) {
            if stored.nodes.remove(addr) {
                stored.nodes.extend(self.names_by_addr.get(addr).map(ToString::to_string));
            }
        }
        // An acknowledged write may then be on one disk only. An incomplete node rejoins, and so waits for all nodes, anyway.
        let leaves_lossy_mode = is_lossless && !stored.was_lossless && stored.is_complete && nodes.len() > 1;
        let is_same = stored.has_voted && stored.nodes == nodes && !leaves_lossy_mode;
        let (past, has_passed) = match self.change.take() {
            Some(change) if is_same || !change.is_stored => (change.past, change.is_stored),
            Some(_) | None => (stored, is_same),
        };
        self.state_past(Some(past.clone()));
        if !has_passed {
            let me = (self.config.machine.id.as_str(), path.as_path());
            let Agreement { directories, outranking } =
                change::agree(&self.roster, &self.place, me, &past, self.config.accept_loss).await?;
            self.roster.set_wait(None);
            Change::write(&path, &past, false)?;
            if !self.api.rejoin(outranking).await {
                return Err(Error::Halted { reason: "the disk has not stored the change of the nodes".to_owned() });
            }
            known.set_directories(&directories)?;
            set_members(&mut self.dir.lock(), &members, false, 0)?;
            Change::write(&path, &past, true)?;
        }
        Ok(())
    }

    /// States the current nodes as this node's past, once it has the newest log.
    fn restate_past(&self, is_lossless: bool) -> impl Future<Output = Option<()>> + use<> {
        let roster = Arc::clone(&self.roster);
        let handle = self.handle.clone();
        let nodes: BTreeSet<_> = self.members().into_keys().collect();
        async move {
            let past =
                move |machine: &Replica| machine.promise().to.map(|_| machine.past(nodes.clone(), true, is_lossless));
            let past = handle.until(past).await.ok()?;
            let known = roster.known_peers()?;
            roster.state_past(Some(&Statement {
                incarnation: known.incarnation(),
                past: Some(past),
                assumes_no_data: false,
            }));
            Some(())
        }
    }

    fn state_past(&self, past: Option<Past>) {
        let incarnation = self.dir.lock().incarnation();
        self.roster.state_past(Some(&Statement { incarnation, past, assumes_no_data: self.assumes_no_data }));
    }

    /// Returns the address of each node whose name is known.
    fn members(&self) -> BTreeMap<String, String> {
        let peers = self.roster.peers().into_iter().map(|(name, addr)| (name.to_string(), addr));
        peers.chain([(self.config.machine.id.to_string(), self.own.clone())]).collect()
    }

    fn machine_config(&self) -> replica::Config {
        self.config.with_unnamed(self.roster.peers().len() + self.roster.unnamed().len() - self.config.named.len())
    }

    /// Requests the names of all unnamed peers. With votes, retries until all names are known.
    async fn learn(&mut self) -> Result<(), Error> {
        self.request_names(true).await?;
        self.use_stored_names().await;
        let mut progress = ProgressLog::default();
        while self.config.machine.rule == Rule::Vote && !self.roster.unnamed().is_empty() {
            let unnamed: Vec<_> = self.roster.unnamed().into_keys().collect();
            let message = format!(
                "{} waits until the nodes at {} report their names",
                self.config.machine.id,
                unnamed.join(", ")
            );
            progress.report(&message, false);
            tokio::time::sleep(NAME_RETRY_INTERVAL).await;
            self.request_names(false).await?;
        }
        Ok(())
    }

    /// Deletes the stored IDs of the peers' data directories. A node that runs without votes does not keep these IDs up to date. At
    /// a later start with votes, a stale ID would make this node reject a peer that has replaced its directory.
    fn forget_directories(&self) {
        let dir = self.dir.lock();
        Change::remove(dir.path());
        if let Err(error) = KnownPeers::forget(dir.path()) {
            tracing::warn!(
                "{error}; a later start with {} will reject peers whose data directory was replaced",
                self.names.vote
            );
        }
    }

    /// Keeps requesting names until all peers have reported theirs.
    async fn learn_the_rest(mut self) {
        while !self.roster.unnamed().is_empty() {
            tokio::time::sleep(NAME_RETRY_INTERVAL).await;
            if let Err(why) = self.request_names(false).await.and_then(|()| self.store_names()) {
                tracing::warn!("{why}");
                return;
            }
        }
    }

    /// Requests the name of each peer whose name is unknown. A peer may turn out to have this node's ID or an incompatible version. On the
    /// first call (`is_first`), that is an error. Later calls only log the problem, because it may be temporary.
    async fn request_names(&mut self, is_first: bool) -> Result<(), Error> {
        for (addr, lookup) in self.roster.ask_names(&self.place).await {
            let refuse = |reason| Error::Refused { reason };
            match lookup {
                NameLookup::Name(name) => self.introduce(&addr, name).await,
                NameLookup::Own => {
                    tracing::info!("{addr} is this node itself, so {} can omit it", self.names.peers);
                    self.forget(&addr).await?;
                }
                NameLookup::Again(name) => {
                    tracing::warn!("{addr} is {name}, which {} also names by another address", self.names.peers);
                    self.forget(&addr).await?;
                }
                NameLookup::Duplicate => {
                    let id = self.config.machine.id;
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

    async fn forget(&mut self, addr: &str) -> Result<(), Error> {
        self.roster.forget(addr);
        self.machine_config().validate().map_err(Error::config)?;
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

    /// Stores the discovered names. Once all names are known, also stores the member list.
    fn store_names(&mut self) -> Result<(), Error> {
        let names = self.names_by_addr.iter().map(|(addr, name)| (addr.clone(), name.to_string())).collect();
        if let Err(error) = self.stored_names.set(names) {
            tracing::warn!(
                "{error}; if this node restarts while a peer is down, it cannot learn the name of that peer"
            );
        }
        if !self.roster.unnamed().is_empty() {
            return Ok(());
        }
        let members = self.members();
        let names = self.roster.peers().keys().map(ToString::to_string).collect();
        let mut dir = self.dir.lock();
        let has_votes = self.config.machine.rule == Rule::Vote;
        match set_members(&mut dir, &members, false, 0) {
            Err(error) if !has_votes => tracing::warn!("{error}"), // only votes depend on the stored members
            result => result?,
        }
        if let Some(known) = self.roster.known_peers() {
            known.set_peer_names(names);
        }
        Ok(())
    }
}
