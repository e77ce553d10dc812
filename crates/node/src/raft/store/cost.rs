//! Estimates the time and the memory of a request to the store.

use std::ops::ControlFlow;

use netbelt_protocols::kv::Store;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::txn::{Delete, Get, Op, Span, Txn};
use netbelt_wire::defaults::MAX_LIST_LIMIT;

/// A transaction runs in one step on every node, so it must be far shorter than an election timeout.
pub(crate) const MAX_SCANNED_KEYS: usize = 1_000_000;

/// Returns true if the reply can have more items than a page of a listing.
pub(crate) fn is_wide(request: &Request) -> bool {
    match request {
        Request::Txn(txn) => most_items(txn) > MAX_LIST_LIMIT as u64,
        Request::Leases { limit, .. } => *limit > MAX_LIST_LIMIT as u64 + 1,
        _ => matches!(request, Request::Lease { with_keys: true, .. }),
    }
}

fn most_items(txn: &Txn) -> u64 {
    let of_op = |op: &Op| match op {
        Op::Get(Get { span: Span::Key(_), .. }) | Op::Delete(Delete { span: Span::Key(_), .. }) | Op::Put(_) => 1,
        Op::Get(get) => get.limit,
        Op::Delete(Delete { previous: true, .. }) => u64::MAX,
        Op::Delete(Delete { previous: false, .. }) => 0,
        Op::Txn(txn) => most_items(txn),
    };
    txn.success.iter().chain(&txn.failure).map(of_op).fold(0, u64::saturating_add)
}

/// Appends the ranges that `txn` may compare or count whole.
pub(crate) fn collect_scans(txn: &Txn, scans: &mut Vec<Span>) {
    let is_range = |span: &Span| !matches!(span, Span::Key(_));
    scans.extend(txn.compares.iter().map(|compare| &compare.span).filter(|span| is_range(span)).cloned());
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Get(get) if get.count && is_range(&get.span) => scans.push(get.span.clone()),
            Op::Txn(txn) => collect_scans(txn, scans),
            Op::Get(_) | Op::Put(_) | Op::Delete(_) => {}
        }
    }
}

pub(crate) fn has_too_many_keys(store: &Store, scans: &[Span]) -> bool {
    let mut keys = 0;
    for span in scans {
        store.visit_at(span, store.version(), &mut |_, _| {
            keys += 1;
            if keys > MAX_SCANNED_KEYS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
    }
    keys > MAX_SCANNED_KEYS
}
