//! Remembers the identity of each peer, so that a node that lost its data cannot return as the same member.
//!
//! A member must remember its votes and the entries that it acknowledged. A member that returns under its old name with a wiped data
//! directory could vote twice in a term, or elect a leader that lacks acknowledged entries. Each data directory therefore has a random id,
//! its *incarnation*. Nodes exchange incarnations when they connect, and store them in `peers.json`.
//!
//! The file also holds each peer's latest known [boot](super::boot_history). A node that uses a known name with a different incarnation is
//! rejected until that name has been removed from the members. A joining node sends its incarnation with its request. The Raft log then
//! stores that incarnation in the node's [`MemberAddr`]. The cluster has a random id too, so that nodes of two clusters reject each other
//! if their addresses are mixed up.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{MutexGuard, OnceLock};

use bootstrap::MAX_KNOWN_PEERS;
use netbelt_os::lock::Mutex;
use netbelt_protocols::founding;
use tokio::sync::{Notify, watch};

use super::boot_history::BootHistory;
use super::files::DataDirError;
use super::random_id::{MemberAddr, RandomId};
use crate::net::setting_names::SettingNames;
use crate::net::writer::DiskMetrics;

mod bootstrap;
mod copies;
mod hello;
pub(super) mod lone_copy;
mod notes;
mod peer_rejected;
mod peers_file;
mod refusals;
mod replacements;
mod voters;

use bootstrap::{Bootstrap, PeerStatus};
pub use hello::{Hello, Known};
pub(crate) use notes::addrs_in;
pub use peer_rejected::{Membership, PeerRejected};
use peers_file::{Peer, PeersFile};
use refusals::Rejections;

/// The stored identities of this node's peers, and the rules for accepting a peer.
#[derive(Debug)]
pub struct KnownPeers {
    dir: PathBuf,
    me: String,
    incarnation: RandomId,
    starts: Mutex<BootHistory>,
    file: Mutex<PeersFile>,
    /// The state of this node's wait for its peers at the first start of a cluster, or else `None`. Lock order: `file`, then this mutex.
    bootstrap: Mutex<Option<Bootstrap>>,
    has_begun: watch::Sender<bool>,
    /// Each boot (process start) of this node has a number. For each member, this map holds the number of the last boot that the member has
    /// seen, or `None` until the member reports it.
    known_boots: Mutex<BTreeMap<String, Option<u64>>>,
    rejections: Mutex<Rejections>,
    /// The empty directories that have answered at the listed addresses of known peers.
    found_empty: Mutex<BTreeMap<String, RandomId>>,
    /// Notified when `found_empty` gets another directory.
    has_found_empty: Notify,
    membership: Membership,
    names: SettingNames,
    /// The highest term that this node has seen, see [`KnownPeers::has_seen_term`].
    term: AtomicU64,
    disk: OnceLock<DiskMetrics>,
}

impl KnownPeers {
    /// Loads the known peers of node `me` from its data directory `dir`.
    /// Fails if the file is damaged, or if a newer version wrote it.
    pub fn open(dir: &Path, me: &str, incarnation: RandomId, starts: BootHistory) -> Result<Self, DataDirError> {
        let file = PeersFile::read(dir)?;
        Ok(Self {
            dir: dir.to_owned(),
            me: me.to_owned(),
            incarnation,
            starts: Mutex::new(starts),
            file: Mutex::new(file),
            bootstrap: Mutex::new(None),
            has_begun: watch::Sender::new(true),
            known_boots: Mutex::default(),
            rejections: Mutex::default(),
            found_empty: Mutex::default(),
            has_found_empty: Notify::new(),
            membership: Membership::default(),
            names: SettingNames::OPTIONS,
            term: AtomicU64::new(0),
            disk: OnceLock::new(),
        })
    }

    /// Deletes all peer identities stored in `dir`. Call this if the node runs without votes, because its peers may then be replaced.
    pub fn forget(dir: &Path) -> Result<(), DataDirError> {
        let mut file = PeersFile::read(dir)?;
        if file.peers.is_empty() && file.awaited.is_empty() && !file.lossless {
            return Ok(());
        }
        file.emptied |= !file.peers.is_empty() || !file.awaited.is_empty();
        (file.peers, file.awaited, file.begun, file.lossless) = Default::default();
        file.write(dir)
    }

    /// Sets the kind of membership, which determines the wording of rejection messages.
    #[must_use]
    pub fn with_membership(self, membership: Membership) -> Self {
        Self { membership, ..self }
    }

    #[must_use]
    pub(crate) fn with_names(self, names: SettingNames) -> Self {
        Self { names, ..self }
    }

    pub(crate) const fn names(&self) -> &SettingNames {
        &self.names
    }

    /// Returns the message to send to a rejected peer.
    pub fn rejection_message(&self, why: &PeerRejected) -> String {
        let message = why.message(&self.names, self.membership);
        let begins_anew = matches!(why, PeerRejected::OtherIncarnation { .. });
        match self.term.load(Ordering::Relaxed) {
            term @ 1.. if self.membership == Membership::Fixed && begins_anew => {
                format!("{message}. The highest term that {} knows is {term}", self.me)
            }
            _ => message,
        }
    }

    /// Records that this node has seen the election term `term`. If a cluster with fixed members rejects a peer that lost its data, the
    /// error message shows the highest recorded term.
    pub fn has_seen_term(&self, term: u64) {
        self.term.fetch_max(term, Ordering::Relaxed);
    }

    /// Sets the metrics that show whether the disk has stalled. During a stall, `KnownPeers` writes no files, so as not to block the node.
    pub fn watch(&self, disk: DiskMetrics) {
        drop(self.disk.set(disk));
    }

    fn stall_reason(&self) -> Option<String> {
        // The path of a lost directory may lead to the directory of another process.
        self.disk.get().and_then(|disk| disk.loss().cloned().or_else(|| disk.stall_reason()))
    }

    /// Returns the random id of this node's data directory.
    pub const fn incarnation(&self) -> RandomId {
        self.incarnation
    }

    pub fn cluster(&self) -> Option<RandomId> {
        self.file().cluster
    }

    /// Stores this node's cluster id, which can never change afterwards.
    ///
    /// # Errors
    /// If the write fails, or the node already belongs to another cluster.
    pub fn set_cluster(&self, cluster: RandomId) -> Result<(), PeerRejected> {
        let mut file = self.file();
        match file.cluster {
            Some(known) if known == cluster => Ok(()),
            Some(ours) => Err(PeerRejected::OtherCluster {
                me: self.me.clone(),
                peer: "the log".to_owned(),
                ours,
                theirs: cluster,
            }),
            None => self.persist(&mut file, "its cluster", |file| file.cluster = Some(cluster)),
        }
    }

    /// Builds the message that identifies this node to `peer`. The message lists the random ids of this node's recent boots (process
    /// starts). If `boot_to_prove` is the number of an older boot, the message includes that boot's id too.
    pub fn hello(&self, peer: &str, boot_to_prove: Option<u64>) -> Hello {
        let file = self.file();
        let known = file.peers.get(peer).filter(|known| !known.removed);
        let starts = self.starts.lock();
        Hello {
            cluster: file.cluster,
            incarnation: self.incarnation,
            starts: starts.recent(),
            proof: boot_to_prove.and_then(|number| starts.of(number)),
            has_begun: !self.is_new(),
            knows: known
                .map(|known| Known { incarnation: known.incarnation, start: known.start.map(|start| start.number) }),
        }
    }

    /// Returns the number of an old boot (process start) of this node whose random id the peer needs as proof of identity.
    ///
    /// The peer's `hello` names the last boot that the peer saw. Returns `None` if that boot is recent, because this node always sends the
    /// ids of recent boots. Also returns `None` if the id is not stored.
    pub fn boot_to_prove(&self, hello: &Hello) -> Option<u64> {
        let number = hello.last_boot_of(self.incarnation)?;
        let starts = self.starts.lock();
        (starts.of(number).is_some() && starts.recent().of(number).is_none()).then_some(number)
    }

    /// Accepts or rejects `peer` based on the identity in `hello`. `member` is the peer's entry in the cluster configuration, if any.
    ///
    /// If the peer is a member, its identity is on the disk before this function returns, and so before any of its messages is accepted.
    /// This costs one fsync per restart of the peer. If the disk is full, the restart of a known peer is recorded only in memory.
    pub fn meet(&self, peer: &str, hello: &Hello, member: Option<&MemberAddr>) -> Result<(), PeerRejected> {
        self.check_and_store(peer, hello, member)?;
        self.rejections.lock().accept(peer);
        self.record_known_boot(peer, hello);
        Ok(())
    }

    fn check_and_store(&self, peer: &str, hello: &Hello, member: Option<&MemberAddr>) -> Result<(), PeerRejected> {
        let me = self.me.clone();
        let name = peer.to_owned();
        let mut file = self.file();
        let is_known_otherwise = hello.knows.is_some_and(|it| it.incarnation != self.incarnation);
        if self.is_new() && !file.wiped && hello.has_begun && is_known_otherwise {
            self.persist(&mut file, "that it was wiped", |file| file.wiped = true)?;
        }
        if let (Some(ours), Some(theirs)) = (file.cluster, hello.cluster)
            && ours != theirs
        {
            return Err(PeerRejected::OtherCluster { me, peer: name, ours, theirs });
        }
        let known = file.peers.get(peer);
        let same = known.filter(|known| known.incarnation == hello.incarnation && !known.removed);
        if let Some(start) = same.and_then(|known| known.missing_start(hello)) {
            return Err(PeerRejected::OtherPast { me, peer: name, start: start.number });
        }
        let start = Some(hello.starts.latest());
        let is_known = same.is_some_and(|known| known.start == start);
        let met_early = member.is_none() && same.is_none_or(|known| known.met_early);
        let entry = Peer { incarnation: hello.incarnation, start, removed: false, met_early, copies: Vec::new() };
        let remembered = known.filter(|known| !known.removed).map(|known| known.incarnation.0);
        let introduction = hello.introduction();
        let is_accepted =
            founding::accepts_peer(!self.is_new(), remembered, file.awaited.contains(peer), &introduction)
                || self.readmits_at_once(peer, hello, remembered.is_some());
        match (member, known) {
            (None, Some(known)) if known.removed && known.incarnation == hello.incarnation => {
                Err(PeerRejected::Removed { me, peer: name })
            }
            // The peer belongs to this cluster, but is not in this node's member list yet. Store the id of the peer's data directory now,
            // so that no other node can use the peer's name later.
            (None, known) if hello.cluster.is_some() && hello.cluster == file.cluster => {
                if is_known || known.is_some_and(|known| known.removed) {
                    return Ok(());
                }
                if file.peers.len() >= MAX_KNOWN_PEERS {
                    return Err(PeerRejected::NotAMember { me, peer: name });
                }
                self.remember(&mut file, name, entry)
            }
            (None, _) => Err(PeerRejected::NotAMember { me, peer: name }),
            (Some(MemberAddr { incarnation: Some(wanted), .. }), _) if *wanted == hello.incarnation && !is_known => {
                self.remember(&mut file, name, entry)
            }
            (Some(MemberAddr { incarnation, .. }), _)
                if incarnation.is_some_and(|it| it != hello.incarnation) || !is_accepted =>
            {
                Err(if introduction.has_begun {
                    PeerRejected::OtherIncarnation { me, peer: name }
                } else {
                    PeerRejected::Emptied { me, peer: name, cluster: file.cluster }
                })
            }
            (Some(_), Some(_)) if is_known => Ok(()),
            (Some(_), _) => self.remember(&mut file, name, entry),
        }
    }

    /// Records the last boot (process start) of this node that `peer` has seen. Then finds the oldest such boot among all members, and
    /// deletes the random ids of all earlier boots.
    fn record_known_boot(&self, peer: &str, hello: &Hello) {
        let mut remembered = self.known_boots.lock();
        let Some(known_boot) = remembered.get_mut(peer) else { return };
        *known_boot = hello.last_boot_of(self.incarnation);
        let oldest = remembered.values().copied().min().flatten(); // None is less than any number
        if let Some(oldest) = oldest
            && self.stall_reason().is_none()
            && let Err(why) = self.starts.lock().forget_before(oldest, &self.dir)
        {
            tracing::debug!("the marks of old starts stay: {why}");
        }
    }

    fn remember(&self, file: &mut PeersFile, peer: String, entry: Peer) -> Result<(), PeerRejected> {
        let kept = self.persist(file, &peer, |file| {
            file.awaited.remove(&peer);
            file.peers.insert(peer.clone(), entry.clone());
        });
        match (kept, file.peers.get(&peer)) {
            (Err(why), Some(known)) if known.incarnation == entry.incarnation && known.removed == entry.removed => {
                tracing::warn!("{why}. After a restart, this node could not recognise a copy of its disk");
                file.peers.insert(peer, entry);
                Ok(())
            }
            (kept, _) => kept,
        }
    }

    /// Returns true if the name `peer` is available to the node with the data directory id `incarnation`. A name is available if it is
    /// unused, belongs to a removed member, or already belongs to that directory.
    pub fn may_take_name(&self, peer: &str, incarnation: RandomId) -> bool {
        self.file().peers.get(peer).is_none_or(|known| known.removed || known.incarnation == incarnation)
    }

    /// Returns the error for a peer whose data directory id differs from the stored id.
    pub fn other_incarnation(&self, peer: &str) -> PeerRejected {
        PeerRejected::OtherIncarnation { me: self.me.clone(), peer: peer.to_owned() }
    }

    /// Updates the members, and marks former members as removed. `members` maps each name to true for a voter, or false for a learner.
    ///
    /// A removed member can reappear in `members`. If it reappears as a learner, it was added again, and may have a new data directory. If
    /// it reappears as a voter, its removal was rolled back, and it must still have its old data directory.
    pub fn set_members(&self, members: &BTreeMap<&str, bool>) -> Result<(), PeerRejected> {
        self.known_boots.lock().retain(|name, _| members.contains_key(name.as_str()));
        for name in members.keys().filter(|name| **name != self.me) {
            self.known_boots.lock().entry((*name).to_owned()).or_default();
        }
        let mut file = self.file();
        let is_up_to_date = |(name, peer): (&String, &Peer)| {
            let is_member = members.contains_key(name.as_str());
            if peer.met_early { !is_member } else { is_member != peer.removed }
        };
        if file.peers.iter().all(is_up_to_date) {
            return Ok(());
        }
        self.persist(&mut file, "the members", |file| {
            file.peers.retain(|name, peer| !(peer.removed && members.get(name.as_str()) == Some(&false)));
            for (name, peer) in &mut file.peers {
                let is_member = members.contains_key(name.as_str());
                peer.met_early &= !is_member;
                peer.removed = !is_member && !peer.met_early;
            }
        })
    }

    /// Allows `peer` to reconnect from a copy of its data directory. Returns false if the peer is unknown or removed.
    pub fn vouch(&self, peer: &str) -> Result<bool, PeerRejected> {
        let mut file = self.file();
        if file.peers.get(peer).is_none_or(|known| known.removed) {
            return Ok(false);
        }
        self.persist(&mut file, peer, |file| {
            if let Some(known) = file.peers.get_mut(peer) {
                known.start = None;
                known.copies = Vec::new();
            }
        })?;
        Ok(true)
    }

    /// Allows `peer` to return with an empty data directory after it has lost its data. Returns false if the peer is unknown.
    pub fn replace(&self, peer: &str) -> Result<bool, PeerRejected> {
        let mut file = self.file();
        if !file.peers.contains_key(peer) && !file.awaited.contains(peer) {
            return Ok(false);
        }
        self.persist(&mut file, peer, |file| {
            file.peers.remove(peer);
            file.awaited.insert(peer.to_owned());
        })?;
        Ok(true)
    }

    pub(crate) fn was_wiped(&self) -> bool {
        self.file().wiped
    }

    /// Returns true if this node has finished waiting for its peers at the first start of the cluster.
    pub fn has_waited(&self) -> bool {
        self.file().begun
    }

    /// Makes a node without data wait until `peers` confirm that they have no data either. `peers_have_no_data` means that the operator
    /// guarantees that they have none. The node then does not wait for unreachable peers.
    #[must_use]
    pub fn waiting_for(self, peers: BTreeSet<String>, peers_have_no_data: bool) -> Self {
        self.has_begun.send_replace(false);
        *self.bootstrap.lock() = Some(Bootstrap::new(peers, peers_have_no_data));
        self
    }

    /// Changes the messages of a waiting node, whose directory is new but has a backup.
    pub(crate) fn set_restored(&self) {
        if let Some(bootstrap) = self.bootstrap.lock().as_mut() {
            bootstrap.set_restored();
        }
    }

    /// Returns false if this node has never accepted a peer.
    pub(crate) fn has_had_peer(&self) -> bool {
        self.file().has_had_peer()
    }

    pub(crate) fn backup(&self) -> Option<RandomId> {
        self.file().backup
    }

    /// Stores the `backup` of the cluster that this empty node joins, and lets `peers` connect while they are new.
    pub(crate) fn join_restored(
        &self,
        backup: Option<RandomId>,
        peers: impl Iterator<Item = String>,
    ) -> Result<(), PeerRejected> {
        self.persist(&mut self.file(), "the members", |file| {
            file.backup = backup;
            file.awaited = peers.filter(|peer| *peer != self.me).collect();
            file.peers.clear();
        })
    }

    /// Makes a new node also wait for the peers at `addrs`, whose names are not known yet.
    #[must_use]
    pub fn waiting_for_unnamed(self, addrs: BTreeSet<String>) -> Self {
        if let Some(bootstrap) = self.bootstrap.lock().as_mut() {
            bootstrap.set_unnamed(addrs);
        }
        self
    }

    /// Sets the names of all peers that a new node waits for at the first start of a cluster. Call this once every name is known.
    pub fn set_peer_names(&self, peers: BTreeSet<String>) {
        if let Some(bootstrap) = self.bootstrap.lock().as_mut() {
            bootstrap.set_peer_names(peers);
        }
        self.try_finish_founding();
    }

    /// Returns true while this new node waits for its peers. During that time it must not send or accept protocol messages.
    pub fn is_new(&self) -> bool {
        !*self.has_begun.borrow()
    }

    /// Returns once this node may take part in the protocol. At the first start of a cluster, a node must first wait for its peers.
    pub async fn begins(&self) {
        let _ = self.has_begun.subscribe().wait_for(|has_begun| *has_begun).await; // cannot fail, because `self` owns the sender
    }

    /// At the first start of a cluster, records what `peer` reports in `hello`: whether it has data, and whether it knows this node's
    /// identity. Does nothing once this node has stopped waiting for its peers. Call this after `meet` has accepted the peer.
    pub fn record_hello(&self, peer: &str, hello: &Hello) {
        self.record_status(peer, PeerStatus::from(hello, self.incarnation));
    }

    /// At the first start of a cluster, records that `peer` is unreachable. Does nothing if the peer has already confirmed this node's
    /// identity, or has reported that it has data.
    pub fn record_unreachable(&self, peer: &str) {
        if !self.bootstrap.lock().as_ref().is_some_and(|bootstrap| bootstrap.has_definite_status(peer)) {
            self.record_status(peer, PeerStatus::Unreachable);
        }
    }

    fn record_status(&self, peer: &str, status: PeerStatus) {
        if !self.is_new() {
            return;
        }
        if let Some(bootstrap) = self.bootstrap.lock().as_mut() {
            bootstrap.record_status(peer, status);
        }
        self.try_finish_founding();
    }

    /// At the first start of a cluster, a node waits for its peers. This function ends the wait if all required peers have confirmed this
    /// node's identity and no peer has data.
    fn try_finish_founding(&self) {
        let mut file = self.file();
        let mut slot = self.bootstrap.lock();
        let Some(bootstrap) = slot.as_mut() else { return };
        if !bootstrap.may_begin(&file) || (self.membership == Membership::Fixed && !bootstrap.has_majority()) {
            return;
        }
        let awaited = bootstrap.exempt_peers();
        let kept = self.persist(&mut file, "that it has begun", |file| {
            file.begun = true;
            file.awaited.clone_from(&awaited);
        });
        match kept {
            Ok(()) if awaited.is_empty() => {
                tracing::info!("{} starts: every peer is also new, or has accepted this node's directory", self.me);
            }
            Ok(()) => tracing::warn!(
                "{} starts without {}, as --peers-have-no-data allows",
                self.me,
                awaited.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
            ),
            Err(why) => {
                bootstrap.fail(why.to_string());
                return;
            }
        }
        *slot = None;
        drop((slot, file));
        self.has_begun.send_replace(true);
    }

    /// Returns a message that explains which peers this new node waits for, or `None` if the node is not waiting.
    pub fn waits_for(&self) -> Option<String> {
        let slot = self.bootstrap.lock();
        slot.as_ref().map(|bootstrap| bootstrap.waits_for(&self.me, &self.names, &self.rejections.lock()))
    }

    /// Records why `peer` rejects this node. `None` clears the rejection.
    pub fn refused_by(&self, peer: &str, why: Option<&str>) {
        self.rejections.lock().set_rejected_by(peer, why);
    }

    /// Returns true if `why` shows the rejected peer that it was removed from the members, or replaced.
    pub(crate) fn is_removal(&self, why: &PeerRejected) -> bool {
        self.membership == Membership::Changing
            && matches!(why, PeerRejected::Removed { .. } | PeerRejected::OtherIncarnation { .. })
    }

    /// Records that the current rejection by `peer` is such a removal.
    pub(crate) fn record_removal(&self, peer: &str) {
        self.rejections.lock().set_removed_by(peer);
    }

    pub(crate) fn forget_removal(&self) {
        self.rejections.lock().forget_removal();
    }

    /// Returns the message of a peer that rejects this node because it was removed.
    pub(crate) fn removal(&self) -> Option<String> {
        self.rejections.lock().removal()
    }

    /// Returns the reason why this node cannot serve clients, if known. Either this node is new and waits for its peers, or a peer rejects
    /// this node, or this node rejects a member that lost its data.
    pub fn refusal(&self) -> Option<String> {
        self.waits_for().or_else(|| self.rejections.lock().first())
    }

    /// Returns the peers that reject this node, with their messages.
    pub fn refusals(&self) -> BTreeMap<String, String> {
        self.rejections.lock().received().clone()
    }

    /// Returns the peers that this node rejects, with the messages.
    pub fn turned_away(&self) -> BTreeMap<String, String> {
        self.rejections.lock().sent().clone()
    }

    /// Records that this node rejects `peer`. Logs the reason only once, because rejected peers keep retrying.
    pub fn turn_away(&self, peer: &str, why: &PeerRejected) {
        self.rejections.lock().reject(peer, why, self.rejection_message(why));
    }

    /// Logs why this node disconnected `peer`. If the reason is the same as last time, logs it only if `was_stable` is true.
    pub fn log_disconnect(&self, peer: &str, why: &str, was_stable: bool) {
        self.rejections.lock().log_disconnect(peer, why, was_stable);
    }

    /// Writes a changed copy of `file` to the disk, and updates `file` in memory only if the write succeeds.
    fn persist(
        &self,
        file: &mut PeersFile,
        what: &str,
        change: impl FnOnce(&mut PeersFile),
    ) -> Result<(), PeerRejected> {
        let forgetful = |why| PeerRejected::Forgetful { me: self.me.clone(), peer: what.to_owned(), why };
        if let Some(why) = self.stall_reason() {
            return Err(forgetful(why));
        }
        let mut changed = file.clone();
        change(&mut changed);
        changed.emptied |= changed.peers.is_empty() && !file.peers.is_empty();
        changed.copy = if changed.peers.is_empty() { changed.copy } else { None };
        changed.urls.retain(|name, _| changed.peers.get(name).is_some_and(|peer| !peer.removed));
        changed.write(&self.dir).map_err(|error| forgetful(error.to_string()))?;
        *file = changed;
        Ok(())
    }

    fn file(&self) -> MutexGuard<'_, PeersFile> {
        self.file.lock()
    }
}

/// Returns true if the node in `dir` has not been part of a running cluster yet.
pub(super) fn is_unstarted(dir: &Path) -> bool {
    PeersFile::read(dir).is_ok_and(|file| !file.begun && file.cluster.is_none())
}

#[cfg(test)]
mod tests;
