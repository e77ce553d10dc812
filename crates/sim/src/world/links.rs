//! Slow and far links, as the servers' `net::link` uses them.
//!
//! Each direction has a main lane, on which messages queue for the bandwidth, and an urgent lane for pulses and urgent messages. Nothing is
//! lost while the connection lasts. Like the real driver, the links report [observations](Observation) to the machines.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use netbelt_protocols::protocol::{Observation, PART_BYTES, Protocol, Report};
use netbelt_wire::defaults::RECONNECT;
use netbelt_wire::time::Time;
use netbelt_wire::trace::event::{Loss, What};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::World;
use crate::faults::{Kind, draw_within, happens, pick};
use crate::observe::Observable;

/// The time between two short silences.
const SILENCE_GAP: RangeInclusive<Duration> = Duration::from_millis(500)..=Duration::from_secs(2);
/// The largest message that a narrow link passes.
const SMALL_BYTES: usize = 1400;
/// TCP measures a stall from its first retransmission.
const RETRANSMISSION: Duration = Duration::from_millis(200);
// The next two are the constants of the real driver.
const REPORT_INTERVAL: Duration = Duration::from_millis(20);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The properties of a link.
#[derive(Clone, Copy, Debug)]
pub struct Network {
    /// Bandwidth of each direction of each link.
    pub(crate) kilobits: u64,
    /// True if the link loses full-sized packets, as with a wrong MTU.
    pub(crate) is_narrow: bool,
    pub(crate) round_trip: Duration,
    /// The longest time that urgent packets wait in a router behind those of the main lane.
    queueing: Duration,
    /// The longest of the silences in which TCP replaces lost packets. Each affects all links of one node.
    pub(crate) silence: Duration,
}

impl Network {
    pub(crate) const SILENCE: Kind = Kind::Own("silence");

    /// Uses random numbers of its own, so that the other settings of a seed are the same with and without links.
    pub(crate) fn draw(seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(1);
        let [round_trip, queueing, silence] = [[1, 50, 200, 400], [0, 0, 20, 100], [0, 0, 100, 300]]
            .map(|millis| Duration::from_millis(pick(rng, &millis)));
        Self { kilobits: 1000 * pick(rng, &[5, 10, 20, 100]), is_narrow: false, round_trip, queueing, silence }
    }

    pub(crate) const fn transmission_time(&self, bytes: usize) -> Duration {
        Duration::from_micros(bytes as u64 * 8000 / self.kilobits)
    }

    /// Returns the silence after which a connection breaks.
    pub(crate) fn stall_timeout(&self) -> Duration {
        Duration::from_secs(1 + (12 * self.round_trip + Duration::from_millis(500)).as_secs())
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kilobits, round_trip, queueing, silence, is_narrow: _ } = self;
        let megabits = kilobits / 1000;
        write!(
            f,
            "links of {megabits} Mbit/s, round trip {round_trip:?}, queues up to {queueing:?}, silences up to {silence:?}"
        )
    }
}

pub(super) struct Links<P: Protocol> {
    network: Network,
    /// The nodes whose links differ from `network`.
    degraded: BTreeMap<P::Peer, Network>,
    by_direction: BTreeMap<Direction<P::Peer>, Link<P::Message>>,
}

/// The sender and the receiver.
type Direction<Peer> = (Peer, Peer);

#[derive(Clone, Copy)]
pub(super) enum LinkEvent<Peer> {
    Deliver {
        from: Peer,
        to: Peer,
    },
    /// A blocked connection times out.
    Stalled {
        from: Peer,
        to: Peer,
    },
    /// An attempt to connect ends.
    Dialled {
        from: Peer,
        to: Peer,
    },
    Pulse {
        node: Peer,
        boot: u64,
    },
    Silence,
}

/// One direction between two nodes.
struct Link<M> {
    is_up: bool,
    /// Only the first refusal after a connection is reported.
    reports_refusal: bool,
    dialled_at: Option<Time>,
    deliver_at: Option<Time>,
    /// Set while a message that cannot pass blocks the main lane.
    breaks_at: Option<Time>,
    main: VecDeque<Parcel<M>>,
    urgent: VecDeque<Parcel<M>>,
    /// When the main lane has transmitted its last byte.
    idle_at: Time,
    silent_until: Time,
    next_report: Time,
    next_probe: Time,
    /// The travel time of the latest pulse in the other direction, until a pulse has echoed it.
    to_echo: Option<Duration>,
    delivered_bytes: usize,
}

struct Parcel<M> {
    arrives_at: Time,
    /// Zero on the urgent lane.
    bytes: usize,
    content: Content<M>,
}

enum Content<M> {
    /// `delay` is that of the fault `delay`, which is added at the end of the link.
    Message {
        id: u64,
        message: M,
        delay: Duration,
    },
    Pulse {
        sent: Time,
        is_contact: bool,
        echo: Option<Duration>,
        report: Option<Report>,
    },
}

impl<M> Link<M> {
    const fn new() -> Self {
        Self {
            is_up: false,
            reports_refusal: false,
            dialled_at: None,
            deliver_at: None,
            breaks_at: None,
            main: VecDeque::new(),
            urgent: VecDeque::new(),
            idle_at: Time::ZERO,
            silent_until: Time::ZERO,
            next_report: Time::ZERO,
            next_probe: Time::ZERO,
            to_echo: None,
            delivered_bytes: 0,
        }
    }

    fn push_main(&mut self, now: Time, network: &Network, bytes: usize, content: Content<M>) {
        self.idle_at = now.max(self.idle_at).max(self.silent_until) + network.transmission_time(bytes);
        self.main.push_back(Parcel { arrives_at: self.idle_at + network.round_trip / 2, bytes, content });
    }

    fn push_urgent(&mut self, now: Time, network: &Network, content: Content<M>) {
        let arrives_at = now + self.idle_at.since(now).min(network.queueing) + network.round_trip / 2;
        self.urgent.push_back(Parcel { arrives_at, bytes: 0, content });
    }

    /// The main lane transmits nothing meanwhile, so all of its messages arrive later.
    fn fall_silent(&mut self, now: Time, length: Duration) {
        let added = (now + length).since(self.silent_until.max(now));
        self.silent_until = self.silent_until.max(now + length);
        self.idle_at = self.idle_at + added;
        for parcel in &mut self.main {
            parcel.arrives_at = parcel.arrives_at + added;
        }
    }

    /// Returns the time of the next report of an incomplete message.
    fn report_at(&self, network: &Network) -> Option<Time> {
        let parcel = self.main.front()?;
        let rest = network.transmission_time(parcel.bytes.checked_sub(PART_BYTES)?);
        Some(Time::after_epoch(parcel.arrives_at.since_epoch().saturating_sub(rest)).max(self.next_report))
    }

    fn next_at(&self, network: &Network) -> Option<Time> {
        let arrivals = self.main.front().into_iter().chain(self.urgent.front()).map(|parcel| parcel.arrives_at);
        arrivals.chain(self.report_at(network)).min().map(|at| at.max(self.silent_until))
    }

    fn pop_due(&mut self, now: Time) -> Option<Parcel<M>> {
        let is_due = |parcel: &mut Parcel<M>| parcel.arrives_at.max(self.silent_until) <= now;
        let parcel = self.urgent.pop_front_if(is_due).or_else(|| self.main.pop_front_if(is_due))?;
        self.delivered_bytes += parcel.bytes;
        Some(parcel)
    }
}

impl<P: Observable> World<P> {
    /// Connects the nodes by links. Call this before the first event.
    pub(crate) fn set_network(&mut self, network: Network) {
        self.links = Some(Links { network, degraded: BTreeMap::new(), by_direction: BTreeMap::new() });
        for node in self.peers.clone() {
            self.open_links(node);
        }
        self.schedule_link_event(*SILENCE_GAP.start(), LinkEvent::Silence);
    }

    pub(crate) const fn has_links(&self) -> bool {
        self.links.is_some()
    }

    /// Replaces the properties of the links of `node`, for later messages.
    pub(crate) fn degrade(&mut self, node: P::Peer, network: Network) {
        self.trace.hash_in(self.now, format_args!("{node:?} has {network:?}"));
        self.links.as_mut().expect("the world has links").degraded.insert(node, network);
    }

    /// Returns the time that a forwarded write spends on the links. It is zero without links.
    pub(crate) fn request_time(&self) -> Duration {
        self.links.as_ref().map_or(Duration::ZERO, |links| 2 * links.network.round_trip)
    }

    /// Returns the bytes that have arrived at `node` on all main lanes.
    pub(crate) fn bytes_received(&self, node: P::Peer) -> usize {
        let links = self.links.iter().flat_map(|links| &links.by_direction);
        links.filter(|((_, to), _)| *to == node).map(|(_, link)| link.delivered_bytes).sum()
    }

    /// Holds everything on the links of `node` for `length`. A long silence breaks the connections.
    pub(crate) fn silence(&mut self, node: P::Peer, length: Duration) {
        let now = self.now;
        let breaks = length >= self.network().stall_timeout();
        self.trace.hash_in(now, format_args!("{node:?} is silent for {length:?}"));
        for (from, to) in self.others(node).into_iter().flat_map(|other| [(node, other), (other, node)]) {
            self.link(from, to).fall_silent(now, length);
            if breaks {
                self.break_link(from, to);
            }
        }
    }

    pub(super) fn end_silences(&mut self) {
        if let Some(links) = &mut self.links {
            links.network.silence = Duration::ZERO;
        }
    }

    /// Starts to dial the peers of a node that has started.
    pub(super) fn open_links(&mut self, node: P::Peer) {
        let Some(round_trip) = self.links.as_ref().map(|links| links.network.round_trip) else { return };
        for other in self.others(node) {
            self.link(node, other).reports_refusal = false;
            self.dial(node, other, 2 * round_trip);
            if self.link(other, node).dialled_at.is_none() {
                self.dial(other, node, 2 * round_trip);
            }
        }
        self.schedule_link_event(Duration::ZERO, LinkEvent::Pulse { node, boot: self.nodes[&node].boot });
    }

    /// Ends the connections of a node that has crashed. Half of the crashes take the machine down, which then refuses no connection.
    pub(super) fn close_links(&mut self, node: P::Peer) {
        if self.links.is_some() {
            let refuses = happens(&mut self.rng, 500_000);
            for other in self.others(node) {
                self.break_link(node, other);
                self.break_link(other, node);
                self.link(other, node).reports_refusal &= refuses;
            }
        }
    }

    /// Ends a connection, and drops its messages.
    pub(super) fn break_link(&mut self, from: P::Peer, to: P::Peer) {
        let Some(round_trip) = self.links.as_ref().map(|links| links.network.round_trip) else { return };
        let link = self.link(from, to);
        if !std::mem::take(&mut link.is_up) {
            return;
        }
        link.idle_at = Time::ZERO;
        link.to_echo = None;
        link.breaks_at = None;
        for parcel in std::mem::take(&mut link.main).into_iter().chain(std::mem::take(&mut link.urgent)) {
            if let Content::Message { id, message, .. } = parcel.content {
                self.drop_message(id, from, to, &message);
            }
        }
        self.dial(from, to, *RECONNECT.start() + round_trip * 3 / 2);
    }

    pub(super) fn send_on_link(&mut self, id: u64, from: P::Peer, to: P::Peer, message: &P::Message, delay: Duration) {
        let now = self.now;
        let network = self.network_between(from, to);
        let link = self.link(from, to);
        if !link.is_up || (link.breaks_at.is_some() && !P::is_urgent(message)) {
            return self.drop_message(id, from, to, message);
        }
        let content = Content::Message { id, message: message.clone(), delay };
        if P::is_urgent(message) {
            link.push_urgent(now, &network, content);
        } else if network.is_narrow && P::message_bytes(message) > SMALL_BYTES {
            let stall = RETRANSMISSION + network.stall_timeout();
            link.breaks_at = Some(now + stall);
            self.schedule_link_event(stall, LinkEvent::Stalled { from, to });
            self.drop_message(id, from, to, message);
        } else {
            link.push_main(now, &network, P::message_bytes(message), content);
        }
        self.schedule_delivery(from, to);
    }

    /// Reports to a node that runs again after a pause how late its timers are.
    pub(super) fn report_lateness(&mut self, node: P::Peer) {
        if self.links.is_some()
            && self.remaining_pause(node).is_none()
            && let Some(state) = self.nodes.get_mut(&node)
            && std::mem::take(&mut state.is_late)
            && let Some(host) = &mut state.host
        {
            host.observe_lateness(self.now);
        }
    }

    pub(super) fn on_link_event(&mut self, event: LinkEvent<P::Peer>) {
        match event {
            LinkEvent::Deliver { from, to } => self.deliver(from, to),
            LinkEvent::Stalled { from, to } => {
                if Some(self.now) == self.link(from, to).breaks_at {
                    self.break_link(from, to);
                }
            }
            LinkEvent::Dialled { from, to } => self.on_dialled(from, to),
            LinkEvent::Pulse { node, boot } if self.nodes[&node].boot == boot => self.send_pulses(node, boot),
            LinkEvent::Silence if !self.network().silence.is_zero() => self.draw_silence(),
            LinkEvent::Pulse { .. } | LinkEvent::Silence => {}
        }
    }

    fn network(&self) -> Network {
        self.links.as_ref().expect("the world has links").network
    }

    fn network_between(&self, from: P::Peer, to: P::Peer) -> Network {
        let Links { network, degraded, .. } = self.links.as_ref().expect("the world has links");
        *degraded.get(&from).or_else(|| degraded.get(&to)).unwrap_or(network)
    }

    fn link(&mut self, from: P::Peer, to: P::Peer) -> &mut Link<P::Message> {
        self.links.as_mut().expect("the world has links").by_direction.entry((from, to)).or_insert_with(Link::new)
    }

    fn others(&self, node: P::Peer) -> Vec<P::Peer> {
        self.peers.iter().copied().filter(|other| *other != node).collect()
    }

    fn drop_message(&mut self, id: u64, from: P::Peer, to: P::Peer, message: &P::Message) {
        let why = if self.nodes.get(&to).is_some_and(|node| node.host.is_some()) { Loss::Cut } else { Loss::Down };
        self.record(|world| What::Lost(world.flight(id, from, to, message), why));
    }

    fn observe(&mut self, node: P::Peer, observation: Observation<P::Peer>) {
        self.trace.hash_in(self.now, format_args!("{node:?} observes {observation:?}"));
        self.report_lateness(node);
        self.nodes.get_mut(&node).and_then(|node| node.host.as_mut()).expect("it is up").observe(self.now, observation);
        self.settle(node);
    }

    fn dial(&mut self, from: P::Peer, to: P::Peer, takes: Duration) {
        self.link(from, to).dialled_at = Some(self.now + takes);
        self.schedule_link_event(takes, LinkEvent::Dialled { from, to });
    }

    fn on_dialled(&mut self, from: P::Peer, to: P::Peer) {
        let now = self.now;
        let round_trip = self.network_between(from, to).round_trip;
        if self.link(from, to).dialled_at.take_if(|at| *at == now).is_none() || self.machine(from).is_none() {
            return;
        }
        let is_paused = self.remaining_pause(from).or_else(|| self.remaining_pause(to)).is_some();
        let is_cut = self.cuts.contains(&(from, to));
        let listens = self.machine(to).is_some();
        let link = self.link(from, to);
        if !is_paused && !is_cut && link.silent_until <= now {
            if listens {
                link.is_up = true;
                link.reports_refusal = true;
                let host = self.nodes.get_mut(&from).and_then(|node| node.host.as_mut()).expect("it is up");
                host.observe(now, Observation::Connected(to));
                return self.observe(from, Observation::RoundTrip(to, round_trip));
            }
            if std::mem::take(&mut link.reports_refusal) {
                self.observe(from, Observation::Refused(to));
            }
        }
        if self.nodes.get(&to).is_some_and(|node| !node.retired) {
            let backoff = draw_within(&mut self.rng, &RECONNECT);
            self.dial(from, to, backoff + 2 * round_trip);
        }
    }

    fn send_pulses(&mut self, node: P::Peer, boot: u64) {
        let machine = self.machine(node).expect("it is up");
        let now = self.now;
        let audience = machine.audience();
        let report = machine.pulse_report(self.now);
        self.schedule_link_event(machine.pulse_interval(), LinkEvent::Pulse { node, boot });
        if self.remaining_pause(node).is_some() {
            return;
        }
        for to in self.others(node) {
            let network = self.network_between(node, to);
            let link = self.link(node, to);
            let is_contact = audience.contains(&to);
            if link.is_up && (is_contact || now >= link.next_probe) {
                link.next_probe = now + PROBE_INTERVAL;
                let echo = link.to_echo.take();
                link.push_urgent(now, &network, Content::Pulse { sent: now, is_contact, echo, report });
                self.schedule_delivery(node, to);
            }
        }
    }

    fn schedule_delivery(&mut self, from: P::Peer, to: P::Peer) {
        let network = self.network_between(from, to);
        let resumes_at = self.now.max(self.nodes[&to].paused_until);
        let link = self.link(from, to);
        if let Some(at) = link.next_at(&network).map(|at| at.max(resumes_at))
            && link.deliver_at.is_none_or(|earlier| at < earlier)
        {
            link.deliver_at = Some(at);
            self.schedule_link_event(at.since(self.now), LinkEvent::Deliver { from, to });
        }
    }

    fn deliver(&mut self, from: P::Peer, to: P::Peer) {
        let now = self.now;
        if self.link(from, to).deliver_at.take_if(|at| *at == now).is_none() {
            return;
        }
        if self.remaining_pause(to).is_none() {
            let signs = self.receive(from, to);
            // A node ignores the signs of life of a peer to which it cannot respond.
            if self.link(to, from).is_up {
                for sign in signs.into_iter().flatten() {
                    self.observe(to, sign);
                }
            }
        }
        self.schedule_delivery(from, to);
    }

    /// Passes on the messages that have arrived, and returns the signs of life. Only the latest pulse counts.
    fn receive(&mut self, from: P::Peer, to: P::Peer) -> [Option<Observation<P::Peer>>; 4] {
        let now = self.now;
        let network = self.network_between(from, to);
        let mut round_trip = None;
        let mut contact = None;
        let mut reported = None;
        while let Some(parcel) = self.link(from, to).pop_due(now) {
            match parcel.content {
                Content::Message { id, message, delay } => self.schedule_arrival(delay, id, from, to, message),
                Content::Pulse { sent, is_contact, echo, report } => {
                    self.link(to, from).to_echo = Some(now.since(sent));
                    round_trip = echo.map(|there| Observation::RoundTrip(from, there + now.since(sent)));
                    contact = is_contact.then_some(Observation::Pulse(from));
                    reported = contact.and(report).map(|report| Observation::Report(from, report));
                }
            }
        }
        let link = self.link(from, to);
        let is_receiving = link.report_at(&network).is_some_and(|at| at.max(link.silent_until) <= now);
        if is_receiving {
            link.next_report = now + REPORT_INTERVAL.max(network.transmission_time(PART_BYTES));
        }
        [round_trip, contact, reported, is_receiving.then_some(Observation::Receiving(from))]
    }

    fn draw_silence(&mut self) {
        let longest = self.network().silence;
        let node = pick(&mut self.rng, &self.peers);
        let length = draw_within(&mut self.rng, &(longest / 2..=longest));
        self.tally.count(Network::SILENCE);
        self.silence(node, length);
        let gap = draw_within(&mut self.rng, &SILENCE_GAP);
        self.schedule_link_event(length + gap, LinkEvent::Silence);
    }
}
