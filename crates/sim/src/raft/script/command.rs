//! Parses the script commands that are specific to Raft.

use super::node::{RaftScript, Setting};
use crate::script::{Words, settings};

pub enum Own {
    /// Proposes a command on a node.
    Propose(usize, String),
    /// Requests a linearizable read from a node.
    Read(usize),
    /// Makes a node take a snapshot and compact its log.
    Snapshot(usize),
    /// Transfers leadership from the first node to the second.
    Transfer(usize, usize),
    /// Requests the leader to add a node. The given options override the default settings for the new node.
    Add(usize, Vec<Setting>),
    /// Requests the leader to remove a node.
    Remove(usize),
    /// Shows how far a leader has replicated its log to each follower.
    Progress(usize),
}

pub(super) const USAGES: &[&str] =
    &["propose N TEXT", "read N", "snapshot N", "transfer N M", "add N [OPTION=..]", "remove N", "progress N"];

pub(super) fn parse(name: &str, words: &mut Words<'_>) -> Result<Option<Own>, String> {
    Ok(Some(match name {
        "propose" => {
            let (node, text) = words.node_and_text("TEXT")?;
            Own::Propose(node, text)
        }
        "read" => Own::Read(words.node()?),
        "snapshot" => Own::Snapshot(words.node()?),
        "transfer" => Own::Transfer(words.node()?, words.node()?),
        "add" => Own::Add(words.node()?, settings::<RaftScript>(words)?),
        "remove" => Own::Remove(words.node()?),
        "progress" => Own::Progress(words.node()?),
        _ => return Ok(None),
    }))
}
