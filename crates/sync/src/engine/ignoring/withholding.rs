//! Decides which file contents may go to a peer.

use std::collections::BTreeSet;

use netbelt_wire::mutant;

use crate::engine::shared::Shared;
use crate::folder::FileSystem;
use crate::merge::{ContentId, DeviceId, Entry, Recall, RelPath};

/// The contents that only ignored paths ever had, for one version of the rules.
#[derive(Default)]
pub(in crate::engine) struct Secrets(Option<(u64, BTreeSet<ContentId>)>);

impl Secrets {
    fn contains<F: FileSystem>(&mut self, shared: &mut Shared<F>, content: ContentId) -> bool {
        self.0.take_if(|(version, _)| *version != shared.rules.version());
        if self.0.is_none() && !shared.journal.history().is_whole() {
            // Reading the whole log is not worthwhile for a content that cannot be sent anyway.
            let is_stored = matches!(shared.versions.store().has_content(&shared.disk, content), Ok(true))
                || matches!(shared.versions.store().manifest(&shared.disk, content), Ok(Some(_)));
            let log = RelPath::private("events-*.jsonl.zst");
            if !is_stored || shared.troubles.is_backing_off(&log) {
                return true;
            }
            if let Err(error) = shared.recall(Recall::All) {
                shared.record_error(log, &error);
                return true;
            }
        }
        let (_, secrets) = self.0.get_or_insert_with(|| {
            let is_ignored = |path: &RelPath| shared.rules.is_ignored(path, false);
            let ignored = shared.journal.history().file_versions().filter(|(path, _)| is_ignored(path));
            let mut secrets: BTreeSet<_> = ignored.map(|(_, content)| content).collect();
            for (path, content) in shared.journal.history().file_versions() {
                if secrets.contains(&content) && !is_ignored(path) {
                    secrets.remove(&content);
                }
            }
            (shared.rules.version(), secrets)
        });
        secrets.contains(&content)
    }
}

/// Returns true if `content`, or a part of it, may be sent to the peer.
pub(in crate::engine) fn may_send<F: FileSystem>(
    shared: &mut Shared<F>,
    secrets: &mut Secrets,
    to: DeviceId,
    content: ContentId,
) -> bool {
    let is_caught_up = shared.peers.get(&to).is_some_and(|peer| peer.disclosure.is_caught_up());
    let is_open = |path| !shared.rules.is_paused(path) && !shared.rules.is_ignored(path, false);
    let is_allowed = (is_caught_up || mutant!("sync_sends_before_rules_arrive"))
        && (shared.index.with_content(content).any(is_open)
            || (shared.index.with_content(content).next().is_none()
                && !shared.rules.has_pause()
                && !secrets.contains(shared, content)));
    let is_allowed = is_allowed && !is_ignored_by_mirror(shared, to, content);
    let rules = &shared.rules;
    let has_it = |entry: &Entry| matches!(entry, Entry::File { content: other, .. } if *other == content);
    let is_rule_file = |path: &RelPath| {
        let current = shared.journal.tree().at(path).map(|node| &node.entry);
        let local = shared.index.get(path).map(|known| &known.on_disk.entry);
        current.into_iter().chain(local).any(has_it) && !rules.is_ignored(path, false)
    };
    if is_allowed || rules.in_force().sources().any(is_rule_file) {
        return true;
    }
    if let Some(peer) = shared.peers.get_mut(&to) {
        peer.disclosure.on_refused(shared.rules.version());
    }
    false
}

/// Returns true if the rules of `mirror` ignore all paths that have had `content`.
fn is_ignored_by_mirror<F: FileSystem>(shared: &mut Shared<F>, mirror: DeviceId, content: ContentId) -> bool {
    let Some(rules) = shared.role.mirror_rules().of(mirror) else { return false };
    let is_ignored = |path: &RelPath| rules.ignores(&shared.disk, path, false);
    if shared.index.with_content(content).next().is_some() {
        return shared.index.with_content(content).all(is_ignored);
    }
    shared
        .journal
        .history()
        .file_versions()
        .filter(|(_, other)| *other == content)
        .map(|(path, _)| path)
        .all(is_ignored)
}
