//! Ends a run with its deletions, unless the guard holds them.

use std::collections::{BTreeSet, HashSet};
use std::io;

use super::admission::Admission;
use super::compare::Gone;
use super::guard::{Holds, Loss};
use super::progress::Progress;
use super::view::View;
use crate::backup::destination::{Destination, Refusal};
use crate::merge::{ContentId, RelPath};

pub(super) struct Deletions<'a> {
    /// Each with true if a rule is the cause.
    gone: Vec<(&'a Gone, bool)>,
    /// The paths whose files may only have moved.
    kept: &'a BTreeSet<RelPath>,
}

impl<'a> Deletions<'a> {
    pub(super) fn new(gone: &'a [Gone], kept: &'a BTreeSet<RelPath>, admission: &Admission<'_>) -> Self {
        let with_cause = |gone: &'a Gone| (gone, admission.ignores(&gone.path, gone.entry.listing().is_some()));
        Self { gone: gone.iter().map(with_cause).collect(), kept }
    }

    /// Counts the files. `moved` has the contents that have arrived at other paths, and `top_files` the files at the top of the source.
    pub(super) fn loss(
        &self,
        view: &View,
        top_files: &[Box<[u8]>],
        moved: &HashSet<ContentId>,
        held_before: &BTreeSet<RelPath>,
    ) -> Loss {
        let mut loss = Loss::default();
        let mut emptied = BTreeSet::new();
        for (gone, is_ignored) in &self.gone {
            for (path, file) in &gone.leaves {
                let Some((size, content)) = file else { continue };
                if *is_ignored {
                    loss.ignored += 1;
                } else if !moved.contains(content) && !is_packed(view, path) {
                    loss.deleted += 1;
                    loss.bytes = loss.bytes.saturating_add(*size);
                    loss.was_held = loss.was_held
                        || (!held_before.is_empty()
                            && (held_before.contains(path) || path.ancestors().any(|at| held_before.contains(&at))));
                    emptied.extend(names(path).next());
                }
            }
        }
        let is_visible = |name: &[u8]| !name.starts_with(b".");
        let mut survivors: BTreeSet<&[u8]> =
            top_files.iter().map(|name| &name[..]).filter(|it| is_visible(it)).collect();
        for (path, node) in &view.nodes {
            if node.has_visible_file && !path.is_root() && names(path).all(is_visible) {
                survivors.extend(names(path).next());
            }
        }
        Loss { emptied: emptied.difference(&survivors).count(), survivors: survivors.len(), ..loss }
    }

    /// Returns the paths that are deleted in the source.
    pub(super) fn deleted(&self) -> BTreeSet<RelPath> {
        self.gone.iter().filter(|(_, is_ignored)| !is_ignored).map(|(gone, _)| gone.path.clone()).collect()
    }

    pub(super) fn send(
        &self,
        holds: Holds,
        destination: &dyn Destination,
        progress: &Progress<'_>,
    ) -> io::Result<Vec<Refusal>> {
        let is_held = |is_ignored: bool| if is_ignored { holds.ignored } else { holds.deleted };
        let due: Vec<_> = self.gone.iter().filter(|(_, is_ignored)| !is_held(*is_ignored)).collect();
        if due.is_empty() {
            return Ok(Vec::new());
        }
        let mut lanes = destination.lanes()?;
        let lane = &mut lanes[0];
        for (gone, is_ignored) in due {
            let is_kept = |path: &RelPath| !is_ignored && self.kept.contains(path);
            let goes_whole = !gone.leaves.iter().any(|(path, _)| is_kept(path));
            for (path, _) in gone.leaves.iter().filter(|(path, _)| !is_kept(path)) {
                if !goes_whole {
                    lane.delete(path)?;
                }
                progress.sent(path, None);
            }
            if goes_whole {
                lane.delete(&gone.path)?;
                for directory in gone.directories.iter().rev() {
                    progress.sent(directory, None);
                }
            }
        }
        for lane in lanes {
            lane.close()?;
        }
        destination.commit()
    }
}

fn names(path: &RelPath) -> impl Iterator<Item = &[u8]> {
    path.as_bytes().split(|byte| *byte == b'/')
}

/// Returns true for an object of a git repository that still exists, because git has only packed it.
fn is_packed(view: &View, path: &RelPath) -> bool {
    let objects = path.ancestors().nth(1).filter(|at| at.name() == b"objects");
    objects.and_then(|objects| objects.join(b"pack").ok()).is_some_and(|packs| view.nodes.contains_key(&packs))
}
