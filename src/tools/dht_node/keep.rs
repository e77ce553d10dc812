//! `--keep`: periodically republishes the values in a file, because nodes delete a value after two hours (BEP 44).

use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::report::Reporter;
use crate::command::Failure;
use crate::defaults::DHT_TIMEOUT;
use crate::dht::record::{self, Value};
use crate::kademlia::{Item, Search, Store};
use crate::tools::dht::concurrent::run_all;
use crate::tools::dht::node::NodeHandle;
use crate::tools::dht::{files, large_value};

/// How often `dht-node --keep` stores a value again. Values expire after two hours (BEP 44), so one renewal may fail without harm.
const DHT_RENEWAL: Duration = Duration::from_secs(45 * 60);
/// Delay before `dht-node --keep` retries a value that it failed to store.
const DHT_RENEWAL_RETRY: Duration = Duration::from_secs(60);
/// Number of nodes on which each item is stored.
const COPIES: usize = 8;

/// Reads the items in a file, and logs a warning for each invalid line.
pub(super) fn read(path: &Path) -> Result<Vec<Item>, Failure> {
    let failed = |error| Failure::local(format!("cannot read --keep {}: {error}", path.display()));
    let text = std::fs::read_to_string(path).map_err(failed)?;
    let items = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()).filter_map(|(at, line)| {
        let item = record::item(line);
        item.map_err(|why| tracing::warn!("ignoring line {} of --keep {}: {why}", at + 1, path.display())).ok()
    });
    Ok(items.collect())
}

/// Republishes the values in the file every [`DHT_RENEWAL`], and never returns. `items` is the initial content of the file.
pub(super) async fn renew(path: &Path, mut items: Vec<Item>, is_first: bool, node: &NodeHandle, reporter: &Reporter) {
    if !is_first {
        let mut state = node.bootstrap_state().subscribe();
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
                let new = update(&mut value, node).await;
                if !new.is_empty()
                    && let Err(error) = files::append(path, &new)
                {
                    tracing::warn!(
                        "cannot add a newer value to --keep {}: {error}. After a restart, this node may store the older value again",
                        path.display()
                    );
                    unsaved.extend(new);
                }
                if !store(&value, node, reporter).await {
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
        match read(path) {
            Ok(read) => items = read,
            Err(failure) => tracing::warn!("{failure}. This node continues with the values that it read before"),
        }
    }
}

/// Replaces `value` if the network has a newer version. Then fetches any chunks that `value` lacks. Returns all newly fetched items.
async fn update(value: &mut Value, node: &NodeHandle) -> Vec<Item> {
    let mut new = Vec::new();
    if let Some(signed) = &value.head.signed {
        let search = Search::Item { target: value.head.target(), salt: signed.salt.clone(), first: false };
        let found = node.search(search, DHT_TIMEOUT, false).await.ok().and_then(|found| found.item);
        if let Some(newer) = found.filter(|item| item.seq() > value.head.seq()) {
            let (target, seq) = (newer.target(), newer.seq().unwrap_or_default());
            tracing::info!("the network has a newer version of {target} (seq {seq}): this node keeps that version");
            *value = Value::new(newer.clone(), &Default::default());
            new.push(newer);
        }
    }
    if let Some(index) = record::index(&value.head).filter(|_| !value.is_complete) {
        let node = node.clone();
        let search = move |search| {
            let node = node.clone();
            async move { node.search(search, DHT_TIMEOUT, false).await }
        };
        match large_value::get(search, &index, false).await {
            Ok(whole) => {
                new.splice(..0, whole.parts.iter().filter(|part| !value.parts.contains(part)).cloned());
                (value.parts, value.is_complete) = (whole.parts, true);
            }
            Err(failure) => tracing::warn!("{} in --keep is incomplete: {failure}", value.head.target()),
        }
    }
    new
}

/// Stores the chunks of a value, and then the item that refers to them. Returns true if each of these items is stored on at least one node.
async fn store(value: &Value, node: &NodeHandle, reporter: &Reporter) -> bool {
    let put = |item: Item| {
        let (node, reporter) = (node.clone(), reporter.clone());
        async move {
            let target = item.target();
            let found = node.search(Search::Places { target, count: COPIES }, DHT_TIMEOUT, false).await?;
            let copies = node.store(Store::Item { item, cas: None }, found.places, DHT_TIMEOUT).await?.copies;
            if copies > 0 {
                reporter.renewed(target, copies);
            }
            Ok(copies > 0)
        }
    };
    let has_parts = run_all(value.parts.clone(), false, put).await.is_ok_and(|stored| !stored.contains(&false));
    put(value.head.clone()).await.is_ok_and(|has_head| has_head && has_parts)
}
