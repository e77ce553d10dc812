//! The iterative search for the nodes closest to an id, in one network (Kademlia §2.3).
//!
//! A lookup asks the closest nodes that it knows for closer ones, a few at a time, until the closest nodes have all answered. If a node does
//! not answer in time, the lookup continues with the next node, but it still accepts a late answer.

use std::collections::BTreeMap;

use super::endpoint::Endpoint;
use super::id::{Distance, Id};
use super::message::Contact;
use super::table::K;

/// The number of queries in flight: Kademlia's alpha, and one more.
const ALPHA: usize = 4;
/// The number of first queries of a lookup in haste. If half of all nodes have stopped, one of five nodes answers in 97 % of the lookups.
const IN_HASTE: usize = 5;
/// The number of candidates that a lookup remembers. It is high, so that a crowd of false nodes does not displace all others.
const MEMORY: usize = 256;
/// The number of nodes that a lookup takes from one answer.
const MOST_NODES: usize = 2 * K;
/// The number of nodes that store nothing and that a lookup passes before it gives up.
const MOST_PASSED: usize = 128;
/// The number of neighbouring ranges of ids in which a lookup searches for more nodes.
const MOST_PROBES: u64 = 32;

#[derive(Debug)]
pub(super) struct Lookup {
    target: Id,
    /// Closest first. One id may appear at several addresses, so that a wrong address does not hide the node.
    by_distance: BTreeMap<Place, Candidate>,
    /// Nodes that were known only by their address, each with its id if another node has named it.
    entrances: BTreeMap<Endpoint, (State, Option<Id>)>,
    /// Queries that have not timed out.
    in_flight: usize,
    /// True if the latest answer named no closer node. The remaining nodes are then asked at once.
    is_closing: bool,
    /// The limit for queries in flight.
    parallel: usize,
    /// The number of closest nodes that must answer.
    width: usize,
    /// The radius of a crowd ([`Distance::high`]), or 0 if there is none. Nodes within this radius do not count for `width`.
    crowd: u64,
    is_measured: bool,
    probes: Probes,
    /// True while a query with [`Ask::Nodes`] is in flight.
    waits_for_nodes: bool,
}

/// The distance of a node from the target, and its address.
type Place = (Distance, Endpoint);

#[derive(Debug)]
struct Candidate {
    contact: Contact,
    /// The number of hops that led to this node.
    depth: u32,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Known,
    Asked,
    /// The first query has timed out, or (`again`) the second one.
    Silent {
        again: bool,
    },
    Answered {
        stores: bool,
        list: List,
    },
}

/// Whether a node has returned the nodes that it knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum List {
    Complete,
    /// A value left no room for the nodes in the datagram.
    Truncated,
    /// The node did not answer a separate query for the nodes.
    Unavailable,
}

/// The search for nodes beyond those that answers name. All nodes name the same few nodes near the target. To find the next ones, a lookup
/// divides the ids into ranges by their distance from the target, and asks for the nodes of one range after the other.
#[derive(Clone, Copy, Debug)]
enum Probes {
    Off,
    NotStarted,
    /// The size of a range ([`Distance::high`]), and the number of the next range.
    Started {
        size: u64,
        next: u64,
    },
}

/// The next query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Next {
    pub(super) at: Endpoint,
    /// `None` if only the address is known.
    pub(super) id: Option<Id>,
    pub(super) depth: u32,
    pub(super) ask: Ask,
}

/// What a query asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ask {
    /// The subject of the search, such as an item.
    Subject,
    /// Only nodes, because the first query has timed out. Some programs ignore `get`.
    Again,
    /// The subject once more, while the search waits for a close node. The lookup does not count this query as in flight.
    Repeat,
    /// The nodes near this id, from a node that has already answered.
    Nodes(Id),
}

/// The answer of a node.
pub(super) struct Answer<'a> {
    pub(super) from: Contact,
    pub(super) nodes: &'a [Contact],
    /// False if the search needs nodes that store data, and this node has returned no token.
    pub(super) stores: bool,
    pub(super) list: List,
}

impl Lookup {
    /// The first answer names much closer nodes than this node knows. Therefore a lookup begins with one query, unless it is `in_haste`.
    pub(super) fn new(target: Id, known: Vec<Contact>, entrances: &[Endpoint], in_haste: bool) -> Self {
        let entrances = entrances.iter().filter(|at| known.iter().all(|contact| contact.at != **at));
        let mut lookup = Self {
            target,
            by_distance: BTreeMap::new(),
            entrances: entrances.map(|at| (*at, (State::Known, None))).collect(),
            in_flight: 0,
            is_closing: false,
            parallel: if in_haste { IN_HASTE } else { 1 },
            width: K,
            crowd: 0,
            is_measured: false,
            probes: Probes::Off,
            waits_for_nodes: false,
        };
        for contact in known {
            lookup.add_candidate(contact, 1);
        }
        lookup
    }

    /// Continues until `width` nodes that store data have answered, or until no further nodes can be found.
    pub(super) fn require(&mut self, width: usize) {
        self.width = width;
        if matches!(self.probes, Probes::Off) {
            self.probes = Probes::NotStarted;
        }
    }

    fn add_candidate(&mut self, contact: Contact, depth: u32) {
        // One query is enough for one address.
        if let Some((_, id)) = self.entrances.get_mut(&contact.at).filter(|(state, _)| *state != State::Known) {
            *id = Some(contact.id);
            return;
        }
        if self.by_distance.values().any(|other| other.contact.at == contact.at && other.state != State::Known) {
            return;
        }
        let candidate = Candidate { contact, depth, state: State::Known };
        self.by_distance.entry(self.place(contact)).or_insert(candidate);
        while self.by_distance.len() > MEMORY
            && let Some(last) = self.by_distance.last_entry()
            && last.get().state == State::Known
        {
            last.remove();
        }
    }

    fn place(&self, contact: Contact) -> Place {
        (contact.id.distance(self.target), contact.at)
    }

    /// Returns the closest `width` candidates that have not timed out. Three kinds of candidates between them are included but do not count:
    /// members of a crowd, nodes that store nothing, and further nodes at one public address. Otherwise, a single party could fill the window.
    fn window(&self, width: usize) -> impl Iterator<Item = &Candidate> {
        let (mut places, mut crowded, mut passed, mut neighbours) = (width, K, MOST_PASSED, width - 1);
        let take = |left: &mut usize| left.checked_sub(1).map(|rest| *left = rest).is_some();
        let mut sources = Vec::new();
        let candidates =
            self.by_distance.iter().filter(|(_, candidate)| !matches!(candidate.state, State::Silent { .. }));
        let choose = move |((distance, at), candidate): (&Place, _)| {
            let candidate: &Candidate = candidate;
            if places == 0 {
                return None;
            }
            if !candidate.may_store() && take(&mut passed) {
                return Some(Some(candidate));
            }
            let is_neighbour = !at.is_local() && sources.contains(&at.source());
            sources.extend((!at.is_local()).then(|| at.source()));
            let left = match (is_neighbour, distance.high() < self.crowd) {
                (true, _) => &mut neighbours,
                (false, true) => &mut crowded,
                (false, false) => &mut places,
            };
            Some(take(left).then_some(candidate))
        };
        candidates.map_while(choose).flatten()
    }

    /// Returns true if fewer than `width` candidates are left that may store data.
    fn is_short_of(&self, width: usize) -> bool {
        self.window(width).filter(|candidate| candidate.may_store()).count() < width
    }

    fn is_open(&self) -> bool {
        self.window(self.width).any(|candidate| matches!(candidate.state, State::Known | State::Asked))
    }

    /// Returns the next query, and counts it as sent.
    pub(super) fn next(&mut self) -> Option<Next> {
        let is_lost = self.window(K).next().is_none();
        let waits = |state| state == State::Known || is_lost && state == State::Silent { again: false };
        let ask = |state| if state == State::Known { Ask::Subject } else { Ask::Again };
        if let Some((at, (state, _))) = self.entrances.iter_mut().find(|(_, (state, _))| waits(*state)) {
            let ask = ask(std::mem::replace(state, State::Asked));
            self.in_flight += 1;
            return Some(Next { at: *at, id: None, depth: 1, ask });
        }
        if let Some((next, probes)) = self.query_for_nodes() {
            (self.waits_for_nodes, self.probes) = (true, probes);
            return Some(next);
        }
        if self.in_flight >= self.parallel && !self.is_closing {
            return None;
        }
        let known = self.window(self.width).find(|candidate| candidate.state == State::Known);
        let place = self.place(known.or_else(|| self.second_chance())?.contact);
        let Candidate { contact, depth, state } = self.by_distance.get_mut(&place)?;
        self.in_flight += 1;
        Some(Next {
            at: contact.at,
            id: Some(contact.id),
            depth: *depth,
            ask: ask(std::mem::replace(state, State::Asked)),
        })
    }

    /// Returns a node that has timed out once, if all other nodes have answered and they are too few.
    fn second_chance(&self) -> Option<&Candidate> {
        let silent = self.by_distance.values().find(|candidate| candidate.state == State::Silent { again: false });
        silent.filter(|_| self.in_flight == 0 && self.is_short_of(K))
    }

    /// If the whole window has answered but may be incomplete, returns a query for more nodes, and the state of the probes after it.
    fn query_for_nodes(&self) -> Option<(Next, Probes)> {
        if self.waits_for_nodes || matches!(self.probes, Probes::Off) || self.is_open() {
            return None;
        }
        let query = |node: &Candidate, around| Next {
            at: node.contact.at,
            id: Some(node.contact.id),
            depth: node.depth,
            ask: Ask::Nodes(around),
        };
        let responsive =
            || self.by_distance.values().filter(|node| node.list().is_some_and(|list| list != List::Unavailable));
        let closest = responsive().next()?;
        if closest.list() == Some(List::Truncated) {
            return Some((query(closest, self.target), self.probes));
        }
        let (size, number) = match self.probes {
            Probes::Started { size, next } => (size, next),
            // A range of this size has room for about as many nodes as an answer names.
            Probes::Off | Probes::NotStarted => (1 << self.by_distance.keys().nth(K - 1)?.0.high().checked_ilog2()?, 1),
        };
        let offset = size.checked_mul(number).filter(|_| number <= MOST_PROBES && self.is_short_of(self.width))?;
        let mut around = self.target;
        around.0.iter_mut().zip(offset.to_be_bytes()).for_each(|(byte, bits)| *byte ^= bits);
        let node = responsive().min_by_key(|node| node.contact.id.distance(around))?;
        Some((query(node, around), Probes::Started { size, next: number + 1 }))
    }

    /// Records the answer to a query. `in_time` is false if the query has timed out before.
    pub(super) fn on_answer(&mut self, asked: Next, in_time: bool, answer: &Answer<'_>) {
        if let Ask::Nodes(around) = asked.ask {
            self.waits_for_nodes &= !in_time;
            if around == self.target {
                self.set_list(asked, List::Complete);
            }
            return self.add_candidates(answer.nodes, asked.depth + 1);
        }
        self.in_flight -= usize::from(in_time && asked.ask != Ask::Repeat);
        self.parallel = ALPHA;
        let state = State::Answered { stores: answer.stores, list: answer.list };
        match asked.id {
            Some(id) if id != answer.from.id => {
                self.by_distance.remove(&self.place(Contact { id, at: asked.at }));
            }
            Some(_) => {}
            None => drop(self.entrances.insert(asked.at, (state, None))),
        }
        let (before, place) = (self.closest_known(), self.place(answer.from));
        // A slow node answers both of its queries, and only the first answer has a token.
        if !self.by_distance.get(&place).is_some_and(|node| matches!(node.state, State::Answered { stores: true, .. }))
        {
            self.by_distance.insert(place, Candidate { contact: answer.from, depth: asked.depth, state });
        }
        self.add_candidates(answer.nodes, asked.depth + 1);
        self.is_closing = self.closest_known() >= before && before.is_some();
    }

    /// Adds nodes that an answer has named.
    pub(super) fn add_candidates(&mut self, nodes: &[Contact], depth: u32) {
        for contact in nodes.iter().take(MOST_NODES) {
            self.add_candidate(*contact, depth);
        }
    }

    fn closest_known(&self) -> Option<Distance> {
        self.window(K).next().map(|candidate| candidate.contact.id.distance(self.target))
    }

    fn state_of(&mut self, asked: Next) -> Option<&mut State> {
        match asked.id {
            Some(id) => self.by_distance.get_mut(&self.place(Contact { id, at: asked.at })).map(|node| &mut node.state),
            None => self.entrances.get_mut(&asked.at).map(|(state, _)| state),
        }
    }

    fn set_list(&mut self, asked: Next, new: List) {
        if let Some(State::Answered { list, .. }) = self.state_of(asked) {
            *list = new;
        }
    }

    /// Records that a query has timed out.
    pub(super) fn on_silence(&mut self, asked: Next) {
        if let Ask::Nodes(_) = asked.ask {
            self.waits_for_nodes = false;
            return self.set_list(asked, List::Unavailable);
        }
        self.in_flight -= 1;
        self.parallel = ALPHA.min(self.parallel + 1);
        if let Some(state) = self.state_of(asked).filter(|state| **state == State::Asked) {
            *state = State::Silent { again: asked.ask == Ask::Again };
        }
    }

    /// Returns true if the closest nodes have all answered, and no query is left to send.
    pub(super) fn is_done(&self) -> bool {
        let is_lost = self.window(K).next().is_none();
        let may_answer = |(state, _): &(State, _)| {
            matches!(state, State::Known | State::Asked) || is_lost && *state == State::Silent { again: false }
        };
        !self.entrances.values().any(may_answer)
            && !self.waits_for_nodes
            && !self.is_open()
            && self.second_chance().is_none()
            && self.query_for_nodes().is_none()
    }

    /// Returns the addresses of the nodes that would be among the closest eight, but have timed out or returned no token.
    pub(super) fn passed_over(&self) -> impl Iterator<Item = Endpoint> {
        let last = self.window(K).last().filter(|_| !self.is_short_of(K));
        let radius = last.map(|last| last.contact.id.distance(self.target));
        let entrances =
            self.entrances.iter().filter_map(|(at, (state, id))| Some((Contact { id: (*id)?, at: *at }, *state)));
        let all = self.by_distance.values().map(|node| (node.contact, node.state)).chain(entrances);
        all.filter(|(_, state)| matches!(state, State::Silent { .. } | State::Answered { stores: false, .. }))
            .filter(move |(node, _)| radius.is_none_or(|radius| node.id.distance(self.target) < radius))
            .map(|(node, _)| node.at)
    }

    /// Returns the distance of the eighth node that has answered, but only once, and only if the lookup is done.
    pub(super) fn take_radius(&mut self) -> Option<Distance> {
        if self.is_measured || !self.is_done() {
            return None;
        }
        self.is_measured = true;
        self.answered(K).nth(K - 1).map(|(contact, _)| contact.id.distance(self.target))
    }

    /// Treats the nodes that are closer than `crowd` as a crowd, so that the lookup also asks the nodes behind them.
    pub(super) fn pass_over(&mut self, crowd: u64) {
        self.crowd = crowd;
    }

    /// Returns the nodes in the window of this width that have answered, closest first, each with its number of hops.
    pub(super) fn answered(&self, width: usize) -> impl Iterator<Item = (Contact, u32)> {
        self.window(width).filter(|node| node.list().is_some()).map(|node| (node.contact, node.depth))
    }

    /// Adds addresses at which nodes may be.
    pub(super) fn enter(&mut self, entrances: impl Iterator<Item = Endpoint>) {
        for at in entrances {
            if self.by_distance.values().all(|candidate| candidate.contact.at != at) {
                self.entrances.entry(at).or_insert((State::Known, None));
            }
        }
    }
}

impl Candidate {
    const fn may_store(&self) -> bool {
        !matches!(self.state, State::Answered { stores: false, .. })
    }

    /// Returns `None` if the node has not answered.
    const fn list(&self) -> Option<List> {
        if let State::Answered { list, .. } = self.state { Some(list) } else { None }
    }
}
