//! Converts the Raft machine's errors into HTTP error responses.

use hyper::StatusCode;
use netbelt_protocols::kv::request::{Rejection, Reply, UserError};
use netbelt_protocols::raft;
use netbelt_protocols::replicated::{Answer, RequestError};
use serde::Serialize;
use serde_json::json;

use crate::limits::budget::Budget;
use crate::reply::{self, Refusal, json_within};

/// The state machine's response to a request.
pub(super) type RequestResult<R> = Result<Answer<R>, RequestError>;

impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        let refused_with = |code| Self::new(code, &error.to_string());
        match error {
            RequestError::NoLeader | RequestError::TooLate => {
                refused_with(StatusCode::SERVICE_UNAVAILABLE).retry_after(1)
            }
            RequestError::Overloaded => Self::overloaded(),
            RequestError::ViewClosed => refused_with(StatusCode::GONE),
            RequestError::OutcomeUnknown => Self::outcome_unknown(),
            RequestError::Refused(why) => admin_error(why),
        }
    }
}

pub(in crate::raft) trait Accepted: Sized {
    /// Turns a rejection into its error response.
    fn accepted(self) -> Result<Self, Refusal>;
}

impl Accepted for Reply {
    fn accepted(self) -> Result<Self, Refusal> {
        if let Self::Rejected { version, oldest, why } = self { Err(rejection(why, oldest, version)) } else { Ok(self) }
    }
}

/// `oldest` and `latest` are the versions that can be read.
pub(super) fn rejection(why: Rejection, oldest: u64, latest: u64) -> Refusal {
    let (status, code) = match why {
        Rejection::Compacted => {
            let error = format!("{why}: the oldest is {oldest}. Read again without a version");
            return Refusal::with_body(
                StatusCode::GONE,
                &json!({ "error": error, "code": "compacted", "oldest": oldest }),
            );
        }
        Rejection::Future => {
            let error = format!("{why}: the latest is {latest}");
            return Refusal::with_body(
                StatusCode::BAD_REQUEST,
                &json!({ "error": error, "code": "future", "version": latest }),
            );
        }
        Rejection::Denied(denial) => return denial.into(),
        Rejection::Users(UserError::UserExists | UserError::RoleExists) => (StatusCode::CONFLICT, "user_exists"),
        Rejection::Users(UserError::NoUser | UserError::NoRole) => (StatusCode::NOT_FOUND, "no_user"),
        Rejection::Users(UserError::NoRootUser | UserError::NoRootRole | UserError::RootNeeded) => {
            (StatusCode::CONFLICT, "needs_root")
        }
        Rejection::Users(_) => (StatusCode::BAD_REQUEST, "bad_user"),
        Rejection::NotEmpty => (StatusCode::CONFLICT, "not_empty"),
        Rejection::NoRestore => (StatusCode::GONE, "no_restore"),
        Rejection::BadRestore => (StatusCode::BAD_REQUEST, "bad_restore"),
        Rejection::KeySize => (StatusCode::BAD_REQUEST, "bad_key"),
        Rejection::ValueSize | Rejection::RequestSize => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
        Rejection::TooManyOperations => (StatusCode::BAD_REQUEST, "too_many_operations"),
        Rejection::DuplicateKey => (StatusCode::BAD_REQUEST, "duplicate_key"),
        Rejection::TtlRange => (StatusCode::BAD_REQUEST, "bad_ttl"),
        Rejection::NoLease => (StatusCode::NOT_FOUND, "no_lease"),
        Rejection::LeaseExists => (StatusCode::CONFLICT, "lease_exists"),
        Rejection::NoKey => (StatusCode::NOT_FOUND, "no_key"),
        Rejection::NotSwitched => (StatusCode::SERVICE_UNAVAILABLE, "not_switched"),
    };
    Refusal::with_code(status, code, &why.to_string())
}

/// Converts a rejected membership change or leadership transfer into an error response.
fn admin_error(why: raft::Refusal) -> Refusal {
    use raft::Refusal as Why;
    let error = |status| Refusal::new(status, &why.to_string());
    match why {
        Why::NotLeader => error(StatusCode::SERVICE_UNAVAILABLE).retry_after(1),
        Why::NotReady | Why::ChangePending => error(StatusCode::CONFLICT).retry_after(1),
        Why::AlreadyAMember | Why::LastVoter | Why::CannotLead => error(StatusCode::CONFLICT),
        Why::NotAMember => error(StatusCode::NOT_FOUND),
        Why::NotTakenOver => error(StatusCode::GATEWAY_TIMEOUT),
    }
}

/// Answers with a body that its escapes can make too large for the node. One value always fits.
pub(super) fn json_if_it_fits(body: &impl Serialize) -> Result<reply::Reply, Refusal> {
    json_within(2 * Budget::of_process().results(), body)
}
