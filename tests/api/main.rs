//! Compiles what a user's program could have written against a release. Nothing runs: a compile error is a broken promise, and the remedy
//! is in the library, never in `released/`.
//!
//! `released/` was generated once from the JSON of rustdoc (`RUSTC_BOOTSTRAP=1 rustdoc -Zunstable-options --output-format=json`), and
//! compiled against the release itself. Items that were hidden in the release carry no promise. Each other item has these lines:
//!
//! | item | line |
//! |---|---|
//! | module | `use` of each name |
//! | function, method | a caller with the same signature; `send(..)` if its future is `Send` |
//! | constant, alias | a binding of the same type |
//! | struct | a literal, or the type of each public field if a literal is impossible |
//! | enum | a `match`, without `_` unless the enum is `#[non_exhaustive]`, and a constructor of each variant |
//! | type | a function that returns it as `impl` of all its traits |
//! | trait | an implementation with the required items, one with all items, and its use as a bound and with `dyn` |
//!
//! At a release, add a file to `released/` with such lines for the items that the release made public.

#[allow(warnings, deprecated, dead_code, unused, unused_qualifications, clippy::all, clippy::pedantic)]
#[rustfmt::skip]
mod released;

/// The names that the generated lines use.
mod prelude {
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
}
