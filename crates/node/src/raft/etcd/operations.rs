//! Checks the requests of the KV service in etcd's order, and converts them into operations of the store.

use bytes::Bytes;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::request::Rejection;
use netbelt_protocols::kv::txn::{self, Delete, Get, Lifetime, Op, Order, Put, Relation, Span, Target, Txn};

use super::context::invalid;
use super::convert;
use super::messages::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, SortOrder,
    SortTarget, TxnRequest,
};
use crate::http::grpc::status::Status;

pub(super) fn key(key: &Bytes) -> Result<Bytes, Status> {
    if key.is_empty() { Err(invalid("etcdserver: key is not provided")) } else { Ok(key.clone()) }
}

fn span(start: &Bytes, range_end: &Bytes) -> Result<Span, Status> {
    Ok(convert::span(key(start)?, range_end.clone()))
}

/// Returns `None` for a number that is no revision.
pub(super) fn version(revision: i64) -> Option<u64> {
    u64::try_from(revision).ok()?.checked_sub(1)
}

/// With `count_only`, the limit is 0.
pub(super) fn get(request: &RangeRequest) -> Result<Get, Status> {
    let span = span(&request.key, &request.range_end)?;
    let order = match (request.sort_target, request.sort_order) {
        (SortTarget::Unknown, _) | (_, SortOrder::Unknown) => return Err(invalid("etcdserver: invalid sort option")),
        (SortTarget::Key, _) => Order::Key,
        (SortTarget::Version, _) => Order::Writes,
        (SortTarget::Create, _) => Order::Created,
        (SortTarget::Mod, _) => Order::Version,
        (SortTarget::Value, _) => Order::Value,
    };
    let within = |min, max| (version(min).unwrap_or(0), if max == 0 { u64::MAX } else { version(max).unwrap_or(0) });
    let limit = if request.limit > 0 { request.limit.cast_unsigned() } else { u64::MAX };
    Ok(Get {
        at: version(request.revision),
        limit: if request.count_only { 0 } else { limit },
        keys_only: request.keys_only,
        count: true,
        order,
        descending: request.sort_order == SortOrder::Descend,
        versions: within(request.min_mod_revision, request.max_mod_revision),
        created: within(request.min_create_revision, request.max_create_revision),
        ..Get::new(span)
    })
}

pub(super) fn put(request: &PutRequest) -> Result<Put, Status> {
    let key = key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(invalid("etcdserver: value is provided"));
    }
    let lifetime = match (LeaseId::new(request.lease), request.ignore_lease) {
        (Some(_), true) => return Err(invalid("etcdserver: lease is provided")),
        (Some(id), false) => Lifetime::Lease(id),
        (None, true) => Lifetime::Unchanged,
        (None, false) => Lifetime::Unlimited,
    };
    Ok(Put { key, value: (!request.ignore_value).then(|| request.value.clone()), lifetime, previous: request.prev_kv })
}

pub(super) fn delete(request: &DeleteRangeRequest) -> Result<Delete, Status> {
    Ok(Delete { span: span(&request.key, &request.range_end)?, previous: request.prev_kv })
}

pub(super) fn txn(request: &TxnRequest, max_operations: usize) -> Result<Txn, Status> {
    let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
    let left = max_operations.checked_sub(longest).ok_or(Rejection::TooManyOperations)?;
    let branch = |requests: &[RequestOp]| requests.iter().map(|one| operation(one, left)).collect::<Result<_, _>>();
    Ok(Txn {
        compares: request.compare.iter().map(compare).collect::<Result<_, _>>()?,
        success: branch(&request.success)?,
        failure: branch(&request.failure)?,
    })
}

fn operation(request: &RequestOp, max_operations: usize) -> Result<Op, Status> {
    match (&request.request_range, &request.request_put, &request.request_delete_range, &request.request_txn) {
        (Some(request), None, None, None) => get(request).map(Op::Get),
        (None, Some(request), None, None) => put(request).map(Op::Put),
        (None, None, Some(request), None) => delete(request).map(Op::Delete),
        (None, None, None, Some(request)) => txn(request, max_operations).map(Op::Txn),
        (None, None, None, None) => Err(Rejection::NoKey.into()), // etcd's answer
        _ => Err(invalid("an operation has more than one request")),
    }
}

fn compare(request: &Compare) -> Result<txn::Compare, Status> {
    let span = span(&request.key, &request.range_end)?;
    let relation = match request.result {
        CompareResult::Equal => Relation::Equal,
        CompareResult::NotEqual => Relation::NotEqual,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::Unknown => return Err(invalid("a compare has an unknown result")),
    };
    // An absent key has 0 in both numberings. No key has revision 1, which lies between the versions 0 and 1.
    let as_version = |revision: Option<i64>| match (revision.unwrap_or(0), relation) {
        (revision @ 2.., _) => revision - 1,
        (revision @ ..=0, _) => revision,
        (1, Relation::Equal | Relation::NotEqual) => -1,
        (1, Relation::Greater) => 0,
        (1, Relation::Less) => 1,
    };
    let target = match request.target {
        CompareTarget::Version => Target::Writes(request.version.unwrap_or(0)),
        CompareTarget::Create => Target::Created(as_version(request.create_revision)),
        CompareTarget::Mod => Target::Version(as_version(request.mod_revision)),
        CompareTarget::Value => Target::Value(request.value.clone().unwrap_or_default()),
        CompareTarget::Lease => Target::Lease(request.lease.unwrap_or(0)),
        CompareTarget::Unknown => return Err(invalid("a compare has an unknown target")),
    };
    Ok(txn::Compare { span, relation, target })
}
