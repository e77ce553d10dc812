//! Programs that keep files open, and the check that "in sync" is true whenever a peer reports it.

use super::{NAMES, OpenFile, Storm};
use crate::folder::{FileSystem, Kind};
use crate::merge::RelPath;
use crate::sim::net::{id, path, text_of};

impl Storm {
    /// Appends to the open file of `peer`, without closing it. Opens another file if that one has been replaced.
    pub(super) fn write_open_file(&mut self, peer: usize) {
        let disk = self.net.peers[peer].disk.editor();
        let is_gone = |(at, inode, _): &mut OpenFile| {
            !disk.find(at).is_ok_and(|stat| stat.is_some_and(|stat| stat.inode == *inode))
        };
        if let Some((.., file)) = self.open_files[peer].take_if(is_gone) {
            disk.close_edited(&file);
        }
        if self.open_files[peer].is_none() {
            let at = disk.spelled(&path(self.one_of(&NAMES)));
            let stat = disk.stat(&at).ok().filter(|stat| stat.kind == Kind::File);
            self.open_files[peer] = stat.and_then(|stat| Some((at.clone(), stat.inode, disk.open_to_edit(&at).ok()?)));
        }
        let Some((at, ..)) = self.open_files[peer].clone() else { return };
        let seen = self.texts(peer, &at);
        let text = self.new_text();
        let _ = self.net.append_unclosed(peer, &at, text.as_bytes());
        let text = text_of(&disk.contents(&at));
        if !seen.contains(&text) {
            self.allow_loss(seen);
            self.record_save(peer, &at, text);
        }
    }

    /// Checks that each peer that reports "in sync" has the same files as the other side, apart from ignored ones. Call this only while no
    /// message is in flight.
    pub(super) fn check_in_sync(&self) -> Result<(), String> {
        // A paused process cannot report anything, and the watcher has not yet reported a scheduled save.
        let is_informed =
            |peer: usize| self.net.now > self.net.peers[peer].sleeps_until && self.scheduled_saves[peer].is_none();
        for (a, b) in self.net.links().filter(|(a, b)| is_informed(*a) && is_informed(*b)) {
            let [Some(ours), Some(theirs)] = [a, b].map(|peer| self.net.peers[peer].engine.as_ref()) else { continue };
            if !ours.is_settled() || !ours.is_in_step(id(b)) {
                continue;
            }
            let [here, there] = [a, b].map(|peer| self.net.peers[peer].tree(&RelPath::root()));
            for (at, (text, _)) in here.iter().chain(&there).filter(|(at, _)| here.get(*at) != there.get(*at)) {
                let is_ignored = |is_directory| {
                    [ours, theirs].iter().any(|engine| engine.ignore_rules().0.is_ignored(&path(at), is_directory))
                };
                // A deleted directory stays on a peer that has ignored files in it.
                let is_left = text == "/" && ours.history().tree().at(&path(at)).is_none();
                if !is_ignored(true) && !is_ignored(false) && !is_left {
                    let here = here.get(at);
                    let there = there.get(at);
                    let a = a + 1;
                    let b = b + 1;
                    return Err(format!(
                        "in sync: peer {a} reports it, but has {at} as {here:?}, and peer {b} has {there:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}
