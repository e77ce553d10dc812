//! Tests that commands never overlap and tokens rise, although directories are lost or the list of nodes changes.

use std::fs;
use std::time::Duration;

use super::command::single_elector;
use crate::common::electors::{Electors, TIMES};
use crate::common::{Server, data_dir, eventually, run, throughout};

fn wipe(electors: &mut Electors, id: u64) {
    electors.kill(id);
    fs::remove_dir_all(electors.dir().join(format!("{id}.bully"))).unwrap();
}

/// Waits until `leader` leads and every running node has its term on disk, and returns that term.
#[track_caller]
fn wait_for_votes(electors: &Electors, leader: u64) -> u64 {
    let term = electors.wait_for(leader);
    for id in electors.ids().into_iter().filter(|id| electors.is_running(*id)) {
        eventually("that the node may vote", || {
            let status = electors.status(id).unwrap();
            if status["warnings"].to_string().contains("votes only after") { Err(status) } else { Ok(()) }
        });
        // The status can be ahead of the disk, but an event cannot.
        let has_term = |event: &serde_json::Value| event["leaderId"] == leader && event["term"] == term;
        eventually("its event", || electors.node(id).process.out.events().into_iter().find(has_term).ok_or("none"));
    }
    term
}

fn stop_all(electors: &mut Electors) {
    for id in electors.ids() {
        electors.kill(id);
    }
}

fn start_all(electors: &mut Electors, ids: &[u64]) {
    electors.set_ids(ids);
    for id in ids {
        electors.start(*id);
    }
}

#[track_caller]
fn wait_for_health(electors: &Electors, id: u64, text: &str) {
    eventually(text, || {
        let health = electors.status(id).unwrap()["health"].to_string();
        if health.contains(text) { Ok(()) } else { Err(health) }
    });
}

#[test]
fn lone_node_needs_no_directory_for_rising_tokens() {
    let dir = data_dir();
    let token = || {
        let mut command = single_elector(&["sh", "-c", "echo $NETBELT_TERM"]);
        command.current_dir(&dir).env("DATA_DIR", "/dev/null/data");
        run(command).expect(0).stdout.trim().parse::<u64>().unwrap()
    };
    let tokens = [token(), token(), token()];
    assert!(tokens[0] > 1 && tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
    let mut without_variable = single_elector(&["true"]);
    without_variable.current_dir(&dir);
    run(without_variable).expect(0);
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
}

#[test]
fn tokens_rise_after_loss_of_all_directories() {
    let mut electors = Electors::of(3, &TIMES).started();
    let before = wait_for_votes(&electors, 3);
    for id in electors.ids() {
        wipe(&mut electors, id);
    }
    start_all(&mut electors, &[1, 2, 3]);
    assert!(electors.wait_for(3) > before);
}

#[test]
fn nodes_are_replaced_one_by_one_without_their_directories() {
    let mut electors = Electors::of(3, &TIMES).started();
    let first = wait_for_votes(&electors, 3);
    for id in electors.ids() {
        wipe(&mut electors, id);
        electors.start(id);
        assert!(wait_for_votes(&electors, 3) >= first + u64::from(id == 3));
    }
    electors.kill(3);
    electors.wait_for(2);
}

#[test]
fn advice_after_a_start_without_the_volume_lets_the_node_lead_again() {
    let mut electors = Electors::of(3, &TIMES).started();
    let data_dir = electors.dir().join("3.bully");
    let volume = electors.dir().join("volume");
    wait_for_votes(&electors, 3);
    electors.kill(3);
    fs::rename(&data_dir, &volume).unwrap();
    electors.start(3);
    let without_volume = wait_for_votes(&electors, 3);
    wipe(&mut electors, 3);
    fs::rename(&volume, &data_dir).unwrap();
    let advice = "move the directory of 3 away, and start 3 with an empty one";
    run(electors.invocation(3)).expect(5).expect_stderr(&[advice]);

    fs::rename(&data_dir, &volume).unwrap();
    electors.start(3);
    assert!(wait_for_votes(&electors, 3) > without_volume);
}

#[test]
#[ignore = "slow"]
fn wiped_node_votes_only_after_all_peers_have_answered() {
    for flags in [&[][..], &["--peers-have-no-data"], &["--peers-have-no-data", "--first-term", "5"]] {
        let mut electors = Electors::of(3, &[&TIMES, flags].concat()).started();
        let before = wait_for_votes(&electors, 3);
        electors.kill(3);
        wipe(&mut electors, 1);
        electors.start(1);
        wait_for_health(&electors, 1, "waits for 3");
        electors.kill(1);
        electors.start(1);
        throughout(Duration::from_secs(6), || {
            assert_ne!(electors.status(2).unwrap()["role"], "leader", "{flags:?}");
        });
        electors.start(3);
        assert!(wait_for_votes(&electors, 3) > before);
    }
}

#[test]
fn majority_starts_without_peer_that_has_no_data() {
    let mut electors = Electors::of(3, &TIMES).with_flag("--peers-have-no-data");
    electors.start(1);
    electors.start(2);
    let first = electors.wait_for(2);
    electors.start(3);
    assert!(wait_for_votes(&electors, 3) > first);
}

#[test]
fn node_rejects_directory_without_its_log() {
    let mut electors = Electors::of(3, &TIMES).started();
    wait_for_votes(&electors, 3);
    electors.kill(1);
    fs::remove_dir_all(electors.dir().join("1.bully/log")).unwrap();
    run(electors.invocation(1)).expect(6).expect_stderr(&["its files were deleted"]);
}

#[test]
fn tokens_rise_while_list_grows_changes_and_shrinks() {
    // The clock is far behind these terms.
    let mut electors = Electors::of(1, &[&TIMES[..], &["--first-term", "3000000000"]].concat()).started();
    let mut term = wait_for_votes(&electors, 1);
    electors.set_flags(&[&TIMES[..], &["--quorum"]].concat());
    for ids in [&[1, 2, 3][..], &[2, 3, 4], &[2, 4]] {
        stop_all(&mut electors);
        start_all(&mut electors, ids);
        let next = wait_for_votes(&electors, *ids.last().unwrap());
        assert!(next > term, "{ids:?}: {next} after {term}");
        term = next;
    }
}

#[test]
fn second_change_needs_an_election_after_the_first() {
    let mut electors = Electors::of(3, &TIMES).started();
    let term = wait_for_votes(&electors, 3);
    stop_all(&mut electors);
    // The mark that a change leaves until the next election.
    let file = electors.dir().join("3.bully/peers.json");
    let mut peers: serde_json::Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    peers["doubted_term"] = term.into();
    fs::write(file, peers.to_string()).unwrap();
    electors.set_ids(&[2, 3, 4]);
    run(electors.invocation(3)).expect(6).expect_stderr(&["elect a leader first"]);
}

#[test]
fn mistyped_list_waits_and_is_not_stored() {
    let mut electors = Electors::of(3, &TIMES).started();
    let before = wait_for_votes(&electors, 3);
    stop_all(&mut electors);
    electors.set_ids(&[1, 2, 3, 7, 8, 9]);
    electors.start(1);
    wait_for_health(&electors, 1, "has a changed list of nodes and waits for");
    electors.kill(1);
    electors.set_ids(&[1, 2, 3]);
    electors.start(1);
    electors.start(2);
    assert!(electors.wait_for(2) > before);
}

#[test]
fn new_list_needs_majority_of_old_nodes_with_their_directories() {
    let mut electors = Electors::of(3, &TIMES).started();
    let term = wait_for_votes(&electors, 3);
    stop_all(&mut electors);
    let remedy = format!("--first-term {}", term + 1000);
    let advice = ["belongs to the nodes 1, 2, 3", "without a majority", &remedy];
    for ids in [&[1][..], &[1, 4, 5]] {
        electors.set_ids(ids);
        run(electors.invocation(1)).expect(6).expect_stderr(&advice);
    }
    electors.set_ids(&[1, 2, 4]);
    wipe(&mut electors, 2);
    electors.start(2);
    electors.start(4);
    for _ in 0..2 {
        run(electors.invocation(1)).expect(6).expect_stderr(&advice);
    }
    assert!(electors.status(4).unwrap()["leaderId"].is_null());
}

#[test]
fn classic_cluster_gets_quorum_only_if_all_nodes_stop() {
    let mut electors = Electors::of(3, &TIMES).with_flag("--no-quorum").started();
    electors.kill(1);
    let before = electors.wait_for(3);
    electors.set_flags(&TIMES);
    run(electors.invocation(1)).expect(5).expect_stderr(&["stop all nodes", "pass --no-quorum"]);
    let mut classic = electors.invocation(1);
    classic.arg("--no-quorum");
    Server::start(classic).process.out.event("leader");
    stop_all(&mut electors);
    start_all(&mut electors, &[1, 2, 3]);
    assert!(electors.wait_for(3) > before);
}
