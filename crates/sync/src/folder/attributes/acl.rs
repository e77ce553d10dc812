//! The extended attributes in which Linux keeps ACLs: a version of four bytes, and then entries of a tag, permissions and an id.

use super::id::Id;

pub(super) const ACCESS: &[u8] = b"system.posix_acl_access";
const DEFAULT: &[u8] = b"system.posix_acl_default";
/// Stands for attributes that could not be read. Linux rejects this version, so a restore by 0.8.0 narrows the mode, too.
pub(super) const UNREAD: &[u8] = &[0; HEADER_BYTES];
const HEADER_BYTES: usize = 4;
const OWNER: u16 = 1;
const USER: u16 = 2;
const GROUP: u16 = 8;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    tag: u16,
    id: u32,
    permissions: u16,
}

impl Entry {
    const fn named(&self) -> Option<Id> {
        match self.tag {
            USER => Some(Id::User(self.id)),
            GROUP => Some(Id::Group(self.id)),
            _ => None,
        }
    }
}

pub(super) fn is_acl(name: &[u8]) -> bool {
    name == ACCESS || name == DEFAULT
}

fn entries(acl: &[u8]) -> impl Iterator<Item = Entry> {
    acl.get(HEADER_BYTES..).unwrap_or_default().as_chunks().0.iter().map(|&[t0, t1, p0, p1, id @ ..]: &[u8; 8]| Entry {
        tag: u16::from_le_bytes([t0, t1]),
        permissions: u16::from_le_bytes([p0, p1]),
        id: u32::from_le_bytes(id),
    })
}

pub(super) fn ids(acl: &[u8]) -> impl Iterator<Item = Id> {
    entries(acl).filter_map(|entry| entry.named())
}

pub(super) fn with_ids(acl: &[u8], translate: impl Fn(Id) -> u32) -> Vec<u8> {
    let mut all: Vec<_> =
        entries(acl).map(|entry| Entry { id: entry.named().map_or(entry.id, &translate), ..entry }).collect();
    all.sort();
    let mut bytes = Vec::from_iter(acl.iter().copied().take(HEADER_BYTES));
    for Entry { tag, id, permissions } in all {
        bytes.extend([&tag.to_le_bytes()[..], &permissions.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    bytes
}

/// Returns a mode that gives nobody more than `mode` and `acl` did, whatever the file's group is. An entry can also deny access, so the
/// group and the others get only the bits that all entries have.
pub(super) fn narrowed(mode: u32, acl: &[u8]) -> u32 {
    let of_entries = entries(acl).filter(|entry| entry.tag != OWNER).map(|entry| u32::from(entry.permissions));
    let common = of_entries.fold(mode >> 3 & mode & 0o7, |common, bits| common & bits);
    mode & 0o700 | common << 3 | common
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ACL `user::rw-,user:70:BITS,group::r--,mask::r--,other::r--`.
    fn acl(bits: u8) -> Vec<u8> {
        let entry = |tag: u8, bits: u8, id: u32| [&[tag, 0, bits, 0][..], &id.to_le_bytes()].concat();
        let unnamed = |tag, bits| entry(tag, bits, u32::MAX);
        [vec![2, 0, 0, 0], unnamed(1, 6), entry(2, bits, 70), unnamed(4, 4), unnamed(0x10, 4), unnamed(0x20, 4)]
            .concat()
    }

    #[test]
    fn narrowed_mode_has_only_the_bits_of_all_entries() {
        assert_eq!([0o644, 0o640, 0o604, 0o775].map(|mode| narrowed(mode, &[])), [0o644, 0o600, 0o600, 0o755]);
        assert_eq!([6, 0].map(|bits| narrowed(0o644, &acl(bits))), [0o644, 0o600]);
    }

    #[test]
    fn only_named_entries_are_translated() {
        assert_eq!(with_ids(&acl(4), Id::number), acl(4));
        assert_eq!(Vec::from_iter(ids(&with_ids(&acl(4), |id| id.number() + 1))), [Id::User(71)]);
        for len in 0..acl(4).len() {
            assert!(with_ids(&acl(4)[..len], Id::number).len() <= len);
        }
    }
}
