//! Moves the data of one direction from a socket to a socket, and injects the faults. A relay has two pumps. An echo with faults has one,
//! from the client to the client.

use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use netbelt_os::splice::{self, Lost, Passed};
use netbelt_wire::defaults::{ECHO_READ, MAX_HELD};
use rustix::io::ioctl_fionread;
use tokio::io::{AsyncRead, AsyncReadExt, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::watch;
use tokio::time::Instant;

use super::capture::Capture;
use super::connection::{ConnectionError, Done, SCRATCH, Share, try_write};
use super::delivery;
use super::faulty::{Cutoff, Delay, Filter, Pace};
use super::registry::Watched;

/// Limits of one read. Connections read less as their buffers fill, but never so little that they stall.
const MIN_READ: usize = 4 << 10;
const MAX_READ: usize = 512 << 10;
/// Reads shrink to `MIN_READ` as the data that waits for slow receivers approaches this total.
const MAX_UNSENT: usize = 32 << 20;

/// What a pump does to the data. The default passes it unchanged.
#[derive(Default)]
pub(super) struct Stages<'a> {
    pub(super) pace: Option<Pace>,
    pub(super) capture: Option<&'a Capture>,
    pub(super) filter: Option<Filter>,
    pub(super) delay: Delay,
    pub(super) cutoff: Option<Cutoff>,
    /// Whether the faults are on. Without a switch, they always are.
    pub(super) switch: Option<watch::Receiver<bool>>,
}

/// The sockets of a pump. The traffic of the client is counted.
#[derive(Clone, Copy)]
pub(super) enum Direction<'a> {
    ClientToClient,
    ClientToTarget(&'a TcpStream),
    TargetToClient,
}

pub(super) enum PumpError {
    /// The source failed. Its earlier data has been passed on, if the destination is another socket.
    Read(io::Error),
    Write(io::Error),
    /// A stage ended the connection.
    Stage(ConnectionError),
}

impl From<PumpError> for ConnectionError {
    fn from(error: PumpError) -> Self {
        match error {
            PumpError::Read(error) | PumpError::Write(error) => Self::Io(error),
            PumpError::Stage(error) => error,
        }
    }
}

pub(super) struct Pump<'a> {
    input: &'a mut OwnedReadHalf,
    direction: Direction<'a>,
    client: &'a Watched,
    stages: Stages<'a>,
    /// Data that waits for its delay or for the destination, oldest first.
    queue: VecDeque<Chunk>,
    queued_bytes: usize,
    share: Share<'a>,
    is_bulk: bool,
    is_faulty: bool,
    /// The cutoff that is in force, with the number of bytes that may still pass.
    cutoff: Option<Cutoff>,
    /// Number of frames that have passed.
    pub(super) frames: u64,
}

struct Chunk {
    received_at: Instant,
    delay: Duration,
    bytes: Bytes,
    frames: u64,
    /// The memory that the chunk uses. It includes this struct, which is significant for small messages.
    size: usize,
}

/// What the oldest chunk waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    Delay(Duration),
    Destination,
    Stall,
    Reset,
}

/// The result of a read.
enum Input {
    /// Data for the stages. It is empty at the end of the stream.
    Data(Bytes),
    /// Data that needed no stage, and went to the destination directly.
    Passed(Passed),
}

impl<'a> Pump<'a> {
    pub(super) const fn new(
        input: &'a mut OwnedReadHalf,
        direction: Direction<'a>,
        client: &'a Watched,
        stages: Stages<'a>,
        share: Share<'a>,
    ) -> Self {
        let queue = VecDeque::new();
        Self {
            input,
            direction,
            client,
            cutoff: stages.cutoff,
            stages,
            queue,
            queued_bytes: 0,
            share,
            is_bulk: false,
            is_faulty: true,
            frames: 0,
        }
    }

    /// Runs until the source ends, and then sends the queue. After `stop`, only the data that has already arrived is read. Keeps
    /// `has_data` true while the pump holds data.
    pub(super) async fn run(
        &mut self,
        stop: impl Future<Output = ()>,
        has_data: &AtomicBool,
    ) -> Result<Done, PumpError> {
        let mut stop = pin!(stop);
        let mut left = None::<usize>; // bytes that remain to be read after `stop`
        let mut end = None;
        let mut switch = self.stages.switch.take();
        if let Some(switch) = &mut switch {
            self.set_faulty(*switch.borrow_and_update());
        }
        loop {
            let wait = self.write_due().map_err(PumpError::Write)?;
            has_data.store(wait.is_some() || self.partial_bytes() > 0, Ordering::Relaxed);
            if left == Some(0) {
                end.get_or_insert(Ok(Done::Stopped));
            }
            if wait.is_none()
                && let Some(end) = end.take()
            {
                if let Some(capture) = self.stages.capture {
                    self.store(capture.finish(self.client.number()))
                        .await
                        .map_err(|error| PumpError::Stage(error.into()))?;
                }
                return end;
            }
            let output = self.output();
            let may_read = end.is_none() && self.has_room();
            tokio::select! {
                biased;
                () = &mut stop, if left.is_none() => {
                    left = Some(ioctl_fionread(self.input.as_ref()).map_or(0, |arrived| arrived as usize));
                }
                Some(is_on) = switched(switch.as_mut()) => self.set_faulty(is_on),
                ready = can_write(output, wait) => ready?,
                input = self.read(), if may_read => match input {
                    Ok(input) => {
                        let read = self.accept(input).await.map_err(PumpError::Stage)?;
                        left = left.map(|left| left.saturating_sub(read));
                        end = (read == 0).then_some(Ok(Done::Closed));
                    }
                    Err(Lost::Source(error)) if matches!(self.direction, Direction::ClientToClient) => {
                        return Err(PumpError::Read(error));
                    }
                    Err(Lost::Source(error)) => end = Some(Err(PumpError::Read(error))),
                    Err(Lost::Destination(error)) => return Err(PumpError::Write(error)),
                },
            }
        }
    }

    /// Waits for the capture, during which the client is not idle. In a relay, only the pump of the replies may set that state.
    async fn store(&self, step: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        if !matches!(self.direction, Direction::ClientToClient) {
            return step.await;
        }
        self.client.set_waiting(false);
        step.await.inspect(|()| self.client.set_waiting(true))
    }

    /// Switches the faults. That releases the data that they hold, and restarts the count of the cutoff.
    fn set_faulty(&mut self, is_on: bool) {
        self.is_faulty = is_on;
        self.cutoff = if is_on { self.stages.cutoff } else { None };
        for chunk in &mut self.queue {
            chunk.delay = Duration::ZERO;
        }
    }

    fn has_delay(&self) -> bool {
        self.is_faulty && !self.stages.delay.longest().is_zero()
    }

    fn pace(&self) -> Option<&Pace> {
        if self.is_faulty { self.stages.pace.as_ref() } else { None }
    }

    fn output(&self) -> &'a TcpStream {
        match self.direction {
            Direction::ClientToTarget(target) => target,
            Direction::ClientToClient | Direction::TargetToClient => self.client.stream(),
        }
    }

    fn count(&self, read: usize, written: usize) {
        match self.direction {
            Direction::ClientToClient => {
                self.client.count_read(read);
                self.client.count_written(written);
            }
            Direction::ClientToTarget(_) => self.client.count_read(read),
            Direction::TargetToClient => self.client.count_written(written),
        }
    }

    /// A delay must hold all data that is in flight. Its queue may grow to a third of the free memory, so that others always find some.
    fn has_room(&self) -> bool {
        self.queue.is_empty()
            || (self.has_delay()
                && self.cutoff.is_none_or(|cutoff| cutoff.after > 0)
                && self.queued_bytes < MAX_HELD.saturating_sub(self.share.total()) / 3)
    }

    fn read_size(&self) -> usize {
        let limit = if self.has_delay() { MAX_HELD } else { MAX_UNSENT };
        let size = (limit.saturating_sub(self.share.total()) / 32).clamp(MIN_READ, MAX_READ);
        self.pace().map_or(size, |pace| size.min(pace.read_size()))
    }

    /// Waits for data. Cancelling the future loses none.
    async fn read(&mut self) -> Result<Input, Lost> {
        if let Some(wait) = self.pace().map(Pace::wait).filter(|wait| !wait.is_zero()) {
            tokio::time::sleep(wait).await;
        }
        poll_fn(|cx| self.poll_read(cx)).await
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<Input, Lost>> {
        ready!(self.input.as_ref().poll_read_ready(cx)).map_err(Lost::Source)?;
        let is_direct =
            self.stages.capture.is_none() && self.stages.filter.is_none() && self.cutoff.is_none() && !self.has_delay();
        let size = self.read_size();
        if is_direct
            && self.is_bulk
            && let Some(passed) = splice::pass(self.input.as_ref(), self.output(), size)?
        {
            return Poll::Ready(Ok(Input::Passed(passed)));
        }
        if !is_direct && self.is_bulk {
            // The stages keep the data, so a large read gets its own buffer at once.
            let mut data = Vec::with_capacity(size.min(ECHO_READ));
            ready!(pin!(self.input.read_buf(&mut data)).poll(cx)).map_err(Lost::Source)?;
            data.shrink_to_fit();
            return Poll::Ready(Ok(Input::Data(data.into())));
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let size = size.min(scratch.len());
            let mut buffer = ReadBuf::new(&mut scratch[..size]);
            ready!(Pin::new(&mut *self.input).poll_read(cx, &mut buffer)).map_err(Lost::Source)?;
            let read = buffer.filled();
            if !is_direct || read.is_empty() {
                return Poll::Ready(Ok(Input::Data(Bytes::copy_from_slice(read))));
            }
            let written = try_write(self.output(), read).map_err(Lost::Destination)?;
            Poll::Ready(Ok(Input::Passed(Passed { read: read.len(), rest: read[written..].to_vec() })))
        })
    }

    /// Runs the stages and queues their result. Returns the number of bytes read.
    async fn accept(&mut self, input: Input) -> Result<usize, ConnectionError> {
        let read = match input {
            Input::Passed(Passed { read, rest }) => {
                self.count(read, read - rest.len());
                self.is_bulk = read >= splice::BULK;
                self.frames += 1;
                self.push(rest.into(), 0);
                read
            }
            Input::Data(bytes) => {
                let read = bytes.len();
                self.count(read, 0);
                self.is_bulk = read >= splice::BULK;
                if read > 0
                    && let Some(capture) = self.stages.capture
                {
                    self.store(capture.put(self.client.number(), bytes.clone())).await?;
                }
                let (passed, frames) = match &mut self.stages.filter {
                    Some(filter) => filter.apply(bytes, self.is_faulty)?,
                    None => (bytes, 1),
                };
                self.push(passed, frames);
                read
            }
        };
        if self.is_faulty
            && let Some(pace) = self.stages.pace.as_mut()
        {
            pace.count(read);
        }
        // The queue limits itself by reading less. An incomplete frame cannot.
        match self.share.set(self.queued_bytes + self.partial_bytes()) {
            Err(full) if self.partial_bytes() > 0 => Err(full),
            Ok(()) | Err(_) => Ok(read),
        }
    }

    fn partial_bytes(&self) -> usize {
        self.stages.filter.as_ref().map_or(0, Filter::buffered)
    }

    fn push(&mut self, bytes: Bytes, frames: u64) {
        if !bytes.is_empty() {
            let size = size_of::<Chunk>() + bytes.len();
            self.queued_bytes += size;
            let delay = if self.is_faulty { self.stages.delay.draw() } else { Duration::ZERO };
            self.queue.push_back(Chunk { received_at: Instant::now(), delay, bytes, frames, size });
        }
    }

    /// Writes the chunks that are due, as far as the socket accepts them. Returns `None` if no chunk is left.
    fn write_due(&mut self) -> io::Result<Option<Wait>> {
        let output = self.output();
        let wait = loop {
            let Some(chunk) = self.queue.front_mut() else { break None };
            let due_in = chunk.delay.saturating_sub(chunk.received_at.elapsed());
            let allowed = match self.cutoff {
                _ if !due_in.is_zero() => break Some(Wait::Delay(due_in)),
                Some(Cutoff { after: 0, resets }) => break Some(if resets { Wait::Reset } else { Wait::Stall }),
                Some(Cutoff { after, .. }) => chunk.bytes.len().min(after),
                None => chunk.bytes.len(),
            };
            let written = try_write(output, &chunk.bytes[..allowed])?;
            chunk.bytes.advance(written);
            self.count(0, written);
            if let Some(cutoff) = &mut self.cutoff {
                cutoff.after -= written;
            }
            if written < allowed {
                break Some(Wait::Destination);
            }
            if let Some(sent) = self.queue.pop_front_if(|chunk| chunk.bytes.is_empty()) {
                self.frames += sent.frames;
                self.queued_bytes -= sent.size;
            }
        };
        if wait.is_none() {
            self.queue.shrink_to(4);
        }
        if !self.stages.delay.longest().is_zero() {
            self.client.set_waiting(!matches!(wait, Some(Wait::Delay(_)))); // a client that waits for a delayed reply is not idle
        }
        self.share.set(self.queued_bytes + self.partial_bytes()).expect("the share has not grown");
        Ok(wait)
    }
}

/// Waits until the faults are switched. Returns `None` if that cannot happen.
async fn switched(switch: Option<&mut watch::Receiver<bool>>) -> Option<bool> {
    let switch = switch?;
    switch.changed().await.ok()?;
    Some(*switch.borrow_and_update())
}

/// Waits until the oldest chunk can be written.
async fn can_write(output: &TcpStream, wait: Option<Wait>) -> Result<(), PumpError> {
    match wait {
        Some(Wait::Destination) => poll_fn(|cx| output.poll_write_ready(cx)).await.map_err(PumpError::Write),
        Some(Wait::Delay(time)) => {
            tokio::time::sleep(time).await;
            Ok(())
        }
        Some(Wait::Stall) => {
            let _ = Box::pin(output.ready(Interest::ERROR)).await; // fails only if the runtime ends
            Err(PumpError::Write(io::ErrorKind::ConnectionReset.into()))
        }
        Some(Wait::Reset) => {
            Box::pin(delivery::complete(output)).await.map_err(PumpError::Write)?; // a reset discards the send buffer
            Err(PumpError::Stage(ConnectionError::Reset))
        }
        None => pending().await,
    }
}
