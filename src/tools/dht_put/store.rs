//! Stores items in the DHT. Before each write, a search finds the closest nodes and any version of the item that they already have.

use std::time::SystemTime;

use bytes::Bytes;
use ed25519_dalek::SigningKey;

use super::outcome;
use crate::command::{Failure, Kind};
use crate::defaults::DHT_CHUNK_TRIES;
use crate::kademlia::{Found, Item, Place, Refusal, Search, Store, Stored, count_nodes, mutable_target};
use crate::tools::counted;
use crate::tools::dht::client::Client;
use crate::tools::dht::concurrent::run_all;

/// By default, `dht-put` succeeds if this many nodes store the value. In a smaller network, all nodes must store it.
pub(super) const DHT_MIN_COPIES: usize = 3;

/// An item that was stored in the DHT, with the responses to the search and to the write.
#[derive(Debug)]
pub(super) struct PutResult {
    pub(super) item: Item,
    /// Result of the search for the nodes on which to store the item.
    pub(super) found: Found,
    pub(super) stored: Stored,
}

/// Number of nodes on which each item is stored.
const COPIES: usize = 8;

/// Stores an immutable item, whose id is the hash of its value.
pub(super) async fn immutable(client: &Client, item: Item, min_copies: Option<usize>) -> Result<PutResult, Failure> {
    let found = find(client, Search::Places { target: item.target(), count: COPIES }).await?;
    store(client, item, found, None, min_copies).await
}

/// Stores an item on the closest nodes. If too few of them accept it, also uses the next closest nodes, which a search still reaches.
async fn store(
    client: &Client,
    item: Item,
    found: Found,
    cas: Option<i64>,
    min_copies: Option<usize>,
) -> Result<PutResult, Failure> {
    let mut stored = client.store(Store::Item { item: item.clone(), cas }, found.places.clone()).await?;
    // If all of the closest nodes reject the item and keep an older version, copies on more distant nodes are useless. A search would stop
    // at the older version and never reach those copies.
    let is_hidden = stored.copies == 0 && found.places.iter().any(|place| place.has.is_some());
    let has_conflict = is_hidden || cas.is_some() || stored.refused.contains_key(&Refusal::SEQ_TOO_OLD);
    if stored.copies < required_copies(min_copies, &found.places) && found.places.len() >= COPIES && !has_conflict {
        let more = client.search(Search::Places { target: item.target(), count: 3 * COPIES }, false).await?.places;
        if more.len() > found.places.len() {
            stored = client.store(Store::Item { item: item.clone(), cas: None }, more).await?;
        }
    }
    Ok(PutResult { item, found, stored })
}

/// Stores the chunks of a large value. Fails at the first chunk that gets too few copies.
pub(super) async fn parts(
    client: &Client,
    parts: &[Item],
    min_copies: Option<usize>,
    show_progress: bool,
) -> Result<(), Failure> {
    let one = |part: Item| {
        let client = client.clone();
        async move {
            let mut stored = Stored::default();
            for _ in 0..DHT_CHUNK_TRIES {
                let put = immutable(&client, part.clone(), min_copies).await?;
                if put.stored.copies >= required_copies(min_copies, &put.found.places) {
                    return Ok(());
                }
                stored = put.stored;
            }
            Err(Failure::new(Kind::No, format!("a chunk of this value has too few copies: {}", outcome::text(&stored))))
        }
    };
    let stored = run_all(parts.to_vec(), show_progress && !parts.is_empty(), one).await;
    stored.map(drop).map_err(|(done, failure)| {
        let all = parts.len();
        Failure::new(
            failure.kind,
            format!("{failure}; {done} of {all} chunks are stored, and the previous value is unchanged"),
        )
    })
}

/// Returns `min_copies` if it is given. Otherwise returns `DHT_MIN_COPIES` or the number of nodes in `places`, whichever is lower.
pub(super) fn required_copies(min_copies: Option<usize>, places: &[Place]) -> usize {
    min_copies.unwrap_or(DHT_MIN_COPIES.min(count_nodes(places.iter().map(|place| place.contact))))
}

/// Signs and stores a new version of a mutable item. Its sequence number is the Unix time in milliseconds, or the previous sequence number
/// plus one if that is greater.
pub(super) async fn mutable(
    client: &Client,
    key: &SigningKey,
    salt: Bytes,
    value: Bytes,
    cas: Option<i64>,
    min_copies: Option<usize>,
) -> Result<PutResult, Failure> {
    let target = mutable_target(key.verifying_key().as_bytes(), &salt);
    let found = find(client, Search::Item { target, salt: salt.clone(), first: false }).await?;
    let current_seq = found.item.as_ref().and_then(Item::seq);
    let no = |message: String| Err(Failure::new(Kind::No, message));
    match (cas, current_seq) {
        (Some(cas), Some(seq)) if cas != seq => {
            return no(format!("the current value has seq {seq}, not {cas}: nothing was stored"));
        }
        (Some(cas), None) => return no(format!("there is no value with seq {cas} to overwrite: nothing was stored")),
        (Some(_) | None, _) => {}
    }
    let Some(above) = current_seq.unwrap_or(-1).checked_add(1) else {
        return no("the current value has the highest possible seq, so it cannot be overwritten".to_owned());
    };
    store(client, Item::mutable(key, salt, above.max(now()), value), found, cas, min_copies).await
}

/// Searches for nodes that can store an item. Fails if there are none.
pub(super) async fn find(client: &Client, search: Search) -> Result<Found, Failure> {
    let found = client.search(search, false).await?;
    match (found.places.is_empty(), found.is_late) {
        (false, _) => Ok(found),
        (true, true) => Err(client.timeout_error("found no node to store it on")),
        (true, false) => {
            let nodes = counted(found.answered as u64, "node");
            Err(Failure::new(Kind::No, format!("no node stores data for others, although {nodes} answered")))
        }
    }
}

/// Returns the Unix time in milliseconds.
fn now() -> i64 {
    #[expect(
        clippy::disallowed_methods,
        reason = "a later value has a higher number, from whatever machine of its owner it comes"
    )]
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
