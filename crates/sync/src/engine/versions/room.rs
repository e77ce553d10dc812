//! Makes room on a full disk, and retries the paths that wait for it.
//!
//! The log and the index get the reserve. Files get the space of old versions, but only if all missing files then fit.

use std::io;

use super::keep_copies;
use crate::engine::connection::agreement::Mark;
use crate::engine::pending::Goal;
use crate::engine::state::space::{Need, SPARE_INODES, Shortage, in_blocks};
use crate::engine::{Engine, Message};
use crate::folder::{FileSystem, WHOLE, is_full};
use crate::merge::{Entry, RelPath};

impl<F: FileSystem> Engine<F> {
    /// Like [`Self::make_room`], at a time when all missing files are known. Also returns true until the clean-up has ended.
    pub(in crate::engine) fn make_room_at_once(&mut self) -> io::Result<bool> {
        if self.shared.troubles.lacking_room().next().is_none() {
            return Ok(false);
        }
        self.shared.versions.space_mut().skip_wait_for_peer(self.shared.clock.now);
        Ok(self.cleaning.is_some() || self.make_room()?)
    }

    /// Returns true if it has created work.
    pub(super) fn make_room(&mut self) -> io::Result<bool> {
        let shared = &mut self.shared;
        if shared.troubles.lacking_room().next().is_none() {
            shared.versions.space_mut().stop_waiting(&shared.disk, shared.todo.wanted().is_empty())?;
            return Ok(false);
        }
        let free = shared.disk.space()?;
        if let Some(before) = shared.versions.space_mut().poll(shared.clock.now, free) {
            // Another program may have freed space.
            let room = free.saturating_sub(shared.headroom());
            let has_begun_to_fit = |need: Need| need.new <= room && (need.new > before || free > before + before / 8);
            if free > before && self.needs().any(has_begun_to_fit) {
                self.retry_lacking_room();
                return Ok(true);
            }
        }
        let shared = &mut self.shared;
        let free = shared.versions.space().usable(free);
        let lacks_records = shared.versions.space().lacks_records(free);
        if keep_copies::free_space(shared)
            || (lacks_records && shared.versions.space_mut().release_reserve(&shared.disk))
        {
            self.retry_lacking_room();
            return Ok(true);
        }
        if shared.peers.is_empty() || !shared.troubles.hides_difference() {
            return Ok(false);
        }
        // A merge of rules stores a small file at each retry, which is no new situation.
        let situation = [shared.journal.history().count() as u64, shared.versions.store().added_bytes() / (2 * WHOLE)];
        let shortage = if lacks_records {
            shared.versions.space_mut().shortage_of_records(&shared.disk, situation, free)
        } else {
            self.shortage_of_files(free)
        };
        let Some(shortage) = shortage else { return Ok(false) };
        self.clean_for(shortage);
        // A waiting peer must not give up meanwhile.
        self.is_idle = false;
        for peer in self.shared.peers.values_mut() {
            if peer.agreement.withdraw() {
                peer.send_mark(Mark::Busy);
            }
        }
        Ok(true)
    }

    /// Returns `None` until all missing files are known, and if they have had their attempt.
    fn shortage_of_files(&mut self, free: u64) -> Option<Shortage> {
        let now = self.shared.clock.now;
        let is_due = self.shared.versions.space_mut().has_waited_for_peer(now);
        if !(is_due || (self.has_events_of_idle_peer() && self.has_reached(Goal::Drained))) {
            return None;
        }
        let needs: Vec<_> = self.needs().collect();
        let total = needs.iter().map(|need| need.new).fold(0, u64::saturating_add);
        let situation = [total, self.shared.versions.store().added_bytes()];
        if !self.shared.versions.space_mut().begin_for_files(situation, free) {
            return None;
        }
        if free > WHOLE && self.lacks_inodes() {
            // A large file also has a list of chunks.
            let inodes = |bytes: u64| u64::from(bytes > 0) + u64::from(bytes > WHOLE);
            let needs = needs.iter().map(|need| Need { new: inodes(need.new), old: inodes(need.old) });
            return Some(Shortage::Inodes(needs.collect()));
        }
        Some(Shortage::Bytes { needs, free, headroom: self.shared.headroom() })
    }

    /// Covers the paths that wait for room, and those that wait for such a directory.
    fn needs(&self) -> impl Iterator<Item = Need> {
        let shared = &self.shared;
        let size = |entry: &Entry| if let Entry::File { size, .. } = entry { *size } else { 0 };
        let follows = |path: &&RelPath| {
            !shared.troubles.has(path) && path.ancestors().any(|directory| shared.troubles.lacks_room(&directory))
        };
        shared.troubles.lacking_room().chain(shared.todo.wanted().iter().filter(follows)).map(move |path| {
            let is_missing = shared.todo.is_wanted(path) && !self.installer.staged.contains_key(path);
            let new = if is_missing { shared.journal.tree().at(path).map_or(0, |node| size(&node.entry)) } else { 0 };
            Need {
                new: shared.versions.space().needed_for(path, new),
                old: shared.index.get(path).map_or(0, |known| in_blocks(size(&known.on_disk.entry))),
            }
        })
    }

    fn lacks_inodes(&mut self) -> bool {
        let temps: Vec<_> = (0..SPARE_INODES).map(|_| self.shared.scratch.new_temp()).collect();
        let lacks = temps.iter().any(|temp| self.shared.disk.create(temp).is_err_and(|error| is_full(&error)));
        for temp in &temps {
            let _ = self.shared.disk.remove_file(temp);
        }
        lacks
    }

    /// Clears the errors, so that the paths count as pending work and `once` waits for them.
    pub(super) fn retry_lacking_room(&mut self) {
        let shared = &mut self.shared;
        shared.versions.space_mut().on_retry();
        if shared.drops_events() {
            let known = shared.journal.history().known();
            for peer in shared.peers.values_mut() {
                peer.send(Message::Known(known.clone()));
            }
        }
        for path in shared.troubles.lacking_room().cloned().collect::<Vec<_>>() {
            self.is_idle = false;
            shared.save_at = shared.clock.now;
            shared.troubles.clear(&path);
            if !path.is_private() {
                shared.todo.wake(&path);
                shared.recheck(path);
            }
        }
        self.installer.retry_unstored(shared);
        self.report_available();
    }
}
