//! Gives the client's errors their exit codes.

use netbelt_cli::{Code, Failure, Kind};

use crate::ClientError::{Connect, Lost, Protocol, TimedOut};
use crate::Error;

/// Chooses the exit code and the JSON field `code` as `raft-ctl` does.
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let kind = match &error {
            _ if error.is_key_mismatch() => Kind::Peer,
            Error::Connection(Connect { .. } | Lost { .. }) => Kind::Unreachable,
            Error::Unanswered(Protocol { .. }) => Kind::Peer,
            Error::Connection(TimedOut { .. }) | Error::Unanswered(_) | Error::Undecided(_) => Kind::Deadline,
            Error::Unavailable(_) => Kind::NoLeader,
            Error::ConditionFailed(_) | Error::NoLease(_) | Error::Compacted(_) | Error::Gone(_) => Kind::No,
            Error::Entropy(_) => Kind::Local,
            _ => Kind::Peer,
        };
        let code = match error {
            _ if error.is_key_mismatch() => Some(Code::KeyMismatch),
            _ if error.is_outcome_unknown() => Some(Code::OutcomeUnknown),
            Error::ConditionFailed(_) => Some(Code::ConditionFailed),
            Error::NoLogin(_) => Some(Code::NoLogin),
            Error::NoPermission(_) => Some(Code::NoPermission),
            Error::NoLease(_) => Some(Code::NoLease),
            Error::Compacted(_) | Error::Gone(_) => Some(Code::Compacted),
            _ => None,
        };
        Self::of(kind, error).code(code)
    }
}
