//! The properties of the reader of etcd's snapshots that must hold for any input.

use std::io::Write;

use bytes::Bytes;
use netbelt_protocols::kv::exact_seed::ExactSeed;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::request::MAX_USERS_BYTES;
use netbelt_protocols::kv::{Restorer, State};

use super::export::{lay_out, write};
use super::page::{HEADER_BYTES, Meta};
use super::snapshot::Snapshot;

/// Reads `bytes` as a snapshot, with a correct checksum in its first meta page, which a fuzzer cannot compute. A node must load each
/// accepted file, and an export must keep its keys.
///
/// # Panics
/// If the reader or the writer breaks its contract.
pub fn check_etcd_snapshot(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    bytes.get_mut(HEADER_BYTES..).and_then(<[u8]>::first_chunk_mut).into_iter().for_each(Meta::seal);
    let Some((seed, items)) = read(&bytes, true) else { return };

    let mut chunks = Vec::new();
    let take = |chunk| {
        chunks.push(chunk);
        Ok::<_, ()>(())
    };
    seed.clone().write(items.iter().cloned().map(Ok), take).expect("each chunk is taken");
    let mut state = load(chunks);
    assert_eq!(state.store().version(), seed.version);
    assert!(items.iter().all(|Item { key, record }| state.store().record(key) == Some(record)));
    let view = state.open_view();
    assert!(load(std::iter::from_fn(|| state.next_chunk(view)).collect()) == state);

    let spool = tempfile::tempfile().expect("TMPDIR is writable");
    let layout = lay_out(seed.version, &seed.leases, &seed.users, items.iter().cloned().map(Ok), spool)
        .expect("TMPDIR has room");
    let mut exported = Vec::new();
    write(&layout, &mut exported, &mut |_, _, _| {}).expect("the spool is readable");
    let (again, same_items) = read(&exported, false).expect("an export is valid");
    assert_eq!(again.users, seed.users);
    assert_eq!((again.version, again.leases.len(), same_items), (seed.version, seed.leases.len(), items));
}

fn read(bytes: &[u8], skip_hash: bool) -> Option<(ExactSeed, Vec<Item>)> {
    let mut file = tempfile::tempfile().expect("TMPDIR is writable");
    file.write_all(bytes).expect("TMPDIR has room");
    let Snapshot { seed, keys, .. } = Snapshot::read("input", file, skip_hash, &mut |_, _, _| {}).ok()?;
    if seed.users.bytes() > MAX_USERS_BYTES {
        return None;
    }
    Some((seed, keys.items().collect::<Result<_, _>>().expect("the file has not changed")))
}

fn load(chunks: Vec<Bytes>) -> State {
    let mut restorer = Restorer::default();
    chunks
        .into_iter()
        .try_for_each(|chunk| restorer.push(chunk))
        .and_then(|()| restorer.finish())
        .expect("a node loads it")
}
