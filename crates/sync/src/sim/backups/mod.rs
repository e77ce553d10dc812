//! Nights in which a source is backed up. The user works between and during the runs, and runs are killed, or lose power or their disk.
//!
//! - After each fault, before and after the recovery, every kept run restores what it had when it was recorded (`archive`).
//! - A run that reports success keeps its `promises`.
//! - A quiet run succeeds, and makes the head and the plain copy equal to the source.
//! - The limits spare the previous run and the last success, and `--keep 0s` empties the store.

mod archive;
mod dice;
mod events;
mod figures;
mod nights;
mod promises;
mod snapshot;
mod user;

pub use figures::Figures;
use netbelt_sim::scenario::catch_panic;
use nights::Nights;

/// A property that does not hold.
#[derive(Debug)]
pub struct Failure {
    pub what: String,
    /// The user's actions, the faults and the results of the runs.
    pub story: Vec<String>,
}

/// Simulates the nights of one seed.
///
/// # Errors
/// Returns the first violation.
pub fn run(seed: u64) -> Result<Figures, Failure> {
    let mut nights = Nights::new(seed);
    catch_panic(|| nights.run_and_check()).map_err(|what| Failure { what, story: nights.into_story() })
}
