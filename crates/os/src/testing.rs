//! Shared code of the unit tests.

use std::io::{Write, stderr};

/// Reports that the rest of the current test is skipped. Writes past the harness, which would hide the output of a passed test.
pub(crate) fn skip(needs: &str) {
    let line = format!("SKIPPED {}: needs {needs}\n", std::thread::current().name().unwrap_or("a test"));
    stderr().write_all(line.as_bytes()).unwrap();
}
