//! The progress of an election, for display.

/// The votes of a candidate.
pub struct Tally<P> {
    pub is_pre_vote: bool,
    /// The voters, in ascending order. The candidate is one of them.
    pub voters: Vec<P>,
}

impl<P: Copy + Ord> Tally<P> {
    pub(crate) fn new<'a>(is_pre_vote: bool, candidate: &'a P, voters: impl IntoIterator<Item = &'a P>) -> Self {
        let mut voters: Vec<_> = voters.into_iter().chain([candidate]).copied().collect();
        voters.sort_unstable();
        voters.dedup();
        Self { is_pre_vote, voters }
    }
}
