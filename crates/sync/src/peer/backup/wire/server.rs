//! The agent's end of a connection. One thread answers the calls, and each lane has its own.

use std::convert::Infallible;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Builder, Scope, ScopedJoinHandle};

use netbelt_base::threads;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::changes::{Change, Decoder};
use super::frames::{self, Outbox, Pace};
use super::messages::{Call, MAX_LANES, Reply, Request, WINDOW};
use crate::backup::catalog::encoding::{Input, invalid};
use crate::backup::destination::{Destination, Lane, Survey};
use crate::folder::Manifest;

#[derive(Debug)]
pub(in crate::peer) enum Fault {
    /// The source has sent something invalid.
    Source(io::Error),
    Backup(io::Error),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Backup(error)
    }
}

/// The work of the thread that answers the calls.
enum Job {
    Call(Call),
    /// Has the frames for as many lanes as there can be.
    OpenLanes {
        frames: Vec<Receiver<Vec<u8>>>,
        at_least: usize,
    },
    /// The lane with this number gets no further frame.
    AwaitLane(usize),
}

/// Serves the destination that `open` returns, until the source disappears or `stop` is cancelled. Then commits the complete files of an
/// unfinished run. After a fault, or before a run has begun, it does not wait for its threads: the process must exit.
pub(in crate::peer) async fn serve<D: Destination>(
    open: impl FnOnce() -> io::Result<D> + Send + 'static,
    pace: Pace,
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    stop: &CancellationToken,
) -> Result<(), Fault> {
    let (outbox, writer) = frames::outbox(pace);
    let (to_thread, jobs) = sync_channel(MAX_LANES + 1);
    // The channel closes when all threads have ended.
    let (to_task, mut faults) = mpsc::unbounded_channel();
    let back = Back { outbox: outbox.clone(), faults: to_task };
    threads::spawn("backup", move || back.report(|| answer(&open()?, &jobs, &back)))?;
    let mut has_begun = false;
    tokio::select! {
        // A thread that has failed no longer takes frames, which is not the fault of the source.
        biased;
        Some(fault) = faults.recv() => return Err(fault),
        Err(error) = route(from, to_thread, &mut has_begun) => {
            if error.kind() == io::ErrorKind::InvalidData {
                return Err(faults.try_recv().unwrap_or(Fault::Source(error)));
            }
        }
        _ = writer.run(to) => {}
        () = stop.cancelled() => {}
    }
    if has_begun { faults.recv().await.map_or(Ok(()), Err) } else { Ok(()) }
}

/// Passes each request to its thread. It never waits for one, so it notices a dead link at any time.
async fn route(
    from: &mut (impl AsyncRead + Unpin),
    jobs: SyncSender<Job>,
    has_begun: &mut bool,
) -> io::Result<Infallible> {
    let mut lanes: Vec<Option<SyncSender<Vec<u8>>>> = Vec::new();
    loop {
        let message = frames::receive(from).await?;
        let job = match Request::decode(&message)? {
            Request::Call(call) => {
                *has_begun |= matches!(call, Call::Begin(_));
                Job::Call(call)
            }
            Request::Lanes { at_least } => {
                let (senders, receivers): (Vec<_>, _) = (0..MAX_LANES).map(|_| sync_channel(WINDOW)).unzip();
                lanes = senders.into_iter().map(Some).collect();
                Job::OpenLanes { frames: receivers, at_least: at_least.min(MAX_LANES) }
            }
            Request::Changes { lane, changes } => {
                let lane = lanes.get(lane).and_then(Option::as_ref).ok_or_else(|| invalid("lane"))?;
                lane.try_send(changes.to_vec()).map_err(|_| invalid("frame for a lane"))?;
                continue;
            }
            Request::Close { lane } => {
                lanes.get_mut(lane).and_then(Option::take).ok_or_else(|| invalid("lane"))?;
                Job::AwaitLane(lane)
            }
        };
        jobs.try_send(job).map_err(|_| invalid("number of requests"))?;
    }
}

/// The way back from a thread.
struct Back {
    outbox: Outbox,
    faults: mpsc::UnboundedSender<Fault>,
}

impl Back {
    /// Without a connection, the threads go on, and save what has arrived.
    fn reply(&self, reply: &Reply) -> io::Result<()> {
        match self.outbox.send(|out| reply.encode(out)) {
            Err(_) if self.outbox.is_closed() => Ok(()),
            sent => sent,
        }
    }

    /// Ends the connection if `work` fails or panics, because the source would wait for it for ever. Returns true if it has succeeded.
    fn report(&self, work: impl FnOnce() -> Result<(), Fault>) -> bool {
        let result = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(failed_thread().into()));
        result.map_err(|fault| self.faults.send(fault)).is_ok()
    }
}

fn failed_thread() -> io::Error {
    io::Error::other("a thread has failed")
}

fn answer(destination: &dyn Destination, jobs: &Receiver<Job>, back: &Back) -> Result<(), Fault> {
    back.reply(&Reply::Ready(destination.id()))?;
    std::thread::scope(|scope| {
        // The survey runs while the source walks. Without a thread, it runs when it is asked for.
        let first_survey = Builder::new().name("survey".to_owned()).spawn_scoped(scope, || destination.survey()).ok();
        let mut session = Session { destination, back, scope, first_survey, lanes: Vec::new(), is_running: false };
        // The scope waits for the lanes, and they end only after the fault is reported.
        back.report(|| session.run(jobs));
    });
    Ok(())
}

struct Session<'scope, 'env> {
    destination: &'env dyn Destination,
    back: &'env Back,
    scope: &'scope Scope<'scope, 'env>,
    first_survey: Option<ScopedJoinHandle<'scope, io::Result<Survey>>>,
    /// The threads of the lanes that are not drained yet, by their numbers.
    lanes: Vec<Option<ScopedJoinHandle<'scope, bool>>>,
    /// True between `begin` and `finish`.
    is_running: bool,
}

impl Session<'_, '_> {
    fn run(&mut self, jobs: &Receiver<Job>) -> Result<(), Fault> {
        for job in jobs {
            match job {
                Job::Call(call) => self.call(call)?,
                Job::OpenLanes { frames, at_least } => self.open_lanes(frames, at_least)?,
                Job::AwaitLane(number) => self.await_lane(number)?,
            }
        }
        for number in 0..self.lanes.len() {
            self.await_lane(number)?;
        }
        if self.is_running {
            self.destination.commit()?;
        }
        Ok(())
    }

    fn call(&mut self, call: Call) -> Result<(), Fault> {
        let Self { destination, back, .. } = *self;
        let reply = match call {
            Call::Survey => Reply::Survey(self.await_first_survey().unwrap_or_else(|| destination.survey())?),
            Call::Top => Reply::Top(destination.top()?),
            Call::Listings(ids) => {
                return Ok(destination.listings(&ids, &mut |entries| back.reply(&Reply::Listing(entries)))?);
            }
            Call::Begin(start) => {
                self.await_first_survey().transpose()?;
                destination.begin(&start)?;
                self.is_running = true;
                Reply::Ready(destination.id())
            }
            Call::MoveDirectories(moves) => {
                destination.move_directories(&moves)?;
                Reply::Moved
            }
            Call::Commit => Reply::Committed(destination.commit()?),
            Call::Finish(report) => {
                let warnings = destination.finish(&report)?;
                self.is_running = false;
                Reply::Finished(warnings)
            }
        };
        Ok(back.reply(&reply)?)
    }

    fn await_first_survey(&mut self) -> Option<io::Result<Survey>> {
        Some(self.first_survey.take()?.join().unwrap_or_else(|_| Err(failed_thread())))
    }

    fn open_lanes(&mut self, frames: Vec<Receiver<Vec<u8>>>, at_least: usize) -> Result<(), Fault> {
        if self.lanes.iter().any(Option::is_some) {
            return Err(Fault::Source(invalid("request for lanes")));
        }
        self.lanes.clear();
        let mut lanes = self.destination.lanes()?;
        for _ in 1..at_least.div_ceil(lanes.len().max(1)) {
            lanes.append(&mut self.destination.lanes()?);
        }
        let back = self.back;
        for (number, (lane, frames)) in lanes.into_iter().zip(frames).enumerate() {
            let work = move || back.report(|| apply(lane, number, &frames, back));
            match Builder::new().name("lane".to_owned()).spawn_scoped(self.scope, work) {
                Ok(thread) => self.lanes.push(Some(thread)),
                Err(error) if number == 0 => return Err(threads::explain(error).into()),
                Err(_) => break,
            }
        }
        Ok(back.reply(&Reply::Lanes(self.lanes.len()))?)
    }

    fn await_lane(&mut self, number: usize) -> io::Result<()> {
        let Some(thread) = self.lanes.get_mut(number).and_then(Option::take) else { return Ok(()) };
        if matches!(thread.join(), Ok(true)) { Ok(()) } else { Err(failed_thread()) }
    }
}

/// Applies the changes in `frames`, until the source closes the lane or disappears.
fn apply(mut lane: Box<dyn Lane + '_>, number: usize, frames: &Receiver<Vec<u8>>, back: &Back) -> Result<(), Fault> {
    let mut decoder = Decoder::default();
    for frame in frames {
        let mut input = Input(&frame);
        while !input.is_empty() {
            match decoder.next(&mut input).map_err(Fault::Source)? {
                Change::Put { path, entry } => lane.put(&path, &entry),
                Change::Adopt { path, entry, from } => lane.adopt(&path, &entry, &from),
                Change::Delete { path } => lane.delete(&path),
                Change::KnownChunks { path, size } => {
                    back.reply(&Reply::Chunks { lane: number, chunks: lane.known_chunks(&path, size)? })
                }
                Change::BeginFile { path, size } => lane.begin_file(&path, size),
                Change::Write(bytes) => lane.write(bytes),
                Change::Zeros(count) => lane.zeros(count),
                Change::Reuse(chunk) => lane.reuse(chunk),
                Change::EndFile(entry) => lane.end_file(&entry, &Manifest::default()),
                Change::AbandonFile => lane.abandon_file(),
            }?;
        }
        back.reply(&Reply::Taken { lane: number })?;
    }
    Ok(lane.close()?)
}
