//! Gives a directory that the user has made for a restore the source's owner, without opening it further.

use std::collections::BTreeSet;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, fchown};

use netbelt_os::folder as os;
use rustix::fs::{XattrFlags, fsetxattr};

use super::apply::{Omitted, Wanted, is_settable};
use super::file::{Attributes, SETGID, is_any_acl};
use super::nfs4;

const STICKY: u32 = 0o1000;

impl Wanted {
    /// Afterwards, nobody but the owner has a right that `directory` or the source's `mode` has denied. It keeps its ACLs and its
    /// extended attributes, and gains the source's other attributes.
    pub(in crate::folder) fn narrow(&self, directory: &File, mode: u32) -> io::Result<BTreeSet<Omitted>> {
        // On NFS 4, even a `chmod` to the same mode can change the ACL.
        let chmod = |mode| {
            if os::status(directory)?.mode == mode {
                return Ok(());
            }
            directory.set_permissions(Permissions::from_mode(mode))
        };
        let status = os::status(directory)?;
        let found = Attributes::of_file(directory, &status)?;
        let Some(wanted) = self.attributes.as_deref() else {
            chmod(found.special | (status.mode & Attributes::default().narrowed(mode)))?;
            return Ok([Omitted::Attributes].into());
        };

        let has_same_acl = found.access_acls() == wanted.access_acls();
        let may_lose_acl = !has_same_acl && found.get(nfs4::NAME).is_some();
        let own = if found.group != wanted.group || may_lose_acl { found.narrowed(status.mode) } else { status.mode };
        let mut narrowed = own & 0o777 & if has_same_acl { mode } else { wanted.narrowed(mode) };
        // This comes first, so that the new group never has the rights of the old one.
        chmod(found.special | narrowed)?;
        let mut omitted = self.set_owner(&found, |user, group| fchown(directory, user, group));
        let mut special = wanted.special;
        if omitted.contains(&Omitted::Group) {
            narrowed &= wanted.narrowed(mode);
            special = (special & !SETGID) | (found.special & SETGID);
        }
        if narrowed & 0o022 != 0 {
            special |= found.special & STICKY;
        }
        for (name, value) in &wanted.extended {
            let is_new = !is_any_acl(&name.0) && is_settable(name) && !found.extended.contains_key(name);
            if is_new && fsetxattr(directory, &name.0[..], &value.0, XattrFlags::empty()).is_err() {
                omitted.insert(Omitted::ExtendedAttributes);
            }
        }
        chmod(special | narrowed)?;
        Ok(omitted)
    }
}
