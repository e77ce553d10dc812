//! The KV service.

use futures_util::future::{Either, FutureExt};
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::request::{MAX_REPLY_BYTES, MAX_REPLY_ITEMS, OpResult, Rejection, Request};
use netbelt_protocols::kv::txn::{MAX_OPERATIONS, Op, Span, Txn};

use super::answer::Answer;
use super::context::{Context, Executed, results_lost};
use super::convert::{key_value, revision};
use super::messages::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Done, KeyValue, LeaseTimeToLiveRequest, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use super::{lease, operations, range, scan};
use crate::http::grpc::status::{Code, Status};

// The two most frequent methods drop their requests before they wait, which an `async fn` would keep twice.

#[expect(clippy::needless_pass_by_value, reason = "all methods have one signature")]
pub(super) fn range(context: &Context, request: RangeRequest) -> impl Future<Output = Result<Answer, Status>> {
    let stale = request.serializable;
    match operations::get(&request) {
        Ok(get) if request.range_end.is_empty() && !request.count_only => {
            Either::Left(context.transact(Op::Get(get).into(), stale).map(|executed| {
                let Executed { version, mut results, .. } = executed?;
                let Some(OpResult::Get { count, items, more, .. }) = results.pop() else { return Err(results_lost()) };
                let kvs = key_values(items);
                let count = count.cast_signed();
                Ok(RangeResponse { header: context.header(version), kvs, more, count }.into())
            }))
        }
        get => Either::Right(Box::pin(async move {
            let (response, rest) = range::read(context, get?, stale).await?;
            Ok(Answer::new(response, rest))
        })),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "all methods have one signature")]
pub(super) fn put(context: &Context, request: PutRequest) -> impl Future<Output = Result<PutResponse, Status>> {
    let write = |put| {
        context.transact(Op::Put(put).into(), false).map(|executed| {
            let Executed { version, mut results, .. } = executed?;
            let Some(OpResult::Put { items, .. }) = results.pop() else { return Err(results_lost()) };
            Ok(PutResponse { header: context.header(version), prev_kv: key_values(items).pop() })
        })
    };
    let id = request.lease;
    match operations::put(&request).and_then(|put| require_room(context, request.prev_kv).map(|()| put)) {
        Ok(put) if id == 0 => Either::Left(write(put)),
        put => Either::Right(Box::pin(async move {
            let written = write(put?).await;
            // If both the key and the lease are missing, etcd reports the lease here, and the key in a transaction.
            if written.as_ref().is_err_and(|status| *status == Status::from(Rejection::NoKey))
                && lease::time_to_live(context, LeaseTimeToLiveRequest { id, keys: false }).await?.ttl < 0
            {
                return Err(Rejection::NoLease.into());
            }
            written
        })),
    }
}

pub(super) async fn delete_range(context: &Context, request: DeleteRangeRequest) -> Result<Answer, Status> {
    let delete = operations::delete(&request)?;
    let span = delete.span.clone();
    require_room(context, request.prev_kv)?;
    let may_be_long = request.prev_kv && !request.range_end.is_empty();
    let _hold = if may_be_long { Some(Box::pin(scan::hold(&context.etcd, None)).await?) } else { None };
    let Executed { version, mut results, .. } = context.transact(Op::Delete(delete).into(), false).await?;
    let Some(OpResult::Delete { deleted, items, more, .. }) = results.pop() else { return Err(results_lost()) };
    let (prev_kvs, rest) = if more {
        drop(items);
        let reading = Box::pin(range::read_held(context, span, version - 1));
        let (response, rest) = reading.await.map_err(|why| why.after_write())?;
        (response.kvs, rest)
    } else {
        (key_values(items), None)
    };
    Ok(Answer::new(
        DeleteRangeResponse { header: context.header(version), deleted: deleted.cast_signed(), prev_kvs },
        rest,
    ))
}

/// An applied write keeps its results in memory, so a write first waits for the earlier responses.
fn require_room(context: &Context, returns_records: bool) -> Result<(), Status> {
    if !returns_records {
        return Ok(());
    }
    let _charge = context.charge(0)?;
    context.share.pools.may_overdraw().ok_or_else(|| Status::lacking(0))
}

pub(super) async fn txn(context: &Context, request: TxnRequest) -> Result<TxnResponse, Status> {
    let _charge = context.charge(memory(&request))?;
    let txn = operations::txn(&request, MAX_OPERATIONS)?;
    let is_read = txn.is_read();
    require_room(context, !is_read && returned_records(&txn) > 1)?;
    let is_serializable = |op: &RequestOp| op.request_range.as_ref().is_some_and(|range| range.serializable);
    let has_operations = !request.success.is_empty() || !request.failure.is_empty();
    let stale = has_operations && request.success.iter().chain(&request.failure).all(is_serializable);
    let Executed { version, succeeded, results } = context.transact(txn, stale).await?;
    let response = txn_response(&request, succeeded, results).ok_or_else(|| {
        let why = format!("its results exceed {MAX_REPLY_ITEMS} keys or {} MiB", MAX_REPLY_BYTES >> 20);
        if is_read {
            Status::new(Code::ResourceExhausted, format!("the transaction failed, because {why}: use Range"))
        } else {
            Status::new(Code::Unknown, format!("the transaction was carried out, but {why}"))
        }
    })?;
    Ok(TxnResponse { header: context.header(version), ..response })
}

/// Returns how many records the response can have. A range counts as two.
fn returned_records(txn: &Txn) -> usize {
    let of_span = |span: &Span| if matches!(span, Span::Key(_)) { 1 } else { 2 };
    let of_op = |op: &Op| match op {
        Op::Get(get) => of_span(&get.span),
        Op::Put(put) => put.previous.into(),
        Op::Delete(delete) => usize::from(delete.previous) * of_span(&delete.span),
        Op::Txn(txn) => returned_records(txn),
    };
    [&txn.success, &txn.failure].map(|ops| ops.iter().map(of_op).sum()).into_iter().max().unwrap_or(0)
}

/// Returns the memory of the decoded lists, with their spare capacity and their copies for the store.
fn memory(request: &TxnRequest) -> usize {
    let of_op = |op: &RequestOp| 2 * size_of_val(op) + op.request_txn.as_ref().map_or(0, memory);
    2 * size_of_val(&request.compare[..]) + request.success.iter().chain(&request.failure).map(of_op).sum::<usize>()
}

pub(super) async fn compact(context: &Context, request: CompactionRequest) -> Result<Done, Status> {
    let version = operations::version(request.revision).ok_or(Rejection::Compacted)?;
    Ok(Done { header: context.header(context.complete(Request::Compact(version)).await?) })
}

/// Returns `None` if the limits of a reply have cut a result short.
fn txn_response(request: &TxnRequest, succeeded: bool, results: Vec<OpResult>) -> Option<TxnResponse> {
    let requests = if succeeded { &request.success } else { &request.failure };
    let responses = requests.iter().zip(results).map(|(request, result)| response(request, result));
    Some(TxnResponse {
        header: Some(ResponseHeader::default()),
        succeeded,
        responses: responses.collect::<Option<_>>()?,
    })
}

fn response(request: &RequestOp, result: OpResult) -> Option<ResponseOp> {
    let header = |version| Some(ResponseHeader { revision: revision(version), ..ResponseHeader::default() });
    let mut response = ResponseOp::default();
    match result {
        OpResult::Put { more: true, .. } | OpResult::Delete { more: true, .. } => return None,
        OpResult::Put { version, items, .. } => {
            response.response_put = Some(PutResponse { header: header(version), prev_kv: key_values(items).pop() });
        }
        OpResult::Delete { version, deleted, items, .. } => {
            let deleted = deleted.cast_signed();
            let prev_kvs = key_values(items);
            response.response_delete_range = Some(DeleteRangeResponse { header: header(version), deleted, prev_kvs });
        }
        OpResult::Get { version, count, items, more } => {
            let RangeRequest { limit, count_only, .. } = *request.request_range.as_ref()?;
            let more = more && !count_only;
            if more && (limit <= 0 || (items.len() as i64) < limit) {
                return None;
            }
            let kvs = key_values(items);
            let count = count.cast_signed();
            response.response_range = Some(RangeResponse { header: header(version), kvs, more, count });
        }
        OpResult::Txn { succeeded, results } => {
            response.response_txn = Some(txn_response(request.request_txn.as_ref()?, succeeded, results)?);
        }
    }
    Some(response)
}

fn key_values(items: Vec<Item>) -> Vec<KeyValue> {
    items.into_iter().map(|Item { key, record }| key_value(key, &record)).collect()
}
