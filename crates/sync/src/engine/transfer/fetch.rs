//! Obtains file contents from other local files, from the store of old versions, or from peers.
//!
//! A small file arrives in one message. A large file is assembled from chunks in a temporary file. Chunks are copied from the previous
//! version or from the store where possible, and only the rest is downloaded. Downloaded chunks survive a disconnect or a crash.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::io;
use std::ops::Bound;

use bytes::Bytes;

use super::assembly::{Assembly, id_of, partial_path};
use super::successors::successors;
use crate::engine::connection::patch;
use crate::engine::connection::patch::Guesses;
use crate::engine::connection::peer::Peer;
use crate::engine::index::{IndexEntry, Stamp};
use crate::engine::shared::Shared;
use crate::engine::{Message, Notice};
use crate::folder::{Difference, FileSystem, Manifest, WHOLE, is_full};
use crate::merge::{ChunkId, ContentId, DeviceId, Entry, History, RelPath};

/// Local files up to this size are copied in one step. Larger files are copied incrementally, between other work.
const MAX_ONE_STEP_SIZE: u64 = 8 << 20;
/// Maximum number of small files that are buffered in memory. Beyond this limit, unrequested files from peers are dropped.
const MAX_BUFFERED: usize = 4096;

/// Error message for a path whose content cannot be fetched.
pub(in crate::engine) const UNAVAILABLE: &str =
    "no connected peer has its content. If it is lost, use sync-peer restore or forget";

pub(in crate::engine) struct Fetches<F: FileSystem> {
    /// Contents of small files that were received but are not written to the disk yet.
    buffered: BTreeMap<ContentId, Bytes>,
    /// The peer from which each small file content was requested.
    in_flight: BTreeMap<ContentId, DeviceId>,
    /// For each missing file content, the paths that need it.
    waiting: BTreeMap<ContentId, BTreeSet<RelPath>>,
    /// File contents that no connected peer had when the requests were last retried.
    lacked_by_all: BTreeSet<ContentId>,
    /// Paths whose content no connected peer could provide in two consecutive attempts.
    pub(in crate::engine) unavailable: BTreeSet<RelPath>,
    large: BTreeMap<ContentId, Assembly<F>>,
    /// The temporary file of each completed large download.
    complete: BTreeMap<ContentId, RelPath>,
}

impl<F: FileSystem> Fetches<F> {
    pub(in crate::engine) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(in crate::engine) fn waits_for(&self, content: ContentId) -> bool {
        self.waiting.contains_key(&content)
    }

    /// Forgets the request for `content`. Called if the peer lacks the content and no path needs it any more.
    pub(super) fn drop_request(&mut self, content: ContentId) {
        self.in_flight.remove(&content);
    }

    /// Returns true if the content has been downloaded but has not reached its final path yet.
    pub(in crate::engine) fn has(&self, content: ContentId) -> bool {
        self.buffered.contains_key(&content) || self.complete.contains_key(&content)
    }

    /// Returns the number of bytes that a large download still lacks, or `None` if the download has not started.
    pub(in crate::engine) fn remaining_bytes(&self, content: ContentId) -> Option<u64> {
        let assembly = self.large.get(&content)?;
        assembly.manifest.as_ref()?;
        let ranges = assembly.wanted.values().flatten().chain(assembly.unchecked.iter().map(|(_, range)| range));
        Some(ranges.map(|range| range.end - range.start).sum())
    }

    /// Returns the content of a small file, if it is in memory.
    pub(in crate::engine) fn bytes_of(&self, entry: &Entry) -> Option<&[u8]> {
        let is_empty = matches!(entry, Entry::File { size: 0, .. });
        self.buffered.get(&entry.content()?).map(|bytes| &bytes[..]).or(is_empty.then_some(&[]))
    }

    /// Releases the buffer of a content that was written to the disk.
    pub(in crate::engine) fn release_buffer(&mut self, content: ContentId) {
        self.buffered.remove(&content);
    }

    /// Returns true if the receive buffer has a batch of contents. The buffered files should then be written to disk before more are received.
    pub(in crate::engine) fn needs_drain(&self) -> bool {
        self.buffered.len() >= MAX_BUFFERED / 8
    }

    /// Returns true if fewer than `window` small files are requested, and another request would not just queue up.
    pub(super) fn has_room(&self, shared: &Shared<F>, window: usize) -> bool {
        let is_held_up = self.is_waiting() && shared.peers.values().any(|peer| peer.contents_follow);
        !shared.peers.is_empty() && !is_held_up && self.in_flight.len() < window
    }

    /// Records that `path` needs `content`, so that the path is retried when the content arrives.
    pub(in crate::engine) fn wait_for(&mut self, path: &RelPath, content: ContentId) {
        self.waiting.entry(content).or_default().insert(path.clone());
    }

    pub(super) fn start_fetch(&mut self, shared: &mut Shared<F>, path: &RelPath, entry: &Entry) -> io::Result<()> {
        let Entry::File { content, size, .. } = entry else { return Ok(()) };
        self.wait_for(path, *content);
        if *size <= WHOLE {
            self.request_small(shared, *content);
        } else if !self.large.contains_key(content) {
            let twin = shared.index.with_content(*content).next().map(|path| (path.clone(), *content));
            let before = || match shared.index.get(path)?.on_disk.entry {
                Entry::File { content, size, .. } if size > WHOLE => Some((path.clone(), content)),
                Entry::File { .. } | Entry::Directory { .. } | Entry::Symlink { .. } => None,
            };
            let old = twin.or_else(before);
            let assembly = Assembly::open(shared, *content, *size, old)?;
            self.large.insert(*content, assembly);
        }
        Ok(())
    }

    /// Like [`Self::start_fetch`], for an old version. Most of its chunks are usually in the file that it has become.
    pub(in crate::engine) fn start_old_fetch(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        entry: &Entry,
    ) -> io::Result<()> {
        self.start_fetch(shared, path, entry)?;
        if let Some(content) = entry.content()
            && let Some(assembly) = self.large.get_mut(&content).filter(|assembly| assembly.basis.is_none())
        {
            assembly.basis = successors(shared, content)?.pop();
        }
        Ok(())
    }

    /// Abandons the download of an outdated version, but reuses its data for the newer version of the same path. Otherwise, a large file
    /// that changes faster than it downloads would never complete.
    fn abandon_outdated(&mut self, shared: &Shared<F>, content: ContentId, temp: &RelPath) -> io::Result<()> {
        let newer = self.waiting.get(&content).into_iter().flatten().find_map(|path| {
            let node = shared.journal.tree().at(path)?;
            let Entry::File { content, size, .. } = node.entry else { return None };
            (size > WHOLE && shared.lacks_content(path, content)).then_some(content)
        });
        let is_new = |newer: &ContentId| !self.large.contains_key(newer) && !self.complete.contains_key(newer);
        match newer.filter(is_new) {
            Some(newer) => shared.disk.rename_over(temp, &partial_path(newer)),
            None => shared.disk.remove_file(temp),
        }
    }

    /// Requests a small file from one peer, unless a request is already in flight. Also does nothing while any peer is sending the small
    /// files that follow a batch of events, because the file may be among them.
    fn request_small(&mut self, shared: &mut Shared<F>, content: ContentId) {
        if self.in_flight.contains_key(&content) || shared.peers.values().any(|peer| peer.contents_follow) {
            return;
        }
        let able = shared.peers.iter_mut().filter(|(_, peer)| peer.may_send(&content));
        if let Some((id, peer)) = able.min_by_key(|(_, peer)| peer.is_late(shared.clock.now)) {
            peer.request(shared.clock.now, content, Message::GetContent(content));
            self.in_flight.insert(content, *id);
        }
    }

    /// Requests the contents of all small files that are still missing.
    pub(in crate::engine) fn request_missing_small(&mut self, shared: &mut Shared<F>) {
        let small: Vec<_> = self.waiting.keys().filter(|content| !self.large.contains_key(content)).copied().collect();
        for content in small {
            self.request_small(shared, content);
        }
    }

    /// Handles the content of a small file that a peer has sent.
    pub(super) fn on_content(&mut self, shared: &mut Shared<F>, from: DeviceId, bytes: Bytes) {
        let content = if bytes.is_empty() { Manifest::default() } else { single_chunk_manifest(&bytes) }.content();
        if let Some(peer) = shared.peers.get_mut(&from) {
            peer.on_response(content);
        }
        self.in_flight.remove(&content);
        // Drop the content if the buffer is full and no path is waiting for it. If a path needs the content later, it is requested then.
        if self.waiting.contains_key(&content) || self.buffered.len() < MAX_BUFFERED {
            self.buffered.insert(content, bytes);
            self.wake_waiting(shared, content);
        }
    }

    /// Makes the finished temporary file `temp` available to other paths that wait for the same content. Returns false if none needs it.
    pub(in crate::engine) fn hand_over(&mut self, shared: &mut Shared<F>, content: ContentId, temp: &RelPath) -> bool {
        if !self.waiting.contains_key(&content) || self.complete.contains_key(&content) {
            return false;
        }
        self.complete.insert(content, temp.clone());
        self.wake_waiting(shared, content);
        true
    }

    /// Unblocks the paths that need this content, so that they can be written to the disk.
    pub(in crate::engine) fn wake_waiting(&mut self, shared: &mut Shared<F>, content: ContentId) {
        for path in self.waiting.remove(&content).into_iter().flatten() {
            shared.todo.wake(&path);
            self.unavailable.remove(&path);
        }
    }

    /// Discards the buffered bytes and the temporary files for `content`. Keeps the files if the download is still in progress.
    pub(in crate::engine) fn drop_fetched(&mut self, shared: &mut Shared<F>, content: ContentId) -> io::Result<()> {
        self.buffered.remove(&content);
        let whole = self.complete.remove(&content);
        let part = partial_path(content);
        if self.large.contains_key(&content) {
            return Ok(()); // `fetch_some` removes the partial download once no path needs it
        }
        for temp in whole.into_iter().chain([part]) {
            if shared.disk.find(&temp)?.is_some() {
                shared.disk.remove_file(&temp)?;
            }
        }
        Ok(())
    }

    /// Discards the buffered contents of small files. Does nothing while a peer is still sending the files that follow a batch of events.
    pub(in crate::engine) fn clear_buffer(&mut self, shared: &mut Shared<F>) {
        if shared.peers.values().all(|peer| !peer.contents_follow) {
            self.buffered.clear();
        }
    }

    /// Records a download error for each path that needs the content. The next attempt reuses the chunks, unless they fill the disk.
    fn fail_download(&mut self, shared: &mut Shared<F>, content: ContentId, why: &io::Error) {
        let waiting = self.waiting.remove(&content).unwrap_or_default();
        if is_full(why) {
            let _ = shared.disk.remove_file(&partial_path(content));
        }
        for path in waiting {
            shared.record_content_error(path, why);
        }
    }

    /// Handles a manifest (a file's list of chunks) from a peer. Returns `Ok(Err(reason))` if the peer violated the protocol.
    pub(super) fn on_manifest(
        &mut self,
        shared: &mut Shared<F>,
        content: ContentId,
        like: Option<ContentId>,
        difference: &Difference,
    ) -> io::Result<Result<(), &'static str>> {
        let like = match like {
            Some(like) => shared.versions.store().manifest(&shared.disk, like)?,
            None => Some(Manifest::default()),
        };
        let Some(manifest) = like.and_then(|like| like.patched(difference)) else {
            // The peer sent only the difference from an older chunk list, but this node has since removed that list. Request the full list.
            if let Some(assembly) = self.large.get_mut(&content) {
                assembly.basis = None;
                assembly.manifest_from = None;
            }
            return Ok(Ok(()));
        };
        if manifest.content() != content {
            return Ok(Err("a list of chunks does not match its content"));
        }
        let Some(assembly) = self.large.get_mut(&content) else { return Ok(Ok(())) }; // the download was abandoned
        if assembly.manifest.is_some() {
            return Ok(Ok(()));
        }
        // Trust the size in the verified manifest, because the size in the event may be wrong.
        let size = manifest.size();
        if assembly.size != size
            && let Err(error) = shared.disk.set_len(&assembly.file, size)
        {
            self.large.remove(&content);
            self.fail_download(shared, content, &error);
            return Ok(Ok(()));
        }
        (assembly.size, assembly.dirty_len) = (size, assembly.dirty_len.min(size));
        assembly.set_manifest(manifest);
        Ok(Ok(()))
    }

    /// Writes a received chunk to every download that needs it.
    pub(super) fn on_chunk(&mut self, shared: &mut Shared<F>, from: DeviceId, bytes: &[u8]) -> io::Result<()> {
        let chunk = id_of(bytes);
        if let Some(peer) = shared.peers.get_mut(&from)
            && let Some(damaged) = peer.on_chunk(chunk)
        {
            peer.mark_lacking(damaged);
            self.reassign_requests(shared, from, Some(damaged));
        }
        self.write_everywhere(shared, chunk, bytes)
    }

    /// Writes the chunk that results from a patch. If it is not the requested chunk, requests that one whole.
    pub(super) fn on_patch(
        &mut self,
        shared: &mut Shared<F>,
        (content, chunk, guesses): (ContentId, ChunkId, Guesses),
        patch: &[u8],
    ) -> io::Result<()> {
        let bytes = patch::apply(patch, &guesses).filter(|bytes| id_of(bytes) == chunk);
        if let Some(assembly) = self.large.get_mut(&content) {
            assembly.on_patch(chunk, bytes.as_ref().map(|bytes| patch.len() < bytes.len()));
        }
        bytes.map_or(Ok(()), |bytes| self.write_everywhere(shared, chunk, &bytes))
    }

    fn write_everywhere(&mut self, shared: &mut Shared<F>, chunk: ChunkId, bytes: &[u8]) -> io::Result<()> {
        let lacking = self.large.iter().filter(|(_, assembly)| assembly.wanted.contains_key(&chunk));
        let lacking: Vec<_> = lacking.map(|(content, _)| *content).collect();
        lacking.into_iter().try_for_each(|content| self.write_chunk(shared, content, chunk, bytes))
    }

    fn write_chunk(
        &mut self,
        shared: &mut Shared<F>,
        content: ContentId,
        chunk: ChunkId,
        bytes: &[u8],
    ) -> io::Result<()> {
        let len = bytes.len() as u64;
        let is_zero = bytes.iter().all(|byte| *byte == 0);
        let mut assembly = self.large.remove(&content).expect("it is there");
        if assembly.in_flight.remove(&chunk).is_none() {
            assembly.unrequested.retain(|missing| *missing != chunk);
        }
        let ranges = assembly.wanted.remove(&chunk).expect("it is wanted");
        if ranges.iter().any(|range| range.end - range.start != len) {
            // The chunk list (manifest) gave a wrong length for this chunk, so other chunks may have been written at wrong offsets.
            shared.disk.remove_file(&assembly.temp)?;
            if let Some(peer) = assembly.manifest_from.and_then(|from| shared.peers.get_mut(&from)) {
                peer.mark_lacking(content); // retry with another peer
            }
            self.fail_download(shared, content, &io::Error::other("a peer sent a wrong list of its chunks"));
            return Ok(());
        }
        let mut write = || {
            for range in ranges.iter().filter(|range| !is_zero || range.start < assembly.dirty_len) {
                shared.disk.write_at(&assembly.file, bytes, range.start)?;
                assembly.unsynced += len;
            }
            assembly.flush_if_due(shared)
        };
        match write() {
            Ok(()) => drop(self.large.insert(content, assembly)),
            Err(error) => self.fail_download(shared, content, &error),
        }
        Ok(())
    }

    /// Takes back the unanswered requests for `content` from `peer`, so that other peers get them. If `content` is `None`, takes back all
    /// unanswered requests, for example because the peer has disconnected.
    pub(super) fn reassign_requests(&mut self, shared: &mut Shared<F>, peer: DeviceId, content: Option<ContentId>) {
        let is_selected = |other: &ContentId| content.is_none_or(|content| content == *other);
        let all =
            content.map_or((Bound::Unbounded, Bound::Unbounded), |one| (Bound::Included(one), Bound::Included(one)));
        let small: Vec<_> = self.in_flight.extract_if(all, |_, of| *of == peer).map(|(content, _)| content).collect();
        for (_, assembly) in self.large.iter_mut().filter(|(content, _)| is_selected(content)) {
            assembly.manifest_from = assembly.manifest_from.filter(|of| *of != peer);
            assembly.unrequested.extend(assembly.in_flight.extract_if(.., |_, of| *of == peer).map(|(chunk, _)| chunk));
        }
        for content in small {
            self.request_small(shared, content);
        }
    }

    /// Copies the content from a local file. Returns false if no readable file still has the content.
    fn copy_from_local_file(
        &mut self,
        shared: &mut Shared<F>,
        content: ContentId,
        temp: &RelPath,
        to: &F::File,
    ) -> io::Result<bool> {
        for twin in shared.index.with_content(content).cloned().collect::<Vec<_>>() {
            let Some(IndexEntry { stamp: Some(stamp), is_racy, .. }) = shared.index.get(&twin).cloned() else {
                continue;
            };
            let Ok(file) = shared.disk.open(&twin) else { continue };
            let is_same = |file| shared.disk.stat_file(file).is_ok_and(|stat| Stamp::of(&stat) == stamp);
            if is_same(&file) {
                shared.disk.set_len(to, 0)?;
                shared.disk.set_len(to, stamp.size)?;
                shared.copy_data(&file, 0..stamp.size, to, 0)?;
                // A source file that was indexed just after a write can change again without a new timestamp. In that case, verify the
                // copy's hash.
                if is_same(&file) && (!is_racy || shared.has_content(temp, stamp.size, content)?) {
                    return Ok(true);
                }
            }
            shared.touch(twin);
        }
        Ok(false)
    }

    /// Returns the space that the running downloads still need.
    fn promised_bytes(&self) -> u64 {
        self.large.values().filter(|assembly| !assembly.in_flight.is_empty()).map(Assembly::missing_bytes).sum()
    }

    fn advance_assembly(
        &mut self,
        shared: &mut Shared<F>,
        content: ContentId,
        assembly: &mut Assembly<F>,
    ) -> io::Result<bool> {
        if assembly.manifest.is_none() {
            if assembly.manifest_from.is_none()
                && let Some((id, peer)) = shared.peers.iter_mut().find(|(_, peer)| peer.may_send(&content))
            {
                let like = assembly.basis.as_ref().map(|(_, content)| *content);
                peer.request(shared.clock.now, content, Message::GetManifest { content, like });
                assembly.manifest_from = Some(*id);
                return Ok(true);
            }
            return Ok(false);
        }
        if !assembly.unchecked.is_empty() {
            assembly.copy_local_chunks(shared)?;
            return Ok(true);
        }
        // Fail early if the disk has no space for the file. A partial download would fill the disk and keep the user from saving files.
        let can_ask = |chunk| {
            let range = &assembly.wanted[chunk][0];
            shared
                .peers
                .values()
                .any(|peer| peer.may_send(&content) && peer.has_room(shared.clock.now, range.end - range.start))
        };
        if assembly.in_flight.is_empty()
            && assembly.unrequested.front().is_some_and(can_ask)
            && assembly.missing_bytes() + self.promised_bytes() + shared.headroom() > shared.disk.space()?
        {
            let paths = self.waiting.get(&content).into_iter().flatten();
            let bytes = assembly.space();
            shared.versions.space_mut().on_download_refused(paths, bytes);
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut has_asked = false;
        while let Some(chunk) = assembly.unrequested.front().copied() {
            let range = assembly.wanted[&chunk][0].clone();
            let len = range.end - range.start;
            let is_free = |peer: &Peer| peer.may_send(&content) && peer.has_room(shared.clock.now, len);
            // Choose the peer with the fewest bytes in flight, so that the fastest peer sends the most chunks.
            let free = shared.peers.iter().filter(|(_, peer)| is_free(peer));
            let Some((&id, peer)) = free.min_by_key(|(_, peer)| peer.bytes_in_flight()) else { break };
            let guesses = (peer.sends_patches && peer.disclosure.is_caught_up())
                .then(|| assembly.guesses(shared, &range))
                .flatten();
            let peer = shared.peers.get_mut(&id).expect("the peer was just chosen");
            peer.request_chunk(shared.clock.now, content, &range, chunk, guesses);
            assembly.in_flight.insert(chunk, id);
            assembly.unrequested.pop_front();
            has_asked = true;
        }
        Ok(has_asked)
    }

    /// Requests all missing file contents again, because a peer may have obtained them in the meantime. If no peer has the content for a
    /// path, reports that path. `sought` identifies the old file versions that the user is restoring.
    pub(in crate::engine) fn retry_requests(&mut self, shared: &mut Shared<F>, sought: &BTreeSet<ContentId>) {
        let mut waiting = std::mem::take(&mut self.waiting);
        // A path stops waiting if a newer version has replaced the awaited content, or if the user has saved that content locally.
        waiting.retain(|content, paths| {
            paths.retain(|path| shared.lacks_content(path, *content) || sought.contains(content));
            !paths.is_empty()
        });
        let is_lacked =
            |content: &ContentId| !shared.peers.is_empty() && shared.peers.values().all(|peer| peer.lacks(content));
        let lacked: BTreeSet<_> = waiting.keys().filter(|content| is_lacked(content)).copied().collect();
        let before = std::mem::replace(&mut self.lacked_by_all, lacked);
        // Report a path only if all peers lacked its content twice in a row. The first time, they may still have been downloading it.
        let still = self.lacked_by_all.intersection(&before).filter_map(|content| waiting.get(content));
        let unavailable: BTreeSet<_> = still.flatten().filter(|path| !path.is_private()).cloned().collect();
        for path in unavailable.difference(&self.unavailable) {
            shared.notices.push_back(Notice::Skipped { path: path.clone(), why: UNAVAILABLE.to_owned() });
        }
        self.unavailable = unavailable;
        self.waiting = waiting;
        let now = shared.clock.now;
        shared.peers.values_mut().for_each(Peer::clear_failures);
        let late = shared.peers.iter_mut().filter_map(|(id, peer)| peer.check_timeout(now).then_some(*id));
        for peer in late.collect::<Vec<_>>() {
            self.reassign_requests(shared, peer, None);
        }
        self.request_missing_small(shared);
    }

    /// Returns true if a path other than `path` is waiting for this content.
    pub(in crate::engine) fn is_needed_elsewhere(&self, history: &History, path: &RelPath, content: ContentId) -> bool {
        let wants = |other: &RelPath| {
            let node = history.tree().at(other);
            other != path
                && node
                    .is_some_and(|node| matches!(node.entry, Entry::File { content: wanted, .. } if wanted == content))
        };
        self.waiting.get(&content).is_some_and(|paths| paths.iter().any(wants))
    }

    /// Advances the downloads of large contents. Returns false if no download can make progress.
    pub(in crate::engine) fn fetch_some(
        &mut self,
        shared: &mut Shared<F>,
        sought: &BTreeSet<ContentId>,
    ) -> io::Result<bool> {
        // The smallest file gets the window first. Most calls end after a few of thousands.
        let mut contents: BinaryHeap<_> =
            self.large.iter().map(|(content, assembly)| Reverse((assembly.size, *content))).collect();
        while let Some(Reverse((_, content))) = contents.pop() {
            let mut assembly = self.large.remove(&content).expect("it is there");
            if !self.is_needed_elsewhere(shared.journal.history(), &RelPath::root(), content)
                && !sought.contains(&content)
            {
                self.abandon_outdated(shared, content, &assembly.temp)?;
                // Otherwise it would be requested as a small file, and the refusal be taken for the answer to a chunk.
                self.waiting.remove(&content);
                continue;
            }
            let done = self.advance_assembly(shared, content, &mut assembly).and_then(|did_something| {
                let complete = if assembly.unchecked.is_empty() && assembly.wanted.is_empty() {
                    assembly.manifest.as_ref()
                } else {
                    None
                };
                if let Some(manifest) = complete {
                    shared.disk.sync(&assembly.file)?;
                    shared.versions.store().put_manifest(&shared.disk, manifest)?; // store the chunk list only after the download has proved it correct
                }
                Ok((did_something, complete.is_some()))
            });
            let (did_something, is_complete) = match done {
                Ok(done) => done,
                Err(error) => {
                    self.fail_download(shared, content, &error);
                    continue;
                }
            };
            if is_complete {
                self.complete.insert(content, assembly.temp);
                self.wake_waiting(shared, content);
            } else {
                self.large.insert(content, assembly);
            }
            if did_something || is_complete {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes the content of `entry` to a temporary file, and returns that file's path. If the content is not available locally, starts a
    /// download and returns `None`. `is_staged` is true if a temporary file for another path already has the same content.
    pub(in crate::engine) fn write_content(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        entry: &Entry,
        is_staged: bool,
    ) -> io::Result<Option<RelPath>> {
        let Entry::File { content, size, mtime, mode } = entry else { return Ok(None) };
        if let Some(complete) = self.complete.remove(content) {
            let temp = shared.scratch.new_temp(); // free the download's file name for another download of this content
            shared.disk.rename_new(&complete, &temp)?;
            shared.disk.set_mtime(&temp, *mtime)?;
            return Ok(Some(temp));
        }
        if *size > WHOLE && is_staged {
            self.wait_for(path, *content); // wait until another path has this content, then copy that file
            return Ok(None);
        }
        let bytes = match self.buffered.get(content) {
            Some(bytes) => Some(bytes.clone()),
            None if *size == 0 => Some(Bytes::new()),
            // An old version that cannot be read, such as one of root, is downloaded.
            None if *size <= WHOLE => {
                shared.versions.store().read_content(&shared.disk, *content).ok().flatten().map(Bytes::from)
            }
            None => None,
        };
        if bytes.is_none() && (*size > MAX_ONE_STEP_SIZE || shared.index.with_content(*content).next().is_none()) {
            self.start_fetch(shared, path, entry)?;
            return Ok(None);
        }
        let temp = shared.scratch.new_temp();
        let file = shared.disk.create(&temp)?;
        let written = match &bytes {
            Some(bytes) => shared.disk.write_at(&file, bytes, 0).map(|()| true),
            None => self.copy_from_local_file(shared, *content, &temp, &file),
        };
        // Flushing reopens the file, so its owner must be able to read and write it. If `mode` forbids that, use 0o600 temporarily. This is
        // safe, because other users cannot enter the temporary directory.
        let ready = if mode & 0o600 == 0o600 { *mode } else { 0o600 };
        let written =
            written.and_then(|is_written| shared.disk.set_attributes(&file, ready, *mtime).map(|()| is_written));
        if matches!(written, Ok(true)) {
            return Ok(Some(temp));
        }
        shared.disk.remove_file(&temp)?;
        if !written? {
            self.start_fetch(shared, path, entry)?;
        }
        Ok(None)
    }
}

impl<F: FileSystem> Default for Fetches<F> {
    fn default() -> Self {
        let buffered = BTreeMap::new();
        let in_flight = BTreeMap::new();
        let waiting = BTreeMap::new();
        let lacked_by_all = BTreeSet::new();
        let unavailable = BTreeSet::new();
        Self {
            buffered,
            in_flight,
            waiting,
            lacked_by_all,
            unavailable,
            large: BTreeMap::new(),
            complete: BTreeMap::new(),
        }
    }
}

impl<F: FileSystem> Fetches<F> {
    /// Describes the downloads in progress, for debugging.
    pub(in crate::engine) fn state(&self) -> String {
        let Self { buffered, in_flight, waiting, large, complete, .. } = self;
        let large: Vec<_> = large
            .values()
            .map(|one| {
                (
                    one.manifest.is_some(),
                    one.unchecked.len(),
                    one.unrequested.len(),
                    one.in_flight.len(),
                    one.wanted.len(),
                )
            })
            .collect();
        format!(
            "arrived {}, asked {in_flight:?}, waiting {waiting:?}, large {large:?}, complete {complete:?}",
            buffered.len()
        )
    }
}

fn single_chunk_manifest(bytes: &[u8]) -> Manifest {
    Manifest { chunks: vec![(id_of(bytes), bytes.len() as u32)] }
}
