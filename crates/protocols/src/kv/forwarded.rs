//! The encoding of a reply that a leader sends to a follower.
//!
//! An [`Outcome`] has its own encoding. Every other reply is sent as the value of a failed condition with the version 0, which no key has.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{Wire, WireError, at_end, put_sized, take_bool, take_sized};

use super::codec::{Field, decode};
use super::command::{Outcome, Versioned};
use super::request::Reply;

impl Reply {
    /// Returns the outcome that has the same bytes.
    pub(crate) fn as_sent(&self) -> Outcome {
        match self {
            Self::Outcome(outcome) => outcome.clone(),
            Self::Skipped => Outcome::Deleted { existed: false },
            Self::Txn { .. }
            | Self::Leases { .. }
            | Self::Done { .. }
            | Self::Restored { .. }
            | Self::Rejected { .. }
            | Self::Record(_) => {
                let mut value = BytesMut::with_capacity(self.size());
                self.put(&mut value);
                Outcome::ConditionFailed { current: Some(Versioned { value: value.freeze(), version: 0 }) }
            }
        }
    }

    pub(crate) fn from_sent(outcome: Outcome) -> Self {
        if let Outcome::ConditionFailed { current: Some(Versioned { value, version: 0 }) } = &outcome
            && let Ok(reply) = decode(value.clone())
        {
            return reply;
        }
        Self::Outcome(outcome)
    }
}

impl Wire for Reply {
    fn encode(&self, out: &mut BytesMut) {
        match self.as_sent() {
            Outcome::Set { version } => {
                out.put_u8(2);
                out.put_u64(version);
            }
            Outcome::Deleted { existed } => out.put_slice(&[3, existed.into()]),
            Outcome::ConditionFailed { current: None } => out.put_u8(4),
            Outcome::ConditionFailed { current: Some(Versioned { value, version }) } => {
                out.put_u8(5);
                out.put_u64(version);
                put_sized(out, &value);
            }
            Outcome::FailedEarlier => out.put_u8(6),
            Outcome::Forgotten => out.put_u8(7),
            Outcome::ClusterInitialized { cluster } => {
                out.put_u8(8);
                out.put_u64(cluster);
            }
            Outcome::NameTaken => out.put_u8(9),
            Outcome::NameForgotten => out.put_u8(12),
        }
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let outcome = match bytes.try_get_u8()? {
            2 => Outcome::Set { version: bytes.try_get_u64()? },
            3 => Outcome::Deleted { existed: take_bool(&mut bytes)? },
            4 => Outcome::ConditionFailed { current: None },
            5 => {
                let version = bytes.try_get_u64()?;
                Outcome::ConditionFailed { current: Some(Versioned { version, value: take_sized(&mut bytes)? }) }
            }
            6 => Outcome::FailedEarlier,
            7 => Outcome::Forgotten,
            8 => Outcome::ClusterInitialized { cluster: bytes.try_get_u64()? },
            9 => Outcome::NameTaken,
            12 => Outcome::NameForgotten,
            value => return Err(WireError::Unknown { what: "forwarding result", value }),
        };
        at_end(&bytes).map(|()| Self::from_sent(outcome))
    }
}
