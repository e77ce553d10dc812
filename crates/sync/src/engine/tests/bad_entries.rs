//! Tests with entries whose metadata cannot be read.

use rustix::io::Errno;

use super::*;
use crate::folder::FileSystem;

fn failed_paths(net: &Net) -> Vec<String> {
    net.engine(0).shared.troubles.iter().map(|(path, _)| path.to_string()).collect()
}

#[test]
fn dead_entry_fails_only_itself_and_recovers() {
    for (dead, file) in [("mnt", "mnt/a"), ("d/mnt", "d/mnt/a"), ("d/file", "d/file")] {
        let mut net = Net::with_files(2, &[(file, "1"), ("d/old", "2"), ("top", "3")], SHORT);
        net.stop(0, true);
        net.peers[0].disk.set_error(path(dead), Some(Errno::NOTCONN));
        net.peers[0].disk.editor().remove_file(&path("d/old")).unwrap();
        net.save(0, "d/new", "4");
        net.start_and_sync(0, LONG);
        let there = net.tree(1);
        assert!(there.contains_key(file) && there.contains_key("d/new") && !there.contains_key("d/old"), "{there:?}");
        assert_eq!(failed_paths(&net), [dead]);
        net.save(1, file, "changed");
        net.run(SHORT);
        net.peers[0].disk.set_error(path(dead), None);
        net.run(4 * LONG);
        assert_eq!(net.agreed()[file], "changed");
        assert!(net.troubles().is_empty());
    }
}

#[test]
fn dead_entry_is_ignored_by_a_rule_for_its_type() {
    let mut net = Net::with_files(2, &[(".syncignore", "mnt/\n"), ("mnt/a", "1"), ("d/mnt", "2")], SHORT);
    for dead in ["mnt", "d/mnt"].map(path) {
        net.peers[0].disk.set_error(dead.clone(), Some(Errno::NOTCONN));
        net.engine_mut(0).touch(dead, false);
    }
    net.engine_mut(0).scan_all();
    net.run(LONG);
    assert_eq!(failed_paths(&net), ["d/mnt"]);
}
