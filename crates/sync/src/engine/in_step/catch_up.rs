//! Runs the rounds of a [barrier](crate::engine::connection::barrier).

use std::io;
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use crate::engine::connection::agreement::{Mark, Scan};
use crate::engine::connection::barrier::{
    Awaited, CallTime, EarlierChange, EarlierChanges, Obstacle, OwnRound, Round, Stage,
};
use crate::engine::connection::peer::Peer;
use crate::engine::index::Stamp;
use crate::engine::pending::Goal;
use crate::engine::scan::scanner::Hashing;
use crate::engine::{Engine, Work};
use crate::folder::FileSystem;
use crate::merge::{DeviceId, RelPath};

/// Pause after a round that found files which cannot be synchronised.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time for which the result of such a round counts. A longer round has work to do, so the cause may have ended.
const FAILURE_LIFETIME: Duration = Duration::from_secs(2);
/// After this many such rounds, the result counts for good, because a large file that keeps changing makes each round long.
const MAX_FAILURES: u32 = 3;
/// A file that was moved and edited looks deleted, and its new path comes later. The limit ends a wait among short-lived files.
const MAX_REPEATS: u32 = 2;
/// A round gives up on a file that has changed during this many reads.
const MAX_READS: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Asks,
    Answers,
}

impl<F: FileSystem> Engine<F> {
    /// Starts to wait for a peer, and asks it to scan all its files. It is not in step until it has done so. Peers of earlier releases are
    /// not asked. The caller has scheduled a scan of this directory.
    pub fn ask_to_scan(&mut self, peer: DeviceId) {
        self.calls.count += 1;
        if self.calls.since.is_none() {
            self.calls.given_up.clear();
        }
        self.calls.since.get_or_insert(CallTime::NEXT_STEP);
        if let Some(peer) = self.shared.peers.get_mut(&peer) {
            peer.barriers.requested = self.calls.count;
            peer.barriers.failures = 0;
            peer.barriers.repeats = 0;
        }
        self.ask(peer, Scan::All);
    }

    /// Returns the number that the next call of [`Self::ask_to_scan`] gets.
    pub(crate) const fn next_call(&self) -> u64 {
        self.calls.count + 1
    }

    /// Stops waiting for all peers.
    pub(crate) fn end_calls(&mut self) {
        self.calls.since = None;
        self.calls.is_overtaken = false;
        for peer in self.shared.peers.values_mut() {
            peer.barriers.requested = 0;
            peer.barriers.own = None;
            peer.barriers.failed_at = None;
        }
    }

    /// Returns true if a barrier has shown that the changes from before `call` are durable here and on the peer. There is no barrier unless
    /// a file is written after the call.
    pub(crate) fn has_caught_up(&self, peer: DeviceId, call: u64) -> bool {
        self.shared.peers.get(&peer).is_some_and(|peer| peer.barriers.passed >= call)
    }

    /// Like [`Self::has_caught_up`], for the last call that waits for the peer.
    pub(crate) fn has_passed_barrier(&self, peer: DeviceId) -> bool {
        self.shared.peers.get(&peer).is_some_and(|peer| (1..=peer.barriers.passed).contains(&peer.barriers.requested))
    }

    /// Returns true if only files that cannot be synchronised keep the peer from catching up.
    pub(crate) fn has_failed_barrier(&self, peer: DeviceId) -> bool {
        self.shared.peers.get(&peer).is_some_and(|Peer { barriers, .. }| {
            barriers
                .failed_at
                .is_some_and(|at| barriers.failures >= MAX_FAILURES || self.shared.clock.now < at + FAILURE_LIFETIME)
        })
    }

    pub(in crate::engine) fn next_barrier_at(&self) -> Option<Time> {
        let failures = self.shared.peers.values().filter_map(|peer| peer.barriers.failed_at);
        failures.flat_map(|at| [at + RETRY_DELAY, at + FAILURE_LIFETIME]).filter(|at| *at > self.shared.clock.now).min()
    }

    /// Like [`Self::has_looked`], but only for the changes that were pending at the first call after the scan.
    pub(crate) fn has_looked_at(&mut self, changes: &mut EarlierChanges) -> bool {
        if self.has_looked() {
            return true;
        }
        self.read_earlier(changes);
        let is_unreadable =
            |change: &EarlierChange| self.shared.todo.checks().get(&change.path).is_some_and(|it| it.tries > 0);
        self.has_reached(Goal::Listed)
            && changes.0.as_ref().is_some_and(|left| left.iter().all(|it| is_unreadable(it) || self.is_published(it)))
    }

    /// Returns `work`, corrected for the work that the barriers have added.
    pub(in crate::engine) fn advance_barriers(&mut self, work: Work) -> io::Result<Work> {
        let mut has_round = false;
        self.prune_given_up();
        let now = self.shared.clock.wall;
        // Digests cannot agree either while events are dropped.
        let write = if self.shared.drops_events() { now } else { self.shared.todo.last_write() };
        self.calls.is_overtaken |= self.calls.since.as_mut().is_some_and(|call| call.is_before(write, now));
        for id in self.shared.peers.keys().copied().collect::<Vec<_>>() {
            let barriers = &mut self.peer(id).barriers;
            if let Some((number, _)) = barriers.question.take_if(|(_, call)| call.is_before(write, now)) {
                self.send_in_place_of_digest(id, Mark::Overtaken(number));
            }
            has_round |= self.peer(id).barriers.theirs.is_some() || self.calls.is_overtaken;
            self.advance_own_round(id)?;
            self.advance_their_round(id)?;
        }
        Ok(match work {
            Work::Until(_) if has_round && (!self.shared.todo.listings().is_empty() || self.cleaning.is_some()) => {
                Work::More
            }
            Work::Until(_) if has_round => Work::Until(self.next_deadline()),
            Work::Until(_) | Work::More => work,
        })
    }

    fn advance_own_round(&mut self, id: DeviceId) -> io::Result<()> {
        let now = self.shared.clock.now;
        let rules_version = self.shared.rules.version();
        let is_overtaken = self.calls.is_overtaken;
        let departures = self.shared.scan.departures();
        let barriers = &mut self.peer(id).barriers;
        let is_due = is_overtaken
            && barriers.passed < barriers.requested
            && barriers.failed_at.is_none_or(|at| now >= at + RETRY_DELAY);
        let mut own = match barriers.own.take() {
            Some(own) if own.round.rules_version == rules_version => own,
            Some(_) | None if is_due => {
                barriers.rounds += 1;
                OwnRound { call: barriers.requested, departures, round: Round::new(barriers.rounds, rules_version) }
            }
            Some(_) | None => return Ok(()),
        };
        let has_ended = self.advance_round(id, &mut own.round, Role::Asks)?;
        let barriers = &mut self.peer(id).barriers;
        if !has_ended {
            barriers.own = Some(own);
        } else if own.round.is_complete {
            barriers.failed_at = None;
            if own.departures != departures && barriers.repeats < MAX_REPEATS && !mutant!("sync_wait_loses_moved_file")
            {
                barriers.repeats += 1;
            } else {
                barriers.passed = own.call;
            }
            return self.advance_own_round(id); // a later call needs its own round
        } else {
            (barriers.failed_at, barriers.failures) = (Some(now), barriers.failures + 1);
        }
        Ok(())
    }

    fn advance_their_round(&mut self, id: DeviceId) -> io::Result<()> {
        let Some(mut round) = self.peer(id).barriers.theirs.take() else { return Ok(()) };
        if round.rules_version != self.shared.rules.version() {
            round = Round::new(round.number, self.shared.rules.version());
        }
        if self.advance_round(id, &mut round, Role::Answers)? {
            let is_complete = round.is_complete && self.peer(id).rejected_chains.is_empty();
            self.send_in_place_of_digest(id, Mark::Reached { round: round.number, is_complete });
        } else {
            self.peer(id).barriers.theirs = Some(round);
        }
        Ok(())
    }

    /// Returns true if the round has ended.
    fn advance_round(&mut self, id: DeviceId, round: &mut Round, role: Role) -> io::Result<bool> {
        round.is_complete &= self.has_reached(Goal::Certain);
        if !self.has_reached(Goal::Listed) || !self.peer(id).has_exchanged_summaries() {
            return Ok(false);
        }
        loop {
            match &mut round.stage {
                Stage::Reading(changes) => {
                    if !self.read_earlier(changes) {
                        if !self.give_up_reading(changes) {
                            return Ok(false);
                        }
                        round.is_complete = false;
                    }
                    round.stage = Stage::Sending(self.shared.journal.batches());
                }
                Stage::Sending(batches) if !self.peer(id).has_taken(*batches) => return Ok(false),
                Stage::Sending(_) if role == Role::Answers => round.stage = Stage::Installing(None),
                Stage::Sending(_) => {
                    if self.peer(id).agreement.answers_questions() {
                        self.send_in_place_of_digest(id, Mark::Barrier(round.number));
                    }
                    round.stage = Stage::Asking;
                }
                // Earlier releases know no barrier, but their digest is an answer too.
                Stage::Asking if self.has_same_events(&self.shared.peers[&id]) => round.on_answer(true),
                Stage::Asking if self.is_incomplete(&self.shared.peers[&id]) => round.on_answer(false),
                Stage::Asking => return Ok(false),
                Stage::Installing(None) if !self.shared.drops_events() && self.on_scanned_peer() => return Ok(false),
                Stage::Installing(awaited) => {
                    let Some(is_installed) = self.install_earlier(awaited) else { return Ok(false) };
                    if self.make_room_at_once()? {
                        return Ok(false);
                    }
                    round.is_complete &= is_installed;
                    if round.is_complete {
                        self.shared.flush_all()?;
                    }
                    return Ok(true);
                }
            }
        }
    }

    /// Returns true if all of `changes` are published.
    fn read_earlier(&mut self, changes: &mut EarlierChanges) -> bool {
        if !self.has_reached(Goal::Listed) {
            return false;
        }
        let left = changes.0.get_or_insert_with(|| {
            self.hurry_open_files();
            let being_read = |path| self.scanner.hashing.iter().find(|it| it.path() == path).map(|it| it.stamp);
            let change = |path| EarlierChange {
                path: RelPath::clone(path),
                stale: [self.indexed_stamp(path), being_read(path)],
            };
            let hashing = self.scanner.hashing.iter().map(Hashing::path);
            self.shared.todo.checks().keys().chain(hashing).chain(&self.scanner.missing).map(change).collect()
        });
        while left.pop_if(|change| self.is_published(change)).is_some() {}
        left.is_empty()
    }

    /// Returns true if only files that change during each read are left of `changes`.
    fn give_up_reading(&mut self, changes: &EarlierChanges) -> bool {
        let Some(left) = &changes.0 else { return false };
        left.iter().rev().all(|change @ EarlierChange { path, .. }| {
            if self.is_published(change) {
                return true;
            }
            if self.shared.todo.checks().get(path).is_some_and(|check| check.tries >= MAX_READS) {
                self.calls.given_up.insert(path.clone(), (Obstacle::Busy, self.indexed_stamp(path)));
            }
            self.is_busy(path)
        })
    }

    fn is_busy(&self, path: &RelPath) -> bool {
        matches!(self.calls.given_up.get(path), Some((Obstacle::Busy, _)))
    }

    fn prune_given_up(&mut self) {
        let mut given_up = std::mem::take(&mut self.calls.given_up);
        given_up.retain(|path, (obstacle, stamp)| {
            *stamp == self.indexed_stamp(path)
                && match obstacle {
                    Obstacle::Busy => self.is_pending(path),
                    Obstacle::Lacking => self.shared.todo.is_wanted(path),
                }
        });
        self.calls.given_up = given_up;
    }

    fn is_pending(&self, path: &RelPath) -> bool {
        self.shared.todo.has_check(path)
            || self.scanner.missing.contains(path)
            || self.scanner.hashing.iter().any(|hashing| hashing.path() == path)
    }

    fn is_published(&self, EarlierChange { path, stale }: &EarlierChange) -> bool {
        !self.is_pending(path) || self.indexed_stamp(path).is_some_and(|stamp| !stale.contains(&Some(stamp)))
    }

    fn indexed_stamp(&self, path: &RelPath) -> Option<Stamp> {
        self.shared.index.get(path)?.stamp
    }

    /// Returns whether all of `awaited` are installed, or `None` while some can still make progress.
    fn install_earlier(&mut self, awaited: &mut Option<Awaited>) -> Option<bool> {
        if self.shared.todo.has_moves() {
            return None;
        }
        self.queue_tree_changes();
        let shared = &self.shared;
        let wanted = self.shared.todo.wanted();
        let content_of = |path: &RelPath| shared.journal.tree().at(path)?.entry.content();
        let Awaited { left, contents } = awaited.get_or_insert_with(|| Awaited {
            left: wanted.iter().cloned().collect(),
            contents: wanted.iter().filter_map(content_of).collect(),
        });
        let is_installed =
            |path: &RelPath| !shared.todo.is_wanted(path) || shared.index.matches(shared.journal.tree(), path);
        while left.pop_if(|path| is_installed(path)).is_some() {}
        if left.is_empty() && !mutant!("sync_wait_loses_moved_file") {
            let has_moved_to = |path: &&RelPath| {
                content_of(path)
                    .is_some_and(|it| contents.contains(&it) && shared.index.with_content(it).next().is_none())
            };
            left.extend(wanted.iter().filter(has_moved_to).cloned());
        }
        let is_lacking = |path: &RelPath| {
            content_of(path).is_some_and(|content| {
                self.fetches.waits_for(content) && shared.peers.values().all(|peer| peer.lacks(&content))
            })
        };
        let is_halted = shared.drops_events() && shared.role.must_revert_first();
        let is_stuck = |path| is_halted || self.cannot_install(path) || self.is_busy(path) || is_lacking(path);
        if !left.iter().rev().all(|path| is_installed(path) || is_stuck(path)) {
            return None;
        }
        for path in left.iter().filter(|path| is_lacking(path)) {
            let stamp = self.indexed_stamp(path);
            self.calls.given_up.entry(path.clone()).or_insert((Obstacle::Lacking, stamp));
        }
        Some(left.is_empty())
    }

    /// Earlier releases take an unknown mark for a digest, so the real one must follow.
    fn send_in_place_of_digest(&mut self, id: DeviceId, mark: Mark) {
        let peer = self.peer(id);
        peer.agreement.withdraw();
        peer.send_mark(mark);
        if self.is_idle {
            self.send_settled();
        }
    }

    fn peer(&mut self, id: DeviceId) -> &mut Peer {
        self.shared.peers.get_mut(&id).expect("no peer leaves during a step")
    }
}
