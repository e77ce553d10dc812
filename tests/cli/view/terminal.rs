//! Tests of `belt-view` in a terminal and in a pipe.

use std::net::{SocketAddr, TcpListener};

use super::fake::FakeNode;
use super::view;
use crate::common::cluster::{Cluster, reserve_port};
use crate::common::electors::Electors;
use crate::common::replicas::Replicas;
use crate::common::{Process, ReadMode, TestNode, belt_view, data_dir, eventually, netsim, run, run_with};
use crate::pool::terminal::Terminal;

#[track_caller]
fn shows(addr: SocketAddr, text: &str) {
    eventually(text, || {
        let shown = run(view(addr, &["--once"]));
        if shown.code == Some(0) && shown.stdout.contains(text) { Ok(()) } else { Err(shown.stdout) }
    });
}

#[test]
fn view_finds_all_nodes_of_each_tool() {
    shows(Cluster::of_three().addr(0), "; 3 of 3 nodes answer, 1 more may fail\n");
    shows(Replicas::of_three(&[]).addr(1), "; 3 of 3 nodes answer, 1 more may fail\n");
    shows(Electors::of(3, &[]).started().addr(1), "; 3 of 3 nodes answer, 1 more may fail\n");
}

#[test]
fn view_names_the_second_leader_of_a_split_brain() {
    let electors = Electors::of(3, &["--no-quorum"]).started();
    electors.wait_for(3);
    electors.cut(3, &[1, 2]);
    electors.cut(2, &[3]);
    electors.cut(1, &[3]);
    let texts = ["; node 3 is a second leader; ", "\n\nThe network is partitioned: node 1, node 2 | node 3\n"];
    let shown = eventually("two leaders", || {
        let shown = run(view(electors.addr(1), &["--once"]));
        if shown.stdout.contains(texts[0]) && shown.stdout.ends_with(texts[1]) { Ok(shown) } else { Err(shown.stdout) }
    });
    shown.expect(3);
}

#[test]
fn address_has_the_default_of_raft_ctl() {
    let node = FakeNode::start("n7", "none");
    let mut command = belt_view();
    command.arg("--once").env("RAFT_NODES", node.addr.to_string());
    assert!(run(command).expect(0).stdout.starts_with("n7 leads"));
    assert!(run(view(node.addr, &["--help"])).expect(0).stdout.contains("[default: 127.0.0.1:7001]"));
}

#[test]
fn recording_of_a_failover_can_be_drawn() {
    let mut cluster = Cluster::of_three();
    let first = cluster.leader();
    let mut recorder = Process::start(view(cluster.addr(first), &["--json"]));
    recorder.out.line_with("3 of 3 nodes answer");
    cluster.kill(first);
    let second = Cluster::id(cluster.leader());
    recorder.out.line_with(&format!(r#""text":"{second} leads term"#));
    recorder.out.line_with(r#""event":"down""#);
    recorder.signal("INT");
    assert_eq!(recorder.wait_for_exit().code(), Some(130));
    assert_eq!(recorder.out.events().last().unwrap()["interrupted"], true);
    let mut draw = netsim();
    draw.args(["draw", "-"]);
    let picture = run_with(draw, recorder.out.text()).expect(0).stdout;
    for word in [">n1<", ">n3<", ">crash", "leader, term", &format!(" s: {second} leads term")] {
        assert!(picture.contains(word), "{word}: {picture}");
    }
}

#[test]
fn paused_node_is_down_until_it_continues() {
    let cluster = Cluster::of_three();
    let leader = cluster.leader();
    let paused = cluster.node((leader + 1) % 3);
    let viewer = Process::start(view(cluster.addr(leader), &[]));
    viewer.out.line_with("3 of 3 nodes answer");
    paused.process.signal("STOP");
    viewer.out.line_with(&format!("{} does not answer: {} did not answer within 1s", paused.id, paused.addr));
    viewer.out.line_with("2 of 3 nodes answer, no more may fail");
    paused.process.signal("CONT");
    viewer.out.line_with(&format!("{} answers again", paused.id));
}

#[test]
fn full_screen_view_restores_the_terminal() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let terminal = Terminal::open(dir.path());
    terminal.send_keys(&format!("TERM=xterm belt-view {}\n", node.addr));
    for text in ["n1 leads term 1; 1 of 1 node answers, no more may fail", "COMMIT", "q ends the view"] {
        terminal.wait_for(text);
    }
    terminal.send_keys("q");
    terminal.wait_for("ready> ");
    terminal.send_keys("echo $? and $(stty -a | grep -c -w -- -icanon)\n");
    terminal.wait_for("0 and 0");
}

#[test]
fn view_ends_after_duration_or_when_its_pipe_closes() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let timed = run(view(node.addr, &["--json", "--duration", "300ms"])).expect(0);
    assert!(timed.stdout.lines().last().unwrap().starts_with(r#"{"event":"summary""#), "{timed:?}");
    assert!(Process::start_with_read_mode(view(node.addr, &[]), ReadMode::OneLine).wait_for_exit().success());
}

#[test]
fn mistakes_have_their_exit_codes() {
    let closed = SocketAddr::from(([127, 0, 0, 1], reserve_port()));
    assert!(run(view(closed, &["--once"])).expect(3).stdout.starts_with("No node answers\n"));
    run(view(closed, &["--web", "--listen", "0.0.0.0:0"])).expect(2).expect_stderr(&["--insecure"]);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    run(view(closed, &["--web", "--listen", &taken])).expect(6).expect_stderr(&["Choose another port"]);
}
