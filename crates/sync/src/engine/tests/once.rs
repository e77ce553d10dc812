//! `once --with` sends what was written before its start, whatever is written later.

use std::collections::VecDeque;
use std::time::Duration;

use super::LONG;
use crate::engine::scan::fingerprint::Walk;
use crate::folder::FileSystem;
use crate::folder::testing::random;
use crate::merge::{Entry, RelPath, WallTime};
use crate::sim::net::{Net, id, path};

const BYTES_PER_SECOND: usize = 5000;

/// Starts `once` on the first peer. Each of `senders` has a file that takes 30 s on the link.
fn start_slow_run(senders: &[usize]) -> Net {
    let mut net = Net::with_files(2, &[("d/a", "1")], LONG);
    for peer in 0..2 {
        net.stop(peer, true);
    }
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
    for peer in 0..2 {
        net.start(peer);
    }
    net.connect(0, 1);
    for peer in 0..2 {
        net.engine_mut(peer).set_unwatched([RelPath::root()].into());
        net.engine_mut(peer).scan_once();
    }
    net.engine_mut(0).ask_to_scan(id(1));
}

fn has_ended(net: &Net) -> bool {
    (net.engine(0).is_settled() && net.engine(0).is_in_step(id(1))) || net.engine(0).has_passed_barrier(id(1))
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

/// The later files keep old dates, as after `cp -p`.
#[test]
fn vanishing_unsent_files_let_no_writer_delay_the_end_without_limit() {
    let mut net = Net::with_files(2, &[("d/a", "1"), ("loose", "packed later")], LONG);
    for peer in 0..2 {
        net.stop(peer, true);
    }
    net.bytes_per_second = Some(BYTES_PER_SECOND as u64);
    let disk = net.peers[0].disk.editor();
    let mut cache = VecDeque::from_iter((0..400).map(|number| format!("cache/{number}")));
    for name in &cache {
        net.save(0, name, name);
    }
    net.save_bytes(0, &path("earlier"), &random("earlier", 70_000)).unwrap();
    start(&mut net);
    let ends = (0..400).any(|second| {
        let name = format!("d/{second}/import");
        net.save_bytes(0, &path(&name), &random(&name, 6000)).unwrap();
        disk.set_mtime(&path(&name), WallTime(0)).unwrap();
        let evicted = cache.pop_back().unwrap();
        net.remove(0, &evicted);
        net.engine_mut(0).touch(path(&evicted), true); // as the request of a peer does
        match second {
            20 => net.remove(0, "loose"),
            30 => net.rename(0, "earlier", "moved"),
            _ => {}
        }
        net.run_until(Duration::from_secs(1), has_ended)
    });
    assert!(ends && net.troubles().is_empty() && cache.len() > 200, "{}: {:?}", cache.len(), net.troubles());
    assert!(["moved", "loose"].iter().all(|name| net.tree(1).contains_key(*name)));
}

#[test]
fn directory_that_returns_after_the_first_listing_is_scanned() {
    let files = [(".syncignore", "away"), ("d/deleted", "1"), ("d/edited", "2"), ("other", "3")];
    for absence in [0, 100, 400].map(Duration::from_millis) {
        let mut net = Net::with_files(2, &files, LONG);
        for peer in 0..2 {
            net.stop(peer, true);
        }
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
fn searches_admit_no_later_files_once_these_outweigh_the_earlier_ones() {
    let mut net = start_slow_run(&[0]);
    net.run(Duration::from_secs(1));
    for name in ["d/1", "d/2", "d/3"] {
        net.save_bytes(0, &path(name), &random(name, 2 << 20)).unwrap();
        let from = net.tree(0).into_keys().find(|at| at.starts_with("earlier")).unwrap();
        net.rename(0, &from, &format!("{from}+"));
        net.engine_mut(0).touch(path(&from), true); // as the request of a peer does
        net.run(Duration::from_secs(3));
    }
    let logged = Vec::from_iter(net.engine(0).history().tree().iter().map(|(path, _)| path.to_string()));
    assert_eq!(logged, ["d", "d/1", "d/a", "earlier0+++"]);

    // A saved file has a new inode.
    for name in &["d/a", ".git/objects/pack/new"] {
        net.save(0, name, name);
    }
    net.rename(0, "d", "e");
    net.engine_mut(0).touch(path("d/1"), true);
    net.run(Duration::from_secs(3));
    let is_logged = |name| net.engine(0).history().tree().at(&path(name)).is_some();
    assert_eq!(["e/a", ".git/objects/pack/new", "e/1", "e/2"].map(is_logged), [true, true, true, false]);
}

#[test]
fn run_ends_if_a_file_with_an_old_date_is_replaced_faster_than_it_is_sent() {
    let mut net = start_slow_run(&[0]);
    net.bytes_per_second = Some(100_000);
    let file = path("earlier0");
    let disk = net.peers[0].disk.editor();
    let ends = (0..30).any(|number| {
        net.save_bytes(0, &file, &random(&number.to_string(), 1_000_000)).unwrap();
        disk.set_mtime(&file, WallTime(0)).unwrap();
        net.run_until(Duration::from_secs(3), |net| net.engine(0).has_failed_barrier(id(1)))
    });
    assert!(ends);
}

#[test]
fn file_that_grows_during_its_read_is_published_once() {
    let mut net = start_slow_run(&[0]);
    let log = path("d/a");
    let disk = net.peers[0].disk.editor();
    net.write_bytes(0, &log, &vec![0; 2 << 20], 0).unwrap();
    let file = disk.open(&log).unwrap();
    for step in 0..300 {
        disk.write_at(&file, b".", (2 << 20) + step).unwrap();
        net.advance_time(Duration::from_millis(100));
        net.step();
    }
    assert_eq!(net.engine(0).history().events_of(&log).count(), 2);
}

#[test]
fn unchanged_directory_is_scanned_only_with_other_rules_or_on_request() {
    for has_other_rules in [false, true] {
        let mut net = Net::with_files(1, &[("same/inner/a", "1"), ("edited/b", "1"), (".syncignore", "*.tmp\n")], LONG);
        // The index trusts the times of a file only after a scan at which the file was old.
        net.engine_mut(0).scan_all();
        net.run(LONG);
        net.stop(0, true);
        net.write_bytes(0, &path("edited/b"), b"22", 0).unwrap();
        net.advance_time(LONG);
        let walk = Walk::of(&net.peers[0].disk.editor(), &[]);
        if has_other_rules {
            net.write_bytes(0, &path(".syncignore"), b"*.tmp\n*.o\n", 0).unwrap();
        }
        // Only a scan of `same` finds this file, because the times of `same` itself do not change.
        net.save(0, "same/inner/after the walk", "1");
        net.is_watched = false;
        net.start(0);
        net.engine_mut(0).rely_on(&walk);
        net.engine_mut(0).scan_once();
        net.run(LONG);
        let size = |net: &Net, name| match net.engine(0).history().tree().at(&path(name))?.entry {
            Entry::File { size, .. } => Some(size),
            _ => None,
        };
        assert_eq!(
            [size(&net, "edited/b"), size(&net, "same/inner/after the walk")],
            [Some(2), has_other_rules.then_some(1)]
        );
        net.engine_mut(0).scan_all();
        net.run(LONG);
        assert_eq!(size(&net, "same/inner/after the walk"), Some(1));
    }
}
