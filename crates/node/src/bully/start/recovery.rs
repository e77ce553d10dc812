//! Restores a node from its data directory, and changes the list of nodes in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_protocols::bully::{self, Bully, Id, Promise, Term, keeps_majority};

use super::config::Config;
use super::timeouts::TimeoutFile;
use crate::bully::api::PROTOCOL;
use crate::identity::data_dir::DataDir;
use crate::identity::known_peers::{KnownPeers, Membership};
use crate::net::writer::{self, DiskMetrics, RecordKind, Writer};
use crate::runtime::error::Error;
use crate::runtime::site::Site;
use crate::runtime::storage::{open_log, replay, start_writer};
use crate::runtime::term_clock;

/// Each record replaces all earlier records.
const RECORDS: RecordKind<Promise> = RecordKind { entries: |_| 1, begins: |_| true, completes: |_| true };

pub(super) struct Recovered {
    pub(super) machine: Bully,
    pub(super) writer: Option<(Writer<Promise>, DiskMetrics)>,
    pub(super) memory: Option<Memory>,
    /// `None` unless a peer relies on the votes of this node.
    pub(super) timeout_file: Option<TimeoutFile>,
}

/// What the data directory knows about the other nodes.
pub(super) struct Memory {
    pub(super) known: Arc<KnownPeers>,
    dir: Arc<Mutex<DataDir>>,
    peers: BTreeSet<Id>,
    /// The nodes, if they differ from the stored ones.
    changed_list: Option<BTreeMap<String, String>>,
    term: Term,
}

pub(super) fn recover(site: &Site, config: &Config) -> Result<Recovered, Error> {
    let machine = |promise, longest_timeout| {
        let clock = term_clock::now();
        let settings = bully::Config { longest_timeout, ..config.machine.clone() };
        Bully::recover(settings, promise).map(|machine| machine.with_clock(clock)).map_err(Error::config)
    };
    if !config.stores_votes {
        site.log_needless_founding();
        let machine = machine(None, Duration::ZERO)?;
        let machine = if config.machine.quorum { machine.without_disk() } else { machine };
        return Ok(Recovered { machine, writer: None, memory: None, timeout_file: None });
    }
    let peers = config.peers.iter().map(|(id, addr)| (id.to_string(), addr.clone()));
    let members: BTreeMap<_, _> = peers.chain([(site.id.to_string(), site.addr.to_string())]).collect();
    let mut dir = site.open_data_dir(PROTOCOL, &members)?;
    let mut log = open_log(&dir.log())?;
    let mut promise = None;
    replay(&dir.log(), log.by_ref(), |latest: Promise| {
        promise = Some(latest); // the latest record has the highest term
        Ok(())
    })?;
    let (mut log, _) = log.finish()?;
    let mut known = site.known_peers(&dir)?.with_membership(Membership::Fixed);
    // A stored vote normally proves that this node has taken part in the cluster. While a new cluster is being founded, the vote proves
    // nothing, because `first_term` also stores a vote.
    let has_begun = known.has_waited() || (promise.is_some() && !dir.is_founding());
    let newest = promise.map_or(Term(0), |promise| promise.term);
    known.has_seen_term(newest.0);

    let is_changed = !dir.first_members().keys().eq(members.keys());
    let changed_list = (is_changed && has_begun && promise.is_some()).then(|| members.clone());
    let names = config.peers.keys().map(Id::to_string).collect();
    if changed_list.is_some() {
        for name in dir.first_members().keys() {
            known.assume_voter(name)?;
        }
        // Without an election since the last change, the nodes that it has added may not know the term.
        check_change(&dir, &members, newest, |_| newest.0 > known.doubted_term())?;
        known = known.waiting_for_changed_list(names);
    } else {
        if is_changed {
            dir.begin_with(&members)?;
        }
        if dir.is_founding() && !has_begun {
            known = known.waiting_for(names, site.peers_have_no_data);
        } else {
            site.log_needless_founding();
        }
    }
    // With a stored vote in `first_term`, the node can lead only in higher terms, even after a restart.
    if config.first_term > newest {
        if newest.0 <= known.doubted_term() {
            known.set_doubted_term(config.first_term.0)?;
        }
        writer::write_now(&mut log, promise.insert(Promise { term: config.first_term, to: config.machine.id }))?;
    }
    let timeout_file =
        if config.peers.is_empty() { None } else { Some(TimeoutFile::open(dir.path(), config.machine.timeout)?) };
    let machine = machine(promise, timeout_file.as_ref().map_or_default(TimeoutFile::longest))?;
    let dir = Arc::new(Mutex::new(dir));
    let writer = start_writer(log, Some(&known), RECORDS, Arc::clone(&dir))?;
    let peers = config.machine.peers.clone();
    let term = newest.max(config.first_term);
    let memory = Memory { known: Arc::new(known), dir, peers, changed_list, term };
    Ok(Recovered { machine, writer: Some(writer), memory: Some(memory), timeout_file })
}

impl Memory {
    /// Stores a changed list of nodes, and returns the arguments of [`Bully::await_peers`].
    ///
    /// Call this after the peers have accepted this node, so that a mistyped list is never stored. Call it before the machine starts, so
    /// that a message shows that its sender has left the old list for good.
    pub(super) fn enter_cluster(self) -> Result<(Term, BTreeSet<Id>), Error> {
        let Self { known, dir, mut peers, changed_list, term } = self;
        if let Some(members) = changed_list {
            let mut dir = dir.lock();
            check_change(&dir, &members, term, |name| !known.has_lost_votes(name))?;
            known.set_doubted_term(term.0)?;
            dir.begin_with(&members)?;
        }
        peers.retain(|peer| !known.is_declared_empty(&peer.to_string()));
        Ok((Term(known.doubted_term()), peers))
    }
}

/// Fails unless `members` has a majority of the stored nodes, counting only those for which `has_votes` is true.
fn check_change(
    dir: &DataDir,
    members: &BTreeMap<String, String>,
    term: Term,
    has_votes: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    let stored: Vec<_> = dir.first_members().keys().cloned().collect();
    let kept = stored.iter().filter(|name| members.contains_key(*name) && has_votes(name)).count();
    if keeps_majority(stored.len(), kept) {
        return Ok(());
    }
    let given = members.keys().cloned().collect();
    Err(Error::OtherMembers { dir: dir.path().to_owned(), stored, given, term: term.0 })
}
