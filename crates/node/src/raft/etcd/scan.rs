//! Reads a range of any size at one version. It is read in slices, and the node handles other requests between them.

use std::ops::ControlFlow;

use netbelt_protocols::kv::Key;
use netbelt_protocols::kv::holds::Hold;
use netbelt_protocols::kv::record::Record;
use netbelt_protocols::kv::request::{OpResult, Rejection};
use netbelt_protocols::kv::txn::{Get, Op, Span};

use super::context::{Context, results_lost};
use super::shared::Etcd;
use crate::http::grpc::status::{Code, Status};

/// The first slice is an ordinary request, which chooses the version. Its records are copied, so it is small.
const FIRST_KEYS: u64 = 128;
const FIRST_BYTES: u64 = 64 << 10;
/// A later slice ends when its records have cost this much. A record costs 1 if it is only counted.
pub(super) const SLICE_COST: usize = 8192;

/// Receives the records of a range in the order of their keys.
pub(super) trait Visitor: Send + Sized + 'static {
    /// Returns the cost of the record, which is about 20 ns for each unit.
    fn visit(&mut self, key: &Key, record: &Record) -> usize;

    /// Returns true if the visitor needs no further records.
    fn is_done(&self) -> bool {
        false
    }

    fn end_slice(&mut self) -> impl Future<Output = Result<(), Status>> + Send {
        async { Ok(()) }
    }

    /// Receives the hold of a scan that needed several slices.
    fn end(&mut self, _hold: Hold) {}
}

/// Passes the records of `first.span` to `visitor`. `first` reads the first slice. Returns the version of the store.
pub(super) async fn scan<V: Visitor>(
    context: &Context,
    first: Get,
    stale: bool,
    mut visitor: V,
) -> Result<(V, u64), Status> {
    let span = first.span.clone();
    let at = first.at;
    let first = Get { limit: first.limit.clamp(1, FIRST_KEYS), max_bytes: FIRST_BYTES, ..first };
    let executed = context.transact(Op::Get(first).into(), stale).await?;
    let [OpResult::Get { items, more, .. }] = &executed.results[..] else { return Err(results_lost()) };
    for item in items {
        visitor.visit(&Key::new(&item.key), &item.record);
    }
    let rest = if *more { items.last().map(|last| span.after(&last.key)) } else { None };
    let version = executed.version;
    drop(executed);
    if let Some(rest) = rest
        && !visitor.is_done()
    {
        let read = Box::pin(scan_at(&context.etcd, rest, at.unwrap_or(version), visitor)).await?;
        visitor = read.ok_or_else(|| at.map_or_else(overtaken, |_| Rejection::Compacted.into()))?;
    }
    Ok((visitor, version))
}

/// Passes the records of `span` at a `version` that this node has applied. Returns `None` if the node loses that version.
pub(super) async fn scan_at<V: Visitor>(
    etcd: &Etcd,
    span: Span,
    version: u64,
    mut visitor: V,
) -> Result<Option<V>, Status> {
    let hold = hold(etcd, Some(version)).await?;
    let mut rest = Some(span);
    while let Some(span) = rest
        && !visitor.is_done()
    {
        let Some(read) = slice(etcd, span, version, visitor).await? else { return Ok(None) };
        (visitor, rest) = read;
        visitor.end_slice().await?;
        tokio::task::yield_now().await; // lets the runtime look at its sockets
    }
    visitor.end(hold);
    Ok(Some(visitor))
}

/// Keeps `version`, or the current one, readable in spite of writes and compactions, as far as the memory allows.
pub(super) async fn hold(etcd: &Etcd, version: Option<u64>) -> Result<Hold, Status> {
    let holding =
        etcd.node.machine.inspect(move |machine| machine.store().hold(version.unwrap_or(machine.store().version())));
    Ok(holding.await?)
}

/// Passes the first records of `span` to `visitor`, and returns it with the unread span. Returns `None` if the history lacks `version`.
pub(super) async fn slice<V: Visitor>(
    etcd: &Etcd,
    span: Span,
    version: u64,
    mut visitor: V,
) -> Result<Option<(V, Option<Span>)>, Status> {
    let reading = etcd.node.machine.inspect(move |machine| {
        let mut cost = 0;
        let mut last = None;
        let exists = machine.state().store().visit_at(&span, version, &mut |key, record| {
            cost += visitor.visit(key, record);
            last = (cost >= SLICE_COST || visitor.is_done()).then(|| key.clone());
            if last.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        exists.then(|| (visitor, last.map(|last| span.after(&last))))
    });
    Ok(reading.await?)
}

/// Returns the error for a range whose version has left the history while it was read.
pub(super) fn overtaken() -> Status {
    Status::new(Code::Unavailable, "the store changes faster than this range is read: set a limit")
}
