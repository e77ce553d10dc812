//! Compiles what a user's program could have written against a release. Nothing runs: a compile error is a broken promise, and the remedy
//! is in the library, never in `released/`.
//!
//! At a release, `scripts/freeze_api.py` adds a file to `released/`. It covers the documented items, and the hidden items that their
//! signatures name. Other items that were hidden in the release carry no promise. Each item has these lines:
//!
//! | item | line |
//! |---|---|
//! | module | `use` of each name |
//! | `netbelt-client` | `use` of each name, which must be the same item as in `netbelt::client` |
//! | function, method | a caller with the same signature; `send(..)` if its future is `Send` |
//! | constant, alias | a binding of the same type |
//! | struct | a literal, or the type of each public field if a literal is impossible |
//! | enum | a `match` without `_`, unless the enum is `#[non_exhaustive]`, and a constructor of each variant |
//! | type | a function that returns it as `impl` of all its traits |
//! | trait | an implementation with the required items, one with all items, and its use as a bound and with `dyn` |

#[allow(warnings, deprecated, dead_code, unused, unused_qualifications, clippy::all, clippy::pedantic)]
#[rustfmt::skip]
mod released;

mod prelude;
