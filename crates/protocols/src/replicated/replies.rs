//! Carries the requests and replies of data format 3 in the released [`Ask`] and [`Answer`], which cannot grow.
//!
//! The keys and values of a reply are not encoded, because many concurrent reads of a large value would each copy it. They are the items of
//! a page, whose last key is the encoded rest of the reply.

use bytes::Bytes;

use super::message::{Answer, Ask};
use crate::kv::record::Item;
use crate::kv::request::{OpResult, Rejection, Reply, Request};
use crate::kv::{Page, SessionId, Versioned};

const EMPTY: Versioned = Versioned { value: Bytes::new(), version: 0 };

impl Request {
    /// Validates the request. `session` applies to writes, and `stale` to reads.
    #[expect(clippy::needless_pass_by_value, reason = "like the other requests, which own their session")]
    pub fn into_ask(self, session: Option<SessionId>, stale: bool) -> Result<Ask, Rejection> {
        self.encode(session.as_ref(), stale).map(Ask::Write)
    }
}

impl Reply {
    pub(super) fn into_answer(mut self) -> Answer {
        let mut items = Vec::new();
        self.for_each_item(&mut |item| {
            items.push((std::mem::take(&mut item.key), std::mem::replace(&mut item.record.current, EMPTY)));
        });
        if items.is_empty() {
            return Answer::Written(self.to_outcome());
        }
        items.push((self.encode(), EMPTY));
        Answer::Page(Page { items, more: false })
    }

    /// Fails if the cluster has rejected the request's session.
    pub fn from_answer(mut answer: Answer) -> Result<Self, Answer> {
        if let Answer::Page(Page { items, .. }) = &mut answer
            && let Some(mut reply) = items.last().and_then(|(rest, _)| Self::decode(rest.clone()))
        {
            let mut items = items.drain(..);
            reply.for_each_item(&mut |item| {
                (item.key, item.record.current) = items.next().unwrap_or((Bytes::new(), EMPTY));
            });
            return Ok(reply);
        }
        if let Answer::Written(outcome) = &answer { Self::in_outcome(outcome) } else { None }.ok_or(answer)
    }

    fn for_each_item(&mut self, take: &mut impl FnMut(&mut Item)) {
        fn visit(results: &mut [OpResult], take: &mut impl FnMut(&mut Item)) {
            for result in results {
                match result {
                    OpResult::Put { items, .. } | OpResult::Delete { items, .. } | OpResult::Get { items, .. } => {
                        items.iter_mut().for_each(&mut *take);
                    }
                    OpResult::Txn { results, .. } => visit(results, take),
                }
            }
        }
        if let Self::Txn { results: Some(results), .. } = self {
            visit(results, take);
        }
    }
}
