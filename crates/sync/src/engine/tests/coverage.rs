//! A flush of the whole file system spares the later flushes of old files, and of no others.

use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::{LONG, SHORT};
use crate::engine::publish::PUBLISH_THRESHOLD;
use crate::folder::FileSystem;
use crate::sim::net::{Net, path};

const PAUSE: Duration = Duration::from_secs(5);

/// Writes as `cp` does, without a flush.
fn save_many(net: &mut Net, directory: &str, count: usize) {
    net.advance_time(Duration::from_millis(1));
    let disk = net.peers[0].disk.editor();
    disk.make_directory(&path(directory), 0o755).unwrap();
    for name in (0..count).map(|number| format!("{directory}/{number}")) {
        disk.write_at(&disk.create(&path(&name)).unwrap(), name.as_bytes(), 0).unwrap();
    }
    if let Some(engine) = &mut net.peers[0].engine {
        engine.touch(path(directory), true);
    }
}

/// Returns two peers, of which the first has just flushed its whole disk. That has the ignored directory `hidden`.
fn after_a_flush() -> Net {
    let mut net = Net::with_files(2, &[(".syncignore", "hidden\n")], SHORT);
    save_many(&mut net, "hidden", 20);
    net.run(PAUSE);
    let before = net.peers[0].disk.whole_flushes();
    save_many(&mut net, "first", 20);
    net.run(PAUSE);
    assert!(net.peers[0].disk.whole_flushes() > before);
    net
}

/// Cuts the power of the first peer once it has published `change`, which creates `later`.
fn assert_durable_when_published(change: impl Fn(&mut Net)) {
    for seed in 0..8 {
        let mut net = after_a_flush();
        let before = net.engine(0).history().count();
        change(&mut net);
        let expected = net.tree(0);
        assert!(expected.contains_key("later/19"));
        assert!(net.run_until(LONG, |net| net.engine(0).history().count() > before + 20));
        net.cut_power(0, &mut ChaCha8Rng::seed_from_u64(seed));
        assert_eq!(net.tree(0), expected, "seed {seed}");
    }
}

#[test]
fn first_scan_of_old_files_flushes_the_disk_once() {
    let mut net = Net::new(1);
    net.stop(0, true);
    for number in 0..3 {
        save_many(&mut net, &format!("d{number}"), PUBLISH_THRESHOLD);
    }
    net.advance_time(PAUSE);
    let expected = net.tree(0);
    let before = net.peers[0].disk.whole_flushes();
    net.start(0);
    net.run(LONG);
    assert_eq!((net.engine(0).history().count(), net.peers[0].disk.whole_flushes() - before), (3003, 1));
    net.cut_power(0, &mut ChaCha8Rng::seed_from_u64(0));
    assert!(net.tree(0) == expected);
}

#[test]
fn new_files_after_a_flush_are_durable_when_published() {
    assert_durable_when_published(|net| save_many(net, "later", 20));
}

#[test]
fn files_after_a_step_back_of_the_clock_are_durable_when_published() {
    assert_durable_when_published(|net| {
        net.peers[0].is_ahead -= 20_000_000_000;
        save_many(net, "later", 20);
    });
}

#[test]
fn old_files_in_a_moved_directory_are_durable_when_published() {
    assert_durable_when_published(|net| net.rename(0, "hidden", "later"));
}
