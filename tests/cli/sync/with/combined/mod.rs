//! Generated lives of a directory with backups and other links. `docs/contributing/testing.md` lists the variables that choose them.

mod links;
mod nights;
mod oracle;
mod source;

use std::io::{Write, stderr};
use std::time::UNIX_EPOCH;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::*;

type Tree = BTreeMap<String, String>;

fn below(rng: &mut ChaCha8Rng, limit: usize) -> usize {
    rng.next_u32() as usize % limit
}

/// Returns `count` seeds from `NETBELT_SEED` on, and further ones until `NETBELT_MINUTES` have passed.
fn seeds(count: u64) -> impl Iterator<Item = u64> {
    let first = std::env::var("NETBELT_SEED").map_or(1, |seed| seed.parse().unwrap());
    let minutes = std::env::var("NETBELT_MINUTES").map_or(0.0, |minutes| minutes.parse().unwrap());
    let clock = || UNIX_EPOCH.elapsed().unwrap().as_secs_f64() / 60.0;
    let end = clock() + minutes;
    (first..).take_while(move |seed| *seed < first + count || clock() < end)
}

/// Prints a line past the harness, which would hide the output of a passed test.
fn report(text: &str) {
    let line = format!("{}: {text}\n", std::thread::current().name().unwrap_or("a test"));
    stderr().write_all(line.as_bytes()).unwrap();
}
