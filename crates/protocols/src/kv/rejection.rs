//! The reasons for which the store rejects a request, and the limits behind them.

use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use thiserror::Error;

/// Maximum size of an encoded request.
pub const MAX_REQUEST_BYTES: usize = 3 << 19;
/// Maximum length of the compares and of each branch. A nested transaction gets what the longest of these leaves.
pub const MAX_OPERATIONS: usize = 128;
/// Maximum length of the name of a user or a role.
pub const MAX_NAME_BYTES: usize = 256;
/// Maximum size of all users and roles. Each change copies them, and they are one record of a snapshot.
pub const MAX_USERS_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    #[error("a key has 1 to {MAX_KEY_BYTES} bytes")]
    KeySize,
    #[error("a value has at most {MAX_STORED_VALUE_BYTES} bytes")]
    ValueSize,
    #[error("a request has at most {MAX_REQUEST_BYTES} bytes")]
    RequestSize,
    #[error("a transaction has at most {MAX_OPERATIONS} compares, and as many operations in each branch")]
    TooManyOperations,
    #[error("the transaction writes a key twice")]
    DuplicateKey,
    #[error("a time to live is 1 ms to 285 years")]
    TtlRange,
    #[error("lease not found")]
    NoLease,
    #[error("the lease already exists")]
    LeaseExists,
    /// A put keeps the value or the lease of a key that does not exist.
    #[error("key not found")]
    NoKey,
    #[error("the version is compacted")]
    Compacted,
    #[error("the version does not exist yet")]
    Future,
    #[error("the cluster has not switched to data format 3")]
    NotSwitched,
    #[error("the store has keys")]
    NotEmpty,
    #[error("the restore has expired, or another one has replaced it")]
    NoRestore,
    #[error("the restore is malformed or incomplete")]
    BadRestore,
    #[error(transparent)]
    Denied(#[from] Denial),
    #[error(transparent)]
    Users(#[from] UserError),
}

/// The reason why a caller may not do something. The messages name no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Denial {
    #[error("this cluster has users, and the request has no login")]
    NoLogin,
    #[error("the user name, the password or the token is wrong")]
    InvalidLogin,
    #[error("permission denied")]
    NoPermission,
    /// The node has lacked the current users when the request arrived.
    #[error("this node was not ready to check the login, so nothing was done. Repeat the request")]
    Undecided,
}

/// The reason why a change of users or roles fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum UserError {
    #[error("the name of the user is empty")]
    EmptyUser,
    #[error("the name of the role is empty")]
    EmptyRole,
    #[error("a name has at most {MAX_NAME_BYTES} bytes")]
    NameSize,
    #[error("the user already exists")]
    UserExists,
    #[error("a role of this name already exists")]
    RoleExists,
    #[error("there is no such user")]
    NoUser,
    #[error("there is no such role")]
    NoRole,
    #[error("the user does not have this role")]
    RoleNotGranted,
    #[error("the role does not have this permission")]
    PermissionNotGranted,
    #[error("the range of the permission is empty, or its bounds are longer than a key")]
    BadRange,
    #[error("there is no user root")]
    NoRootUser,
    #[error("the user root lacks the role root")]
    NoRootRole,
    #[error("the user root and its role must stay while users are enabled")]
    RootNeeded,
    #[error("all users and roles together have at most {MAX_USERS_BYTES} bytes")]
    TooMany,
}
