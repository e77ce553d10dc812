//! The iterative search for the nodes closest to an id, in one network (Kademlia §2.3).
//!
//! *Kademlia* is Maymounkov and Mazières, "Kademlia: A Peer-to-peer Information System Based on the XOR Metric" (2002).
//!
//! Nodes and values have ids of 160 bits, and the distance between two ids is their XOR ([`super::id`]). A value is stored on the [`K`]
//! nodes closest to its id. Each node has contacts at every distance, but most of them near its own id ([`super::table`]). A node closer
//! to the target can therefore name still closer ones. Each hop usually at least halves the distance, so n nodes need O(log n) hops.
//!
//! With ids of 4 bits, a lookup of `1101` could query `0110` (distance 11), which names `1000` (5), which names `1100` (1).
//!
//! A [`Lookup`] does no I/O: its caller sends the queries, and reports each result. These are the paper's steps, in reading order:
//!
//! | Kademlia §2.3 | implementation |
//! |---|---|
//! | start with the closest nodes of this node's routing table | [`Lookup::new`] |
//! | query the closest candidates, [`ALPHA`] at a time | [`Lookup::next`] |
//! | add the nodes of each response; if none is closer, query all of the closest `K` at once | [`Lookup::on_response`] |
//! | skip a node that times out, but accept its late response | [`Lookup::on_timeout`] |
//! | stop when the closest `K` candidates have responded | [`Lookup::is_done`], [`Lookup::responders`] |
//!
//! At first, read [`Lookup::window`] as "the closest `K` candidates that have not timed out", and skip these extensions:
//!
//! - bootstrap nodes, of which only the address is known ([`Lookup::next_bootstrap_addr`])
//! - second queries, after a lost datagram or to a node that ignores `get` ([`QueryKind`])
//! - a wider search if the closest nodes store no data ([`Probes`])
//! - limits for nodes that share an address or crowd around the target, against Sybil attacks ([`Lookup::window`])

use std::collections::BTreeMap;

use super::endpoint::Endpoint;
use super::id::{Distance, Id};
use super::message::Contact;
use super::table::K;

/// Maximum number of queries in flight. It is one more than the concurrency parameter alpha of the Kademlia paper.
const ALPHA: usize = 4;
/// Number of parallel queries at the start of an urgent lookup. Even if half of all nodes are offline, five queries have a 97 % chance of
/// at least one response.
const URGENT_ALPHA: usize = 5;
/// Maximum number of candidates in a lookup. The limit is high so that many fake nodes cannot displace all honest nodes.
const MAX_CANDIDATES: usize = 256;
const MAX_NODES_PER_RESPONSE: usize = 2 * K;
/// Maximum number of nodes that a lookup skips because they store no data.
const MAX_SKIPPED: usize = 128;
/// Maximum number of extra queries that a lookup sends to find nodes farther from the target (see `Probes`).
const MAX_PROBES: u64 = 32;

#[derive(Clone, Debug)]
pub(super) struct Lookup {
    target: Id,
    /// The candidates, closest first. One id may appear at several addresses, so that a wrong address cannot hide the real node.
    by_distance: BTreeMap<CandidateKey, Candidate>,
    /// The query state and the node id of each bootstrap address. The id is `None` until the address appears in a response's node list.
    bootstrap_addrs: BTreeMap<Endpoint, (State, Option<Id>)>,
    /// Number of pending queries that have not timed out.
    in_flight: usize,
    /// True if the latest response contained no closer node. All remaining nodes are then queried at once.
    has_converged: bool,
    max_in_flight: usize,
    /// Number of closest nodes that must respond.
    width: usize,
    /// Radius around the target ([`Distance::high`]) within which nodes may be attackers. The lookup therefore also queries nodes outside
    /// this radius. The radius is 0 unless an attack is suspected.
    crowd_radius: u64,
    is_radius_taken: bool,
    probes: Probes,
    /// True while a follow-up query for more nodes ([`QueryKind::Nodes`]) is in flight.
    waits_for_nodes: bool,
}

/// The distance of a node from the target, and its address.
type CandidateKey = (Distance, Endpoint);

#[derive(Clone, Debug)]
struct Candidate {
    contact: Contact,
    /// The number of hops that led to this node.
    depth: u32,
    state: State,
    /// Number of [`QueryKind::Retry`] queries that the node may still get.
    retries: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    NotQueried,
    InFlight,
    /// A query has timed out. `is_retry` is true if it was the second query.
    TimedOut {
        is_retry: bool,
    },
    Responded {
        stores: bool,
        list: NodeListState,
    },
}

/// Whether a node has returned its full list of closest nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeListState {
    Complete,
    /// The node list is incomplete, because a stored item or a list of torrent peers took up the space in the datagram.
    Truncated,
    /// The lookup sent the node a follow-up query for more nodes, and that query timed out.
    Unavailable,
}

/// The progress of a search for additional nodes. Every query for the target returns the same few closest nodes. A lookup that needs more
/// nodes divides the id space into ranges by distance from the target. It then queries one range after another, closest first.
#[derive(Clone, Copy, Debug)]
enum Probes {
    Off,
    NotStarted,
    /// The lookup is querying one id range after another. `size` is their width ([`Distance::high`]), and `next` numbers the next range.
    Started {
        size: u64,
        next: u64,
    },
}

/// A query that the caller must send for the lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LookupQuery {
    pub(super) at: Endpoint,
    /// Id of the node to query, or `None` if only its address is known.
    pub(super) id: Option<Id>,
    pub(super) depth: u32,
    pub(super) kind: QueryKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueryKind {
    /// The search's main query: `get` for an item, `get_peers` for torrent peers, or `find_node` for nodes.
    Subject,
    /// Follows a main query that has timed out. It uses `find_node`, because some DHT implementations ignore `get` queries.
    Fallback,
    /// The main query again, for a node that has responded only to the fallback.
    Retry,
    /// A second copy of the main query, sent to a slow node near the target. The lookup does not count this copy as in flight.
    Repeat,
    /// A follow-up query to a node that has already responded. It requests the nodes near the given id.
    Nodes(Id),
}

/// The parts of a response that a lookup needs.
pub(super) struct LookupResponse<'a> {
    pub(super) from: Contact,
    pub(super) nodes: &'a [Contact],
    /// True if the responding node accepts data, which it shows by returning a write token. Always true if the search needs no token.
    pub(super) stores: bool,
    pub(super) list: NodeListState,
    /// How often to retry the main query, if this is the response to a fallback. Otherwise 0.
    pub(super) retries: u8,
}

impl Lookup {
    /// Creates a lookup. An urgent lookup starts with several parallel queries. Any other lookup starts with a single query, because the
    /// first response will list much closer nodes than those in `known`.
    pub(super) fn new(target: Id, known: Vec<Contact>, bootstrap_addrs: &[Endpoint], is_urgent: bool) -> Self {
        let bootstrap_addrs = bootstrap_addrs.iter().filter(|at| known.iter().all(|contact| contact.at != **at));
        let mut lookup = Self {
            target,
            by_distance: BTreeMap::new(),
            bootstrap_addrs: bootstrap_addrs.map(|at| (*at, (State::NotQueried, None))).collect(),
            in_flight: 0,
            has_converged: false,
            max_in_flight: if is_urgent { URGENT_ALPHA } else { 1 },
            width: K,
            crowd_radius: 0,
            is_radius_taken: false,
            probes: Probes::Off,
            waits_for_nodes: false,
        };
        for contact in known {
            lookup.add_candidate(contact, 1);
        }
        lookup
    }

    /// Makes the lookup continue until `width` nodes that store data have responded, or until no more nodes can be found.
    pub(super) fn require(&mut self, width: usize) {
        self.width = width;
        if matches!(self.probes, Probes::Off) {
            self.probes = Probes::NotStarted;
        }
    }

    fn add_candidate(&mut self, contact: Contact, depth: u32) {
        // Query each address only once.
        if let Some((_, id)) =
            self.bootstrap_addrs.get_mut(&contact.at).filter(|(state, _)| *state != State::NotQueried)
        {
            *id = Some(contact.id);
            return;
        }
        if self.by_distance.values().any(|other| other.contact.at == contact.at && other.state != State::NotQueried) {
            return;
        }
        let candidate = Candidate { contact, depth, state: State::NotQueried, retries: 0 };
        self.by_distance.entry(self.key(contact)).or_insert(candidate);
        while self.by_distance.len() > MAX_CANDIDATES
            && let Some(last) = self.by_distance.last_entry()
            && last.get().state == State::NotQueried
        {
            last.remove();
        }
    }

    fn key(&self, contact: Contact) -> CandidateKey {
        (contact.id.distance(self.target), contact.at)
    }

    /// Returns the closest `width` candidates that have not timed out.
    ///
    /// Three kinds of candidates are returned in addition, without counting towards `width`: nodes within `crowd_radius`, nodes that store
    /// no data, and further nodes at the same public address. Otherwise a single attacker could supply all `width` candidates.
    fn window(&self, width: usize) -> impl Iterator<Item = &Candidate> {
        let mut regular_left = width;
        let mut crowded_left = K;
        let mut skips_left = MAX_SKIPPED;
        let mut same_source_left = width - 1;
        let take = |left: &mut usize| left.checked_sub(1).map(|rest| *left = rest).is_some();
        let mut sources = Vec::new();
        let candidates =
            self.by_distance.iter().filter(|(_, candidate)| !matches!(candidate.state, State::TimedOut { .. }));
        let choose = move |((distance, at), candidate): (&CandidateKey, _)| {
            let candidate: &Candidate = candidate;
            if regular_left == 0 {
                return None;
            }
            if !candidate.may_store() && take(&mut skips_left) {
                return Some(Some(candidate));
            }
            let is_same_source = !at.is_local() && sources.contains(&at.source());
            sources.extend((!at.is_local()).then(|| at.source()));
            let left = match (is_same_source, distance.high() < self.crowd_radius) {
                (true, _) => &mut same_source_left,
                (false, true) => &mut crowded_left,
                (false, false) => &mut regular_left,
            };
            Some(take(left).then_some(candidate))
        };
        candidates.map_while(choose).flatten()
    }

    /// Returns true if the lookup has fewer than `width` usable candidates. A candidate is unusable if it timed out or stores no data.
    fn is_short_of(&self, width: usize) -> bool {
        self.window(width).filter(|candidate| candidate.may_store()).count() < width
    }

    fn has_pending_candidates(&self) -> bool {
        self.window(self.width).any(|candidate| matches!(candidate.state, State::NotQueried | State::InFlight))
    }

    /// Returns a bootstrap address to query. After a timeout, it gets a fallback if the lookup has no other node, or if it is a known node
    /// and too few nodes store data.
    fn next_bootstrap_addr(&self) -> Option<Endpoint> {
        let lacks_places = || !matches!(self.probes, Probes::Off) && self.is_short_of(K);
        let due = self.bootstrap_addrs.iter().find(|(_, (state, id))| match state {
            State::NotQueried => true,
            State::TimedOut { is_retry: false } => self.window(K).next().is_none() || (id.is_some() && lacks_places()),
            State::TimedOut { is_retry: true } | State::InFlight | State::Responded { .. } => false,
        });
        due.map(|(at, _)| *at)
    }

    /// Returns the next query, and counts it as sent.
    pub(super) fn next(&mut self) -> Option<LookupQuery> {
        let kind = |state, retries| match (state, retries) {
            (State::NotQueried, 0) => QueryKind::Subject,
            (State::NotQueried, _) => QueryKind::Retry,
            _ => QueryKind::Fallback,
        };
        if let Some(at) = self.next_bootstrap_addr() {
            let (state, _) = self.bootstrap_addrs.get_mut(&at)?;
            let kind = kind(std::mem::replace(state, State::InFlight), 0);
            self.in_flight += 1;
            return Some(LookupQuery { at, id: None, depth: 1, kind });
        }
        if let Some((next, probes)) = self.query_for_nodes() {
            self.waits_for_nodes = true;
            self.probes = probes;
            return Some(next);
        }
        if self.in_flight >= self.max_in_flight && !self.has_converged {
            return None;
        }
        let known = self.window(self.width).find(|candidate| candidate.state == State::NotQueried);
        let place = self.key(known.or_else(|| self.retry_candidate())?.contact);
        let Candidate { contact, depth, state, retries } = self.by_distance.get_mut(&place)?;
        self.in_flight += 1;
        Some(LookupQuery {
            at: contact.at,
            id: Some(contact.id),
            depth: *depth,
            kind: kind(std::mem::replace(state, State::InFlight), *retries),
        })
    }

    /// Returns a timed-out node to query again, if no query is in flight and too few nodes have responded. Each node gets one fallback.
    fn retry_candidate(&self) -> Option<&Candidate> {
        let timed_out =
            self.by_distance.values().find(|candidate| candidate.state == State::TimedOut { is_retry: false });
        if self.in_flight == 0 && self.is_short_of(K) { timed_out } else { None }
    }

    /// Returns a follow-up query for more nodes, and the value that the caller must assign to `self.probes`. Such a query is needed if all
    /// closest nodes have responded, but a node list was truncated or too few of the nodes store data.
    fn query_for_nodes(&self) -> Option<(LookupQuery, Probes)> {
        if self.waits_for_nodes || matches!(self.probes, Probes::Off) || self.has_pending_candidates() {
            return None;
        }
        let query = |node: &Candidate, around| LookupQuery {
            at: node.contact.at,
            id: Some(node.contact.id),
            depth: node.depth,
            kind: QueryKind::Nodes(around),
        };
        let responsive = || {
            self.by_distance.values().filter(|node| node.list().is_some_and(|list| list != NodeListState::Unavailable))
        };
        let closest = responsive().next()?;
        if closest.list() == Some(NodeListState::Truncated) {
            return Some((query(closest, self.target), self.probes));
        }
        let (size, number) = match self.probes {
            Probes::Started { size, next } => (size, next),
            // Choose the size of the id ranges so that each range holds about as many nodes as fit into one response.
            Probes::Off | Probes::NotStarted => (1 << self.by_distance.keys().nth(K - 1)?.0.high().checked_ilog2()?, 1),
        };
        let offset = size.checked_mul(number)?;
        if number > MAX_PROBES || !self.is_short_of(self.width) {
            return None;
        }
        let mut around = self.target;
        for (byte, bits) in around.0.iter_mut().zip(offset.to_be_bytes()) {
            *byte ^= bits;
        }
        let node = responsive().min_by_key(|node| node.contact.id.distance(around))?;
        Some((query(node, around), Probes::Started { size, next: number + 1 }))
    }

    /// Records the response to a query. `in_time` is false if the query had already timed out.
    pub(super) fn on_response(&mut self, query: LookupQuery, in_time: bool, response: &LookupResponse<'_>) {
        if let QueryKind::Nodes(around) = query.kind {
            self.waits_for_nodes &= !in_time;
            if around == self.target {
                self.set_list(query, NodeListState::Complete);
            }
            return self.add_candidates(response.nodes, query.depth + 1);
        }
        self.in_flight -= usize::from(in_time && query.kind != QueryKind::Repeat);
        self.max_in_flight = ALPHA;
        let state = State::Responded { stores: response.stores, list: response.list };
        match query.id {
            Some(id) if id != response.from.id => {
                self.by_distance.remove(&self.key(Contact { id, at: query.at }));
            }
            Some(_) => {}
            None => drop(self.bootstrap_addrs.insert(query.at, (state, None))),
        }
        let before = self.closest_known();
        let place = self.key(response.from);
        // A slow node may respond to both the first query and the fallback. The fallback is a `find_node` query, whose response has no write
        // token. So never overwrite a response that had a token.
        if !self.by_distance.get(&place).is_some_and(|node| matches!(node.state, State::Responded { stores: true, .. }))
        {
            let retries = if response.stores { 0 } else { response.retries };
            let state = if retries > 0 { State::NotQueried } else { state };
            self.by_distance.insert(place, Candidate { contact: response.from, depth: query.depth, state, retries });
        }
        self.add_candidates(response.nodes, query.depth + 1);
        self.has_converged = self.closest_known() >= before && before.is_some();
    }

    /// Adds the nodes listed in a response.
    pub(super) fn add_candidates(&mut self, nodes: &[Contact], depth: u32) {
        for contact in nodes.iter().take(MAX_NODES_PER_RESPONSE) {
            self.add_candidate(*contact, depth);
        }
    }

    fn closest_known(&self) -> Option<Distance> {
        self.window(K).next().map(|candidate| candidate.contact.id.distance(self.target))
    }

    fn state_of(&mut self, query: LookupQuery) -> Option<&mut State> {
        match query.id {
            Some(id) => self.by_distance.get_mut(&self.key(Contact { id, at: query.at })).map(|node| &mut node.state),
            None => self.bootstrap_addrs.get_mut(&query.at).map(|(state, _)| state),
        }
    }

    fn set_list(&mut self, query: LookupQuery, new: NodeListState) {
        if let Some(State::Responded { list, .. }) = self.state_of(query) {
            *list = new;
        }
    }

    pub(super) fn on_timeout(&mut self, query: LookupQuery) {
        if let QueryKind::Nodes(_) = query.kind {
            self.waits_for_nodes = false;
            return self.set_list(query, NodeListState::Unavailable);
        }
        self.in_flight -= 1;
        self.max_in_flight = ALPHA.min(self.max_in_flight + 1);
        if let (QueryKind::Retry, Some(id)) = (query.kind, query.id) {
            let key = self.key(Contact { id, at: query.at });
            if let Some(node) = self.by_distance.get_mut(&key).filter(|node| node.state == State::InFlight) {
                node.retries = node.retries.saturating_sub(1);
                node.state = match node.retries {
                    0 => State::Responded { stores: false, list: NodeListState::Complete },
                    1.. => State::NotQueried,
                };
            }
        } else if let Some(state) = self.state_of(query).filter(|state| **state == State::InFlight) {
            *state = State::TimedOut { is_retry: query.kind == QueryKind::Fallback };
        }
    }

    /// Returns true if the closest nodes have all responded and no query is left to send.
    pub(super) fn is_done(&self) -> bool {
        self.bootstrap_addrs.values().all(|(state, _)| *state != State::InFlight)
            && self.next_bootstrap_addr().is_none()
            && !self.waits_for_nodes
            && !self.has_pending_candidates()
            && self.retry_candidate().is_none()
            && self.query_for_nodes().is_none()
    }

    /// Returns the addresses of the nodes that would be among the closest eight, but have timed out or returned no write token.
    pub(super) fn skipped(&self) -> impl Iterator<Item = Endpoint> {
        let last = if self.is_short_of(K) { None } else { self.window(K).last() };
        let radius = last.map(|last| last.contact.id.distance(self.target));
        let bootstrap_nodes =
            self.bootstrap_addrs.iter().filter_map(|(at, (state, id))| Some((Contact { id: (*id)?, at: *at }, *state)));
        let all = self.by_distance.values().map(|node| (node.contact, node.state)).chain(bootstrap_nodes);
        all.filter(|(_, state)| matches!(state, State::TimedOut { .. } | State::Responded { stores: false, .. }))
            .filter(move |(node, _)| radius.is_none_or(|radius| node.id.distance(self.target) < radius))
            .map(|(node, _)| node.at)
    }

    /// Returns the distance from the target to the eighth-closest responder. Returns it only once, after the lookup has finished.
    pub(super) fn take_radius(&mut self) -> Option<Distance> {
        if self.is_radius_taken || !self.is_done() {
            return None;
        }
        self.is_radius_taken = true;
        self.responders(K).nth(K - 1).map(|(contact, _)| contact.id.distance(self.target))
    }

    /// Sets the radius around the target within which nodes may be attackers. The lookup then also queries nodes outside this radius.
    pub(super) fn set_crowd_radius(&mut self, crowd: u64) {
        self.crowd_radius = crowd;
    }

    /// Returns the `width` closest responders with their hop counts. Possible attackers are included but not counted (see `window`).
    pub(super) fn responders(&self, width: usize) -> impl Iterator<Item = (Contact, u32)> {
        self.window(width).filter(|node| node.list().is_some()).map(|node| (node.contact, node.depth))
    }

    pub(super) fn add_bootstrap_addrs(&mut self, addrs: impl Iterator<Item = Endpoint>) {
        for at in addrs {
            if self.by_distance.values().all(|candidate| candidate.contact.at != at) {
                self.bootstrap_addrs.entry(at).or_insert((State::NotQueried, None));
            }
        }
    }
}

impl Candidate {
    const fn may_store(&self) -> bool {
        !matches!(self.state, State::Responded { stores: false, .. })
    }

    /// Returns the state of the node list in this node's response, or `None` if the node has not responded.
    const fn list(&self) -> Option<NodeListState> {
        if let State::Responded { list, .. } = self.state { Some(list) } else { None }
    }
}
