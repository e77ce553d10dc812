//! The hello message, in which nodes exchange their identities at the start of a connection.

use std::fmt;
use std::str::FromStr;

use crate::net::identity::boot_history::{Boot, BootHistory, InvalidBootHistory};
use crate::net::identity::random_id::RandomId;
use netbelt_machines::founding::Introduction;

/// The identity that a node sends to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub cluster: Option<RandomId>,
    /// Random id of the sender's data directory.
    pub incarnation: RandomId,
    /// The random ids of the sender's most recent starts.
    pub starts: BootHistory,
    /// The id of an earlier start of the sender that is too old to be in `starts`. Sent if the receiver has seen no later start.
    pub proof: Option<Boot>,
    /// False while the sender is a new node that still waits for its peers. `None` if the sender runs an older version.
    pub has_begun: Option<bool>,
    /// The receiver's identity as stored by the sender.
    pub knows: Option<Known>,
}

/// The identity that a node has stored for a peer. The text form is the directory id and an optional start count: `3c.. 17`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Known {
    pub incarnation: RandomId,
    /// Sequence number of the peer's latest start that this node knows.
    pub start: Option<u64>,
}

impl fmt::Display for Known {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.incarnation)?;
        self.start.map_or(Ok(()), |start| write!(f, " {start}"))
    }
}

impl FromStr for Known {
    type Err = InvalidBootHistory;

    fn from_str(text: &str) -> Result<Self, InvalidBootHistory> {
        let (incarnation, start) = match text.split_once(' ') {
            Some((incarnation, start)) => (incarnation, Some(start.parse().map_err(|_| InvalidBootHistory)?)),
            None => (text, None),
        };
        Ok(Self { incarnation: incarnation.parse().map_err(|_| InvalidBootHistory)?, start })
    }
}

impl Hello {
    /// Returns true if this message contains `start`, which proves that the sender's data directory has a record of that start.
    pub fn proves(&self, start: Boot) -> bool {
        self.starts.contains(start) || self.proof == Some(start)
    }

    /// Returns true if the id of the sender's start with this number must be requested separately. That is so if the start is too old to be
    /// in `starts`, and `proof` is `None`.
    pub fn may_prove(&self, start: u64) -> bool {
        self.proof.is_none() && self.starts.is_before_oldest(start)
    }

    pub(super) fn introduction(&self) -> Introduction {
        Introduction {
            incarnation: self.incarnation.0,
            has_begun: self.has_begun.unwrap_or(true),
            knows: self.knows.map(|known| known.incarnation.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_peer_identity_round_trips_through_text() {
        for text in ["00000000000000aa", "00000000000000aa 17"] {
            assert_eq!(text.parse::<Known>().unwrap().to_string(), text);
        }
        for text in ["", "17", "00000000000000aa ", "00000000000000aa -1", "00000000000000aa 1 2", "00000000000000ax 1"]
        {
            assert!(text.parse::<Known>().is_err(), "{text}");
        }
    }
}
