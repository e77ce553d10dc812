//! Tests netbelt's DHT tools against other Mainline DHT implementations. Each must find the items that the others have stored.
//!
//! `run.sh` builds the tools and runs these tests. A program that is not installed is skipped with a notice.
#![cfg(test)]

mod exchange;
mod mainline;
mod netbelt;
mod process;
mod program;
mod quirks;
mod raw;
#[path = "../cli/common/skip.rs"]
mod skip;
