//! Selects the records of a range in two passes at one version. The first keeps one batch, and measures the others, because a gRPC message
//! starts with its length. The second reads a batch whenever the client has taken the previous one.

use std::cmp::Ordering;
use std::mem;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use netbelt_protocols::kv::holds::Hold;
use netbelt_protocols::kv::record::Record;
use netbelt_protocols::kv::txn::{Get, Order, Span};
use netbelt_protocols::kv::{Key, KeyCopier};

use super::context::{Context, results_lost};
use super::convert::key_value;
use super::counts::Count;
use super::messages::{KeyValue, RangeResponse};
use super::scan::{SLICE_COST, Visitor, hold, overtaken, scan, scan_at, slice};
use super::shared::Etcd;
use super::wire::value_size;
use crate::http::connection::share::{Charge, Kind};
use crate::http::grpc::status::Status;

/// A batch ends when its records take this much memory.
const BATCH_BYTES: usize = 256 << 10;
const COST_OF_SELECTING: usize = 4;
/// A longer list is sorted by another thread.
const MAX_SORTED_AT_ONCE: usize = 4096;

/// Selects the records of `get`, and counts its whole span. The response has the first batch.
pub(super) async fn read(context: &Context, get: Get, stale: bool) -> Result<(RangeResponse, Option<Rest>), Status> {
    let etcd = &context.etcd;
    let mut known = etcd.counts.take(&get.span);
    let (selection, version) = loop {
        let first = Get { at: get.at, limit: get.limit, keys_only: !needs_values(&get), ..Get::new(get.span.clone()) };
        let selection = Selection::new(context, get.clone(), known.is_none());
        let (mut selection, version) = scan(context, first, stale, selection).await?;
        let Some(earlier) = known.take() else { break (selection, version) };
        if !selection.is_done() {
            break (selection, version);
        }
        if let Some(count) = earlier.at(&etcd.node, get.at.unwrap_or(version)).await? {
            selection.count = count;
            break (selection, version);
        }
    };
    if let Some((last, counted)) = &selection.page_end {
        let version = get.at.unwrap_or(version);
        let keys = selection.count - counted;
        etcd.counts.keep(Count { span: get.span.after(last), version, keys });
    }
    selection.into_response(context, version).await
}

/// Like [`read`], for all records at a `version` that the caller holds.
pub(super) async fn read_held(
    context: &Context,
    span: Span,
    version: u64,
) -> Result<(RangeResponse, Option<Rest>), Status> {
    let selection = Selection::new(context, Get::new(span.clone()), true);
    let selection = scan_at(&context.etcd, span, version, selection).await?.ok_or_else(overtaken)?;
    selection.into_response(context, version).await
}

/// The size of the records after the first batch.
#[derive(Clone, Copy, Default)]
struct Unread {
    records: u64,
    /// Their length in protobuf.
    encoded: usize,
    largest: usize,
}

impl Unread {
    fn add(&mut self, kv: &KeyValue) {
        self.records += 1;
        self.encoded += value_size(1, kv); // each field of records has a key of one byte
        self.largest = self.largest.max(memory(kv));
    }
}

/// The first pass.
struct Selection {
    get: Get,
    /// False if the pass ends with the page, because the count follows from an earlier one.
    must_count: bool,
    count: u64,
    /// Number of records that have passed the filters.
    matches: u64,
    /// The last key of a full page in key order, and the count up to it.
    page_end: Option<(Bytes, u64)>,
    /// The first batch in key order, or else the records to sort.
    kvs: Vec<KeyValue>,
    batch_bytes: usize,
    unread: Unread,
    charge: Charge,
    may_overdraw: bool,
    hold: Option<Hold>,
    keys: KeyCopier,
}

impl Selection {
    fn new(context: &Context, get: Get, must_count: bool) -> Self {
        Self {
            get,
            must_count,
            count: 0,
            matches: 0,
            page_end: None,
            kvs: Vec::new(),
            batch_bytes: 0,
            unread: Unread::default(),
            charge: context.share.open(Kind::Message),
            may_overdraw: context.may_overdraw(),
            hold: None,
            keys: KeyCopier::default(),
        }
    }

    /// `version` is that of the store.
    async fn into_response(mut self, context: &Context, version: u64) -> Result<(RangeResponse, Option<Rest>), Status> {
        let source = if is_in_key_order(&self.get) {
            Source::Span(self.kvs.last().map(|last| self.get.span.clone().after(&last.key)))
        } else {
            let sorted;
            (sorted, self) = sort(self.kvs.len(), move || (self.split_sorted(), self)).await?;
            Source::Sorted(sorted.into_iter())
        };
        let Self { get, count, matches, kvs, unread, hold: held, .. } = self;
        let more = get.limit > 0 && matches > get.limit;
        let response = RangeResponse { header: context.header(version), kvs, more, count: count.cast_signed() };
        if unread.records == 0 {
            return Ok((response, None));
        }
        let etcd = Arc::clone(&context.etcd);
        let version = get.at.unwrap_or(version);
        let held = if let Some(held) = held { held } else { hold(&etcd, Some(version)).await? };
        Ok((response, Some(Rest { etcd, get, version, source, unread, _hold: held })))
    }

    /// Keeps the first batch of the sorted records. Returns the others without their values, which a slow client would keep in memory.
    fn split_sorted(&mut self) -> Vec<KeyValue> {
        let mut sorted = sort_and_limit(mem::take(&mut self.kvs), &self.get);
        for kv in &mut sorted {
            let value = mem::take(&mut kv.value);
            self.keep_or_measure(KeyValue {
                value: if self.get.keys_only { Bytes::new() } else { value },
                ..kv.clone()
            });
        }
        sorted.drain(..self.kvs.len());
        sorted.shrink_to_fit();
        sorted
    }

    fn keep_or_measure(&mut self, kv: KeyValue) {
        if self.batch_bytes < BATCH_BYTES {
            self.batch_bytes += memory(&kv);
            self.kvs.push(kv);
        } else {
            self.unread.add(&kv);
        }
    }
}

impl Visitor for Selection {
    fn visit(&mut self, key: &Key, record: &Record) -> usize {
        let is_match = is_match(&self.get, record);
        let limit = self.get.limit;
        self.count += 1;
        self.matches += u64::from(is_match);
        if !is_match || limit == 0 || (self.matches > limit && is_in_key_order(&self.get)) {
            return 1;
        }
        let has_value = needs_values(&self.get);
        if is_in_key_order(&self.get) {
            let kv = selected(self.keys.bytes_of(key), record, has_value);
            self.page_end = (self.matches == limit).then(|| (key.to_bytes(), self.count));
            self.keep_or_measure(kv);
        } else {
            // The sort drops most keys, and the others must not keep their buffers alive.
            self.kvs.push(selected(key.to_bytes(), record, has_value));
        }
        COST_OF_SELECTING
    }

    fn is_done(&self) -> bool {
        !self.must_count && self.matches > self.get.limit && is_in_key_order(&self.get)
    }

    async fn end_slice(&mut self) -> Result<(), Status> {
        if self.kvs.len() as u64 / 2 > self.get.limit {
            let kvs = mem::take(&mut self.kvs);
            let get = self.get.clone();
            self.kvs = sort(kvs.len(), move || sort_and_limit(kvs, &get)).await?;
        }
        let bytes = self.batch_bytes + self.kvs.capacity() * size_of::<KeyValue>();
        (bytes == 0 || self.charge.grow_to(bytes, self.may_overdraw)).ok_or_else(|| Status::lacking(bytes))
    }

    fn end(&mut self, hold: Hold) {
        self.hold = Some(hold);
    }
}

/// The second pass.
pub(super) struct Rest {
    etcd: Arc<Etcd>,
    get: Get,
    version: u64,
    source: Source,
    unread: Unread,
    _hold: Hold,
}

enum Source {
    Span(Option<Span>),
    /// Records without their values.
    Sorted(std::vec::IntoIter<KeyValue>),
}

impl Rest {
    /// Returns the length of all records in protobuf.
    pub(super) const fn encoded_len(&self) -> usize {
        self.unread.encoded
    }

    /// Returns the most memory that this pass takes.
    pub(super) fn memory(&self) -> usize {
        let sorted = if let Source::Sorted(kvs) = &self.source { size_of_val(kvs.as_slice()) } else { 0 };
        BATCH_BYTES + self.unread.largest + sorted
    }

    /// Returns the next batch, which is empty if the filters have dropped it.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Status> {
        if self.unread.records == 0 {
            return Ok(None);
        }
        let mut batch =
            Batch { get: self.get.clone(), left: self.unread.records, kvs: Vec::new(), keys: KeyCopier::default() };
        let version = self.version;
        let read = match mem::replace(&mut self.source, Source::Span(None)) {
            Source::Span(span) => {
                let read = slice(&self.etcd, span.ok_or_else(results_lost)?, version, batch).await?;
                read.map(|(batch, rest)| (batch, Source::Span(rest)))
            }
            Source::Sorted(mut kvs) => {
                let reading = self.etcd.node.machine.inspect(move |machine| {
                    let mut cost = 0;
                    while cost < SLICE_COST
                        && let Some(KeyValue { key, .. }) = kvs.next()
                    {
                        let mut take = |key: &Key, record: &Record| {
                            cost += COST_OF_SELECTING + batch.visit(key, record);
                            ControlFlow::Continue(())
                        };
                        machine.state().store().visit_at(&Span::Key(key), version, &mut take).then_some(())?;
                    }
                    (cost > 0).then_some((batch, Source::Sorted(kvs)))
                });
                reading.await?
            }
        };
        (batch, self.source) = read.ok_or_else(overtaken)?;
        self.unread.records = batch.left;
        Ok(Some(batch.kvs))
    }
}

struct Batch {
    get: Get,
    left: u64,
    kvs: Vec<KeyValue>,
    keys: KeyCopier,
}

impl Visitor for Batch {
    fn visit(&mut self, key: &Key, record: &Record) -> usize {
        if !is_match(&self.get, record) {
            return 1;
        }
        let kv = selected(self.keys.bytes_of(key), record, !self.get.keys_only);
        let cost = memory(&kv).div_ceil(BATCH_BYTES / SLICE_COST);
        self.kvs.push(kv);
        self.left -= 1;
        cost
    }

    fn is_done(&self) -> bool {
        self.left == 0
    }
}

fn is_in_key_order(get: &Get) -> bool {
    get.order == Order::Key && !get.descending
}

fn needs_values(get: &Get) -> bool {
    get.limit > 0 && (!get.keys_only || get.order == Order::Value)
}

fn is_match(get: &Get, record: &Record) -> bool {
    let is_within = |(lowest, highest), version| (lowest..=highest).contains(&version);
    is_within(get.versions, record.current.version) && is_within(get.created, record.created)
}

fn selected(key: Bytes, record: &Record, has_value: bool) -> KeyValue {
    let kv = key_value(key, record);
    if has_value { kv } else { KeyValue { value: Bytes::new(), ..kv } }
}

fn memory(kv: &KeyValue) -> usize {
    size_of::<KeyValue>() + kv.key.len() + kv.value.len()
}

/// Runs a `job` that sorts `count` records.
async fn sort<T: Send + 'static>(count: usize, job: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    if count > MAX_SORTED_AT_ONCE {
        tokio::task::spawn_blocking(job).await.map_err(|_| results_lost())
    } else {
        Ok(job())
    }
}

/// Equal records stay in ascending order of their keys. A stable sort would need more memory.
fn sort_and_limit(mut kvs: Vec<KeyValue>, get: &Get) -> Vec<KeyValue> {
    let by_field = |a: &_, b: &_| if get.descending { compare(get.order, b, a) } else { compare(get.order, a, b) };
    kvs.sort_unstable_by(|a, b| by_field(a, b).then_with(|| a.key.cmp(&b.key)));
    kvs.truncate(usize::try_from(get.limit).unwrap_or(usize::MAX));
    kvs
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
