//! Model checking of Raft: explores every order of events in a small cluster.
//!
//! `stateright` runs the real machine, [`netbelt_protocols::raft::Raft`], in a depth-first search within the bounds of a [`Scope`]. The
//! search covers election timeouts; reordered, lost and duplicated messages; slow disks; crashes that lose unsynced records; recovery;
//! proposals; creating and installing snapshots; membership changes; and leadership transfers. The properties in `properties.rs` must hold
//! in every state.
//!
//! The model makes these simplifications, none of which hides a safety violation:
//!
//! - *Time.* Any timer that is set may fire next. The machine uses the clock for three checks: recent contact with a leader, recent contact
//!   with a majority, and the time since it sent a message. The model has only two times: zero, and one hour later. Vote requests arrive at
//!   the later time, so no node ignores them because of recent contact with a leader. Message loss already covers ignored requests. All
//!   other messages arrive at time zero. A leader's heartbeat timer may fire at either time. This allows more executions than a real clock
//!   does. Leadership transfers never time out and snapshot chunks are never resent, but safety depends on neither.
//! - *Batches.* Records become durable one at a time, and each record immediately releases the effects that wait for it. A batch is
//!   equivalent to several such steps in a row.
//! - *Down time.* A crash and the restart are one step. Messages that would arrive while the node is down are modelled as lost.
//! - *Counters.* States are compared by hash. A node's hash omits its counters, because they affect no decision. Instead of the records on
//!   disk, the hash includes the state that the node would recover from them.
//!
//! To check the small scopes, run `cargo test -p netbelt-sim --test protocols -- model:: --skip bully_model::`. To check the large
//! scope, add `--release` before the `--`, and `--ignored --nocapture` at the end. To replace the large scope with your own, set for
//! example `NETBELT_MODEL="terms=2 log=3 in_flight=2 proposals=1"`.

#![expect(clippy::print_stdout, reason = "counts for whoever runs it with --nocapture")]

mod application;
mod cluster;
mod node;
mod properties;

use std::time::Instant;

use cluster::{Budget, InitialDisk, Scope};
use stateright::{Checker, HasDiscoveries, Model};

#[test]
#[ignore = "slow"]
fn everything_that_can_happen_in_small_clusters_is_safe() {
    for scope in small_scopes() {
        check(scope, 1);
    }
}

#[test]
#[ignore = "millions of states: a minute or two, with --release"]
fn large_model_check_finds_no_safety_violation() {
    let custom_bounds = std::env::var("NETBELT_MODEL");
    let bounds = custom_bounds.as_deref().unwrap_or("terms=2 log=2 in_flight=2 crashes=1 proposals=1");
    let states = check(parse_scope(bounds), 2);
    assert!(custom_bounds.is_ok() || states >= 5_000_000, "{states} states are fewer than it had");
}

/// Checks the properties in every reachable state within the bounds of `scope`. Returns the number of states.
fn check(scope: Scope, threads: usize) -> usize {
    let name = scope.name.clone();
    #[expect(clippy::disallowed_methods, reason = "reports how long it took; nothing depends on it")]
    let started = Instant::now();
    let checker = scope.checker().threads(threads).finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{name}: {} states, {} steps, depth {}, {seconds:.1} s",
        checker.unique_state_count(),
        checker.state_count(),
        checker.max_depth()
    );
    checker.assert_properties();
    checker.unique_state_count()
}

/// Returns small search configurations, each for one Raft feature. Each search takes only a few seconds.
fn small_scopes() -> Vec<Scope> {
    let three = || Scope::of(3);
    vec![
        Scope {
            name: "a proposal and a crash".to_owned(),
            budget: Budget { proposals: 1, crashes: 1, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "a message that comes twice".to_owned(),
            budget: Budget { proposals: 1, repeats: 1, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "a leader after a leader, and a crash".to_owned(),
            nodes: vec![voted_in(1, 0, &[1]), voted_in(1, 0, &[1]), voted_in(1, 0, &[])],
            terms: 2,
            budget: Budget { crashes: 1, ..Budget::default() },
            ..three()
        },
        // Figure 8 of the Raft paper, with three nodes. Two former leaders each have an entry that no other node has.
        Scope {
            name: "figure 8".to_owned(),
            nodes: vec![voted_in(1, 0, &[1]), voted_in(2, 1, &[2]), voted_in(2, 1, &[])],
            one_by_one: true,
            terms: 4,
            ..three()
        },
        Scope {
            name: "pre-votes and a crash".to_owned(),
            nodes: vec![InitialDisk::default(); 2],
            voters: 2,
            pre_vote: true,
            terms: 2,
            in_flight: 3,
            budget: Budget { crashes: 1, pre_votes: 3, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "a snapshot, and a crash in the middle".to_owned(),
            nodes: vec![InitialDisk::default(); 2],
            voters: 2,
            budget: Budget { proposals: 1, crashes: 1, snapshots: 2, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "a snapshot for a follower".to_owned(),
            log: 1,
            budget: Budget { snapshots: 2, heartbeats: 1, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "entries that are forgotten without a snapshot".to_owned(),
            forgets: true,
            budget: Budget { heartbeats: 1, crashes: 1, ..Budget::default() },
            log: 1,
            ..three()
        },
        Scope {
            name: "commits that are noted, and a crash".to_owned(),
            nodes: vec![InitialDisk::default(); 2],
            voters: 2,
            notes: true,
            log: 3,
            budget: Budget { proposals: 2, crashes: 1, heartbeats: 1, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "messages that do not wait for busy disks".to_owned(),
            meanwhile: true,
            log: 1,
            budget: Budget { heartbeats: 2, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "a member that joins, and a crash".to_owned(),
            voters: 2,
            log: 3,
            in_flight: 3,
            budget: Budget { changes: 1, crashes: 1, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "a member that leaves".to_owned(),
            budget: Budget { changes: 1, ..Budget::default() },
            ..three()
        },
        Scope {
            name: "a transfer of leadership".to_owned(),
            nodes: vec![InitialDisk::default(); 2],
            voters: 2,
            terms: 2,
            log: 3,
            in_flight: 3,
            budget: Budget { transfers: 1, proposals: 1, ..Budget::default() },
            ..three()
        },
    ]
}

/// Returns the initial disk of a node that has voted for node `vote` in the given term. `log` holds the term of each entry.
fn voted_in(term: u64, vote: usize, log: &[u64]) -> InitialDisk {
    InitialDisk { term, vote: Some(vote), log: log.to_vec() }
}

/// Parses bounds such as `nodes=3 terms=2 log=2 in_flight=2 crashes=1`.
fn parse_scope(bounds: &str) -> Scope {
    let parts = || bounds.split_whitespace().map(|part| part.split_once('=').expect("bound=number"));
    let number = |value: &str| -> u64 { value.parse().unwrap_or_else(|_| panic!("'{value}' is no number")) };
    let nodes = parts().find(|(key, _)| *key == "nodes").map_or(3, |(_, value)| number(value) as usize);
    let mut scope = Scope { name: bounds.to_owned(), ..Scope::of(nodes) };
    for (key, value) in parts() {
        let value = number(value);
        let budget = &mut scope.budget;
        match key {
            "nodes" => {}
            "voters" => scope.voters = value as usize,
            "pre_vote" => scope.pre_vote = value > 0,
            "one_by_one" => scope.one_by_one = value > 0,
            "forgets" => scope.forgets = value > 0,
            "notes" => scope.notes = value > 0,
            "meanwhile" => scope.meanwhile = value > 0,
            "terms" => scope.terms = value,
            "log" => scope.log = value,
            "in_flight" => scope.in_flight = value as usize,
            "proposals" => budget.proposals = value as u8,
            "crashes" => budget.crashes = value as u8,
            "repeats" => budget.repeats = value as u8,
            "heartbeats" => budget.heartbeats = value as u8,
            "snapshots" => budget.snapshots = value as u8,
            "changes" => budget.changes = value as u8,
            "transfers" => budget.transfers = value as u8,
            "pre_votes" => budget.pre_votes = value as u8,
            other => panic!("there is no bound '{other}'"),
        }
    }
    scope
}
