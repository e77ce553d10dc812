//! The binary encoding of the requests and replies of data format 3. Logs keep it, so tags and the order of fields must not change.
//!
//! Numbers are big-endian, and durations are microseconds. Bytes and lists start with a 4-byte length, options and enums with a 1-byte tag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{WireError, at_end, put_sized, take, take_bool, take_sized};

use super::caller::{Caller, Proof};
use super::command::Versioned;
use super::follow::{Changed, Update};
use super::leases::{Lease, LeaseId, SavedLease};
use super::record::{Item, Record};
use super::request::{Denial, LeaseInfo, OpResult, Rejection, Reply, Request, UserError};
use super::roles::{Access, Permission, Role};
use super::staging::{Part, Plan, Restore, Scope, Staged, Staging, Summary};
use super::txn::{Compare, Delete, Get, Lifetime, MAX_OPERATIONS, Op, Order, Put, Relation, Span, Target, Txn};
use super::users::{Change, Secret, User, Users};

/// Maximum nesting of lists. Each level of a valid transaction uses one of its operations, and a result adds a list of items.
const MAX_DEPTH: usize = MAX_OPERATIONS + 2;

pub(super) trait Field: Sized {
    fn put(&self, out: &mut BytesMut);

    /// Returns the number of bytes that `put` appends.
    fn size(&self) -> usize;

    /// Decoded bytes share the memory of `from`. `depth` is the number of enclosing lists.
    fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError>;
}

/// Decodes a value that fills `bytes`.
pub(super) fn decode<T: Field>(mut bytes: Bytes) -> Result<T, WireError> {
    let value = T::take(&mut bytes, 0)?;
    at_end(&bytes).map(|()| value)
}

macro_rules! scalars {
    ($($type:ty: |$value:ident, $out:ident| $put:expr, $size:expr, |$from:ident| $take:expr;)*) => {$(
        impl Field for $type {
            fn put(&self, $out: &mut BytesMut) {
                let $value = self;
                $put;
            }

            fn size(&self) -> usize {
                let $value = self;
                $size
            }

            fn take($from: &mut Bytes, _: usize) -> Result<Self, WireError> {
                Ok($take)
            }
        }
    )*};
}

scalars! {
    bool: |value, out| out.put_u8((*value).into()), size_of_val(value), |from| take_bool(from)?;
    u64: |value, out| out.put_u64(*value), size_of_val(value), |from| from.try_get_u64()?;
    i64: |value, out| out.put_i64(*value), size_of_val(value), |from| from.try_get_i64()?;
    Bytes: |value, out| put_sized(out, value), 4 + value.len(), |from| take_sized(from)?;
    LeaseId: |value, out| out.put_i64(value.get()), size_of_val(value), |from| Self::new(from.try_get_i64()?).ok_or(WireError::Bad("lease id"))?;
    Duration: |value, out| out.put_u64(micros(*value)), micros(*value).size(), |from| Self::from_micros(from.try_get_u64()?);
    Arc<str>: |value, out| put_sized(out, value.as_bytes()), 4 + value.len(), |from| str::from_utf8(&take_sized(from)?).or(Err(WireError::Bad("text")))?.into();
    Secret: |value, out| out.put_slice(&value.0), value.0.len(), |from| Self(*take(from, size_of::<Self>())?.first_chunk().expect("it has the size"));
    Arc<Role>: |value, out| value.permissions().put(out), value.permissions().size(), |from| Self::new(Role::new(Field::take(from, 0)?));
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut BytesMut) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn size(&self) -> usize {
        1 + self.as_ref().map_or(0, T::size)
    }

    fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError> {
        take_bool(from)?.then(|| T::take(from, depth)).transpose()
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut BytesMut) {
        self.0.put(out);
        self.1.put(out);
    }

    fn size(&self) -> usize {
        self.0.size() + self.1.size()
    }

    fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError> {
        Ok((A::take(from, depth)?, B::take(from, depth)?))
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut BytesMut) {
        out.put_u32(u32::try_from(self.len()).expect("a list in memory has fewer than 2^32 items"));
        for value in self {
            value.put(out);
        }
    }

    fn size(&self) -> usize {
        4 + self.iter().map(T::size).sum::<usize>()
    }

    fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError> {
        if depth > MAX_DEPTH {
            return Err(WireError::Bad("nesting"));
        }
        let len = from.try_get_u32()? as usize;
        let mut list = Self::with_capacity(len.min(MAX_OPERATIONS));
        for _ in 0..len {
            list.push(T::take(from, depth + 1)?);
        }
        Ok(list)
    }
}

/// Has the encoding of a list.
impl<T: Field + Ord + Clone> Field for BTreeSet<T> {
    fn put(&self, out: &mut BytesMut) {
        Vec::from_iter(self.iter().cloned()).put(out);
    }

    fn size(&self) -> usize {
        4 + self.iter().map(T::size).sum::<usize>()
    }

    fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError> {
        Vec::take(from, depth).map(Self::from_iter)
    }
}

/// Has the encoding of a list of pairs.
impl<K: Field + Ord + Clone, V: Field + Clone> Field for BTreeMap<K, V> {
    fn put(&self, out: &mut BytesMut) {
        Vec::from_iter(self.clone()).put(out);
    }

    fn size(&self) -> usize {
        4 + self.iter().map(|(key, value)| key.size() + value.size()).sum::<usize>()
    }

    fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError> {
        Vec::<(K, V)>::take(from, depth).map(Self::from_iter)
    }
}

macro_rules! structs {
    ($($type:ident { $($field:ident),* })*) => {$(
        impl Field for $type {
            fn put(&self, out: &mut BytesMut) {
                $(Field::put(&self.$field, out);)*
            }

            fn size(&self) -> usize {
                [$(Field::size(&self.$field)),*].iter().sum()
            }

            fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError> {
                Ok(Self { $($field: Field::take(from, depth)?),* })
            }
        }
    )*};
}

/// The variants after a `;` are not encoded here.
macro_rules! enums {
    ($($type:ident { $($tag:literal $variant:ident $({ $($field:ident),* })? $(($($item:ident),*))?),* $(; $($other:ident),*)? })*) => {$(
        impl Field for $type {
            fn put(&self, out: &mut BytesMut) {
                match self {$(
                    Self::$variant $({ $($field),* })? $(($($item),*))? => {
                        out.put_u8($tag);
                        $($(Field::put($field, out);)*)?
                        $($(Field::put($item, out);)*)?
                    }
                )* $($(Self::$other { .. })|* => unreachable!("this variant has another encoding"),)?}
            }

            fn size(&self) -> usize {
                match self {$(
                    Self::$variant $({ $($field),* })? $(($($item),*))? => 1 $($(+ Field::size($field))*)? $($(+ Field::size($item))*)?,
                )* $($(Self::$other { .. })|* => 0,)?}
            }

            fn take(from: &mut Bytes, _depth: usize) -> Result<Self, WireError> {
                match from.try_get_u8()? {
                    $($tag => {
                        $($(let $field = Field::take(from, _depth)?;)*)?
                        $($(let $item = Field::take(from, _depth)?;)*)?
                        Ok(Self::$variant $({ $($field),* })? $(($($item),*))?)
                    })*
                    value => Err(WireError::Unknown { what: stringify!($type), value }),
                }
            }
        }
    )*};
}

structs! {
    Txn { compares, success, failure }
    Compare { span, relation, target }
    Put { key, value, lifetime, previous }
    Delete { span, previous }
    Get { span, at, limit, max_bytes, keys_only, count, order, descending, versions, created }
    Versioned { value, version }
    Record { current, created, writes, lease }
    Item { key, record }
    Lease { ttl, end, ends_with_keys }
    SavedLease { id, ttl, remaining, ends_with_keys }
    Plan { scope, memory, ranks, skip_to }
    Part { leases, items }
    Update { leases, changes }
    Changed { revision, key, value, writes, lease }
    Summary { written, deleted, kept }
    Staged { id, plan, end, parts }
    LeaseInfo { id, ttl, remaining, keys }
    Users { is_enabled, revision, secret, users, roles }
    User { password, password_revision, roles }
    Permission { access, key, range_end }
}

enums! {
    Request {
        0 Txn(txn), 1 Grant { id, ttl }, 2 KeepAlive(ids), 3 Revoke(id), 4 Lease { id, with_keys }, 5 Leases { after, limit },
        6 Compact(version), 7 Switch, 8 Alarm { member, is_active }, 9 SwitchTo4, 10 Restore(restore), 11 Users(changes)
    }
    Change {
        0 Enable(secret), 1 Disable, 2 EnableWithRoot { password, secret }, 3 SupplySecret(secret), 4 AddUser { user, password },
        5 DeleteUser(user), 6 SetPassword { user, password }, 7 GrantRole { user, role }, 8 RevokeRole { user, role }, 9 AddRole(role),
        10 DeleteRole(role), 11 GrantPermission { role, permission }, 12 RevokePermission { role, key, range_end },
        13 ReplacePassword { user, password }
    }
    Access { 0 Read, 1 Write, 2 ReadWrite }
    Caller { 0 Anonymous, 1 Unverified(name), 2 Root, 3 Reader, 4 User(name, proof) }
    Proof { 0 Certificate, 1 Password { revision, replaces_key } }
    Restore { 0 Begin { id, plan }, 1 Part { id, number, bytes }, 2 Commit { id, parts }, 3 Follow(update) }
    Scope { 0 Empty, 1 Permanent, 2 All }
    Staging { 0 None, 1 Open(staged), 2 Committed(id, summary) }
    Op { 0 Put(put), 1 Delete(delete), 2 Get(get), 3 Txn(txn) }
    Span { 0 Key(key), 1 Between(start, end), 2 From(start) }
    Relation { 0 Equal, 1 NotEqual, 2 Greater, 3 Less }
    Target { 0 Value(value), 1 Version(version), 2 Created(version), 3 Writes(count), 4 Lease(id) }
    Lifetime { 0 Unlimited, 1 Unchanged, 2 Lease(id), 3 Ttl(ttl) }
    Order { 0 Key, 1 Version, 2 Created, 3 Writes, 4 Value }
    Reply {
        0 Txn { version, succeeded, results }, 1 Leases { version, leases }, 2 Done { version }, 3 Rejected { version, oldest, why },
        4 Record(record), 6 Restored { version, summary }; Outcome, Skipped
    }
    OpResult {
        0 Put { version, lease, items, more }, 1 Delete { version, deleted, items, more }, 2 Get { version, count, items, more },
        3 Txn { succeeded, results }
    }
    Rejection {
        0 KeySize, 1 ValueSize, 2 RequestSize, 3 TooManyOperations, 4 DuplicateKey, 5 TtlRange, 6 NoLease, 7 LeaseExists, 8 NoKey,
        9 Compacted, 10 Future, 11 NotSwitched, 12 NotEmpty, 13 NoRestore, 14 BadRestore, 15 Denied(denial), 16 Users(error)
    }
    Denial { 0 NoLogin, 1 InvalidLogin, 2 NoPermission, 3 Undecided }
    UserError {
        0 EmptyUser, 1 EmptyRole, 2 NameSize, 3 UserExists, 4 RoleExists, 5 NoUser, 6 NoRole, 7 RoleNotGranted, 8 PermissionNotGranted,
        9 BadRange, 10 NoRootUser, 11 NoRootRole, 12 RootNeeded, 13 TooMany
    }
}
