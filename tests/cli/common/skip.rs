//! Reports a skipped test. `scripts/test.sh` collects the reports.

use std::fmt::Display;
use std::io::{Write, stderr};

/// Reports that the current test is skipped, and what it needs. Writes past the harness, which would hide the output of a passed test.
pub(crate) fn skip(needs: impl Display) {
    let needs = needs.to_string().replace('\n', " ");
    let line = format!("SKIPPED {}: needs {needs}\n", std::thread::current().name().unwrap_or("a test"));
    stderr().write_all(line.as_bytes()).unwrap();
}
