//! Changes the list of nodes, or begins to vote, between a stop and a start of all nodes. Also enters a lossless mode, which a node can do
//! while its peers run.
//!
//! Each node with data first gets the [`Past`] of every listed node, and [`judge`]s whether they hold all acknowledged writes. It then
//! [rejoins](super::Ask::Rejoin), as the new and empty nodes do, so that only the newest log of all can win the next election.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::mutant;
use netbelt_wire::quorum::majority;
use rand_chacha::rand_core::Rng;
use serde::{Deserialize, Serialize};

use super::node::Replica;
use super::record::{Promise, Record};
use super::types::{Entry, Epoch, Payload, Position, Term};
use crate::protocol::Effects;

/// The cluster in which a data directory was last used, and the directory's standing in it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Past {
    pub nodes: BTreeSet<String>,
    pub has_voted: bool,
    /// True if each write is known to have needed a majority.
    pub was_lossless: bool,
    /// False if the node was still rejoining.
    pub is_complete: bool,
    pub term: u64,
    /// The term and the offset of the last write.
    pub last_write: (u64, u64),
}

/// The reason why a change could lose acknowledged writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Only the old nodes in `kept` are listed and have their data.
    TooFew { kept: Vec<String>, needed: usize },
    /// The log of `peer` continues the cluster of `nodes`, so the two logs cannot be ranked.
    OtherPast { peer: String, nodes: BTreeSet<String> },
}

impl Past {
    /// Fails unless `kept` has enough of the old nodes to include a copy of each acknowledged write.
    pub fn check_kept<'a>(&self, kept: impl Iterator<Item = &'a String>) -> Result<(), Obstacle> {
        let kept: Vec<_> = kept.filter(|name| self.nodes.contains(*name)).cloned().collect();
        let is_on_majority = self.was_lossless || mutant!("replica_change_drops_unvoted_node");
        let needed = if is_on_majority { majority(self.nodes.len()) } else { self.nodes.len() };
        if kept.len() >= needed { Ok(()) } else { Err(Obstacle::TooFew { kept, needed }) }
    }
}

/// Decides whether the node `me` may go on. `pasts` has each listed node that has data, including `me`. Returns the term of the entry that
/// `me` must append to outrank the other logs, if any.
pub fn judge(me: &str, pasts: &BTreeMap<String, Past>, accepts_loss: bool) -> Result<Option<Term>, Obstacle> {
    let own = &pasts[me];
    let is_comparable = |past: &Past| match (own.has_voted, past.has_voted) {
        (true, true) => past.nodes == own.nodes,
        (false, false) => past.nodes == own.nodes || accepts_loss,
        (true, false) | (false, true) => false,
    };
    if let Some((peer, past)) = pasts.iter().find(|(_, past)| !is_comparable(past))
        && !mutant!("replica_change_mixes_clusters")
    {
        return Err(Obstacle::OtherPast { peer: peer.clone(), nodes: past.nodes.clone() });
    }
    let kept = pasts.iter().filter(|(_, past)| past.is_complete || mutant!("replica_change_counts_rejoiner"));
    if !accepts_loss {
        let was_lossless = pasts.values().all(|past| past.was_lossless);
        Past { was_lossless, ..own.clone() }.check_kept(kept.map(|(name, _)| name))?;
    }
    // Without votes, an idle node can have elected itself, so the last write ranks the logs.
    let newest = pasts.iter().max_by_key(|(name, past)| (past.last_write, Reverse(*name)));
    let is_newest = newest.is_some_and(|(name, _)| name == me) && !mutant!("replica_change_ranks_by_last_entry");
    let highest = pasts.values().map(|past| Term(past.term)).max();
    Ok(if is_newest && !own.has_voted { highest.map(Term::next) } else { None })
}

impl Replica {
    /// Returns the past of a node that has just been recovered from a directory of the cluster `nodes`.
    pub fn past(&self, nodes: BTreeSet<String>, has_voted: bool, was_lossless: bool) -> Past {
        let (term, offset) = self.log.last_write().reach();
        let is_alone = nodes.len() == 1;
        Past {
            nodes,
            has_voted: has_voted || is_alone,
            was_lossless,
            is_complete: self.vote.to.is_some(),
            term: self.vote.term.max(self.log.last().epoch.term).0,
            last_write: (term.0, offset.0),
        }
    }

    pub(super) fn rejoin(&mut self, outranking: Option<Term>, out: &mut Effects<Self>) {
        self.record_vote(Promise { term: outranking.unwrap_or_default().max(self.vote.term), to: None }, out);
        self.is_rejoining = self.config.nodes() > 1;
        if outranking.is_some() {
            let epoch = Epoch { term: self.vote.term, history: self.rng.next_u64() };
            let position = Position { epoch, offset: self.log.last().offset.next() };
            let entry = Entry { position, payload: Payload::Begin };
            self.log.push(entry.clone());
            out.persist(Record::Append(vec![entry]));
        }
    }
}
