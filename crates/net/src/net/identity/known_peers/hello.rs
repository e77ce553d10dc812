//! The hello, in which nodes exchange their identities at the start of a connection.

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
    /// The sender's most recent boots.
    pub starts: BootHistory,
    /// An older boot of the sender, included if the receiver requested it.
    pub proof: Option<Boot>,
    /// True if the sender has completed the founding. `None` from older versions, which start without waiting.
    pub has_begun: Option<bool>,
    /// The receiver's identity as stored by the sender.
    pub knows: Option<Known>,
}

/// The identity that a node has stored for a peer. The text form is `3c.. 17`, or `3c..` without a boot number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Known {
    pub incarnation: RandomId,
    /// Number of the peer's latest known boot.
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
    /// Returns true if this hello shows that `start` is in the sender's boot history.
    pub fn proves(&self, start: Boot) -> bool {
        self.starts.contains(start) || self.proof == Some(start)
    }

    /// Returns true if the sender may still prove boot `start` on request: the boot is too old to be in this hello, and the hello has no
    /// proof yet.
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
    fn known_identity_round_trips_and_invalid_text_is_rejected() {
        for text in ["00000000000000aa", "00000000000000aa 17"] {
            assert_eq!(text.parse::<Known>().unwrap().to_string(), text);
        }
        for text in ["", "17", "00000000000000aa ", "00000000000000aa -1", "00000000000000aa 1 2", "00000000000000ax 1"]
        {
            assert!(text.parse::<Known>().is_err(), "{text}");
        }
    }
}
