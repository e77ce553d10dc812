//! Tests that run engines on simulated disks, change files as a user would, and check the result on all peers.

mod ignoring;
mod in_step;
mod kills;
mod losses;
mod past;
mod peers;
mod permissions;
mod replaced;
mod rules;
mod spelling;
mod storm;

use std::collections::BTreeMap;
use std::time::Duration;

/// Enough time for a change to reach all peers.
const SHORT: Duration = Duration::from_secs(2);
/// Enough time for a change to reach all peers, even if the engine first waits because a program may still be writing the file.
const LONG: Duration = Duration::from_secs(20);

fn files(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect()
}
