//! One test for each rule of the protocol. "The paper" is Garcia-Molina 1982 (see [`super::super`]).

use std::assert_matches;
use std::time::Duration;

use netbelt_wire::time::Time;

use super::super::{
    Body, Bully, Command, Config, ConfigError, Event, Id, Message, Promise, Reason, RoleName, Rule, Term, Timer,
    invariants,
};
use super::network::Network;
use crate::protocol::{Effect, Effects, Input, Protocol};

pub(super) const fn at(ms: u64) -> Time {
    Time::after_epoch(Duration::from_millis(ms))
}

/// Returns node `id` of a cluster with `size` nodes, started at time 0.
pub(super) fn node(id: u64, size: u64, configure: impl Fn(&mut Config)) -> Bully {
    let mut config = Config::new(Id(id), (1..=size).filter(|peer| *peer != id).map(Id));
    configure(&mut config);
    let mut node = Bully::recover(config, []).unwrap();
    step(&mut node, 0, Input::Started);
    node
}

pub(super) fn quorum(config: &mut Config) {
    config.quorum = true;
}

fn classic(_: &mut Config) {}

pub(super) fn step(node: &mut Bully, ms: u64, input: Input<Bully>) -> Vec<Effect<Bully>> {
    let mut out = Effects::new();
    node.step(at(ms), input, &mut out);
    out.drain().collect()
}

pub(super) fn receive(node: &mut Bully, ms: u64, from: u64, term: u64, body: Body) -> Vec<Effect<Bully>> {
    step(node, ms, Input::Received { from: Id(from), message: Message { term: Term(term), body } })
}

pub(super) fn fire_timeout(node: &mut Bully, ms: u64) -> Vec<Effect<Bully>> {
    step(node, ms, Input::Elapsed(Timer::Silence))
}

pub(super) const fn coordinator(sent: u64) -> Body {
    Body::Coordinator { sent: at(sent), reason: Reason::Start }
}

/// Returns the receiver and the body of each sent message, except `Alive` heartbeats.
pub(super) fn sent(effects: &[Effect<Bully>]) -> Vec<(u64, Body)> {
    let send = |effect: &Effect<Bully>| {
        let Effect::Send { to, message } = effect else { return None };
        (message.body != Body::Alive).then_some((to.0, message.body))
    };
    effects.iter().filter_map(send).collect()
}

pub(super) fn events(effects: &[Effect<Bully>]) -> Vec<Event> {
    let event = |effect: &Effect<Bully>| {
        let Effect::Emit(event) = effect else { return None };
        (!matches!(event, Event::PeerUp { .. })).then_some(*event)
    };
    effects.iter().filter_map(event).collect()
}

#[test]
fn highest_node_becomes_leader_after_initial_wait() {
    // Tests the procedures Recovery and Election of the Bully paper. No peer has a higher id, so the node sends no `Election`.
    let mut node = node(3, 3, classic);
    let effects = fire_timeout(&mut node, 500);
    let expected = Body::Coordinator { sent: at(500), reason: Reason::Start };
    assert_eq!(sent(&effects), [(1, expected), (2, expected)]);
    let leader = Event::Leader { leader: Id(3), term: Term(1), reason: Reason::Start };
    assert_eq!(events(&effects), [Event::Election { reason: Reason::Start }, leader]);
}

#[test]
fn node_becomes_leader_if_no_higher_node_responds() {
    // Tests the procedure Election of the Bully paper. A peer that does not respond in time counts as down (assumption 8).
    let mut node = node(2, 4, classic);
    assert_eq!(sent(&fire_timeout(&mut node, 500)), [(3, Body::Election), (4, Body::Election)]);
    assert_eq!(node.role(), RoleName::Candidate);
    fire_timeout(&mut node, 2000);
    assert_eq!((node.role(), node.leader()), (RoleName::Leader, Some(Id(2))));
}

#[test]
fn election_restarts_if_higher_node_does_not_take_over() {
    let mut node = node(1, 3, classic);
    fire_timeout(&mut node, 500);
    assert_eq!(events(&receive(&mut node, 510, 2, 0, Body::Answer)), []);
    assert_eq!(node.role(), RoleName::Follower);
    receive(&mut node, 2400, 2, 0, Body::Alive);
    assert_eq!(events(&fire_timeout(&mut node, 2500)), [Event::Election { reason: Reason::NoCoordinator }]);
}

#[test]
fn node_starts_election_when_lower_node_challenges_it() {
    let mut node = node(2, 3, classic);
    receive(&mut node, 400, 3, 1, coordinator(400));
    let effects = receive(&mut node, 600, 1, 0, Body::Election);
    assert_eq!(sent(&effects), [(1, Body::Answer), (3, Body::Election)]);
    assert_eq!(events(&effects), [Event::Election { reason: Reason::WorseIdAsked }]);
}

#[test]
fn election_can_be_configured_to_prefer_lowest_id() {
    let network = &mut Network::started(3, 1, |config| config.rule = Rule::Lowest);
    network.run(5000);
    assert_eq!(network.followed(), [Some(1)].into());
    assert_eq!(Reason::BetterIdStarted.name(Rule::Highest), "higher-id-started");
    assert_eq!(Reason::BetterIdStarted.name(Rule::Lowest), "lower-id-started");
    assert!("highest".parse::<Rule>().is_ok() && "lowest".parse::<Rule>().is_ok());
    assert!("oldest".parse::<Rule>().unwrap_err().to_string().contains("highest and lowest"));
}

#[test]
fn node_starts_at_most_one_election_per_timeout() {
    // Without a rate limit, each `Election` message would trigger further elections. With 25 nodes, the elections would never stop.
    for configure in [classic, quorum] {
        let mut node = node(2, 4, configure);
        fire_timeout(&mut node, 600);
        receive(&mut node, 610, 3, 0, Body::Answer);
        assert_eq!(sent(&receive(&mut node, 620, 1, 0, Body::Election)), [(1, Body::Answer)]);
        receive(&mut node, 1990, 1, 0, Body::Alive);
        fire_timeout(&mut node, 2000);
        assert_eq!(node.role(), RoleName::Candidate, "the better one has not become leader in time");
        receive(&mut node, 2010, 3, 0, Body::Answer);
        assert_eq!(sent(&receive(&mut node, 3499, 1, 0, Body::Election)), [(1, Body::Answer)]);
        assert!(sent(&receive(&mut node, 3500, 1, 0, Body::Election)).len() > 1, "it stands again");
    }
}

#[test]
fn higher_node_replaces_leader_except_in_sticky_mode() {
    for (is_quorum, sticky) in [(false, false), (false, true), (true, false), (true, true)] {
        let configure = |config: &mut Config| {
            config.quorum = is_quorum;
            config.sticky = sticky;
        };
        let network = &mut Network::started(3, 7, configure);
        network.run(6000);
        assert_eq!(network.followed(), [Some(3)].into(), "assertion 2: the best living node leads");
        network.crash(3);
        network.run(6000);
        assert_eq!(network.followed(), [Some(2)].into());
        let before = network.machine(2).unwrap().term();
        network.start(3);
        network.run(8000);
        let leader = if sticky { 2 } else { 3 };
        assert_eq!(network.followed(), [Some(leader)].into(), "quorum {is_quorum}, sticky {sticky}");
        let after = network.machine(leader).unwrap().term();
        assert!(if sticky { after == before } else { after > before }, "{before:?}, {after:?}");
        let took_over = (Id(2), Event::StepDown { term: before, reason: Reason::BetterIdStarted });
        assert_eq!(network.events.contains(&took_over), !sticky);
    }
}

#[test]
fn partition_causes_two_leaders_without_quorum_mode() {
    for sticky in [false, true] {
        let network = &mut Network::new(4, 5, |config| config.sticky = sticky);
        for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
            network.disconnect(a, b);
        }
        for id in 1..=4 {
            network.start(id);
        }
        network.run(6000);
        assert_eq!(network.leaders(), [2, 4], "assumption 8 does not hold");
        let nodes = (1..=4).filter_map(|id| network.machine(id));
        assert!(invariants::one_leader_a_term(nodes).is_err());
        network.blocked_links.clear();
        network.run(3000);
        assert_eq!(network.followed(), [Some(4)].into());
    }
}

#[test]
fn quorum_mode_prevents_two_leaders_in_partial_partition() {
    // Nodes 2 and 3 cannot reach each other, but both can reach node 1. So each of them reaches a majority of the nodes. The same scenario
    // is known from Elasticsearch's Zen discovery.
    for (is_quorum, leaders) in [(false, &[2, 3][..]), (true, &[3])] {
        let network = &mut Network::started(3, 2, |config| config.quorum = is_quorum);
        network.run(5000);
        network.disconnect(2, 3);
        let before = network.machine(3).unwrap().term();
        network.run(20_000);
        assert_eq!(network.leaders(), leaders);
        assert!(!is_quorum || network.machine(3).unwrap().term() == before, "and it is not disturbed");
    }
}

#[test]
fn classic_leader_raises_its_term_if_peer_has_higher_term() {
    let mut node = node(3, 3, classic);
    fire_timeout(&mut node, 500);
    let effects = receive(&mut node, 600, 1, 7, Body::Alive);
    assert_eq!(events(&effects), [Event::Leader { leader: Id(3), term: Term(8), reason: Reason::HigherTerm }]);
    receive(&mut node, 700, 2, 8, coordinator(700));
    assert_eq!(node.term(), Term(9), "a worse leader had the same");
}

#[test]
fn vote_is_persisted_before_it_is_sent() {
    let mut node = node(2, 3, quorum);
    let effects = receive(&mut node, 600, 3, 1, Body::Claim { sent: at(42) });
    let promise = Promise { term: Term(1), to: Id(3) };
    let persisted = effects.iter().position(|effect| matches!(effect, Effect::Persist(p) if *p == promise));
    let vote_sent = effects.iter().position(
        |effect| matches!(effect, Effect::Send { message, .. } if message.body == Body::Promise { sent: at(42) }),
    );
    assert!(persisted.is_some() && persisted < vote_sent, "{effects:?}");
}

#[test]
fn node_votes_for_only_one_candidate_per_term() {
    let mut node = node(2, 4, quorum);
    receive(&mut node, 600, 3, 1, Body::Claim { sent: at(1) });
    assert_eq!(sent(&receive(&mut node, 9000, 4, 1, Body::Claim { sent: at(2) })), []);
    assert_eq!(
        sent(&receive(&mut node, 9001, 3, 1, Body::Claim { sent: at(3) })),
        [(3, Body::Promise { sent: at(3) })]
    );
}

#[test]
fn follower_does_not_vote_until_election_timeout_expires() {
    let mut node = node(1, 3, quorum);
    let effects = receive(&mut node, 600, 3, 1, coordinator(590));
    assert_eq!(sent(&effects), [(3, Body::Following { sent: at(590) })]);
    assert_eq!(sent(&receive(&mut node, 2249, 2, 2, Body::Election)), []);
    assert_eq!(sent(&receive(&mut node, 2249, 2, 2, Body::Claim { sent: at(0) })), []);
    assert_eq!(sent(&receive(&mut node, 2250, 2, 2, Body::Election)), [(2, Body::Willing)]);
    assert_eq!(
        sent(&receive(&mut node, 2250, 2, 2, Body::Claim { sent: at(0) })),
        [(2, Body::Promise { sent: at(0) })]
    );
}

#[test]
fn node_remembers_its_vote_after_restart() {
    let config = Config { quorum: true, ..Config::new(Id(1), [Id(2), Id(3)]) };
    let records = [(1, 2), (4, 3)].map(|(term, to)| Promise { term: Term(term), to: Id(to) });
    let mut node = Bully::recover(config, records).unwrap();
    assert_eq!((node.term(), node.promise()), (Term(4), Some(records[1])));
    step(&mut node, 0, Input::Started);
    assert_eq!(sent(&receive(&mut node, 1649, 2, 5, Body::Claim { sent: at(0) })), [], "somebody may rely on it");
    assert_eq!(sent(&receive(&mut node, 1650, 2, 4, Body::Claim { sent: at(0) })), [], "promised to another");
    assert_eq!(
        sent(&receive(&mut node, 1650, 2, 5, Body::Claim { sent: at(0) })),
        [(2, Body::Promise { sent: at(0) })]
    );
}

#[test]
fn node_ignores_old_leader_after_voting_in_later_term() {
    // The node votes in term 5, which may still get a new leader. So the node must not extend the lease of the leader of term 4.
    let mut node = node(1, 3, quorum);
    receive(&mut node, 600, 2, 5, Body::Claim { sent: at(0) });
    assert_eq!(sent(&receive(&mut node, 700, 3, 4, coordinator(690))), []);
    assert_eq!(node.leader(), None);
}

/// Returns node 3 of a three-node cluster as the leader of term 1. It requested votes at 500 ms and got node 1's vote at 510 ms.
fn leader() -> Bully {
    let mut node = node(3, 3, quorum);
    fire_timeout(&mut node, 500);
    assert_eq!(sent(&receive(&mut node, 500, 1, 0, Body::Willing)).len(), 2, "two of three are willing: it claims");
    assert_eq!(node.role(), RoleName::Candidate, "what it promised itself is no majority");
    receive(&mut node, 510, 1, 1, Body::Promise { sent: at(500) });
    assert_eq!(node.role(), RoleName::Leader);
    node
}

#[test]
fn leader_steps_down_when_its_lease_expires() {
    let mut node = leader();
    assert_eq!(node.leads_until(), Some(at(1500)), "counted from its question, not from the answer");
    let effects = receive(&mut node, 1100, 2, 1, Body::Following { sent: at(1000) });
    let lease = Duration::from_millis(900);
    assert_matches!(&effects[..], [.., Effect::SetTimer(Timer::Silence, length)] if *length == (lease..=lease));
    assert_eq!(node.leads_until(), Some(at(2000)));
    receive(&mut node, 1100, 1, 1, Body::Following { sent: at(600) });
    assert_eq!(node.leads_until(), Some(at(2000)), "one of two others is enough");
    let effects = fire_timeout(&mut node, 2000);
    assert_eq!(events(&effects), [Event::StepDown { term: Term(1), reason: Reason::LostQuorum }]);
    assert_eq!((node.role(), node.leader()), (RoleName::Leaving, None));
    assert_eq!(sent(&receive(&mut node, 2000, 2, 2, Body::Claim { sent: at(0) })), [], "its command may still run");
}

#[test]
fn candidate_does_not_win_if_votes_arrive_too_late() {
    let mut node = node(3, 3, quorum);
    fire_timeout(&mut node, 500);
    receive(&mut node, 510, 1, 0, Body::Willing);
    receive(&mut node, 1510, 1, 1, Body::Promise { sent: at(510) });
    assert_eq!(node.role(), RoleName::Candidate);
}

/// The node voted for node 1 in term 5 and then lost its disk. A second vote in that term could elect a second leader.
#[test]
fn wiped_node_does_not_vote_until_it_knows_all_peer_terms() {
    let mut config = Config::new(Id(3), [1, 2].map(Id));
    config.quorum = true;
    let mut node = Bully::recover(config, []).unwrap();
    node.await_peers(Term(0), node.config().peers.clone());
    step(&mut node, 0, Input::Started);
    let request_vote = |node: &mut Bully, ms, term| sent(&receive(node, ms, 2, term, Body::Claim { sent: at(ms) }));
    assert_eq!(request_vote(&mut node, 5000, 5), [], "it has not heard node 1");
    assert_eq!(sent(&fire_timeout(&mut node, 6000)), [], "it does not stand either");
    receive(&mut node, 7000, 1, 5, Body::Alive);
    assert_eq!(request_vote(&mut node, 7100, 6), [], "node 1 may rely on its promise");
    assert_eq!(request_vote(&mut node, 9000, 5), []);
    assert_eq!(request_vote(&mut node, 9100, 7), [(2, Body::Promise { sent: at(9100) })]);
}

#[test]
fn leader_steps_down_less_often_after_each_failed_takeover() {
    let mut node = node(2, 3, quorum);
    let mut now = 3000;
    let mut term = 0;
    let mut seconds_as_leader = Vec::new();
    for _ in 0..4 {
        fire_timeout(&mut node, now);
        receive(&mut node, now, 1, term, Body::Willing);
        term += 1;
        receive(&mut node, now + 10, 1, term, Body::Promise { sent: at(now) });
        assert_eq!(node.role(), RoleName::Leader);
        let led = now + 10;
        while node.role() == RoleName::Leader {
            now += 500;
            receive(&mut node, now, 1, term, Body::Following { sent: at(now) });
            receive(&mut node, now, 3, term, Body::Following { sent: at(now) });
            receive(&mut node, now, 3, term, Body::Election);
        }
        seconds_as_leader.push((now - led) / 1000);
        step(&mut node, now + 100, Input::Requested(Command::Ended));
        now += 4000;
    }
    assert_eq!(seconds_as_leader, [0, 0, 1, 7], "a pause of 3 s, of 6 s and of 12 s, from one time to the next");
}

#[test]
fn leader_delays_its_next_election_after_resigning() {
    let mut node = leader();
    let effects = step(&mut node, 600, Input::Requested(Command::Resign));
    assert_eq!(events(&effects), [Event::StepDown { term: Term(1), reason: Reason::Resigned }]);
    assert_eq!(sent(&effects), []);
    let released = Body::Released { reason: Reason::Resigned };
    let effects = step(&mut node, 700, Input::Requested(Command::Ended));
    assert_eq!(sent(&effects), [(1, released), (2, released)]);
    assert_eq!(sent(&receive(&mut node, 710, 2, 1, Body::Election)), [(2, Body::Willing)], "although it is better");
    assert_eq!(sent(&fire_timeout(&mut node, 2100)), []);
    assert_eq!(sent(&fire_timeout(&mut node, 2750)), [(1, Body::Election), (2, Body::Election)]);
}

#[test]
fn leader_steps_down_temporarily_if_its_child_process_fails() {
    for is_quorum in [false, true] {
        let mut node = node(3, 3, |config| config.quorum = is_quorum);
        fire_timeout(&mut node, 500);
        for peer in [1, 2] {
            receive(&mut node, 510, peer, 0, Body::Willing);
            receive(&mut node, 520, peer, 1, Body::Promise { sent: at(510) });
        }
        assert_eq!(node.role(), RoleName::Leader, "quorum {is_quorum}");
        let lost = Command::Lose { rest: Duration::from_secs(30) };
        let effects = step(&mut node, 600, Input::Requested(lost));
        assert_eq!(events(&effects), [Event::StepDown { term: Term(1), reason: Reason::CommandLost }]);
        let released = Body::Released { reason: Reason::CommandLost };
        let effects = step(&mut node, 700, Input::Requested(Command::Ended));
        assert_eq!(sent(&effects), [(1, released), (2, released)]);
        fire_timeout(&mut node, 30_500);
        assert_eq!(node.role(), RoleName::Follower);
        fire_timeout(&mut node, 30_700);
        assert_ne!(node.role(), RoleName::Follower);
    }
}

#[test]
fn resting_node_supports_lower_nodes_until_its_rest_ends() {
    let rest = |seconds| Input::Requested(Command::Lose { rest: Duration::from_secs(seconds) });
    for quorum in [false, true] {
        let mut node = Bully::recover(Config { quorum, ..Config::new(Id(3), [Id(1), Id(2)]) }, []).unwrap();
        step(&mut node, 0, rest(30));
        step(&mut node, 0, Input::Started);
        fire_timeout(&mut node, 500);
        assert!(sent(&receive(&mut node, 600, 2, 0, Body::Election)).contains(&(2, Body::Willing)));
        let heartbeat = Body::Coordinator { sent: at(700), reason: Reason::Start };
        assert!(!sent(&receive(&mut node, 700, 2, 1, heartbeat)).contains(&(2, Body::Election)));
        assert_eq!(node.leader(), Some(Id(2)));
        step(&mut node, 800, rest(1));
        assert!(events(&receive(&mut node, 1700, 2, 1, heartbeat)).is_empty());
        let effects = receive(&mut node, 1900, 2, 1, heartbeat);
        assert!(if quorum { sent(&effects).contains(&(2, Body::Election)) } else { node.role() == RoleName::Leader });
    }
}

#[test]
fn follower_starts_election_at_once_when_leader_resigns() {
    let mut node = node(2, 3, quorum);
    receive(&mut node, 600, 3, 1, coordinator(590));
    receive(&mut node, 700, 1, 1, Body::Released { reason: Reason::Resigned });
    assert_eq!(node.leader(), Some(Id(3)), "another one cannot say so");
    let effects = receive(&mut node, 700, 3, 1, Body::Released { reason: Reason::Resigned });
    assert_eq!(events(&effects), [Event::Election { reason: Reason::Resigned }]);
}

#[test]
fn resigned_leader_is_reelected_except_in_sticky_mode() {
    for (is_quorum, sticky) in [(false, false), (false, true), (true, false), (true, true)] {
        let network = &mut Network::started(3, 3, |config| {
            config.quorum = is_quorum;
            config.sticky = sticky;
        });
        network.run(6000);
        network.request(3, Command::Resign);
        network.run(1500);
        assert_eq!(network.followed(), [Some(2)].into(), "quorum {is_quorum}, sticky {sticky}");
        network.run(6000);
        assert_eq!(network.followed(), [Some(if sticky { 2 } else { 3 })].into());
        if is_quorum {
            assert_eq!(network.violation, None);
        }
    }
}

#[test]
fn partitioned_node_rejoins_without_disrupting_leader() {
    let network = &mut Network::started(3, 4, |config| {
        config.quorum = true;
        config.sticky = true;
    });
    network.run(6000);
    let leader = network.leaders()[0];
    let isolated = 1 + leader % 3;
    let before = network.machine(leader).unwrap().term();
    for id in (1..=3).filter(|id| *id != isolated) {
        network.disconnect(isolated, id);
    }
    network.run(20_000);
    let elections =
        network.events.iter().filter(|(id, event)| id.0 == isolated && matches!(event, Event::Election { .. }));
    assert!(elections.count() <= 2, "an election that comes to nothing is told once");
    network.blocked_links.clear();
    network.run(2000);
    assert_eq!(network.followed(), [Some(leader)].into());
    assert_eq!(network.machine(leader).unwrap().term(), before);
}

#[test]
fn crashed_leader_is_replaced_within_two_timeouts() {
    for seed in 0..20 {
        let network = &mut Network::started(5, seed, quorum);
        network.run(6000);
        network.crash(5);
        network.run(3000);
        assert_eq!(network.followed(), [Some(4)].into(), "seed {seed}");
    }
}

#[test]
fn single_node_is_reelected_after_resigning() {
    let network = &mut Network::started(1, 0, quorum);
    network.run(1000);
    assert_eq!((network.leaders(), network.machine(1).unwrap().leads_until()), (vec![1], None));
    network.request(1, Command::Resign);
    network.run(1000);
    assert_eq!(network.leaders(), [0; 0]);
    network.run(5000);
    assert_eq!((network.leaders(), network.machine(1).unwrap().term()), (vec![1], Term(2)));
}

#[test]
fn node_reports_crash_and_restart_of_peer() {
    let network = &mut Network::started(3, 1, classic);
    network.run(2000);
    network.crash(1);
    network.run(2500);
    let peers: Vec<_> = network.machine(3).unwrap().peers().collect();
    assert_eq!(peers, [(Id(1), false), (Id(2), true)]);
    network.start(1);
    network.run(100);
    assert!(network.machine(3).unwrap().peers().all(|(_, alive)| alive));
    let of_one: Vec<_> = network.events.iter().filter(|(id, _)| *id == Id(3)).map(|(_, event)| *event).collect();
    let position = |wanted| of_one.iter().rposition(|event| *event == wanted);
    let down = position(Event::PeerDown { peer: Id(1) });
    let up = position(Event::PeerUp { peer: Id(1) });
    assert!(down.is_some() && down < up);
}

#[test]
fn invalid_messages_are_dropped_and_counted() {
    let mut node = leader();
    let before = node.clone();
    let huge_term = 2 + (1 << 32);
    let bad = [
        (9, 1, Body::Alive),                       // unknown sender
        (3, 1, Body::Alive),                       // the sender is the receiver itself
        (1, huge_term, coordinator(0)),            // implausibly high term
        (1, 0, coordinator(0)),                    // leader of term 0
        (1, 1, coordinator(0)),                    // second leader of the receiver's term
        (1, 1, Body::Answer),                      // `Answer` from a lower id
        (1, 1, Body::Following { sent: at(700) }), // send time in the future
        (1, 1, Body::Promise { sent: at(700) }),
    ];
    for (from, term, body) in bad {
        assert!(receive(&mut node, 600, from, term, body).is_empty(), "{body:?}");
    }
    assert_eq!(node.counters().bad_messages, bad.len() as u64);
    assert_eq!(node.leads_until(), before.leads_until());
    assert_eq!((node.role(), node.term()), (RoleName::Leader, Term(1)));

    let mut node = self::node(1, 3, classic);
    receive(&mut node, 600, 2, 1, Body::Claim { sent: at(0) });
    assert_eq!(node.counters().bad_messages, 1, "nobody claims a term in the classic mode");
}

#[test]
fn duplicate_messages_have_no_effect() {
    let mut node = leader();
    let until = node.leads_until();
    receive(&mut node, 1400, 1, 1, Body::Promise { sent: at(500) });
    receive(&mut node, 1400, 1, 1, Body::Following { sent: at(400) });
    receive(&mut node, 1400, 1, 1, Body::Willing);
    assert_eq!(node.leads_until(), until);
    let mut node = self::node(1, 3, quorum);
    receive(&mut node, 600, 3, 1, Body::Claim { sent: at(0) });
    receive(&mut node, 610, 3, 1, coordinator(610));
    assert_eq!(sent(&receive(&mut node, 620, 3, 1, Body::Claim { sent: at(0) })), []);
    assert_eq!(node.leader(), Some(Id(3)));
}

#[test]
fn unsafe_or_invalid_config_is_rejected() {
    let config = Config::new(Id(1), [Id(2)]);
    assert_eq!(config.validate(), Ok(()));
    let error_for = |change: fn(&mut Config)| {
        let mut config = config.clone();
        change(&mut config);
        config.validate().unwrap_err()
    };
    assert_matches!(error_for(|c| c.grace = Duration::from_secs(1)), ConfigError::TimeoutTooShort { .. });
    assert_matches!(error_for(|c| c.grace = Duration::MAX), ConfigError::TimeoutTooShort { .. });
    assert_eq!(error_for(|c| c.heartbeat = Duration::ZERO), ConfigError::NoHeartbeat);
    assert_eq!(error_for(|c| c.peers = [Id(1)].into()), ConfigError::OwnPeer(Id(1)));
    let message = error_for(|c| c.grace = Duration::from_secs(1)).to_string();
    assert!(message.contains("shorter than the timeout") && message.contains("1.5s"), "{message}");
}

#[test]
fn node_id_must_be_an_unsigned_number() {
    assert_eq!("3".parse::<Id>().unwrap(), Id(3));
    for text in ["", "n1", "-1", "+1", " 1", "18446744073709551616"] {
        assert!(text.parse::<Id>().unwrap_err().to_string().contains("such as 3"), "{text}");
    }
}

#[test]
fn draining_leader_keeps_its_lease_until_its_command_has_ended() {
    let mut node = node(2, 3, |config| {
        config.quorum = true;
        config.drains = true;
    });
    fire_timeout(&mut node, 3000);
    receive(&mut node, 3000, 1, 0, Body::Willing);
    receive(&mut node, 3010, 1, 1, Body::Promise { sent: at(3000) });
    let request_yield =
        |node: &mut Bully, ms, term| events(&step(node, ms, Input::Requested(Command::Yield { term: Term(term) })));
    assert_eq!(request_yield(&mut node, 3020, 1), [], "no node has asked");
    receive(&mut node, 3100, 3, 1, Body::Following { sent: at(3010) });
    assert!(events(&receive(&mut node, 3100, 3, 1, Body::Election)).contains(&Event::Handover { term: Term(1) }));
    for now in (3500..30_000).step_by(500) {
        receive(&mut node, now, 1, 1, Body::Following { sent: at(now) });
        assert_eq!(events(&receive(&mut node, now, 3, 1, Body::Election)), []);
        assert_eq!(node.leads_until(), Some(at(now + 1000)));
    }
    assert_eq!(request_yield(&mut node, 30_000, 0), [], "a response to an earlier handover");
    let step_down = |reason| [Event::StepDown { term: Term(1), reason }];
    assert_eq!(events(&fire_timeout(&mut node.clone(), 30_500)), step_down(Reason::LostQuorum));
    assert_eq!(request_yield(&mut node, 30_000, 1), step_down(Reason::BetterIdStarted));
}
