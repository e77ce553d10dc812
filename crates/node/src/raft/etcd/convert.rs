//! Converts between etcd's messages and the types of the store.

use bytes::Bytes;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::record::Record;
use netbelt_protocols::kv::roles::{self, Access};
use netbelt_protocols::kv::txn::Span;

use super::messages::{KeyValue, Permission, PermissionType};

pub(crate) const fn revision(version: u64) -> i64 {
    version as i64 + 1
}

/// An empty `range_end` selects one key, and a zero byte selects all keys from `key` on.
pub(crate) fn span(key: Bytes, range_end: Bytes) -> Span {
    match range_end[..] {
        [] => Span::Key(key),
        [0] => Span::From(key),
        _ => Span::Between(key, range_end),
    }
}

pub(crate) fn key_value(key: Bytes, record: &Record) -> KeyValue {
    KeyValue {
        key,
        create_revision: revision(record.created),
        mod_revision: revision(record.current.version),
        version: record.writes as i64,
        value: record.current.value.clone(),
        lease: record.lease.map_or(0, LeaseId::get),
    }
}

/// Returns `None` for an unknown type.
pub(crate) fn own_permission(Permission { perm_type, key, range_end }: Permission) -> Option<roles::Permission> {
    let access = match perm_type {
        PermissionType::Read => Access::Read,
        PermissionType::Write => Access::Write,
        PermissionType::ReadWrite => Access::ReadWrite,
        PermissionType::Unknown => return None,
    };
    Some(roles::Permission { access, key, range_end })
}

pub(crate) fn permission(roles::Permission { access, key, range_end }: &roles::Permission) -> Permission {
    let perm_type = match access {
        Access::Read => PermissionType::Read,
        Access::Write => PermissionType::Write,
        Access::ReadWrite => PermissionType::ReadWrite,
    };
    Permission { perm_type, key: key.clone(), range_end: range_end.clone() }
}
