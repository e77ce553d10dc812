//! Node ids, terms, and the rule that ranks ids.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

pub use crate::term::Term;

/// Id of a node. It is a number because the election compares ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub u64);

#[derive(Debug, Error)]
#[error("'{0}' is not an ID: write a number from 0 to 18446744073709551615, such as 3")]
pub struct InvalidId(String);

impl FromStr for Id {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let is_number = text.bytes().all(|b| b.is_ascii_digit());
        let number = if is_number { text.parse().ok() } else { None }; // `parse` alone would accept a plus sign
        number.map(Self).ok_or_else(|| InvalidId(text.chars().take(80).collect::<String>().escape_debug().to_string()))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Decides whether the highest or the lowest id wins an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Rule {
    /// The live node with the highest id becomes the leader (Garcia-Molina 1982).
    #[default]
    Highest,
    /// The live node with the lowest id becomes the leader.
    Lowest,
}

impl Rule {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Highest => "highest",
            Self::Lowest => "lowest",
        }
    }

    /// Returns true if `a` wins an election against `b`.
    pub fn prefers(self, a: Id, b: Id) -> bool {
        match self {
            Self::Highest => a > b,
            Self::Lowest => a < b,
        }
    }
}

#[derive(Debug, Error)]
#[error("there is no rule '{0}': the rules are highest and lowest")]
pub struct UnknownRule(String);

impl FromStr for Rule {
    type Err = UnknownRule;

    fn from_str(text: &str) -> Result<Self, UnknownRule> {
        match text {
            "highest" => Ok(Self::Highest),
            "lowest" => Ok(Self::Lowest),
            _ => Err(UnknownRule(text.chars().take(80).collect::<String>().escape_debug().to_string())),
        }
    }
}
