//! Users who work while their peer is down, and the checks that its start undoes none of that work and invents none.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{ERROR, NAMES, POWER, RESTORE, SYNCFS, Storm};
use crate::engine::Engine;
use crate::folder::{FileSystem, Kind};
use crate::merge::RelPath;
use crate::sim::net::{path, text_of};

/// Enough for an engine to notice all changes, and to finish a scan.
const SCAN_TIME: Duration = Duration::from_secs(4);
/// More files than the engine flushes one by one.
const MANY: usize = 18;

impl Storm {
    /// Cuts the power of a peer that is at rest, lets its user work, and starts it. Returns false if the peer was not at rest.
    pub(super) fn reboot(&mut self, peer: usize) -> bool {
        if !self.come_to_rest(peer) {
            return false;
        }
        // A user's change can resolve a conflict, which moves or removes its files.
        let tree = self.net.peers[peer].engine.as_ref().expect("a peer at rest has an engine").history().tree();
        let mut contested: Vec<_> =
            tree.conflicts().flat_map(|(copy, of)| [copy.to_string(), of.to_string()]).collect();
        // A new file conflicts with a directory that only the peers have, such as an ignored one.
        let absent = tree.iter().filter(|(at, node)| node.entry.is_directory() && self.net.kind(peer, at).is_none());
        contested.extend(absent.map(|(at, _)| at.to_string()));
        // Without `syncfs`, a file that cannot be opened stays unflushed, so the power failure may have emptied it.
        if self.tally.of(SYNCFS) > 0 && self.tally.of(ERROR) > 0 {
            contested.extend(self.net.peers[peer].engine.iter().flat_map(Engine::unflushed).map(RelPath::to_string));
        }
        self.net.cut_power(peer, &mut self.rng);
        if self.random_below(2) == 0 {
            self.net.peers[peer].disk.renumber(10 + self.text_counter);
        }
        for _ in 0..1 + self.random_below(6) {
            if self.random_below(2) == 0 { self.go_back(peer) } else { self.edit(peer) }
        }
        self.heal(peer); // drops a save that `edit` has scheduled
        let expected = self.files(peer);
        self.start_alone(peer);
        let mut found = self.files(peer);
        // The engine replaces these files as soon as a peer sends the content.
        for at in self.net.peers[peer].engine.iter().flat_map(Engine::waiting) {
            found.remove(&at.to_string());
        }
        for (at, file) in expected.iter().filter(|(at, _)| !contested.contains(at)) {
            assert_eq!(found.get(at), Some(file), "undone work: peer {} changes {at} at its start", peer + 1);
        }
        true
    }

    /// Replaces the directory of a peer that is at rest by a copy with new dates. Returns false if the peer was not at rest.
    pub(super) fn copy_without_dates(&mut self, peer: usize) -> bool {
        if !self.come_to_rest(peer) {
            return false;
        }
        self.net.stop(peer, true);
        self.net.advance_time(Duration::from_millis(1));
        let disk = self.net.peers[peer].disk.editor();
        disk.restore(&disk.backup());
        disk.renew_dates();
        self.start_alone(peer);
        let number = peer + 1;
        assert!(!self.net.has_published(peer), "invented work: peer {number} publishes its copied files as changes");
        true
    }

    /// Breaks `syncfs` on a peer, sends it many files, and checks that they survive a power failure. Returns false if it was broken before.
    pub(super) fn break_syncfs(&mut self, peer: usize) -> bool {
        let disk = self.net.peers[peer].disk.peer();
        let sender = (peer + 1) % self.net.peers.len();
        if !disk.can_sync_all(&RelPath::root()) {
            return false;
        }
        disk.break_sync_all();
        let many = path("many");
        for number in 0..MANY {
            let at = path(&format!("many/{number}"));
            let text = self.new_text();
            if self.net.kind(sender, &at).is_none() && self.net.save_bytes(sender, &at, text.as_bytes()).is_ok() {
                self.record_save(sender, &at, text);
            }
        }
        if self.come_to_rest(peer) {
            let before = self.net.peers[peer].tree(&many);
            self.net.cut_power(peer, &mut self.rng);
            assert!(self.net.peers[peer].tree(&many) == before, "durability: idle peer {} loses files", peer + 1);
        }
        true
    }

    /// Returns true if the deletion of a file's only copy may never be published. A power failure at rest is no such cause.
    pub(super) fn may_have_lost_contents(&self) -> bool {
        // A mirror publishes nothing, and can have the only copy of a file whose name the first peer could not store.
        let may_be_only_on_mirror = self.net.has_mirrors && self.net.peers[0].disk.confuses_names();
        self.tally.of(POWER) + self.tally.of(RESTORE) > 0 || self.net.has_cut_recovery || may_be_only_on_mirror
    }

    /// Ends the faults of a peer, lets it catch up, and disconnects it. Returns true if it then has no work left.
    fn come_to_rest(&mut self, peer: usize) -> bool {
        if self.has_mounted(peer) {
            return false;
        }
        self.collect_notices_and_saves();
        self.heal(peer);
        self.net.start(peer);
        for other in 0..self.net.peers.len() {
            self.net.connect(peer, other);
        }
        self.wait();
        for other in 0..self.net.peers.len() {
            self.net.cut(peer, other);
        }
        self.wait();
        self.collect_notices_and_saves();
        self.net.peers[peer].engine.as_ref().is_some_and(Engine::is_at_rest)
    }

    fn heal(&mut self, peer: usize) {
        self.net.peers[peer].disk.heal();
        self.net.peers[peer].sleeps_until = Duration::ZERO;
        self.scheduled_saves[peer] = None;
    }

    fn wait(&mut self) {
        self.net.run(SCAN_TIME);
        self.waited += SCAN_TIME;
    }

    fn start_alone(&mut self, peer: usize) {
        self.net.start(peer);
        self.wait();
    }

    /// Returns the content and the mode of each file and link.
    fn files(&self, peer: usize) -> BTreeMap<String, (String, u32)> {
        let mut files = self.net.peers[peer].tree(&RelPath::root());
        files.retain(|_, (text, _)| text != "/");
        files
    }

    /// Empties a file, or gives a path a text that it had before, as `git checkout` does.
    fn go_back(&mut self, peer: usize) {
        let used: Vec<_> = NAMES.into_iter().filter(|name| self.earlier_texts.contains_key(&path(name))).collect();
        let name = self.one_of(if used.is_empty() { &NAMES } else { &used });
        let at = self.net.peers[peer].disk.spelled(&path(name));
        let mut texts = self.earlier_texts.get(&at).cloned().unwrap_or_default();
        texts.push(String::new());
        let text = texts.swap_remove(self.random_below(texts.len()));
        let seen = self.texts(peer, &at);
        if self.net.kind(peer, &at) != Some(Kind::Directory) && self.net.save_bytes(peer, &at, text.as_bytes()).is_ok()
        {
            self.allow_loss(seen);
            self.all_saved.insert(text_of(text.as_bytes())); // it need not survive, because another user may have deleted the same text
        }
    }
}
