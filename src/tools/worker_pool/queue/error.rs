//! The errors of requests to a NATS server, and their meaning for the user.

use std::fmt::Display;

use async_nats::jetstream::{self, ErrorCode as Code};

use super::url::QueueUrl;
use crate::command::{Failure, Kind};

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

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The server is down. The request may have taken effect, and can be repeated.
    #[error("{0}")]
    Unavailable(String),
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
    pub(super) fn unavailable(cause: impl Display) -> Self {
        Self::Unavailable(cause.to_string())
    }

    pub(super) fn has_code(&self, code: Code) -> bool {
        matches!(self, Self::Rejected(error) if error.error_code() == code)
    }

    pub(super) fn is_full(&self) -> bool {
        FULL.into_iter().any(|code| self.has_code(code))
    }

    /// Returns true if the same request can succeed later. A server that is starting does not offer JetStream yet.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::Unavailable(_) | Self::Timeout | Self::NoJetStream => true,
            Self::Rejected(error) => TEMPORARY.contains(&error.error_code()),
            Self::Stalled | Self::Denied(_) | Self::TooLarge => false,
        }
    }

    /// Adds the server and a remedy.
    pub(super) fn failure(&self, url: &QueueUrl) -> Failure {
        let server = &url.server;
        let (kind, message) = match self {
            Self::NoJetStream => {
                (Kind::Unreachable, format!("{server} does not offer JetStream. Start it with nats-server -js"))
            }
            Self::Stalled => {
                return Failure::local(format!(
                    "{server} is probably full: {self}. Free space on its disk, and restart it"
                ));
            }
            Self::Denied(_) => {
                (Kind::Peer, format!("{server} denies a permission: {self}. Allow this subject for the user"))
            }
            _ if self.is_temporary() => (Kind::Unreachable, format!("{server} does not answer: {self}")),
            _ if self.is_full() => {
                return Failure::local(format!("{server} is full: {self}. Free space there, or raise its limit"));
            }
            _ if self.has_code(Code::STREAM_NOT_FOUND) => {
                (Kind::No, format!("there is no queue {url}. Check the name, or submit jobs first"))
            }
            _ => (Kind::Peer, format!("{server} rejected a request: {self}")),
        };
        Failure::new(kind, message)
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
