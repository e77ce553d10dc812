//! Exchanges events and contents with peers. This file handles their messages, and produces the messages for them.
//!
//! `fetch`, `backlog` and `assembly` download contents. `successors` reuses bytes that are already there.

mod assembly;
pub(super) mod backlog;
pub(super) mod fetch;
pub(super) mod successors;

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use netbelt_wire::mutant;
use successors::SharedChunks;

use super::connection::access::Access;
use super::connection::agreement::Mark;
use super::connection::message::Message;
use super::connection::packet::Packet;
use super::connection::patch;
use super::connection::peer::{Peer, Push, Request};
use super::ignoring::withholding::{Secrets, may_send};
use super::index::Stamp;
use super::scan::scanner::Scanner;
use super::shared::Shared;
use super::{Engine, Notice};
use crate::folder::{FileSystem, Manifest, WHOLE};
use crate::merge::{Author, Batch, ChunkId, ContentId, DeviceId, Entry, Event, EventId, NotAdded, Recall, RelPath};

/// The access rights of devices. Disconnected devices are included, because their events can arrive through other peers.
#[derive(Default)]
pub(super) struct Rights {
    access: BTreeMap<DeviceId, Access>,
    /// Rejected events of read-only devices, with their authors and sequence numbers.
    rejected: BTreeMap<EventId, (Author, u64)>,
    /// Events of a read-only device are normally rejected. They must be accepted if a change by a device with write access depends on them.
    /// This map holds, for each such read-only author, the sequence number of the last event to accept.
    adopted: BTreeMap<Author, u64>,
}

impl Rights {
    /// Returns `None` if the batch is allowed. Otherwise, returns the read-only device that wrote or relayed the batch.
    fn read_only_source<F: FileSystem>(&self, shared: &Shared<F>, from: DeviceId, batch: &Batch) -> Option<DeviceId> {
        let Event { author, seq, .. } = &batch.events[0];
        let is_adopted = self.adopted.get(author).is_some_and(|last| seq <= last);
        if is_adopted {
            return None;
        }
        self.read_only_device(shared.journal.author().device, from, *author)
    }

    /// Returns the read-only device that makes the events of `author` unacceptable if they come `from` that peer.
    fn read_only_device(&self, own: DeviceId, from: DeviceId, author: Author) -> Option<DeviceId> {
        let may_only_read = |device| self.access.get(&device) == Some(&Access::ReadOnly);
        if may_only_read(author.device) {
            return Some(author.device);
        }
        // A read-only peer may relay only events by known authors. Otherwise it could pass off its own changes by signing with a new key.
        let is_known = author.device == own || self.access.contains_key(&author.device);
        (may_only_read(from) && !is_known).then_some(from)
    }

    pub(super) fn devices(&self) -> impl Iterator<Item = &DeviceId> {
        self.access.keys()
    }

    /// Notes the peers whose events have all arrived.
    pub(super) fn check_caught_up<F: FileSystem>(&self, shared: &mut Shared<F>) {
        for (id, peer) in &mut shared.peers {
            let is_accepted = |author| self.read_only_device(shared.journal.author().device, *id, author).is_none();
            peer.disclosure.check(shared.journal.history(), is_accepted);
        }
    }

    /// Sets the access rights, and notifies each connected peer whose rights changed.
    pub(super) fn change<F: FileSystem>(&mut self, shared: &mut Shared<F>, access: BTreeMap<DeviceId, Access>) {
        let before = std::mem::replace(&mut self.access, access);
        if before == self.access {
            return;
        }
        let of = |access: &BTreeMap<_, _>, id| access.get(id).copied().unwrap_or(Access::ReadWrite);
        for (id, peer) in &mut shared.peers {
            let access = of(&self.access, id);
            if access != of(&before, id) {
                peer.send_mark(Mark::Access(access));
                // A peer that runs netbelt's first release mistakes this message for a hash of this device's events. Resend the real hash.
                peer.agreement.withdraw();
            }
        }
        if !self.rejected.is_empty() {
            self.request_rejected_again(shared);
        }
    }

    /// Requests the rejected events again, because some of them may have become acceptable.
    fn request_rejected_again<F: FileSystem>(&mut self, shared: &mut Shared<F>) {
        self.rejected.clear();
        let known = shared.journal.history().known();
        for peer in shared.peers.values_mut() {
            peer.send(Message::Known(known.clone()));
        }
    }

    fn on_batch<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        from: DeviceId,
        text: &[u8],
    ) -> io::Result<Result<(), String>> {
        let mut batch = match Batch::read(text).and_then(|batch| batch.verify().map(|()| batch)) {
            Ok(batch) => batch,
            Err(bad) => return Ok(Err(bad.to_string())),
        };
        for event in &mut batch.events {
            if mutant!("sync_winner_by_local_clock") {
                event.time = event.time.min(shared.clock.wall);
            }
        }
        let author = batch.events[0].author;
        if let Some(of) = self.read_only_source(shared, from, &batch) {
            let end = batch.events.last().expect("a batch has an event").id;
            let peer = shared.peers.get_mut(&from).expect("it is there");
            if !peer.record_rejected(batch.events[0].prev, end) {
                return Ok(Err("too many changes by read-only peers".to_owned()));
            }
            if self.rejected.len() < MAX_REJECTED_EVENTS {
                self.rejected.extend(batch.events.iter().map(|event| (event.id, (author, event.seq))));
            }
            shared.notices.push_back(Notice::Refused { device: of });
            return Ok(Ok(()));
        }
        // If this batch depends on rejected events of a read-only device, allow those events and their predecessors. Request them again.
        let replaced = batch.events.iter().flat_map(|event| &event.change.replaces);
        let adopted: Vec<_> =
            batch.events[0].prev.iter().chain(replaced).filter_map(|id| self.rejected.get(id)).collect();
        if !adopted.is_empty() {
            for (author, seq) in adopted {
                let last = self.adopted.entry(*author).or_default();
                *last = (*last).max(*seq);
            }
            self.request_rejected_again(shared);
            return Ok(Ok(()));
        }
        let last = batch.events.last().expect("a batch has an event").id;
        shared.recall(Recall::Ids(&[last]))?;
        if shared.journal.history().contains(&last) {
            return Ok(Ok(()));
        }
        shared.recall(Recall::For(&batch))?;
        // A recovering directory may be a copy, or may have lost its event log. Its disk may then already hold the file versions that these
        // events describe, although the log lacks the events. So record the paths of the events.
        if shared.recovery.is_active() && (shared.recovery.is_copy() || shared.index.indexed_events.is_none()) {
            for event in &batch.events {
                shared.recovery.suspect(event.change.path.clone(), Vec::new());
            }
        }
        let log = RelPath::private("events.jsonl");
        // Validate the events before appending them, because an inconsistent event log would prevent the next start.
        match shared.journal.history().check(&batch) {
            Ok(()) => {}
            Err(NotAdded::Gap { .. }) => {
                // Request the missing events. If writing the event log failed recently, wait for the scheduled retry instead.
                if !shared.troubles.is_backing_off(&log) {
                    let known = Message::Known(shared.journal.history().known());
                    shared.peers.get_mut(&from).expect("it is there").send(known);
                }
                return Ok(Ok(()));
            }
            Err(why @ NotAdded::NotNext { .. }) => return Ok(Err(why.to_string())),
        }
        let number = shared.journal.batches();
        let ids = batch.events.iter().map(|event| event.id).collect::<Vec<_>>();
        if let Err(error) = shared.journal.append_received(&shared.disk, text) {
            // The event log cannot be written, so drop this batch of events. It is requested again when the disk has space.
            shared.versions.space_mut().on_batch_dropped(text.len() as u64);
            shared.record_error(log, &error);
            return Ok(Ok(()));
        }
        if ids.len() >= LARGE_BATCH {
            shared.versions.space_mut().on_large_batch();
        }
        shared.todo.note_moves(&batch, |path| shared.index.get(path).is_some());
        let added = shared.add_to_history(batch)?;
        if added.forked {
            shared.notices.push_back(Notice::Forked { device: author.device });
        }
        if author == shared.journal.author() {
            self.switch_incarnation(shared);
        }
        shared.versions.review_forgotten();
        // These events may have been rejected earlier, so remove them from the lists of rejected events.
        self.rejected.retain(|id, _| !ids.contains(id));
        for peer in shared.peers.values_mut() {
            peer.rejected_chains.retain(|(_, end)| !ids.contains(end));
        }
        if !shared.troubles.is_backing_off(&log) {
            shared.troubles.clear(&log); // the event log is writable again
        }
        shared.announce(number, Some(from), &[]);
        Ok(Ok(()))
    }

    /// Switches to a new author id for this directory's events. This is needed if a peer has events with the current author id that the
    /// local log lacks. That happens, for example, after the directory was restored from a backup.
    fn switch_incarnation<F: FileSystem>(&mut self, shared: &mut Shared<F>) {
        let incarnation = shared.journal.switch_incarnation();
        shared.notices.push_back(Notice::Reborn { incarnation });
    }
}

impl<F: FileSystem> Engine<F> {
    pub(crate) fn receive_packet(&mut self, from: DeviceId, packet: Packet) -> io::Result<Result<(), String>> {
        let Some(peer) = self.shared.peers.get_mut(&from) else { return Ok(Ok(())) };
        peer.on_message(self.shared.clock.now);
        match packet {
            Packet::Plain(message) => return self.receive(from, message),
            Packet::Mark(mark) => self.on_mark(from, mark),
            Packet::Note(_) => return Ok(Err("a message that belongs to a backup".to_owned())),
            Packet::Offer => peer.sends_patches = true,
            Packet::GetPatch { .. } if peer.chunk_requests.len() >= MAX_CHUNK_REQUESTS => {
                return Ok(Err(format!("more than {MAX_CHUNK_REQUESTS} open requests for chunks")));
            }
            Packet::GetPatch { content, offset, chunk, len, signature } => {
                peer.chunk_requests.push_back((content, offset, chunk, len, Some(signature)));
            }
            Packet::Patch(patch) => match peer.on_patch() {
                Some(request) => self.fetches.on_patch(&mut self.shared, request, &patch)?,
                None => return Ok(Err("a patch that was not requested".to_owned())),
            },
        }
        Ok(Ok(()))
    }

    /// Returns the next packet for a peer, short ones first. Call this only when the connection is ready to send.
    pub(crate) fn next_packet(&mut self, to: DeviceId) -> io::Result<Option<Packet>> {
        self.rights.check_caught_up(&mut self.shared);
        let packet = next_packet(&mut self.shared, &self.scanner, &mut self.secrets, &mut self.shared_chunks, to)?;
        // Without a watcher, this is the first sign that a published file has changed again.
        if let Some(Packet::Plain(Message::Lacking(content))) = packet
            && !self.unwatched().is_empty()
            && let Some(path) = { self.shared.index.with_content(content).next().cloned() }
            && !self.scanner.is_below_unlisted(&path)
            && matches!(self.shared.entry_if_unchanged(&path), Ok(None))
        {
            if self.shared.todo.checks().get(&path).is_some_and(|check| check.is_from_listing) {
                self.shared.todo.remove_check(&path); // it could be postponed, and the peer would keep waiting
            }
            self.shared.touch(path);
        }
        Ok(packet)
    }

    /// Registers a newly connected peer, and sends it a summary of the local events as soon as they include the local ignore rules.
    pub fn join(&mut self, peer: DeviceId) {
        if self.shared.role.mirror_rules().on_join(peer) {
            self.is_idle = false;
            self.scan_all();
        }
        let mut joined = Peer::default();
        joined.send_mark(Mark::Busy);
        if self.rights.access.get(&peer) == Some(&Access::ReadOnly) {
            joined.send_mark(Mark::Access(Access::ReadOnly));
        }
        self.shared.peers.insert(peer, joined);
        self.update_peers();
        if self.is_idle {
            self.send_settled();
        }
        self.fetches.request_missing_small(&mut self.shared);
    }

    /// Removes a disconnected peer. Requests that were sent to this peer and are still unanswered are sent to other peers instead.
    pub fn leave(&mut self, peer: DeviceId) {
        self.shared.peers.remove(&peer);
        self.fetches.reassign_requests(&mut self.shared, peer, None);
        self.fetches.request_missing_small(&mut self.shared);
    }

    /// Returns true if changes sent by this peer were rejected.
    pub fn is_refused(&self, peer: DeviceId) -> bool {
        self.shared.peers.get(&peer).is_some_and(|peer| !peer.rejected_chains.is_empty())
    }

    /// Returns true if the peer has given this device only read-only access, and so ignores this device's changes.
    pub fn is_read_only_for(&self, peer: DeviceId) -> bool {
        self.shared.peers.get(&peer).is_some_and(|peer| peer.ignores_changes)
    }

    /// Handles a message from a peer.
    ///
    /// # Errors
    /// The outer error is a fatal local disk error. The inner error is a protocol violation, and the caller must disconnect the peer.
    pub fn receive(&mut self, from: DeviceId, message: Message) -> io::Result<Result<(), String>> {
        if !self.shared.peers.contains_key(&from) {
            return Ok(Ok(()));
        }
        if let Message::Known(theirs) = &message {
            self.shared.recall(Recall::Ids(&theirs.ids().copied().collect::<Vec<_>>()))?;
        }
        let peer = self.shared.peers.get_mut(&from).expect("it is there");
        peer.on_message(self.shared.clock.now);
        match message {
            Message::Known(theirs) => {
                peer.has_sent_known = true;
                peer.barriers.restart();
                peer.disclosure.on_known(&theirs);
                // Clear the send queue, but keep a queued `Followed` marker. The peer waits for file contents until that marker arrives.
                let has_followed_marker = peer.push_queue.iter().any(|part| matches!(part, Push::Followed));
                peer.push_queue.clear();
                peer.push_queue.extend(has_followed_marker.then_some(Push::Followed));
                let missing = self.shared.journal.history().missing(&theirs);
                // A peer that lacks most of the log is probably new. It writes nothing before it has all events, and may have the files.
                // It can buffer the contents of one batch.
                let finds_contents = missing.len() <= (self.shared.journal.batches() / 2).max(1);
                peer.push_queue.extend(missing.into_iter().map(|number| Push::Batch {
                    number,
                    contents: Vec::new(),
                    finds_contents,
                }));
                if self.shared.journal.history().lacks(&theirs, self.shared.journal.author()) {
                    self.rights.switch_incarnation(&mut self.shared);
                }
            }
            Message::Batch { text, contents_follow } => {
                self.is_idle = false;
                peer.contents_follow |= contents_follow;
                if contents_follow {
                    self.shared.stop_waiting_if_empty();
                }
                return self.rights.on_batch(&mut self.shared, from, &text);
            }
            Message::Followed => {
                peer.contents_follow = false;
                self.fetches.request_missing_small(&mut self.shared);
            }
            Message::GetContent(_) | Message::GetManifest { .. } if peer.requests.len() >= MAX_OPEN_REQUESTS => {
                return Ok(Err(format!("more than {MAX_OPEN_REQUESTS} open requests")));
            }
            Message::GetContent(content) => peer.requests.push_back(Request::Content(content)),
            Message::GetManifest { content, like } => {
                peer.requests.push_back(Request::Manifest { content, like });
            }
            Message::Content(bytes) if bytes.len() as u64 > WHOLE => {
                return Ok(Err("a file content of more than 64 KiB in one message".to_owned()));
            }
            Message::Content(bytes) => self.fetches.on_content(&mut self.shared, from, bytes),
            Message::Manifest { content, like, difference } => {
                peer.on_response(content);
                let result = self.fetches.on_manifest(&mut self.shared, content, like, &difference)?;
                return Ok(result.map_err(str::to_owned));
            }
            Message::GetChunk { content, offset, chunk, len } => {
                if peer.chunk_requests.len() >= MAX_CHUNK_REQUESTS {
                    return Ok(Err(format!("more than {MAX_CHUNK_REQUESTS} open requests for chunks")));
                }
                peer.chunk_requests.push_back((content, offset, chunk, len, None));
            }
            Message::Chunk(bytes) => self.fetches.on_chunk(&mut self.shared, from, &bytes)?,
            Message::Lacking(content) => {
                peer.on_lacking(content);
                if self.fetches.waits_for(content) {
                    peer.mark_lacking(content);
                    self.fetches.reassign_requests(&mut self.shared, from, Some(content));
                } else {
                    self.fetches.drop_request(content);
                }
            }
            Message::Settled(_) => return self.receive_packet(from, message.into()),
        }
        Ok(Ok(()))
    }
}

/// A batch with this many events is probably one of a series.
const LARGE_BATCH: usize = 500;
/// Maximum number of unanswered `GetContent` and `GetManifest` requests from one peer.
const MAX_OPEN_REQUESTS: usize = 1 << 20;
/// Maximum number of rejected events that are remembered.
const MAX_REJECTED_EVENTS: usize = 1 << 20;
/// Maximum number of open chunk requests from one peer.
const MAX_CHUNK_REQUESTS: usize = 4096;

/// Returns the next message for a peer, in this order of priority: short messages, responses, batches, chunks.
fn next_packet<F: FileSystem>(
    shared: &mut Shared<F>,
    scanner: &Scanner<F>,
    secrets: &mut Secrets,
    shared_chunks: &mut SharedChunks,
    to: DeviceId,
) -> io::Result<Option<Packet>> {
    if let Some(packet) = shared.peers.get_mut(&to).and_then(|peer| peer.priority_queue.pop_front()) {
        return Ok(Some(packet));
    }
    if let Some(message) = next_response_or_push(shared, scanner, secrets, to)? {
        return Ok(Some(Packet::Plain(message)));
    }
    let request = shared.peers.get_mut(&to).and_then(|peer| peer.chunk_requests.pop_front());
    let Some((content, offset, chunk, len, signature)) = request else { return Ok(None) };
    let bytes = may_send(shared, secrets, to, content).then(|| {
        read_chunk(shared, content, offset, chunk, len).or_else(|| {
            let is_old = shared.index.with_content(content).next().is_none();
            is_old.then(|| shared_chunks.read(shared, content, chunk, len).ok())??.map(Bytes::from)
        })
    });
    Ok(Some(match (bytes.flatten(), signature) {
        (Some(bytes), Some(signature)) => Packet::Patch(patch::make(&bytes, &signature)),
        (Some(bytes), None) => Packet::Plain(Message::Chunk(bytes)),
        (None, _) => Packet::Plain(Message::Lacking(content)),
    }))
}

fn next_response_or_push<F: FileSystem>(
    shared: &mut Shared<F>,
    scanner: &Scanner<F>,
    secrets: &mut Secrets,
    to: DeviceId,
) -> io::Result<Option<Message>> {
    loop {
        let Some(peer) = shared.peers.get_mut(&to) else { return Ok(None) };
        if let Some(request) = peer.requests.pop_front() {
            let (Request::Content(content) | Request::Manifest { content, .. }) = request;
            let is_allowed = may_send(shared, secrets, to, content);
            return if is_allowed {
                respond(shared, scanner, request).map(Some)
            } else {
                Ok(Some(Message::Lacking(content)))
            };
        }
        match peer.push_queue.pop_front() {
            Some(Push::Batch { number, contents, finds_contents }) => {
                let text = shared.journal.read_batch(&shared.disk, number)?;
                let contents = if finds_contents { small_contents(shared, &text) } else { contents };
                let contents_follow = !contents.is_empty();
                let peer = shared.peers.get_mut(&to).expect("it is there");
                if contents_follow {
                    peer.push_queue.push_front(Push::Followed);
                    for content in contents.into_iter().rev() {
                        peer.push_queue.push_front(Push::Content(content));
                    }
                }
                return Ok(Some(Message::Batch { text, contents_follow }));
            }
            Some(Push::Followed) => return Ok(Some(Message::Followed)),
            Some(Push::Content(content)) => {
                // The file may have been deleted or forgotten since it was read.
                let mut fresh = shared.todo.take_fresh(content);
                if shared.index.with_content(content).next().is_none() {
                    fresh = None;
                }
                if may_send(shared, secrets, to, content)
                    && let Some(bytes) = fresh.map(Bytes::from).or_else(|| read_small(shared, content))
                {
                    return Ok(Some(Message::Content(bytes)));
                }
            }
            None => return Ok(None),
        }
    }
}

fn respond<F: FileSystem>(shared: &mut Shared<F>, scanner: &Scanner<F>, request: Request) -> io::Result<Message> {
    match request {
        Request::Content(content) => {
            Ok(read_small(shared, content).map_or(Message::Lacking(content), Message::Content))
        }
        Request::Manifest { content, like } => manifest_for(shared, scanner, content, like),
    }
}

/// Returns the content ids of the small files to send along with a batch of events. Omits contents that no local file has any more.
fn small_contents<F: FileSystem>(shared: &Shared<F>, text: &[u8]) -> Vec<ContentId> {
    let batch = Batch::read(text).expect("it was read before it was written");
    let content = |event: Event| match event.change.entry? {
        Entry::File { content, size, .. } if (1..=WHOLE).contains(&size) && event.change.moved_from.is_none() => {
            Some(content)
        }
        Entry::File { .. } | Entry::Directory { .. } | Entry::Symlink { .. } => None,
    };
    let is_here = |content: &ContentId| shared.index.with_content(*content).next().is_some();
    batch.events.into_iter().filter_map(content).filter(is_here).collect()
}

pub(super) fn read_small<F: FileSystem>(shared: &Shared<F>, content: ContentId) -> Option<Bytes> {
    for path in shared.index.with_content(content) {
        // Read only the indexed length, because a program may have appended to the file.
        let Some(Entry::File { size, .. }) = shared.index.get(path).map(|known| known.on_disk.entry.clone()) else {
            continue;
        };
        let read = || -> io::Result<Vec<u8>> {
            let file = shared.disk.open(path)?;
            let mut bytes = vec![0; size.min(WHOLE) as usize];
            let len = shared.disk.read_at(&file, &mut bytes, 0)?;
            bytes.truncate(len);
            Ok(bytes)
        };
        if let Ok(bytes) = read()
            && (Manifest { chunks: vec![(ChunkId(blake3::hash(&bytes).into()), bytes.len() as u32)] }).content()
                == content
        {
            return Some(bytes.into());
        }
    }
    shared.versions.store().read_content(&shared.disk, content).ok().flatten().map(Bytes::from)
}

fn read_chunk<F: FileSystem>(
    shared: &Shared<F>,
    content: ContentId,
    offset: u64,
    chunk: ChunkId,
    len: u32,
) -> Option<Bytes> {
    for path in shared.index.with_content(content) {
        let stamp = shared.index.get(path).and_then(|known| known.stamp);
        let read = || -> io::Result<Option<Vec<u8>>> {
            let file = shared.disk.open(path)?;
            let mut bytes = vec![0; len as usize];
            let read = shared.disk.read_at(&file, &mut bytes, offset)?;
            let is_same = Some(Stamp::of(&shared.disk.stat_file(&file)?)) == stamp || blake3::hash(&bytes) == chunk.0;
            Ok((is_same && read == bytes.len()).then_some(bytes))
        };
        if let Ok(Some(bytes)) = read() {
            return Some(bytes.into());
        }
    }
    shared.versions.store().read_chunk(&shared.disk, chunk).ok().flatten().map(Bytes::from)
}

fn manifest_for<F: FileSystem>(
    shared: &mut Shared<F>,
    scanner: &Scanner<F>,
    content: ContentId,
    like: Option<ContentId>,
) -> io::Result<Message> {
    let Some(manifest) = shared.versions.store().manifest(&shared.disk, content)? else {
        // A power failure may have destroyed the chunk list of an existing file. Rebuild the list before the peer retries.
        // Each attempt makes the peer retry, so only a file that the scanner can read will do.
        let is_readable = |path: &&RelPath| {
            let is_skipped =
                scanner.is_below_unlisted(path) || shared.rules.is_paused(path) || shared.rules.is_ignored(path, false);
            !is_skipped && !shared.troubles.has(path) && !shared.scan.guard().is_held(path)
        };
        let path = shared.index.with_content(content).find(is_readable).cloned();
        if let Some(path) = path {
            shared.index.distrust_stamp(&path);
            shared.touch(path); // a program may be writing the file
        }
        return Ok(Message::Lacking(content));
    };
    let old = like.map(|like| shared.versions.store().manifest(&shared.disk, like)).transpose()?.flatten();
    let like = if old.is_some() { like } else { None };
    Ok(Message::Manifest { content, like, difference: old.unwrap_or_default().difference(&manifest) })
}
