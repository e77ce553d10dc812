//! The parts of [`Shared`](super::shared::Shared) that have no folder of their own. None of them uses `Shared`.
//!
//! | part | holds |
//! |---|---|
//! | `journal` | this directory's identity, the event log, and the history that results from it |
//! | `role` | the state of a peer or of a mirror, with `mirror_rules` |
//! | `scan` | what outlasts one scan: `delayed_files`, `old_files`, the `guard` and `modes` |
//! | `versions` | the store of old versions and its limits, with `copies`, `late_writes` and `space` |
//! | `recovery` | the doubts after a crash, and the `coverage` of flushes |
//! | `scratch` | temporary paths, and the buffer for hashing |

pub(super) mod copies;
pub(super) mod coverage;
pub(super) mod delayed_files;
pub(super) mod guard;
pub(super) mod journal;
mod late_writes;
pub(super) mod mirror_rules;
mod modes;
pub(super) mod old_files;
pub(super) mod recovery;
pub(super) mod role;
pub(super) mod scan;
pub(super) mod scratch;
pub(super) mod space;
pub(super) mod versions;
