//! The attributes of one file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use netbelt_os::folder::{NO_ATTRIBUTE, Status, is_root};
use rustix::fs::{
    FileType, fgetxattr, fgetxattr_query, flistxattr, flistxattr_query, lgetxattr, lgetxattr_query, llistxattr,
    llistxattr_query,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::id::Id;
use super::{acl, nfs4};

pub(super) const CAPABILITY: &[u8] = b"security.capability";
pub(super) const SETUID: u32 = 0o4000;
pub(super) const SETGID: u32 = 0o2000;
/// Linux has no larger value, and no longer list of names.
const MAX_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Attributes {
    pub(crate) user: u32,
    pub(crate) group: u32,
    /// The setuid, setgid and sticky bits.
    #[serde(default)]
    pub(crate) special: u32,
    /// The bits of [`bits_to_read`] that the log has, and the file has not.
    #[serde(default)]
    pub(crate) lacking: u32,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) extended: BTreeMap<Blob, Blob>,
}

/// Bytes, which JSON has in Base64.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Blob(pub(crate) Vec<u8>);

impl TryFrom<String> for Blob {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        BASE64.decode(text).map(Self)
    }
}

impl From<Blob> for String {
    fn from(blob: Blob) -> Self {
        BASE64.encode(blob.0)
    }
}

impl Attributes {
    /// Leaves out the extended attributes.
    pub(crate) fn of_status(status: &Status) -> Self {
        let special = status.mode & 0o7000;
        let lacking = bits_to_read(status) & !status.mode;
        Self { user: status.user, group: status.group, special, lacking, extended: BTreeMap::new() }
    }

    /// For a file on which [`Self::of_file`] has failed.
    pub(crate) fn unread(status: &Status) -> Self {
        Self { extended: [(Blob(acl::ACCESS.into()), Blob(acl::UNREAD.into()))].into(), ..Self::of_status(status) }
    }

    /// Returns true if the ACLs and the other extended attributes are unknown.
    pub(crate) fn is_unread(&self) -> bool {
        self.get(acl::ACCESS) == Some(acl::UNREAD)
    }

    pub(in crate::folder) fn of_file(file: &impl AsFd, status: &Status) -> io::Result<Self> {
        let names = read_sized(|| flistxattr_query(file), |buffer| flistxattr(file, buffer))?;
        Self::with_extended(status, names, |name| {
            read_sized(|| fgetxattr_query(file, name), |buffer| fgetxattr(file, name, buffer))
        })
    }

    /// For a link or a special file, which must not be opened.
    pub(in crate::folder) fn of_path(path: &Path, status: &Status) -> io::Result<Self> {
        let names = read_sized(|| llistxattr_query(path), |buffer| llistxattr(path, buffer))?;
        Self::with_extended(status, names, |name| {
            read_sized(|| lgetxattr_query(path, name), |buffer| lgetxattr(path, name, buffer))
        })
    }

    fn with_extended(
        status: &Status,
        names: Option<Vec<u8>>,
        read: impl Fn(&[u8]) -> Result<Option<Vec<u8>>, Errno>,
    ) -> io::Result<Self> {
        let mut attributes = Self::of_status(status);
        for name in names.unwrap_or_default().split(|byte| *byte == 0).filter(|name| !name.is_empty() && !is_view(name))
        {
            let Some(value) = read(name)? else { continue };
            // On NFS 4, every file has an ACL.
            if name != nfs4::NAME || !nfs4::repeats(status.mode, &value) {
                attributes.extended.insert(Blob(name.into()), Blob(value));
            }
        }
        Ok(attributes)
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.extended.iter().find(|(own, _)| own.0 == name).map(|(_, value)| &value.0[..])
    }

    pub(crate) fn acls(&self) -> Vec<(&Blob, &Blob)> {
        self.extended.iter().filter(|(name, _)| is_any_acl(&name.0)).collect()
    }

    /// Leaves out the default ACL, which only new entries of a directory get.
    pub(super) fn access_acls(&self) -> [Option<&[u8]>; 2] {
        [acl::ACCESS, nfs4::NAME].map(|name| self.get(name))
    }

    /// Returns a mode that gives nobody more than `mode` and these ACLs did, whatever the file's group is.
    pub(super) fn narrowed(&self, mode: u32) -> u32 {
        let mode = self.get(nfs4::NAME).map_or(mode, |acl| nfs4::narrowed(mode, acl));
        acl::narrowed(mode, self.get(acl::ACCESS).unwrap_or_default())
    }

    /// Returns the users and groups that the ACLs name.
    pub(crate) fn ids_in_acls(&self) -> BTreeSet<Id> {
        let posix = self.extended.iter().filter(|(name, _)| acl::is_acl(&name.0));
        let nfs4 = self.get(nfs4::NAME).map_or_default(nfs4::ids);
        posix.flat_map(|(_, value)| acl::ids(&value.0)).chain(nfs4).collect()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = Id> {
        [Id::User(self.user), Id::Group(self.group)].into_iter().chain(self.ids_in_acls())
    }

    pub(crate) fn with_ids(&self, translate: impl Fn(Id) -> u32) -> Self {
        let mut new =
            Self { user: translate(Id::User(self.user)), group: translate(Id::Group(self.group)), ..self.clone() };
        for (name, value) in &mut new.extended {
            if acl::is_acl(&name.0) {
                value.0 = acl::with_ids(&value.0, &translate);
            } else if name.0 == nfs4::NAME {
                value.0 = nfs4::with_ids(&value.0, &translate);
            }
        }
        new
    }

    /// Returns true if a regular file with these attributes runs with rights that its caller lacks.
    pub(crate) fn has_privileges(&self) -> bool {
        self.special & (SETUID | SETGID) != 0 || self.extended.keys().any(|name| name.0 == CAPABILITY)
    }

    pub(crate) fn without_privileges(&self) -> Self {
        let mut plain = Self { special: self.special & !(SETUID | SETGID), ..self.clone() };
        plain.extended.retain(|name, _| name.0 != CAPABILITY);
        plain
    }
}

/// Returns the permissions that a source adds in its log. Without them, the backup's user could not read a copy of `/etc/shadow`.
fn bits_to_read(status: &Status) -> u32 {
    match status.kind {
        FileType::RegularFile => 0o400,
        FileType::Directory if is_root() => 0o500,
        _ => 0,
    }
}

pub(super) fn is_any_acl(name: &[u8]) -> bool {
    acl::is_acl(name) || name == nfs4::NAME
}

/// Returns true for a view of one file system's own data. XFS shows root each ACL a second time.
fn is_view(name: &[u8]) -> bool {
    (name.starts_with(b"system.") && !is_any_acl(name)) || name.starts_with(b"trusted.SGI_ACL_")
}

/// Reads a list of names or a value. Returns `None` if there is none.
fn read_sized(
    size: impl Fn() -> Result<usize, Errno>,
    read: impl Fn(&mut [u8]) -> Result<usize, Errno>,
) -> Result<Option<Vec<u8>>, Errno> {
    let read_up_to = |size| {
        let mut bytes = vec![0; size];
        if size > 0 {
            let len = read(&mut bytes)?;
            bytes.truncate(len);
        }
        Ok(bytes)
    };
    let bytes = match size().and_then(read_up_to) {
        // It has grown between the two calls.
        Err(Errno::RANGE) => size().and_then(|size| read_up_to(size.max(MAX_BYTES))),
        bytes => bytes,
    };
    match bytes {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if is_absence(error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// A value can be removed after its name was listed. Old clients of CIFS also give that error for an empty list.
fn is_absence(error: Errno) -> bool {
    [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOSYS, NO_ATTRIBUTE].contains(&error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_that_changes_between_two_calls_is_no_error() {
        let grown = |buffer: &mut [u8]| buffer.get_mut(..9).map(|part| part.len()).ok_or(Errno::RANGE);
        assert_eq!(read_sized(|| Ok(1), grown), Ok(Some(vec![0; 9])));
        assert_eq!(read_sized(|| Ok(1), |_| Err(NO_ATTRIBUTE)), Ok(None));
        assert_eq!(read_sized(|| Ok(1), |_| Err(Errno::IO)), Err(Errno::IO));
    }
}
