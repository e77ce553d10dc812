//! Gives the errors of the client their exit codes and remedies. These name raft-ctl, so other tools must not convert with `?`.

use crate::{Code, Failure, Kind};
use netbelt_client::ClientError::{Connect, Lost, Protocol, TimedOut};
use netbelt_client::{BackupError, Error};
use netbelt_node::admin::backup::RestoreError;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (kind, remedy) = match &error {
            _ if error.is_key_mismatch() => (Kind::Peer, ""),
            Error::Connection(Connect { .. }) => {
                (Kind::Unreachable, ". Start raft-node there, or name others with --nodes")
            }
            Error::Connection(Lost { .. }) => (Kind::Unreachable, ""),
            Error::Unanswered(Protocol { .. }) => (Kind::Peer, ""),
            Error::Connection(TimedOut { .. }) | Error::Unanswered(_) | Error::Undecided(_) => (Kind::Deadline, ""),
            Error::Unavailable(_) => (Kind::NoLeader, " (raft-ctl status shows which nodes run)"),
            Error::ConditionFailed(_) | Error::NoLease(_) | Error::Compacted(_) => (Kind::No, ""),
            Error::Gone(_) => (Kind::No, " (watch without --after, then list the keys)"),
            Error::Entropy(_) => (Kind::Local, ""),
            _ => (Kind::Peer, ""),
        };
        let code = code_of(&error);
        Self::of(kind, error).code(code).remedy(remedy)
    }
}

fn code_of(error: &Error) -> Option<Code> {
    Some(match error {
        _ if error.is_key_mismatch() => Code::KeyMismatch,
        _ if error.is_outcome_unknown() => Code::OutcomeUnknown,
        Error::ConditionFailed(_) => Code::ConditionFailed,
        Error::NoLease(_) => Code::NoLease,
        Error::Compacted(_) | Error::Gone(_) => Code::Compacted,
        Error::Future(_) => Code::Future,
        _ => return None,
    })
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Client(error) => error.into(),
            BackupError::Write(..) => Self::of(Kind::Local, error),
            _ => Self::of(Kind::Peer, error),
        }
    }
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Client(error) => error.into(),
            RestoreError::Read(..) => Self::of(Kind::Local, error),
            RestoreError::Invalid(..) => Self::of(Kind::No, error),
            RestoreError::TooLarge { .. } => {
                Self::of(Kind::Peer, error).remedy(". Give the nodes more memory, or raise --max-data")
            }
            RestoreError::TooManyKept { .. } => {
                Self::of(Kind::Peer, error).remedy(". Delete those keys, or raise --max-data")
            }
            RestoreError::NotEmpty(_) => {
                Self::of(Kind::No, error).code(Code::NotEmpty).remedy(". --force replaces them")
            }
            _ => Self::of(Kind::Peer, error),
        }
    }
}
