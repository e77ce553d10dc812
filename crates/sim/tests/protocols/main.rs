//! Tests of whole protocols: conformance with other implementations, model checking, fuzzing and simulated faults.

mod bully_model;
mod conformance;
mod fuzz;
mod model;
mod recorded;
mod replica_model;
mod simulation;

use std::path::{Path, PathBuf};

/// Resolves a path that is relative to the repository's root.
fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}
