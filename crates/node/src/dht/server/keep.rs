//! Periodically republishes the values in a file, because nodes delete a value at the end of its lifetime.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use netbelt_base::address::resolve;
use netbelt_base::helpers::counted;
use netbelt_base::line_reader::Line;
use netbelt_base::text;
use netbelt_protocols::dht::record::{self, Value};
use netbelt_protocols::kademlia::{Id, Item, LIFETIME, Search, Store};
use tokio::time::{Instant, sleep_until, timeout};

use crate::dht::client::{Client, Config};
use crate::dht::error::Error;
use crate::dht::get::large_value;
use crate::dht::handle::{NodeHandle, Notice, Observer, run_all};
use crate::dht::put::COPIES;

/// An item has at most 1,000 bytes, so a longer line is invalid.
const MAX_LINE_BYTES: usize = 64 << 10;
const MIN_RENEWAL: Duration = Duration::from_millis(250);
/// Time that a node on loopback gets to join, before its client takes over.
const LOOPBACK_JOIN: Duration = Duration::from_secs(1);
/// Delay before a node retries a value that it failed to store.
const DHT_RENEWAL_RETRY: Duration = Duration::from_secs(60);

/// Reads the items in a file, and reports each invalid line.
pub(super) fn read(path: &Path, observer: &Observer) -> Result<Vec<Item>, Error> {
    let read = || {
        let mut items = Vec::new();
        for (number, line) in (1..).zip(text::Lines::new(File::open(path)?, MAX_LINE_BYTES)) {
            let (Line::Whole(line) | Line::Unterminated(line) | Line::TooLong(line)) = line?;
            match String::from_utf8(line).map_err(io::Error::other)?.trim() {
                "" => {}
                line => items.extend(record::item(line).map_err(|why| observer(Notice::KeptInvalid(number, why)))),
            }
        }
        io::Result::Ok(items)
    };
    read().map_err(Error::file("read", path))
}

/// Appends items to a file, one per line. A failed write is rolled back.
pub fn append(path: &Path, items: &[Item]) -> io::Result<()> {
    let mut lines: String = items.iter().map(|item| record::line(item) + "\n").collect();
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    let before = file.metadata()?;
    // An editor may have removed the final newline.
    let mut last = *b"\n";
    if before.is_file() && before.len() > 0 && !items.is_empty() {
        let _ = File::open(path).and_then(|file| file.read_exact_at(&mut last, before.len() - 1)); // the file may be write-only
    }
    if last != *b"\n" {
        lines.insert(0, '\n');
    }
    let written = file.write_all(lines.as_bytes());
    if written.is_err() && before.is_file() {
        file.set_len(before.len())?;
    }
    written
}

pub(super) struct Keeper {
    pub(super) path: PathBuf,
    pub(super) node: NodeHandle,
    pub(super) observer: Observer,
    /// The address on which `node` listens.
    pub(super) addr: SocketAddr,
    pub(super) bootstrap: Vec<String>,
    pub(super) lifetime: Duration,
    pub(super) is_first: bool,
}

impl Keeper {
    /// Republishes the values in the file, and never returns. `items` is the initial content of the file.
    pub(super) async fn run(self, mut items: Vec<Item>, is_own: impl Fn(SocketAddr) -> bool) {
        // One renewal may fail without harm, also at nodes with the default lifetime.
        let interval = (self.lifetime.min(LIFETIME) * 3 / 8).max(MIN_RENEWAL);
        if !self.is_first {
            self.wait_for_join(if self.addr.ip().is_loopback() { LOOPBACK_JOIN } else { DHT_RENEWAL_RETRY }).await;
        }
        // Newer versions from the network, until they have been appended to the file.
        let mut unsaved = Vec::new();
        let mut has_warned = false;
        loop {
            let next_round = Instant::now() + interval;
            let addrs = join_all(self.bootstrap.iter().map(|name| resolve(name))).await;
            let is_entrance = self.bootstrap.is_empty() || addrs.into_iter().flatten().flatten().any(&is_own);
            let mut left = record::values(items.iter().chain(&unsaved).cloned());
            self.save(&mut unsaved);
            loop {
                let was_alone = self.node.shared.bootstrap.borrow().known.is_empty();
                left = self.renew(left, &mut unsaved, is_entrance).await;
                self.report(left.len(), &mut has_warned);
                if left.is_empty() || Instant::now() + DHT_RENEWAL_RETRY >= next_round {
                    break;
                }
                if was_alone {
                    self.wait_for_join(DHT_RENEWAL_RETRY).await;
                } else {
                    sleep_until(Instant::now() + DHT_RENEWAL_RETRY).await;
                }
            }
            sleep_until(next_round).await;
            match read(&self.path, &self.observer) {
                Ok(read) => items = read,
                Err(error) => (self.observer)(Notice::KeptUnread(error)),
            }
        }
    }

    async fn wait_for_join(&self, limit: Duration) {
        let mut state = self.node.shared.bootstrap.subscribe();
        let _ = timeout(limit, state.wait_for(|state| !state.known.is_empty())).await; // after a timeout, continue alone
    }

    fn report(&self, failed: usize, has_warned: &mut bool) {
        let path = self.path.display();
        match (std::mem::replace(has_warned, failed > 0), failed) {
            (false, 1..) => {
                let values = counted(failed as u64, "value");
                tracing::warn!(
                    "cannot republish {values} of {path}: the other nodes are unreachable or refuse. Retrying"
                );
            }
            (true, 0) => tracing::info!("all values of {path} are republished"),
            (false, 0) | (true, 1..) => {}
        }
    }

    fn save(&self, unsaved: &mut Vec<Item>) {
        if !unsaved.is_empty() {
            match append(&self.path, unsaved) {
                Ok(()) => unsaved.clear(),
                Err(error) => (self.observer)(Notice::KeptUnsaved(error)),
            }
        }
    }

    /// Updates and stores each value. Returns the values that have not reached the network.
    async fn renew(&self, values: Vec<Value>, unsaved: &mut Vec<Item>, is_entrance: bool) -> Vec<Value> {
        let client = self.client().await;
        let node = client.as_ref().map_or(&self.node, |client| &client.node);
        let mut failed = Vec::new();
        for mut value in values {
            let new = update(&mut value, node, &self.observer).await;
            if !new.is_empty() {
                unsaved.extend(new);
                self.save(unsaved);
            }
            if !store(&value, node, &self.observer, is_entrance).await {
                failed.push(value);
            }
        }
        failed
    }

    /// Returns a client of the network if the node listens on loopback, from where it reaches no other machine. Returns `None` if no node
    /// responds to the client.
    async fn client(&self) -> Option<Client> {
        if !self.addr.ip().is_loopback() {
            return None;
        }
        let known = self
            .node
            .handle
            .inspect(|node| node.contacts().take(COPIES).map(|contact| contact.at.to_string()).collect::<Vec<_>>());
        let names = [known.await.ok()?, self.bootstrap.clone()].concat();
        if names.is_empty() {
            return None;
        }
        let client = Client::join(Config::new(names)).await.ok()?;
        let has_joined = client.node.search(Search::Nodes(Id::default()), false).await.is_ok();
        has_joined.then_some(client)
    }
}

/// Replaces `value` if the network has a newer version. Then fetches any chunks that `value` lacks. Returns all newly fetched items.
async fn update(value: &mut Value, node: &NodeHandle, observer: &Observer) -> Vec<Item> {
    let mut new = Vec::new();
    if let Some(signed) = &value.head.signed {
        let search = Search::Item { target: value.head.target(), salt: signed.salt.clone(), first: false };
        let found = node.search(search, false).await.ok().and_then(|found| found.item);
        if let Some(newer) = found.filter(|item| item.seq() > value.head.seq()) {
            let target = newer.target();
            let seq = newer.seq().unwrap_or_default();
            tracing::info!("the network has a newer version of {target} (seq {seq}): this node keeps that version");
            *value = Value::new(newer.clone(), &Default::default());
            new.push(newer);
        }
    }
    if let Some(index) = record::index(&value.head)
        && !value.is_complete
    {
        match large_value(node, &index, |_, _| {}).await {
            Ok((_, parts)) => {
                new.splice(..0, parts.iter().filter(|part| !value.parts.contains(part)).cloned());
                value.parts = parts;
                value.is_complete = true;
            }
            Err(error) => observer(Notice::KeptIncomplete(value.head.target(), error)),
        }
    }
    new
}

/// Stores the chunks of a value, and then the item that refers to them. Returns true if each of these items is stored on at least one node.
/// A node without contact to others counts only if clients bootstrap from it (`is_entrance`).
async fn store(value: &Value, node: &NodeHandle, observer: &Observer, is_entrance: bool) -> bool {
    let put = |node: NodeHandle, item: Item| {
        let observer = observer.clone();
        async move {
            let target = item.target();
            let found = node.search(Search::Places { target, count: COPIES }, false).await?;
            let is_findable = is_entrance || found.answered > 0;
            let copies = node.store(Store::Item { item, cas: None }, found.places).await?.copies;
            if is_findable && copies > 0 {
                observer(Notice::Renewed(target, copies));
            }
            Ok(is_findable && copies > 0)
        }
    };
    let has_parts =
        run_all(node, value.parts.clone(), |_, _| {}, put).await.is_ok_and(|stored| !stored.contains(&false));
    put(node.clone(), value.head.clone()).await.is_ok_and(|has_head| has_head && has_parts)
}
