//! Defines and runs the simulated test of a protocol.
//!
//! The first phase of a simulation injects random faults, which the seed determines. In the second phase, all faults have
//! ended and the nodes must recover within a time limit. Protocols with a leader have a third phase, in the module `firewall`. Finally,
//! the warnings of all nodes must end.
//!
//! A protocol needs two parts to be simulated: its state machine implements [`Observable`], and a [`Scenario`] acts as its clients and
//! checks its properties.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::{AddAssign, RangeInclusive};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use netbelt_protocols::protocol::Protocol;
use netbelt_wire::time::Time;
use netbelt_wire::trace::event::Moment;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde::Serialize;

use super::faults::{Faults, Kind, Tally};
use super::firewall::{self, FIREWALL, Leadership, Walled};
use super::observe::Observable;
use super::trace::Keep;
use super::world::{Network, Occurrence, Spawn, World};

/// A livelock is reported if a node takes more steps than this per second of virtual time. Busy nodes take under a fifth as many.
const MAX_STEPS_PER_SECOND: u64 = 20_000;
/// On links, the nodes have this many times as long to recover.
const RECOVERY_ON_LINKS: u32 = 4;
/// All warnings must end within this time after the last fault. The longest one is the advice after a lost lease, with ten minutes.
const WARNINGS_END: Duration = Duration::from_mins(11);

/// The type that identifies a node in scenario `S`.
pub type PeerOf<S> = <<S as Scenario>::Machine as Protocol>::Peer;

/// The simulated test of a protocol. `Display` prints the test's random parameters. Each `String` error describes a violated property.
pub trait Scenario: fmt::Display + Sized + 'static {
    /// The state machine that each node runs.
    type Machine: Observable;
    /// Statistics of one simulation. They are summed over all seeds.
    type Figures: Default + AddAssign + fmt::Display + Serialize + Send + 'static;

    /// Kinds of faults that are injected by the scenario rather than by the simulator.
    const OWN_FAULTS: &'static [Kind] = &[];
    /// Default number of nodes.
    const NODES: usize = 5;
    /// Largest number of nodes that is worth simulating.
    const MOST_NODES: usize = 99;
    /// Time limit for all nodes to recover after the faults end.
    const RECOVERY: Duration;
    /// Phrase that the report prints when the nodes have recovered, such as "served a write".
    const RECOVERED: &'static str = "recovered";

    /// Creates the scenario with random parameters. An implementation must call [`Draws::new`].
    fn draw(rng: &mut ChaCha8Rng, plan: &Plan) -> Self;

    /// Returns the random seed and the fault rates of the simulated network and disks.
    fn draws(&self) -> &Draws;

    /// Returns the initial nodes.
    fn peers(&self) -> Vec<PeerOf<Self>>;

    /// Returns the function that creates a node's state machine, at its first start and after each crash.
    fn spawn(&self) -> Spawn<Self::Machine>;

    /// Returns the time at which [`act`](Self::act) must be called next. `act` must move it forward.
    fn next_at(&self) -> Option<Time>;

    /// Performs the actions that are due, such as client requests.
    fn act(&mut self, world: &mut World<Self::Machine>);

    /// Handles a simulator event, such as a crash, and checks the properties of the protocol.
    fn on_occurrence(
        &mut self,
        world: &mut World<Self::Machine>,
        occurrence: Occurrence<Self::Machine>,
    ) -> Result<(), String>;

    /// Called when all faults have ended. After this call, the scenario must not inject faults.
    fn on_healed(&mut self, world: &mut World<Self::Machine>);

    /// Returns true if the nodes have recovered from the faults. The run fails unless they do so within [`RECOVERY`](Self::RECOVERY).
    fn has_recovered(&self, world: &World<Self::Machine>) -> bool;

    /// Describes the nodes that have not recovered, for the report of a liveness violation.
    fn missing(&self, world: &World<Self::Machine>) -> String;

    /// Checks the properties that can only be checked at the end of the simulation.
    fn check_end(&self, _world: &World<Self::Machine>) -> Result<(), String> {
        Ok(())
    }

    /// Returns the statistics of this run.
    fn figures(&self) -> Self::Figures;

    /// Prepares the fault `firewall`. Returns false if the drawn configuration does not promise to serve without one node.
    #[doc(hidden)]
    fn begin_firewall(&mut self, _world: &World<Self::Machine>) -> bool {
        false
    }

    /// Returns the leader that `machine` follows or is.
    #[doc(hidden)]
    fn leadership(_machine: &Self::Machine) -> Option<Leadership<PeerOf<Self>>> {
        None
    }

    /// Starts a request while the firewall is closed. Returns true if the previous one has succeeded.
    #[doc(hidden)]
    fn serve(&mut self, _world: &mut World<Self::Machine>, _leader: PeerOf<Self>, _healthy: &[PeerOf<Self>]) -> bool {
        false
    }

    /// Returns a state of `machine` that its server would report as a problem.
    #[doc(hidden)]
    fn warning(_machine: &Self::Machine, _now: Time) -> Option<String> {
        None
    }

    /// Returns the settings that decide the guarantees, by the names of their options. Each has few possible values.
    #[doc(hidden)]
    fn main_settings(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Runs the simulation for one seed. Each scenario should override this method with the same body, a call to [`perform`]. This saves
    /// compile time: an override is compiled once in the scenario's crate, but the default method is compiled in every calling crate.
    #[doc(hidden)]
    fn run_seed(seed: u64, plan: &Plan) -> Result<Report<Self::Figures>, Violation> {
        perform::<Self>(seed, plan)
    }
}

/// Builds the result of a run in `world`.
pub(crate) fn conclude<P: Observable, F>(
    world: &mut World<P>,
    recovery: Result<Duration, String>,
    figures: F,
) -> Result<Report<F>, Violation> {
    let trace = world.take_moments();
    match recovery {
        Ok(recovery) => Ok(Report {
            faults: world.tally().clone(),
            recovery,
            trace_hash: world.trace().hash(),
            trace,
            virtual_time: world.now().since_epoch(),
            figures,
        }),
        Err(what) => Err(Violation { what, trace }),
    }
}

/// Implements `AddAssign` for a struct of counters. Every field must be listed.
#[doc(hidden)]
#[macro_export]
macro_rules! add_by_field {
    ($name:ty: $($field:ident),+) => {
        impl std::ops::AddAssign for $name {
            fn add_assign(&mut self, Self { $($field),+ }: Self) {
                $(self.$field += $field;)+
            }
        }
    };
}

/// The options of a simulation. By default, five nodes suffer all kinds of faults for 30 virtual seconds.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Number of nodes.
    pub nodes: usize,
    /// Length of the phase in which faults are injected, in virtual time.
    pub faults_for: Duration,
    /// Enabled kinds of faults. `None` enables all kinds.
    pub faults: Option<Vec<Kind>>,
    /// Sync latencies of the disks, assigned to the nodes round-robin. If the list is empty, all disks are fast.
    pub disks: Vec<RangeInclusive<Duration>>,
    /// Parameters that are set to a fixed value instead of a random one. Each scenario defines the valid parameter names.
    pub choices: BTreeMap<&'static str, String>,
    /// Level of detail of the trace.
    pub keep: Keep,
}

impl Plan {
    /// Returns true if this kind of fault is enabled.
    pub fn has(&self, kind: Kind) -> bool {
        self.faults.as_ref().is_none_or(|kinds| kinds.contains(&kind))
    }

    /// Returns true if the nodes are connected by slow and far links.
    pub(crate) fn has_links(&self) -> bool {
        self.choice("links") == Some("on")
    }

    /// Returns the value that overrides the random parameter `name`, if any.
    pub fn choice(&self, name: &str) -> Option<&str> {
        self.choices.get(name).map(String::as_str)
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            nodes: 5,
            faults_for: Duration::from_secs(30),
            faults: None,
            disks: Vec::new(),
            choices: BTreeMap::new(),
            keep: Keep::Hash,
        }
    }
}

/// The randomly chosen parameters of the simulated network and disks.
#[derive(Clone, Debug)]
pub struct Draws {
    /// Seed of the simulator's random number generator.
    pub seed: u64,
    /// The rates of the faults.
    pub faults: Faults,
}

impl Draws {
    /// Chooses a random seed, and random rates for the faults that `plan` enables.
    pub fn new(rng: &mut ChaCha8Rng, plan: &Plan) -> Self {
        let seed = rng.next_u64();
        Self { seed, faults: Faults::draw(rng).only(|kind| plan.has(kind)) }
    }
}

/// The result of a run in which all properties held.
#[derive(Debug)]
pub struct Report<F> {
    /// Number of injected faults of each kind.
    pub faults: Tally,
    /// Time from the end of the faults until all nodes had recovered.
    pub recovery: Duration,
    /// Hash of the trace. Meaningless if `Plan::keep` is `Keep::Nothing`.
    pub trace_hash: u64,
    /// Events of the simulation. Empty unless `Plan::keep` is `Keep::Moments`.
    pub trace: Vec<Moment>,
    /// Duration of the simulation in virtual time.
    pub virtual_time: Duration,
    /// Statistics that are specific to the scenario.
    pub figures: F,
}

/// The result of a run in which a property was violated, or a node panicked.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct Violation {
    /// Description of the violated property and of the nodes involved.
    pub what: String,
    /// Events up to the violation. Empty unless `Plan::keep` is `Keep::Moments`.
    pub trace: Vec<Moment>,
}

/// A simulation that a seed determines. Every [`Scenario`] implements this trait. Code without a `Protocol` machine can implement it too.
pub trait Experiment: 'static {
    /// Statistics of one simulation. They are summed over all seeds.
    type Figures: Default + AddAssign + fmt::Display + Serialize + Send + 'static;

    /// Plural noun for the simulated participants in reports.
    const PARTICIPANTS: &'static str = "nodes";
    /// Default number of participants.
    const COUNT: usize;
    /// Largest number of participants that is worth simulating.
    const MOST: usize;
    /// Phrase that the report prints if the simulation succeeds.
    const DONE: &'static str;

    /// Returns all kinds of faults that this simulation can inject.
    fn faults() -> Vec<Kind>;

    /// Describes the random parameters that are derived from `seed`.
    fn draws(seed: u64, plan: &Plan) -> String;

    /// Returns the [`Scenario::main_settings`] of `seed`.
    #[doc(hidden)]
    fn drawn_settings(_seed: u64, _plan: &Plan) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Runs the simulation for one seed, and stops at the first violated property.
    fn run(seed: u64, plan: &Plan) -> Result<Report<Self::Figures>, Violation>;
}

impl<S: Scenario> Experiment for S {
    type Figures = <S as Scenario>::Figures;

    const COUNT: usize = S::NODES;
    const MOST: usize = S::MOST_NODES;
    const DONE: &'static str = S::RECOVERED;

    fn faults() -> Vec<Kind> {
        Kind::ALL.into_iter().chain(S::OWN_FAULTS.iter().copied()).collect()
    }

    fn draws(seed: u64, plan: &Plan) -> String {
        let scenario = draw::<S>(seed, plan);
        if plan.has_links() { format!("{scenario}; {}", Network::draw(seed)) } else { scenario.to_string() }
    }

    fn drawn_settings(seed: u64, plan: &Plan) -> Vec<(&'static str, String)> {
        draw::<S>(seed, plan).main_settings()
    }

    fn run(seed: u64, plan: &Plan) -> Result<Report<<S as Scenario>::Figures>, Violation> {
        run::<S>(seed, plan)
    }
}

/// Returns the scenario for `seed` in its initial state.
pub fn draw<S: Scenario>(seed: u64, plan: &Plan) -> S {
    S::draw(&mut ChaCha8Rng::seed_from_u64(seed), plan)
}

/// Runs the simulation for one seed, and stops at the first violated property.
pub fn run<S: Scenario>(seed: u64, plan: &Plan) -> Result<Report<S::Figures>, Violation> {
    S::run_seed(seed, plan)
}

/// Runs the simulation for one seed. This is the implementation behind [`Scenario::run_seed`].
pub fn perform<S: Scenario>(seed: u64, plan: &Plan) -> Result<Report<S::Figures>, Violation> {
    let scenario: S = draw(seed, plan);
    let peers = scenario.peers();
    let mut world = World::new(scenario.draws().seed, peers.clone(), scenario.spawn(), plan.keep);
    for (peer, sync) in peers.into_iter().zip(plan.disks.iter().cycle()) {
        world.set_disk(peer, sync.clone());
    }
    if plan.has_links() {
        world.set_network(Network::draw(seed));
    }
    let mut run = Run { scenario, world };
    let report =
        catch_panic(|| run.run_to_end(plan)).map_err(|what| Violation { what, trace: run.world.take_moments() })?;
    match catch_panic(|| run.check_warnings_end()) {
        Ok(()) => Ok(report),
        Err(what) => Err(Violation { what, trace: report.trace.into_iter().chain(run.world.take_moments()).collect() }),
    }
}

/// Calls `run` and converts a panic into an error, so that a failed assertion is reported like any other violated property.
pub fn catch_panic<T>(run: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let panic_message = |panic: &(dyn Any + Send)| {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "no message".to_owned())
    };
    catch_unwind(AssertUnwindSafe(run))
        .unwrap_or_else(|panic| Err(format!("a node's own assertion failed: {}", panic_message(&*panic))))
}

struct Run<S: Scenario> {
    scenario: S,
    world: World<S::Machine>,
}

impl<S: Scenario> Walled for Run<S> {
    type Machine = S::Machine;

    fn world(&mut self) -> &mut World<S::Machine> {
        &mut self.world
    }

    fn run_for(&mut self, duration: Duration) -> Result<(), String> {
        for occurrence in self.world.take_occurrences() {
            self.scenario.on_occurrence(&mut self.world, occurrence)?;
        }
        self.run_until(self.world.now() + duration, |_| false).map(drop)
    }

    fn leadership(&self, node: PeerOf<S>) -> Option<Leadership<PeerOf<S>>> {
        self.world.machine(node).and_then(S::leadership)
    }

    fn serve(&mut self, leader: PeerOf<S>, healthy: &[PeerOf<S>]) -> bool {
        self.scenario.serve(&mut self.world, leader, healthy)
    }
}

impl<S: Scenario> Run<S> {
    fn run_to_end(&mut self, plan: &Plan) -> Result<Report<S::Figures>, String> {
        self.world.set_faults(self.scenario.draws().faults.clone());
        self.run_until(Time::ZERO + plan.faults_for, |_| false)?;
        self.world.heal();
        let healed = self.world.now();
        self.scenario.on_healed(&mut self.world);
        let limit = S::RECOVERY * if plan.has_links() { RECOVERY_ON_LINKS } else { 1 };
        if !self.run_until(healed + limit, |run| run.scenario.has_recovered(&run.world))? {
            return Err(format!("liveness: {limit:?} after the last fault, {}", self.scenario.missing(&self.world)));
        }
        self.scenario.check_end(&self.world)?;
        let recovery = self.world.now().since(healed);
        let figures = self.scenario.figures();
        if plan.has(FIREWALL) && self.scenario.begin_firewall(&self.world) {
            firewall::check(self, limit)?;
        }
        Ok(Report {
            faults: self.world.tally().clone(),
            recovery,
            trace_hash: self.world.trace().hash(),
            trace: self.world.take_moments(),
            virtual_time: self.world.now().since_epoch(),
            figures,
        })
    }

    /// Opens the firewall, and waits until no node warns. The report omits this idle time.
    fn check_warnings_end(&mut self) -> Result<(), String> {
        self.world.heal();
        let deadline = self.world.now() + WARNINGS_END;
        while let Some((node, warning)) = self.first_warning() {
            if self.world.now() >= deadline {
                return Err(format!(
                    "warnings end: {WARNINGS_END:?} after the last fault, {node:?} warns that {warning}"
                ));
            }
            self.run_for(Duration::from_millis(250))?;
        }
        Ok(())
    }

    fn first_warning(&self) -> Option<(PeerOf<S>, String)> {
        let warning = |node: &PeerOf<S>| Some((*node, S::warning(self.world.machine(*node)?, self.world.now())?));
        self.world.peers().iter().find_map(warning)
    }

    /// Runs the simulation until the time `end` or until `is_done` holds. Returns true if `is_done` stopped the simulation.
    fn run_until(&mut self, end: Time, is_done: impl Fn(&Self) -> bool) -> Result<bool, String> {
        loop {
            let now = self.world.now();
            let steps = self.world.steps_this_second();
            if steps > MAX_STEPS_PER_SECOND * self.world.peers().len() as u64 {
                return Err(format!("livelock: {steps} steps in one second of virtual time, at {now:?}"));
            }
            let happened = self.world.advance(self.scenario.next_at().map_or(end, |next| next.min(end)));
            if !happened && self.world.now() >= end {
                return Ok(false);
            }
            if !happened {
                self.scenario.act(&mut self.world);
            }
            for occurrence in self.world.take_occurrences() {
                self.scenario.on_occurrence(&mut self.world, occurrence)?;
            }
            if happened && is_done(self) {
                return Ok(true);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use netbelt_protocols::bully::{Bully, Config, Id};

    use super::*;

    /// One node that warns during its first minutes.
    struct Warner<const MINUTES: u64>(Draws);

    impl<const MINUTES: u64> fmt::Display for Warner<MINUTES> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "warns for {MINUTES} minutes")
        }
    }

    impl<const MINUTES: u64> Scenario for Warner<MINUTES> {
        type Machine = Bully;
        type Figures = u64;

        const RECOVERY: Duration = Duration::from_secs(10);

        fn draw(rng: &mut ChaCha8Rng, plan: &Plan) -> Self {
            Self(Draws::new(rng, plan))
        }
        fn draws(&self) -> &Draws {
            &self.0
        }
        fn peers(&self) -> Vec<Id> {
            vec![Id(1)]
        }
        fn spawn(&self) -> Spawn<Bully> {
            Box::new(|id, _, records| Bully::recover(Config::new(id, []), records).unwrap())
        }
        fn next_at(&self) -> Option<Time> {
            None
        }
        fn act(&mut self, _: &mut World<Bully>) {}
        fn on_occurrence(&mut self, _: &mut World<Bully>, _: Occurrence<Bully>) -> Result<(), String> {
            Ok(())
        }
        fn on_healed(&mut self, _: &mut World<Bully>) {}
        fn has_recovered(&self, _: &World<Bully>) -> bool {
            true
        }
        fn missing(&self, _: &World<Bully>) -> String {
            String::new()
        }
        fn figures(&self) -> u64 {
            0
        }
        fn warning(_: &Bully, now: Time) -> Option<String> {
            (now.since_epoch() < Duration::from_mins(MINUTES)).then(|| "it has failed".to_owned())
        }
    }

    #[test]
    fn warning_is_a_violation_only_if_it_lasts() {
        assert!(run::<Warner<10>>(0, &Plan::default()).unwrap().virtual_time < Duration::from_mins(1));
        let violation = run::<Warner<12>>(0, &Plan::default()).unwrap_err().what;
        assert!(violation.starts_with("warnings end: ") && violation.ends_with("it has failed"), "{violation}");
    }
}
