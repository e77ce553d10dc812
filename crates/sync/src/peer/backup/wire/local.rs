//! Gives a destination in the source's process what a connection would: `--rate`, a way to stop, and errors that are told apart.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netbelt_os::lock::{Condvar, Mutex};

use crate::backup::catalog::{Entry, Report};
use crate::backup::destination::{Destination, Lane, Move, Refusal, Survey};
use crate::folder::Manifest;
use crate::merge::{ChunkId, DeviceId, ListingId, RelPath};
use crate::peer::rate::RateLimiter;

/// What a change counts towards `--rate`, apart from its path and its data.
const CHANGE_BYTES: usize = 80;

/// Lets another thread stop a [`Local`].
#[derive(Default)]
pub(in crate::peer) struct Control {
    is_stopped: AtomicBool,
    /// True from `begin` until the run is finished, or [`Local::end`] has saved what has arrived.
    is_running: Mutex<bool>,
    changed: Condvar,
}

impl Control {
    /// Makes all further calls fail. Waits up to `limit` until the files that have arrived are saved.
    pub(in crate::peer) fn stop(&self, limit: Duration) {
        let is_running = self.is_running.lock();
        self.is_stopped.store(true, Ordering::Relaxed);
        self.changed.notify_all();
        drop(self.changed.wait_timeout_while(is_running, limit, |is_running| *is_running));
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    fn set_running(&self, is_running: bool) {
        *self.is_running.lock() = is_running;
        self.changed.notify_all();
    }

    /// Returns early after a stop.
    fn pause(&self, time: Duration) {
        if !time.is_zero() {
            drop(self.changed.wait_timeout_while(self.is_running.lock(), time, |_| !self.is_stopped()));
        }
    }
}

/// Checks and paces the calls of a destination and of its lanes.
struct Gate<'a> {
    control: &'a Control,
    rate: RateLimiter,
    /// The first error of the destination.
    failure: Mutex<Option<io::Error>>,
}

impl Gate<'_> {
    fn call<T>(&self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if self.control.is_stopped() {
            return Err(io::Error::other("the run was stopped"));
        }
        call().map_err(|error| self.note(error))
    }

    /// Like [`Self::call`], once the rate allows `bytes`.
    fn send(&self, bytes: usize, call: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.control.pause(self.rate.delay(bytes));
        self.call(call)
    }

    /// Keeps `error`, and returns a copy.
    fn note(&self, error: io::Error) -> io::Error {
        let copy = io::Error::new(error.kind(), error.to_string());
        self.failure.lock().get_or_insert(error);
        copy
    }
}

pub(in crate::peer) struct Local<'a, D> {
    backup: D,
    gate: Gate<'a>,
}

impl<'a, D: Destination> Local<'a, D> {
    pub(in crate::peer) const fn new(backup: D, rate: Option<usize>, control: &'a Control) -> Self {
        Self { backup, gate: Gate { control, rate: RateLimiter::new(rate), failure: Mutex::new(None) } }
    }

    /// Commits the complete files of an unfinished run, so that the next one resumes. Returns the first error of the backup.
    pub(in crate::peer) fn end(self) -> io::Result<()> {
        let Self { backup, gate: Gate { control, failure, .. } } = self;
        let is_running = *control.is_running.lock();
        let result = match failure.into_inner() {
            Some(error) => Err(error),
            None if is_running => backup.commit().map(drop),
            None => Ok(()),
        };
        drop(backup);
        control.set_running(false);
        result
    }
}

impl<D: Destination> Destination for Local<'_, D> {
    fn id(&self) -> Option<DeviceId> {
        self.backup.id()
    }

    fn survey(&self) -> io::Result<Survey> {
        self.gate.call(|| self.backup.survey())
    }

    fn top(&self) -> io::Result<Entry> {
        self.gate.call(|| self.backup.top())
    }

    fn listings(&self, ids: &[ListingId], take: &mut dyn FnMut(Vec<Entry>) -> io::Result<()>) -> io::Result<()> {
        // An error of `take` is one of the source.
        let mut taken = Ok(());
        self.gate.call(|| {
            let listed = self.backup.listings(ids, &mut |entries| {
                taken = take(entries);
                if taken.is_ok() { Ok(()) } else { Err(io::ErrorKind::Other.into()) }
            });
            if taken.is_ok() { listed } else { Ok(()) }
        })?;
        taken
    }

    fn begin(&self, start: &Report) -> io::Result<()> {
        self.gate.call(|| self.backup.begin(start))?;
        self.gate.control.set_running(true);
        Ok(())
    }

    fn move_directories(&self, moves: &[Move]) -> io::Result<()> {
        self.gate.call(|| self.backup.move_directories(moves))
    }

    fn lanes(&self) -> io::Result<Vec<Box<dyn Lane + '_>>> {
        let lanes = self.gate.call(|| self.backup.lanes())?;
        Ok(lanes.into_iter().map(|lane| Box::new(LocalLane { lane: Some(lane), gate: &self.gate }) as _).collect())
    }

    fn commit(&self) -> io::Result<Vec<Refusal>> {
        self.gate.call(|| self.backup.commit())
    }

    fn finish(&self, report: &Report) -> io::Result<Vec<String>> {
        let warnings = self.gate.call(|| self.backup.finish(report))?;
        self.gate.control.set_running(false);
        Ok(warnings)
    }
}

struct LocalLane<'a> {
    /// `None` once it is closed.
    lane: Option<Box<dyn Lane + 'a>>,
    gate: &'a Gate<'a>,
}

impl LocalLane<'_> {
    fn send(&mut self, bytes: usize, call: impl FnOnce(&mut dyn Lane) -> io::Result<()>) -> io::Result<()> {
        self.gate.send(bytes, || call(self.lane.as_deref_mut().expect("the lane is open")))
    }

    /// Also works after a stop.
    fn pass_on(&mut self) -> io::Result<()> {
        self.lane.take().map_or(Ok(()), Lane::close).map_err(|error| self.gate.note(error))
    }
}

fn size_of_change(path: &RelPath) -> usize {
    CHANGE_BYTES + path.as_bytes().len()
}

impl Lane for LocalLane<'_> {
    fn put(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()> {
        self.send(size_of_change(path), |lane| lane.put(path, entry))
    }

    fn adopt(&mut self, path: &RelPath, entry: &Entry, from: &RelPath) -> io::Result<()> {
        self.send(size_of_change(path), |lane| lane.adopt(path, entry, from))
    }

    fn delete(&mut self, path: &RelPath) -> io::Result<()> {
        self.send(size_of_change(path), |lane| lane.delete(path))
    }

    fn known_chunks(&mut self, path: &RelPath, size: u64) -> io::Result<Vec<ChunkId>> {
        self.gate.call(|| self.lane.as_mut().expect("the lane is open").known_chunks(path, size))
    }

    fn begin_file(&mut self, path: &RelPath, size: u64) -> io::Result<()> {
        self.send(size_of_change(path), |lane| lane.begin_file(path, size))
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        for piece in bytes.chunks(self.gate.rate.max_write_size()) {
            self.send(piece.len(), |lane| lane.write(piece))?;
        }
        Ok(())
    }

    fn zeros(&mut self, count: u64) -> io::Result<()> {
        self.send(0, |lane| lane.zeros(count))
    }

    fn reuse(&mut self, chunk: ChunkId) -> io::Result<()> {
        self.send(0, |lane| lane.reuse(chunk))
    }

    fn end_file(&mut self, entry: &Entry, manifest: &Manifest) -> io::Result<()> {
        self.gate.call(|| self.lane.as_mut().expect("the lane is open").end_file(entry, manifest))
    }

    fn abandon_file(&mut self) -> io::Result<()> {
        self.send(0, |lane| lane.abandon_file())
    }

    fn close(mut self: Box<Self>) -> io::Result<()> {
        self.pass_on()
    }
}

impl Drop for LocalLane<'_> {
    fn drop(&mut self) {
        let _ = self.pass_on(); // the gate has the error
    }
}
