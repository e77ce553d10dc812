//! Converts the Raft machine's errors into HTTP error responses.

use hyper::StatusCode;

use crate::http::reply::Refusal;
use netbelt_protocols::raft;
use netbelt_protocols::replicated::{Answer, RequestError};

/// The state machine's response to a request.
pub(super) type RequestResult = Result<Answer, RequestError>;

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

/// Extracts the payload of type `T` from `answer`. Panics if the answer has another type.
pub(super) fn unwrap_answer<T: TryFrom<Answer>>(answer: Answer) -> T {
    T::try_from(answer).ok().expect("each kind of request has its kind of answer")
}
