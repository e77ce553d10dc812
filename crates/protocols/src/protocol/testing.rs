//! Helpers for unit tests: pass inputs to a state machine, and group the resulting effects by kind.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use netbelt_wire::time::Time;

use super::{Effect, Effects, Input, Observation, Protocol};

/// A state machine under test and its clock.
pub(crate) struct Bench<P: Protocol> {
    pub(crate) machine: P,
    pub(crate) now: Time,
    /// The records that the machine has persisted, oldest first.
    pub(crate) records: Vec<P::Record>,
}

/// The effects of one input, grouped by kind.
#[derive(Debug)]
pub(crate) struct StepEffects<P: Protocol> {
    pub(crate) persisted: Vec<P::Record>,
    pub(crate) sent: Vec<(P::Peer, P::Message)>,
    pub(crate) meanwhile: Vec<(P::Peer, P::Message)>,
    pub(crate) events: Vec<P::Event>,
    /// The kind of each effect in order, for tests that check the order. Timer effects are left out.
    pub(crate) order: Vec<&'static str>,
    /// The timers that were set, with their lengths.
    pub(crate) timers: BTreeMap<P::Timer, RangeInclusive<Duration>>,
}

impl<P: Protocol> Bench<P> {
    pub(crate) const fn unstarted(machine: P) -> Self {
        Self { machine, now: Time::ZERO, records: Vec::new() }
    }

    /// Starts the machine at time zero.
    pub(crate) fn start(machine: P) -> Self {
        let mut bench = Self::unstarted(machine);
        bench.step(Input::Started);
        bench
    }

    /// Passes `input` to the state machine, and then reports that all disk writes have completed.
    pub(crate) fn step(&mut self, input: Input<P>) -> StepEffects<P> {
        let grouped = self.step_with_busy_disk(input);
        self.step_with_busy_disk(Input::Synced { took: Duration::ZERO, more: false });
        grouped
    }

    pub(crate) fn step_with_busy_disk(&mut self, input: Input<P>) -> StepEffects<P> {
        let effects = StepEffects::from_step(&mut self.machine, self.now, input);
        self.records.extend(effects.persisted.iter().cloned());
        effects
    }

    pub(crate) fn observe(&mut self, observation: Observation<P::Peer>) -> StepEffects<P> {
        let mut effects = Effects::new();
        self.machine.observe(self.now, observation, &mut effects);
        StepEffects::grouped(effects)
    }

    pub(crate) fn fire(&mut self, timer: P::Timer) -> StepEffects<P> {
        self.step(Input::Elapsed(timer))
    }

    pub(crate) fn advance_time(&mut self, duration: Duration) {
        self.now = self.now + duration;
    }
}

impl<P: Protocol> StepEffects<P> {
    pub(crate) fn from_step(machine: &mut P, now: Time, input: Input<P>) -> Self {
        let mut effects = Effects::new();
        machine.step(now, input, &mut effects);
        Self::grouped(effects)
    }

    fn grouped(mut effects: Effects<P>) -> Self {
        let mut did = Self::default();
        for effect in effects.drain() {
            match effect {
                Effect::Persist(record) => {
                    did.order.push("persist");
                    did.persisted.push(record);
                }
                Effect::Send { to, message } => {
                    did.order.push("send");
                    did.sent.push((to, message));
                }
                Effect::Meanwhile { to, message } => {
                    did.order.push("meanwhile");
                    did.meanwhile.push((to, message));
                }
                Effect::Emit(event) | Effect::EmitAtOnce(event) => {
                    did.order.push("emit");
                    did.events.push(event);
                }
                Effect::SetTimer(timer, length) => drop(did.timers.insert(timer, length)),
                Effect::CancelTimer(_) => {}
            }
        }
        did
    }
}

// Not derived, because a derived impl would require `P: Default`.
impl<P: Protocol> Default for StepEffects<P> {
    fn default() -> Self {
        Self {
            persisted: Vec::new(),
            sent: Vec::new(),
            meanwhile: Vec::new(),
            events: Vec::new(),
            order: Vec::new(),
            timers: BTreeMap::new(),
        }
    }
}
