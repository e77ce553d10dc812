//! The watchers of one stream, and its one ordered queue of responses.
//!
//! A stream is served in laps. A lap takes each watcher that has changes up to one version, its limit. Progress is reported only at the end
//! of a lap, so it neither overtakes an event nor lags behind one, and continuous writes cannot delay it for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use netbelt_protocols::kv::Store;
use netbelt_protocols::kv::request::Denial;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::roles::Access;
use netbelt_wire::mutant;
use tokio::sync::Notify;

use super::page::Page;
use super::watcher::{Lap, Position, RESPONSE_WORK, Watcher, response};
use crate::http::access::logins::Pass;
use crate::http::grpc::status::Status;
use crate::raft::etcd::convert::revision;
use crate::raft::etcd::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::raft::watch;
use crate::raft::watch::{Allowance, Hub, Registry, Served, Turn};

/// The id in a response that concerns no single watcher.
const NO_WATCHER: i64 = -1;

#[derive(Debug, Default)]
pub(super) struct Stream {
    id: u64,
    watchers: BTreeMap<i64, Watcher>,
    /// [`Watcher::after`] and the id of each watcher.
    starts: BTreeSet<(u64, i64)>,
    next_id: i64,
    /// The watchers that have not reached the limit of the current lap.
    due: BTreeSet<i64>,
    limit: u64,
    /// The watchers of the next lap. A watcher that is in neither lap is idle in its group.
    later: BTreeSet<i64>,
    /// The watchers in `due` have all changes up to this version, and likewise those in `later`.
    due_position: u64,
    later_position: u64,
    /// The lowest version that can answer the client's request for progress.
    requested_progress: Option<u64>,
    /// Whether the next lap ends with a notification for each quiet watcher that has asked for them.
    is_notification_due: bool,
    outbox: Page,
    /// True from taking a page until it is sent.
    is_sending: bool,
    /// Signals that the outbox has responses.
    bell: Arc<Notify>,
    pass: Pass,
}

impl Hub<Stream> {
    /// Handles a request of the stream `id`. `now` is the current version of the store, which can be ahead of the `published` one.
    /// The stream must [accept requests](Self::accepts_requests).
    pub(super) fn request(&mut self, id: u64, request: &WatchRequest, now: u64, published: u64) {
        self.skip_unwatched(published);
        self.update(id, |stream, registry| {
            if let Some(create) = &request.create_request {
                stream.create(create, now, registry);
            } else if let Some(cancel) = &request.cancel_request {
                stream.cancel(cancel.watch_id, now, registry);
            } else if request.progress_request.is_some() {
                stream.request_progress(now);
            }
        });
    }

    pub(super) fn notify_progress(&mut self, id: u64) {
        self.update(id, |stream, _| stream.is_notification_due = true);
    }

    /// Returns the responses to send. The stream gets no further events until [`Self::sent`] is called.
    pub(super) fn take(&mut self, id: u64) -> Page {
        self.update(id, |stream, _| {
            stream.is_sending = !stream.outbox.is_empty();
            mem::take(&mut stream.outbox)
        })
    }

    /// Returns false within a revision, which no other response may interrupt.
    pub(super) fn accepts_requests(&self, id: u64) -> bool {
        self.stream(id).is_some_and(|stream| !stream.is_within_revision())
    }

    /// Returns the last responses of a stream. Each idle watcher that has asked for progress gets its position, and resumes from there.
    pub(super) fn take_farewell(&mut self, id: u64) -> Vec<WatchResponse> {
        self.update(id, |stream, &mut Registry { scanned, .. }| {
            if stream.is_sending || stream.is_within_revision() {
                return Vec::new();
            }
            let is_idle = |id: &i64| !stream.due.contains(id) && !stream.later.contains(id);
            // Some clients resume at the revision of such a response, not after it, and would repeat an event of that revision.
            let is_behind = |watcher: &Watcher| watcher.after < scanned && watcher.position() < scanned;
            let idle = stream
                .watchers
                .iter()
                .filter(|(id, watcher)| watcher.wants_progress && is_idle(id) && is_behind(watcher));
            mem::take(&mut stream.outbox.responses)
                .into_iter()
                .chain(idle.map(|(id, _)| response(*id, scanned)))
                .collect()
        })
    }

    pub(super) fn sent(&mut self, id: u64) {
        self.update(id, |stream, _| stream.is_sending = false);
        // Otherwise a page has arrived while responses without events were sent.
        if self.stream(id).is_some_and(|stream| stream.outbox.is_empty()) {
            self.release(id);
        }
    }

    /// Returns true if the stream has neither watchers nor responses.
    pub(super) fn is_drained(&self, id: u64) -> bool {
        self.stream(id).is_none_or(|stream| stream.watchers.is_empty() && stream.outbox.is_empty())
    }
}

impl watch::Stream for Stream {
    type Shared = ();

    fn wake(&mut self, id: i64, version: u64) {
        self.watchers.get_mut(&id).expect("the index has only existing watchers").skip_to(version);
        self.postpone(id, version - 1);
    }

    fn has_work(&self, scanned: u64) -> bool {
        !(self.due.is_empty() && self.later.is_empty())
            || self.is_notification_due
            || self.requested_progress.is_some_and(|version| version <= scanned)
    }

    fn awaited_version(&self) -> Option<u64> {
        self.requested_progress
    }

    fn needed_version(&self) -> Option<u64> {
        let laps = [(&self.due, self.due_position), (&self.later, self.later_position)];
        laps.into_iter().filter(|(lap, _)| !lap.is_empty()).map(|(_, position)| position).min()
    }

    fn serve(&mut self, turn: &mut Turn<'_, ()>) -> Served {
        self.continue_lap(turn.store, turn.registry, &mut turn.allowance);
        if self.outbox.is_empty() {
            return Served::Free;
        }
        let held = turn.allowance.used_bytes + self.outbox.responses.len() * size_of::<WatchResponse>();
        self.bell.notify_one();
        // Each stream may need a system call, and each byte is copied.
        turn.allowance.charge(4 * RESPONSE_WORK + held / 256);
        Served::Holds(held)
    }

    fn clear(&mut self, registry: &mut Registry) {
        while let Some((&id, _)) = self.watchers.first_key_value() {
            self.remove(id, registry);
        }
    }
}

impl Stream {
    pub(super) fn new(id: u64, bell: Arc<Notify>, pass: Pass) -> Self {
        Self { id, bell, pass, ..Self::default() }
    }

    fn is_within_revision(&self) -> bool {
        self.outbox.piece.is_some()
            || self.outbox.is_broken
            || self.due.first().is_some_and(|id| self.watchers[id].is_within_revision())
    }

    /// Adds a watcher that has all changes up to `position` to the next lap.
    fn postpone(&mut self, id: i64, position: u64) {
        self.later_position = if self.later.is_empty() { position } else { self.later_position.min(position) };
        self.later.insert(id);
    }

    /// `now` is the current version of the store.
    fn create(&mut self, request: &WatchCreateRequest, now: u64, registry: &mut Registry) {
        let answer = match self.admit(request, now, registry) {
            Ok(id) => response(id, now),
            Err(why) => WatchResponse { canceled: true, cancel_reason: why, ..response(NO_WATCHER, now) },
        };
        self.outbox.responses.push(WatchResponse { created: true, ..answer });
    }

    fn admit(&mut self, request: &WatchCreateRequest, now: u64, registry: &mut Registry) -> Result<i64, String> {
        if request.start_revision < 0 {
            return Err("etcdserver: mvcc: required revision has been compacted".to_owned());
        }
        let watcher = Watcher::new(request, now).ok_or("mvcc: watcher range is empty")?;
        self.pass.permits(Need::Keys(Access::Read, &watcher.span)).map_err(cancel_reason)?;
        if request.watch_id != 0 && self.watchers.contains_key(&request.watch_id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        registry.room = registry.room.checked_sub(watcher.memory()).ok_or("this node has too many watchers")?;
        let mut id = request.watch_id;
        if id == 0 {
            id = (self.next_id..).find(|id| !self.watchers.contains_key(id)).expect("the range has no end");
            self.next_id = id + 1;
        }
        registry.join(&watcher.span);
        self.requested_progress = self.requested_progress.map(|version| version.max(watcher.after));
        self.starts.insert((watcher.after, id));
        self.postpone(id, watcher.after);
        self.watchers.insert(id, watcher);
        // The current lap lacks the new watcher, so it starts again.
        for id in mem::take(&mut self.due) {
            self.postpone(id, self.due_position);
        }
        Ok(id)
    }

    fn cancel(&mut self, id: i64, now: u64, registry: &mut Registry) {
        if self.remove(id, registry) {
            self.outbox.responses.push(WatchResponse { canceled: true, ..response(id, now) });
        }
    }

    fn remove(&mut self, id: i64, registry: &mut Registry) -> bool {
        let Some(watcher) = self.watchers.remove(&id) else { return false };
        registry.index.leave(&watcher.span, (self.id, id));
        registry.room += watcher.memory();
        self.starts.remove(&(watcher.after, id));
        self.due.remove(&id);
        self.later.remove(&id);
        self.requested_progress = if !self.watchers.is_empty() { self.requested_progress } else { None };
        true
    }

    /// As in etcd, a stream without watchers gets no answer. A client resumes all its watchers after the reported revision, so the answer
    /// also waits for watchers that start in the future.
    fn request_progress(&mut self, now: u64) {
        self.requested_progress = self.starts.last().map(|(after, _)| now.max(*after));
    }

    /// Continues the current lap, or starts the next one.
    fn continue_lap(&mut self, store: &Store, registry: &mut Registry, allowance: &mut Allowance) {
        if self.due.is_empty() {
            self.due = mem::take(&mut self.later);
            self.limit = registry.scanned;
            self.due_position = self.later_position;
        }
        let lap = Lap { store, scanned: registry.scanned, limit: self.limit };
        while let Some(&id) = self.due.first() {
            if allowance.is_spent() {
                return;
            }
            let watcher = self.watchers.get_mut(&id).expect("a lap has only existing watchers");
            // A revision that has begun is older than the revocation, and no other response may interrupt it.
            if let Err(denial) = self.pass.permits(Need::Keys(Access::Read, &watcher.span))
                && !watcher.is_within_revision()
                && !mutant!("users_watch_outlives_revocation")
            {
                self.remove(id, registry);
                let cancel_reason = cancel_reason(denial);
                self.outbox.responses.push(WatchResponse { canceled: true, cancel_reason, ..response(id, self.limit) });
                allowance.charge(RESPONSE_WORK);
                continue;
            }
            let group = registry.index.group(&watcher.span);
            let outcome = watcher.advance(id, lap, group, allowance, &mut self.outbox);
            let position = watcher.position();
            match outcome {
                Position::Behind if mutant!("watch_progress_overtakes_events") => break,
                Position::Behind => return,
                Position::AtLimit => self.postpone(id, position),
                Position::Idle => _ = group.idle.insert((self.id, id)),
                Position::Compacted(oldest) => {
                    self.remove(id, registry);
                    let compact_revision = revision(oldest);
                    let empty = response(id, self.limit);
                    self.outbox.responses.push(WatchResponse { canceled: true, compact_revision, ..empty });
                }
            }
            self.due.remove(&id);
        }
        self.report_progress(allowance);
    }

    fn report_progress(&mut self, allowance: &mut Allowance) {
        if mem::take(&mut self.is_notification_due) {
            allowance.charge(self.watchers.len());
            for (id, watcher) in self.watchers.iter_mut().filter(|(_, watcher)| watcher.wants_progress) {
                let has_started = watcher.after <= self.limit || mutant!("watch_of_future_gets_progress");
                if mem::replace(&mut watcher.is_quiet, true) && has_started {
                    allowance.charge(RESPONSE_WORK);
                    self.outbox.responses.push(response(*id, self.limit));
                }
            }
        }
        if self.requested_progress.take_if(|version| *version <= self.limit).is_some() {
            self.outbox.responses.push(response(NO_WATCHER, self.limit));
        }
    }
}

/// Has the form of an error in Go, which etcd's client compares with its own.
fn cancel_reason(denial: Denial) -> String {
    let Status { code, message, .. } = denial.into();
    format!("rpc error: code = {code:?} desc = {message}")
}
