//! Keeps one outgoing connection (a link) to each peer as the members of the cluster change.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_protocols::protocol::{Audience, Observation, Protocol, Report};
use netbelt_wire::Wire;
use prometheus_client::metrics::histogram::Histogram;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::driver::{CONFIRM_INTERVAL, Handle};
use super::link::{Outbox, Sign};
use super::transport::Transport;

/// A driver that has not run for this time, beyond one heartbeat interval, is stuck. Its pulses then stop counting as contact.
const DRIVER_STUCK: Duration = Duration::from_secs(1);

/// A link to each peer whose address is known. Clones share the links.
pub struct Links<P>(Arc<Shared<P>>);

struct Shared<P> {
    links: Mutex<BTreeMap<P, Link>>,
    /// A lock of its own, because the driver holds `links` while it writes.
    pulsing: Mutex<Pulsing<P>>,
    observer: Mutex<Option<Observer<P>>>,
    /// Apart from `links`, because a peer can connect before its link exists, and stay connected when its address changes.
    received_bytes: Mutex<BTreeMap<P, Arc<AtomicU64>>>,
}

type Observer<P> = Box<dyn Fn(Observation<P>) + Send>;

/// The input of the thread that sends the pulses.
struct Pulsing<P> {
    outboxes: Vec<(P, Arc<Outbox>)>,
    audience: Audience<P>,
    report: Option<Report>,
    spare_disk: Option<u64>,
    confirmed_at: Instant,
}

#[derive(Debug)]
struct Link {
    addr: String,
    outbox: Arc<Outbox>,
    _task_guard: DropGuard,
}

#[derive(Clone, Debug)]
pub struct LinkState {
    /// Address at which the peer is dialled.
    pub addr: String,
    pub is_up: bool,
    /// Number of messages dropped on this link.
    pub dropped: u64,
}

impl<P: Copy + Ord> Links<P> {
    /// Adds and removes links to match the peers and addresses in `wanted`. Each new link runs `keep_up` in a task, which is cancelled when
    /// the link is removed.
    pub fn set<F>(&self, wanted: &BTreeMap<P, String>, keep_up: impl Fn(P, String, Arc<Outbox>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut links = self.lock();
        links.retain(|peer, link| wanted.get(peer) == Some(&link.addr));
        self.0.received_bytes.lock().retain(|peer, count| wanted.contains_key(peer) || Arc::strong_count(count) > 1);
        for (peer, addr) in wanted {
            links.entry(*peer).or_insert_with(|| {
                let outbox = Arc::new(Outbox::default());
                let up = CancellationToken::new();
                let kept = keep_up(*peer, addr.clone(), Arc::clone(&outbox));
                let until = up.clone();
                tokio::spawn(async move { until.run_until_cancelled(kept).await });
                Link { addr: addr.clone(), outbox, _task_guard: up.drop_guard() }
            });
        }
        self.0.pulsing.lock().outboxes = links.iter().map(|(peer, link)| (*peer, Arc::clone(&link.outbox))).collect();
    }

    /// Passes the measurements of the links to the machine, and sends a pulse in each `heartbeat` interval until the links are dropped.
    ///
    /// The pulses have their own thread, so that a node that computes for a while does not look dead.
    pub(crate) fn measure_for<M>(&self, machine: &Handle<M>, heartbeat: Duration)
    where
        M: Protocol<Peer = P, Message: Send, Command: Send, Timer: Send> + 'static,
        P: Send + 'static,
    {
        let machine = machine.clone();
        *self.0.observer.lock() = Some(Box::new(move |observation| machine.observe(observation)));
        let shared = Arc::downgrade(&self.0);
        let send_pulses = move || {
            while shared.upgrade().map(|shared| Self(shared).send_pulses(heartbeat)).is_some() {
                #[expect(clippy::disallowed_methods, reason = "this thread has no runtime")]
                std::thread::sleep(heartbeat);
            }
        };
        if let Err(error) = std::thread::Builder::new().name("pulse".into()).stack_size(256 << 10).spawn(send_pulses) {
            tracing::warn!("cannot start the thread for pulses: {error}. A slow network may cause elections");
        }
    }

    fn send_pulses(&self, heartbeat: Duration) {
        let pulsing = self.0.pulsing.lock();
        let is_stuck = pulsing.confirmed_at.elapsed() > heartbeat + DRIVER_STUCK;
        let outboxes = pulsing.outboxes.clone();
        let audience = pulsing.audience;
        let spare_disk = pulsing.spare_disk;
        // A follower that computes is not waiting for its leader.
        let is_idle = pulsing.confirmed_at.elapsed() / 2 < heartbeat + CONFIRM_INTERVAL;
        let report = if is_idle { pulsing.report } else { None };
        drop(pulsing);
        for (peer, outbox) in outboxes {
            outbox.send_pulse(!is_stuck && audience.contains(&peer), report, spare_disk);
        }
    }

    /// Lets all further pulses state these spare bytes of the disk.
    pub(crate) fn announce_spare_disk(&self, bytes: Option<u64>) {
        self.0.pulsing.lock().spare_disk = bytes;
    }

    /// Sends each peer the current headers of the handshake, without interrupting the messages.
    pub(crate) fn repeat_handshakes(&self) {
        for link in self.lock().values() {
            link.outbox.repeat_handshake();
        }
    }

    pub(crate) fn observe(&self, observation: Observation<P>) {
        if let Some(observer) = &*self.0.observer.lock() {
            observer(observation);
        }
    }

    /// Reports a sign of life, unless this node cannot respond to it.
    pub(crate) fn on_sign(&self, from: P, sign: Sign) {
        let Some(outbox) = self.lock().get(&from).map(|link| Arc::clone(&link.outbox)) else { return };
        match sign {
            _ if !outbox.is_up() => {}
            Sign::PartOfLargeMessage => self.observe(Observation::Receiving(from)),
            Sign::Pulse(pulse) => {
                if let Some(took) = outbox.on_pulse(pulse) {
                    self.observe(Observation::RoundTrip(from, took));
                }
                if pulse.is_contact {
                    self.observe(Observation::Pulse(from));
                    if let Some(report) = pulse.report {
                        self.observe(Observation::Report(from, report));
                    }
                }
            }
        }
    }

    pub fn is_up(&self, peer: P) -> bool {
        self.lock().get(&peer).is_some_and(|link| link.outbox.is_up())
    }

    /// Returns true if the link to `peer` has been down for `grace`, or `None` if there is no such link.
    pub(crate) fn is_down_for(&self, peer: P, grace: Duration) -> Option<bool> {
        self.lock().get(&peer).map(|link| link.outbox.is_down_for(grace))
    }

    /// Records that `peer` has dialled this node, which may hasten this node's own dial.
    pub(crate) fn on_dialled_by(&self, peer: P, is_accepted: bool) {
        if let Some(link) = self.lock().get(&peer) {
            link.outbox.on_dialled_by_peer(is_accepted);
        }
    }

    /// Gives the link to `peer` a new grace period. A peer that has just connected may have just started.
    pub(crate) fn restart_grace(&self, peer: P) {
        if let Some(link) = self.lock().get(&peer) {
            link.outbox.restart_grace();
        }
    }

    pub(crate) fn round_trips(&self, peer: P) -> Option<Histogram> {
        self.lock().get(&peer)?.outbox.round_trips()
    }

    pub(crate) fn sent_bytes(&self, peer: P) -> u64 {
        self.lock().get(&peer).map_or(0, |link| link.outbox.sent_bytes())
    }

    /// Returns the counter for the bytes of the messages from `peer`.
    pub(crate) fn received_bytes(&self, peer: P) -> Arc<AtomicU64> {
        Arc::clone(self.0.received_bytes.lock().entry(peer).or_default())
    }

    pub fn states(&self) -> BTreeMap<P, LinkState> {
        let state = |link: &Link| LinkState {
            addr: link.addr.clone(),
            is_up: link.outbox.is_up(),
            dropped: link.outbox.dropped(),
        };
        self.lock().iter().map(|(peer, link)| (*peer, state(link))).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<P, Link>> {
        self.0.links.lock()
    }
}

impl<P: Protocol<Message: Wire>> Transport<P> for Links<P::Peer> {
    /// Queues the message, or drops it if there is no link to the peer.
    fn put(&mut self, to: P::Peer, message: &P::Message) {
        if let Some(link) = self.lock().get(&to) {
            if P::is_urgent(message) { link.outbox.put_urgent(message) } else { link.outbox.put(message) }
        }
    }

    /// Sends the queued messages immediately, or as soon as each socket is writable.
    fn flush(&mut self) {
        for link in self.lock().values() {
            link.outbox.flush();
        }
    }

    fn confirm_audience(&mut self, audience: Audience<P::Peer>, report: Option<Report>) {
        let mut pulsing = self.0.pulsing.lock();
        pulsing.audience = audience;
        pulsing.report = report;
        pulsing.confirmed_at = Instant::now();
    }
}

impl<P> Default for Links<P> {
    fn default() -> Self {
        let pulsing = Pulsing {
            outboxes: Vec::new(),
            audience: Audience::Nobody,
            report: None,
            spare_disk: None,
            confirmed_at: Instant::now(),
        };
        Self(Arc::new(Shared {
            links: Mutex::default(),
            pulsing: Mutex::new(pulsing),
            observer: Mutex::default(),
            received_bytes: Mutex::default(),
        }))
    }
}

impl<P: fmt::Debug> fmt::Debug for Links<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Links").field(&self.0.links).finish()
    }
}

impl<P> Clone for Links<P> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// Decrements the count of running link tasks when dropped.
    #[derive(Debug)]
    struct TaskGuard(Arc<AtomicUsize>);

    impl Drop for TaskGuard {
        fn drop(&mut self) {
            self.0.fetch_sub(1, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn links_are_updated_when_peers_or_addresses_change() {
        let links = Links::<u8>::default();
        let kept = Arc::new(AtomicUsize::new(0));
        let started = Arc::new(AtomicUsize::new(0));
        let keep = |_, _, _| {
            kept.fetch_add(1, Ordering::Relaxed);
            started.fetch_add(1, Ordering::Relaxed);
            let kept = TaskGuard(Arc::clone(&kept));
            async move {
                let _kept = kept;
                std::future::pending::<()>().await;
            }
        };
        let addr = |text: &str| text.to_owned();
        links.set(&BTreeMap::from([(1, addr("a")), (2, addr("b"))]), keep);
        let before = links.states();
        assert_eq!(
            before.iter().map(|(peer, link)| (*peer, link.addr.as_str())).collect::<Vec<_>>(),
            [(1, "a"), (2, "b")]
        );
        // Keep peer 1, change the address of peer 2 and add peer 3. Then remove all peers except peer 3.
        links.set(&BTreeMap::from([(1, addr("a")), (2, addr("c")), (3, addr("d"))]), keep);
        assert_eq!(started.load(Ordering::Relaxed), 4);
        links.set(&BTreeMap::from([(3, addr("d"))]), keep);
        while kept.load(Ordering::Relaxed) > 1 {
            tokio::task::yield_now().await;
        }
        assert_eq!(links.states().into_keys().collect::<Vec<_>>(), [3]);
        assert_eq!(started.load(Ordering::Relaxed), 4);
    }
}
