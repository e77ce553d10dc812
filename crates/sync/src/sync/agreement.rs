//! Finds out whether two directories are equal.
//!
//! An idle engine sends a digest of its events, and withdraws it as soon as a local change is pending. A peer can also ask the engine to
//! scan first, because some changes cause no notification.
//!
//! Earlier releases reject new message types, so all of this travels in `Message::Settled`. Such a peer reads a mark as a digest, and
//! assumes that the two peers have different events until the next real digest arrives.

use super::access::Access;
use super::message::Message;
use crate::merge::EventId;

/// How closely a peer must look at its disk before it answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scan {
    /// Only the directories that it cannot watch.
    Unwatched,
    All,
}

/// The meaning of a `Message::Settled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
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

/// The first bytes of the marks that are not hashes. A letter and a number follow.
const PREFIX: &[u8; 23] = b"netbelt sync-peer: mark";

impl Mark {
    pub(super) fn message(self) -> Message {
        let numbered = |letter: u8, number: u64| {
            EventId([&PREFIX[..], &[letter], &number.to_be_bytes()].concat().try_into().expect("23 + 1 + 8 bytes"))
        };
        let hash = |text: &str| EventId(blake3::hash(text.as_bytes()).into());
        Message::Settled(match self {
            Self::Digest(digest) => digest,
            Self::Access(Access::ReadWrite) => hash("netbelt sync-peer: your changes are accepted"),
            Self::Access(Access::ReadOnly) => hash("netbelt sync-peer: your changes are ignored"),
            Self::Busy => numbered(b'b', 0),
            Self::Question(Scan::Unwatched, number) => numbered(b'u', number),
            Self::Question(Scan::All, number) => numbered(b's', number),
            Self::Answer(number) => numbered(b'a', number),
            Self::Overtaken(number) => numbered(b'o', number),
            Self::Barrier(round) => numbered(b'w', round),
            Self::Reached { round, is_complete } => numbered(if is_complete { b'r' } else { b'i' }, round),
        })
    }

    pub(super) fn read(id: EventId) -> Self {
        let number = u64::from_be_bytes(*id.0.last_chunk().expect("an id has 32 bytes"));
        let access = [Access::ReadWrite, Access::ReadOnly].map(Self::Access);
        let others = [
            Self::Busy,
            Self::Question(Scan::Unwatched, number),
            Self::Question(Scan::All, number),
            Self::Answer(number),
            Self::Overtaken(number),
            Self::Barrier(number),
            Self::Reached { round: number, is_complete: true },
            Self::Reached { round: number, is_complete: false },
        ];
        access.into_iter().chain(others).find(|mark| mark.message() == Message::Settled(id)).unwrap_or(Self::Digest(id))
    }
}

/// Derives the hash that a peer sends instead of `digest` if its disk differs from its events.
pub(super) fn incomplete(digest: EventId) -> EventId {
    EventId(blake3::hash(&digest.0).into())
}

/// What one peer and this engine have told each other about their disks.
#[derive(Default)]
pub(super) struct Agreement {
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
    pub(super) fn digest(&self) -> Option<EventId> {
        self.theirs.filter(|_| !self.awaits_answer())
    }

    pub(super) const fn awaits_answer(&self) -> bool {
        self.answered < self.asked
    }

    pub(super) const fn answers_questions(&self) -> bool {
        self.answers_questions
    }

    /// Returns true if no scan of all files was requested after the question with this number.
    pub(super) const fn is_current(&self, question: u64) -> bool {
        question >= self.asked_for_all
    }

    /// Returns the question to send, if the peer is known to answer.
    pub(super) fn ask(&mut self, scan: Scan) -> Option<Mark> {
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
    pub(super) fn receive(&mut self, mark: Mark) -> Option<Mark> {
        match mark {
            Mark::Digest(digest) => self.theirs = Some(digest),
            Mark::Busy => {
                (self.theirs, self.answers_questions) = (None, true);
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
    pub(super) const fn withdraw(&mut self) -> bool {
        self.ours.take().is_some()
    }

    /// Returns the marks that report an idle engine. A peer retries its failed requests on each digest, so a digest is repeated only after
    /// a change or a question. Otherwise two peers that both lack a file would loop for ever.
    pub(super) fn settle(&mut self, digest: EventId, index_version: u64) -> impl Iterator<Item = Mark> + use<> {
        let answer = self.owed.take().map(Mark::Answer);
        let is_new = self.ours.replace((digest, index_version)) != Some((digest, index_version));
        answer.into_iter().chain((is_new || answer.is_some()).then_some(Mark::Digest(digest)))
    }
}
