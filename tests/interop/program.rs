//! A common interface to all DHT implementations under test.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use ::mainline::SigningKey;

use crate::mainline::Mainline;
use crate::netbelt::Netbelt;
use crate::process::Foreign;

/// Timeout for every operation. It is long because some implementations wait 15 s for a response from a node that has exited.
pub(crate) const PATIENCE: Duration = Duration::from_secs(40);

/// An implementation of the Mainline DHT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    Netbelt,
    Mainline,
    Libtorrent,
    BittorrentDht,
}

/// The signing key and salt that identify a mutable item.
pub(crate) struct Owned {
    pub(crate) key: SigningKey,
    /// An empty string means that the item has no salt.
    pub(crate) salt: String,
}

/// A running DHT node of any implementation.
pub(crate) trait Node: Send {
    fn addr(&self) -> SocketAddr;

    /// Stores an immutable item, and returns its target.
    fn put(&mut self, value: &str) -> String;

    fn get(&mut self, target: &str) -> Option<String>;

    /// Stores a mutable item with the sequence number `seq`. Some programs ignore `seq` and choose their own number.
    fn put_owned(&mut self, owned: &Owned, seq: i64, value: &str);

    /// Returns the value and sequence number of a mutable item. The lookup may end as soon as it finds `seq` or a higher number.
    fn get_owned(&mut self, owned: &Owned, seq: i64) -> Option<(String, i64)>;

    /// Announces this host as a peer of a torrent, and returns the announced address.
    fn announce(&mut self, info_hash: &str) -> SocketAddr;

    fn peers(&mut self, info_hash: &str) -> Vec<SocketAddr>;
}

impl Program {
    pub(crate) const ALL: [Self; 4] = [Self::Netbelt, Self::Mainline, Self::Libtorrent, Self::BittorrentDht];

    /// Starts a node that joins the network through `bootstrap`. Returns `None` if the program is not installed.
    pub(crate) fn start(self, bootstrap: &[SocketAddr]) -> Option<Box<dyn Node>> {
        match self {
            Self::Netbelt => Some(Box::new(Netbelt::start(bootstrap))),
            Self::Mainline => Some(Box::new(Mainline::start(bootstrap))),
            Self::Libtorrent => Foreign::libtorrent(bootstrap).map(|node| Box::new(node) as _),
            Self::BittorrentDht => Foreign::bittorrent_dht(bootstrap).map(|node| Box::new(node) as _),
        }
    }

    /// Starts a separate network of `nodes` nodes. The first node is the bootstrap node of the others.
    pub(crate) fn network(self, nodes: usize) -> Option<Vec<Box<dyn Node>>> {
        let first = self.start(&[])?;
        let others = start_all(&vec![self; nodes - 1], &[first.addr()]);
        Some([first].into_iter().chain(others.into_iter().map(|(_, node)| node)).collect())
    }
}

/// Starts one node of each installed program in `programs`, in parallel.
pub(crate) fn start_all(programs: &[Program], bootstrap: &[SocketAddr]) -> Vec<(Program, Box<dyn Node>)> {
    thread::scope(|scope| {
        let started: Vec<_> =
            programs.iter().map(|program| scope.spawn(move || Some((*program, program.start(bootstrap)?)))).collect();
        started.into_iter().filter_map(|node| node.join().unwrap()).collect()
    })
}

/// Calls the closure until it returns a value. Panics after the timeout `PATIENCE`.
pub(crate) fn eventually<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}");
        thread::yield_now();
    }
}
