//! Tests that run engines on simulated disks, change files as a user would, and check the result on all peers.

mod apfs;
mod bad_entries;
mod busy;
mod coverage;
mod full_disk;
mod git;
mod ignoring;
mod in_step;
mod joining;
mod kills;
mod losses;
mod mirrors;
mod moved;
mod new_directories;
mod new_files;
mod old_versions;
mod once;
mod past;
mod patches;
mod peers;
mod permissions;
mod reboots;
mod reftable;
mod replaced;
mod rules;
mod runs;
mod saves;
mod spelling;
mod storm;
mod unloaded;
mod unpublished;

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Engine, Keep};
use crate::sim::disk::SimDisk;
use crate::sim::net::{Net, path};

/// Enough time for a change to reach all peers.
const SHORT: Duration = Duration::from_secs(2);
/// Enough time for a change to reach all peers, even if the engine first waits because a program may still be writing the file.
const LONG: Duration = Duration::from_secs(20);
const KEEP_NOTHING: Keep = Keep { age: Duration::ZERO, bytes: 0 };

fn files(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect()
}

impl Net {
    /// Creates `count` connected peers, saves `files` on peer 0, and runs for `time`.
    fn with_files(count: usize, files: &[(&str, &str)], time: Duration) -> Self {
        let mut net = Self::new(count);
        for (at, text) in files {
            net.save(0, at, text);
        }
        net.run(time);
        net
    }

    /// Creates two disconnected peers, each of which has published one of `files`.
    fn diverged(files: [(&str, &str); 2]) -> Self {
        let mut net = Self::new(2);
        net.cut(0, 1);
        for (peer, (at, text)) in (0..).zip(files) {
            net.save(peer, at, text);
        }
        net.run(SHORT);
        net
    }

    fn engine(&self, peer: usize) -> &Engine<SimDisk> {
        self.peers[peer].engine.as_ref().unwrap()
    }

    fn engine_mut(&mut self, peer: usize) -> &mut Engine<SimDisk> {
        self.peers[peer].engine.as_mut().unwrap()
    }

    /// Starts `peer`, connects peers 0 and 1, and runs for `time`.
    fn start_and_sync(&mut self, peer: usize, time: Duration) {
        self.start(peer);
        self.connect(0, 1);
        self.run(time);
    }

    fn isolate(&mut self, peer: usize) {
        for other in 0..self.peers.len() {
            self.cut(other, peer);
        }
    }

    /// Asks `peer` to restore the version that `name` had before its last change.
    fn restore_previous(&mut self, peer: usize, name: &str) {
        let engine = self.engine_mut(peer);
        let at = path(name);
        engine.whole_history().unwrap();
        let past = engine.history().past(engine.history().before_last_change(&at).unwrap()).unwrap();
        engine.restore(at.clone(), past.at(&at).unwrap().entry.clone()).unwrap();
    }
}
