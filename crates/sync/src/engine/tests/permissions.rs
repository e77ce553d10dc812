//! Tests of a permission change that is concurrent with an edit by another peer.

use super::{LONG, SHORT, files};
use crate::folder::FileSystem;
use crate::sim::net::{Net, path};

#[test]
fn chmod_is_merged_with_concurrent_edit() {
    for editor in 0..2 {
        let mut net = Net::with_files(3, &[("run.sh", "old")], SHORT);
        net.cut(0, 1);
        net.save(editor, "run.sh", "newer");
        net.run(LONG);
        net.save(editor, "run.sh", "new");
        net.set_mode(1 - editor, &path("run.sh"), 0o755).unwrap();
        net.isolate(2);
        net.run(SHORT);
        net.connect_all();
        net.run(LONG);
        assert_eq!(net.agreed(), files(&[("run.sh", "new")]), "edited at peer {editor}");
        for peer in &net.peers {
            assert_eq!(peer.disk.editor().stat(&path("run.sh")).unwrap().mode, 0o755, "edited at peer {editor}");
        }
    }
}

/// Both peers create the same file independently, so the history has two equal versions. One peer's later edit supersedes both.
#[test]
fn chmod_is_kept_even_if_both_peers_created_the_file() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    for peer in 0..2 {
        net.save(peer, "run.sh", "old");
    }
    net.run(SHORT);
    net.connect(0, 1);
    net.run(LONG);
    net.cut(0, 1);
    net.save(0, "run.sh", "new");
    net.set_mode(1, &path("run.sh"), 0o755).unwrap();
    net.run(SHORT);
    net.connect(0, 1);
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("run.sh", "new")]));
    assert_eq!(net.peers[0].disk.editor().stat(&path("run.sh")).unwrap().mode, 0o755);
}

/// Regression: a user edited a file while peer 1 was stopped, and peer 0 changed the file's permissions. After its restart, peer 1
/// published the edit with the old permissions, and so reverted the change of peer 0.
#[test]
fn offline_edit_does_not_revert_remote_chmod() {
    let mut net = Net::with_files(2, &[("run.sh", "old")], LONG);
    net.stop(1, true);
    net.set_mode(0, &path("run.sh"), 0o755).unwrap();
    net.run(SHORT);
    net.save(1, "run.sh", "new");
    net.start(1);
    net.connect_all();
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("run.sh", "new")]));
    for peer in &net.peers {
        assert_eq!(peer.disk.editor().stat(&path("run.sh")).unwrap().mode, 0o755);
    }
}

/// Regression: peers applied a `chmod` of one conflicting version to the other version, and then deleted the conflict copy.
#[test]
fn chmod_does_not_discard_conflict_copy() {
    let mut net = Net::new(3);
    net.cut(0, 1);
    net.cut(1, 2);
    net.save(0, "a", "one");
    net.save(1, "a", "two");
    net.run(SHORT);
    net.stop(0, true);
    net.set_mode(0, &path("a"), 0o600).unwrap();
    net.connect(1, 2);
    net.run(LONG);
    net.save(1, "a", "three");
    net.run(SHORT);
    net.start(0);
    net.connect_all();
    net.run(LONG);
    let texts: Vec<_> = net.agreed().into_values().collect();
    assert!(texts.len() == 2 && texts.contains(&"one".to_owned()) && texts.contains(&"three".to_owned()), "{texts:?}");
}
