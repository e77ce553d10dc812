//! The names that the generated lines use.

pub(crate) use std::collections::{BTreeMap, BTreeSet};
pub(crate) use std::fmt::{Debug, Display};
pub(crate) use std::hash::Hash;
pub(crate) use std::net::SocketAddr;
pub(crate) use std::panic::{RefUnwindSafe, UnwindSafe};
pub(crate) use std::path::{Path, PathBuf};
pub(crate) use std::time::Duration;

pub(crate) use bytes::Bytes;
pub(crate) use netbelt::*;

/// All traits that the compiler implements by itself.
pub(crate) trait Auto: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}
impl<T: ?Sized + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> Auto for T {}

/// Stands for a value of any type.
pub(crate) const fn any<T>() -> T {
    panic!("these checks are only compiled")
}

pub(crate) fn send(_: impl Send) {}
