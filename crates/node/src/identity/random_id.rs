//! Random ids of data directories and clusters, and member addresses that can be tied to one data directory.

use std::fmt;
use std::str::FromStr;

use netbelt_protocols::raft::Seat;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A random id of a data directory, cluster or boot. The text form has 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct RandomId(pub u64);

impl fmt::Display for RandomId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for RandomId {
    type Err = InvalidRandomId;

    fn from_str(text: &str) -> Result<Self, InvalidRandomId> {
        if text.len() != 16 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidRandomId);
        }
        u64::from_str_radix(text, 16).map(Self).map_err(|_| InvalidRandomId)
    }
}

impl TryFrom<String> for RandomId {
    type Error = InvalidRandomId;

    fn try_from(text: String) -> Result<Self, InvalidRandomId> {
        text.parse()
    }
}

impl From<RandomId> for String {
    fn from(id: RandomId) -> Self {
        id.to_string()
    }
}

#[derive(Clone, Copy, Debug, Error)]
#[error("not 16 hexadecimal digits")]
pub struct InvalidRandomId;

/// A member's address in the cluster configuration: `HOST:PORT`, or `HOST:PORT#ID` with the random id of the member's data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberAddr {
    /// `HOST:PORT`, or empty if unknown.
    pub addr: String,
    /// If set, this member is accepted only if its data directory has this id.
    pub incarnation: Option<RandomId>,
}

impl MemberAddr {
    /// Parses `HOST:PORT` or `HOST:PORT#INCARNATION`.
    pub fn of(text: &str) -> Self {
        match text.rsplit_once('#').map(|(addr, id)| (addr, id.parse())) {
            Some((addr, Ok(incarnation))) => {
                Self { addr: Seat::strip(addr).to_owned(), incarnation: Some(incarnation) }
            }
            Some((_, Err(InvalidRandomId))) | None => Self { addr: Seat::strip(text).to_owned(), incarnation: None },
        }
    }
}

impl fmt::Display for MemberAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.incarnation {
            Some(incarnation) => write!(f, "{}#{incarnation}", self.addr),
            None => f.write_str(&self.addr),
        }
    }
}
