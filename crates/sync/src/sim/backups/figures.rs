//! The counts by which a test sees that its seeds have done something.

/// What the nights of a seed have done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The runs that succeeded although their source changed.
    pub busy_runs: u64,
    /// The faults that left a batch unfinished.
    pub cut_batches: u64,
    pub expired_runs: u64,
    pub disk_calls: u64,
}

netbelt_sim::add_by_field!(Figures: busy_runs, cut_batches, expired_runs, disk_calls);
