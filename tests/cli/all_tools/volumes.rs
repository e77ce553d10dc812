//! A store's limits follow its volume.

use std::net::SocketAddr;

use crate::common::cluster::{Cluster, status};
use crate::common::http::{self, Response};
use crate::common::mount::Mount;
use crate::common::replicas::Replicas;
use crate::common::{Server, eventually, raft_node, replica_node};

struct Store {
    addr: SocketAddr,
    is_raft: bool,
}

impl Store {
    fn put(&self, key: usize) -> Response {
        let key = key.to_string();
        let value = "v".repeat(1_000_000);
        if self.is_raft {
            http::send_request(self.addr, "POST", "/kv", &http::set_body(&key, &value)).unwrap()
        } else {
            http::send_request(self.addr, "PUT", &format!("/key/{key}"), &format!("\"{value}\"")).unwrap()
        }
    }

    fn delete(&self, key: usize) -> Response {
        let route = if self.is_raft { "kv" } else { "key" };
        http::send_request(self.addr, "DELETE", &format!("/{route}/{key}"), "").unwrap()
    }

    #[track_caller]
    fn wait_for_put(&self, key: usize) {
        eventually("an accepted write", || match self.put(key) {
            response if response.status / 100 == 2 => Ok(()),
            response => Err(format!("{response:?}")),
        });
    }

    /// Fills the 6.4 MiB that the volume of the member `id` allows, and then enlarges that volume.
    #[track_caller]
    fn assert_limit_grows(&self, id: &str, volume: &Mount) {
        eventually("the small volume's limit", || {
            let status = status(self.addr).unwrap();
            if status["maxDataBytes"].as_u64().unwrap() < 7 << 20 { Ok(()) } else { Err(status) }
        });
        for key in 0..6 {
            self.wait_for_put(key);
        }
        let rejected = self.put(6).expect(507).error();
        assert!(
            rejected.contains(&format!("volume of {id} ")) && rejected.ends_with("enlarge the volume"),
            "{rejected}"
        );
        volume.resize("256m");
        self.wait_for_put(6);
    }
}

/// Runs `check` on a node of each store, which has a volume of this `size` to itself.
fn on_volume(size: &str, check: impl Fn(&Store, &Server, &Mount)) {
    for (mut command, is_raft) in [(raft_node(), true), (replica_node(), false)] {
        let dir = tempfile::tempdir().unwrap();
        let Some(mount) = Mount::tmpfs(&dir.path().join("disk"), size) else { return };
        command.args(["--json", "--id", "n1", "--listen", "127.0.0.1:0", "--data-dir"]).arg(mount.0.join("data"));
        let server = Server::start(command);
        eventually("a leader", || {
            http::get(server.addr, "/readyz").ok().filter(|ready| ready.status == 200).ok_or("none")
        });
        check(&Store { addr: server.addr, is_raft }, &server, &mount);
    }
}

#[test]
fn growth_beyond_a_tenth_of_the_volume_gets_507_until_a_delete() {
    on_volume("64m", |store, _, _| {
        for key in 0..6 {
            assert_eq!(store.put(key).status / 100, 2);
        }
        let rejected = store.put(6).expect(507).error();
        assert!(rejected.contains("5.7 MiB on disk, of the 6.4 MiB that the volume of n1 allows"), "{rejected}");
        store.delete(0).expect(200);
        assert_eq!(store.put(6).status / 100, 2);
    });
}

#[test]
fn limit_of_a_single_node_grows_with_its_volume() {
    on_volume("64m", |store, _, volume| store.assert_limit_grows("n1", volume));
}

#[test]
fn limit_of_raft_nodes_grows_with_the_volume_of_a_follower() {
    let cluster = Cluster::of_three_not_started().with_timeout("1s..2s");
    let Some(volume) = Mount::tmpfs(&cluster.dir().join("n3"), "64m") else { return };
    let mut cluster = cluster.started();
    cluster.stop(2);
    cluster.leader_among(&[0, 1]);
    cluster.restart(2);
    Store { addr: cluster.addr(cluster.leader()), is_raft: true }.assert_limit_grows("n3", &volume);
    drop(volume); // before the cluster removes its directory
}

#[test]
fn limit_of_replicas_grows_with_the_volume_of_a_follower() {
    let mut replicas = Replicas::not_started(3, &[], false);
    let Some(volume) = Mount::tmpfs(&replicas.data_dir(2), "64m") else { return };
    for number in 0..3 {
        replicas.start(number);
    }
    replicas.make_first_lead();
    Store { addr: replicas.addr(0), is_raft: false }.assert_limit_grows("node-3", &volume);
}

#[test]
#[ignore = "slow"]
fn overwrites_of_a_full_store_never_fill_the_volume() {
    on_volume("256m", |store, server, _| {
        for write in 0..700 {
            assert_eq!(store.put(write % 26).status / 100, 2, "write {write}");
        }
        assert!(!server.process.err.text().contains("used the reserve"));
    });
}
