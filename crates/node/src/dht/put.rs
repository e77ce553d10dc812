//! Stores items in the DHT. Before each write, a search finds the closest nodes and any version of the item that they already have.

use std::collections::BTreeMap;

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use netbelt_base::helpers::unix_time;
use netbelt_protocols::dht::large;
use netbelt_protocols::dht::name::Address;
use netbelt_protocols::kademlia::{
    Found, Id, Item, Place, Refusal, Search, Store, Stored, count_nodes, mutable_target,
};
use netbelt_wire::defaults::DHT_CHUNK_TRIES;

use super::client::Client;
use super::error::{Error, nodes, outcome};
use super::handle::{NodeHandle, run_all};

/// By default, a write succeeds if this many nodes store the value. In a smaller network, all nodes must store it.
const DHT_MIN_COPIES: usize = 3;
/// Number of nodes on which each item is stored.
pub(super) const COPIES: usize = 8;

/// An item that was sent to the nodes, with the responses to the search and to the write.
#[doc(hidden)]
pub struct Put {
    pub item: Item,
    pub found: Found,
    pub stored: Stored,
    /// The chunks and chunk lists of a large value.
    pub parts: Vec<Item>,
    cas: Option<i64>,
}

impl Client {
    /// Stores a new version of the value with this name and owner. Returns the address with which other clients find it.
    pub async fn put(&self, owner: &SigningKey, name: &str, value: &[u8]) -> Result<Address, Error> {
        let address = Address { key: owner.verifying_key().to_bytes(), name: name.parse()? };
        let put = self.write(value, Some((owner, address.name.salt())), None, |_, _| {}).await?;
        self.confirm(&put).await.map(|()| address)
    }

    /// Stores a value under its hash, and returns that id.
    pub async fn put_immutable(&self, value: &[u8]) -> Result<Id, Error> {
        let put = self.write(value, None, None, |_, _| {}).await?;
        self.confirm(&put).await.map(|()| put.item.target())
    }

    /// Sends a value to the nodes: its chunks first, then its item. `owner` has the key and the salt of a mutable item.
    #[doc(hidden)]
    pub async fn write(
        &self,
        value: &[u8],
        owner: Option<(&SigningKey, Bytes)>,
        cas: Option<i64>,
        progress: impl FnMut(usize, usize),
    ) -> Result<Put, Error> {
        if value.len() > large::MAX_VALUE {
            return Err(Error::TooLarge);
        }
        let large::Stored { parts, value } = large::split(value);
        let min_copies = self.config.min_copies;
        store_parts(&self.node, &parts, min_copies, progress).await?;
        let put = match owner {
            Some((key, salt)) => mutable(&self.node, key, salt, value, cas, min_copies).await?,
            None => immutable(&self.node, Item::immutable(value), min_copies).await?,
        };
        Ok(Put { parts, ..put })
    }

    /// Checks that the value has enough copies and that no other version has replaced it.
    #[doc(hidden)]
    pub async fn confirm(&self, Put { item, found, stored, cas, .. }: &Put) -> Result<(), Error> {
        let is_newer =
            [Refusal::CAS_MISMATCH, Refusal::SEQ_TOO_OLD].iter().any(|code| stored.refused.contains_key(code));
        if is_newer || cas.is_some() {
            verify_stored(&self.node, item, is_newer).await?;
        }
        self.check_copies(found, stored)?;
        if stored.copies < DHT_MIN_COPIES {
            let (nodes, stop) =
                if stored.copies == 1 { ("node has", "that node stops") } else { ("nodes have", "they stop") };
            tracing::warn!("only {} {nodes} this value: it is lost if {stop}", stored.copies);
        }
        Ok(())
    }

    /// Announces that this host serves a torrent. Without a port, the nodes record the source port.
    #[doc(hidden)]
    pub async fn announce(&self, info_hash: Id, port: Option<u16>) -> Result<(Found, Stored), Error> {
        let found = find(&self.node, Search::Peers(info_hash)).await?;
        let stored = self.node.store(Store::Peer { info_hash, port }, found.places.clone()).await?;
        Ok((found, stored))
    }

    /// Fails if too few nodes have stored the data.
    #[doc(hidden)]
    pub fn check_copies(&self, found: &Found, stored: &Stored) -> Result<(), Error> {
        match required_copies(self.config.min_copies, &found.places) {
            enough if stored.copies >= enough => Ok(()),
            _ if stored.copies == 0 && stored.silent == 0 => Err(Error::Rejected(stored.clone())),
            enough => Err(Error::TooFewCopies(stored.clone(), enough)),
        }
    }
}

/// Stores an immutable item, whose id is the hash of its value.
async fn immutable(node: &NodeHandle, item: Item, min_copies: Option<usize>) -> Result<Put, Error> {
    let found = find(node, Search::Places { target: item.target(), count: COPIES }).await?;
    store(node, item, found, None, min_copies).await
}

/// Stores an item on the closest nodes. If too few of them accept it, also uses the next closest nodes, which a search still reaches.
async fn store(
    node: &NodeHandle,
    item: Item,
    found: Found,
    cas: Option<i64>,
    min_copies: Option<usize>,
) -> Result<Put, Error> {
    let mut stored = node.store(Store::Item { item: item.clone(), cas }, found.places.clone()).await?;
    // If all of the closest nodes reject the item and keep an older version, copies on more distant nodes are useless. A search would stop
    // at the older version and never reach those copies.
    let is_hidden = stored.copies == 0 && found.places.iter().any(|place| place.has.is_some());
    let has_conflict = is_hidden || cas.is_some() || stored.refused.contains_key(&Refusal::SEQ_TOO_OLD);
    if stored.copies < required_copies(min_copies, &found.places) && found.places.len() >= COPIES && !has_conflict {
        let more = node.search(Search::Places { target: item.target(), count: 3 * COPIES }, false).await?.places;
        if more.len() > found.places.len() {
            stored = node.store(Store::Item { item: item.clone(), cas: None }, more).await?;
        }
    }
    Ok(Put { item, found, stored, parts: Vec::new(), cas })
}

/// Stores the chunks of a large value. Fails at the first chunk that gets too few copies.
async fn store_parts(
    node: &NodeHandle,
    parts: &[Item],
    min_copies: Option<usize>,
    mut progress: impl FnMut(usize, usize),
) -> Result<(), Error> {
    let one = |node: NodeHandle, part: Item| async move {
        let mut stored = Stored::default();
        for _ in 0..DHT_CHUNK_TRIES {
            let put = immutable(&node, part.clone(), min_copies).await?;
            if put.stored.copies >= required_copies(min_copies, &put.found.places) {
                return Ok(());
            }
            stored = put.stored;
        }
        Err(Error::NotStored(format!("a chunk of this value has too few copies: {}", outcome(&stored))))
    };
    let mut done = 0;
    let count = |finished, all| {
        done = finished;
        progress(finished, all);
    };
    run_all(node, parts.to_vec(), count, one).await.map(drop).map_err(|error| {
        let state = format!("{done} of {} chunks are stored, and the previous value is unchanged", parts.len());
        Error::Partial(Box::new(error), state)
    })
}

/// Returns `min_copies` if it is given. Otherwise returns `DHT_MIN_COPIES` or the number of nodes in `places`, whichever is lower.
fn required_copies(min_copies: Option<usize>, places: &[Place]) -> usize {
    min_copies.unwrap_or(DHT_MIN_COPIES.min(count_nodes(places.iter().map(|place| place.contact))))
}

/// Signs and stores a new version of a mutable item. Its sequence number is the Unix time in milliseconds, or the previous sequence number
/// plus one if that is greater.
async fn mutable(
    node: &NodeHandle,
    key: &SigningKey,
    salt: Bytes,
    value: Bytes,
    cas: Option<i64>,
    min_copies: Option<usize>,
) -> Result<Put, Error> {
    let target = mutable_target(key.verifying_key().as_bytes(), &salt);
    let found = find(node, Search::Item { target, salt: salt.clone(), first: false }).await?;
    let current_seq = found.item.as_ref().and_then(Item::seq);
    let no = |message: String| Err(Error::Conflict(message));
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
    let seq = above.max(i64::try_from(unix_time().as_millis()).unwrap_or(i64::MAX));
    store(node, Item::mutable(key, salt, seq, value), found, cas, min_copies).await
}

/// Searches for nodes that can store an item. Fails if there are none.
async fn find(node: &NodeHandle, search: Search) -> Result<Found, Error> {
    let found = node.search(search, false).await?;
    let answered = nodes(found.answered);
    match (found.places.is_empty(), found.is_late) {
        (false, _) => Ok(found),
        (true, true) => Err(node.timed_out("found no node to store it on")),
        (true, false) => Err(Error::NotStored(format!("no node stores data for others, although {answered} answered"))),
    }
}

/// Searches for the item again, and fails if the network has another version. Also fails if `is_refused` is true, which means that a node
/// has rejected the item as outdated.
async fn verify_stored(node: &NodeHandle, item: &Item, is_refused: bool) -> Result<(), Error> {
    let Some(signed) = &item.signed else { return Ok(()) };
    let search = Search::Item { target: item.target(), salt: signed.salt.clone(), first: false };
    let found = node.search(search, false).await?;
    if !is_refused && found.item.as_ref() == Some(item) {
        return Ok(());
    }
    let mut holders: BTreeMap<i64, usize> = BTreeMap::new();
    for (seq, _) in found.places.iter().filter_map(|place| place.has.as_ref()) {
        *holders.entry(*seq).or_default() += 1;
    }
    let own = holders.remove(&signed.seq).unwrap_or(0);
    let at = |(seq, count): (&i64, &usize)| format!("seq {seq} is on {}", nodes(*count));
    let others: Vec<_> = holders.iter().rev().map(at).collect();
    let newest = found.item.as_ref().and_then(Item::seq).filter(|seq| *seq > signed.seq);
    let message = match newest {
        Some(seq) => format!("a newer value (seq {seq}) is on {}", nodes(found.copies)),
        None => "some nodes already had another value".to_owned(),
    };
    let own = format!("this value (seq {}) is on {}", signed.seq, nodes(own));
    Err(Error::Conflict([vec![message, own], others].concat().join("; ")))
}
