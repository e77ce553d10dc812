//! What keeps a node in the network: to find others, to know who is still there, to forget what nobody renews.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::ask::{Event, Search};
use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::message::{Contact, Reply};
use super::node::{Kademlia, Timer};
use super::question::{Purpose, SearchId, free_if_empty};
use crate::mutant;
use crate::protocol::{Effects, Time};

/// After so long a node that looks for its neighbours takes what it has.
const JOIN: Duration = Duration::from_secs(20);
/// Between two looks while there is much to do, and otherwise: old nodes and old items can wait for as long.
const SOON: RangeInclusive<Duration> = Duration::from_millis(500)..=Duration::from_millis(1000);
const LATER: RangeInclusive<Duration> = Duration::from_secs(30)..=Duration::from_secs(60);
/// Parts of the table that are looked after at a time.
const FILLS: usize = 4;
/// Addresses that are kept for when few nodes are known.
const ENTRANCES: usize = 64;

impl Kademlia {
    pub(super) fn start(&mut self, now: Time, out: &mut Effects<Self>) {
        for family in self.families() {
            self.join(now, family, out);
        }
        out.set_timer(Timer::Upkeep, SOON);
    }

    /// There is more to do than usual.
    pub(super) fn keep_up_soon(out: &mut Effects<Self>) {
        out.set_timer(Timer::Upkeep, SOON);
    }

    fn families(&self) -> Vec<Family> {
        self.networks.keys().copied().collect()
    }

    /// Addresses where others may be.
    pub(super) fn bootstrap(&mut self, now: Time, mut entrances: Vec<Endpoint>, out: &mut Effects<Self>) {
        entrances.retain(|at| at.can_be_asked());
        entrances.extend(&self.config.contacts); // whom it knew may be back
        entrances.truncate(ENTRANCES);
        self.entrances = entrances;
        for family in self.families() {
            if self.entrances.iter().all(|at| at.family() != family) {
                continue;
            }
            // Running searches also ask at these addresses, unless they know other nodes.
            let is_alone = self.networks[&family].table.len() == 0;
            let running = self.searches.keys().copied().filter(|id| is_alone || matches!(id, SearchId::Join(..)));
            for id in running.collect::<Vec<_>>() {
                if let Some(lookup) = self.searches.get_mut(&id).and_then(|search| search.lookups.get_mut(&family)) {
                    lookup.enter(self.entrances.iter().copied().filter(|at| at.family() == family));
                    self.go_on(now, id, out);
                }
            }
            self.join(now, family, out);
        }
    }

    /// Looks for the nodes around this one: who is asked learns of it, too (Kademlia §2.3).
    fn join(&mut self, now: Time, family: Family, out: &mut Effects<Self>) {
        if self.searches.keys().all(|id| !matches!(id, SearchId::Join(of, _) if *of == family)) {
            self.joins += 1;
            let own = self.networks[&family].id;
            self.search(now, SearchId::Join(family, self.joins), Search::Nodes(own), now + JOIN, false, out);
        }
    }

    /// That search has ended.
    pub(super) fn on_joined(&mut self, family: Family, out: &mut Effects<Self>) {
        let Some(network) = self.networks.get_mut(&family) else { return };
        let nodes = network.table.len();
        let had_joined = std::mem::replace(&mut network.has_joined, nodes > 0);
        if nodes == 0 {
            out.emit(Event::Alone { family });
        } else if !had_joined {
            out.emit(Event::Bootstrapped { family, nodes });
            out.set_timer(Timer::Upkeep, SOON);
        }
    }

    /// A node has answered: it is there, under this name.
    pub(super) fn hear(
        &mut self,
        now: Time,
        who: Contact,
        took: Duration,
        you_are: Option<Endpoint>,
        out: &mut Effects<Self>,
    ) {
        let family = who.at.family();
        let Some(network) = self.networks.get_mut(&family) else { return };
        let was_alone = network.table.len() == 0;
        network.table.on_answer(now, who, took);
        let elected = you_are.and_then(|seen| network.votes.vote(who.at, seen));
        if let Some(ip) = elected
            && !network.id.fits(ip)
        {
            let id = self.random_id().for_address(ip);
            if let Some(network) = self.networks.get_mut(&family) {
                network.rename(id);
            }
            out.emit(Event::Renamed { endpoint: Endpoint::new(ip, 0), id });
            self.searches.retain(|id, _| !matches!(id, SearchId::Join(of, _) if *of == family)); // they are others now
            self.join(now, family, out);
        } else if was_alone && !self.config.read_only {
            self.join(now, family, out);
        }
    }

    /// Asks those that an answer tells of whether they are there, as far as the table has room for them. True when there are some.
    pub(super) fn meet_all(&mut self, now: Time, reply: &Reply, from: Endpoint, out: &mut Effects<Self>) -> bool {
        let mut is_any = false;
        for who in reply.plausible(from) {
            let Some(network) = self.networks.get_mut(&who.at.family()) else { continue };
            if mutant!("dht_closest_from_hearsay") {
                network.table.on_answer(now, who, Duration::ZERO);
            }
            if network.table.has_room_for(who) && self.newcomers.allows(now, who.at) {
                self.ask(now, who.at, Some(who.id), Purpose::Check, out);
                is_any = true;
            }
        }
        is_any
    }

    /// Begins the handovers that are due.
    pub(super) fn hand_over(&mut self, now: Time, out: &mut Effects<Self>) {
        for family in [Family::V4, Family::V6] {
            let Some(network) = self.networks.get_mut(&family) else { continue };
            let offers = network.handovers.next_offers(now, network.id, &mut network.table, &network.items);
            if let Some(at) = network.handovers.resume_at {
                self.deadlines.set(now, at, out);
            }
            for (to, target) in offers {
                self.ask(now, to.at, Some(to.id), Purpose::Offer { target, is_put: false, again: false }, out);
            }
        }
    }

    /// Continues an offer after an answer: sends the item if the other node lacks it.
    pub(super) fn on_offer_answer(
        &mut self,
        now: Time,
        to: Endpoint,
        (target, is_put): (Id, bool),
        reply: Option<&Reply>,
        out: &mut Effects<Self>,
    ) {
        let Some(network) = self.networks.get_mut(&to.family()) else { return };
        if !network.handovers.waits_for(to, target, is_put) {
            return;
        }
        let lacks_item = |reply: &&Reply| match network.items.get(target) {
            Some(item) if item.signed.is_some() => reply.seq < item.seq(),
            Some(_) => reply.item.is_none(),
            None => false,
        };
        match reply.filter(|_| !is_put).filter(lacks_item) {
            Some(Reply { id, token: Some(token), .. }) => {
                network.handovers.set_token(to, target, token.clone());
                self.ask(now, to, Some(*id), Purpose::Offer { target, is_put: true, again: false }, out);
            }
            Some(_) | None => network.handovers.end_offer(to, target),
        }
    }

    pub(super) fn keep_up(&mut self, now: Time, out: &mut Effects<Self>) {
        self.pace.prune(now);
        self.absent.prune(now);
        free_if_empty(&mut self.questions);
        free_if_empty(&mut self.searches);
        let (mut asks, mut alone) = (Vec::new(), Vec::new());
        for (family, network) in &mut self.networks {
            network.tokens.turn(now, &mut self.rng);
            network.peers.expire(now);
            for target in network.items.expire(now) {
                out.emit(Event::Expired { target });
            }
            if network.table.len() == 0 {
                network.has_joined = false;
                alone.push(*family);
                out.emit(Event::Alone { family: *family });
                continue;
            }
            if self.config.read_only {
                continue;
            }
            for _ in 0..FILLS {
                let Some(target) = network.table.thin(now, &mut self.rng) else { break };
                let closest = network.table.closest(target, 1);
                asks.extend(closest.first().map(|closest| (*closest, Purpose::Fill(target))));
            }
            asks.extend(network.table.stale(now).map(|stale| (stale, Purpose::Check)));
        }
        out.set_timer(Timer::Upkeep, if asks.is_empty() { LATER } else { SOON });
        for family in alone {
            if self.entrances.iter().any(|at| at.family() == family) {
                self.join(now, family, out);
            }
        }
        for (contact, purpose) in asks {
            self.ask(now, contact.at, Some(contact.id), purpose, out);
        }
    }
}
