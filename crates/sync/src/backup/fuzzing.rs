//! Gives the fuzzers access to the formats of a backup.

pub use super::catalog::fuzzing::{check_pack, check_page, check_records};
pub use super::source::cache::fuzz as check_cache;
