//! Holds a node with data back after a change of its nodes, or to votes or a lossless mode, until all listed nodes have shown that no
//! write is lost.
//!
//! The node accepts no link before that, and stores nothing, so a mistyped list changes nothing. `change.json` then keeps the past that
//! the node has stated, because slower peers still ask for it. A stored vote shows that the node has the newest log, and voids the file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use netbelt_protocols::replica::change::{self, Obstacle, Past};
use netbelt_protocols::replica::{Replica, Term};
use serde::{Deserialize, Serialize};

use super::cluster_id::NAME_RETRY_INTERVAL;
use crate::identity::files::{CHANGE, DataDirError, read_json, write_durably};
use crate::identity::random_id::RandomId;
use crate::net::advertise::ServerAddress;
use crate::peering::roster::{Heard, Roster};
use crate::replica::api::ReplicaProtocol;
use crate::runtime::error::Error;
use crate::runtime::waiting::ProgressLog;

const FORMAT: u32 = 1;

/// The reason why a node does not start with other nodes, another rule or a safer mode than before.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(
        "{} belongs to the nodes {}. A change needs {needed} of them with their data, but {}, so acknowledged writes could be lost",
        dir.display(), listed(nodes), kept_text(kept)
    )]
    TooFew { dir: PathBuf, nodes: BTreeSet<String>, kept: Vec<String>, needed: usize },
    #[error(
        "{} last ran with the nodes {}, and {peer} {}. One log could overwrite the acknowledged writes of the other",
        dir.display(), listed(nodes), other_text(nodes, theirs)
    )]
    OtherPast { dir: PathBuf, nodes: BTreeSet<String>, peer: String, theirs: BTreeSet<String> },
    #[error("{peer} is empty and assumes that its peers have no data, but {} has data", dir.display())]
    AssumesNoData { dir: PathBuf, peer: String },
}

fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(names.into_iter().map(String::as_str)).join(", ")
}

fn kept_text(kept: &[String]) -> String {
    if kept.is_empty() { "has none".to_owned() } else { format!("has only {}", listed(kept)) }
}

fn other_text(own: &BTreeSet<String>, theirs: &BTreeSet<String>) -> String {
    if theirs == own { "with another rule".to_owned() } else { format!("with the nodes {}", listed(theirs)) }
}

/// What a node answers to a peer that is changing.
#[derive(Serialize, Deserialize)]
pub(super) struct Statement {
    pub(super) incarnation: RandomId,
    /// `None` for an empty directory.
    pub(super) past: Option<Past>,
    pub(super) assumes_no_data: bool,
}

/// The content of `change.json`.
#[derive(Serialize, Deserialize)]
pub(super) struct Change {
    format: u32,
    pub(super) past: Past,
    /// True once the directory's other files have the new nodes.
    pub(super) is_stored: bool,
}

impl Change {
    /// Returns the change that `machine` has not completed, if any.
    pub(super) fn read(dir: &Path, machine: &Replica) -> Result<Option<Self>, DataDirError> {
        let change = read_json(&dir.join(CHANGE), FORMAT)?;
        Ok(if machine.promise().to.is_none() { change } else { None })
    }

    pub(super) fn write(dir: &Path, past: &Past, is_stored: bool) -> Result<(), DataDirError> {
        let change = Self { format: FORMAT, past: past.clone(), is_stored };
        write_durably(dir, CHANGE, |_| serde_json::to_vec(&change).expect("a change is JSON"))
    }

    pub(super) fn remove(dir: &Path) {
        let _ = std::fs::remove_file(dir.join(CHANGE)); // it is usually absent
    }
}

/// What the listed nodes have agreed on.
pub(super) struct Agreement {
    pub(super) directories: BTreeMap<String, RandomId>,
    pub(super) outranking: Option<Term>,
}

/// Waits until all peers state their pasts in one round, because a peer can lose its directory meanwhile,
/// and judges them beside the `past` of the node `me` in `dir`.
pub(super) async fn agree(
    roster: &Roster<ReplicaProtocol>,
    place: &ServerAddress,
    (me, dir): (&str, &Path),
    past: &Past,
    accepts_loss: bool,
) -> Result<Agreement, Error> {
    let dir = dir.to_owned();
    let nodes = past.nodes.clone();
    let refuse = |obstacle| {
        Error::config(match obstacle {
            Obstacle::TooFew { kept, needed } => {
                ChangeError::TooFew { dir: dir.clone(), nodes: nodes.clone(), kept, needed }
            }
            Obstacle::OtherPast { peer, nodes: theirs } => {
                ChangeError::OtherPast { dir: dir.clone(), nodes: nodes.clone(), peer, theirs }
            }
        })
    };
    let peers = roster.peers();
    let mut progress = ProgressLog::default();
    let names = BTreeSet::from_iter(peers.keys().map(ToString::to_string).chain([me.to_owned()]));
    loop {
        let mut pasts = BTreeMap::from([(me.to_owned(), past.clone())]);
        let mut directories = BTreeMap::new();
        let mut silent = Vec::new();
        let questions = peers.iter().map(async |(peer, addr)| (*peer, roster.ask_past(*peer, addr, place).await));
        for (peer, heard) in join_all(questions).await {
            let name = peer.to_string();
            match heard {
                Heard::Nothing => silent.push(name),
                Heard::Conflict(reason) => return Err(Error::Refused { reason }),
                Heard::Past(Statement { past: None, assumes_no_data: true, .. }) => {
                    return Err(Error::config(ChangeError::AssumesNoData { dir, peer: name }));
                }
                Heard::Past(Statement { incarnation, past, .. }) => {
                    directories.insert(name.clone(), incarnation);
                    pasts.extend(past.map(|past| (name, past)));
                }
            }
        }
        if silent.is_empty() {
            return Ok(Agreement { directories, outranking: change::judge(me, &pasts, accepts_loss).map_err(refuse)? });
        }
        if !accepts_loss {
            past.check_kept(names.iter()).map_err(refuse)?;
        }
        let why = format!(
            "the nodes, the rule or the mode have changed, so {me} waits for all nodes, and has no answer from {}",
            listed(&silent)
        );
        progress.report(&why, true);
        roster.set_wait(Some(why));
        tokio::time::sleep(NAME_RETRY_INTERVAL).await;
    }
}
