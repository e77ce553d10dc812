//! A fixed list of peers, which every node gets from its command line. When two nodes connect, they exchange these HTTP headers:
//!
//! ```text
//! netbelt-settings: nodes=1,2,3; rule=highest; timeout=1500ms   settings that must be the same on every node
//! netbelt-boot: 5e..                                            a random id for each boot
//! netbelt-belongs-to: 5e..; empty                               the cluster id, if the data directory stores one
//! ```
//!
//! Nodes with a data directory also send the headers of `handshake`. A node rejects an incoming peer whose settings differ, and lists the
//! differences. It also rejects the peer if another process with the same name responds at the peer's configured address. A node that gets
//! one of these rejections during start-up does [not start](Roster::may_start). A running node logs a warning instead.
//!
//! The command line may give a peer's address without its name. The roster then [queries](Roster::ask_names) the name. If the response has
//! this node's own name, `netbelt-boot` shows whether the address leads to this process or to another one. If peers are given by address
//! only, the settings that must match include the number of nodes. They also include all node names, once both sides know them.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_os::lock::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

mod histories;
mod one_way;
mod protocol;
mod reports;
mod settings;

use netbelt_client::tls::Keyring;
use netbelt_wire::node_id::NodeId;

pub(crate) use self::histories::Heard;
pub use self::protocol::RosterProtocol;
pub use self::reports::{NameLookup, PeerReport};
use self::settings::NAMES;
pub(crate) use self::settings::{ADDRESSES, MAY_DIFFER, SettingsListener};
pub use self::settings::{CHANGES, MAJORITY, Settings};
use super::dial_outcome::{DUPLICATE, DialOutcome, UNKNOWN_NODE, rejection_in};
use super::handshake::{self, Handshake};
use super::hello::hello_in;
use super::peers::{self, Call, Verdict};
use super::upgrade::{self, Admission, DialError, OTHER_SETTINGS, PeerProtocol, Revoked, Version};
use crate::identity::cluster::{Cluster, ClusterInfo};
use crate::identity::known_peers::{Hello, KnownPeers};
use crate::identity::random_id::{MemberAddr, RandomId};
use crate::limits::quota::Quota;
use crate::net::advertise::ServerAddress;
use crate::net::header::parse_header;
use crate::net::lane::LaneKind;
use crate::net::link::{Connection, Outbox};
use crate::net::links::Links;
use crate::net::peer_addrs::PeerAddrs;
use crate::reply::{Reply, error, json};

/// How long a node waits before it fails, if peers report that its name is in use. After a restart, the peers may still see the connection
/// of the node's old process. The value is the peers' connection timeout (`PEER_STALL`) plus time to reconnect.
const DUPLICATE_TIMEOUT: Duration = Duration::from_secs(3);
const SETTINGS: HeaderName = HeaderName::from_static("netbelt-settings");
const BOOT: HeaderName = HeaderName::from_static("netbelt-boot");
const CLUSTER: HeaderName = HeaderName::from_static("netbelt-belongs-to");

/// The peers of a node, and the links to them.
#[derive(Debug)]
pub struct Roster<S: RosterProtocol> {
    id: NodeId,
    settings: Settings,
    settings_listener: Option<Arc<dyn SettingsListener>>,
    boot: RandomId,
    /// Identities of the known peers. `None` if this node has no data directory.
    known: Option<Arc<KnownPeers>>,
    /// This node's cluster id. `None` if the protocol does not compare cluster ids.
    cluster: Option<Arc<Cluster>>,
    links: Links<S::Peer>,
    /// True if the settings that must match on all peers include the number of nodes and their names.
    has_node_settings: bool,
    view: watch::Sender<View>,
    state: Mutex<BTreeMap<NodeId, PeerState>>,
    keyring: Option<Arc<Keyring>>,
    /// Turns the encoded message of an unreachable peer into a ping.
    as_ping: fn(Bytes) -> Option<Bytes>,
    /// The code of the machine's latest ping.
    own_ping: AtomicU64,
    pub(crate) quota: Option<Arc<Quota>>,
    /// What this node answers about its past, if its protocol has one.
    past: Mutex<Option<HeaderValue>>,
    /// Why this node waits for the pasts of its peers.
    wait: Mutex<Option<String>>,
    protocol: PhantomData<S>,
}

/// The state of the peer list that other tasks watch for changes.
#[derive(Clone, Debug)]
struct View {
    /// Addresses of the peers whose names are known.
    peers: BTreeMap<NodeId, String>,
    /// Addresses of the peers whose names are unknown, each with the error of the last attempt to query the name.
    unnamed: BTreeMap<String, Option<String>>,
    /// Whether each peer that is known only by its address has been asked for its name at least once.
    is_name_query_done: bool,
    addrs: PeerAddrs<NodeId>,
    /// The random id that each peer sent when this node last dialled it. The id changes when the peer restarts.
    dialled_boots: BTreeMap<NodeId, RandomId>,
    /// Outcome of the latest dial to each peer.
    outcomes: BTreeMap<NodeId, DialOutcome>,
    has_started: bool,
}

impl View {
    fn rejection_message(&self, peer: NodeId, why: &str) -> String {
        let addr = self.peers.get(&peer).map_or("an unknown place", String::as_str);
        format!("{peer} at {addr} refuses this node: {why}")
    }
}

#[derive(Clone, Debug, Default)]
struct PeerState {
    /// The random id that the peer sent when it last connected to this node. The id changes when the peer restarts.
    incoming_boot: Option<RandomId>,
    /// The settings that it sent then.
    settings: String,
    /// The reason why the peer rejects this node, if it does.
    remote_rejection: Option<String>,
    /// The reason why this node rejects the peer, if it does.
    local_rejection: Option<String>,
}

impl<S: RosterProtocol> Roster<S> {
    /// Creates the peer list of node `id` from `addrs`. `boot` is a random id for this start of the node. `known` is `None` if the node has
    /// no data directory.
    pub fn new(
        id: NodeId,
        settings: Settings,
        boot: RandomId,
        addrs: BTreeMap<NodeId, String>,
        known: Option<Arc<KnownPeers>>,
        links: Links<S::Peer>,
    ) -> Self {
        let state = Mutex::new(addrs.keys().map(|peer| (*peer, PeerState::default())).collect());
        let view = watch::Sender::new(View {
            peers: addrs,
            unnamed: BTreeMap::new(),
            is_name_query_done: true,
            addrs: PeerAddrs::given(BTreeMap::new()),
            dialled_boots: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            has_started: false,
        });
        Self {
            id,
            settings,
            settings_listener: None,
            boot,
            known,
            cluster: None,
            links,
            has_node_settings: false,
            view,
            state,
            keyring: None,
            as_ping: |_| None,
            own_ping: AtomicU64::new(0),
            quota: None,
            past: Mutex::default(),
            wait: Mutex::default(),
            protocol: PhantomData,
        }
    }

    pub(crate) fn with_keyring(self, keyring: Option<Arc<Keyring>>) -> Self {
        Self { keyring, ..self }
    }

    pub(crate) fn with_settings_listener(self, listener: Arc<dyn SettingsListener>) -> Self {
        Self { settings_listener: Some(listener), ..self }
    }

    pub(crate) fn key_warning(&self) -> Option<String> {
        self.keyring.as_ref()?.warning()
    }

    /// Adds the addresses of peers whose names are unknown. This node then rejects all connections until [`Roster::were_asked`] is called.
    #[must_use]
    pub fn and_unnamed(self, unnamed: impl IntoIterator<Item = String>) -> Self {
        self.view.send_modify(|view| {
            view.unnamed = unnamed.into_iter().map(|addr| (addr, None)).collect();
            view.is_name_query_done = false;
        });
        Self { has_node_settings: true, ..self }
    }

    /// Accepts only peers that belong to `cluster`.
    #[must_use]
    pub fn of(self, cluster: Arc<Cluster>) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    /// Queries the cluster id of `peer`. `own_addr` is this node's address.
    pub async fn cluster_of(&self, peer: NodeId, own_addr: &ServerAddress) -> Option<ClusterInfo> {
        self.query_cluster(peer, own_addr).await.flatten()
    }

    /// Like [`Roster::cluster_of`], but returns `Some(None)` if the peer responds and has no id.
    pub(crate) async fn query_cluster(&self, peer: NodeId, own_addr: &ServerAddress) -> Option<Option<ClusterInfo>> {
        let addr = self.peers().remove(&peer)?;
        if self.view.borrow().addrs.is_cut(peer) {
            return None;
        }
        let from = (self.id, own_addr, self.keyring.as_deref());
        let (_, headers) = upgrade::query_name(&addr, S::PROTOCOL, from).await.ok()?;
        Some(parse_header(&headers, &CLUSTER))
    }

    /// Asks each peer that is known only by its address for its name. `own_addr` is this node's address. The caller must first report each
    /// result to the protocol state machine. Only then may the caller record the result with [`Roster::name`] or [`Roster::forget`].
    pub async fn ask_names(&self, own_addr: &ServerAddress) -> Vec<(String, NameLookup)> {
        let mut queries = JoinSet::new();
        for addr in self.unnamed().into_keys() {
            let id = self.id;
            let own_addr = own_addr.clone();
            let keys = self.keyring.clone();
            queries.spawn(async move {
                (upgrade::query_name(&addr, S::PROTOCOL, (id, &own_addr, keys.as_deref())).await, addr)
            });
        }
        let mut names: BTreeSet<_> = self.view.borrow().peers.keys().copied().collect();
        let mut lookups = Vec::new();
        let mut answers = queries.join_all().await;
        answers.sort_by(|(_, a), (_, b)| a.cmp(b));
        for (answer, addr) in answers {
            let lookup = match answer {
                Ok((name, headers)) if name == self.id && parse_header(&headers, &BOOT) == Some(self.boot) => {
                    NameLookup::Own
                }
                Ok((name, _)) if name == self.id => NameLookup::Duplicate,
                Ok((name, _)) if !names.insert(name) => NameLookup::Again(name),
                Ok((name, _)) => NameLookup::Name(name),
                Err(error) => {
                    self.record_query_error(&addr, error.to_string());
                    match error {
                        DialError::Refused { status, reason, .. } => NameLookup::Other { status, why: reason },
                        DialError::Connect { .. } | DialError::Http { .. } | DialError::TimedOut { .. } => continue,
                    }
                }
            };
            lookups.push((addr, lookup));
        }
        lookups
    }

    /// Records that this node has asked all unnamed peers for their names. From then on, the number of nodes is known.
    pub fn were_asked(&self) {
        self.view.send_modify(|view| view.is_name_query_done = true);
    }

    /// Records that the peer at `addr` is called `name`.
    pub fn name(&self, addr: &str, name: NodeId) {
        self.state().entry(name).or_default();
        self.view.send_modify(|view| {
            view.unnamed.remove(addr);
            view.peers.insert(name, addr.to_owned());
        });
    }

    /// Removes the unnamed peer at `addr`. Call this if `addr` turns out to belong to this node or to an already known peer.
    pub fn forget(&self, addr: &str) {
        self.view.send_modify(|view| drop(view.unnamed.remove(addr)));
    }

    /// Returns the addresses of the peers whose names are unknown, each with the error of the last attempt to query the name.
    pub fn unnamed(&self) -> BTreeMap<String, Option<String>> {
        self.view.borrow().unnamed.clone()
    }

    /// Returns the addresses of the peers whose names are known.
    pub fn peers(&self) -> BTreeMap<NodeId, String> {
        self.view.borrow().peers.clone()
    }

    fn record_query_error(&self, addr: &str, why: String) {
        self.view.send_if_modified(|view| {
            if let Some(last_error) = view.unnamed.get_mut(addr) {
                *last_error = Some(why);
            }
            false // no task waits for this change
        });
    }

    /// Returns the identities of the known peers, or `None` if this node has no data directory.
    pub fn known_peers(&self) -> Option<&KnownPeers> {
        self.known.as_deref()
    }

    /// Maintains a link to every peer and never returns. `own_addr` is this node's address.
    pub async fn follow(self: Arc<Self>, own_addr: ServerAddress) {
        let mut views = self.view.subscribe();
        loop {
            let to_dial = {
                let view = views.borrow_and_update();
                view.addrs.to_dial(view.peers.clone())
            };
            let names: BTreeMap<_, _> = to_dial.keys().map(|name| (S::peer(*name), *name)).collect();
            let wanted = to_dial.into_iter().map(|(name, addr)| (S::peer(name), addr)).collect();
            self.links.set(&wanted, |peer, addr: String, outbox: Arc<Outbox>| {
                let roster = Arc::clone(&self);
                let own_addr = own_addr.clone();
                let to = names[&peer];
                async move {
                    let name = format!("{to} at {addr}");
                    let dial = |lane| dial(&addr, &roster, &own_addr, to, lane);
                    peers::keep_up(&*roster, to, &name, &outbox, dial).await;
                }
            });
            let _ = views.changed().await; // cannot fail: `self` owns the sender
        }
    }

    /// Waits until every peer has been dialled once, or until `timeout` expires.
    ///
    /// # Errors
    /// Returns the reason why this node must not start: a peer has other settings, or knows another node with this name.
    pub async fn may_start(&self, timeout: Duration) -> Result<(), String> {
        let mut views = self.view.subscribe();
        let start = Instant::now();
        let mut deadline = Instant::now() + timeout;
        loop {
            let view = views.borrow_and_update().clone();
            let outcomes = &view.outcomes;
            let mut duplicate = None;
            for (peer, outcome) in outcomes {
                match outcome {
                    DialOutcome::NoConflict => {}
                    DialOutcome::Misconfigured(why) => return Err(view.rejection_message(*peer, why)),
                    DialOutcome::Duplicate(why) => duplicate = Some(view.rejection_message(*peer, why)),
                }
            }
            match duplicate {
                // A peer reports that this node's name is in use. Wait, because the cause may be a connection from before a restart.
                Some(why) if start.elapsed() >= DUPLICATE_TIMEOUT => return Err(why),
                Some(_) => deadline = deadline.max(start + DUPLICATE_TIMEOUT),
                None if view.peers.keys().all(|peer| outcomes.contains_key(peer)) => break,
                None => {}
            }
            if tokio::time::timeout_at(deadline, views.changed()).await.is_err() && duplicate.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Waits until peers have reported for `DUPLICATE_TIMEOUT` that another node uses this node's name, and returns one peer's message. The
    /// delay lets connections from before a restart close. Unreachable peers are ignored.
    pub async fn until_duplicate(&self) -> String {
        let mut views = self.view.subscribe();
        let duplicate_message = |view: &View| {
            view.outcomes.iter().find_map(|(peer, outcome)| Some(view.rejection_message(*peer, outcome.duplicate()?)))
        };
        loop {
            let _ = views.wait_for(|view| duplicate_message(view).is_some()).await; // cannot fail: `self` owns the sender
            let resolved =
                tokio::time::timeout(DUPLICATE_TIMEOUT, views.wait_for(|view| duplicate_message(view).is_none()));
            if resolved.await.is_err()
                && let Some(why) = duplicate_message(&self.view.borrow())
            {
                return why;
            }
        }
    }

    /// Starts accepting peer connections. Until this call, all peers are rejected.
    pub fn start(&self) {
        self.view.send_modify(|view| view.has_started = true);
    }

    /// Disconnects this node from `peers` in both directions, and reconnects it to all other peers.
    pub fn cut(&self, peers: BTreeSet<NodeId>) {
        self.view.send_modify(|view| view.addrs.cut(peers));
    }

    /// Returns the state of each peer whose name is known.
    pub fn reports(&self) -> BTreeMap<NodeId, PeerReport> {
        let links = self.links.states();
        let known = self.known.as_ref().map_or_default(|known| (known.refusals(), known.turned_away()));
        let state = self.state();
        let report = |(name, addr): (&NodeId, &String)| {
            let link = links.get(&S::peer(*name));
            let is_connected = link.is_some_and(|link| link.is_up);
            let PeerState { remote_rejection, local_rejection, .. } = state.get(name).cloned().unwrap_or_default();
            let remote_rejection = remote_rejection.or_else(|| known.0.get(name.as_str()).cloned());
            let local_rejection = local_rejection.or_else(|| known.1.get(name.as_str()).cloned());
            let trouble = match (remote_rejection, local_rejection) {
                (Some(why), _) => Some(format!("{name} at {addr} refuses this node: {why}")),
                (None, Some(why)) if !is_connected => Some(format!("{name} is refused: {why}")),
                (None, _) if !is_connected => Some(format!("{name} at {addr} is not connected")),
                (None, _) => None,
            };
            let dropped = link.map_or(0, |link| link.dropped);
            (*name, PeerReport { addr: addr.clone(), is_connected, dropped, trouble })
        };
        self.peers().iter().map(report).collect()
    }

    /// Returns a warning for each peer that has another value of the setting `name`. A node without that setting does not count.
    pub(crate) fn warnings_of_setting(&self, name: &str) -> Vec<String> {
        let Some((_, own)) = self.settings.0.iter().find(|(key, _)| *key == name) else { return Vec::new() };
        let warning = |(peer, state): (&NodeId, &PeerState)| {
            let theirs = *settings::parse(&state.settings).get(name)?;
            (theirs != own)
                .then(|| format!("node {peer} has the {name} {}, but this node has {own}", theirs.escape_debug()))
        };
        self.state().iter().filter_map(warning).collect()
    }

    /// Returns the reason why this node cannot join the cluster yet, such as a rejection by a peer.
    pub fn refusal(&self) -> Option<String> {
        let of_known = self.wait().or_else(|| self.known.as_ref()?.refusal());
        let refused = |(name, peer): (&NodeId, &PeerState)| {
            Some(format!("refused by {name}: {}", peer.remote_rejection.as_ref()?))
        };
        of_known.or_else(|| self.state().iter().find_map(refused))
    }

    /// Writes this node's settings, the random id of this process and the cluster id into `headers`.
    fn introduce(&self, headers: &mut HeaderMap) {
        let value = |text: String| HeaderValue::try_from(text).expect("names and numbers are a header's value");
        headers.insert(SETTINGS, value(self.settings().to_string()));
        headers.insert(BOOT, value(self.boot.to_string()));
        if let Some(word) = self.cluster.as_ref().and_then(|cluster| cluster.info()) {
            headers.insert(CLUSTER, value(word.to_string()));
        }
        if self.known.is_none() {
            Version::put_own(headers);
        }
    }

    /// Adopts a peer's cluster id if that peer has data. Does nothing if this node already has both a cluster id and data.
    fn adopt_cluster_id(&self, theirs: Option<ClusterInfo>) {
        if let (Some(cluster), Some(theirs)) = (&self.cluster, theirs)
            && let Err(error) = cluster.adopt_from_peer(theirs)
        {
            tracing::warn!("{error}. The id of the cluster is not stored");
        }
    }

    fn settings(&self) -> Settings {
        let mut settings = self.settings.clone();
        if self.has_node_settings {
            let view = self.view.borrow();
            settings.0.push(("nodes", (view.peers.len() + view.unnamed.len() + 1).to_string()));
            if view.unnamed.is_empty() {
                let names: BTreeSet<_> = view.peers.keys().copied().chain([self.id]).collect();
                let names: Vec<_> =
                    names.iter().map(|name| name.as_str().replace('%', "%25").replace(';', "%3B")).collect();
                settings.0.push((NAMES, names.join(",")));
            }
        }
        settings
    }

    /// Returns true if this node is already connected to another process named `peer`. `boot` identifies the process that is connecting.
    fn is_duplicate(&self, peer: NodeId, boot: RandomId) -> bool {
        let answered = self.view.borrow().dialled_boots.get(&peer).copied();
        answered.is_some_and(|there| there != boot) && self.links.is_up(S::peer(peer))
    }

    fn record_outcome(&self, peer: NodeId, outcome: DialOutcome) {
        self.view.send_if_modified(|view| view.outcomes.insert(peer, outcome.clone()) != Some(outcome));
    }

    fn update_peer(&self, peer: NodeId, note: impl FnOnce(&mut PeerState)) {
        if let Some(peer) = self.state().get_mut(&peer) {
            note(peer);
        }
    }

    /// Builds a 409 response for `peer`. Logs the reason only when it changes, because rejected peers keep retrying.
    fn reject(&self, peer: NodeId, code: Option<&str>, why: String) -> Box<Reply> {
        let is_news = self.state().get(&peer).is_some_and(|peer| peer.local_rejection.as_ref() != Some(&why));
        if is_news {
            tracing::warn!("refused {peer}: {why}");
        }
        let refusal = Box::new(json(StatusCode::CONFLICT, &serde_json::json!({ "error": why, "code": code })));
        self.update_peer(peer, |peer| peer.local_rejection = Some(why));
        refusal
    }

    /// Builds the 503 response of a node that accepts no peer yet. `own` holds extra response headers that identify this node.
    fn not_ready(&self, why: &str, own: HeaderMap) -> Box<Reply> {
        let mut refusal = Box::new(error(StatusCode::SERVICE_UNAVAILABLE, why));
        refusal.headers_mut().extend(own);
        self.introduce(refusal.headers_mut());
        refusal
    }

    fn state(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerState>> {
        self.state.lock()
    }

    /// Returns the configured address of `peer`.
    fn member(&self, peer: NodeId) -> Option<MemberAddr> {
        self.view.borrow().peers.get(&peer).map(|addr| MemberAddr::of(addr))
    }
}

/// Dials peer `to` at `addr`. Returns `None` if either node is not ready to accept peers yet.
async fn dial<S: RosterProtocol>(
    addr: &str,
    roster: &Roster<S>,
    own_addr: &ServerAddress,
    to: NodeId,
    lane: LaneKind,
) -> Result<Option<Connection>, DialError> {
    let handshake = roster.known.as_ref().map(|known| Handshake::new(known, to));
    let call = Caller { roster, to, handshake };
    let dialled =
        peers::dial(addr, S::PROTOCOL, (roster.id, own_addr, roster.keyring.as_deref()), to, lane, call).await;
    let is_known_as_new = roster.known.as_ref().is_some_and(|known| handshake::record_dial(known, to, &dialled));
    let is_new = roster.known.as_ref().is_some_and(|known| known.is_new());
    let rejection = rejection_in(&dialled);
    let outcome = DialOutcome::classify(rejection, is_new || is_known_as_new);
    let is_conflict = outcome != DialOutcome::NoConflict;
    roster.record_outcome(to, outcome);
    if dialled.is_ok() || rejection.is_some() {
        roster.update_peer(to, |peer| peer.remote_rejection = rejection.map(|refused| refused.why.to_owned()));
    }
    // Do not log errors that are reported elsewhere. If a rejection prevents this node from starting, it is printed on exit. If this node's
    // data directory is new, a 409 response is expected, and the node already logs why it waits for its peers.
    let is_reported_elsewhere = if is_conflict { !roster.view.borrow().has_started } else { is_known_as_new };
    if is_reported_elsewhere { Ok(None) } else { dialled }
}

struct Caller<'a, S: RosterProtocol> {
    roster: &'a Roster<S>,
    to: NodeId,
    handshake: Option<Handshake<'a>>,
}

impl<S: RosterProtocol> Call for Caller<'_, S> {
    fn introduce(&self, headers: &mut HeaderMap) {
        self.roster.introduce(headers);
        self.roster.quota().inspect(|quota| quota.introduce(headers));
        if let Some(meeting) = &self.handshake {
            meeting.introduce(headers);
        }
    }

    fn judge(&mut self, status: StatusCode, headers: &HeaderMap) -> Verdict {
        let Self { roster, to, handshake } = self;
        let verdict = match handshake {
            Some(handshake) => handshake.judge(status, headers, roster.member(*to).as_ref()),
            None if status == StatusCode::SWITCHING_PROTOCOLS => Verdict::Accept,
            None => Verdict::RejectedByPeer,
        };
        match (verdict, parse_header(headers, &BOOT)) {
            // A 503 response with a `netbelt-boot` header means that the peer is still starting up.
            (Verdict::RejectedByPeer, Some(_)) if status == StatusCode::SERVICE_UNAVAILABLE => Verdict::Skip,
            (Verdict::Accept, Some(boot)) => {
                roster.view.send_if_modified(|view| view.dialled_boots.insert(*to, boot) != Some(boot));
                roster.adopt_cluster_id(parse_header(headers, &CLUSTER));
                Verdict::Accept
            }
            (Verdict::Accept, None) => {
                Verdict::Reject("its handshake lacks its boot id: run the same version everywhere")
            }
            (verdict, _) => verdict,
        }
    }
}

/// The identity that a dialling peer sends in its headers.
#[derive(Debug)]
pub(crate) struct Introduction {
    settings: String,
    boot: RandomId,
    cluster: Option<ClusterInfo>,
    /// Present only if the peer has a data directory.
    hello: Option<Hello>,
}

impl<S: RosterProtocol> Admission for Roster<S> {
    type Hello = Introduction;

    type Peer = S::Peer;

    fn peer(from: NodeId) -> S::Peer {
        S::peer(from)
    }

    fn id(&self) -> NodeId {
        self.id
    }

    fn protocol(&self) -> PeerProtocol {
        S::PROTOCOL
    }

    fn quota(&self) -> Option<&Quota> {
        self.quota.as_deref()
    }

    fn links(&self) -> &Links<S::Peer> {
        &self.links
    }

    fn hello_in(headers: &HeaderMap) -> Result<Introduction, &'static str> {
        let (Some(settings), Some(boot)) = (parse_header(headers, &SETTINGS), parse_header(headers, &BOOT)) else {
            return Err("the handshake lacks the settings or the boot id: run the same version everywhere");
        };
        Ok(Introduction { settings, boot, cluster: parse_header(headers, &CLUSTER), hello: hello_in(headers) })
    }

    fn admit(
        &self,
        from: NodeId,
        intro: &Introduction,
        _addr: Option<&str>,
        _version: Option<Version>,
    ) -> Result<HeaderMap, Box<Reply>> {
        let id = self.id;
        let not_started = |own| self.not_ready(&format!("{id} is about to start"), own);
        if self.view.borrow().addrs.is_cut(from) {
            return Err(Box::new(error(StatusCode::FORBIDDEN, &format!("{id} ignores {from}, as POST /cut asked"))));
        }
        if !self.view.borrow().is_name_query_done {
            // A new node shows this reason. A node with data would take the rejection for a wrong configuration.
            let is_new = intro.hello.as_ref().is_some_and(|hello| !hello.has_begun);
            return Err(match self.wait() {
                Some(why) if is_new => Box::new(error(StatusCode::CONFLICT, &why)),
                _ => not_started(HeaderMap::new()),
            });
        }
        let peers = self.peers();
        let unnamed = self.unnamed();
        if !peers.contains_key(&from) && !unnamed.is_empty() {
            let why = format!("{id} does not know {from} yet: it asks its peers for their names");
            return Err(self.not_ready(&why, HeaderMap::new()));
        }
        if !peers.contains_key(&from) {
            let names: Vec<_> = peers.keys().map(NodeId::as_str).collect();
            let which = if names.is_empty() { "runs alone".to_owned() } else { format!("are {}", names.join(", ")) };
            let why = format!("{from} is none of the peers of {id}, which {which}: check --peer of both");
            return Err(self.reject(from, Some(UNKNOWN_NODE), why));
        }
        let differ = self.settings().differences(&intro.settings);
        if !differ.is_empty() {
            let why = format!(
                "the settings of {from} are not those of {id}: {}; give all nodes the same, and restart them",
                differ.join(", ")
            );
            return Err(self.reject(from, Some(OTHER_SETTINGS), why));
        }
        if self.is_duplicate(from, intro.boot) {
            let why = format!(
                "there are two nodes {from}: one answers at {}, and this is another: give every node an id of its own, or stop one of \
                 the two",
                peers[&from]
            );
            return Err(self.reject(from, Some(DUPLICATE), why));
        }
        if let Some(Err(why)) = self.cluster.as_ref().map(|own| own.check(id.as_str(), from.as_str(), intro.cluster)) {
            return Err(self.reject(from, None, why));
        }
        let mut own = match (&self.known, &intro.hello) {
            (None, _) => HeaderMap::new(),
            (Some(_), None) => return Err(Box::new(error(StatusCode::BAD_REQUEST, handshake::NO_HELLO))),
            (Some(known), Some(hello)) => {
                handshake::verify_peer(known, from, hello, self.member(from).as_ref())
                    .map_err(|rejected| handshake::reject(known, from, hello, &rejected))?;
                handshake::accept(known, id, from, hello)?
            }
        };
        if !self.view.borrow().has_started {
            return Err(not_started(own));
        }
        if let Some(listener) = &self.settings_listener {
            let taken = listener.on_peer(from, &settings::parse(&intro.settings));
            taken.map_err(|why| Box::new(error(StatusCode::SERVICE_UNAVAILABLE, &why)))?;
        }
        self.adopt_cluster_id(intro.cluster);
        self.introduce(&mut own);
        self.update_peer(from, |peer| {
            peer.incoming_boot = Some(intro.boot);
            peer.settings.clone_from(&intro.settings);
            peer.local_rejection = None;
        });
        // A different boot id means that the peer has restarted since this node dialled it. Forget the boot id of the old process.
        self.view.send_if_modified(|view| match view.dialled_boots.get(&from) {
            Some(there) if *there != intro.boot => view.dialled_boots.remove(&from).is_some(),
            Some(_) | None => false,
        });
        Ok(own)
    }

    fn name_query_headers(&self, from: NodeId) -> Option<HeaderMap> {
        let mut own = HeaderMap::new();
        self.introduce(&mut own);
        self.put_ping(from, &mut own);
        self.put_past(&mut own);
        Some(own)
    }

    async fn screen(&self, from: NodeId) -> impl FnMut(Bytes) -> Option<Bytes> + Send {
        self.wait_for_link(from).await;
        let mut is_ignored = false;
        move |content| self.screen_message(from, content, &mut is_ignored)
    }

    async fn wait_until_revoked(&self, from: NodeId) -> Revoked {
        let incoming_boot = self.state().get(&from).and_then(|peer| peer.incoming_boot);
        let mut views = self.view.subscribe();
        let is_unwanted = |view: &View| {
            let is_other =
                view.dialled_boots.get(&from).is_some_and(|dialled_boot| Some(*dialled_boot) != incoming_boot);
            view.addrs.is_cut(from) || is_other
        };
        let view = views.wait_for(is_unwanted).await.map(|view| view.addrs.is_cut(from)); // `self` owns the sender
        if matches!(view, Ok(true)) { Revoked::Cut } else { Revoked::Replaced }
    }
}

#[cfg(test)]
mod tests;
