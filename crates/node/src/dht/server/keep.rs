//! Periodically republishes the values in a file, because nodes delete a value after two hours (BEP 44).

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::dht::error::Error;
use crate::dht::get::large_value;
use crate::dht::handle::{NodeHandle, Notice, Observer, run_all};
use crate::dht::put::COPIES;
use netbelt_protocols::dht::record::{self, Value};
use netbelt_protocols::kademlia::{Item, Search, Store};

/// How often a node stores a value again. Values expire after two hours (BEP 44), so one renewal may fail without harm.
const DHT_RENEWAL: Duration = Duration::from_secs(45 * 60);
/// Delay before a node retries a value that it failed to store.
const DHT_RENEWAL_RETRY: Duration = Duration::from_secs(60);

/// Reads the items in a file, and reports each invalid line.
pub(super) fn read(path: &Path, observer: &Observer) -> Result<Vec<Item>, Error> {
    let text = std::fs::read_to_string(path).map_err(Error::file("read", path))?;
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let item = |(number, line)| record::item(line).map_err(|why| observer(Notice::KeptInvalid(number, why))).ok();
    Ok(lines.filter_map(item).collect())
}

/// Appends items to a file, one per line. A failed write is rolled back.
pub fn append(path: &Path, items: &[Item]) -> io::Result<()> {
    let mut lines: String = items.iter().map(|item| record::line(item) + "\n").collect();
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    let before = file.metadata()?;
    // An editor may have removed the final newline.
    let mut last = [b'\n'];
    if before.is_file() && before.len() > 0 && !items.is_empty() {
        let _ = File::open(path).and_then(|file| file.read_exact_at(&mut last, before.len() - 1)); // the file may be write-only
    }
    if last != [b'\n'] {
        lines.insert(0, '\n');
    }
    let written = file.write_all(lines.as_bytes());
    if written.is_err() && before.is_file() {
        file.set_len(before.len())?;
    }
    written
}

/// Republishes the values in the file every [`DHT_RENEWAL`], and never returns. `items` is the initial content of the file.
pub(super) async fn renew(path: PathBuf, mut items: Vec<Item>, is_first: bool, node: NodeHandle, observer: Observer) {
    if !is_first {
        let mut state = node.shared.bootstrap.subscribe();
        let _ = tokio::time::timeout(DHT_RENEWAL_RETRY, state.wait_for(|state| !state.known.is_empty())).await; // after a timeout, continue without other nodes
    }
    // Newer versions from the network are appended to the file. `unsaved` holds the items that could not be appended.
    let mut unsaved = Vec::new();
    loop {
        let next_round = Instant::now() + DHT_RENEWAL;
        let mut left = record::values(items.iter().chain(&unsaved).cloned());
        loop {
            let mut failed = Vec::new();
            for mut value in left {
                let new = update(&mut value, &node, &observer).await;
                if !new.is_empty()
                    && let Err(error) = append(&path, &new)
                {
                    observer(Notice::KeptUnsaved(error));
                    unsaved.extend(new);
                }
                if !store(&value, &node, &observer).await {
                    failed.push(value);
                }
            }
            left = failed;
            if left.is_empty() || Instant::now() + DHT_RENEWAL_RETRY >= next_round {
                break;
            }
            sleep_until(Instant::now() + DHT_RENEWAL_RETRY).await;
        }
        sleep_until(next_round).await;
        match read(&path, &observer) {
            Ok(read) => items = read,
            Err(error) => observer(Notice::KeptUnread(error)),
        }
    }
}

/// Replaces `value` if the network has a newer version. Then fetches any chunks that `value` lacks. Returns all newly fetched items.
async fn update(value: &mut Value, node: &NodeHandle, observer: &Observer) -> Vec<Item> {
    let mut new = Vec::new();
    if let Some(signed) = &value.head.signed {
        let search = Search::Item { target: value.head.target(), salt: signed.salt.clone(), first: false };
        let found = node.search(search, false).await.ok().and_then(|found| found.item);
        if let Some(newer) = found.filter(|item| item.seq() > value.head.seq()) {
            let (target, seq) = (newer.target(), newer.seq().unwrap_or_default());
            tracing::info!("the network has a newer version of {target} (seq {seq}): this node keeps that version");
            *value = Value::new(newer.clone(), &Default::default());
            new.push(newer);
        }
    }
    if let Some(index) = record::index(&value.head).filter(|_| !value.is_complete) {
        match large_value(node, &index, |_, _| {}).await {
            Ok((_, parts)) => {
                new.splice(..0, parts.iter().filter(|part| !value.parts.contains(part)).cloned());
                (value.parts, value.is_complete) = (parts, true);
            }
            Err(error) => observer(Notice::KeptIncomplete(value.head.target(), error)),
        }
    }
    new
}

/// Stores the chunks of a value, and then the item that refers to them. Returns true if each of these items is stored on at least one node.
async fn store(value: &Value, node: &NodeHandle, observer: &Observer) -> bool {
    let put = |node: NodeHandle, item: Item| {
        let observer = observer.clone();
        async move {
            let target = item.target();
            let found = node.search(Search::Places { target, count: COPIES }, false).await?;
            let copies = node.store(Store::Item { item, cas: None }, found.places).await?.copies;
            if copies > 0 {
                observer(Notice::Renewed(target, copies));
            }
            Ok(copies > 0)
        }
    };
    let has_parts =
        run_all(node, value.parts.clone(), |_, _| {}, put).await.is_ok_and(|stored| !stored.contains(&false));
    put(node.clone(), value.head.clone()).await.is_ok_and(|has_head| has_head && has_parts)
}
