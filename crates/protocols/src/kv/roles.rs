//! A role: permissions for ranges of keys.

use bytes::Bytes;
use netbelt_wire::defaults::MAX_KEY_BYTES;

use super::txn::Span;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
    ReadWrite,
}

/// Has etcd's form, because a client revokes a permission by the bytes with which it was granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    pub access: Access,
    pub key: Bytes,
    /// Empty for one key, and a zero byte for all keys from `key` on.
    pub range_end: Bytes,
}

impl Permission {
    pub fn for_prefix(access: Access, prefix: Bytes) -> Self {
        let span = Span::prefix(prefix);
        let range_end = if let Span::Between(_, end) = &span { end.clone() } else { Bytes::from_static(&[0]) };
        Self { access, key: Bytes::copy_from_slice(first_key(&span)), range_end }
    }

    pub fn is_valid(&self) -> bool {
        let has_keys = matches!(self.range_end[..], [] | [0]) || self.key < self.range_end;
        has_keys && !self.key.is_empty() && self.key.len().max(self.range_end.len()) <= MAX_KEY_BYTES + 1
    }

    fn end(&self) -> End {
        match self.range_end[..] {
            [] => End::Before([&self.key[..], &[0]].concat().into()),
            [0] => End::Open,
            _ => End::Before(self.range_end.clone()),
        }
    }
}

/// Returns the start of `span`. No key is empty, so the lowest one is a zero byte.
pub(super) fn first_key(span: &Span) -> &[u8] {
    let (Span::Key(start) | Span::Between(start, _) | Span::From(start)) = span;
    if start.is_empty() { &[0] } else { start }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Bytes),
    Open,
}

/// Ranges of keys in ascending order, with gaps between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(Vec<(Bytes, End)>);

impl Ranges {
    /// `permissions` must be sorted by their keys.
    fn of<'a>(permissions: impl Iterator<Item = &'a Permission>) -> Self {
        let mut ranges = Vec::<(Bytes, End)>::new();
        for permission in permissions {
            match ranges.last_mut() {
                Some((_, end)) if End::Before(permission.key.clone()) <= *end => {
                    *end = permission.end().max(end.clone());
                }
                Some(_) | None => ranges.push((permission.key.clone(), permission.end())),
            }
        }
        Self(ranges)
    }

    /// Returns the end of the range that contains `key`.
    pub(super) fn end_after(&self, key: &[u8]) -> Option<&End> {
        let (_, end) = self.0[..self.0.partition_point(|(start, _)| **start <= *key)].last()?;
        match end {
            End::Before(limit) if **limit <= *key => None,
            End::Before(_) | End::Open => Some(end),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    permissions: Vec<Permission>,
    pub(super) readable: Ranges,
    pub(super) writable: Ranges,
}

impl Role {
    pub fn new(mut permissions: Vec<Permission>) -> Self {
        for permission in &mut permissions {
            // A reference would keep the whole buffer of a request or of a snapshot alive.
            permission.key = Bytes::copy_from_slice(&permission.key);
            permission.range_end = Bytes::copy_from_slice(&permission.range_end);
        }
        permissions.sort_by(|one, other| one.key.cmp(&other.key));
        // Old releases of etcd have stored invalid ranges, which permit nothing.
        let except = |access| Ranges::of(permissions.iter().filter(|one| one.access != access && one.is_valid()));
        Self { readable: except(Access::Write), writable: except(Access::Read), permissions }
    }

    /// Returns the permissions, sorted by their keys.
    pub const fn permissions(&self) -> &Vec<Permission> {
        &self.permissions
    }

    /// Adds `granted`. It replaces a permission for the same range.
    pub(super) fn with(&self, granted: &Permission) -> Self {
        let mut permissions = self.permissions.clone();
        let mut is_new = true;
        for same in
            permissions.iter_mut().filter(|one| (&one.key, &one.range_end) == (&granted.key, &granted.range_end))
        {
            same.access = granted.access;
            is_new = false;
        }
        if is_new {
            permissions.push(granted.clone());
        }
        Self::new(permissions)
    }

    /// Returns `None` if the role has no permission for exactly this range.
    pub(super) fn without(&self, key: &Bytes, range_end: &Bytes) -> Option<Self> {
        let mut permissions = self.permissions.clone();
        permissions.retain(|one| (&one.key, &one.range_end) != (key, range_end));
        (permissions.len() < self.permissions.len()).then(|| Self::new(permissions))
    }
}
