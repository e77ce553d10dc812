//! Decides whether `dht-put` has stored a value successfully.

use std::collections::BTreeMap;

use super::outcome::text;
use super::store::DHT_MIN_COPIES;
use super::store::{PutResult, required_copies};
use crate::command::{Failure, Kind};
use crate::kademlia::{Item, Refusal, Search, Stored};
use crate::tools::counted;
use crate::tools::dht::client::Client;

/// Checks that the value has enough copies and that no other version has replaced it.
pub(super) async fn check(
    client: &Client,
    put: &PutResult,
    min_copies: Option<usize>,
    cas: Option<i64>,
) -> Result<(), Failure> {
    let PutResult { item, found, stored } = put;
    let is_newer = [Refusal::CAS_MISMATCH, Refusal::SEQ_TOO_OLD].iter().any(|code| stored.refused.contains_key(code));
    if is_newer || cas.is_some() {
        verify_stored(client, item, is_newer).await?;
    }
    check_copies(stored, required_copies(min_copies, &found.places))?;
    if stored.copies < DHT_MIN_COPIES {
        let (nodes, stop) =
            if stored.copies == 1 { ("node has", "that node stops") } else { ("nodes have", "they stop") };
        tracing::warn!("only {} {nodes} this value: it is lost if {stop}", stored.copies);
    }
    Ok(())
}

/// Fails if the number of nodes that stored the item is less than `enough`.
pub(super) fn check_copies(stored: &Stored, enough: usize) -> Result<(), Failure> {
    if stored.copies >= enough {
        Ok(())
    } else if stored.copies == 0 && stored.silent == 0 {
        Err(Failure::new(Kind::Peer, format!("no node accepted it: {}", text(stored))))
    } else {
        Err(Failure::new(
            Kind::No,
            format!("too few copies: {}. The minimum is {enough}: see --min-copies", text(stored)),
        ))
    }
}

/// Searches for the item again, and fails if the network has another version. Also fails if `is_refused` is true, which means that a node
/// has rejected the item as outdated.
async fn verify_stored(client: &Client, item: &Item, is_refused: bool) -> Result<(), Failure> {
    let Some(signed) = &item.signed else { return Ok(()) };
    let search = Search::Item { target: item.target(), salt: signed.salt.clone(), first: false };
    let found = client.search(search, false).await?;
    if !is_refused && found.item.as_ref() == Some(item) {
        return Ok(());
    }
    let mut nodes: BTreeMap<i64, usize> = BTreeMap::new();
    for (seq, _) in found.places.iter().filter_map(|place| place.has.as_ref()) {
        *nodes.entry(*seq).or_default() += 1;
    }
    let own = nodes.remove(&signed.seq).unwrap_or(0);
    let at = |(seq, count): (&i64, &usize)| format!("seq {seq} is on {}", counted(*count as u64, "node"));
    let others: Vec<_> = nodes.iter().rev().map(at).collect();
    let newest = found.item.as_ref().and_then(Item::seq).filter(|seq| *seq > signed.seq);
    let message = match newest {
        Some(seq) => format!("a newer value (seq {seq}) is on {}", counted(found.copies as u64, "node")),
        None => "some nodes already had another value".to_owned(),
    };
    let own = format!("this value (seq {}) is on {}", signed.seq, counted(own as u64, "node"));
    Err(Failure::new(Kind::No, [vec![message, own], others].concat().join("; ")))
}
