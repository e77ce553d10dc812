//! Old versions of large files can be fetched, and old versions stay within their limits.

use std::time::Duration;

use super::{LONG, SHORT};
use crate::engine::{Keep, Notice};
use crate::folder::Inventory;
use crate::folder::testing::{manifest, random};
use crate::sim::net::{Net, path};

const SIZE: usize = 2 << 20;

#[test]
fn own_old_version_of_large_file_is_fetched() {
    for (is_renamed, is_changing) in [(false, false), (true, false), (true, true)] {
        let mut net = Net::new(2);
        let first = random("", SIZE);
        net.save_bytes(0, &path("d/table"), &first).unwrap();
        net.run(LONG);
        for offset in [0, SIZE as u64] {
            net.write_bytes(0, &path("d/table"), b"edit", offset).unwrap();
            net.run(LONG);
        }
        if is_renamed {
            net.rename(0, "d", "e");
            net.run(LONG);
        }
        if is_changing {
            net.append_unclosed(0, &path("e/table"), b"line").unwrap(); // the peer must then send all chunks
        }
        let content = manifest(&first).content();
        let before = net.bytes;
        net.engine_mut(0).bring(content, SIZE as u64).unwrap();
        net.run(SHORT / 2);
        assert!(net.peers[0].told.contains(&Notice::Brought { content, is_here: true }), "{is_renamed} {is_changing}");
        assert_eq!(net.bytes - before > SIZE / 2, is_changing);
    }
}

fn stored_bytes(net: &Net) -> u64 {
    let disk = net.peers[1].disk.editor();
    let mut inventory = Inventory::default();
    while inventory.work(&disk).unwrap() {}
    inventory.bytes()
}

#[test]
fn old_versions_stay_within_size_limit() {
    for size in [40_000, 200_000] {
        let mut net = Net::new(2);
        let bytes = 5 * size as u64 / 2;
        net.engine_mut(1).keep_old_versions(Keep { age: Duration::MAX, bytes });
        for version in 0..8 {
            net.save_bytes(0, &path("video"), &random(&version.to_string(), size)).unwrap();
            net.run(LONG);
            assert_eq!(stored_bytes(&net) / size as u64, version.min(2));
        }
    }
}

#[test]
fn fetched_version_outlasts_size_limit_for_a_while() {
    let mut net = Net::new(2);
    let first = random("", 200_000);
    net.engine_mut(1).keep_old_versions(Keep { age: Duration::MAX, bytes: 10_000 });
    net.save_bytes(1, &path("video"), &first).unwrap();
    net.run(LONG);
    net.save(1, "video", "new");
    net.run(LONG);
    net.engine_mut(1).bring(manifest(&first).content(), 200_000).unwrap();
    net.run(LONG);
    assert!(stored_bytes(&net) > 200_000);
    net.run(Duration::from_secs(300));
    assert!(stored_bytes(&net) <= 10_000);
}

const DEFAULT: Keep = Keep { age: Duration::MAX, bytes: Keep::DEFAULT_BYTES };
const QUARTER: u64 = Keep::DEFAULT_BYTES / 4;

#[test]
fn default_size_removes_only_what_ends_a_shortage_of_space() {
    let mut net = Net::new(2);
    net.engine_mut(1).keep_old_versions(DEFAULT);
    for version in 0..8 {
        net.save_bytes(0, &path("video"), &random(&version.to_string(), QUARTER as usize - 1000)).unwrap();
        net.run(LONG);
    }
    for (free_quarters, versions, removed) in [(4, 7, 0), (3, 6, 1), (0, 4, 2), (0, 4, 0)] {
        net.peers[1].disk.set_space(free_quarters * QUARTER + 5000);
        net.engine_mut(1).clean_now().unwrap();
        let quarters = [stored_bytes(&net), net.engine_mut(1).take_early_removals()].map(|it| it / (QUARTER - 1000));
        assert_eq!(quarters, [versions, removed], "{free_quarters}");
    }
}

#[test]
fn mass_deletion_beyond_default_size_is_held() {
    let mut net = Net::with_files(2, &[("other", "text")], SHORT);
    net.engine_mut(1).keep_old_versions(DEFAULT);
    for name in (0..10).map(|number| format!("videos/{number}")) {
        net.save_bytes(0, &path(&name), &random(&name, QUARTER as usize / 2)).unwrap();
    }
    net.run(LONG);
    net.peers[1].disk.set_space(3 * QUARTER);
    net.remove(0, "videos");
    net.run(LONG);
    assert_eq!(net.engine(1).doubtful_deletes(), Some(10));
}

#[test]
fn automatic_clean_up_counts_ages_only_up_to_the_trusted_time() {
    for (age, is_by_user, bytes) in [(SHORT, false, 3), (SHORT, true, 0), (Duration::ZERO, false, 0)] {
        let mut net = Net::with_files(2, &[("a", "old")], LONG);
        let keep = Keep { age, ..DEFAULT };
        let trusted = net.engine(1).trusted_time();
        net.save(0, "a", "new");
        net.run(LONG);
        let engine = net.engine_mut(1);
        engine.keep_old_versions(keep);
        engine.trust_clock_until(trusted);
        if is_by_user {
            engine.clean(keep, false);
        } else {
            engine.clean_expired();
        }
        net.run(SHORT);
        assert_eq!(stored_bytes(&net), bytes, "{age:?} {is_by_user}");
    }
}
