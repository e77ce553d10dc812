//! Tests of new directories that are installed in one step.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::{LONG, SHORT, files};
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, path};

const CALLS: u64 = 50;

/// Returns two disconnected peers, of which the first has published a directory in one batch with its files.
fn with_directory() -> Net {
    let mut net = Net::new(2);
    net.stop(0, true);
    for (at, text) in &[("d/a", "1"), ("d/b", ""), ("d/sub/c", "3")] {
        net.save(0, at, text);
    }
    net.run(SHORT);
    net.start(0);
    net.run(LONG);
    net
}

fn killed_after(calls: u64) -> Net {
    let mut net = with_directory();
    net.peers[1].disk.stop_after(calls);
    net.connect(0, 1);
    net.run(SHORT);
    net.stop(1, false);
    net
}

#[track_caller]
fn assert_no_temps(net: &Net) {
    assert_eq!(net.peers[1].disk.editor().list(&RelPath::private("tmp")).unwrap(), []);
}

#[test]
#[ignore = "slow"]
fn directory_appears_whole_and_edits_after_kill_cause_no_conflict() {
    for calls in 0..=CALLS {
        let mut net = killed_after(calls);
        if net.tree(1).is_empty() {
            assert!(calls < CALLS, "the loop ends before the rename");
            net.start_and_sync(1, LONG);
        }
        assert_eq!(net.tree(1).len(), 5, "{calls}");
        net.save(1, "d/a", "edit");
        net.remove(1, "d/sub");
        net.start_and_sync(1, LONG);
        assert_eq!(net.agreed(), files(&[("d", "/"), ("d/a", "edit"), ("d/b", "")]), "{calls}");
        assert_no_temps(&net);
    }
}

#[test]
#[ignore = "slow"]
fn second_kill_or_power_failure_deletes_nothing() {
    for seed in 0..4 * CALLS {
        let mut net = killed_after(seed % CALLS);
        if seed < CALLS {
            for calls in (0..400).step_by(7) {
                net.start_and_kill_after(1, calls);
                net.stop(1, false);
            }
        } else {
            net.peers[1].disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
            net.peers[1].lost_power = true;
        }
        net.start_and_sync(1, LONG);
        assert_eq!((net.agreed().len(), net.has_published(1)), (5, false), "{seed}");
    }
}

#[test]
fn unscanned_directory_of_the_same_name_keeps_its_files() {
    let mut net = with_directory();
    let disk = net.peers[1].disk.editor();
    disk.make_directory(&path("d"), 0o755).unwrap();
    disk.create(&path("d/own")).unwrap();
    net.start_and_sync(1, LONG);
    assert_eq!(net.agreed().len(), 6);
    assert_no_temps(&net);
}

#[test]
#[ignore = "slow"]
fn full_disk_delays_the_directory() {
    for space in (1500..4000).step_by(37) {
        let mut net = with_directory();
        net.peers[1].disk.set_space(space);
        net.start_and_sync(1, SHORT);
        net.peers[1].disk.heal();
        net.start_and_sync(1, 10 * LONG);
        assert_eq!((net.agreed().len(), net.has_published(1)), (5, false), "{space}");
        assert_no_temps(&net);
    }
}

#[test]
fn flushed_edit_in_new_directory_survives_power_failure() {
    for seed in 0..20 {
        let net = killed_after(1000);
        let disk = net.peers[1].disk.editor();
        let file = disk.open(&path("d/a")).unwrap();
        disk.write_at(&file, b"edit", 0).and_then(|()| disk.sync(&file)).unwrap();
        disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
        assert_eq!(disk.contents(&path("d/a")), b"edit", "{seed}");
    }
}
