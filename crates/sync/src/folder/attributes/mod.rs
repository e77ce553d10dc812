//! What a file has beside its entry in the log: an owner, a group, special bits and extended attributes. On Linux, those include the ACLs.
//!
//! - `apply` gives them to a restored file, and `existing` to a target directory that must not be opened. `handle` has their system calls.
//! - `acl` and `nfs4` have the formats of the ACLs.

mod acl;
mod apply;
mod existing;
mod file;
mod handle;
mod id;
mod nfs4;

pub use apply::Omitted;
pub(crate) use apply::{NO_ID, Wanted};
pub(crate) use file::{Attributes, Blob};
pub(super) use handle::Handle;
pub(crate) use id::Id;
