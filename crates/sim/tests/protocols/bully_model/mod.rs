//! Model checking of the Bully election: explores every order of events among a few nodes.
//!
//! `stateright` runs the real machine, [`netbelt_protocols::bully::Bully`], within the bounds of a [`Scope`]. The search covers timers in
//! any order; reordered, lost and duplicated messages; slow disks; crashes that lose unsynced records; recovery; leaders that resign;
//! wiped disks; and changed lists of nodes.
//! With a quorum, a term never has two leaders. Without a quorum, the checker finds two leaders and prints the shortest path to that state.
//!
//! The model makes these simplifications, none of which hides a safety violation:
//!
//! - *Time.* Any running timer may fire next. Each node has its own clock, which may jump ahead by an hour, past all of its deadlines.
//!   Real clocks allow only a subset of these executions. The guarantee that two leaders never run their commands at the same time
//!   depends on clocks, so `crates/protocols/src/bully/tests` tests it instead.
//! - *`Alive` messages* ([`Body::Alive`](netbelt_protocols::bully::Body)) of non-leaders are lost, unless `Scope::greetings` is set.
//! - *Down time.* A crash and the restart are one step. Message loss covers the messages that would arrive in between.
//!
//! `cargo test -p netbelt-sim --test protocols bully_model:: -- --nocapture` prints the numbers of states. Add `--release` and
//! `--ignored` to run a much larger search. To choose the bounds of that search, set for example `NETBELT_MODEL="nodes=3 terms=2
//! crashes=1"`.

#![expect(clippy::print_stdout, reason = "counts and traces for whoever runs it with --nocapture")]

mod cluster;
mod node;
mod script;

use std::time::Instant;

use cluster::{Budget, Scope};
use netbelt_protocols::bully::Rule;
use stateright::{Checker, HasDiscoveries, Model};

/// Checks the properties in every reachable state within the bounds of `scope`.
fn check(scope: Scope) {
    let name = scope.name;
    #[expect(clippy::disallowed_methods, reason = "reports how long it took; nothing depends on it")]
    let started = Instant::now();
    let checker = scope.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    let seconds = started.elapsed().as_secs_f64();
    println!("{name}: {} states, {} steps, {seconds:.1} s", checker.unique_state_count(), checker.state_count());
    checker.assert_properties();
}

/// Returns the shortest sequence of steps that violates the named property, with one line of text per step.
fn shortest_violation(scope: &Scope, property_name: &'static str) -> Vec<String> {
    let name = scope.name;
    let within = |depth| scope.clone().checker().target_max_depth(depth).spawn_bfs().join().discovery(property_name);
    let path = (2..20).find_map(within).unwrap_or_else(|| panic!("{name}: nothing breaks \"{property_name}\""));
    let steps: Vec<_> = path.into_actions().iter().map(ToString::to_string).collect();
    println!("{name}: \"{property_name}\" is broken after {} steps\n  {}", steps.len(), steps.join("\n  "));
    steps
}

fn classic() -> Scope {
    Scope { quorum: false, ..Scope::of(3) }
}

/// A partial partition: nodes 2 and 3 cannot reach each other, but both can reach node 1.
const BRIDGE: &[(u64, u64)] = &[(2, 3), (3, 2)];

fn bridge() -> Scope {
    Scope { name: "classic, the bridge, and nothing else is lost", cuts: BRIDGE, prompt: true, ..classic() }
}

const ONE_LEADER_A_TERM: &str = "a term never has two leaders";

#[test]
#[ignore = "slow"]
fn with_quorum_a_term_never_has_two_leaders() {
    let two_terms = |silences| Scope { terms: 2, budget: Budget { silences, ..Budget::default() }, ..Scope::of(2) };
    for scope in [
        Scope {
            name: "the bridge, and a clock that jumps",
            cuts: BRIDGE,
            budget: Budget { hours: 1, ..two_terms(3).budget },
            ..Scope::of(3)
        },
        Scope {
            name: "the bridge, and a crash",
            cuts: BRIDGE,
            budget: Budget { crashes: 1, ..two_terms(2).budget },
            ..Scope::of(3)
        },
        Scope { name: "three nodes", budget: two_terms(2).budget, ..Scope::of(3) },
        Scope {
            name: "two nodes, two terms, two crashes",
            budget: Budget { crashes: 2, ..two_terms(4).budget },
            ..two_terms(4)
        },
        Scope {
            name: "two nodes, two terms, a crash, and a clock that jumps",
            budget: Budget { crashes: 1, hours: 1, ..two_terms(3).budget },
            ..two_terms(3)
        },
        Scope {
            name: "two nodes, two terms, heartbeats",
            budget: Budget { heartbeats: 2, ..two_terms(4).budget },
            ..two_terms(4)
        },
        Scope {
            name: "two nodes, greetings are heard",
            greetings: true,
            terms: 1,
            budget: Budget { heartbeats: 2, ..two_terms(3).budget },
            ..two_terms(3)
        },
        Scope { name: "a leader that resigns", budget: Budget { resigns: 1, ..two_terms(4).budget }, ..two_terms(4) },
        Scope {
            name: "unequal settings, a crash, and a clock that jumps",
            is_unequal: true,
            budget: Budget { crashes: 1, hours: 1, resigns: 1, ..two_terms(3).budget },
            ..two_terms(3)
        },
        Scope {
            name: "sticky, by the lowest id",
            sticky: true,
            rule: Rule::Lowest,
            budget: Budget { hours: 2, ..two_terms(4).budget },
            ..two_terms(4)
        },
    ] {
        check(scope);
    }
}

#[test]
#[ignore = "slow"]
fn with_wiped_disk_a_term_never_has_two_leaders() {
    let budget = Budget { wipes: 1, silences: 2, heartbeats: 1, hours: 1, ..Budget::default() };
    check(Scope {
        name: "the bridge, and a wipe",
        cuts: BRIDGE,
        candidates: &[2, 3],
        has_one_clock: true,
        budget,
        ..Scope::of(3)
    });
}

#[test]
#[ignore = "slow"]
fn with_changed_list_a_term_never_has_two_leaders() {
    check(Scope {
        name: "five nodes shrink, and only node 3 has seen term 2",
        cuts: &[(5, 1), (5, 2)],
        candidates: &[2],
        has_one_clock: true,
        shrinks_to: &[2, 3],
        terms: 3,
        budget: Budget { silences: 1, hours: 1, ..Budget::default() },
        ..Scope::of(5)
    });
}

#[test]
fn term_can_have_two_leaders_if_quorum_is_off() {
    let steps = shortest_violation(&Scope { name: "classic, messages are lost", ..classic() }, ONE_LEADER_A_TERM);
    assert_eq!(steps.len(), 3, "the shortest way");
    shortest_violation(&bridge(), ONE_LEADER_A_TERM);
}

#[test]
fn example_scripts_take_shortest_path_to_split_brain() {
    for (name, scope) in [("bully-shortest", classic()), ("bully-bridge", bridge())] {
        let steps = shortest_violation(&scope, ONE_LEADER_A_TERM).len();
        let walked = script::replay(name, &scope, ONE_LEADER_A_TERM);
        assert_eq!(walked, steps, "{name} has two leaders after {walked} steps, and the shortest way is {steps}");
    }
}

#[test]
#[ignore = "slow"]
fn classic_bully_is_safe_if_network_is_reliable() {
    // Assumptions 8 and 9 of the Bully paper: no message is lost, and no timeout fires while a message is in flight.
    check(Scope { name: "classic, assumptions 8 and 9", prompt: true, terms: 2, ..classic() });
}

#[test]
#[ignore = "millions of states: some minutes, with --release"]
fn large_model_check_finds_no_safety_violation() {
    let custom_bounds = std::env::var("NETBELT_MODEL");
    check(parse_scope(custom_bounds.as_deref().unwrap_or("nodes=3 silences=2 crashes=1")));
}

/// Parses bounds such as `nodes=3 terms=2 crashes=1`.
fn parse_scope(bounds: &str) -> Scope {
    let mut scope = Scope { name: "a large scope", ..Scope::of(3) };
    for (bound, value) in bounds.split_whitespace().map(|part| part.split_once('=').expect("bound=number")) {
        let value: u64 = value.parse().unwrap_or_else(|_| panic!("'{value}' is no number"));
        let budget = &mut scope.budget;
        match bound {
            "nodes" => scope.nodes = value,
            "quorum" => scope.quorum = value > 0,
            "sticky" => scope.sticky = value > 0,
            "unequal" => scope.is_unequal = value > 0,
            "lowest" => scope.rule = if value > 0 { Rule::Lowest } else { Rule::Highest },
            "bridge" => scope.cuts = if value > 0 { BRIDGE } else { &[] },
            "prompt" => scope.prompt = value > 0,
            "greetings" => scope.greetings = value > 0,
            "terms" => scope.terms = value,
            "crashes" => budget.crashes = value as u8,
            "wipes" => budget.wipes = value as u8,
            "heartbeats" => budget.heartbeats = value as u8,
            "resigns" => budget.resigns = value as u8,
            "silences" => budget.silences = value as u8,
            "hours" => budget.hours = value as u8,
            other => panic!("there is no bound '{other}'"),
        }
    }
    scope
}
