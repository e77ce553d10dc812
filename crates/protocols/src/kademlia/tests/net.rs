//! An in-memory network of Kademlia machines for tests. Messages arrive after a fixed latency.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use netbelt_wire::time::Time;

use crate::host::{Host, Output};
use crate::kademlia::{
    Body, Command, Config, Contact, Endpoint, Event, Family, Found, Item, Kademlia, Message, Place, Reply, RequestId,
    Search, Store, Stored,
};
use crate::protocol::Input;

const LATENCY: Duration = Duration::from_millis(10);
/// libtorrent bans an address at 50 datagrams within ten seconds, and its own operations need 20 of them for responses.
const BAN_QUERIES: usize = 30;

pub(super) struct Net {
    pub(super) now: Time,
    pub(super) hosts: BTreeMap<Endpoint, Host<Kademlia>>,
    in_flight: VecDeque<(Time, Endpoint, Endpoint, Message)>,
    /// Nodes that neither send nor receive messages.
    pub(super) offline: BTreeSet<Endpoint>,
    /// Nodes whose messages take 250 ms to arrive.
    pub(super) slow: BTreeSet<Endpoint>,
    /// Modifies each reply before it is sent. The first argument is the sender.
    pub(super) tamper: fn(Endpoint, &mut Reply),
    /// The node whose next outgoing message is dropped.
    pub(super) loses_next: Option<Endpoint>,
    /// Nodes that act like libtorrent: they do not claim to be netbelt, and ignore an address that sends too many queries.
    pub(super) strict: BTreeSet<Endpoint>,
    /// The times of the last queries that a strict node has received from an address. They stop changing at a ban.
    arrivals: BTreeMap<(Endpoint, IpAddr), VecDeque<Time>>,
    pub(super) events: Vec<(Endpoint, Event)>,
    pub(super) sent: Vec<(Endpoint, Endpoint, Message)>,
    requests: u64,
}

/// Returns the address of node `number`. All nodes are in one local network.
pub(super) fn at(number: u8) -> Endpoint {
    Endpoint::new([10, 0, 0, number].into(), 6881)
}

pub(super) fn config(number: u8) -> Config {
    Config::new(number.into())
}

impl Net {
    /// Starts `nodes` nodes that bootstrap from node 1, and runs the network for one minute.
    pub(super) fn with_nodes(nodes: u8) -> Self {
        let mut net = Self {
            now: Time::ZERO,
            hosts: BTreeMap::new(),
            in_flight: VecDeque::new(),
            offline: BTreeSet::new(),
            slow: BTreeSet::new(),
            tamper: |_, _| {},
            loses_next: None,
            strict: BTreeSet::new(),
            arrivals: BTreeMap::new(),
            events: Vec::new(),
            sent: Vec::new(),
            requests: 0,
        };
        for number in 1..=nodes {
            net.start(at(number), config(number));
            if number > 1 {
                net.command(at(number), Command::Bootstrap(vec![at(1)]));
            }
        }
        net.run(Duration::from_secs(60));
        net
    }

    pub(super) fn start(&mut self, at: Endpoint, config: Config) {
        self.start_node(at, Kademlia::new(config));
    }

    pub(super) fn start_node(&mut self, at: Endpoint, node: Kademlia) {
        let seed = node.config().seed;
        self.hosts.insert(at, Host::new(node, seed));
        self.step(at, Input::Started);
    }

    pub(super) fn node(&self, at: Endpoint) -> &Kademlia {
        self.hosts[&at].machine()
    }

    pub(super) fn command(&mut self, at: Endpoint, command: Command) {
        self.step(at, Input::Requested(command));
    }

    pub(super) fn step(&mut self, at: Endpoint, input: Input<Kademlia>) {
        self.hosts.get_mut(&at).expect("a node").step(self.now, input);
        self.process_outputs(at);
    }

    fn process_outputs(&mut self, at: Endpoint) {
        while let Some(output) = self.hosts.get_mut(&at).and_then(Host::next_output) {
            match output {
                Output::Send { .. } if self.loses_next.take_if(|node| *node == at).is_some() => {}
                Output::Send { to, mut message } => {
                    if let Body::Reply(reply) = &mut message.body {
                        (self.tamper)(at, reply);
                    }
                    message.client.take_if(|_| self.strict.contains(&at));
                    self.sent.push((at, to, message.clone()));
                    let arrival = self.now + if self.slow.contains(&at) { 25 * LATENCY } else { LATENCY };
                    let place = self.in_flight.partition_point(|(other, ..)| *other <= arrival);
                    self.in_flight.insert(place, (arrival, at, to, message));
                }
                Output::Emit(event) => self.events.push((at, event)),
            }
        }
    }

    /// Fires the next timer or delivers the next message. Returns false if nothing is due by `end`.
    fn advance(&mut self, end: Time) -> bool {
        let timer = self.hosts.iter().filter(|(at, _)| !self.offline.contains(at));
        let timer = timer.filter_map(|(at, host)| Some((host.next_deadline()?, *at))).min();
        let arrival = self.in_flight.front().map(|(arrival, ..)| *arrival);
        match (timer, arrival) {
            (Some((ring, at)), _) if ring <= end && arrival.is_none_or(|arrival| ring < arrival) => {
                self.now = self.now.max(ring);
                self.hosts.get_mut(&at).expect("a node").fire_due(self.now);
                self.process_outputs(at);
            }
            (_, Some(arrival)) if arrival <= end => {
                self.now = arrival;
                let (_, from, to, message) = self.in_flight.pop_front().expect("it is the first");
                let is_online = !self.offline.contains(&to) && !self.offline.contains(&from);
                if self.hosts.contains_key(&to) && is_online && !self.is_banned(from, to, &message) {
                    self.step(to, Input::Received { from, message });
                }
            }
            _ => {
                self.now = end;
                return false;
            }
        }
        true
    }

    /// Counts a query, and returns true if its receiver has banned the sender's address.
    fn is_banned(&mut self, from: Endpoint, to: Endpoint, message: &Message) -> bool {
        if !self.strict.contains(&to) {
            return false;
        }
        let times = self.arrivals.entry((to, from.ip())).or_default();
        let is_flood =
            |times: &VecDeque<Time>| times.get(BAN_QUERIES - 1).is_some_and(|last| last.since(times[0]).as_secs() < 10);
        if !is_flood(times) && matches!(message.body, Body::Query(_)) {
            times.push_back(self.now);
            times.drain(..times.len().saturating_sub(BAN_QUERIES));
        }
        is_flood(times)
    }

    pub(super) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.advance(end) {}
    }

    fn request<T>(
        &mut self,
        at: Endpoint,
        command: impl FnOnce(RequestId) -> Command,
        end: impl Fn(&Event) -> Option<T>,
    ) -> T {
        self.requests += 1;
        self.command(at, command(RequestId(self.requests)));
        let deadline = self.now + Duration::from_secs(60);
        loop {
            let result = self.events.iter().find_map(|(node, event)| if *node == at { end(event) } else { None });
            if let Some(result) = result {
                self.events.retain(|(node, event)| *node != at || end(event).is_none());
                return result;
            }
            assert!(self.advance(deadline), "it ends in time");
        }
    }

    pub(super) fn search(&mut self, at: Endpoint, search: Search) -> Found {
        let timeout = Duration::from_secs(20);
        self.request(
            at,
            |id| Command::Search { id, search, timeout, trace: false },
            |event| if let Event::Found { found, .. } = event { Some(*found.clone()) } else { None },
        )
    }

    pub(super) fn store(&mut self, at: Endpoint, what: Store, places: Vec<Place>) -> Stored {
        let timeout = Duration::from_secs(20);
        self.request(
            at,
            |id| Command::Store { id, what, places, timeout },
            |event| if let Event::Stored { stored, .. } = event { Some(stored.clone()) } else { None },
        )
    }

    /// Searches for the closest nodes and stores the item on them.
    pub(super) fn put(&mut self, at: Endpoint, item: &Item) -> Stored {
        let found = self.get(at, item);
        self.store(at, Store::Item { item: item.clone(), cas: None }, found.places)
    }

    pub(super) fn get(&mut self, at: Endpoint, item: &Item) -> Found {
        let salt = item.signed.as_ref().map_or_default(|signed| signed.salt.clone());
        self.search(at, Search::Item { target: item.target(), salt, first: false })
    }

    pub(super) fn contact(&self, number: u8) -> Contact {
        Contact { id: self.node(at(number)).id(Family::V4).expect("it is there"), at: at(number) }
    }
}
