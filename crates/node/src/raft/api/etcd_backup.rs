//! Sends a backup in etcd's format, which has the keys in the order of their revisions.
//!
//! The node lists all keys of the view, in slices, and sorts the list on another thread. The list shares the bytes of the store, so like
//! the view it holds at most a second copy of the data. No disk is needed.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use netbelt_base::threads;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::snapshot::Reader;
use netbelt_protocols::kv::view::{Outline, ViewId};
use netbelt_wire::backup::Header;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::store::StoreApi;
use crate::http::exchange::transfers::{PART_BYTES, Part};
use crate::limits::budget::Budget;
use crate::raft::admin::etcd_file::lay_out;

/// The number of keys that are listed between two batches of the node.
const SLICE: usize = 1024;
/// The memory of a key in the list, with the headers that sharing its name and its value allocates.
const KEY_MEMORY: usize = size_of::<Item>() + 64;
/// The memory of a lease in the list, and in its two buckets.
const LEASE_MEMORY: usize = 288;
/// The list is freed if the client reads nothing for this time, which is about that after which a view is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// A backup that has the memory for its list.
pub(super) struct Plan {
    outline: Outline,
    items: Vec<Item>,
}

impl Plan {
    /// Returns `None` if the list does not fit, which needs more data than this node's memory allows by default.
    pub(super) async fn of(node: &StoreApi, view: ViewId) -> Option<Self> {
        let outline = node.machine.handle.inspect(move |machine| machine.application().outline(view)).await.ok()??;
        let memory = outline.keys * KEY_MEMORY + outline.leases * LEASE_MEMORY;
        let mut items = Vec::new();
        if memory as u64 > Budget::of_process().data() || items.try_reserve_exact(outline.keys).is_err() {
            tracing::warn!(
                "sending a backup in netbelt's format, because etcd's needs {memory} bytes of memory. Give the node more, or convert \
                 the file with netbelt etcdutl snapshot export"
            );
            return None;
        }
        Some(Self { outline, items })
    }

    /// Returns `None` if the transfer has ended, or if the view was closed.
    pub(super) async fn send(
        self,
        node: &StoreApi,
        view: ViewId,
        header: Header,
        parts: &mpsc::Sender<Part>,
    ) -> Option<()> {
        let Self { outline, mut items } = self;
        let mut prolonged = Instant::now();
        while items.len() < outline.keys {
            let elapsed = std::mem::replace(&mut prolonged, Instant::now()).elapsed();
            let slice = node.machine.handle.configure(move |machine| {
                machine.prolong_backup(view, elapsed);
                machine.application_mut().next_items(view, SLICE)
            });
            items.extend(slice.await.ok().filter(|slice| !slice.is_empty())?);
        }
        let plan = move || {
            let mut head = Reader::default();
            outline.head.into_iter().try_for_each(|chunk| head.read(chunk, |_, _| {})).map_err(io::Error::other)?;
            Ok(lay_out(header, head.may_be_stale(), &Vec::from_iter(head.leases()), &head.users(), items))
        };
        let layout = threads::blocking("backup", plan).await;
        let layout = layout.inspect_err(|error| tracing::warn!("cannot send a backup: {error}")).ok()?;
        let sent = async {
            let mut part = Vec::new();
            for piece in layout.pieces() {
                part.extend(piece.ok()?);
                if part.len() >= PART_BYTES {
                    send_all(std::mem::take(&mut part), parts).await?;
                }
            }
            send_all(part, parts).await
        };
        let sent = sent.await;
        drop(threads::spawn("backup", move || drop(layout))); // freeing a million keys would stall the node
        sent
    }
}

async fn send_all(bytes: Vec<u8>, parts: &mpsc::Sender<Part>) -> Option<()> {
    let mut bytes = Bytes::from(bytes);
    while !bytes.is_empty() {
        timeout(IDLE_TIMEOUT, parts.send(Ok(bytes.split_to(bytes.len().min(PART_BYTES))))).await.ok()?.ok()?;
    }
    Some(())
}
