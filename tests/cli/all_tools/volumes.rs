//! A store's limits follow its volume.

use crate::common::http::{self, Response};
use crate::common::mount::Mount;
use crate::common::{Server, eventually, raft_node, replica_node};

struct Store {
    server: Server,
    is_raft: bool,
}

impl Store {
    fn put(&self, key: usize) -> Response {
        let (key, value) = (key.to_string(), "v".repeat(1_000_000));
        if self.is_raft {
            http::send_request(self.server.addr, "POST", "/kv", &http::set_body(&key, &value)).unwrap()
        } else {
            http::send_request(self.server.addr, "PUT", &format!("/key/{key}"), &format!("\"{value}\"")).unwrap()
        }
    }

    fn delete(&self, key: usize) -> Response {
        let route = if self.is_raft { "kv" } else { "key" };
        http::send_request(self.server.addr, "DELETE", &format!("/{route}/{key}"), "").unwrap()
    }
}

/// Runs `check` on a node of each store, which has a volume of this `size` to itself.
fn on_volume(size: &str, check: impl Fn(&Store)) {
    for (mut command, is_raft) in [(raft_node(), true), (replica_node(), false)] {
        let dir = tempfile::tempdir().unwrap();
        let Some(mount) = Mount::tmpfs(&dir.path().join("disk"), size) else { return };
        command.args(["--json", "--id", "n1", "--listen", "127.0.0.1:0", "--data-dir"]).arg(mount.0.join("data"));
        let server = Server::start(command);
        eventually("a leader", || {
            http::get(server.addr, "/readyz").ok().filter(|ready| ready.status == 200).ok_or("none")
        });
        check(&Store { server, is_raft });
    }
}

#[test]
fn growth_beyond_a_tenth_of_the_volume_gets_507_until_a_delete() {
    on_volume("64m", |store| {
        (0..6).for_each(|key| assert_eq!(store.put(key).status / 100, 2));
        let rejected = store.put(6).expect(507).error();
        assert!(rejected.contains("5.7 MiB on disk, of the 6.4 MiB that the volume of n1 allows"), "{rejected}");
        store.delete(0).expect(200);
        assert_eq!(store.put(6).status / 100, 2);
    });
}

#[test]
#[ignore = "slow"]
fn overwrites_of_a_full_store_never_fill_the_volume() {
    on_volume("256m", |store| {
        (0..700).for_each(|write| assert_eq!(store.put(write % 26).status / 100, 2, "write {write}"));
        assert!(!store.server.process.err.text().contains("used the reserve"));
    });
}
