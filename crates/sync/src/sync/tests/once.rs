//! `once --with` sends what was written before its start, whatever is written later.

use std::time::Duration;

use super::{LONG, random};
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, id, path};

const BYTES_PER_SECOND: usize = 5000;

/// Starts `once` on the first peer. Each of `senders` has a file that takes 30 s on the link.
fn start_slow_run(senders: &[usize]) -> Net {
    let mut net = Net::with_files(2, &[("d/a", "1")], LONG);
    (0..2).for_each(|peer| net.stop(peer, true));
    net.bytes_per_second = Some(BYTES_PER_SECOND as u64);
    for (peer, name) in senders.iter().map(|peer| (*peer, format!("earlier{peer}"))) {
        net.save_bytes(peer, &path(&name), &random(&name, 30 * BYTES_PER_SECOND)).unwrap();
    }
    start(&mut net);
    net
}

fn start(net: &mut Net) {
    net.is_watched = false;
    net.advance_time(LONG);
    (0..2).for_each(|peer| net.start(peer));
    net.connect(0, 1);
    for peer in 0..2 {
        net.engine_mut(peer).set_unwatched([RelPath::root()].into());
        net.engine_mut(peer).scan_once();
    }
    net.engine_mut(0).ask_to_scan(id(1));
}

fn has_ended(net: &Net) -> bool {
    net.engine(0).is_settled() && net.engine(0).is_in_step(id(1)) || net.engine(0).has_passed_barrier(id(1))
}

#[test]
fn writer_that_outruns_the_link_does_not_delay_the_end() {
    for senders in [&[0][..], &[1], &[0, 1]] {
        let mut net = start_slow_run(senders);
        let ends = (0..40).any(|second| {
            for (peer, name) in senders.iter().map(|peer| (*peer, format!("d/{peer}-{second}"))) {
                net.save_bytes(peer, &path(&name), &random(&name, 2 * BYTES_PER_SECOND)).unwrap();
                net.engine_mut(peer).rescan();
            }
            net.run_until(Duration::from_secs(1), has_ended)
        });
        assert!(ends && net.troubles().is_empty(), "{senders:?}: {:?}", net.state());
        assert!(senders.iter().all(|peer| net.tree(1 - peer).contains_key(&format!("earlier{peer}"))));
    }
}

#[test]
fn directory_that_returns_after_the_first_listing_is_scanned() {
    let files = [(".syncignore", "away"), ("d/deleted", "1"), ("d/edited", "2"), ("other", "3")];
    for absence in [0, 100, 400].map(Duration::from_millis) {
        let mut net = Net::with_files(2, &files, LONG);
        (0..2).for_each(|peer| net.stop(peer, true));
        net.remove(0, "d/deleted");
        net.save(0, "d/edited", "4");
        net.rename(0, "d", "away");
        start(&mut net);
        assert!(net.run_until(LONG, |net| net.engine(0).shared.todo.listings().is_empty()));
        if !absence.is_zero() {
            net.run(absence / 2);
            net.remove(0, "other");
            net.engine_mut(0).touch(path("other"), true); // the deletion of `d` waits for this one
            net.run(absence / 2);
        }
        net.rename(0, "away", "d");
        assert!(net.run_until(LONG, has_ended));
        let found = net.tree(1);
        assert_eq!((found.get("d/deleted"), found.get("d/edited")), (None, Some(&"4".to_owned())), "{absence:?}");
    }
}

#[test]
fn file_that_grows_during_its_read_is_published_once() {
    let mut net = start_slow_run(&[0]);
    let (log, disk) = (path("d/a"), net.peers[0].disk.editor());
    net.write_bytes(0, &log, &vec![0; 2 << 20], 0).unwrap();
    let file = disk.open(&log).unwrap();
    for step in 0..300 {
        disk.write_at(&file, b".", (2 << 20) + step).unwrap();
        net.advance_time(Duration::from_millis(100));
        net.step();
    }
    assert_eq!(net.engine(0).history().events_of(&log).count(), 2);
}
