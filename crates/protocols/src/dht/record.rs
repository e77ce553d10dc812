//! Saves items in files, one JSON line per item. A saved item can be stored in the DHT again without the owner's private key.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::hex;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::large::Index;
use super::{MAX_STRING, unquoted};
use crate::kademlia::{Id, Item, MAX_SALT, Signed};

/// Maximum size of an item's bencoded value, which is the largest size that nodes store (BEP 44).
const MAX_ITEM: usize = MAX_STRING + 5;

/// One line of the file. Field names follow BEP 44, and bytes are hexadecimal. A mutable item has `k`, `seq` and `sig`.
#[derive(Serialize, Deserialize)]
struct Line {
    target: String,
    v: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    k: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    salt: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sig: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidRecord {
    #[error("it is not a saved value: {0}")]
    Form(String),
    /// The signature or the item's id does not match the value.
    #[error("it was changed: its signature or its target does not match its value")]
    Forged,
}

/// Formats an item as a JSON line, without a trailing newline.
pub fn line(item: &Item) -> String {
    let signed = item.signed.as_ref();
    let salt = signed.map(|signed| &signed.salt).filter(|salt| !salt.is_empty());
    let line = Line {
        target: item.target().to_string(),
        v: hex::of(&item.value),
        k: signed.map(|signed| hex::of(&signed.key)),
        salt: salt.map(|salt| hex::of(salt)),
        seq: item.seq(),
        sig: signed.map(|signed| hex::of(&signed.signature)),
    };
    serde_json::to_string(&line).expect("a record has string keys")
}

/// Parses a JSON line, and verifies the signature and the id of the item.
pub fn item(line: &str) -> Result<Item, InvalidRecord> {
    let form = |why: String| InvalidRecord::Form(why);
    let line: Line = serde_json::from_str(line).map_err(|error| form(error.to_string()))?;
    let bytes = |name: &str, digits: &str| hex::parse(digits.as_bytes()).map_err(|why| form(format!("{name}: {why}")));
    let value = bytes("v", &line.v)?;
    if value.len() > MAX_ITEM {
        return Err(form(format!("v has {} bytes, but at most {MAX_ITEM} are allowed", value.len())));
    }
    let signed = match (&line.k, line.seq, &line.sig) {
        (None, None, None) => None,
        (Some(key), Some(seq @ 0..), Some(signature)) => {
            let salt = bytes("salt", line.salt.as_deref().unwrap_or_default())?;
            if salt.len() > MAX_SALT {
                return Err(form(format!("salt has {} bytes, but at most {MAX_SALT} are allowed", salt.len())));
            }
            let long = |_| form("k must have 32 bytes, and sig must have 64".to_owned());
            let key = bytes("k", key)?.try_into().map_err(long)?;
            let signature = bytes("sig", signature)?.try_into().map_err(long)?;
            Some(Signed { key, salt: salt.into(), seq, signature })
        }
        (_, _, _) => return Err(form("a mutable value needs k, sig, and a seq of at least 0".to_owned())),
    };
    let item = Item { value: value.into(), signed };
    let is_it = item.is_genuine() && line.target.parse() == Ok(item.target());
    if is_it { Ok(item) } else { Err(InvalidRecord::Forged) }
}

/// Returns the newest version of each item, sorted by id.
pub fn newest(items: impl IntoIterator<Item = Item>) -> Vec<Item> {
    let mut newest: BTreeMap<Id, Item> = BTreeMap::new();
    for item in items {
        let target = item.target();
        if newest.get(&target).is_none_or(|other| other.seq() <= item.seq()) {
            newest.insert(target, item);
        }
    }
    newest.into_values().collect()
}

/// A value with all items that belong to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The main item. It holds the value itself, or the chunk index if the value is large.
    pub head: Item,
    /// The chunks and chunk lists of a large value, without duplicates.
    pub parts: Vec<Item>,
    /// False if parts are missing.
    pub is_complete: bool,
}

impl Value {
    /// Collects from `items` the chunks and chunk lists that `head` refers to.
    pub fn new(head: Item, items: &BTreeMap<Id, Item>) -> Self {
        let Some(index) = index(&head) else { return Self { head, parts: Vec::new(), is_complete: true } };
        let lists: Option<Vec<_>> = index.lists().iter().map(|id| unquoted(&items.get(id)?.value)).collect();
        let chunks = lists.and_then(|lists| index.chunks(&lists).ok());
        let ids: BTreeSet<_> = chunks.iter().flatten().chain(index.lists()).collect();
        let parts: Vec<_> = ids.iter().filter_map(|id| items.get(id).cloned()).collect();
        Self { head, is_complete: chunks.is_some() && parts.len() == ids.len(), parts }
    }
}

/// Returns the chunk index that `item` holds, or `None` if `item` holds anything else.
pub fn index(item: &Item) -> Option<Index> {
    Index::read(&unquoted(&item.value)?).ok()?
}

/// Returns the newest version of each value in these items. Omits older versions, and chunks that belong only to older versions.
pub fn values(items: impl IntoIterator<Item = Item>) -> Vec<Value> {
    let items: Vec<_> = items.into_iter().collect();
    let current: BTreeMap<_, _> = newest(items.iter().cloned()).into_iter().map(|item| (item.target(), item)).collect();
    let parts = items.into_iter().flat_map(|item| Value::new(item, &current).parts);
    let parts: BTreeSet<_> = parts.map(|part| part.target()).collect();
    let heads = current.iter().filter(|(target, _)| !parts.contains(target));
    heads.map(|(_, head)| Value::new(head.clone(), &current)).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use bytes::Bytes;
    use ed25519_dalek::SigningKey;
    use proptest::prelude::*;

    use super::*;
    use crate::dht::string;

    fn mutable(salt: &[u8], seq: i64, value: &[u8]) -> Item {
        Item::mutable(&SigningKey::from_bytes(&[7; 32]), Bytes::copy_from_slice(salt), seq, string(value))
    }

    #[test]
    fn saved_item_is_rejected_if_it_was_modified() {
        let line = line(&mutable(b"", 7, b"hello"));
        for (from, to) in
            [("\"seq\":7", "\"seq\":8"), ("68656c6c6f", "68656c6c70"), ("\"target\":\"", "\"target\":\"0")]
        {
            assert!(line.contains(from), "{line}");
            assert_eq!(item(&line.replacen(from, to, 1)), Err(InvalidRecord::Forged), "{from}");
        }
        for (from, to) in [("\"seq\":7", "\"seq\":-7"), ("\"seq\":7,", ""), ("68656c6c6f", "68656c6c6"), ("{", "")] {
            assert_matches!(item(&line.replacen(from, to, 1)), Err(InvalidRecord::Form(_)), "{from}");
        }
        let long = line_of_length(MAX_ITEM + 1);
        assert!(item(&long).unwrap_err().to_string().contains("1001 bytes"));
        assert!(item(&line_of_length(MAX_ITEM)).is_ok());
    }

    fn line_of_length(length: usize) -> String {
        line(&Item::immutable(vec![b'1'; length].into()))
    }

    #[test]
    fn newest_version_of_duplicate_item_is_kept() {
        let old = mutable(b"", 1, b"a");
        let new = mutable(b"", 2, b"b");
        let other = mutable(b"x", 1, b"c");
        for all in [[&new, &old, &other], [&old, &other, &new]] {
            let newest = newest(all.map(Item::clone));
            assert!(newest.len() == 2 && newest.contains(&new) && newest.contains(&other), "{newest:?}");
        }
    }

    #[test]
    fn chunks_of_outdated_value_are_discarded() {
        let version = |seq: i64, length: u32| {
            let bytes: Vec<_> = (0..length).flat_map(|number| (number * 2 + seq as u32).to_be_bytes()).collect();
            let stored = crate::dht::large::split(&bytes);
            let head = Item::mutable(&SigningKey::from_bytes(&[7; 32]), Bytes::new(), seq, stored.value);
            (head, stored.parts)
        };
        let (old, old_parts) = version(1, 20_000);
        let (new, mut new_parts) = version(2, 15_000);
        let other = Item::immutable(string(b"other"));
        let found = values([old_parts, new_parts.clone(), vec![new.clone(), old, other.clone()]].concat());
        new_parts.sort_by_key(Item::target);
        assert_eq!(found.len(), 2);
        assert!(found.contains(&Value { head: new.clone(), parts: new_parts, is_complete: true }));
        assert!(found.contains(&Value { head: other, parts: Vec::new(), is_complete: true }));
        assert!(!values([new])[0].is_complete);
    }

    proptest! {
        #[test]
        fn item_round_trips_through_json_line(
            value in proptest::collection::vec(any::<u8>(), 0..MAX_STRING),
            salt in proptest::collection::vec(any::<u8>(), 0..=MAX_SALT),
            seq in 0..i64::MAX,
        ) {
            for written in [mutable(&salt, seq, &value), Item::immutable(string(&value))] {
                let line = line(&written);
                prop_assert!(!line.contains('\n'));
                prop_assert_eq!(item(&line), Ok(written));
            }
        }
    }
}
