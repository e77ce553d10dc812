//! The users and roles in etcd's database.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use netbelt_protocols::kv::caller::Name;
use netbelt_protocols::kv::roles::Role;
use netbelt_protocols::kv::users::{User, Users};

use super::builder::Pairs;
use super::schema;
use crate::raft::etcd::convert::{own_permission, permission};
use crate::raft::etcd::messages::{StoredRole, StoredUser, UserAddOptions};
use crate::raft::etcd::wire::Message;

/// Adds a pair of one of the three buckets. Returns `None` if it is invalid.
pub(super) fn add(all: &mut Users, bucket: &[u8], key: &[u8], mut value: Bytes) -> Option<()> {
    let name = || str::from_utf8(key).ok().map(Name::from);
    match (bucket, key) {
        (schema::AUTH, schema::AUTH_ENABLED) => all.is_enabled = *value != [0],
        (schema::AUTH, schema::AUTH_REVISION) => {
            all.revision = value.try_get_u64().ok().filter(|revision| *revision < 1 << 60)?;
        }
        (schema::USERS, _) => {
            let StoredUser { password, roles, options, .. } = StoredUser::decode(value).ok()?;
            let hash = str::from_utf8(&password).ok()?.into();
            let password = options.is_none_or(|options| !options.no_password).then_some(hash);
            let roles = roles.into_iter().map(Name::from).collect();
            all.users.insert(name()?, User { password, password_revision: 0, roles });
        }
        (schema::ROLES, _) => {
            // In etcd too, a permission of an unknown type permits nothing.
            let permissions = StoredRole::decode(value).ok()?.permissions.into_iter().filter_map(own_permission);
            all.roles.insert(name()?, Arc::new(Role::new(permissions.collect())));
        }
        _ => {}
    }
    Some(())
}

/// Returns the three buckets, each sorted.
pub(super) fn buckets(all: &Users) -> [(&'static [u8], Pairs); 3] {
    let user = |(name, user): (&Name, &User)| {
        let stored = StoredUser {
            name: Bytes::copy_from_slice(name.as_bytes()),
            password: Bytes::copy_from_slice(user.password.as_deref().unwrap_or_default().as_bytes()),
            roles: user.roles.iter().map(|role| String::from(&**role)).collect(),
            options: Some(UserAddOptions { no_password: user.password.is_none() }),
        };
        (name.as_bytes().to_vec(), schema::encode(&stored).into())
    };
    let role = |(name, role): (&Name, &Arc<Role>)| {
        let permissions = role.permissions().iter().map(permission).collect();
        let stored = StoredRole { name: Bytes::copy_from_slice(name.as_bytes()), permissions };
        (name.as_bytes().to_vec(), schema::encode(&stored).into())
    };
    let settings = [
        (schema::AUTH_ENABLED.to_vec(), vec![all.is_enabled.into()]),
        (schema::AUTH_REVISION.to_vec(), all.revision.to_be_bytes().to_vec()),
    ];
    [
        (schema::AUTH, if all.is_empty() { Pairs::new() } else { settings.into() }),
        (schema::USERS, all.users.iter().map(user).collect()),
        (schema::ROLES, all.roles.iter().map(role).collect()),
    ]
}
