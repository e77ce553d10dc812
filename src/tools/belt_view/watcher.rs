//! Produces a frame of the cluster at a fixed interval, from the updates that the probes send.

use std::time::{Duration, SystemTime};

use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::cluster::Cluster;
use super::event::Moment;
use super::frame::Frame;
use super::probe::{POLL_INTERVAL, POLL_TIMEOUT, Probes, Update};

/// Maximum number of updates that wait. A node that sends events faster than they are handled is slowed down.
const QUEUE: usize = 256;
/// Time between the polls and the frame that shows their results.
const FRAME_DELAY: Duration = Duration::from_millis(50);

pub(super) struct Watcher {
    cluster: Cluster,
    probes: Probes,
    updates: mpsc::Receiver<(String, Update)>,
    frames: Interval,
    start: Instant,
    /// True if a node has refused this client because of its key.
    pub(super) is_key_refused: bool,
}

impl Watcher {
    /// Starts to poll the nodes at `addrs`.
    pub(super) fn start(addrs: &[String]) -> Self {
        let start = Instant::now();
        let (sender, updates) = mpsc::channel(QUEUE);
        let (cluster, mut probes) = (Cluster::new(addrs), Probes::new(sender, start));
        probes.set(cluster.addrs());
        let mut frames = tokio::time::interval_at(start + FRAME_DELAY, POLL_INTERVAL);
        frames.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self { cluster, probes, updates, frames, start, is_key_refused: false }
    }

    /// Waits for the next frame. The first frame waits until each node has answered or timed out. Cancelling the future loses nothing.
    pub(super) async fn next_frame(&mut self) -> Frame {
        loop {
            tokio::select! {
                biased;
                _ = self.frames.tick() => {
                    // The first round has two steps: the given nodes, and then the members that they report.
                    if self.cluster.is_fully_polled() || self.elapsed() > 2 * POLL_TIMEOUT {
                        let events = self.cluster.take_events(self.now());
                        return Frame::of(&self.cluster, self.now(), events);
                    }
                }
                Some((addr, update)) = self.updates.recv() => match update {
                    Update::Status(status) => {
                        self.is_key_refused |= status.as_ref().is_err_and(|error| error.is_key_mismatch);
                        self.cluster.on_status(&addr, status.map_err(|error| error.why), self.now());
                        self.probes.set(self.cluster.addrs());
                    }
                    Update::Event(event) => self.cluster.on_event(&addr, &event, self.now()),
                },
            }
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns the instant at which `--duration` expires.
    pub(super) fn end_after(&self, duration: Option<Duration>) -> Option<Instant> {
        self.start.checked_add(duration?)
    }

    fn now(&self) -> Moment {
        #[expect(clippy::disallowed_methods, reason = "the user wants to know the time of each event")]
        let wall_clock = SystemTime::now();
        Moment { wall_clock, elapsed: self.elapsed() }
    }
}
