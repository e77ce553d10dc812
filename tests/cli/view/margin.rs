//! Compares what `belt-view` and a leader's status say about replicas with what simulated replicas survive.

use std::time::Duration;

use bytes::Bytes;
use netbelt_client::Status;
use netbelt_protocols::kv::command::{Operation, SessionRequest};
use netbelt_protocols::replica::{Ask, Command, Config, Event, Replica, Replication, RequestId, RoleName, Rule};
use netbelt_sim::trace::Keep;
use netbelt_sim::world::{Occurrence, World};
use netbelt_wire::node_id::NodeId;
use serde_json::json;

const SETTLING_TIME: Duration = Duration::from_secs(30);
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Crashes {
    Followers,
    LeaderAndFollowersAtOnce,
    FollowersThenLeader,
    EachNewLeader,
}

fn run_for(world: &mut World<Replica>, time: Duration) {
    let end = world.now() + time;
    while world.advance(end) || world.now() < end {}
}

fn started(config: &Config) -> World<Replica> {
    let ids: Vec<_> = (1..=config.nodes()).map(NodeId::numbered).collect();
    let config = config.clone();
    let all = ids.clone();
    let spawn = move |id, seed, records| {
        let peers = all.iter().copied().filter(|peer| *peer != id).collect();
        Replica::recover(Config { id, seed, peers, ..config.clone() }, records).unwrap()
    };
    let mut world = World::new(0, ids, Box::new(spawn), Keep::Nothing);
    run_for(&mut world, SETTLING_TIME);
    world
}

/// Crashes the leader or a follower, or else any node.
fn crash(world: &mut World<Replica>, is_leader: bool) {
    let victim = world.machines().max_by_key(|machine| (machine.role() == RoleName::Leader) == is_leader);
    world.crash(victim.unwrap().config().id);
}

/// Also checks that the leader reports an obstacle exactly if the write fails.
fn acknowledges_write(world: &mut World<Replica>) -> bool {
    let Some(leader) = world.machines().find(|machine| machine.role() == RoleName::Leader) else { return false };
    let config = leader.config().clone();
    let obstacle = leader.write_obstacle(world.now());
    let operation = Operation::Set { key: Bytes::from("k"), value: Bytes::from("v"), condition: None };
    let ask = Ask::Write { request: SessionRequest::once(operation).encode(), term: None };
    world.take_occurrences();
    world.request(config.id, Command::Ask { id: RequestId(0), ask, timeout: WRITE_TIMEOUT });
    run_for(world, WRITE_TIMEOUT);
    let is_acknowledged = world.take_occurrences().iter().any(|occurrence| {
        matches!(occurrence, Occurrence::Emitted { event: Event::Answered { answer: Ok(_), .. }, .. })
    });
    assert_eq!(obstacle.is_none(), is_acknowledged, "{obstacle:?} with {config:?}");
    is_acknowledged
}

fn survives(config: &Config, crashes: Crashes, count: usize) -> bool {
    let mut world = started(config);
    for number in 1..=count {
        let is_last = number == count;
        crash(&mut world, crashes == Crashes::EachNewLeader || (is_last && crashes != Crashes::Followers));
        if is_last || crashes != Crashes::LeaderAndFollowersAtOnce {
            run_for(&mut world, SETTLING_TIME);
        }
    }
    acknowledges_write(&mut world)
}

fn check_margin(config: &Config) {
    let status = Status::from_json(json!({
        "guarantee": "", "peers": vec![json!({}); config.peers.len()], "rule": config.rule.as_str(),
        "replication": config.replication.as_str(), "minReplicas": config.min_replicas,
        "lagTimeoutMs": config.lag_timeout.map(|lag| lag.as_millis() as u64),
    }));
    for (crashes, needed) in [
        (Crashes::Followers, status.quorum_size),
        (Crashes::LeaderAndFollowersAtOnce, status.failover_size),
        (Crashes::FollowersThenLeader, status.failover_size),
        (Crashes::EachNewLeader, status.failover_size),
    ] {
        let may_fail = config.nodes() - needed;
        let results = [may_fail, may_fail + 1].map(|count| survives(config, crashes, count));
        assert_eq!(results, [true, false], "{may_fail} may fail, {crashes:?}, {config:?}");
    }
}

fn defaults(nodes: usize) -> Config {
    Config::new(NodeId::numbered(1), 0, (2..=nodes).map(NodeId::numbered))
}

fn check_rules_and_modes(nodes: usize, min_replicas: usize) {
    let modes = Replication::ALL.map(|mode| (mode, None));
    for (replication, lag_timeout) in modes.into_iter().chain([(Replication::Async, Some(Duration::from_secs(1)))]) {
        for rule in Rule::ALL {
            let config = Config { rule, replication, min_replicas, lag_timeout, ..defaults(nodes) };
            if config.validate().is_ok() {
                check_margin(&config);
            }
        }
    }
}

#[test]
fn five_replicas_survive_exactly_the_shown_failures() {
    check_rules_and_modes(5, 1);
}

#[test]
#[ignore = "slow"]
fn replicas_of_each_size_survive_exactly_the_shown_failures() {
    for nodes in 1..=6 {
        for min_replicas in 0..nodes {
            check_rules_and_modes(nodes, min_replicas);
        }
    }
}

#[test]
fn leader_reports_dead_follower_until_it_leaves_in_sync_set() {
    let lag_timeout = Some(SETTLING_TIME * 3 / 2);
    let mut world = started(&Config { replication: Replication::Sync, lag_timeout, ..defaults(3) });
    crash(&mut world, false);
    for is_dropped in [false, true] {
        run_for(&mut world, SETTLING_TIME);
        assert_eq!(acknowledges_write(&mut world), is_dropped);
    }
}
