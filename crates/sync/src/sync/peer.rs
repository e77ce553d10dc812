//! The state and the send queues of a connected peer.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use super::message::Message;
use crate::merge::{ChunkId, ContentId, EventId};
use netbelt_machines::protocol::Time;

/// The access rights of a peer to this directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The peer receives all changes, and its own changes are accepted.
    ReadWrite,
    /// The peer receives all changes, but its own changes are rejected.
    ReadOnly,
}

/// Maximum number of rejected event chains per peer. An honest device has one chain, plus one for each restart from a copy or backup.
const MOST_CHAINS: usize = 1000;

/// If a peer with open requests sends nothing for this time, it may be suspended, so the requests go to other peers.
const PATIENCE: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Peer {
    /// Short outgoing messages, which are sent before all others.
    pub(super) short: VecDeque<Message>,
    /// The peer's unanswered requests for small contents and manifests.
    pub(super) questions: VecDeque<Question>,
    pub(super) parts: VecDeque<Part>,
    /// The peer's unanswered requests for chunks, which have the lowest priority.
    pub(super) chunks: VecDeque<(ContentId, u64, ChunkId, u32)>,
    /// True once the peer has sent `Message::Known`. From then on, new batches are forwarded to the peer.
    pub(super) has_told: bool,
    /// True while the peer is pushing small contents, so they need not be requested.
    pub(super) contents_follow: bool,
    /// Contents that the peer cannot provide.
    lacks: BTreeSet<ContentId>,
    /// Contents whose request to this peer timed out.
    late: BTreeSet<ContentId>,
    /// Chains of events from this peer that were rejected, each as (event before the chain, last event of the chain).
    pub(super) refused: Vec<(Option<EventId>, EventId)>,
    /// Contents and manifests that were requested from the peer and have not arrived.
    owes: BTreeSet<ContentId>,
    /// Chunks that were requested from the peer and have not arrived, with their lengths. The responses arrive in this order.
    owes_chunks: VecDeque<(ContentId, ChunkId, u64)>,
    /// Start of the response timeout: the time of the peer's last message, or of the first open request if that is later.
    heard: Time,
    /// Digest from the peer's last `Message::Settled`.
    pub(super) settled: Option<EventId>,
    /// True if the peer treats this directory as read-only.
    pub(super) ignores_changes: bool,
    /// Digest in the last `Message::Settled` sent to the peer, and the index version at that time.
    pub(super) told: Option<(EventId, u64)>,
}

/// An item in the ordered queue of data that is pushed to a peer.
pub(super) enum Part {
    Batch {
        number: usize,
        contents: Vec<ContentId>,
        is_old: bool,
    },
    /// A small content that is sent without a request.
    Content(ContentId),
    Followed,
}

#[derive(Clone, Copy)]
pub(super) enum Question {
    Content(ContentId),
    Manifest { content: ContentId, like: Option<ContentId> },
}

impl Peer {
    pub(super) fn say(&mut self, message: Message) {
        // Only the newest `Known` message stays in the queue.
        if matches!(message, Message::Known(_)) {
            self.short.retain(|before| !matches!(before, Message::Known(_)));
            self.refused.clear(); // the peer will resend these chains
        }
        self.short.push_back(message);
    }

    /// Requests a content or its manifest, unless the same request is already in flight.
    pub(super) fn ask(&mut self, now: Time, content: ContentId, question: Message) {
        self.begin_to_wait(now);
        if self.owes.insert(content) {
            self.say(question);
        }
    }

    /// Requests a chunk, unless the same request is already in flight.
    pub(super) fn ask_chunk(&mut self, now: Time, content: ContentId, range: &Range<u64>, chunk: ChunkId) {
        self.begin_to_wait(now);
        let len = range.end - range.start;
        if !self.owes_chunks.contains(&(content, chunk, len)) {
            self.owes_chunks.push_back((content, chunk, len));
            self.say(Message::GetChunk { content, offset: range.start, chunk, len: len as u32 });
        }
    }

    /// Returns the total size of the chunks that were requested and have not arrived.
    pub(super) fn asked(&self) -> u64 {
        self.owes_chunks.iter().map(|(.., len)| len).sum()
    }

    fn begin_to_wait(&mut self, now: Time) {
        if self.owes.is_empty() && self.owes_chunks.is_empty() {
            self.heard = now;
        }
    }

    /// Restarts the response timeout, because a message has arrived.
    pub(super) const fn hear(&mut self, now: Time) {
        self.heard = now;
    }

    /// Records that a requested content or manifest has arrived.
    pub(super) fn has_sent(&mut self, content: ContentId) {
        self.owes.remove(&content);
    }

    /// Records that a chunk has arrived. If its hash differs from the request, the peer's file is damaged, and the id of that content is
    /// returned.
    pub(super) fn has_sent_chunk(&mut self, chunk: ChunkId) -> Option<ContentId> {
        self.owes_chunks.pop_front().filter(|(_, asked, _)| *asked != chunk).map(|(content, ..)| content)
    }

    /// Closes the request that the peer answered with `Message::Lacking`.
    pub(super) fn has_not(&mut self, content: ContentId) {
        if self.owes_chunks.front().is_some_and(|(of, ..)| *of == content) {
            self.owes_chunks.pop_front();
        } else {
            self.owes.remove(&content);
        }
    }

    /// Records that the peer lacks this content or has a damaged copy.
    pub(super) fn cannot_send(&mut self, content: ContentId) {
        self.lacks.insert(content);
    }

    pub(super) fn lacks(&self, content: &ContentId) -> bool {
        self.lacks.contains(content)
    }

    /// Returns true unless an earlier request to this peer for the content failed or timed out.
    pub(super) fn may_send(&self, content: &ContentId) -> bool {
        !self.lacks.contains(content) && !self.late.contains(content)
    }

    /// Clears the failed requests, because the peer may have obtained those contents in the meantime.
    pub(super) fn may_have_more(&mut self) {
        self.lacks.clear();
        self.late.clear();
    }

    /// Marks the open requests as timed out if the peer has sent nothing for `RESPONSE_TIMEOUT`. Returns true in that case.
    pub(super) fn gives_up_waiting(&mut self, now: Time) -> bool {
        let has_nothing_open = self.owes.is_empty() && self.owes_chunks.is_empty() && !self.contents_follow;
        let is_late = now >= self.heard + PATIENCE && !has_nothing_open;
        if is_late {
            self.contents_follow = false;
            self.late.extend(self.owes.iter().chain(self.owes_chunks.iter().map(|(content, ..)| content)));
        }
        is_late
    }

    /// Records a rejected batch of this peer. Returns false if the peer has exceeded `MAX_REJECTED_CHAINS`.
    pub(super) fn refuse(&mut self, before: Option<EventId>, end: EventId) -> bool {
        if let Some((_, last)) = self.refused.iter_mut().find(|(_, last)| before == Some(*last)) {
            *last = end;
        } else if !self.refused.iter().any(|(_, last)| *last == end) {
            self.refused.push((before, end));
        }
        self.refused.len() <= MOST_CHAINS
    }
}
