//! Tests with a cluster of three servers.

use std::fs;

use super::server::{Nats, numbers};
use crate::common::cluster::reserve_port;
use crate::common::{eventually, run_with};

#[test]
#[ignore = "slow"]
fn queue_with_three_replicas_survives_the_loss_of_its_leader() {
    let ports = [(); 3].map(|()| reserve_port());
    let routes = ports.map(|port| format!("\"nats://127.0.0.1:{port}\"")).join(",");
    let start = |port| {
        Nats::with_settings(&format!(
            "server_name: s{port}\njetstream {{ store_dir: store }}\ncluster {{ name: c, listen: \"127.0.0.1:{port}\", routes: [{routes}] }}"
        ))
    };
    let Some(mut servers) = ports.into_iter().map(start).collect::<Option<Vec<_>>>() else { return };
    servers[0].run("submit", &["--replicas", "3"]).expect(0);
    let leader = servers[0].api("STREAM.INFO.worker-pool_q_jobs", "")["cluster"]["leader"].clone();
    let leader = ports.iter().position(|port| leader == format!("s{port}")).unwrap();
    let url = format!("nats://{}/q", servers.iter().map(Nats::address).collect::<Vec<_>>().join(","));
    let mut leader = servers.remove(leader);
    let nats = &mut servers[0];
    nats.url = url;

    run_with(nats.command("submit", &["--run", "before"]), numbers(5)).expect(0);
    let _worker = nats.worker(&["-j", "1", "--shell", "echo {} >>starts; until [ -e gate ]; do sleep 0.05; done"]);
    eventually("the start", || nats.lines("starts").pop().ok_or("none"));
    leader.kill();
    fs::write(nats.path("gate"), "").unwrap();
    assert_eq!(nats.submit(&numbers(5))["added"], 5);
    assert_eq!(nats.results(0).1["ok"], 5);
    nats.run("results", &["--run", "before", "--follow"]).expect(0);
}

#[test]
fn replicas_need_a_cluster() {
    let Some(nats) = Nats::start() else { return };
    nats.run("submit", &["--replicas", "3", ":::", "a"]).expect(2).expect_stderr(&["is not in a cluster"]);
}
