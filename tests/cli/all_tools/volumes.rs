//! A store's limits follow its volume.

use crate::common::http::{self, Response};
use crate::common::mount::Mount;
use crate::common::{Server, eventually, raft_node, replica_node};

fn put(node: &Server, key: &str, value: &str) -> Response {
    http::send_request(node.addr, "POST", "/kv", &http::set_body(key, value)).unwrap()
}

/// Runs `check` on a node of each store, which has a volume of this `size` to itself.
fn on_volume(size: &str, check: impl Fn(&Server)) {
    for mut command in [raft_node(), replica_node()] {
        let dir = tempfile::tempdir().unwrap();
        let Some(mount) = Mount::tmpfs(&dir.path().join("disk"), size) else { return };
        command.args(["--json", "--id", "n1", "--listen", "127.0.0.1:0", "--data-dir"]).arg(mount.0.join("data"));
        let node = Server::start(command);
        eventually("a leader", || {
            http::get(node.addr, "/readyz").ok().filter(|ready| ready.status == 200).ok_or("none")
        });
        check(&node);
    }
}

#[test]
fn growth_beyond_a_tenth_of_the_volume_gets_507_until_a_delete() {
    on_volume("100m", |node| {
        let value = "v".repeat(1_000_000);
        (0..10).for_each(|key| assert_eq!(put(node, &key.to_string(), &value).status / 100, 2));
        let rejected = put(node, "10", &value);
        assert!(rejected.status == 507 && rejected.text().contains("10.0 MiB that the volume of n1"), "{rejected:?}");
        assert_eq!(http::send_request(node.addr, "DELETE", "/kv/0", "").unwrap().status, 200);
        assert_eq!(put(node, "10", &value).status / 100, 2);
    });
}

#[test]
#[ignore = "slow"]
fn overwrites_of_a_full_store_never_fill_the_volume() {
    on_volume("256m", |node| {
        let value = "v".repeat(1_000_000);
        (0..700).for_each(|write| assert_eq!(put(node, &(write % 26).to_string(), &value).status / 100, 2, "{write}"));
        assert!(!node.process.err.text().contains("used the reserve"));
    });
}
