//! The attributes of one file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::AsFd;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use netbelt_os::folder::{Status, is_root};
use rustix::fs::{FileType, fgetxattr, fgetxattr_query, flistxattr, flistxattr_query};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::acl;
use super::id::Id;

pub(super) const CAPABILITY: &[u8] = b"security.capability";
pub(super) const SETUID: u32 = 0o4000;
pub(super) const SETGID: u32 = 0o2000;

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
    pub(in crate::folder) fn of_status(status: &Status) -> Self {
        let (special, lacking) = (status.mode & 0o7000, bits_to_read(status) & !status.mode);
        Self { user: status.user, group: status.group, special, lacking, extended: BTreeMap::new() }
    }

    pub(in crate::folder) fn of_file(file: &impl AsFd, status: &Status) -> io::Result<Self> {
        let names = match read_sized(flistxattr_query(file), |buffer| flistxattr(file, buffer)) {
            Err(error) if [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOSYS].contains(&error) => Vec::new(),
            names => names?,
        };
        // These are views of one file system's own data. XFS shows root each ACL a second time.
        let is_view =
            |name: &[u8]| name.starts_with(b"system.") && !acl::is_acl(name) || name.starts_with(b"trusted.SGI_ACL_");
        let is_kept = |name: &&[u8]| !name.is_empty() && !is_view(name);
        let value = |name: &[u8]| read_sized(fgetxattr_query(file, name), |buffer| fgetxattr(file, name, buffer));
        let read = |name: &[u8]| Ok((Blob(name.into()), Blob(value(name)?)));
        let extended = names.split(|byte| *byte == 0).filter(is_kept).map(read).collect::<Result<_, Errno>>()?;
        Ok(Self { extended, ..Self::of_status(status) })
    }

    /// Returns the users and groups that the ACLs name.
    pub(crate) fn ids_in_acls(&self) -> BTreeSet<Id> {
        self.extended
            .iter()
            .filter(|(name, _)| acl::is_acl(&name.0))
            .flat_map(|(_, value)| acl::ids(&value.0))
            .collect()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = Id> {
        [Id::User(self.user), Id::Group(self.group)].into_iter().chain(self.ids_in_acls())
    }

    pub(crate) fn with_ids(&self, translate: impl Fn(Id) -> u32) -> Self {
        let mut new =
            Self { user: translate(Id::User(self.user)), group: translate(Id::Group(self.group)), ..self.clone() };
        for (_, value) in new.extended.iter_mut().filter(|(name, _)| acl::is_acl(&name.0)) {
            value.0 = acl::with_ids(&value.0, &translate);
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
pub(in crate::folder) fn bits_to_read(status: &Status) -> u32 {
    match status.kind {
        FileType::RegularFile => 0o400,
        FileType::Directory if is_root() => 0o500,
        _ => 0,
    }
}

fn read_sized(size: Result<usize, Errno>, read: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    let mut bytes = vec![0; size?];
    if !bytes.is_empty() {
        let len = read(&mut bytes)?;
        bytes.truncate(len);
    }
    Ok(bytes)
}
