//! Tracks the members of a Raft cluster, their addresses and the links to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::HeaderMap;
use netbelt_os::lock::Mutex;
use netbelt_protocols::raft::{Configuration, Member, Seat};
use netbelt_wire::node_id::NodeId;
use tokio::sync::watch;

use super::address_book::{AddressBook, Move, logged};
use super::beginning::{self, Beginning, Side};
use super::claims::Claims;
use crate::identity::boot_history::Boot;
use crate::identity::known_peers::{KnownPeers, PeerRejected};
use crate::identity::random_id::{MemberAddr, RandomId};
use crate::net::link::Outbox;
use crate::net::links::Links;
use crate::net::peer_addrs::is_addr;
use crate::net::setting_names::SettingNames;
use crate::peering::hello::{ClientAddrs, hello_in};
use crate::peering::upgrade::{self, Version};

/// How long the members stay connected to a node that is being removed. This leaves time to commit the removal and, if that node is the
/// leader, to transfer the leadership.
const LEAVE_PAUSE: Duration = Duration::from_secs(2);
/// How long a joining node holds a peer's dial. This is half of the peer's timeout.
const JOIN_RESPONSE_WAIT: Duration = Duration::from_secs(1);
/// The name of a node that was started without one. Such a node has usually not chosen its port either.
const UNNAMED: &str = "default";

#[derive(Debug)]
pub(crate) struct Members {
    id: NodeId,
    known_peers: Arc<KnownPeers>,
    links: Links<NodeId>,
    /// This node's own address, as it was last sent to a peer.
    advertised_addr: Mutex<Option<String>>,
    view: watch::Sender<View>,
    /// Locked while this node's request to join is in flight.
    pub(crate) joining: tokio::sync::Mutex<()>,
    /// Why the latest request to join has failed.
    pub(crate) join_failure: watch::Sender<Option<String>>,
    restored_from: Beginning,
    /// True while this empty node joins restored members, and has had no link that could bring it a log.
    is_undecided: AtomicBool,
    /// `None` unless this node has founded its cluster alone.
    pub(crate) claims: Option<Claims>,
    /// Allows one check for a copy at a time for each member.
    pub(super) copy_checks: Mutex<BTreeMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
}

#[derive(Clone, Debug)]
struct View {
    configuration: Configuration,
    addrs: AddressBook,
    /// True until the log reaches the addition of this node. The addresses in earlier configurations may be those of another cluster.
    is_catching_up: bool,
    /// Peers that this node temporarily ignores, to demonstrate a partition.
    partitioned: BTreeSet<NodeId>,
    /// Addresses of recently removed members. They stay connected briefly, so they can learn of the removal and hand over leadership.
    leaving: BTreeMap<NodeId, String>,
    /// The netbelt version of each peer that has reported one.
    versions: BTreeMap<NodeId, Version>,
    client_addrs: BTreeMap<NodeId, ClientAddrs>,
}

impl View {
    fn logged(&self, id: NodeId) -> Option<String> {
        if self.is_catching_up { None } else { logged(&self.configuration, id) }
    }

    /// Returns the members, without the vacant seats.
    fn nodes(&self) -> impl Iterator<Item = (&NodeId, &Member)> {
        self.configuration.members().iter().filter(|(_, member)| Seat::vacant(&member.addr).is_none())
    }
}

impl Members {
    /// Creates the member table of node `id`.
    ///
    /// # Errors
    /// Fails if `configuration` shows that a member was removed, and this removal cannot be saved to disk.
    pub(crate) fn new(
        id: NodeId,
        configuration: Configuration,
        addrs: AddressBook,
        known_peers: Arc<KnownPeers>,
        restored_from: Beginning,
        claims: Option<Claims>,
    ) -> Result<Self, PeerRejected> {
        let view = watch::Sender::new(View {
            configuration: Configuration::default(),
            addrs,
            is_catching_up: configuration.members().is_empty(),
            partitioned: BTreeSet::new(),
            leaving: BTreeMap::new(),
            versions: BTreeMap::new(),
            client_addrs: BTreeMap::new(),
        });
        let members = Self {
            id,
            known_peers,
            links: Links::default(),
            advertised_addr: Mutex::default(),
            view,
            joining: tokio::sync::Mutex::default(),
            join_failure: watch::Sender::default(),
            restored_from,
            is_undecided: AtomicBool::new(false),
            claims,
            copy_checks: Mutex::default(),
        };
        members.set_configuration(configuration)?;
        Ok(members)
    }

    /// Replaces the cluster configuration.
    ///
    /// # Errors
    /// Fails if the removal of a member cannot be saved to disk.
    pub(crate) fn set_configuration(&self, configuration: Configuration) -> Result<(), PeerRejected> {
        let members = configuration.members();
        if !members.is_empty() {
            let voters: BTreeMap<_, _> = members.iter().map(|(id, member)| (id.as_str(), member.voter)).collect();
            self.known_peers.set_members(&voters)?;
        }
        let links = self.links.states();
        self.change_addrs(|view| {
            let is_removed = |id: &NodeId| view.configuration.contains(*id) && !configuration.contains(*id);
            let before = self.addresses(view);
            view.leaving.extend(before.into_iter().filter(|(id, _)| is_removed(id)));
            view.leaving.retain(|id, _| !configuration.contains(*id));
            view.versions.retain(|id, _| !is_removed(id));
            view.client_addrs.retain(|id, _| *id == self.id || !is_removed(id));
            if !view.is_catching_up {
                view.addrs.on_configuration(&view.configuration, &configuration, &links);
            }
            let own = configuration.members().get(&self.id).and_then(|own| MemberAddr::of(&own.addr).incarnation);
            view.is_catching_up &= own != Some(self.known_peers.incarnation());
            view.configuration = configuration;
        });
        Ok(())
    }

    pub(crate) const fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the address and the data directory id of member `id`, according to the cluster configuration.
    pub(super) fn member_addr(&self, id: NodeId) -> Option<MemberAddr> {
        self.view.borrow().configuration.members().get(&id).map(|member| MemberAddr::of(&member.addr))
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.view.borrow().nodes().count() == 1
    }

    fn claims_while_alone(&self) -> Option<&Claims> {
        if self.is_alone() { self.claims.as_ref() } else { None }
    }

    /// Returns the reason why this node must not serve, if another cluster has it as a member.
    pub(crate) fn claim(&self) -> Option<String> {
        self.claims_while_alone()?.reason()
    }

    /// Records and returns a message if this node is alone, and the `headers` of its caller expect another directory at its address.
    pub(crate) fn record_claim(&self, peer: NodeId, headers: &HeaderMap, has_client_ports: bool) -> Option<String> {
        let id = self.id;
        let own = &self.known_peers;
        let claims = self.claims_while_alone()?;
        let hello = hello_in(headers)?;
        let callee = upgrade::callee(headers)?;
        let cluster = hello.cluster?;
        let is_same_directory = hello.knows.map(|known| known.incarnation == own.incarnation());
        if callee != id {
            if id.as_str() != UNNAMED || hello.knows.is_none() {
                return None;
            }
            let SettingNames { listen, peers, .. } = own.names();
            let why = format!(
                "this node serves no clients, because {peer} expects {callee} of cluster {cluster} at its address. Start {callee} here with its \
                 options, choose another port with {listen}, or correct {peers} of {peer}"
            );
            claims.record(peer, &why, claims.is_new() && (own.cluster().is_none() || own.is_lone_copy()));
            return Some(why);
        }
        // A copy from before the cluster grew has the right incarnation, and a late member may never have met the original.
        let is_related = own.cluster() == Some(cluster) || (own.is_lone_copy() && is_same_directory == Some(true));
        let is_old_copy = has_client_ports && is_related && !own.has_had_peer();
        if is_old_copy {
            own.reject_copy();
        } else if is_same_directory != Some(false) {
            return None;
        }
        let why = format!(
            "{id} serves no clients, because {peer} knows it by another data directory, in cluster {cluster}. Keep the data directory \
             of {peer}, and {}",
            own.names().lost_directory()
        );
        claims.record(peer, &why, claims.is_new() || is_old_copy);
        Some(why)
    }

    pub(crate) fn beginning(&self) -> Beginning {
        Beginning(self.restored_from.0.or_else(|| self.known_peers.backup()))
    }

    /// Returns true if the response to a join request can still decide where this node belongs.
    pub(crate) fn may_join(&self) -> bool {
        self.is_empty() || self.is_undecided.load(Ordering::Relaxed)
    }

    /// Adopts the `backup` of the node that this one joins, and its `founders` if they wait for their first election.
    pub(crate) fn adopt(&self, backup: Option<RandomId>, founders: Option<Configuration>) -> Result<(), PeerRejected> {
        let is_news = backup != self.known_peers.backup() || (founders.is_some() && self.is_empty());
        if !is_news || !self.may_join() || self.known_peers.cluster().is_some() {
            return Ok(());
        }
        // Raft learns of the founders only from their leader, so this node can vote but cannot campaign.
        let founders = founders.unwrap_or_default();
        self.known_peers.join_restored(backup, founders.members().keys().map(NodeId::to_string))?;
        self.is_undecided.store(!founders.members().is_empty(), Ordering::Relaxed);
        self.view.send_modify(|view| view.is_catching_up &= founders.members().is_empty());
        self.set_configuration(founders)
    }

    /// Returns the reason if a restore separates this node from `peer`, which has sent `headers`. Call it before each handshake.
    pub(crate) fn check_backup(&self, peer: NodeId, headers: &HeaderMap) -> Option<String> {
        let known = &self.known_peers;
        let hello = hello_in(headers)?;
        let own = Side { id: self.id, beginning: self.beginning(), cluster: known.cluster() };
        let other = Side { id: peer, beginning: Beginning::in_headers(headers), cluster: hello.cluster };
        let conflict =
            beginning::conflict(own, other, known.names()).or_else(|| beginning::conflict(other, own, known.names()));
        if conflict.is_none() && self.is_undecided.load(Ordering::Relaxed) {
            if !known.may_take_name(peer.as_str(), hello.incarnation)
                && let Err(error) = known.replace(peer.as_str())
            {
                return Some(error.to_string());
            }
            self.is_undecided.store(!hello.has_begun, Ordering::Relaxed);
        }
        conflict
    }

    /// Returns the members with their addresses, if this node was restored and needs the vote of `joiner` for its first election.
    pub(crate) fn founders_with(&self, joiner: NodeId) -> Option<BTreeMap<String, String>> {
        let view = self.view.borrow();
        let waits = self.restored_from.0.is_some() && self.known_peers.cluster().is_none();
        let members = view.configuration.members().iter().map(|(id, member)| (id.to_string(), member.addr.clone()));
        (waits && joiner != self.id && view.configuration.contains(joiner)).then(|| members.collect())
    }

    pub(crate) fn known_peers(&self) -> &KnownPeers {
        &self.known_peers
    }

    pub(crate) const fn links(&self) -> &Links<NodeId> {
        &self.links
    }

    /// Disconnects this node from `peers` in both directions, and reconnects it to all other peers.
    pub(crate) fn cut(&self, peers: BTreeSet<NodeId>) {
        self.view.send_modify(|view| view.partitioned = peers);
    }

    /// Returns true if `POST /cut` has disconnected this node from `id`.
    pub(super) fn is_cut(&self, id: NodeId) -> bool {
        self.view.borrow().partitioned.contains(&id)
    }

    /// Waits until `POST /cut` disconnects this node from `id`.
    pub(super) async fn wait_until_cut(&self, id: NodeId) {
        let _ = self.view.subscribe().wait_for(|view| view.partitioned.contains(&id)).await; // cannot fail: `self` owns the sender
    }

    /// Stores the addresses after `change`.
    fn change_addrs(&self, change: impl FnOnce(&mut View)) {
        self.view.send_modify(change);
        let stored = self.view.borrow().addrs.stored();
        self.known_peers.set_addrs(stored);
    }

    /// Records the address that an accepted peer has advertised.
    pub(super) fn record_addr(&self, from: NodeId, addr: &str, start: Boot) {
        if is_addr(addr) {
            self.change_addrs(|view| view.addrs.of(from).on_report(addr, start));
        }
    }

    /// Records that the accepted peer `from` has dialled `addr`.
    pub(crate) fn record_call(&self, from: NodeId, addr: &str, listening: &str) {
        let start = self.known_peers.hello(from.as_str(), None).starts.latest();
        self.change_addrs(|view| {
            view.addrs.on_dialled(from, addr);
            if addr == self.own_addr(listening) {
                view.addrs.of(self.id).on_report(addr, start);
            }
        });
    }

    pub(crate) fn replaced_addrs(&self) -> BTreeMap<String, Vec<String>> {
        self.view.borrow().addrs.replaced_by_move()
    }

    /// Adopts the result of [`Self::replaced_addrs`] from the node that this one joins.
    pub(crate) fn avoid_addrs(&self, replaced: BTreeMap<String, Vec<String>>) {
        let named = replaced.into_iter().filter_map(|(name, addrs)| Some((name.parse().ok()?, addrs)));
        self.change_addrs(|view| {
            for (id, addrs) in named {
                view.addrs.of(id).avoid(addrs);
            }
        });
    }

    pub(super) fn record_reached(&self, id: NodeId, addr: &str, start: Boot) {
        self.change_addrs(|view| view.addrs.of(id).on_reached(addr, start));
    }

    /// Moves the link to `addr`, at which `id` has proved its identity.
    pub(super) fn record_found(&self, id: NodeId, addr: String) {
        self.view.send_modify(|view| view.addrs.of(id).on_found(addr));
    }

    pub(super) fn ordered_addrs(&self, id: NodeId) -> Vec<String> {
        let view = self.view.borrow();
        view.addrs.ordered(id, view.logged(id).as_deref())
    }

    pub(super) fn preferred_addr(&self, id: NodeId) -> Option<String> {
        self.view.borrow().addrs.read(id, |addrs| addrs.preferred().map(str::to_owned))
    }

    pub(super) fn addrs_of_start(&self, id: NodeId, start: Boot) -> Vec<String> {
        let view = self.view.borrow();
        let logged = view.logged(id);
        view.addrs.read(id, |addrs| addrs.of_start(start, logged.as_deref()).into_iter().map(str::to_owned).collect())
    }

    pub(super) async fn wait_until_reached(&self, id: NodeId, start: Boot) {
        let is_reached = |view: &View| view.addrs.read(id, |addrs| addrs.reached() == Some(start));
        let _ = self.view.subscribe().wait_for(is_reached).await; // cannot fail: `self` owns the sender
    }

    pub(super) fn moves(&self) -> Vec<Move> {
        let links = self.links.states();
        let view = self.view.borrow();
        view.addrs.moves(self.id, &view.configuration, &links)
    }

    /// Records this node's own address, as it was sent to a peer.
    pub(crate) fn reached_at(&self, addr: String) {
        *self.advertised_addr.lock() = Some(addr);
    }

    /// Returns the address that this node last advertised to a peer. If there is none, returns `own_addr`, the listening address.
    pub(crate) fn own_addr(&self, own_addr: &str) -> String {
        let reached = self.advertised_addr.lock();
        reached.clone().unwrap_or_else(|| own_addr.to_owned())
    }

    /// Records the netbelt version of peer `id`.
    pub(super) fn record_version(&self, id: NodeId, version: Option<Version>) {
        self.view.send_if_modified(|view| {
            match version {
                Some(version) => _ = view.versions.insert(id, version),
                None => _ = view.versions.remove(&id),
            }
            false // no task waits for this change
        });
    }

    pub(crate) fn versions(&self) -> BTreeMap<NodeId, Version> {
        self.view.borrow().versions.clone()
    }

    pub(crate) fn record_client_addrs(&self, id: NodeId, addrs: ClientAddrs) {
        self.view.send_if_modified(|view| {
            view.client_addrs.insert(id, addrs);
            false // no task waits for this change
        });
    }

    pub(crate) fn client_addrs(&self, id: NodeId) -> ClientAddrs {
        self.view.borrow().client_addrs.get(&id).cloned().unwrap_or_default()
    }

    /// Returns `None` if `id` serves its clients at its peer port, and no URL if they are unknown.
    pub(crate) fn client_urls(&self, id: NodeId, has_client_ports: bool) -> Option<Vec<String>> {
        let stated = self.view.borrow().client_addrs.get(&id).map(|addrs| addrs.urls.clone());
        match stated {
            Some(urls) => Some(urls).filter(|urls| !urls.is_empty()),
            None => has_client_ports.then(|| self.known_peers.client_urls(id.as_str())),
        }
    }

    /// Maintains a link to every member whose address is known. Never returns.
    pub(crate) async fn follow<F>(&self, keep_up: impl Fn(NodeId, String, Arc<Outbox>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut views = self.view.subscribe();
        loop {
            let wanted = self.addresses(&views.borrow_and_update());
            self.links.set(&wanted, &keep_up);
            let leaving = views.borrow().leaving.clone();
            let changed = views.changed();
            if leaving.is_empty() {
                let _ = changed.await; // cannot fail: `self` owns the sender
            } else if tokio::time::timeout(LEAVE_PAUSE, changed).await.is_err() {
                self.view.send_modify(|view| view.leaving.retain(|id, _| !leaving.contains_key(id)));
            }
        }
    }

    /// Waits until node `id` is removed from the cluster, and then for `LEAVE_PAUSE`. If `id` is not a member yet, it must join first.
    pub(super) async fn wait_until_removed(&self, id: NodeId) {
        let mut views = self.view.subscribe();
        for expected in [true, false] {
            let is_present = |view: &View| view.configuration.contains(id) || view.leaving.contains_key(&id);
            let _ = views.wait_for(|view| is_present(view) == expected).await; // cannot fail: `self` owns the sender
        }
    }

    /// The leader's dial can overtake the response that names the cluster. Rejecting it would cost two round trips.
    pub(crate) async fn wait_for_join_response(&self) {
        drop(tokio::time::timeout(JOIN_RESPONSE_WAIT, self.joining.lock()).await);
    }

    /// Returns true if the configuration has no members, as on a node that has not joined a cluster yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.view.borrow().configuration.members().is_empty()
    }

    fn addresses(&self, view: &View) -> BTreeMap<NodeId, String> {
        let link = |id: NodeId| {
            let logged = view.logged(id);
            Some((id, view.addrs.read(id, |addrs| addrs.for_link(logged.as_deref()).map(str::to_owned))?))
        };
        let mut addrs = view.leaving.clone();
        addrs.extend(view.nodes().map(|(id, _)| *id).chain(view.addrs.callers()).filter_map(link));
        addrs.retain(|id, _| *id != self.id && !view.partitioned.contains(id));
        addrs
    }
}
