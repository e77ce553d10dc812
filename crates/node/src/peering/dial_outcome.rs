//! Classifies the result of dialling a peer from a [fixed peer list](super::roster): whether the peer rejects this node, and why.

use hyper::StatusCode;

use super::upgrade::{DialError, KEY_REFUSAL, OTHER_SETTINGS};

/// Error code: another node has the same name as the dialling node. The dialling node checks the JSON field `code`, not the message.
pub(crate) const DUPLICATE: &str = "duplicate-id";
/// Error code: the dialling node is not in the receiver's list of peers.
pub(crate) const UNKNOWN_NODE: &str = "unknown-node";
/// Error code: the dialling node was removed from the cluster. Its name may belong to a new member.
pub(crate) const REMOVED: &str = "removed";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DialOutcome {
    /// The peer accepted this node, rejected it only temporarily, or was unreachable.
    NoConflict,
    /// Another node with this node's name is running.
    Duplicate(String),
    /// The configuration of this node does not match that of the peer.
    Misconfigured(String),
}

impl DialOutcome {
    /// Classifies a dial attempt. `refusal` is the peer's rejection, if any. `is_new` is true if this node has a new data directory.
    pub(crate) fn classify(refusal: Option<Rejection<'_>>, is_new: bool) -> Self {
        let Some(Rejection { status, code, why }) = refusal else { return Self::NoConflict };
        let is_final =
            matches!(status, StatusCode::CONFLICT | StatusCode::UPGRADE_REQUIRED | StatusCode::MISDIRECTED_REQUEST);
        match code {
            Some(DUPLICATE) => Self::Duplicate(why.to_owned()),
            // These errors come from a wrong command line, so waiting cannot fix them. They are permanent even for a new node.
            Some(OTHER_SETTINGS | UNKNOWN_NODE | KEY_REFUSAL) => Self::Misconfigured(why.to_owned()),
            // The statuses in `is_final` normally mean a permanent rejection. If this node's data directory is new, the rejection counts as
            // temporary, because the peers may not know this node yet.
            Some(_) | None if is_final && !is_new => Self::Misconfigured(why.to_owned()),
            Some(_) | None => Self::NoConflict,
        }
    }

    /// Returns the peer's error message if the peer reported that this node's name is already in use.
    pub(crate) fn duplicate(&self) -> Option<&str> {
        match self {
            Self::Duplicate(why) => Some(why),
            Self::NoConflict | Self::Misconfigured(_) => None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rejection<'a> {
    pub(crate) status: StatusCode,
    pub(crate) code: Option<&'a str>,
    pub(crate) why: &'a str,
}

/// Returns the peer's rejection, or `None` if the dial succeeded or failed for another reason.
pub(crate) fn rejection_in<T>(dialled: &Result<T, DialError>) -> Option<Rejection<'_>> {
    match dialled {
        Err(DialError::Refused { status, reason, code, .. }) => {
            Some(Rejection { status: *status, code: code.as_deref(), why: reason })
        }
        Ok(_) | Err(DialError::Connect { .. } | DialError::Http { .. } | DialError::TimedOut { .. }) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_is_classified_by_error_code() {
        let classify =
            |status, code, is_new| DialOutcome::classify(Some(Rejection { status, code, why: "reason" }), is_new);
        let misconfigured = || DialOutcome::Misconfigured("reason".to_owned());
        for is_new in [false, true] {
            assert!(classify(StatusCode::CONFLICT, Some(DUPLICATE), is_new).duplicate().is_some());
            for code in [OTHER_SETTINGS, UNKNOWN_NODE, KEY_REFUSAL] {
                assert_eq!(classify(StatusCode::CONFLICT, Some(code), is_new), misconfigured());
            }
            assert_eq!(classify(StatusCode::SERVICE_UNAVAILABLE, None, is_new), DialOutcome::NoConflict);
        }
        assert_eq!(classify(StatusCode::CONFLICT, None, false), misconfigured());
        assert_eq!(classify(StatusCode::CONFLICT, None, true), DialOutcome::NoConflict);
        assert_eq!(DialOutcome::classify(None, false), DialOutcome::NoConflict);
    }
}
