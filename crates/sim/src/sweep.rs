//! Runs a simulation for many seeds in parallel, and reports the results in seed order.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::{io, thread};

use super::scenario::{Experiment, Plan, Report, Violation};
use super::trace::Keep;

/// Seeds that are multiples of this number are simulated twice, to check that the simulation is deterministic.
pub const DETERMINISM_EVERY: u64 = 10;

/// Simulates each seed and passes the results to the callback `each` in seed order. Stops early if the callback returns false. Uses fewer
/// threads than requested if the system cannot start them all. With `check_determinism`, every tenth seed runs twice, and must give the
/// same trace.
///
/// # Errors
/// Fails if no thread can be started.
pub fn sweep<S: Experiment>(
    seeds: Range<u64>,
    threads: NonZeroUsize,
    plan: &Plan,
    check_determinism: bool,
    mut each: impl FnMut(u64, Result<Report<S::Figures>, Violation>) -> bool,
) -> io::Result<()> {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let (done, results) = mpsc::channel();
    thread::scope(|scope| {
        for number in 0..threads.get() {
            let done = done.clone();
            let worker = thread::Builder::new().spawn_scoped(scope, || {
                let done = done;
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        break;
                    }
                    let twice = check_determinism && seed.is_multiple_of(DETERMINISM_EVERY);
                    let result = if twice { run_twice::<S>(seed, plan) } else { S::run(seed, plan) };
                    if done.send((seed, result)).is_err() {
                        break;
                    }
                }
            });
            match worker {
                Err(error) if number == 0 => return Err(error),
                Err(_) => break, // continue with fewer threads
                Ok(_) => {}
            }
        }
        drop(done);
        let mut early = BTreeMap::new();
        let mut expected = seeds.start;
        for (seed, result) in results {
            early.insert(seed, result);
            while let Some(result) = early.remove(&expected) {
                if !each(expected, result) {
                    stop.store(true, Ordering::Relaxed);
                    return Ok(());
                }
                expected += 1;
            }
        }
        Ok(())
    })
}

fn run_twice<S: Experiment>(seed: u64, plan: &Plan) -> Result<Report<S::Figures>, Violation> {
    let plan = Plan { keep: Keep::Hash, ..plan.clone() };
    let first = S::run(seed, &plan)?;
    let second = S::run(seed, &plan)?;
    if first.trace_hash == second.trace_hash {
        return Ok(first);
    }
    let what = format!(
        "determinism: two runs of this seed have different traces, {:016x} and {:016x}",
        first.trace_hash, second.trace_hash
    );
    Err(Violation { what, trace: Vec::new() })
}
