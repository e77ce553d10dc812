//! The remedies for failed writes and changes of members. `of_client` converts the other errors of the client.

use netbelt_cli::{Code, Failure, Kind};
use netbelt_client::Error;

use crate::tools::remedies::of_client;

pub(super) fn of_write(error: Error) -> Failure {
    let remedy = if matches!(error, Error::Unavailable(_)) { "; nothing was done" } else { "" };
    of_client(error).remedy(remedy)
}

/// A node's rejection of such a request already includes the remedy.
pub(super) fn of_members(error: Error) -> Failure {
    let (kind, code, remedy) = match error {
        Error::Rejected(404, _) => (Kind::No, Some(Code::NotFound), " (raft-ctl members lists the members)"),
        Error::Unavailable(_) => {
            (Kind::NoLeader, None, " (raft-ctl status shows which nodes run; name others with --nodes)")
        }
        Error::Undecided(_) => {
            (Kind::Deadline, Some(Code::OutcomeUnknown), " (raft-ctl members and raft-ctl leader show the result)")
        }
        _ => return of_client(error),
    };
    Failure::of(kind, error).code(code).remedy(remedy)
}
