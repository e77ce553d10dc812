//! The source's end of a connection: a destination whose calls go to the agent.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self as blocking, TrySendError};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::changes::Change;
use super::frames::{self, Outbox, Pace, Writer, closed};
use super::messages::{Call, Reply, Request, WINDOW};
use crate::backup::catalog::encoding::invalid;
use crate::backup::catalog::{Entry, Report, listing_id};
use crate::backup::destination::{Destination, Lane, Move, Refusal, Survey};
use crate::folder::Manifest;
use crate::merge::{ChunkId, DeviceId, ListingId, RelPath};
use crate::peer::rate::RateLimiter;

/// A lane sends its changes when they have this size.
const FRAME_BYTES: usize = 256 << 10;
/// The number of listings that may wait for the source.
const QUEUED_REPLIES: usize = 64;
/// From this round-trip time, a run has more lanes than the agent has cores, because `known_chunks` leaves a lane idle.
const HIGH_LATENCY: Duration = Duration::from_millis(10);
const LANES_AT_HIGH_LATENCY: usize = 8;

/// Returns the destination, for other threads, and the task that moves its messages.
pub(in crate::peer) fn connect(pace: Pace) -> (Remote, Pump) {
    let (outbox, writer) = frames::outbox(pace);
    let (to_caller, answers) = mpsc::channel(QUEUED_REPLIES);
    let remote = Remote {
        outbox,
        answers: Mutex::new(answers),
        // With a low rate, a large frame would keep the other lanes and the progress waiting.
        frame_bytes: FRAME_BYTES.min(RateLimiter::new(pace.rate).max_write_size()),
        id: Mutex::default(),
        open_lanes: AtomicUsize::new(0),
        round_trip: Mutex::default(),
        failure: Mutex::default(),
    };
    (remote, Pump { writer, to_caller })
}

enum Answer {
    Reply(Reply),
    /// The replies of each new lane.
    Lanes(Vec<blocking::Receiver<Reply>>),
}

/// When this is dropped, all calls of the [`Remote`] fail.
pub(in crate::peer) struct Pump {
    writer: Writer,
    to_caller: mpsc::Sender<Answer>,
}

impl Pump {
    /// Returns when the [`Remote`] is dropped, and all its messages are written. Sets `has_lanes` when files begin to travel.
    pub(in crate::peer) async fn run(
        self,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
        has_lanes: &AtomicBool,
    ) -> io::Result<()> {
        tokio::select! {
            written = self.writer.run(to) => written,
            Err(error) = route(from, self.to_caller, has_lanes) => Err(error),
        }
    }
}

/// Passes each reply to the caller or to its lane.
async fn route(
    from: &mut (impl AsyncRead + Unpin),
    to_caller: mpsc::Sender<Answer>,
    has_lanes: &AtomicBool,
) -> io::Result<std::convert::Infallible> {
    let mut lanes: Vec<blocking::SyncSender<Reply>> = Vec::new();
    loop {
        let reply = Reply::decode(&frames::receive(from).await?)?;
        let answer = match reply {
            Reply::Taken { lane } | Reply::Chunks { lane, .. } => {
                // A closed lane does not wait for its last acknowledgements.
                if lanes.get(lane).is_none_or(|lane| matches!(lane.try_send(reply), Err(TrySendError::Full(_)))) {
                    return Err(invalid("reply to a lane"));
                }
                continue;
            }
            Reply::Lanes(count) => {
                has_lanes.store(true, Ordering::Relaxed);
                let receivers;
                (lanes, receivers) = (0..count).map(|_| blocking::sync_channel(WINDOW + 1)).unzip();
                Answer::Lanes(receivers)
            }
            Reply::Ready(_)
            | Reply::Survey(_)
            | Reply::Top(_)
            | Reply::Listing(_)
            | Reply::Moved
            | Reply::Committed(_)
            | Reply::Finished(_) => Answer::Reply(reply),
        };
        let _ = to_caller.send(answer).await; // without a caller, the writer is about to end
    }
}

pub(in crate::peer) struct Remote {
    outbox: Outbox,
    /// Locked for the whole of a call.
    answers: Mutex<mpsc::Receiver<Answer>>,
    frame_bytes: usize,
    id: Mutex<Option<DeviceId>>,
    open_lanes: AtomicUsize,
    /// The shortest time that a call has taken.
    round_trip: Mutex<Option<Duration>>,
    /// The first error of the connection or of the agent's replies.
    failure: Mutex<Option<io::Error>>,
}

impl Remote {
    /// Waits until the agent has opened the backup, and passes this destination to `work`. The outer error is that of the connection.
    pub(in crate::peer) fn serve<T>(self, work: impl FnOnce(&dyn Destination) -> T) -> io::Result<T> {
        match self.answers.lock().blocking_recv().ok_or_else(closed)? {
            Answer::Reply(Reply::Ready(id)) => *self.id.lock() = id,
            _ => return Err(invalid("reply")),
        }
        let result = work(&self);
        self.failure.into_inner().map_or(Ok(result), Err)
    }

    /// Keeps `error`, and returns a copy.
    fn note(&self, error: io::Error) -> io::Error {
        let copy = io::Error::new(error.kind(), error.to_string());
        self.failure.lock().get_or_insert(error);
        copy
    }

    fn unexpected(&self) -> io::Error {
        self.note(invalid("reply"))
    }

    fn send(&self, request: &Request<'_>) -> io::Result<()> {
        self.outbox.send(|out| request.encode(out)).map_err(|error| self.note(error))
    }

    fn receive(&self, answers: &mut mpsc::Receiver<Answer>) -> io::Result<Answer> {
        answers.blocking_recv().ok_or_else(|| self.note(closed()))
    }

    fn ask(&self, request: &Request<'_>) -> io::Result<Answer> {
        let mut answers = self.answers.lock();
        let began = Instant::now();
        self.send(request)?;
        let answer = self.receive(&mut answers)?;
        let mut shortest = self.round_trip.lock();
        *shortest = Some(began.elapsed().min(shortest.unwrap_or(Duration::MAX)));
        Ok(answer)
    }

    fn call(&self, call: Call) -> io::Result<Reply> {
        match self.ask(&Request::Call(call))? {
            Answer::Reply(reply) => Ok(reply),
            Answer::Lanes(_) => Err(self.unexpected()),
        }
    }
}

impl Destination for Remote {
    fn id(&self) -> Option<DeviceId> {
        *self.id.lock()
    }

    fn survey(&self) -> io::Result<Survey> {
        let Reply::Survey(survey) = self.call(Call::Survey)? else { return Err(self.unexpected()) };
        Ok(survey)
    }

    fn top(&self) -> io::Result<Entry> {
        let Reply::Top(top) = self.call(Call::Top)? else { return Err(self.unexpected()) };
        Ok(top)
    }

    fn listings(&self, ids: &[ListingId], take: &mut dyn FnMut(Vec<Entry>) -> io::Result<()>) -> io::Result<()> {
        let mut answers = self.answers.lock();
        self.send(&Request::Call(Call::Listings(ids.to_vec())))?;
        let mut taken = Ok(());
        for id in ids {
            let Answer::Reply(Reply::Listing(entries)) = self.receive(&mut answers)? else {
                return Err(self.unexpected());
            };
            if listing_id(&entries) != *id {
                return Err(self.note(invalid("listing")));
            }
            // The remaining listings are read in any case, or the next call would get them.
            taken = taken.and_then(|()| take(entries));
        }
        taken
    }

    fn begin(&self, start: &Report) -> io::Result<()> {
        let Reply::Ready(id) = self.call(Call::Begin(Box::new(start.clone())))? else { return Err(self.unexpected()) };
        *self.id.lock() = id;
        Ok(())
    }

    fn move_directories(&self, moves: &[Move]) -> io::Result<()> {
        let Reply::Moved = self.call(Call::MoveDirectories(moves.to_vec()))? else { return Err(self.unexpected()) };
        Ok(())
    }

    fn lanes(&self) -> io::Result<Vec<Box<dyn Lane + '_>>> {
        if self.open_lanes.load(Ordering::Acquire) > 0 {
            return Err(io::Error::other("the previous lanes are still open"));
        }
        let at_least = if *self.round_trip.lock() >= Some(HIGH_LATENCY) { LANES_AT_HIGH_LATENCY } else { 1 };
        let Answer::Lanes(lanes) = self.ask(&Request::Lanes { at_least })? else { return Err(self.unexpected()) };
        self.open_lanes.store(lanes.len(), Ordering::Release);
        let open = |(number, replies)| {
            let lane = RemoteLane { remote: self, number, replies, buffer: Vec::new(), in_flight: 0, file: File::None };
            Box::new(lane) as _
        };
        Ok(lanes.into_iter().enumerate().map(open).collect())
    }

    fn commit(&self) -> io::Result<Vec<Refusal>> {
        let Reply::Committed(refusals) = self.call(Call::Commit)? else { return Err(self.unexpected()) };
        Ok(refusals)
    }

    fn finish(&self, report: &Report) -> io::Result<Vec<String>> {
        let Reply::Finished(warnings) = self.call(Call::Finish(Box::new(report.clone())))? else {
            return Err(self.unexpected());
        };
        Ok(warnings)
    }
}

struct RemoteLane<'a> {
    remote: &'a Remote,
    number: usize,
    replies: blocking::Receiver<Reply>,
    /// The encoded changes of the next frame.
    buffer: Vec<u8>,
    /// The number of frames without an acknowledgement.
    in_flight: usize,
    file: File,
}

/// The state of a lane's upload.
#[derive(Clone, Copy, PartialEq, Eq)]
enum File {
    None,
    Buffered,
    /// The agent has its start.
    Sent,
}

impl RemoteLane<'_> {
    fn add(&mut self, change: Change<'_, &RelPath, &Entry>) -> io::Result<()> {
        if self.remote.outbox.is_closed() {
            return Err(self.remote.note(closed()));
        }
        change.encode(&mut self.buffer);
        if self.buffer.len() >= self.remote.frame_bytes { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        while self.in_flight >= WINDOW {
            if self.receive()?.is_some() {
                return Err(self.remote.unexpected());
            }
        }
        self.remote.send(&Request::Changes { lane: self.number, changes: &self.buffer })?;
        self.buffer.clear();
        self.in_flight += 1;
        if self.file == File::Buffered {
            self.file = File::Sent;
        }
        Ok(())
    }

    /// Waits for an acknowledgement, or for the chunks that it then returns.
    fn receive(&mut self) -> io::Result<Option<Vec<ChunkId>>> {
        match self.replies.recv().map_err(|_| self.remote.note(closed()))? {
            Reply::Taken { .. } if self.in_flight > 0 => {
                self.in_flight -= 1;
                Ok(None)
            }
            Reply::Chunks { chunks, .. } => Ok(Some(chunks)),
            _ => Err(self.remote.unexpected()),
        }
    }

    fn end_upload(&mut self, change: Change<'_, &RelPath, &Entry>) -> io::Result<()> {
        let file = std::mem::replace(&mut self.file, File::None);
        if file == File::None {
            return Ok(());
        }
        self.add(change)?;
        // The agent may need the end of this file before it ends a batch, and this lane may get no further work.
        if file == File::Sent { self.flush() } else { Ok(()) }
    }
}

impl Lane for RemoteLane<'_> {
    fn put(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()> {
        self.add(Change::Put { path, entry })
    }

    fn adopt(&mut self, path: &RelPath, entry: &Entry, from: &RelPath) -> io::Result<()> {
        self.add(Change::Adopt { path, entry, from })
    }

    fn delete(&mut self, path: &RelPath) -> io::Result<()> {
        self.add(Change::Delete { path })
    }

    fn known_chunks(&mut self, path: &RelPath, size: u64) -> io::Result<Vec<ChunkId>> {
        self.add(Change::KnownChunks { path, size })?;
        self.flush()?;
        loop {
            if let Some(chunks) = self.receive()? {
                return Ok(chunks);
            }
        }
    }

    fn begin_file(&mut self, path: &RelPath, size: u64) -> io::Result<()> {
        // A small file that crosses two frames would cause a further, tiny one.
        if size.saturating_add(self.buffer.len() as u64) >= self.remote.frame_bytes as u64 {
            self.flush()?;
        }
        self.file = File::Buffered;
        self.add(Change::BeginFile { path, size })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        bytes.chunks(self.remote.frame_bytes).try_for_each(|piece| self.add(Change::Write(piece)))
    }

    fn zeros(&mut self, count: u64) -> io::Result<()> {
        self.add(Change::Zeros(count))
    }

    fn reuse(&mut self, chunk: ChunkId) -> io::Result<()> {
        self.add(Change::Reuse(chunk))
    }

    fn end_file(&mut self, entry: &Entry, _: &Manifest) -> io::Result<()> {
        self.end_upload(Change::EndFile(entry))
    }

    fn abandon_file(&mut self) -> io::Result<()> {
        self.end_upload(Change::AbandonFile)
    }

    fn close(mut self: Box<Self>) -> io::Result<()> {
        self.flush()
    }
}

impl Drop for RemoteLane<'_> {
    fn drop(&mut self) {
        // After an error, the next call fails too.
        let _ = self.flush().and_then(|()| self.remote.send(&Request::Close { lane: self.number }));
        self.remote.open_lanes.fetch_sub(1, Ordering::Release);
    }
}
