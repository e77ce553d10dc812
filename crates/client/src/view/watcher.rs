//! Produces a frame of the cluster at a fixed interval, from the updates that the probes send.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::cluster::Cluster;
use super::event::Moment;
use super::frame::Frame;
use super::probe::{self, POLL_INTERVAL, POLL_TIMEOUT, Update, Updates};
use crate::{Client, Error};

/// Maximum number of updates that wait. A node that sends events faster than they are handled is slowed down.
const QUEUE: usize = 256;
/// Time between the polls and the frame that shows their results.
const FRAME_DELAY: Duration = Duration::from_millis(50);

pub struct Watcher {
    cluster: Cluster,
    client: Client,
    probes: BTreeMap<String, JoinSet<()>>,
    sender: Updates,
    updates: mpsc::Receiver<(String, Update)>,
    frames: Interval,
    start: Instant,
    /// True if a node has refused this client because of its key.
    pub is_key_refused: bool,
}

impl Watcher {
    /// Starts to poll the nodes of `client`.
    pub fn start(client: Client) -> Self {
        let start = Instant::now();
        let (sender, updates) = mpsc::channel(QUEUE);
        let cluster = Cluster::new(client.nodes());
        let probes = BTreeMap::new();
        let mut frames = tokio::time::interval_at(start + FRAME_DELAY, POLL_INTERVAL);
        frames.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut watcher = Self { cluster, client, probes, sender, updates, frames, start, is_key_refused: false };
        watcher.update_probes();
        watcher
    }

    /// Starts and stops tasks, so that exactly the nodes of the cluster are probed.
    fn update_probes(&mut self) {
        self.probes.retain(|probed, _| self.cluster.addrs().any(|addr| addr == probed));
        for addr in self.cluster.addrs() {
            let start = || probe::start(&self.client, addr, &self.sender, self.start);
            self.probes.entry(addr.to_owned()).or_insert_with(start);
        }
    }

    /// Waits for the next frame. The first frame waits until each node has answered or timed out. Cancelling the future loses nothing.
    pub async fn next_frame(&mut self) -> Frame {
        loop {
            tokio::select! {
                biased;
                _ = self.frames.tick() => {
                    // The first round has two steps: the given nodes, and then the members that they report. Far nodes take longer.
                    if self.cluster.is_fully_polled() || self.elapsed() > 4 * POLL_TIMEOUT {
                        let events = self.cluster.take_events(self.now());
                        return Frame::of(&self.cluster, self.now(), events);
                    }
                }
                Some((addr, update)) = self.updates.recv() => match update {
                    Update::Status(status) => {
                        self.is_key_refused |= status.as_ref().is_err_and(Error::is_key_mismatch);
                        self.cluster.on_status(&addr, status.map_err(|error| error.to_string()), self.now());
                        self.update_probes();
                    }
                    Update::Event(event) => self.cluster.on_event(&addr, &event, self.now()),
                },
            }
        }
    }

    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns the instant at which `duration` has passed since the start.
    pub fn end_after(&self, duration: Option<Duration>) -> Option<Instant> {
        self.start.checked_add(duration?)
    }

    fn now(&self) -> Moment {
        #[expect(clippy::disallowed_methods, reason = "the user wants to know the time of each event")]
        let wall_clock = SystemTime::now();
        Moment { wall_clock, elapsed: self.elapsed() }
    }
}
