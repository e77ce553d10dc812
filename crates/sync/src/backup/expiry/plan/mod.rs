//! Decides what expires. It does no I/O.

use std::collections::BTreeMap;
use std::io;

use super::retention::Retention;
use super::timeline::{DAY, Occasion, Period, Timeline};
use crate::backup::catalog::{Ending, Records, Root};
use crate::backup::old_items::Key;
use crate::merge::{ContentId, WallTime};

/// Each claim that may turn out to be free costs one more measurement.
const MAX_RECONSIDERED: usize = 16;

/// A reason to keep files of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    /// An item from before the conversion.
    Old(Key),
    Run(u64),
    /// A foreign file that the backup has set aside.
    Reverted(ContentId),
}

pub(super) struct Situation<'a> {
    pub(super) records: &'a Records,
    pub(super) head: Root,
    /// The last time at which each content was set aside.
    pub(super) reverted: &'a BTreeMap<ContentId, WallTime>,
    /// The longest period that selects a run from before the conversion. Such a run needs the tree of the conversion.
    pub(super) old_period: Option<Period>,
    pub(super) occasion: Occasion,
    pub(super) now: WallTime,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The claims that have reached their age.
    pub(super) expired: Vec<Claim>,
    /// In the order in which a limit removes them.
    pub(super) removable: Vec<Claim>,
    pub(super) spared: Vec<Claim>,
    /// The reverted versions of the last day. They are spared, and do not count for a size, so that they displace no run.
    pub(super) uncounted: Vec<ContentId>,
}

/// Sorts the removable claims.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The longest one of which it is the last run.
    period: Option<Period>,
    replaced: WallTime,
    claim: Claim,
}

impl Plan {
    pub(super) fn new(situation: &Situation<'_>, Retention { keep, periods }: Retention) -> Self {
        let timeline = Timeline::new(situation.records, situation.occasion, situation.now);
        let age = i64::try_from(keep.age.as_nanos()).unwrap_or(i64::MAX);
        let has_aged = |since| keep.age.is_zero() || timeline.has_passed(since, age);

        let mut periodic = BTreeMap::new();
        for (period, count) in Period::with_counts(periods) {
            periodic.extend(timeline.last_of_periods(period, count).into_iter().map(|run| (run, period)));
        }
        let last_success = timeline.last_success();
        let spared = timeline.spared();

        let mut plan = Self::default();
        let mut ranks = Vec::new();
        for (position, run) in timeline.runs.iter().enumerate().filter(|(_, run)| run.is_kept) {
            let claim = Claim::Run(run.number);
            let replaced = match timeline.runs.get(position + 1) {
                Some(successor) => successor.began(),
                None if run.record.root != situation.head => situation.now,
                None => {
                    plan.spared.push(claim);
                    continue;
                }
            };
            let period = if run.record.ending == Ending::Found {
                situation.old_period
            } else {
                periodic.get(&run.number).copied()
            };
            let outlives_age = period.is_some() || (last_success == Some(run.number) && !keep.age.is_zero());
            if has_aged(replaced) && !outlives_age {
                plan.expired.push(claim);
            } else if spared.contains(&run.number) && keep.bytes > 0 {
                plan.spared.push(claim);
            } else {
                ranks.push(Rank { period, replaced, claim });
            }
        }
        for (content, time) in situation.reverted {
            let claim = Claim::Reverted(*content);
            let replaced = timeline.corrected(*time);
            if has_aged(replaced) {
                plan.expired.push(claim);
            } else if replaced.0 > situation.now.0.saturating_sub(DAY) {
                plan.spared.push(claim);
                plan.uncounted.push(*content);
            } else {
                ranks.push(Rank { period: None, replaced, claim });
            }
        }
        ranks.sort_unstable();
        plan.removable = ranks.into_iter().map(|rank| rank.claim).collect();
        plan
    }

    pub(super) fn kept(&self) -> Vec<Claim> {
        [&self.spared[..], &self.removable].concat()
    }

    /// Lets the first removable claims expire, until the rest takes at most `limit`. `size_of` measures what some claims need together.
    pub(super) fn shrink(
        &mut self,
        limit: u64,
        mut size_of: impl FnMut(&[Claim]) -> io::Result<u64>,
    ) -> io::Result<()> {
        if size_of(&self.kept())? <= limit {
            return Ok(());
        }
        // Runs share versions, so only a measurement shows what a removal frees.
        let mut too_few = 0;
        let mut enough = self.removable.len();
        while too_few + 1 < enough {
            let count = too_few.midpoint(enough);
            if size_of(&[&self.spared[..], &self.removable[count..]].concat())? <= limit {
                enough = count;
            } else {
                too_few = count;
            }
        }
        let mut removed: Vec<Claim> = self.removable.drain(..enough).collect();

        // A run stays if the remaining ones need all of its versions anyway.
        let size = size_of(&self.kept())?;
        for position in (0..removed.len()).rev().take(MAX_RECONSIDERED) {
            if size_of(&[&self.kept()[..], &[removed[position]]].concat())? <= size {
                self.removable.insert(0, removed.remove(position));
            }
        }
        self.expired.append(&mut removed);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
