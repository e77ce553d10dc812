//! The first half of a [`Query::Retrieve`]: the selected versions, with their attributes.

use std::io;
use std::sync::Arc;

use super::owners;
use super::plan::Version;
use super::terms::{RestoreOptions, Selection};
use crate::folder::attributes::{Blob, Wanted, is_root};
use crate::merge::{Entry, RelPath, WallTime};
use crate::peer::always_true::AlwaysTrue;
use crate::peer::backup::attributes::List;
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::paths::Name;
use crate::peer::survey;
use crate::peer::with::messages::{Form, LONG_TIMEOUT, Query, receive_list, receive_within, send, send_list};
use netbelt_base::ssh::Ssh;

pub(super) struct Listing {
    /// Sorted. They begin with the directories above the selected path.
    pub(super) versions: Vec<(RelPath, Entry)>,
    pub(super) outdated: Vec<RelPath>,
    pub(super) list: Option<List>,
}

impl Listing {
    pub(super) async fn request(
        ssh: &mut Ssh,
        selection: &Selection,
        Form { with_attributes, compresses }: Form,
    ) -> io::Result<Self> {
        let (Selection { path, at, reverted }, from) = (selection.clone(), &mut ssh.output.0);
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
        if let Some(time) = run.filter(|_| selection.at.is_some()) {
            tracing::info!("using the run of {} (UTC)", format_time(time));
        }
        let versions = receive_list(from).await?.into_iter().map(|(Name(path), survey::Version(entry))| (path, entry));
        let versions: Vec<_> = versions.collect();
        let outdated = receive_list(from).await?.into_iter().map(|Name(path)| path).collect();
        let pieces: Vec<Blob> = if with_attributes { receive_list(from).await? } else { Vec::new() };
        let bytes = Vec::from_iter(pieces.into_iter().flat_map(|piece| piece.0));
        let list = (!bytes.is_empty()).then(|| List::from_bytes(&bytes)).transpose()?;
        let is_selected = |(at, entry): &(RelPath, Entry)| {
            !at.is_root() && (*at == path || at.is_below(&path) || path.is_below(at) && entry.is_directory())
        };
        if versions.iter().all(is_selected) {
            Ok(Self { versions, outdated, list })
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    }

    /// Adds the versions for the selected path `named` to `all`. Returns the attributes of the top directory.
    pub(super) fn add_to(
        self,
        all: &mut Vec<Version>,
        named: &RelPath,
        options: RestoreOptions,
    ) -> Result<Option<Wanted>, Error> {
        let table =
            self.list.as_ref().map(|list| owners::translate(list, options.owners)).transpose()?.unwrap_or_default();
        let wanted = |path: &RelPath| {
            let attributes = self.list.as_ref()?.position(path).map(|at| Arc::clone(&table[at]));
            let knows_nfs4_acl = self.list.as_ref()?.keeps_nfs4_acls;
            Some(Wanted { attributes, allows_privileges: options.allows_privileges, knows_nfs4_acl })
        };
        for (path, mut entry) in self.versions {
            let wanted = wanted(&path);
            let lacking = wanted.as_ref().and_then(|it| it.attributes.as_ref()).map_or(0, |it| it.lacking);
            match &mut entry {
                Entry::File { mode, .. } => *mode &= !lacking,
                // Another user could not fill it.
                Entry::Directory { mode } if is_root() => *mode &= !lacking,
                Entry::Directory { .. } | Entry::Symlink { .. } => {}
            }
            let file = self.list.as_ref().and_then(|list| list.file_of(&path).cloned());
            all.push(Version { is_parent: named.is_below(&path), path, entry, wanted, file });
        }
        Ok(wanted(&RelPath::root()))
    }
}

/// Ends the query without a content.
pub(super) async fn end_query(ssh: &mut Ssh) -> io::Result<()> {
    send_list(&mut ssh.input, [(); 0]).await?;
    receive_list::<bool>(&mut ssh.output.0).await?;
    send_list(&mut ssh.input, [(); 0]).await
}
