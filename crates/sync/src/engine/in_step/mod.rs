//! Tells peers about the state of this disk, and compares it with theirs.
//!
//! The agreement of a [connection](super::connection) shows that two idle peers have the same files. While files keep
//! changing, `catch_up` shows that a peer has the earlier changes.

mod catch_up;

use netbelt_wire::mutant;

use super::connection::access::Access;
use super::connection::agreement::{Mark, Scan, incomplete};
use super::connection::barrier::{CallTime, Round};
use super::connection::peer::Peer;
use super::pending::Goal;
use super::{Engine, Message, Notice};
use crate::folder::FileSystem;
use crate::merge::DeviceId;

impl<F: FileSystem> Engine<F> {
    /// Returns true if this directory and `peer` are both idle and have the same files. This directory rejects changes by read-only
    /// devices. If `peer` has sent such changes, they do not count as a difference.
    pub fn is_in_step(&self, peer: DeviceId) -> bool {
        self.is_idle
            && self.has_reached(Goal::Complete)
            && self.shared.peers.get(&peer).is_some_and(|peer| self.has_same_events(peer))
    }

    /// Returns true if the peer is idle and has the same events as this directory, but the two disks are not in sync. The cause is a change
    /// that one side has not applied or cannot read, or a deletion that its user has not confirmed.
    pub fn is_lacking(&self, peer: DeviceId) -> bool {
        let lacks = |peer| {
            self.is_incomplete(peer)
                || (self.is_idle && !self.has_reached(Goal::Complete) && self.has_same_events(peer))
        };
        self.shared.peers.get(&peer).is_some_and(lacks)
    }

    /// Scans the directories that are not watched, here and on the peers that seem to be in step.
    pub fn verify_steps(&mut self) {
        let peers: Vec<_> = self.shared.peers.keys().copied().filter(|peer| self.is_in_step(*peer)).collect();
        for peer in peers {
            self.ask(peer, Scan::Unwatched);
        }
        self.poll_for_status();
    }

    /// Returns true if a peer has not finished a scan that it was asked for.
    pub fn awaits_answer(&self) -> bool {
        self.shared.peers.values().any(|peer| peer.agreement.awaits_answer())
    }

    pub(super) fn ask(&mut self, peer: DeviceId, scan: Scan) {
        if let Some(peer) = self.shared.peers.get_mut(&peer)
            && let Some(question) = peer.agreement.ask(scan)
        {
            peer.send_mark(question);
        }
    }

    /// Returns true if all trusted peers are connected and idle, and have the same events.
    pub(super) fn are_all_peers_idle(&self) -> bool {
        let peers = &self.shared.peers;
        self.is_idle
            && !peers.is_empty()
            && self.rights.devices().all(|device| peers.contains_key(device))
            && peers.values().all(|peer| self.has_same_events(peer) || self.is_incomplete(peer))
    }

    /// Returns true if a peer is idle, and all its events are here.
    pub(super) fn has_events_of_idle_peer(&self) -> bool {
        self.shared.peers.values().any(|peer| self.has_same_events(peer) || self.is_incomplete(peer))
    }

    pub(super) fn has_same_events(&self, peer: &Peer) -> bool {
        peer.agreement.digest() == Some(self.shared.journal.history().digest_with(&peer.rejected_chains))
    }

    pub(super) fn is_incomplete(&self, peer: &Peer) -> bool {
        peer.agreement.digest() == Some(incomplete(self.shared.journal.history().digest_with(&peer.rejected_chains)))
    }

    /// Reports to each peer that this engine is idle.
    pub(super) fn send_settled(&mut self) {
        let is_complete = self.has_reached(Goal::Complete);
        let version = self.shared.index.version();
        for peer in self.shared.peers.values_mut() {
            let digest = self.shared.journal.history().digest_with(&peer.rejected_chains);
            let digest = if is_complete && peer.rejected_chains.is_empty() { digest } else { incomplete(digest) };
            for mark in peer.agreement.settle(digest, version) {
                peer.send_mark(mark);
            }
        }
    }

    /// Sends what peers must learn while the engine is still working.
    pub(super) fn update_peers(&mut self) {
        self.rights.check_caught_up(&mut self.shared);
        let is_busy = !self.is_idle && !self.has_reached(Goal::Quiet) && !mutant!("sync_busy_peer_stays_in_step");
        let now = self.shared.clock.now;
        let shared = &mut self.shared;
        let is_unpublished = |path| {
            shared.todo.unpublished().contains_key(path)
                || (shared.todo.has_check(path) && !shared.rules.holds_back(path, now))
                || self.scanner.hashing.iter().any(|hashing| hashing.path() == path)
        };
        let mut has_invited = false;
        for peer in shared.peers.values_mut() {
            if !peer.has_got_known && self.scanner.has_listed && !shared.rules.in_force().sources().any(is_unpublished)
            {
                peer.has_got_known = true;
                peer.send(Message::Known(shared.journal.history().known()));
            }
            // Any mark makes a peer repeat its failed requests.
            let invites = peer.disclosure.take_invitation(shared.rules.version());
            let has_withdrawn = (is_busy || invites) && peer.agreement.withdraw();
            if has_withdrawn || invites {
                peer.send_mark(Mark::Busy);
            }
            has_invited |= invites;
        }
        if has_invited && self.is_idle {
            self.send_settled();
        }
    }

    pub(super) fn on_mark(&mut self, from: DeviceId, mark: Mark) {
        let Some(peer) = self.shared.peers.get_mut(&from) else { return };
        if let Some(reply) = peer.agreement.receive(mark) {
            peer.send_mark(reply);
        }
        match mark {
            Mark::Access(access) => {
                let was_ignored = std::mem::replace(&mut peer.ignores_changes, access == Access::ReadOnly);
                if peer.ignores_changes && !was_ignored {
                    self.shared.notices.push_back(Notice::ReadOnly { peer: from });
                }
            }
            Mark::Digest(_) | Mark::Busy => {
                // The peer's state has changed, so it may have file contents that it could not supply before.
                peer.clear_failures();
                self.fetches.request_missing_small(&mut self.shared);
            }
            Mark::Question(scan, number) => {
                self.is_idle = false;
                match scan {
                    Scan::Unwatched => self.poll_for_status(),
                    Scan::All => {
                        peer.barriers.question = Some((number, CallTime::NEXT_STEP));
                        self.scan_for_peer();
                        self.hurry();
                    }
                }
            }
            Mark::Overtaken(question) => {
                self.calls.is_overtaken |= self.calls.since.is_some() && peer.agreement.is_current(question);
            }
            Mark::Barrier(round) => peer.barriers.theirs = Some(Round::new(round, self.shared.rules.version())),
            Mark::Reached { round, is_complete } => peer.barriers.on_reached(round, is_complete),
            Mark::Answer(_) => {}
        }
    }
}
