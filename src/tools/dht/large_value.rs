//! Fetches the chunks of a large value and reassembles it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::concurrent::run_all;
use crate::command::{Failure, Kind};
use crate::defaults::DHT_CHUNK_TRIES;
use crate::dht::large::{Damaged, Index};
use crate::dht::unquoted;
use crate::kademlia::{Found, Id, Item, Search};

pub(in crate::tools) struct LargeValue {
    pub(in crate::tools) value: Vec<u8>,
    /// The DHT items that hold the chunks and the chunk lists.
    pub(in crate::tools) parts: Vec<Item>,
}

/// Fetches the chunks that are listed in `index`, and concatenates them. Calls `search` once for each chunk.
pub(in crate::tools) async fn get<S, F>(search: S, index: &Index, show_progress: bool) -> Result<LargeValue, Failure>
where
    S: Fn(Search) -> F + Clone + Send + 'static,
    F: Future<Output = Result<Found, Failure>> + Send,
{
    let damaged = |damaged: Damaged| Failure::new(Kind::Peer, damaged.to_string());
    let lists = fetch(search.clone(), index.lists(), false).await?;
    let chunks = index.chunks(&strings(index.lists(), &lists)?).map_err(damaged)?;
    let parts = fetch(search, &chunks, show_progress).await?;
    let value = index.join(&strings(&chunks, &parts)?).map_err(damaged)?;
    Ok(LargeValue { value, parts: parts.into_values().chain(lists.into_values()).collect() })
}

/// Returns the byte strings of the items, in the order of `ids`.
fn strings(ids: &[Id], items: &BTreeMap<Id, Item>) -> Result<Vec<Bytes>, Failure> {
    let string = |id: &Id| unquoted(&items[id].value);
    let strings: Option<_> = ids.iter().map(string).collect();
    strings.ok_or_else(|| Failure::new(Kind::Peer, Damaged.to_string()))
}

/// Fetches the items with these ids. Fails if any item is missing.
async fn fetch<S, F>(search: S, ids: &[Id], show_progress: bool) -> Result<BTreeMap<Id, Item>, Failure>
where
    S: Fn(Search) -> F + Clone + Send + 'static,
    F: Future<Output = Result<Found, Failure>> + Send,
{
    let ids: BTreeSet<_> = ids.iter().copied().collect();
    let one = move |target: Id| {
        let search = search.clone();
        async move {
            for _ in 0..DHT_CHUNK_TRIES {
                let found = search(Search::Item { target, salt: Bytes::new(), first: true });
                if let Some(item) = found.await?.item {
                    return Ok(Some((target, item)));
                }
            }
            Ok(None)
        }
    };
    let found: Result<Vec<Option<_>>, _> = run_all(ids.iter().copied().collect(), show_progress, one).await;
    let items: BTreeMap<_, _> = found.map_err(|(_, failure)| failure)?.into_iter().flatten().collect();
    match ids.len() - items.len() {
        0 => Ok(items),
        missing => {
            let message =
                format!("cannot find {missing} of the {} chunks of this value: it must be stored again", ids.len());
            Err(Failure::new(Kind::No, message))
        }
    }
}
