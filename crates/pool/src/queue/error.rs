//! The errors of requests to a NATS server, and of its workers.

use async_nats::ConnectError;
use async_nats::jetstream::{self, ErrorCode as Code};

const FULL: [Code; 5] = [
    Code::STREAM_CREATE,
    Code::STREAM_STORE_FAILED,
    Code::INSUFFICIENT_RESOURCES,
    Code::STORAGE_RESOURCES_EXCEEDED,
    Code::ACCOUNT_RESOURCES_EXCEEDED,
];
/// The server is overloaded, or its cluster lacks a leader or a member.
const TEMPORARY: [Code; 10] = [
    Code::CLUSTER_INCOMPLETE,
    Code::CLUSTER_NO_PEERS,
    Code::CLUSTER_NOT_AVAILABLE,
    Code::CLUSTER_NOT_LEADER,
    Code::CONSUMER_OFFLINE,
    Code::CONSUMER_OFFLINE_REASON,
    Code::STREAM_OFFLINE,
    Code::STREAM_OFFLINE_REASON,
    Code::STREAM_DUPLICATE_MESSAGE_CONFLICT,
    Code::STREAM_TOO_MANY_REQUESTS,
];

type Cause = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Credentials(std::io::Error),
    #[error("the login is refused")]
    Login,
    #[error(transparent)]
    Tls(ConnectError),
    #[error(transparent)]
    Connect(ConnectError),
    #[error("it is not in a cluster")]
    NoCluster,
    #[error("there is no run {0}")]
    NoRun(String),
    /// The machine of a worker cannot run the program.
    #[error("{0}. This worker stops, and leaves the jobs in the queue")]
    Broken(String),
    /// A callback has ended the operation.
    #[error("aborted")]
    Aborted,
    /// The server is down. The request may have taken effect, and can be repeated.
    #[error(transparent)]
    Unavailable(Cause),
    /// Like `Unavailable`.
    #[error("the request timed out")]
    Timeout,
    /// The server accepts new connections, but does not answer the request on them either.
    #[error("it accepts connections, but its storage does not answer")]
    Stalled,
    #[error("it does not offer JetStream")]
    NoJetStream,
    #[error("{0}")]
    Rejected(jetstream::Error),
    /// The server's text on a missing permission.
    #[error("{0}")]
    Denied(String),
    #[error("a message is larger than its max_payload")]
    TooLarge,
}

impl Error {
    pub(super) fn unavailable(cause: impl Into<Cause>) -> Self {
        Self::Unavailable(cause.into())
    }

    pub(super) fn has_code(&self, code: Code) -> bool {
        matches!(self, Self::Rejected(error) if error.error_code() == code)
    }

    pub fn is_full(&self) -> bool {
        FULL.into_iter().any(|code| self.has_code(code))
    }

    /// Returns true if the same request can succeed later. A server that is starting does not offer JetStream yet.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Unavailable(_) | Self::Timeout | Self::NoJetStream => true,
            Self::Rejected(error) => TEMPORARY.contains(&error.error_code()),
            _ => false,
        }
    }

    pub fn is_missing_queue(&self) -> bool {
        self.has_code(Code::STREAM_NOT_FOUND)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overload_and_offline_streams_are_temporary() {
        for (code, is_temporary) in [(10158, true), (10167, true), (10118, true), (10059, false), (10077, false)] {
            let error = serde_json::from_value(serde_json::json!({ "code": 500, "err_code": code })).unwrap();
            assert_eq!(Error::Rejected(error).is_temporary(), is_temporary, "{code}");
        }
    }
}
