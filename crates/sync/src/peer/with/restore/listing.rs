//! The first half of a [`Query::Retrieve`]: the selected versions, with their attributes.

use std::io;
use std::sync::Arc;

use netbelt_base::ssh::Ssh;
use netbelt_os::folder::is_root;

use super::node::Node;
use super::owners;
use super::plan::Version;
use super::terms::{RestoreOptions, Selection};
use crate::folder::attributes::{Blob, Wanted};
use crate::merge::{Entry, RelPath, WallTime};
use crate::peer::always_true::AlwaysTrue;
use crate::peer::backup::attributes::{List, SpecialFile};
use crate::peer::changes::{self, Item};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::paths::Name;
use crate::peer::survey;
use crate::peer::with::messages::{Form, LONG_TIMEOUT, Query, receive_list, receive_within, send, send_list};

pub(super) struct Listing {
    /// Sorted. They begin with the directories above the selected path.
    versions: Vec<(RelPath, Entry)>,
    pub(super) outdated: Vec<RelPath>,
    pub(super) list: Option<List>,
}

impl Listing {
    pub(super) async fn request(
        ssh: &mut Ssh,
        selection: &Selection,
        Form { with_attributes, compresses }: Form,
    ) -> io::Result<Self> {
        let Selection { path, at, reverted } = selection.clone();
        let from = &mut ssh.output.0;
        let query = Query::Retrieve {
            path: Name(path.clone()),
            at,
            reverted,
            with_parents: AlwaysTrue,
            with_run: AlwaysTrue,
            with_holes: AlwaysTrue,
            with_attributes,
            compresses,
        };
        send(&mut ssh.input, &query).await?;
        let run: Option<WallTime> = receive_within(LONG_TIMEOUT, from).await?;
        if selection.at.is_some()
            && let Some(time) = run
        {
            tracing::info!("using the run of {} (UTC)", format_time(time));
        }
        let versions = receive_list(from).await?.into_iter().map(|(Name(path), survey::Version(entry))| (path, entry));
        let versions: Vec<_> = versions.collect();
        let outdated = receive_list(from).await?.into_iter().map(|Name(path)| path).collect();
        let pieces: Vec<Blob> = if with_attributes { receive_list(from).await? } else { Vec::new() };
        let bytes = Vec::from_iter(pieces.into_iter().flat_map(|piece| piece.0));
        let list = (!bytes.is_empty()).then(|| List::from_bytes(&bytes)).transpose()?;
        let listing = Self { versions, outdated, list };
        if listing.is_valid_for(&path) { Ok(listing) } else { Err(io::ErrorKind::InvalidData.into()) }
    }

    fn specials(&self) -> &[SpecialFile] {
        self.list.as_ref().map_or(&[], |list| &list.specials)
    }

    /// Returns false if the other side has sent a path that `named` does not select, or a special file that cannot exist.
    fn is_valid_for(&self, named: &RelPath) -> bool {
        let is_selected = |path: &RelPath| !path.is_root() && (path == named || path.is_below(named));
        let is_parent = |path: &RelPath, entry: &Entry| !path.is_root() && named.is_below(path) && entry.is_directory();
        if !self.versions.iter().all(|(path, entry)| is_selected(path) || is_parent(path, entry)) {
            return false;
        }
        let specials = self.specials();
        if specials.is_empty() {
            return true;
        }
        if !specials.iter().all(|special| is_selected(&special.path.0) && special.mode <= 0o777) {
            return false;
        }
        // A special file has no version and no entries. Those would follow it directly.
        let mut paths: Vec<_> = self.versions.iter().map(|(path, _)| (path, false)).collect();
        paths.extend(specials.iter().map(|special| (&special.path.0, true)));
        paths.sort();
        paths
            .array_windows()
            .all(|[(path, is_special), (next, _)]| path != next && !(*is_special && next.is_below(path)))
    }

    /// Returns the entries at and below `named`, in their order.
    pub(super) fn into_items(self, named: &RelPath) -> Vec<(RelPath, Item)> {
        let mut all = Vec::new();
        for &SpecialFile { path: Name(ref path), kind, mode, .. } in self.specials() {
            all.push((path.clone(), Item::Special(changes::SpecialFile { kind, mode })));
        }
        let has_specials = !all.is_empty();
        // As in a local `ls`, only a run of 0.8.0 shows the mode of its log, with added permissions and without setuid.
        let of_tree = self.list.as_ref().filter(|list| list.time_of(&RelPath::root()).is_some());
        for (path, mut entry) in self.versions {
            if let Entry::File { mode, .. } | Entry::Directory { mode } = &mut entry
                && let Some(attributes) = of_tree.and_then(|list| list.get(&path))
            {
                *mode = (*mode & !attributes.lacking) | attributes.special;
            }
            if !named.is_below(&path) {
                all.push((path, Item::Plain(entry)));
            }
        }
        if has_specials {
            all.sort_by(|(a, _), (b, _)| a.cmp(b));
        }
        all
    }

    /// Adds the versions for the selected path `named` to `all`, in their order. Returns the attributes of the top directory.
    pub(super) fn add_to(
        self,
        all: &mut Vec<Version>,
        named: &RelPath,
        options: RestoreOptions,
    ) -> Result<Option<Wanted>, Error> {
        let Some(list) = &self.list else {
            for (path, entry) in self.versions {
                let node = Node::of(entry, None);
                all.push(Version { is_parent: named.is_below(&path), path, node, wanted: None, file: None });
            }
            return Ok(None);
        };
        let table = owners::translate(list, options.owners)?;
        let wanted = |path: &RelPath| Wanted {
            attributes: list.position(path).map(|at| Arc::clone(&table[at])),
            allows_privileges: options.allows_privileges,
            knows_nfs4_acl: list.keeps_nfs4_acls,
        };
        let version = |path: RelPath, node, wanted| {
            let file = list.file_of(&path).cloned();
            Version { is_parent: named.is_below(&path), path, node, wanted: Some(wanted), file }
        };
        let start = all.len();
        all.reserve(self.versions.len() + list.specials.len());
        for (path, mut entry) in self.versions {
            let wanted = wanted(&path);
            let lacking = wanted.attributes.as_ref().map_or(0, |it| it.lacking);
            match &mut entry {
                Entry::File { mode, .. } => *mode &= !lacking,
                // Another user could not fill it.
                Entry::Directory { mode } if is_root() => *mode &= !lacking,
                Entry::Directory { .. } | Entry::Symlink { .. } => {}
            }
            let mtime = if entry.content().is_some() { None } else { list.time_of(&path) };
            all.push(version(path, Node::of(entry, mtime), wanted));
        }
        for &SpecialFile { path: Name(ref path), kind, mode, mtime } in &list.specials {
            all.push(version(path.clone(), Node::Special { kind, mode, mtime }, wanted(path)));
        }
        if !list.specials.is_empty() {
            all[start..].sort_by(|a, b| a.path.cmp(&b.path));
        }
        Ok(Some(wanted(&RelPath::root())))
    }
}

/// Ends the query without a content.
pub(super) async fn end_query(ssh: &mut Ssh) -> io::Result<()> {
    send_list(&mut ssh.input, [(); 0]).await?;
    receive_list::<bool>(&mut ssh.output.0).await?;
    send_list(&mut ssh.input, [(); 0]).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::catalog::Special;

    fn path(text: &str) -> RelPath {
        if text.is_empty() { RelPath::root() } else { RelPath::from_slice(text.as_bytes()).unwrap() }
    }

    /// The versions are the directories `a`, `a/b` and `a/b/c/d`.
    fn accepts(named: &str, specials: &[&str], mode: u32) -> bool {
        let special = |at: &&str| SpecialFile { path: Name(path(at)), kind: Special::Fifo, mode, mtime: WallTime(0) };
        let mut list = List::default();
        list.specials = specials.iter().map(special).collect();
        let versions = ["a", "a/b", "a/b/c/d"].map(|at| (path(at), Entry::Directory { mode: 0o755 })).into();
        Listing { versions, outdated: Vec::new(), list: Some(list) }.is_valid_for(&path(named))
    }

    #[test]
    fn special_file_must_be_selected_and_have_its_path_to_itself() {
        assert!(accepts("a/b", &["a/b/x", "a/b/y"], 0o777));
        assert!(!accepts("a/b", &["a/b/x"], 0o4777));
        assert!(!accepts("", &[""], 0o600));
        for specials in [&["a/x"][..], &["a"], &["a/b"], &["a/b/c"], &["a/b/x", "a/b/x"], &["a/b/x/y", "a/b/x"]] {
            assert!(!accepts("a/b", specials, 0o600), "{specials:?}");
        }
    }
}
