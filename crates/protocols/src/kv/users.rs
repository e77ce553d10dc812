//! The users and roles of a store, and their changes. The model and the errors are etcd's.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::caller::Name;
use super::rejection::{MAX_NAME_BYTES, MAX_USERS_BYTES, UserError};
use super::roles::{Permission, Role};

/// The name of the user that must exist while users are enabled, and of the role that permits everything.
pub const ROOT: &str = "root";
/// The revision of a store that has never had a user or a role.
const FIRST_REVISION: u64 = 1;
/// What each user, role, grant and permission counts towards [`MAX_USERS_BYTES`] beside its texts. It exceeds their encoding.
const RECORD_BYTES: usize = 24;

/// The key of the MAC in a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Secret(pub [u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The bcrypt hash of a password, in its text form.
pub type Hash = Arc<str>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// `None` for a user that logs in only with a certificate.
    pub password: Option<Hash>,
    /// The revision at which the password was set. A login ends when this changes.
    pub password_revision: u64,
    pub roles: BTreeSet<Name>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Users {
    pub is_enabled: bool,
    /// Counts the changes as etcd does, which leaves out enabling.
    pub revision: u64,
    /// Missing after a restore, until the first login.
    pub secret: Option<Secret>,
    pub users: BTreeMap<Name, User>,
    pub roles: BTreeMap<Name, Arc<Role>>,
}

impl Default for Users {
    fn default() -> Self {
        Self {
            is_enabled: false,
            revision: FIRST_REVISION,
            secret: None,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The new secret ends all earlier tokens.
    Enable(Secret),
    Disable,
    /// Enables users unless they are enabled. Before that, it adds the user root if that is missing, and grants it the role root. An
    /// existing password stays.
    EnableWithRoot {
        password: Option<Hash>,
        secret: Secret,
    },
    /// Has no effect if there is a secret.
    SupplySecret(Secret),
    AddUser {
        user: Name,
        password: Option<Hash>,
    },
    DeleteUser(Name),
    SetPassword {
        user: Name,
        password: Hash,
    },
    /// Like `SetPassword`, but a user without a password stays without one, as in etcd.
    ReplacePassword {
        user: Name,
        password: Hash,
    },
    GrantRole {
        user: Name,
        role: Name,
    },
    RevokeRole {
        user: Name,
        role: Name,
    },
    AddRole(Name),
    DeleteRole(Name),
    GrantPermission {
        role: Name,
        permission: Permission,
    },
    RevokePermission {
        role: Name,
        key: Bytes,
        range_end: Bytes,
    },
}

impl Users {
    /// Returns true once the store has had a user or a role. From then on, it has data format 5.
    pub const fn have_existed(&self) -> bool {
        self.revision > FIRST_REVISION
    }

    pub fn is_empty(&self) -> bool {
        self.users.is_empty() && self.roles.is_empty()
    }

    /// Returns a number that grows along the log with each change of anyone's rights.
    pub const fn epoch(&self) -> u64 {
        self.revision.saturating_mul(2).saturating_add(self.is_enabled as u64)
    }

    /// Returns what a backup holds. With the secret, a reader of the backup could forge the token of root.
    #[must_use]
    pub fn for_backup(&self) -> Self {
        if self.is_empty() {
            return Self::default();
        }
        Self { secret: None, revision: self.revision.max(FIRST_REVISION + 1), ..self.clone() }
    }

    /// Returns an upper bound of the encoded size.
    pub fn bytes(&self) -> usize {
        let of_user = |(name, user): (&Name, &User)| {
            let grants: usize = user.roles.iter().map(|role| RECORD_BYTES + role.len()).sum();
            RECORD_BYTES + name.len() + user.password.as_deref().map_or(0, str::len) + grants
        };
        let of_role = |(name, role): (&Name, &Arc<Role>)| {
            let permissions = role.permissions().iter().map(|one| RECORD_BYTES + one.key.len() + one.range_end.len());
            RECORD_BYTES + name.len() + permissions.sum::<usize>()
        };
        3 * RECORD_BYTES + self.users.iter().map(of_user).chain(self.roles.iter().map(of_role)).sum::<usize>()
    }

    /// Returns the users after all `changes`, or the error of the first one that fails.
    pub fn changed(&self, changes: &[Change]) -> Result<Self, UserError> {
        let mut users = self.clone();
        for change in changes {
            users.apply(change)?;
        }
        if users.bytes() > MAX_USERS_BYTES.max(self.bytes()) { Err(UserError::TooMany) } else { Ok(users) }
    }

    fn apply(&mut self, change: &Change) -> Result<(), UserError> {
        let next = self.revision.saturating_add(1);
        let protects = |name: &str| self.is_enabled && name == ROOT;
        match change {
            Change::Enable(_) | Change::EnableWithRoot { .. } if self.is_enabled => return Ok(()),
            Change::Enable(secret) => return self.enable(*secret),
            Change::EnableWithRoot { password, secret } => {
                let root = self.users.entry(ROOT.into()).or_insert_with(|| User::new(None, next));
                if root.password.is_none() {
                    root.password.clone_from(password);
                    root.password_revision = next;
                }
                root.roles.insert(ROOT.into());
                self.enable(*secret)?;
            }
            Change::Disable if !self.is_enabled => return Ok(()),
            Change::Disable => self.is_enabled = false,
            Change::SupplySecret(secret) => {
                if self.is_enabled {
                    self.secret.get_or_insert(*secret);
                }
                return Ok(());
            }
            Change::AddUser { user, password } => {
                check_name(user, UserError::EmptyUser)?;
                if self.users.insert(user.clone(), User::new(password.clone(), next)).is_some() {
                    return Err(UserError::UserExists);
                }
            }
            Change::DeleteUser(name) | Change::DeleteRole(name) if protects(name) => return Err(UserError::RootNeeded),
            Change::DeleteUser(user) => _ = self.users.remove(user).ok_or(UserError::NoUser)?,
            Change::SetPassword { user, password } | Change::ReplacePassword { user, password } => {
                let user = self.user_mut(user)?;
                if user.password.is_some() || matches!(change, Change::SetPassword { .. }) {
                    user.password = Some(password.clone());
                }
                user.password_revision = next;
            }
            Change::GrantRole { user, role } => {
                let exists = **role == *ROOT || self.roles.contains_key(role);
                let user = self.user_mut(user)?;
                if !exists {
                    return Err(UserError::NoRole);
                } else if !user.roles.insert(role.clone()) {
                    return Ok(());
                }
            }
            Change::RevokeRole { user, role } if protects(user) && protects(role) => return Err(UserError::RootNeeded),
            Change::RevokeRole { user, role } => {
                self.user_mut(user)?.roles.remove(role).ok_or(UserError::RoleNotGranted)?;
            }
            Change::AddRole(role) => {
                check_name(role, UserError::EmptyRole)?;
                if self.roles.insert(role.clone(), Arc::default()).is_some() {
                    return Err(UserError::RoleExists);
                }
            }
            Change::DeleteRole(role) => {
                self.roles.remove(role).ok_or(UserError::NoRole)?;
                for user in self.users.values_mut() {
                    user.roles.remove(role);
                }
            }
            Change::GrantPermission { permission, .. } if !permission.is_valid() => return Err(UserError::BadRange),
            Change::GrantPermission { role, permission } => {
                let role = self.roles.get_mut(role).ok_or(UserError::NoRole)?;
                *role = Arc::new(role.with(permission));
            }
            Change::RevokePermission { role, key, range_end } => {
                let role = self.roles.get_mut(role).ok_or(UserError::NoRole)?;
                *role = Arc::new(role.without(key, range_end).ok_or(UserError::PermissionNotGranted)?);
            }
        }
        self.revision = next;
        Ok(())
    }

    fn enable(&mut self, secret: Secret) -> Result<(), UserError> {
        if !self.users.get(ROOT).ok_or(UserError::NoRootUser)?.is_root() {
            return Err(UserError::NoRootRole);
        }
        self.is_enabled = true;
        self.secret = Some(secret);
        Ok(())
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, UserError> {
        self.users.get_mut(name).ok_or(UserError::NoUser)
    }
}

impl User {
    const fn new(password: Option<Hash>, password_revision: u64) -> Self {
        Self { password, password_revision, roles: BTreeSet::new() }
    }

    pub fn is_root(&self) -> bool {
        self.roles.contains(ROOT)
    }
}

fn check_name(name: &str, if_empty: UserError) -> Result<(), UserError> {
    match name.len() {
        0 => Err(if_empty),
        1..=MAX_NAME_BYTES => Ok(()),
        _ => Err(UserError::NameSize),
    }
}
