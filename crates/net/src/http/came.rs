//! Classifies the result of dialling a peer of a [roster](super::roster): whether the peer rejects this node, and why.

use std::collections::BTreeMap;

use hyper::StatusCode;

use super::upgrade::DialError;
use netbelt_machines::node_id::NodeId;

/// Error code: another node has the dialler's name. The dialler checks the code in `{"error":"..","code":".."}`, not the message.
pub(super) const DUPLICATE: &str = "duplicate-id";
/// Error code: a setting that must be the same on all nodes differs.
pub(super) const OTHER_SETTINGS: &str = "other-settings";
/// Error code: the dialler is not a peer of the node that it dialled.
pub(super) const STRANGER: &str = "unknown-node";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Came {
    /// The peer has no permanent objection to this node, or was unreachable.
    Well,
    /// Another node with this node's name is running.
    Duplicate(String),
    /// The configuration of this node does not match that of the peer.
    Otherwise(String),
}

impl Came {
    /// Classifies a dial attempt by its rejection, if any. `is_new` is true if this node has a new data directory.
    pub(super) fn of(refusal: Option<Refused<'_>>, is_new: bool) -> Self {
        let Some(Refused { status, code, why }) = refusal else { return Self::Well };
        let is_final =
            matches!(status, StatusCode::CONFLICT | StatusCode::UPGRADE_REQUIRED | StatusCode::MISDIRECTED_REQUEST);
        match code {
            Some(DUPLICATE) => Self::Duplicate(why.to_owned()),
            // Waiting cannot fix a wrong command line, so these errors are permanent even for a new node.
            Some(OTHER_SETTINGS | STRANGER) => Self::Otherwise(why.to_owned()),
            // For a new node, other rejections are temporary: it waits until its peers know it.
            Some(_) | None if is_final && !is_new => Self::Otherwise(why.to_owned()),
            Some(_) | None => Self::Well,
        }
    }

    /// Returns the peer's error message if the peer reported another node with this node's name.
    pub(super) fn duplicate(&self) -> Option<&str> {
        match self {
            Self::Duplicate(why) => Some(why),
            Self::Well | Self::Otherwise(_) => None,
        }
    }
}

/// Returns the error message of the first peer that reported another node with this node's name.
pub(super) fn duplicate_in(calls: &BTreeMap<NodeId, Came>) -> Option<&str> {
    calls.values().find_map(Came::duplicate)
}

/// Derives the error code from the message, because older versions send no code. Otherwise, during a rolling upgrade, a restarted node
/// could not join an older peer that still holds the node's previous connection.
fn code_in_words(why: &str) -> Option<&'static str> {
    let words = [
        ("there are two nodes ", DUPLICATE),
        ("the settings of ", OTHER_SETTINGS),
        (" is none of the peers of ", STRANGER),
    ];
    words.into_iter().find(|(words, _)| why.contains(words)).map(|(_, code)| code)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Refused<'a> {
    pub(super) status: StatusCode,
    pub(super) code: Option<&'a str>,
    pub(super) why: &'a str,
}

/// Returns the peer's rejection, or `None` if the dial succeeded or failed for another reason.
pub(super) fn refusal_in<T>(dialled: &Result<T, DialError>) -> Option<Refused<'_>> {
    match dialled {
        Err(DialError::Refused { status, reason, code, .. }) => {
            Some(Refused { status: *status, code: code.as_deref().or_else(|| code_in_words(reason)), why: reason })
        }
        Ok(_) | Err(DialError::Connect { .. } | DialError::Http { .. } | DialError::TimedOut { .. }) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_node_tolerates_only_conflicts_without_error_code() {
        let came = |status, code, is_new| Came::of(Some(Refused { status, code, why: "reason" }), is_new);
        let otherwise = || Came::Otherwise("reason".to_owned());
        for is_new in [false, true] {
            assert!(came(StatusCode::CONFLICT, Some(DUPLICATE), is_new).duplicate().is_some());
            for code in [OTHER_SETTINGS, STRANGER] {
                assert_eq!(came(StatusCode::CONFLICT, Some(code), is_new), otherwise());
            }
            assert_eq!(came(StatusCode::SERVICE_UNAVAILABLE, None, is_new), Came::Well);
        }
        assert_eq!(came(StatusCode::CONFLICT, None, false), otherwise());
        assert_eq!(came(StatusCode::CONFLICT, None, true), Came::Well);
        assert_eq!(Came::of(None, false), Came::Well);
    }

    #[test]
    fn rejection_without_code_is_classified_by_message() {
        let refused = |reason: &str| {
            let (addr, reason) = ("127.0.0.1:1".to_owned(), reason.to_owned());
            let dialled: Result<(), _> =
                Err(DialError::Refused { addr, status: StatusCode::CONFLICT, reason, code: None });
            Came::of(refusal_in(&dialled), true)
        };
        assert!(refused("there are two nodes 3: one answers at 127.0.0.1:1").duplicate().is_some());
        assert!(matches!(refused("the settings of 3 are not those of 1"), Came::Otherwise(_)));
        assert!(matches!(refused("4 is none of the peers of 1, which are 2, 3"), Came::Otherwise(_)));
        assert_eq!(refused("3 has a new, empty data directory"), Came::Well);
    }
}
