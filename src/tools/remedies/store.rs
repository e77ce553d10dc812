//! Gives the errors of the client their exit codes and remedies. These name raft-ctl, so other tools use only [`code_of`].

use crate::command::{Code, Failure, Kind};
use netbelt_client::ClientError::{Connect, Lost, Protocol, TimedOut};
use netbelt_client::{BackupError, Error};
use netbelt_node::admin::backup::RestoreError;
use netbelt_node::net::x509::is_tls_error;

pub(crate) fn of_client(error: Error) -> Failure {
    let (kind, remedy) = match &error {
        _ if error.is_key_mismatch() => (Kind::Peer, ""),
        Error::Connection(Connect { source, .. } | Lost { source, .. }) if is_tls_error(source) => {
            (Kind::Unreachable, ". If the node demands a client certificate, check --cert and --key")
        }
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
    Failure::of(kind, error).code(code).remedy(remedy)
}

pub(crate) fn code_of(error: &Error) -> Option<Code> {
    Some(match error {
        _ if error.is_key_mismatch() => Code::KeyMismatch,
        _ if error.is_outcome_unknown() => Code::OutcomeUnknown,
        Error::ConditionFailed(_) => Code::ConditionFailed,
        Error::NoLease(_) => Code::NoLease,
        Error::Compacted(_) | Error::Gone(_) => Code::Compacted,
        _ => return None,
    })
}

pub(crate) fn of_backup(error: BackupError) -> Failure {
    match error {
        BackupError::Client(error) => of_client(error),
        BackupError::Write(..) => Failure::of(Kind::Local, error),
        _ => Failure::of(Kind::Peer, error),
    }
}

pub(crate) fn of_restore(error: RestoreError) -> Failure {
    match error {
        RestoreError::Client(error) => of_client(error),
        RestoreError::Read(..) => Failure::of(Kind::Local, error),
        RestoreError::Invalid(..) => Failure::of(Kind::No, error),
        RestoreError::TooLarge { .. } => {
            Failure::of(Kind::Peer, error).remedy(". Give the nodes more memory, or raise --max-data")
        }
        RestoreError::TooManyKept { .. } => {
            Failure::of(Kind::Peer, error).remedy(". Delete those keys, or raise --max-data")
        }
        RestoreError::NotEmpty(_) => {
            Failure::of(Kind::No, error).code(Code::NotEmpty).remedy(". --force replaces them")
        }
        _ => Failure::of(Kind::Peer, error),
    }
}
