//! A sequential model of one key of the store, for the linearizability check.

use std::collections::BTreeSet;

use bytes::Bytes;
use netbelt_protocols::kv::command::{Condition, Operation, Outcome};

use crate::history::{self, Span, Verdict};

/// A client operation on one key, with its result if the client received one.
#[derive(Clone, Debug)]
pub(super) enum KvOperation {
    Write(Write, Option<WriteResult>),
    Get(Option<Option<Bytes>>),
}

/// A write by a simulated client. Its precondition can refer to the key's value, but never to the key's version.
#[derive(Clone, Debug)]
pub(super) struct Write {
    /// The value to set. `None` deletes the key.
    pub(super) value: Option<Bytes>,
    /// The precondition: the value that the key must have, or `Some(None)` if the key must be absent. `None` if there is no precondition.
    pub(super) expected: Option<Option<Bytes>>,
}

impl Write {
    pub(super) fn operation(&self, key: Bytes) -> Operation {
        let condition = self.expected.clone().map(|state| state.map_or(Condition::Absent, Condition::Value));
        match self.value.clone() {
            Some(value) => Operation::Set { key, value, condition },
            None => Operation::Delete { key, condition },
        }
    }

    fn takes_effect(&self, state: &Option<Bytes>) -> bool {
        self.expected.as_ref().is_none_or(|expected| expected == state)
    }
}

/// The result that a client received for a write.
#[derive(Clone, Debug)]
pub(super) enum WriteResult {
    Set,
    /// The key was deleted. The model ignores whether the key existed, because `without_unseen_writes` may drop the write that created it.
    Deleted,
    /// The condition failed. Contains the value that the key had.
    Refused(Option<Bytes>),
    /// The write is a retry, and its condition failed in an earlier attempt. The value that the key had at that time is unknown.
    RefusedEarlier,
}

impl WriteResult {
    /// Converts the store's outcome into a `WriteResult`. Returns `None` if the request id was rejected, or if the request was not a write.
    pub(super) fn new(outcome: &Outcome) -> Option<Self> {
        match outcome {
            Outcome::Set { .. } => Some(Self::Set),
            Outcome::Deleted { .. } => Some(Self::Deleted),
            Outcome::ConditionFailed { current } => {
                Some(Self::Refused(current.as_ref().map(|current| current.value.clone())))
            }
            Outcome::FailedEarlier => Some(Self::RefusedEarlier),
            Outcome::Forgotten | Outcome::NameForgotten | Outcome::NameTaken | Outcome::ClusterInitialized { .. } => {
                None
            }
        }
    }
}

/// Checks that the client history of `key` is linearizable.
pub(super) fn check(key: &Bytes, spans: &[Span<KvOperation>]) -> Result<(), String> {
    match history::check(&without_unseen_writes(spans), None, 30_000) {
        Verdict::Linearizable => Ok(()),
        Verdict::Violation => {
            let mut lines: Vec<_> = spans
                .iter()
                .map(|s| format!("{:>10} {:>10?} {:?}", s.called, s.returned.unwrap_or(u64::MAX), s.operation))
                .collect();
            lines.sort();
            Err(format!(
                "linearizability: no order of these operations on {key:?} explains their results:\n{}",
                lines.join("\n")
            ))
        }
        Verdict::Undecided => {
            Err(format!("linearizability: the operations on {key:?} have too many possible orders to check them all"))
        }
    }
}

/// Removes each write that got no response and whose value no client ever saw. This speeds up the linearizability check. The result of the
/// check stays the same, because no operation depends on these values.
fn without_unseen_writes(spans: &[Span<KvOperation>]) -> Vec<Span<KvOperation>> {
    let mut seen = BTreeSet::new();
    for span in spans {
        match &span.operation {
            KvOperation::Get(value) => seen.extend(value.clone().flatten()),
            KvOperation::Write(write, result) => {
                if let Some(WriteResult::Refused(current)) = result {
                    seen.extend(current.clone());
                }
                // A client that uses a value as the precondition of a compare-and-set has seen that value.
                seen.extend(write.expected.clone().flatten());
            }
        }
    }
    let matters = |span: &&Span<KvOperation>| match &span.operation {
        KvOperation::Write(Write { value: Some(value), .. }, None) => seen.contains(value),
        // Leave out a retry whose condition failed in an earlier attempt. It changed nothing, and the model may be unable to explain its
        // failure: the value that made it fail is unknown, so this function may have removed the write of that value.
        KvOperation::Write(_, Some(WriteResult::RefusedEarlier)) => false,
        KvOperation::Write(..) | KvOperation::Get(_) => true,
    };
    spans.iter().filter(matters).cloned().collect()
}

/// The state of a key is its value. The model needs no versions, because every written value is unique.
impl history::Operation<Option<Bytes>> for KvOperation {
    fn apply(&self, state: &Option<Bytes>) -> Option<Option<Bytes>> {
        match self {
            Self::Get(seen) => (seen.as_ref().is_none_or(|seen| seen == state)).then(|| state.clone()),
            Self::Write(write, result) if write.takes_effect(state) => {
                let fits = match result {
                    None => true,
                    Some(WriteResult::Set) => write.value.is_some(),
                    Some(WriteResult::Deleted) => write.value.is_none(),
                    Some(WriteResult::Refused(_) | WriteResult::RefusedEarlier) => false,
                };
                fits.then(|| write.value.clone())
            }
            Self::Write(_, result) => {
                let fits = match result {
                    None | Some(WriteResult::RefusedEarlier) => true,
                    Some(WriteResult::Refused(found)) => found == state,
                    Some(WriteResult::Set | WriteResult::Deleted) => false,
                };
                fits.then(|| state.clone())
            }
        }
    }
}
