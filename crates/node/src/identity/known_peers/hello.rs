//! The hello message, in which nodes exchange their identities at the start of a connection.

use std::fmt;
use std::str::FromStr;

use netbelt_protocols::founding::Introduction;

use crate::identity::boot_history::{Boot, BootHistory, InvalidBootHistory};
use crate::identity::random_id::RandomId;

/// The identity that a node sends to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub cluster: Option<RandomId>,
    /// Random id of the sender's data directory.
    pub incarnation: RandomId,
    /// The random ids of the sender's most recent starts.
    pub starts: BootHistory,
    /// Each start of a node gets a random id, but `starts` lists only the recent ids. If the sender's last start that the receiver knows of
    /// is too old for that list, this field holds the id of that start.
    pub proof: Option<Boot>,
    /// False if the sender is a new node that has not been admitted to the cluster yet.
    pub has_begun: bool,
    /// The receiver's identity as stored by the sender.
    pub knows: Option<Known>,
}

/// The identity that a node has stored for a peer: the id of the peer's data directory and, optionally, how many times the peer has
/// started. The text form is `3c.. 17`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Known {
    pub incarnation: RandomId,
    /// How many times the peer has started, as far as this node knows.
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
    /// Returns true if this message contains `start`, the random id of one start of the sender. The id proves that the sender's data
    /// directory has recorded that start.
    pub fn proves(&self, start: Boot) -> bool {
        self.starts.contains(start) || self.proof == Some(start)
    }

    /// Returns true if another hello could still prove that the sender's data directory has recorded the start with number `start`. That is
    /// possible if the start is too old to be listed in `starts`, and this hello has no `proof`.
    pub fn may_prove(&self, start: u64) -> bool {
        self.proof.is_none() && self.starts.is_before_oldest(start)
    }

    /// Returns the number of the last start that the sender has seen of the data directory `incarnation`.
    pub(crate) fn last_boot_of(&self, incarnation: RandomId) -> Option<u64> {
        self.knows.filter(|known| known.incarnation == incarnation)?.start
    }

    pub(super) fn introduction(&self) -> Introduction {
        Introduction {
            incarnation: self.incarnation.0,
            has_begun: self.has_begun,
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
