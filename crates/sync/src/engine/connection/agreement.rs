//! Finds out whether two directories are equal.
//!
//! An idle engine sends a digest of its events, and withdraws it as soon as a local change is pending. A peer can also ask the engine to
//! scan first, because some changes cause no notification.

use super::access::Access;
use crate::merge::EventId;

/// How closely a peer must look at its disk before it answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scan {
    /// Only the directories that it cannot watch.
    Unwatched,
    All,
}

/// A message about the state of a directory. A release that does not know a mark takes it for a digest, so the real digest must follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    Digest(EventId),
    /// The rights that the sender gives to the receiver.
    Access(Access),
    /// Withdraws the last digest. It is also the first mark on a connection, and shows that the sender answers questions.
    Busy,
    Question(Scan, u64),
    /// The next digest describes the disk after the question with this number.
    Answer(u64),
    /// A file was written after the question with this number, so the sender may never become idle. It also withdraws the last digest, as
    /// the other marks of a [barrier](super::barrier) do.
    Overtaken(u64),
    /// The events of the round with this number are in front of this mark.
    Barrier(u64),
    /// The sender has installed those events, and has sent its own. `is_complete` is false if it cannot synchronise some files.
    Reached {
        round: u64,
        is_complete: bool,
    },
}

/// Derives the hash that a peer sends instead of `digest` if its disk differs from its events.
pub(in crate::engine) fn incomplete(digest: EventId) -> EventId {
    EventId(blake3::hash(&digest.0).into())
}

/// What one peer and this engine have told each other about their disks.
#[derive(Default)]
pub(in crate::engine) struct Agreement {
    theirs: Option<EventId>,
    /// The last digest that was sent, and the version of the index at that time.
    ours: Option<(EventId, u64)>,
    answers_questions: bool,
    /// A question that waits for the first mark of the peer.
    unsent: Option<Scan>,
    /// Numbers of the last question to the peer, and of its last answer.
    asked: u64,
    answered: u64,
    /// Number of the last question for a scan of all files.
    asked_for_all: u64,
    /// Number of the peer's last question, until it is answered.
    owed: Option<u64>,
}

impl Agreement {
    /// Returns the digest of the peer, unless it is withdrawn or a question is open.
    pub(in crate::engine) fn digest(&self) -> Option<EventId> {
        if self.awaits_answer() { None } else { self.theirs }
    }

    pub(in crate::engine) const fn awaits_answer(&self) -> bool {
        self.answered < self.asked
    }

    pub(in crate::engine) const fn answers_questions(&self) -> bool {
        self.answers_questions
    }

    /// Returns true if no scan of all files was requested after the question with this number.
    pub(in crate::engine) const fn is_current(&self, question: u64) -> bool {
        question >= self.asked_for_all
    }

    /// Returns the question to send, if the peer is known to answer.
    pub(in crate::engine) fn ask(&mut self, scan: Scan) -> Option<Mark> {
        if !self.answers_questions {
            self.unsent = self.unsent.max(Some(scan));
            return None;
        }
        self.asked += 1;
        if scan == Scan::All {
            self.asked_for_all = self.asked;
        }
        Some(Mark::Question(scan, self.asked))
    }

    /// Handles a mark from the peer. Returns the mark to send back.
    pub(in crate::engine) fn receive(&mut self, mark: Mark) -> Option<Mark> {
        match mark {
            Mark::Digest(digest) => self.theirs = Some(digest),
            Mark::Busy => {
                self.theirs = None;
                self.answers_questions = true;
                return self.unsent.take().and_then(|scan| self.ask(scan));
            }
            Mark::Question(_, number) => self.owed = Some(number),
            Mark::Answer(number) => (self.theirs, self.answered) = (None, number.min(self.asked)),
            Mark::Overtaken(_) | Mark::Barrier(_) | Mark::Reached { .. } => self.theirs = None,
            Mark::Access(_) => {}
        }
        None
    }

    /// Forgets the last digest, so that it is sent again. Returns true if there was one.
    pub(in crate::engine) const fn withdraw(&mut self) -> bool {
        self.ours.take().is_some()
    }

    /// Returns the marks that report an idle engine. A peer retries its failed requests on each digest, so a digest is repeated only after
    /// a change or a question. Otherwise two peers that both lack a file would loop for ever.
    pub(in crate::engine) fn settle(
        &mut self,
        digest: EventId,
        index_version: u64,
    ) -> impl Iterator<Item = Mark> + use<> {
        let answer = self.owed.take().map(Mark::Answer);
        let is_new = self.ours.replace((digest, index_version)) != Some((digest, index_version));
        answer.into_iter().chain((is_new || answer.is_some()).then_some(Mark::Digest(digest)))
    }
}
