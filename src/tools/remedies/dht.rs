//! The errors of `dht-node`, `dht-put` and `dht-get`.

use netbelt_cli::helpers::bind_failure;
use netbelt_cli::{Code, Failure, Kind};
use netbelt_node::dht::Error;

pub(crate) fn of_dht(error: Error) -> Failure {
    let (kind, remedy) = match error {
        Error::Bind(error) => return bind_failure(error),
        Error::Partial(error, state) => return of_dht(*error).remedy(format!("; {state}")),
        Error::InvalidKey(_) => (Kind::Local, ". Restore it, or name another file with --key"),
        Error::InvalidName(_) | Error::TooLarge => (Kind::Usage, ""),
        Error::Unresolved(_) => (Kind::NameNotFound, ""),
        Error::Unreachable(_) => (Kind::Unreachable, ". Check that a node runs there, or start one with dht-node"),
        Error::TimedOut(..) => (Kind::Deadline, ": set a longer --timeout"),
        Error::NotFound(_) | Error::Conflict(_) | Error::NotStored(_) => (Kind::No, ""),
        Error::TooFewCopies(..) => (Kind::No, ": see --min-copies"),
        Error::WrongHash(_) => (Kind::Peer, ". If the value has an owner, ask for KEY/NAME"),
        Error::Forged(_) | Error::Damaged(_) | Error::Rejected(_) => (Kind::Peer, ""),
        _ => (Kind::Local, ""),
    };
    let code = match error {
        Error::NotFound(_) => Some(Code::NotFound),
        Error::Conflict(_) => Some(Code::ConditionFailed),
        Error::NotStored(_) | Error::TooFewCopies(..) => Some(Code::TooFewCopies),
        _ => None,
    };
    Failure::of(kind, error).code(code).remedy(remedy)
}
