//! The state and the send queues of a connected peer.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::time::Time;

use super::agreement::{Agreement, Mark};
use super::barrier::Barriers;
use super::disclosure::Disclosure;
use super::message::Message;
use super::packet::Packet;
use super::patch::{Guesses, signature};
use super::window::Window;
use crate::merge::{ChunkId, ContentId, EventId};

/// Maximum number of separate event sequences that are recorded as rejected for one peer. The events of an honest device form a single
/// sequence. Such a device starts another sequence only when its directory is copied or restored.
const MAX_REJECTED_CHAINS: usize = 1000;

/// Time to wait for a peer's response, since the peer's computer may be suspended. After this time, open requests go to other peers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(in crate::engine) struct Peer {
    /// Short outgoing messages, which are sent before all others.
    pub(in crate::engine) priority_queue: VecDeque<Packet>,
    /// The peer's unanswered requests for small files or chunk lists.
    pub(in crate::engine) requests: VecDeque<Request>,
    pub(in crate::engine) push_queue: VecDeque<Push>,
    /// The peer's unanswered requests for chunks. These requests are served with the lowest priority.
    /// A request for a patch has a signature.
    pub(in crate::engine) chunk_requests: VecDeque<(ContentId, u64, ChunkId, u32, Option<Bytes>)>,
    pub(in crate::engine) sends_patches: bool,
    /// True once the peer has reported which events it has (`Message::Known`). From then on, new events are forwarded to the peer.
    pub(in crate::engine) has_sent_known: bool,
    /// True while the peer is sending small files on its own initiative. This device need not request them during that time.
    pub(in crate::engine) contents_follow: bool,
    /// Contents that the peer cannot provide.
    lacks: BTreeSet<ContentId>,
    /// Contents whose request to this peer timed out.
    timed_out: BTreeSet<ContentId>,
    /// Rejected sequences of events from this peer, each as (event before the sequence, last event of the sequence).
    pub(in crate::engine) rejected_chains: Vec<(Option<EventId>, EventId)>,
    /// Ids of the small files and chunk lists that were requested from the peer and have not arrived.
    in_flight: BTreeSet<ContentId>,
    /// Chunks that were requested from the peer and have not arrived, with their lengths. The responses arrive in this order.
    chunks_in_flight: VecDeque<(ContentId, ChunkId, u64, Option<Guesses>)>,
    /// Start of the current response timeout: the time of the peer's last message, or of the first request after an idle period.
    last_activity: Time,
    pub(in crate::engine) agreement: Agreement,
    pub(in crate::engine) barriers: Barriers,
    window: Window,
    pub(in crate::engine) disclosure: Disclosure,
    /// True once this engine has listed its events to the peer.
    pub(in crate::engine) has_got_known: bool,
    /// True if the peer treats this directory as read-only.
    pub(in crate::engine) ignores_changes: bool,
}

/// Data that is queued for a peer although the peer has not requested it. The items are sent in queue order.
pub(in crate::engine) enum Push {
    Batch {
        number: usize,
        contents: Vec<ContentId>,
        /// True if the contents must still be looked up in the batch.
        finds_contents: bool,
    },
    /// The content of a small file, sent without a request.
    Content(ContentId),
    Followed,
}

#[derive(Clone, Copy)]
pub(in crate::engine) enum Request {
    Content(ContentId),
    Manifest { content: ContentId, like: Option<ContentId> },
}

impl Peer {
    pub(in crate::engine) fn send(&mut self, message: Message) {
        // Only the newest `Known` message stays in the queue. The first one waits until the local rules are published.
        if matches!(message, Message::Known(_)) {
            if !self.has_got_known {
                return;
            }
            self.priority_queue.retain(|before| !matches!(before, Packet::Plain(Message::Known(_))));
            // `Known` lists this device's events. The peer then sends all missing events, including those that this device had rejected.
            self.rejected_chains.clear();
            self.barriers.restart();
        }
        self.priority_queue.push_back(Packet::Plain(message));
    }

    pub(in crate::engine) fn send_mark(&mut self, mark: Mark) {
        self.priority_queue.push_back(Packet::Mark(mark));
    }

    /// Returns true if both sides have listed their events, and no further list waits in the queue.
    pub(in crate::engine) fn has_exchanged_summaries(&self) -> bool {
        let is_summary = |packet: &Packet| matches!(packet, Packet::Plain(Message::Known(_)));
        self.has_sent_known && self.has_got_known && !self.priority_queue.iter().any(is_summary)
    }

    /// Returns true if none of the first `batches` of the log waits in the queue.
    pub(in crate::engine) fn has_taken(&self, batches: usize) -> bool {
        !self.push_queue.iter().any(|push| matches!(push, Push::Batch { number, .. } if *number < batches))
    }

    /// Sends `message`, a request for a small file or a chunk list, unless a request for `content` is already in flight.
    pub(in crate::engine) fn request(&mut self, now: Time, content: ContentId, message: Message) {
        self.start_timeout(now);
        if self.in_flight.insert(content) {
            self.send(message);
        }
    }

    /// Requests a chunk, or a patch to `guesses`, unless the same request is already in flight.
    pub(in crate::engine) fn request_chunk(
        &mut self,
        now: Time,
        content: ContentId,
        range: &Range<u64>,
        chunk: ChunkId,
        guesses: Option<Guesses>,
    ) {
        self.start_timeout(now);
        let len = range.end - range.start;
        if !self.chunks_in_flight.iter().any(|other| (other.0, other.1, other.2) == (content, chunk, len)) {
            let offset = range.start;
            let len = len as u32;
            self.priority_queue.push_back(match &guesses {
                Some(guesses) => Packet::GetPatch { content, offset, chunk, len, signature: signature(guesses) },
                None => Packet::Plain(Message::GetChunk { content, offset, chunk, len }),
            });
            self.chunks_in_flight.push_back((content, chunk, len.into(), guesses));
        }
    }

    /// Closes the request that the peer answered with a patch. Returns `None` if no patch is due.
    pub(in crate::engine) fn on_patch(&mut self) -> Option<(ContentId, ChunkId, Guesses)> {
        let (content, chunk, len, guesses) = self.chunks_in_flight.pop_front()?;
        self.window.on_chunk(self.last_activity, len);
        Some((content, chunk, guesses?))
    }

    /// Returns true if a request for a chunk of `len` bytes fits into the window.
    pub(in crate::engine) fn has_room(&self, now: Time, len: u64) -> bool {
        self.chunks_in_flight.is_empty() || self.bytes_in_flight() + len <= self.window.bytes(now)
    }

    /// Returns the total size of the chunks that were requested and have not arrived.
    pub(in crate::engine) fn bytes_in_flight(&self) -> u64 {
        self.chunks_in_flight.iter().map(|(_, _, len, _)| len).sum()
    }

    fn start_timeout(&mut self, now: Time) {
        if self.in_flight.is_empty() && self.chunks_in_flight.is_empty() {
            self.last_activity = now;
        }
    }

    /// Restarts the response timeout, because a message has arrived.
    pub(in crate::engine) const fn on_message(&mut self, now: Time) {
        self.last_activity = now;
    }

    /// Records that a requested small file or chunk list has arrived.
    pub(in crate::engine) fn on_response(&mut self, content: ContentId) {
        self.in_flight.remove(&content);
    }

    /// Records the arrival of a chunk whose hash is `chunk`. If that is not the expected hash, returns the content id of the chunk's file,
    /// because the peer's copy of that file is damaged.
    pub(in crate::engine) fn on_chunk(&mut self, chunk: ChunkId) -> Option<ContentId> {
        let (content, asked, len, _) = self.chunks_in_flight.pop_front()?;
        self.window.on_chunk(self.last_activity, len);
        (asked != chunk).then_some(content)
    }

    /// Closes the request that the peer answered with `Message::Lacking`.
    pub(in crate::engine) fn on_lacking(&mut self, content: ContentId) {
        if self.chunks_in_flight.front().is_some_and(|(of, ..)| *of == content) {
            self.chunks_in_flight.pop_front();
        } else {
            self.in_flight.remove(&content);
        }
    }

    /// Records that the peer lacks this content or has a damaged copy.
    pub(in crate::engine) fn mark_lacking(&mut self, content: ContentId) {
        self.lacks.insert(content);
    }

    pub(in crate::engine) fn lacks(&self, content: &ContentId) -> bool {
        self.lacks.contains(content)
    }

    /// Returns true unless an earlier request to this peer for the content failed or timed out.
    pub(in crate::engine) fn may_send(&self, content: &ContentId) -> bool {
        !self.lacks.contains(content) && !self.timed_out.contains(content)
    }

    /// Clears the failed requests, because the peer may have obtained those contents in the meantime.
    pub(in crate::engine) fn clear_failures(&mut self) {
        self.lacks.clear();
        self.timed_out.clear();
    }

    /// Returns true if the peer owes a message, and has sent nothing for `RESPONSE_TIMEOUT`.
    pub(in crate::engine) fn is_late(&self, now: Time) -> bool {
        let has_nothing_open = self.in_flight.is_empty() && self.chunks_in_flight.is_empty() && !self.contents_follow;
        now >= self.last_activity + RESPONSE_TIMEOUT && !has_nothing_open
    }

    /// Marks the open requests as timed out if the peer is late. Returns true in that case.
    pub(in crate::engine) fn check_timeout(&mut self, now: Time) -> bool {
        let is_late = self.is_late(now);
        if is_late {
            self.contents_follow = false;
            self.timed_out
                .extend(self.in_flight.iter().chain(self.chunks_in_flight.iter().map(|(content, ..)| content)));
        }
        is_late
    }

    /// Records that this device has rejected a batch of events from the peer. Returns false if the rejected events of this peer then form
    /// more than `MAX_REJECTED_CHAINS` separate sequences.
    pub(in crate::engine) fn record_rejected(&mut self, before: Option<EventId>, end: EventId) -> bool {
        if let Some((_, last)) = self.rejected_chains.iter_mut().find(|(_, last)| before == Some(*last)) {
            *last = end;
        } else if !self.rejected_chains.iter().any(|(_, last)| *last == end) {
            self.rejected_chains.push((before, end));
        }
        self.rejected_chains.len() <= MAX_REJECTED_CHAINS
    }
}
