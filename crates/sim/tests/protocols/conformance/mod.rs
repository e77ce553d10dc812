//! Conformance tests against the test vectors of etcd-io/raft (Apache-2.0) and the examples in BitTorrent's BEPs.
//!
//! The etcd-io/raft vectors are not part of this package. The tests look for them in `$NETBELT_VECTORS`, then in `../shared/vectors`. If
//! the vectors are missing, each test that needs them prints a notice and is skipped.

mod dht;
mod interaction;
mod quorum;
mod transcript;

use std::io::Write;
use std::path::PathBuf;

/// Finds a file or directory of test vectors, given its relative path. Prints a notice and returns `None` if it does not exist.
fn vectors(below: &str) -> Option<PathBuf> {
    let given = std::env::var_os("NETBELT_VECTORS").map(PathBuf::from);
    let beside = crate::in_repository("../shared/vectors");
    let found = given.into_iter().chain([beside]).map(|place| place.join(below)).find(|place| place.exists());
    if found.is_none() {
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("a test");
        print_uncaptured(&format!("SKIPPED {test}: needs test files of etcd-io/raft in $NETBELT_VECTORS/{below}"));
    }
    found
}

/// Writes a line directly to stderr, because the test harness hides the output of `eprintln!` in passing tests.
fn print_uncaptured(line: &str) {
    std::io::stderr().write_all(format!("{line}\n").as_bytes()).expect("stderr takes a line");
}
