//! The error of the client and of the node.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use netbelt_base::bind::BindError;
use netbelt_base::helpers::counted;
use netbelt_protocols::dht::large::Damaged;
use netbelt_protocols::dht::name::InvalidName;
use netbelt_protocols::kademlia::{Refusal, Stored};

use crate::net::driver::Stopped;

/// The reason why an operation of a [`Client`](super::Client) or a [`Node`](super::Node) failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The socket cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// This action of the operating system failed.
    #[error("cannot {0}: {1}")]
    System(&'static str, #[source] io::Error),
    /// This action on this file failed.
    #[error("cannot {0} {path}: {2}", path = .1.display())]
    File(&'static str, PathBuf, #[source] io::Error),
    /// Another node has locked this state file.
    #[error("another node uses {}", .0.display())]
    StateInUse(PathBuf),
    /// This file does not contain a key.
    #[error("{} is not a key file: a key file has 64 hexadecimal digits", .0.display())]
    InvalidKey(PathBuf),
    /// This key file was created, but does not exist.
    #[error("the key file {} was deleted right after it was created", .0.display())]
    KeyDeleted(PathBuf),
    /// The name of the value is invalid.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// The value has more than 2 MiB.
    #[error("the value is too large: a value has at most 2 MiB")]
    TooLarge,
    /// The task of the local node has ended.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// No bootstrap node has an address.
    #[error("{0}")]
    Unresolved(String),
    /// No node responded.
    #[error("{0}")]
    Unreachable(String),
    /// A time limit expired. Holds the outcome and the age of the client.
    #[error("{0} within {time}, because some nodes answered late or not at all", time = humantime::format_duration(*.1))]
    TimedOut(&'static str, Duration),
    /// No node has the value, one of its chunks, or a host for the torrent.
    #[error("{0}")]
    NotFound(String),
    /// This many nodes returned data for an id that is not its hash. A named value cannot be verified from its id alone.
    #[error("cannot verify the value: {} returned data that does not match this id", nodes(*.0))]
    WrongHash(usize),
    /// This many nodes returned a value with a wrong signature, and no node returned a valid one.
    #[error("found only forged values: {} returned data that the owner has not signed", nodes(*.0))]
    Forged(usize),
    /// The chunks of a large value do not match their index.
    #[error(transparent)]
    Damaged(#[from] Damaged),
    /// The network has another version of the value, which prevents this write or has replaced it.
    #[error("{0}")]
    Conflict(String),
    /// The network has no room for the value.
    #[error("{0}")]
    NotStored(String),
    /// All nodes rejected the write.
    #[error("no node accepted it: {}", outcome(.0))]
    Rejected(Stored),
    /// The value has fewer copies than this minimum.
    #[error("too few copies: {text}. The minimum is {1}", text = outcome(.0))]
    TooFewCopies(Stored, usize),
    /// The write of a large value ended with this error. The text tells how far it came.
    #[error("{0}; {1}")]
    Partial(#[source] Box<Error>, String),
}

impl Error {
    pub(super) fn file(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::File(doing, path.to_owned(), source)
    }
}

pub(super) fn nodes(count: usize) -> String {
    counted(count as u64, "node")
}

/// Returns, as text, how many nodes had each outcome.
pub fn outcome(stored: &Stored) -> String {
    let mut text = format!("stored on {}", nodes(stored.copies));
    for (code, count) in &stored.refused {
        text += &format!(", rejected by {count} ({code}: {})", reason(*code));
    }
    if stored.missing > 0 {
        text += &format!(", {} confirmed it but did not keep it", stored.missing);
    }
    if stored.silent > 0 {
        text += &format!(", {} did not answer", stored.silent);
    }
    text
}

/// Returns the meaning of an error code (BEPs 5 and 44).
const fn reason(code: i64) -> &'static str {
    match code {
        Refusal::SERVER => "the node is full or has a problem",
        Refusal::PROTOCOL => "invalid token or arguments",
        Refusal::UNKNOWN_METHOD => "does not store values",
        Refusal::TOO_BIG => "value too large",
        Refusal::BAD_SIGNATURE => "invalid signature",
        Refusal::SALT_TOO_BIG => "salt too large",
        Refusal::CAS_MISMATCH => "has another value",
        Refusal::SEQ_TOO_OLD => "has a newer value",
        _ => "unknown reason",
    }
}
