//! Tests of `netbelt cluster` without `/proc`, and with the portable implementation.

use std::fs;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::process::Command;

use super::Place;
use crate::common::{Process, ProcessResult, netbelt, run};
use crate::pool::portable::System::{self, Linux, Portable, Sandbox};

fn cluster(place: &Place, system: System, words: &str) -> ProcessResult {
    run(system.of(place.command(netbelt(), &format!("cluster {words}"))))
}

#[test]
fn node_of_one_implementation_is_found_and_stopped_by_another() {
    if !System::are_available() {
        return;
    }
    let place = Place::new("raft");
    for (starter, stopper) in [(Sandbox, Portable), (Portable, Linux), (Linux, Sandbox)] {
        cluster(&place, starter, "up 1").expect(0);
        cluster(&place, stopper, "wipe n1").expect(1).expect_stderr(&["n1 is running"]);
        cluster(&place, stopper, "pause n1").expect(0);
        cluster(&place, stopper, "down").expect(0);
        TcpListener::bind(("127.0.0.1", place.port)).unwrap();
    }
    let mut sleep = Command::new("sleep");
    sleep.arg("1000").process_group(0);
    let with_reused_id = Process::start(sleep);
    fs::write(place.dir.path().join(".raft-cluster/n1.pid"), with_reused_id.pid().to_string()).unwrap();
    for system in [Sandbox, Portable] {
        cluster(&place, system, "kill n1").expect(1).expect_stderr(&["n1 is not running"]);
    }
}

#[test]
fn failed_up_without_proc_leaves_no_node() {
    if !System::are_available() {
        return;
    }
    let place = Place::new("raft");
    let _port_of_n2 = TcpListener::bind(("127.0.0.1", place.port + 1)).unwrap();
    cluster(&place, Sandbox, "up 2").expect(6).expect_stderr(&["n2 did not start"]);
    TcpListener::bind(("127.0.0.1", place.port)).unwrap();
}

/// Release 0.2 does not lock the pid file.
#[test]
fn node_without_a_lock_is_found_by_its_command_line() {
    if !System::are_available() {
        return;
    }
    let place = Place::new("raft");
    cluster(&place, Linux, "up 1").expect(0);
    let [pid, copy] = [".raft-cluster/n1.pid", "copy"].map(|name| place.dir.path().join(name));
    fs::copy(&pid, &copy).and_then(|_| fs::rename(&copy, &pid)).unwrap();
    cluster(&place, Portable, "pause n1").expect(0);
    cluster(&place, Linux, "stop n1").expect(0);
    TcpListener::bind(("127.0.0.1", place.port)).unwrap();
}
