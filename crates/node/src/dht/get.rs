//! Finds values, and reassembles large ones from their chunks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netbelt_protocols::dht::large::{Damaged, Index};
use netbelt_protocols::dht::name::Address;
use netbelt_protocols::dht::unquoted;
use netbelt_protocols::kademlia::{Found, Id, Item, Search, mutable_target};
use netbelt_wire::defaults::DHT_CHUNK_TRIES;

use super::client::Client;
use super::error::{Error, nodes};
use super::handle::{NodeHandle, run_all};

/// A value with the details of its search.
#[doc(hidden)]
pub struct Got {
    pub value: Vec<u8>,
    /// False if another program stored something other than a string. `value` is then in bencode.
    pub is_string: bool,
    /// The chunks and chunk lists of a large value, and last the item that was searched for.
    pub items: Vec<Item>,
    pub found: Found,
}

impl Client {
    /// Returns the newest version of a named value, after verifying its signature.
    pub async fn get(&self, Address { key, name }: &Address) -> Result<Vec<u8>, Error> {
        Ok(self.read(mutable_target(key, &name.salt()), Some(name.salt()), false, |_, _| {}).await?.value)
    }

    /// Returns the immutable value with this id, after verifying its hash.
    pub async fn get_immutable(&self, id: Id) -> Result<Vec<u8>, Error> {
        Ok(self.read(id, None, false, |_, _| {}).await?.value)
    }

    /// Finds a value. `salt` is `None` if only its id is known. With `trace`, the observer receives each queried node.
    #[doc(hidden)]
    pub async fn read(
        &self,
        target: Id,
        salt: Option<Bytes>,
        trace: bool,
        progress: impl FnMut(usize, usize),
    ) -> Result<Got, Error> {
        let is_bare = salt.is_none();
        let search = Search::Item { target, first: is_bare, salt: salt.unwrap_or_default() };
        let found = self.node.search(search, trace).await?;
        let answered = nodes(found.answered);
        let silent = nodes(found.silent_closest);
        let item = found.item.clone().ok_or_else(|| match found.forged {
            1.. if is_bare => Error::WrongHash(found.forged),
            1.. => Error::Forged(found.forged),
            0 if found.is_late => self.node.timed_out("not found"),
            0 if found.silent_closest > 0 => Error::NotFound(format!(
                "not found: {answered} answered without this value, and {silent} close to it did not answer. It may be there, or have expired"
            )),
            0 => Error::NotFound(format!("not found: {answered} answered, but no node has this value. It may have another name, owner or network, have been lost with \
                 its nodes, or have expired")),
        })?;
        if found.silent_closest > 0 {
            tracing::warn!("{silent} close to this value did not answer, so a newer version may exist");
        } else if found.is_late && item.signed.is_some() {
            tracing::warn!("the search timed out before all nodes had answered, so a newer version may exist");
        }
        let string = unquoted(&item.value);
        let (value, mut items) = match string.as_ref().map_or(Ok(None), Index::read)? {
            Some(index) => large_value(&self.node, &index, progress).await?,
            None => (string.as_ref().unwrap_or(&item.value).to_vec(), Vec::new()),
        };
        items.push(item);
        Ok(Got { value, is_string: string.is_some(), items, found })
    }

    /// Finds the hosts that serve a torrent. Fails if there are none.
    #[doc(hidden)]
    pub async fn peers(&self, info_hash: Id, trace: bool) -> Result<Found, Error> {
        let found = self.node.search(Search::Peers(info_hash), trace).await?;
        match (found.peers.is_empty(), found.is_late) {
            (false, _) => Ok(found),
            (true, true) => Err(self.node.timed_out("no host found")),
            (true, false) => Err(Error::NotFound("not found: no host has announced this torrent".to_owned())),
        }
    }
}

/// Fetches the chunks that are listed in `index`. Returns the value, and the items that hold its chunks and chunk lists.
pub(super) async fn large_value(
    node: &NodeHandle,
    index: &Index,
    progress: impl FnMut(usize, usize),
) -> Result<(Vec<u8>, Vec<Item>), Error> {
    let lists = fetch(node, index.lists(), |_, _| {}).await?;
    let chunks = index.chunks(&strings(index.lists(), &lists)?)?;
    let parts = fetch(node, &chunks, progress).await?;
    let value = index.join(&strings(&chunks, &parts)?)?;
    Ok((value, parts.into_values().chain(lists.into_values()).collect()))
}

/// Returns the byte strings of the items, in the order of `ids`.
fn strings(ids: &[Id], items: &BTreeMap<Id, Item>) -> Result<Vec<Bytes>, Damaged> {
    ids.iter().map(|id| unquoted(&items[id].value).ok_or(Damaged)).collect()
}

/// Fetches the items with these ids. Fails if any item is missing.
async fn fetch(node: &NodeHandle, ids: &[Id], progress: impl FnMut(usize, usize)) -> Result<BTreeMap<Id, Item>, Error> {
    let ids = Vec::from_iter(BTreeSet::from_iter(ids.iter().copied()));
    let one = |node: NodeHandle, target| async move {
        for _ in 0..DHT_CHUNK_TRIES {
            let found = node.search(Search::Item { target, salt: Bytes::new(), first: true }, false).await?;
            if let Some(item) = found.item {
                return Ok(Some((target, item)));
            }
        }
        Ok(None)
    };
    let all = ids.len();
    let items: BTreeMap<_, _> = run_all(node, ids, progress, one).await?.into_iter().flatten().collect();
    match all - items.len() {
        0 => Ok(items),
        missing => Err(Error::NotFound(format!(
            "cannot find {missing} of the {all} chunks of this value: it must be stored again. They may have been lost with their \
             nodes, or have expired"
        ))),
    }
}
