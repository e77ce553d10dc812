//! Tests of the protocol rules, and randomised tests of small clusters on a faulty network.

mod failover;
mod links;
mod memory;
mod network;
mod rules;

use network::Network;
use proptest::prelude::*;

use super::{Config, Id, Rule};

/// Injects random faults and then heals the network. Checks that two nodes never run their child processes at once, and that all nodes
/// finally follow the same leader.
fn storm(seed: u64, nodes: u64, sticky: bool, rule: Rule) -> Result<(), TestCaseError> {
    let configure = |config: &mut Config| {
        config.quorum = true;
        config.sticky = sticky;
        config.rule = rule;
    };
    let mut network = Network::started(nodes, seed, configure);
    (network.loss, network.delay, network.disk) =
        (network.random_below(10), 1 + network.random_below(300), 1 + network.random_below(100));
    for _ in 0..40 {
        let a = 1 + network.random_below(nodes);
        let b = 1 + network.random_below(nodes);
        match network.random_below(8) {
            0 if network.machine(a).is_some() => network.crash(a),
            0 | 1 if network.machine(a).is_none() => network.start(a),
            2 if a == b => {
                for other in 1..=nodes {
                    network.disconnect(a, other);
                }
            }
            2 => network.disconnect(a, b),
            3 => drop(network.blocked_links.insert((Id(a), Id(b)))),
            4 => network.blocked_links.clear(),
            5 => {
                let until = network.tick + network.random_below(5000);
                network.nodes.get_mut(&Id(a)).unwrap().paused_until = until;
            }
            6 if network.machine(a).is_some() => network.request(a, super::Command::Resign),
            _ => {}
        }
        let pause = network.random_below(1500);
        network.run(pause);
        prop_assert_eq!(&network.violation, &None);
    }
    network.blocked_links.clear();
    network.loss = 0;
    network.delay = 5;
    network.disk = 5;
    for id in 1..=nodes {
        network.nodes.get_mut(&Id(id)).unwrap().paused_until = 0;
        if network.machine(id).is_none() {
            network.start(id);
        }
    }
    network.run(12_000);
    prop_assert_eq!(&network.violation, &None);
    prop_assert_eq!(network.followed().len(), 1, "all follow one: {:?}", network.followed());
    prop_assert_eq!(network.leaders().len(), 1);
    let best = if rule == Rule::Highest { nodes } else { 1 };
    prop_assert!(sticky || network.leaders() == [best], "{:?} lead, not {best}", network.leaders());
    prop_assert_eq!(network.commands().len(), 1, "its command runs");
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    #[ignore = "slow"]
    fn commands_never_overlap_under_random_faults(
        seed: u64,
        nodes in 1u64..=5,
        sticky: bool,
        lowest: bool,
    ) {
        storm(seed, nodes, sticky, if lowest { Rule::Lowest } else { Rule::Highest })?;
    }
}

/// Regression test. With this seed, a leader is paused and a watchdog stops its child process. When the leader resumes, queued
/// acknowledgements renew its lease. The leader must step down nevertheless.
#[test]
fn leader_steps_down_if_its_child_process_was_killed() {
    storm(11191521022525922757, 5, false, Rule::Highest).unwrap();
}
