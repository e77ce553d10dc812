//! Tests of `--workers`. With `NETBELT_THREADED=1`, all other tests use further threads too.

use crate::common::http::{Http, set_body, value_in};
use crate::common::system::{client_threads, has_proc};
use crate::common::{TestNode, data_dir, eventually, node_in, run};

#[test]
fn clients_on_all_threads_read_their_writes_and_do_not_delay_the_stop() {
    for (workers, further) in [("1", 0), ("3", 2)] {
        let dir = data_dir();
        let mut command = node_in(dir.path(), "n1");
        command.args(["--workers", workers]);
        let mut node = TestNode::start(command);
        node.wait_healthy();
        let mut connections: Vec<_> = (0..10).map(|_| Http::connect(node.addr).unwrap()).collect();
        std::thread::scope(|scope| {
            for (key, connection) in connections.iter_mut().enumerate() {
                scope.spawn(move || write_and_read(connection, &key.to_string()));
            }
        });
        if has_proc() {
            let count = || client_threads(node.process.pid());
            eventually("the threads", || (count() == further).ok_or_else(count));
        }
        assert_eq!(node.stop().code(), Some(0));
        assert!(!node.process.err.text().contains("did not finish"));
    }
}

/// Even a stale read must follow the write, because the node publishes a version before it answers.
fn write_and_read(connection: &mut Http, key: &str) {
    for value in (0..10).map(|number| number.to_string()) {
        connection.request("POST", "/kv", &[], set_body(key, &value).as_bytes()).unwrap().expect(200);
        let read = connection.request("GET", &format!("/kv/{key}?consistency=stale"), &[], b"").unwrap();
        assert_eq!(value_in(&read), Some(value));
    }
}

#[test]
fn number_of_workers_has_limits() {
    let dir = data_dir();
    for (workers, error) in [("0", "--workers"), ("65", "at most 64 threads")] {
        let mut command = node_in(dir.path(), "n1");
        command.args(["--workers", workers]);
        run(command).expect(2).expect_stderr(&[error]);
    }
}
