//! Gives a restored file its attributes. If one cannot be applied, nobody gains access by that.

use std::collections::BTreeSet;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, fchown};
use std::sync::Arc;

use netbelt_os::folder::{self as os, is_root};
use rustix::fs::{FileType, XattrFlags, fremovexattr, fsetxattr};
use serde::Serialize;

use super::acl;
use super::file::{Attributes, Blob, CAPABILITY, SETGID, SETUID};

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
}

#[derive(Clone)]
pub(crate) struct Wanted {
    /// `None` if the backup lacks them.
    pub(crate) attributes: Option<Arc<Attributes>>,
    pub(crate) allows_privileges: bool,
}

/// Only root sets the labels of security modules. Other users get those of their directory.
fn is_settable(name: &Blob) -> bool {
    is_root() || name.0 == CAPABILITY || !name.0.starts_with(b"security.")
}

/// Returns the names that a file has beyond the `wanted` ones. The system gives each file a label, which therefore stays.
fn surplus<'a>(found: &'a Attributes, wanted: &'a Attributes) -> impl Iterator<Item = &'a Blob> {
    let is_label =
        |name: &Blob| name.0.starts_with(b"security.") && name.0 != CAPABILITY || name.0 == b"com.apple.provenance";
    found.extended.keys().filter(move |name| !is_label(name) && !wanted.extended.contains_key(name))
}

/// Returns the extended attributes that `found` lacks.
fn lacking<'a>(found: &'a Attributes, wanted: &'a Attributes) -> impl Iterator<Item = (&'a Blob, &'a Blob)> {
    wanted.extended.iter().filter(|(name, value)| is_settable(name) && found.extended.get(name) != Some(value))
}

fn is_equal(found: &Attributes, wanted: &Attributes) -> bool {
    (found.user, found.group, found.special) == (wanted.user, wanted.group, wanted.special)
        && surplus(found, wanted).next().is_none()
        && lacking(found, wanted).next().is_none()
}

impl Wanted {
    pub(crate) fn is_met_by(&self, found: &Attributes) -> bool {
        self.attributes.as_deref().is_none_or(|wanted| is_equal(found, wanted))
    }

    /// Returns true if a new directory in `parent` gets the wanted group and setgid, which a user outside that group could not set.
    pub(crate) fn is_inherited_from(&self, parent: impl FnOnce() -> Option<Attributes>) -> bool {
        let wanted = self.attributes.as_ref().filter(|wanted| !is_root() && wanted.special & SETGID != 0);
        wanted.is_some_and(|wanted| {
            parent().is_some_and(|parent| parent.special & SETGID != 0 && is_equal(&parent, wanted))
        })
    }

    /// Changes the owner and the group with `chown`, as far as this process may.
    pub(in crate::folder) fn set_owner(
        &self,
        found: &Attributes,
        chown: impl Fn(Option<u32>, Option<u32>) -> io::Result<()>,
    ) -> BTreeSet<Omitted> {
        let Some(wanted) = &self.attributes else { return [Omitted::Attributes].into() };
        let has_group = found.group == wanted.group || wanted.group != NO_ID && chown(None, Some(wanted.group)).is_ok();
        let has_owner = found.user == wanted.user || wanted.user != NO_ID && chown(Some(wanted.user), None).is_ok();
        [(!has_owner).then_some(Omitted::Owner), (!has_group).then_some(Omitted::Group)].into_iter().flatten().collect()
    }

    /// Gives an open file or directory these attributes, and the permissions `mode`.
    pub(crate) fn apply(&self, file: &File, mode: u32) -> io::Result<BTreeSet<Omitted>> {
        let chmod = |mode| file.set_permissions(Permissions::from_mode(mode));
        let (status, mode) = (os::status(file)?, mode & 0o777);
        let found = Attributes::of_file(file, &status)?;
        let Some(mut wanted) = self.attributes.clone() else {
            found
                .extended
                .keys()
                .filter(|name| name.0 == acl::ACCESS)
                .try_for_each(|name| fremovexattr(file, &name.0[..]))?;
            return chmod(acl::narrowed(mode, &[])).map(|()| [Omitted::Attributes].into());
        };
        // A `chmod` by a user outside the group clears setgid.
        let finish = |mode: u32, mut omitted: BTreeSet<_>| {
            chmod(mode)?;
            omitted.extend((mode & SETGID != 0 && os::status(file)?.mode & SETGID == 0).then_some(Omitted::Group));
            Ok(omitted)
        };
        if is_equal(&found, &wanted) {
            let mode = mode | wanted.special & 0o7000;
            return if status.mode == mode { Ok(BTreeSet::new()) } else { finish(mode, BTreeSet::new()) };
        }
        // No state in between may open the file. Setting an extended attribute needs the right to write.
        chmod(status.mode & 0o700 | 0o600)?;
        // This comes first, because it clears setuid and the capabilities.
        let mut omitted = self.set_owner(&found, |user, group| fchown(file, user, group));
        let is_file = status.kind != FileType::Directory;
        if is_file && wanted.has_privileges() && !self.allows_privileges {
            wanted = Arc::new(wanted.without_privileges());
            omitted.insert(Omitted::Privileges);
        }
        // An inherited ACL that stays would open the file.
        for name in found.extended.keys().filter(|name| acl::is_acl(&name.0)) {
            fremovexattr(file, &name.0[..])?;
        }
        for name in surplus(&found, &wanted).filter(|name| !acl::is_acl(&name.0) && name.0 != CAPABILITY) {
            omitted.extend(fremovexattr(file, &name.0[..]).is_err().then_some(Omitted::ExtendedAttributes));
        }
        let _ = fremovexattr(file, CAPABILITY); // it is usually absent
        let has_group = !omitted.contains(&Omitted::Group);
        let mut is_access_kept = has_group;
        // An ACL can take the right to write away, so it comes last.
        let (acls, others): (Vec<_>, Vec<_>) = wanted.extended.iter().partition(|(name, _)| acl::is_acl(&name.0));
        for (name, value) in others.into_iter().filter(|(name, _)| is_settable(name)) {
            if fsetxattr(file, &name.0[..], &value.0, XattrFlags::empty()).is_err() {
                omitted.insert(if name.0 == CAPABILITY { Omitted::Privileges } else { Omitted::ExtendedAttributes });
            }
        }
        for (name, value) in acls {
            // macOS would store it, and ignore it.
            if !(has_group
                && netbelt_os::has_linux_calls()
                && fsetxattr(file, &name.0[..], &value.0, XattrFlags::empty()).is_ok())
            {
                omitted.insert(Omitted::Acl);
                is_access_kept &= name.0 != acl::ACCESS;
            }
        }
        let acl = wanted.extended.iter().find(|(name, _)| name.0 == acl::ACCESS).map_or(&[][..], |(_, acl)| &acl.0);
        let lost = if omitted.contains(&Omitted::Owner) { SETUID } else { 0 } | if has_group { 0 } else { SETGID };
        finish(if is_access_kept { mode } else { acl::narrowed(mode, acl) } | wanted.special & 0o7000 & !lost, omitted)
    }
}
