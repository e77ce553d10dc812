//! Reads a range of any size at one version. It is read in slices, and the node handles other requests between them.

use std::cmp::Ordering;
use std::mem;
use std::ops::ControlFlow;

use bytes::Bytes;
use netbelt_protocols::kv::record::Record;
use netbelt_protocols::kv::request::{OpResult, Rejection};
use netbelt_protocols::kv::txn::{Get, Op, Order, Span};

use super::context::{Context, results_lost};
use super::convert::key_value;
use super::messages::{KeyValue, RangeResponse};
use super::status::{Code, Status};
use crate::http::share::{Charge, Kind};

/// The first slice is an ordinary request, which chooses the version. Its records are copied, so it is small.
const FIRST_KEYS: u64 = 128;
const FIRST_BYTES: u64 = 64 << 10;
/// A later slice ends when its records have cost this much. A record costs 1 if it is only counted.
const SLICE_COST: usize = 8192;
const COST_OF_KEEPING: usize = 4;
/// A longer list is sorted by another thread.
const MAX_SORTED_AT_ONCE: usize = 4096;

/// Receives the records of a range in the order of their keys.
pub(super) trait Visitor: Send + Sized + 'static {
    /// Returns the cost of the record, which is about 20 ns for each unit.
    fn visit(&mut self, key: &Bytes, record: &Record) -> usize;

    fn end_slice(&mut self) -> impl Future<Output = Result<(), Status>> + Send {
        async { Ok(()) }
    }
}

/// Passes the records of `first.span` to `visitor`. `first` reads the first slice. Returns the version of the store.
pub(super) async fn scan<V: Visitor>(
    context: &Context,
    first: Get,
    stale: bool,
    mut visitor: V,
) -> Result<(V, u64), Status> {
    let (span, at) = (first.span.clone(), first.at);
    let first = Get { limit: first.limit.clamp(1, FIRST_KEYS), max_bytes: FIRST_BYTES, ..first };
    let executed = context.transact(Op::Get(first).into(), stale).await?;
    let [OpResult::Get { items, more, .. }] = &executed.results[..] else { return Err(results_lost()) };
    for item in items {
        visitor.visit(&item.key, &item.record);
    }
    if let Some(last) = items.last().filter(|_| *more) {
        let rest = Box::pin(scan_rest(context, span.after(&last.key), at.unwrap_or(executed.version), visitor)).await?;
        visitor = rest.ok_or_else(|| match at {
            Some(_) => Rejection::Compacted.into(),
            None => Status::new(Code::Unavailable, "the range changes faster than this node reads it: set a limit"),
        })?;
    }
    Ok((visitor, executed.version))
}

/// Returns `None` if `version` leaves the history meanwhile.
async fn scan_rest<V: Visitor>(
    context: &Context,
    mut span: Span,
    version: u64,
    mut visitor: V,
) -> Result<Option<V>, Status> {
    loop {
        let slice = context.etcd.node.machine.inspect(move |machine| {
            let (mut cost, mut last) = (0, None);
            let exists = machine.state().store().visit_at(&span, version, &mut |key, record| {
                cost += visitor.visit(key, record);
                last = (cost >= SLICE_COST).then(|| key.clone());
                if last.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            exists.then(|| (visitor, last.map(|last| span.after(&last))))
        });
        let Some((back, rest)) = slice.await? else { return Ok(None) };
        visitor = back;
        visitor.end_slice().await?;
        let Some(rest) = rest else { return Ok(Some(visitor)) };
        span = rest;
        tokio::task::yield_now().await; // lets the runtime look at its sockets
    }
}

/// Reads all records that `get` selects, and counts its whole span.
pub(super) async fn range(context: &Context, get: Get, stale: bool) -> Result<RangeResponse, Status> {
    let needs_values = get.limit > 0 && (!get.keys_only || get.order == Order::Value);
    let first = Get { at: get.at, limit: get.limit, keys_only: !needs_values, ..Get::new(get.span.clone()) };
    let charge = context.share.open(Kind::Message);
    let selection =
        Selection { get, needs_values, count: 0, matches: 0, kvs: Vec::new(), bytes: 0, charged: 0, charge };
    let (mut selection, version) = scan(context, first, stale, selection).await?;
    selection.sort_and_limit().await?;
    let Selection { get, count, matches, mut kvs, .. } = selection;
    if get.keys_only && needs_values {
        kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
    }
    Ok(RangeResponse { header: context.header(version), kvs, more: get.limit > 0 && matches > get.limit, count })
}

struct Selection {
    get: Get,
    needs_values: bool,
    count: i64,
    /// Number of records that have passed the filters.
    matches: u64,
    kvs: Vec<KeyValue>,
    /// The memory of `kvs`, and the most that it has been at the end of a slice.
    bytes: usize,
    charged: usize,
    charge: Charge,
}

impl Selection {
    fn is_in_key_order(&self) -> bool {
        self.get.order == Order::Key && !self.get.descending
    }

    async fn sort_and_limit(&mut self) -> Result<(), Status> {
        if self.is_in_key_order() {
            return Ok(());
        }
        let (mut kvs, Get { order, descending, limit, .. }) = (mem::take(&mut self.kvs), &self.get);
        let (order, descending, limit, is_long) = (*order, *descending, *limit, kvs.len() > MAX_SORTED_AT_ONCE);
        let sort = move || {
            kvs.sort_by(|a, b| if descending { compare(order, b, a) } else { compare(order, a, b) });
            kvs.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
            (kvs.iter().map(memory).sum(), kvs)
        };
        (self.bytes, self.kvs) =
            if is_long { tokio::task::spawn_blocking(sort).await.map_err(|_| results_lost())? } else { sort() };
        Ok(())
    }
}

impl Visitor for Selection {
    fn visit(&mut self, key: &Bytes, record: &Record) -> usize {
        let Get { versions, created, limit, .. } = self.get;
        let is_within = |(lowest, highest), version| (lowest..=highest).contains(&version);
        let is_match = is_within(versions, record.current.version) && is_within(created, record.created);
        self.count += 1;
        self.matches += u64::from(is_match);
        if !is_match || limit == 0 || self.matches > limit && self.is_in_key_order() {
            return 1;
        }
        let mut kv = key_value(key.clone(), record);
        if !self.needs_values {
            kv.value = Bytes::new();
        }
        let bytes = memory(&kv);
        self.bytes += bytes;
        self.kvs.push(kv);
        COST_OF_KEEPING + bytes / 256 // so that a slice adds at most a few MiB before they are charged
    }

    async fn end_slice(&mut self) -> Result<(), Status> {
        if self.kvs.len() as u64 / 2 > self.get.limit {
            self.sort_and_limit().await?;
        }
        if self.bytes > self.charged && !self.charge.grow(self.bytes - self.charged) {
            return Err(Status::new(Code::ResourceExhausted, "the node lacks memory for this range: set a limit"));
        }
        self.charged = self.charged.max(self.bytes);
        Ok(())
    }
}

fn memory(kv: &KeyValue) -> usize {
    size_of::<KeyValue>() + kv.key.len() + kv.value.len()
}

fn compare(order: Order, a: &KeyValue, b: &KeyValue) -> Ordering {
    match order {
        Order::Key => a.key.cmp(&b.key),
        Order::Version => a.mod_revision.cmp(&b.mod_revision),
        Order::Created => a.create_revision.cmp(&b.create_revision),
        Order::Writes => a.version.cmp(&b.version),
        Order::Value => a.value.cmp(&b.value),
    }
}
