//! Tests that cluster nodes warn before their disk is full.

use std::fs;

use crate::common::mount::Mount;
use crate::common::{Server, bully_elect, eventually, http, raft_node, replica_node};

#[test]
#[ignore = "slow"]
fn idle_node_warns_while_its_disk_is_nearly_full() {
    for (mut command, flags) in [(raft_node(), &[][..]), (replica_node(), &[]), (bully_elect(), &["--quorum"])] {
        let dir = tempfile::tempdir().unwrap();
        let Some(mount) = Mount::tmpfs(&dir.path().join("disk"), "200m") else { return };
        command.args(["--json", "--id", "1", "--listen", "127.0.0.1:0"]).args(flags);
        command.arg("--data-dir").arg(mount.0.join("data"));
        let node = Server::start(command);
        let expect_warnings = |count: usize| {
            eventually(&format!("{count} warnings"), || {
                let text = ["/status", "/metrics"].map(|path| http::get(node.addr, path).unwrap().text()).concat();
                let is_shown =
                    text.matches("nearly full").count() == count && text.contains(&format!("_warnings {count}\n"));
                if is_shown { Ok(text) } else { Err(text) }
            })
        };
        assert!(expect_warnings(0).contains("_disk_size_bytes 209715200\n"));
        let disk = rustix::fs::statvfs(&mount.0).unwrap();
        let filler = mount.0.join("filler");
        fs::write(&filler, vec![0; (disk.f_bavail * disk.f_frsize) as usize - (18 << 20)]).unwrap();
        expect_warnings(1);
        fs::remove_file(filler).unwrap();
        expect_warnings(0);
    }
}
