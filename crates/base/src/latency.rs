//! Histograms of latencies.

use hdrhistogram::Histogram;

/// Returns an empty histogram for nanoseconds. The range is 100 ns to 2 minutes, with three significant digits.
pub fn latency_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(100, 120_000_000_000, 3).expect("the bounds are valid")
}
