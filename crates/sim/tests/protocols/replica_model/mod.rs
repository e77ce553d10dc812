//! Model checking of `replica-node` without options of mode, with wiped directories and changed lists of nodes.
//!
//! The real machine runs in *rounds*: one cause, such as an election, and the messages that follow from it among some of the nodes.
//! `stateright` tries every sequence of a few [`Step`]s, and seeded walks try long ones on up to seven nodes. A term must have one leader,
//! and each leader and its reads must have every acknowledged write.
//!
//! Timers fire in any order, but time passes only in the final recovery. A write to a disk takes no time, and no message outlives its round: netsim covers both.
//! `cargo test -p netbelt-sim --test protocols replica_model:: -- --include-ignored --nocapture` prints the numbers of states.

#![expect(clippy::print_stdout, reason = "counts for whoever runs it with --nocapture")]

mod cluster;
mod node;

use std::hash::{Hash, Hasher};

use cluster::{ALL_HOPS, Cause, Cluster, Nodes, Step, numbered};
use netbelt_protocols::replica::Rule;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::simulation::seeds;

/// A search through all sequences of steps that match a `plot`. Its letters are rounds of **h**eartbeats, an **e**lection, a **w**rite or a
/// **r**ead, and a re**s**tart, a wi**p**e or a **c**hange. Each word has the choices for one step, which may also be left out.
struct Scope {
    size: usize,
    rule: Rule,
    plot: &'static str,
}

#[derive(Clone, Debug)]
struct State {
    cluster: Cluster,
    steps: usize,
}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        format!("{self:?}").hash(hasher);
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

fn subsets(nodes: &Nodes) -> impl Iterator<Item = Nodes> {
    let pick =
        |bits: u32| nodes.iter().enumerate().filter(|(bit, _)| bits >> bit & 1 == 1).map(|(_, id)| *id).collect();
    (1..1 << nodes.len()).map(pick)
}

/// Returns the steps of the kind `letter`. A change can list any of the first `most` nodes.
fn steps(cluster: &Cluster, letter: char, most: usize) -> Vec<Step> {
    let all = cluster.listed.iter().copied();
    let leaders = cluster.leaders();
    let (causes, hops): (Vec<_>, &[u8]) = match letter {
        'h' => (vec![Cause::Heartbeats], &[2, ALL_HOPS]),
        'e' => (all.map(Cause::Election).collect(), &[4, ALL_HOPS]), // the votes arrive with the fourth hop
        'w' => (leaders.map(Cause::Write).collect(), &[1, ALL_HOPS]),
        'r' => (leaders.map(Cause::Read).collect(), &[ALL_HOPS]),
        's' => return all.map(Step::Restart).collect(),
        'p' => return all.map(Step::Wipe).filter(|step| cluster.allows(step)).collect(),
        'c' => return subsets(&numbered(1..=most)).map(Step::Change).collect(),
        other => panic!("no step has the letter {other}"),
    };
    let mut steps = Vec::new();
    for (cause, reach) in causes.into_iter().flat_map(|cause| subsets(&cluster.listed).map(move |it| (cause, it))) {
        let has_cause = match cause {
            Cause::Heartbeats => reach.len() > 1,
            Cause::Election(id) | Cause::Write(id) | Cause::Read(id) => reach.contains(&id),
        };
        if has_cause {
            steps.extend(hops.iter().map(|&hops| Step::Round { cause, reach: reach.clone(), hops }));
        }
    }
    steps.retain(|step| cluster.allows(step));
    steps
}

impl Model for Scope {
    type State = State;
    type Action = Option<Step>;

    fn init_states(&self) -> Vec<State> {
        vec![State { cluster: Cluster::new(self.size, self.rule), steps: 0 }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Option<Step>>) {
        let Some(word) = self.plot.split(' ').nth(state.steps) else { return };
        actions.extend(word.chars().flat_map(|letter| steps(&state.cluster, letter, self.size.max(2) + 1)).map(Some));
        actions.push(None);
    }

    fn next_state(&self, state: &State, step: Option<Step>) -> Option<State> {
        let mut cluster = state.cluster.clone();
        step.is_none_or(|step| cluster.take(&step)).then_some(State { cluster, steps: state.steps + 1 })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no acknowledged write is lost", |scope: &Self, state: &State| {
                let mut cluster = state.cluster.clone();
                if state.steps == scope.plot.split(' ').count() && cluster.rule == Rule::Vote {
                    let is_due = cluster.has_complete_majority() || !scope.plot.contains('p');
                    return (cluster.recovers() || !is_due) && cluster.violation.is_none();
                }
                cluster.violation.is_none()
            }),
            Property::sometimes("a second write", |_, state: &State| state.cluster.acknowledged.len() > 1),
        ]
    }
}

#[test]
#[ignore = "slow"]
fn no_short_sequence_of_steps_loses_a_write() {
    for (size, rule, plot) in [
        (3, Rule::Vote, "w e ws er"),
        (3, Rule::Vote, "w p h ps e"),
        (2, Rule::Vote, "w p h ps e p"),
        (3, Rule::Vote, "w p c e"),
        (3, Rule::Vote, "w c h c"),
        (1, Rule::Vote, "w c h ps e"),
        (3, Rule::Lowest, "w s e c s"),
    ] {
        let checker = Scope { size, rule, plot }.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
        println!(
            "{size} nodes, {}, {plot}: {} states, and their recovery",
            rule.as_str(),
            checker.unique_state_count()
        );
        checker.assert_properties();
    }
}

/// Takes 60 random steps. Returns the numbers of acknowledged writes, wipes and changes.
fn walk(seed: u64) -> [usize; 3] {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut below = |limit: usize| rng.next_u64() as usize % limit;
    let mut cluster = Cluster::new(1 + below(7), if below(4) == 0 { Rule::Lowest } else { Rule::Vote });
    let mut taken = Vec::new();
    let mut has_wiped = false;
    while taken.len() < 60 && cluster.violation.is_none() {
        let letter = b"hhhhhhheeeewwwwwwrrrsspc"[below(24)].into();
        let mut choices = steps(&cluster, letter, 7);
        if below(2) == 0 {
            let is_wide = |nodes: &Nodes| nodes.intersection(&cluster.listed).count() + 1 >= cluster.listed.len();
            choices.retain(|step| !matches!(step, Step::Round { reach: it, .. } | Step::Change(it) if !is_wide(it)));
        }
        if let Some(step) = choices.get(below(choices.len().max(1))).filter(|step| cluster.take(step)) {
            has_wiped = matches!(step, Step::Wipe(_)) || (has_wiped && !matches!(step, Step::Change(_)));
            taken.push(step.clone());
        }
    }
    let is_due = cluster.has_complete_majority() || !has_wiped;
    if cluster.rule == Rule::Vote && !cluster.recovers() && is_due {
        let states = cluster.listed.iter().map(|id| cluster.machine(*id));
        let states = states.map(|it| (it.role(), it.term(), it.leader(), it.log().last().reach(), it.is_rejoining()));
        let why = format!("the cluster does not recover: {:?}", Vec::from_iter(states));
        cluster.violation.get_or_insert(why);
    }
    if let Some(violation) = cluster.violation {
        let steps: String = taken.iter().map(|step| format!("\n  {step:?}")).collect();
        panic!("{violation} (walk, seed {seed}){steps}");
    }
    let count = |is: fn(&&Step) -> bool| taken.iter().filter(is).count();
    [cluster.acknowledged.len(), count(|it| matches!(it, Step::Wipe(_))), count(|it| matches!(it, Step::Change(_)))]
}

fn check_walks(seeds: impl IntoIterator<Item = u64>) {
    let [writes, wipes, changes] =
        seeds.into_iter().map(walk).fold([0; 3], |sum, counts| std::array::from_fn(|at| sum[at] + counts[at]));
    println!("{writes} acknowledged writes, {wipes} wipes, {changes} changes");
    assert!(writes > 0 && wipes > 0 && changes > 0);
}

#[test]
fn chosen_seeds_of_walks_lose_no_write() {
    check_walks(0..8);
}

#[test]
#[ignore = "slow"]
fn every_seed_of_walks_loses_no_write() {
    check_walks(0..seeds());
}
