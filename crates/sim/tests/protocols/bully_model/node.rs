//! One node of the Bully model. It runs the real state machine with a simulated disk, clock and timers.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_protocols::bully::{Body, Bully, Config, Event, Id, Message, Promise, RoleName, Term, Timer};
use netbelt_protocols::protocol::{Effect, Effects, Input, Protocol};
use netbelt_wire::time::Time;

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct ModelNode {
    pub(crate) machine: Bully,
    pub(crate) timers: BTreeSet<Timer>,
    /// Number of hours by which the node's clock has jumped.
    hours: u8,
    /// Unsynced records, each followed by the outputs that must wait until that record is synced.
    waiting: Vec<Waiting>,
    /// The vote on the node's disk, which survives a crash.
    pub(crate) disk: Option<Promise>,
    /// The argument of [`Bully::await_peers`], after a wipe or a change of the list.
    doubted: Option<Term>,
}

/// A record or output that is queued until a disk sync.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Waiting {
    Record(Promise),
    Output(Output),
}

/// An effect that is visible outside the node.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(crate) enum Output {
    Send(Id, Message),
    /// The node announced that it is the leader of this term.
    BecameLeader(Term),
}

impl ModelNode {
    pub(crate) fn new(config: Config) -> Self {
        let machine = Bully::recover(config, []).expect("the model's configuration works");
        let mut node =
            Self { machine, timers: BTreeSet::new(), hours: 0, waiting: Vec::new(), disk: None, doubted: None };
        node.step(Input::Started, &mut Vec::new()); // the messages that the node sends at its start are dropped
        node
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.machine.role() == RoleName::Leader
    }

    pub(crate) const fn is_writing(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns the number of votes that are not yet durable.
    pub(crate) fn unsynced_records(&self) -> usize {
        self.waiting.iter().filter(|waiting| matches!(waiting, Waiting::Record(_))).count()
    }

    pub(crate) const fn jump(&mut self) {
        self.hours += 1;
    }

    pub(crate) fn elapse(&mut self, timer: Timer, outputs: &mut Vec<Output>) {
        self.timers.remove(&timer);
        self.step(Input::Elapsed(timer), outputs);
    }

    /// Discards the unsynced records and restarts the node.
    pub(crate) fn crash(&mut self, outputs: &mut Vec<Output>) {
        self.restart(self.machine.config().clone(), outputs);
    }

    pub(crate) fn wipe(&mut self, outputs: &mut Vec<Output>) {
        self.disk = None;
        self.doubted = Some(Term(0));
        self.crash(outputs);
    }

    /// Restarts the node with other peers.
    pub(crate) fn change_list(&mut self, peers: BTreeSet<Id>, outputs: &mut Vec<Output>) {
        self.doubted = Some(self.disk.map_or(Term(0), |vote| vote.term));
        self.restart(Config { peers, ..self.machine.config().clone() }, outputs);
    }

    fn restart(&mut self, config: Config, outputs: &mut Vec<Output>) {
        self.machine = Bully::recover(config, self.disk).expect("it did before");
        if let Some(doubted) = self.doubted {
            self.machine.await_peers(doubted, self.machine.config().peers.clone());
        }
        self.timers.clear();
        self.waiting.clear();
        self.step(Input::Started, outputs);
    }

    /// Makes the oldest unsynced record durable. Moves the outputs that were waiting for this record to `outputs`.
    pub(crate) fn sync(&mut self, outputs: &mut Vec<Output>) {
        let mut waiting = std::mem::take(&mut self.waiting).into_iter().peekable();
        if let Some(Waiting::Record(vote)) = waiting.next() {
            self.disk = Some(vote);
        }
        while let Some(Waiting::Output(output)) = waiting.next_if(|next| matches!(next, Waiting::Output(_))) {
            outputs.push(output);
        }
        self.waiting = waiting.collect();
    }

    pub(crate) fn step(&mut self, input: Input<Bully>, outputs: &mut Vec<Output>) {
        // Time does not pass in this model, except in jumps of whole hours. Every input after `Started` arrives one second past the hour.
        // That is after the start-up delay, but before any timeout.
        let second = Duration::from_secs(u64::from(!matches!(input, Input::Started)));
        let now = Time::after_epoch(Duration::from_secs(3600) * u32::from(self.hours) + second);
        let mut effects = Effects::new();
        self.machine.step(now, input, &mut effects);
        for effect in effects.drain() {
            let output = match effect {
                Effect::Persist(promise) => {
                    self.waiting.push(Waiting::Record(promise));
                    continue;
                }
                Effect::SetTimer(timer, _) => {
                    self.timers.insert(timer);
                    continue;
                }
                Effect::CancelTimer(timer) => {
                    self.timers.remove(&timer);
                    continue;
                }
                Effect::Send { to, message } => Output::Send(to, message),
                Effect::Emit(Event::Leader { leader, term, .. }) if leader == self.machine.config().id => {
                    Output::BecameLeader(term)
                }
                Effect::Emit(_) => continue,
                Effect::Meanwhile { .. } | Effect::EmitAtOnce(_) => unreachable!("bully says nothing past its disk"),
            };
            if self.waiting.is_empty() {
                outputs.push(output);
            } else if !self.waiting.contains(&Waiting::Output(output)) {
                self.waiting.push(Waiting::Output(output)); // queue each output only once: the modelled network adds duplicates itself
            }
        }
    }
}

/// Returns true if `message` is the `Alive` message of a non-leader.
pub(crate) const fn is_greeting(message: &Message) -> bool {
    matches!(message.body, Body::Alive)
}
