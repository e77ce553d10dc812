//! Adds remedies to the errors of the client. These name raft-ctl, so other tools do without them.

use netbelt_cli::{Code, Failure, Kind};
use netbelt_client::ClientError::{Connect, Lost};
use netbelt_client::{BackupError, Error};
use netbelt_node::net::x509::is_tls_error;
use netbelt_node::raft::admin::backup::RestoreError;

pub(crate) fn of_client(error: Error) -> Failure {
    let remedy = match &error {
        _ if error.is_key_mismatch() => "",
        Error::Connection(Connect { source, .. } | Lost { source, .. }) if is_tls_error(source) => {
            ". If the node demands a client certificate, check --cert and --key"
        }
        Error::Connection(Connect { .. }) => ". Start raft-node there, or name others with --nodes",
        Error::NoLogin(why) if why.contains(". ") => "", // the node has named the remedy
        Error::NoLogin(_) => ". Pass --credentials with a current file from raft-ctl user",
        Error::NoPermission(_) => ". The user root sees the permissions with raft-ctl user list",
        Error::Unavailable(_) => " (raft-ctl status shows which nodes run)",
        Error::Gone(_) => " (watch without --after, then list the keys)",
        _ => "",
    };
    Failure::from(error).remedy(remedy)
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
