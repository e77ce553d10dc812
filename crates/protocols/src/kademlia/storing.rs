//! The state of a request to store an item or an announcement on several nodes.
//!
//! Some nodes confirm a `put` without storing the item. A copy therefore counts only after it has been read back.

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::api::{Place, Store, Stored, count_nodes};
use super::message::{Contact, Method, Refusal, Reply};

/// Number of attempts of each query.
const ATTEMPTS: u8 = 2;
/// Number of attempts while the data has fewer than `ENOUGH_COPIES`. In a small network, no other node makes up for a lost query.
const MAX_ATTEMPTS: u8 = 6;
pub(super) const ENOUGH_COPIES: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct StoreState {
    data: Store,
    pub(super) places: Vec<Place>,
    pub(super) deadline: Time,
    /// The progress of the request on each node in `places`.
    steps: Vec<Step>,
    /// The nodes that have stored the data.
    holders: Vec<Contact>,
    stored: Stored,
}

/// The progress of a store request on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Write,
    /// Reads the item back to check that the node has stored it. `conflict` holds the error code if the write failed with a version
    /// conflict. The item is read back even then, because a retried write can conflict with its own first attempt.
    Read {
        conflict: Option<i64>,
    },
    Done,
}

impl StoreState {
    /// Creates the state of a store request. `own` holds the results of storing the item locally, with one result per address family.
    pub(super) fn new(data: Store, places: Vec<Place>, deadline: Time, own: Vec<Result<Contact, Refusal>>) -> Self {
        let steps = vec![Step::Write; places.len()];
        let mut storing = Self { data, places, deadline, steps, holders: Vec::new(), stored: Stored::default() };
        for result in own {
            match result {
                Ok(holder) => storing.holders.push(holder),
                Err(refusal) => storing.count_refusal(refusal.code),
            }
        }
        storing
    }

    pub(super) fn step(&self, place: usize) -> Option<Step> {
        self.steps.get(place).copied()
    }

    /// Returns how often a query is sent before its node counts as silent.
    pub(super) fn attempts(&self) -> u8 {
        if count_nodes(self.holders.iter().copied()) < ENOUGH_COPIES { MAX_ATTEMPTS } else { ATTEMPTS }
    }

    /// Returns the next query for the node at index `place`. `own_port` is the UDP port of this node, or 0 if unknown.
    pub(super) fn method(&self, place: usize, own_port: u16) -> Method {
        let Place { token, has, .. } = &self.places[place];
        match (&self.data, self.steps[place]) {
            (Store::Item { item, .. }, Step::Read { .. }) => Method::Get { target: item.target(), seq: None },
            (Store::Item { item, cas }, Step::Write | Step::Done) => {
                // `cas` is the expected version for a compare-and-swap. Omit it if the node has no item, as BEP 44 specifies. Also omit it
                // if the node has an older version, because the compare-and-swap would always fail there.
                let cas = cas.filter(|cas| has.as_ref().is_some_and(|(seq, _)| seq >= cas));
                Method::Put { token: token.clone(), item: item.clone(), cas }
            }
            (Store::Peer { info_hash, port: None }, _) if own_port != 0 => {
                Method::AnnounceSourcePort { info_hash: *info_hash, port: own_port, token: token.clone() }
            }
            (Store::Peer { info_hash, port }, _) => {
                Method::AnnouncePeer { info_hash: *info_hash, port: *port, token: token.clone() }
            }
        }
    }

    /// Records the response of the node at index `place`, and returns the next step for that node.
    pub(super) fn on_response(&mut self, place: usize, response: Result<&Reply, &Refusal>) -> Step {
        let contact = self.places[place].contact;
        let mut next = Step::Done;
        match (&self.data, self.steps[place], response) {
            (_, Step::Done, _) => {}
            (Store::Item { .. }, Step::Write, Ok(_)) if !mutant!("dht_put_not_read_back") => {
                next = Step::Read { conflict: None };
            }
            (
                Store::Item { .. },
                Step::Write,
                Err(Refusal { code: code @ (Refusal::CAS_MISMATCH | Refusal::SEQ_TOO_OLD), .. }),
            ) => {
                next = Step::Read { conflict: Some(*code) };
            }
            (_, Step::Write, Err(refusal)) => self.count_refusal(refusal.code),
            (Store::Item { item, .. }, Step::Read { conflict }, response) => {
                match (response.ok().and_then(|reply| reply.item.as_ref()), conflict) {
                    (Some(read), _) if read.value == item.value && read.seq() == item.seq() => {
                        self.holders.push(contact);
                    }
                    (_, Some(code)) => self.count_refusal(code),
                    (Some(read), None) if read.signed.is_some() && read.seq() >= item.seq() => {
                        self.count_refusal(Refusal::SEQ_TOO_OLD);
                    }
                    (_, None) => self.stored.missing += 1,
                }
            }
            (_, Step::Write | Step::Read { .. }, _) => self.holders.push(contact),
        }
        self.steps[place] = next;
        next
    }

    /// Stops waiting for the node at index `place`.
    pub(super) fn abandon(&mut self, place: usize) {
        match std::mem::replace(&mut self.steps[place], Step::Done) {
            Step::Read { conflict: Some(code) } => self.count_refusal(code),
            Step::Write | Step::Read { conflict: None } => self.stored.silent += 1,
            Step::Done => {}
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.steps.iter().all(|step| *step == Step::Done)
    }

    pub(super) fn end(mut self) -> Stored {
        for place in 0..self.places.len() {
            self.abandon(place);
        }
        Stored { copies: count_nodes(self.holders), ..self.stored }
    }

    fn count_refusal(&mut self, code: i64) {
        *self.stored.refused.entry(code).or_default() += 1;
    }
}
