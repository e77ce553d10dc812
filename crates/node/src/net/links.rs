//! Keeps one outgoing connection (a link) to each peer as the members of the cluster change.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio_util::sync::{CancellationToken, DropGuard};

use super::link::Outbox;
use super::transport::Transport;
use netbelt_protocols::protocol::Protocol;
use netbelt_protocols::wire::Wire;

/// A link to each peer whose address is known. Clones share the links.
#[derive(Debug)]
pub struct Links<P>(Arc<Mutex<BTreeMap<P, Link>>>);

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
        for (peer, addr) in wanted {
            links.entry(*peer).or_insert_with(|| {
                let (outbox, up) = (Arc::new(Outbox::default()), CancellationToken::new());
                let kept = keep_up(*peer, addr.clone(), Arc::clone(&outbox));
                let until = up.clone();
                tokio::spawn(async move { until.run_until_cancelled(kept).await });
                Link { addr: addr.clone(), outbox, _task_guard: up.drop_guard() }
            });
        }
    }

    pub fn is_up(&self, peer: P) -> bool {
        self.lock().get(&peer).is_some_and(|link| link.outbox.is_up())
    }

    /// Returns true if the link to `peer` has been down for `grace`, or `None` if there is no such link.
    pub(crate) fn is_down_for(&self, peer: P, grace: Duration) -> Option<bool> {
        self.lock().get(&peer).map(|link| link.outbox.is_down_for(grace))
    }

    /// Gives the link to `peer` a new grace period. A peer that has just connected may have just started.
    pub(crate) fn restart_grace(&self, peer: P) {
        if let Some(link) = self.lock().get(&peer) {
            link.outbox.restart_grace();
        }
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<P: Protocol<Message: Wire>> Transport<P> for Links<P::Peer> {
    /// Queues the message, or drops it if there is no link to the peer.
    fn put(&mut self, to: P::Peer, message: &P::Message) {
        if let Some(link) = self.lock().get(&to) {
            link.outbox.put(message);
        }
    }

    /// Sends the queued messages immediately, or as soon as each socket is writable.
    fn flush(&mut self) {
        self.lock().values().for_each(|link| link.outbox.flush());
    }
}

impl<P> Default for Links<P> {
    fn default() -> Self {
        Self(Arc::default())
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
        let (kept, started) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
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
