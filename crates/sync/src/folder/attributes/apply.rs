//! Gives a restored file its attributes. If one cannot be applied, nobody gains access by that.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::sync::Arc;

use netbelt_os::folder::is_root;
use rustix::fs::FileType;
use serde::Serialize;

use super::file::{Attributes, Blob, CAPABILITY, SETGID, SETUID, is_any_acl};
use super::handle::Handle;
use super::id::Id;
use super::{acl, nfs4};

/// Stands for a user or group that has no id on this machine.
pub(crate) const NO_ID: u32 = u32::MAX;

/// What a restored path lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Omitted {
    /// The backup has no attributes of this version.
    Attributes,
    Owner,
    Group,
    Acl,
    ExtendedAttributes,
    /// Setuid, setgid on a file, and capabilities.
    Privileges,
    HardLink,
    /// The backup could not read the ACLs and the other extended attributes.
    UnreadAttributes,
    /// The modification time of a directory, a link or a special file.
    Time,
    /// The whole path, which is a device that needs root and trust in the backup.
    Device,
    /// The whole path, which is a special file that the system or the disk rejects.
    SpecialFile,
}

#[derive(Clone)]
pub(crate) struct Wanted {
    /// `None` if the backup lacks them.
    pub(crate) attributes: Option<Arc<Attributes>>,
    pub(crate) allows_privileges: bool,
    /// False if 0.8.0 has made or sent the list. The file may then have had an ACL of NFS 4, so the one that it has now stays.
    pub(crate) knows_nfs4_acl: bool,
}

/// Only root sets the labels of security modules. Other users get those of their directory.
pub(super) fn is_settable(name: &Blob) -> bool {
    is_root() || name.0 == CAPABILITY || !name.0.starts_with(b"security.")
}

/// Returns the extended attributes that `found` lacks.
fn lacking<'a>(found: &'a Attributes, wanted: &'a Attributes) -> impl Iterator<Item = (&'a Blob, &'a Blob)> {
    wanted.extended.iter().filter(|(name, value)| is_settable(name) && found.extended.get(name) != Some(value))
}

fn has_same_owners(found: &Attributes, wanted: &Attributes) -> bool {
    (found.user, found.group, found.special) == (wanted.user, wanted.group, wanted.special)
}

/// macOS would store an ACL, and ignore it.
fn set_acl(file: Handle<'_>, name: &[u8], value: &[u8]) -> bool {
    netbelt_os::has_linux_calls() && file.set(name, value).is_ok()
}

impl Wanted {
    /// Returns the names that a file has beyond the `wanted` ones. The system gives each file a label, which therefore stays.
    fn surplus<'a>(&self, found: &'a Attributes, wanted: &'a Attributes) -> impl Iterator<Item = &'a Blob> {
        let is_label = |name: &Blob| {
            (name.0.starts_with(b"security.") && name.0 != CAPABILITY) || name.0 == b"com.apple.provenance"
        };
        let is_known = |name: &Blob| !wanted.is_unread() && (self.knows_nfs4_acl || name.0 != nfs4::NAME);
        found
            .extended
            .keys()
            .filter(move |name| is_known(name) && !is_label(name) && !wanted.extended.contains_key(name))
    }

    fn is_equal(&self, found: &Attributes, wanted: &Attributes) -> bool {
        has_same_owners(found, wanted)
            && self.surplus(found, wanted).next().is_none()
            && lacking(found, wanted).next().is_none()
    }

    pub(crate) fn has_extended(&self) -> bool {
        self.attributes.as_ref().is_some_and(|it| !it.extended.is_empty())
    }

    pub(crate) fn is_met_by(&self, found: &Attributes) -> bool {
        match self.attributes.as_deref() {
            None => true,
            Some(wanted) if wanted.is_unread() => has_same_owners(found, wanted),
            Some(wanted) => self.is_equal(found, wanted),
        }
    }

    /// Returns true if a new directory in `parent` gets the wanted group and setgid, which a user outside that group could not set.
    pub(crate) fn is_inherited_from(&self, parent: impl FnOnce() -> Option<Attributes>) -> bool {
        let wanted = self.attributes.as_ref().filter(|wanted| !is_root() && wanted.special & SETGID != 0);
        wanted.is_some_and(|wanted| {
            parent().is_some_and(|parent| parent.special & SETGID != 0 && self.is_equal(&parent, wanted))
        })
    }

    /// Changes the owner and the group with `chown`, as far as this process may.
    pub(in crate::folder) fn set_owner(
        &self,
        found: &Attributes,
        chown: impl Fn(Option<u32>, Option<u32>) -> io::Result<()>,
    ) -> BTreeSet<Omitted> {
        let Some(wanted) = &self.attributes else { return [Omitted::Attributes].into() };
        let has_group =
            found.group == wanted.group || (wanted.group != NO_ID && chown(None, Some(wanted.group)).is_ok());
        let has_owner = found.user == wanted.user || (wanted.user != NO_ID && chown(Some(wanted.user), None).is_ok());
        [(!has_owner).then_some(Omitted::Owner), (!has_group).then_some(Omitted::Group)].into_iter().flatten().collect()
    }

    /// Gives an open file or directory these attributes, and the permissions `mode`.
    pub(crate) fn apply(&self, file: &File, mode: u32) -> io::Result<BTreeSet<Omitted>> {
        self.apply_to(Handle::Open(file), mode)
    }

    pub(in crate::folder) fn apply_to(&self, file: Handle<'_>, mode: u32) -> io::Result<BTreeSet<Omitted>> {
        let status = file.status()?;
        let mut mode = mode & 0o777;
        let found = file.attributes(&status)?;
        let Some(mut wanted) = self.attributes.clone() else {
            if found.get(acl::ACCESS).is_some() {
                file.remove(acl::ACCESS)?;
            }
            file.set_mode(acl::narrowed(mode, &[]))?;
            return Ok([Omitted::Attributes].into());
        };
        if self.is_equal(&found, &wanted) {
            let mode = mode | (wanted.special & 0o7000);
            if status.mode == mode {
                return Ok(BTreeSet::new());
            }
            if wanted.get(nfs4::NAME).is_none() {
                return set_mode(file, mode, BTreeSet::new());
            }
        }
        // No state in between may open the file. Setting an extended attribute needs the right to write.
        file.set_mode((status.mode & 0o700) | 0o600)?;
        // This comes first, because it clears setuid and the capabilities.
        let mut omitted = self.set_owner(&found, |user, group| file.set_owner(user, group));
        let is_file = status.kind != FileType::Directory;
        if is_file && wanted.has_privileges() && !self.allows_privileges {
            wanted = Arc::new(wanted.without_privileges());
            omitted.insert(Omitted::Privileges);
        }
        // An inherited ACL that stays would open the file.
        for name in found.extended.keys().filter(|name| acl::is_acl(&name.0)) {
            file.remove(&name.0)?;
        }
        // NFS 4 can only replace it. If that fails, the group's bits may still limit its entries.
        if self.knows_nfs4_acl && found.get(nfs4::NAME).is_some() && !set_acl(file, nfs4::NAME, nfs4::PRIVATE) {
            omitted.insert(Omitted::Acl);
            mode &= 0o700;
        }
        for name in self.surplus(&found, &wanted).filter(|name| !is_any_acl(&name.0) && name.0 != CAPABILITY) {
            omitted.extend(file.remove(&name.0).is_err().then_some(Omitted::ExtendedAttributes));
        }
        let _ = file.remove(CAPABILITY); // it is usually absent
        for (name, value) in wanted.extended.iter().filter(|(name, _)| !is_any_acl(&name.0) && is_settable(name)) {
            if file.set(&name.0, &value.0).is_err() {
                omitted.insert(if name.0 == CAPABILITY { Omitted::Privileges } else { Omitted::ExtendedAttributes });
            }
        }
        // An ACL can take the right to write away, so it comes last.
        set_access(file, &wanted, mode, omitted)
    }
}

/// Sets the ACLs and the mode. `omitted` shows whether the file has got its owner and its group.
fn set_access(
    file: Handle<'_>,
    wanted: &Attributes,
    mut mode: u32,
    mut omitted: BTreeSet<Omitted>,
) -> io::Result<BTreeSet<Omitted>> {
    let has_group = !omitted.contains(&Omitted::Group);
    let mut is_access_kept = has_group;
    for (name, value) in wanted.extended.iter().filter(|(name, _)| acl::is_acl(&name.0)) {
        if value.0 == acl::UNREAD {
            omitted.insert(Omitted::UnreadAttributes);
            is_access_kept = false;
        } else if !(has_group && set_acl(file, &name.0, &value.0)) {
            omitted.insert(Omitted::Acl);
            is_access_kept &= name.0 != acl::ACCESS;
        }
    }
    if !is_access_kept {
        mode = wanted.narrowed(mode);
    }
    let lost = if omitted.contains(&Omitted::Owner) { SETUID } else { 0 } | if has_group { 0 } else { SETGID };
    let special = wanted.special & 0o7000 & !lost;
    let Some(acl) = wanted.get(nfs4::NAME) else { return set_mode(file, mode | special, omitted) };
    // A later `chmod` could discard this ACL. The server derives the mode from it.
    let mut omitted = set_mode(file, nfs4::narrowed(mode, acl) | special, omitted)?;
    let has_ids = nfs4::ids(acl).into_iter().map(Id::number).all(|number| number != NO_ID);
    if !(has_group && has_ids && set_acl(file, nfs4::NAME, acl)) {
        omitted.insert(Omitted::Acl);
    }
    Ok(omitted)
}

fn set_mode(file: Handle<'_>, mode: u32, mut omitted: BTreeSet<Omitted>) -> io::Result<BTreeSet<Omitted>> {
    file.set_mode(mode)?;
    // A `chmod` by a user outside the group clears setgid.
    if mode & SETGID != 0 && file.status()?.mode & SETGID == 0 {
        omitted.insert(Omitted::Group);
    }
    Ok(omitted)
}
