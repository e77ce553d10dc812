//! The clean-ups of a backup. Each one makes its decision durable before it removes a file, and the next one finishes after a kill.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use netbelt_wire::{hex, mutant};

use super::collector::Collector;
use super::departures::Departures;
use super::forgotten;
use super::items::{self, Items, Scale};
use super::notes::Notes;
use super::old_periods::{Hold, OLD_LOG};
use super::plan::{Claim, Plan, Situation};
use super::retention::{Cleaned, Periods, Retention};
use super::reverted::Reverted;
use super::thinning::dispensable_lines;
use super::timeline::Occasion;
use super::warning::Warning;
use crate::backup::catalog::{Check, Ending, Head, Line, Packs, Records, Trees, make_directories};
use crate::backup::old_items::{self, OldItems};
use crate::engine::{Keep, MaxSize};
use crate::folder::{BackupDisk, FileSystem, Kind, is_absent, is_full, reserve, store};
use crate::merge::{ContentId, RelPath};

/// A full disk frees this much more than is missing.
const MARGIN: u64 = 1 << 20;
const KEEP_ALL: Retention = Retention {
    keep: Keep { age: Duration::MAX, bytes: u64::MAX },
    periods: Periods { weeks: 0, months: 0, years: 0 },
};

/// A locked backup between two batches.
pub(crate) struct Stock<'a, D> {
    pub(crate) disk: &'a D,
    pub(crate) packs: &'a mut Packs,
    pub(crate) records: &'a mut Records,
    pub(crate) head: &'a Head,
}

/// A plan, with the lists that it was made from.
struct Decision {
    plan: Plan,
    reverted: Reverted,
    old: OldItems,
    hold: Option<Hold>,
    /// The versions that are above the size limit.
    oversized: BTreeSet<ContentId>,
}

/// The effects of a size limit, in bytes.
#[derive(Default)]
struct Pressure {
    removed: u64,
    /// The spared versions, if they alone exceed the limit.
    beyond: u64,
}

/// What a collection does beyond removing the unmarked versions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Versions,
    /// It trusts no cache, and also removes the dead listings and manifests.
    Everything,
}

struct Collected {
    cleaned: Cleaned,
    pressure: Pressure,
}

impl<D: BackupDisk> Stock<'_, D> {
    /// Applies the limits after a run has been recorded. Also merges small packs, and repairs those with a damaged copy.
    pub(crate) fn clean_after_run(&mut self, retention: Retention) -> io::Result<Cleaned> {
        let before = Notes::read(self.disk);
        let mut notes = before.clone();
        let cleaned = self.collect_if_due(retention, &mut notes);
        if notes != before {
            notes.write(self.disk);
        }
        self.packs.repair(self.disk, Check::Index)?;
        self.compact()?;
        cleaned
    }

    /// Merges the small packs, and shortens the records.
    fn compact(&mut self) -> io::Result<()> {
        let lines = dispensable_lines(self.records);
        match self.packs.merge_small(self.disk).and_then(|()| self.records.remove(self.disk, &lines)) {
            Err(error) if is_full(&error) => Ok(()), // both can wait for room
            compacted => compacted,
        }
    }

    fn collect_if_due(&mut self, retention: Retention, notes: &mut Notes) -> io::Result<Cleaned> {
        let now = self.disk.now();
        let is_continuous = self.records.runs().next_back().is_some_and(|(_, run)| run.report.is_continuous);
        // The default size limits nothing unless the disk is short of space.
        let has_limit = retention.keep.size_limit(self.disk, u64::MAX)? < u64::MAX;
        let weighs = has_limit && (!is_continuous || notes.may_measure(now));

        let mut decision = self.decide(retention, Occasion::AfterRun)?;
        let is_due = !decision.plan.expired.is_empty()
            || notes.collected != Some(self.last_decision())
            || self.disk.find(&RelPath::private(old_items::DROPPED))?.is_some();
        if !is_due && !weighs {
            return Ok(Cleaned::default());
        }
        let items = Items::list(self.disk, if weighs { Scale::Bytes } else { Scale::Unweighed })?;
        let stored = items.count_garbage(&BTreeSet::new()).bytes;
        if weighs {
            notes.on_measured(now, items.count());
        }
        if !is_due && stored <= retention.keep.size_limit(self.disk, stored)? {
            return Ok(Cleaned { left: stored, ..Cleaned::default() });
        }

        self.add_old_items(&mut decision, OldItems::read(self.disk)?);
        let depth = self.depth(&decision.plan, notes);
        let Collected { mut cleaned, pressure } =
            self.collect(decision, items, weighs.then_some(retention.keep), depth)?;
        self.note_collection(notes, depth);

        let warnings = if retention.keep.max_size() == MaxSize::Default {
            [Warning::RemovedForSpace, Warning::BeyondSpace]
        } else {
            [Warning::RemovedForSize, Warning::BeyondSize]
        };
        for (warning, bytes) in warnings.into_iter().zip([pressure.removed, pressure.beyond]) {
            if bytes > 0 && (!is_continuous || notes.may_warn(warning, now)) {
                cleaned.warnings.push(warning.text(self.disk, bytes));
            }
        }
        Ok(cleaned)
    }

    /// Reading all listings pays off once the packs have doubled. It is also part of a `forget` that was interrupted.
    fn depth(&self, plan: &Plan, notes: &Notes) -> Depth {
        let mut unfinished = self.records.lines().filter(|(number, _)| notes.collected < Some(*number));
        let forgets = unfinished.any(|(_, line)| matches!(line, Line::Forgotten { .. }));
        let has_dead_pages = !plan.expired.is_empty() || self.last_decision() > 0;
        if forgets || (has_dead_pages && self.packs.bytes() > 2 * notes.live_bytes) {
            Depth::Everything
        } else {
            Depth::Versions
        }
    }

    fn note_collection(&self, notes: &mut Notes, depth: Depth) {
        let decision = self.last_decision();
        notes.collected = Some(decision);
        if depth == Depth::Everything || decision == 0 {
            notes.live_bytes = self.packs.bytes();
        }
    }

    /// Applies the limits with ages up to now, removes all that is dead, and repairs each fault that `verify` finds in the packs and the
    /// records.
    pub(crate) fn clean_thoroughly(&mut self, retention: Retention) -> io::Result<Cleaned> {
        let cleaned = self.collect_everything(retention);
        // This comes second, because it needs room. It must also work if a listing is lost.
        make_directories(self.disk)?;
        self.packs.repair(self.disk, Check::AllPages)?;
        self.records.repair(self.disk)?;
        let cleaned = cleaned?;
        self.compact()?;
        Ok(cleaned)
    }

    fn collect_everything(&mut self, retention: Retention) -> io::Result<Cleaned> {
        let mut decision = self.decide(retention, Occasion::Gc)?;
        self.add_old_items(&mut decision, OldItems::read(self.disk)?);
        let items = Items::list(self.disk, Scale::Bytes)?;
        let collected = self.collect(decision, items, Some(retention.keep), Depth::Everything)?;
        let mut notes = Notes::read(self.disk);
        self.note_collection(&mut notes, Depth::Everything);
        notes.write(self.disk);
        Ok(collected.cleaned)
    }

    /// Returns the result that [`Self::clean_thoroughly`] would have with these `old` items. It writes nothing, and needs no lock.
    pub(crate) fn preview(&self, retention: Retention, old: OldItems) -> io::Result<Cleaned> {
        let mut decision = self.decide(retention, Occasion::Gc)?;
        self.add_old_items(&mut decision, old);
        let items = Items::list(self.disk, Scale::Bytes)?;
        let mut collector = collector(self.disk, self.packs, self.records, self.head, items, Depth::Everything);
        limit_size(self.disk, &mut collector, &mut decision, retention.keep)?;
        let marks = collector.mark_without(&decision.plan.kept(), &decision.oversized)?;
        Ok(collector.items.count_garbage(&marks.items))
    }

    /// Expires runs early, during a run, so that `bytes` more fit onto the disk. Nothing is removed if that would not help.
    pub(crate) fn make_room(&mut self, retention: Retention, bytes: u64) -> io::Result<Cleaned> {
        let missing = bytes.saturating_sub(self.disk.space()?);
        if missing == 0 {
            return Ok(Cleaned::default());
        }
        self.refuse_during_batch()?;
        // The end of a run replaces a lost list of old items. Until then, all of them would look like garbage.
        let exists = |name| self.disk.find(&RelPath::private(name)).map(|stat| stat.is_some());
        if exists(OLD_LOG)? && !exists(old_items::FILE)? {
            return Ok(Cleaned::default());
        }
        let mut decision = self.decide_for_room(retention)?;
        let items = Items::list(self.disk, Scale::Blocks)?;
        let mut collector = collector(self.disk, self.packs, self.records, self.head, items, Depth::Versions);
        collector.uncounted.extend(&decision.plan.uncounted);
        let stored = collector.weigh(collector.items.keys());
        let spared = collector.size_of(&decision.plan.spared)?;
        if stored - spared < missing {
            return Ok(Cleaned::default());
        }

        let in_time = collector.mark(&decision.plan.kept())?;
        let limit = (stored - missing).saturating_sub(MARGIN).max(spared);
        decision.plan.shrink(limit, |claims| collector.size_of(claims))?;
        let kept = decision.plan.kept();
        let mut marks = collector.mark(&kept)?;
        // The next batch may already have linked the files that it will replace.
        marks.items.extend(collector.items.keys().filter(|key| collector.items.is_linked(*key)));

        record(self.disk, self.records, &mut decision)?;
        collector.sweep(&kept, &marks)?;
        decision.reverted.prune(self.disk, &gone_contents(&decision))?;

        let mut cleaned = collector.items.count_garbage(&marks.items);
        let early = cleaned.bytes.saturating_sub(collector.items.count_garbage(&in_time.items).bytes);
        if early > 0 {
            cleaned.warnings.push(Warning::RemovedForRoom.text(self.disk, early));
        }
        Ok(cleaned)
    }

    /// Returns a warning if only the spared versions keep the next run from freeing the bytes that were `missing` on the full disk.
    pub(crate) fn warning_of_room(&self, retention: Retention, missing: u64) -> Option<String> {
        let decision = self.decide_for_room(retention).ok()?;
        let items = Items::list(self.disk, Scale::Bytes).ok()?;
        let mut collector = collector(self.disk, self.packs, self.records, self.head, items, Depth::Versions);
        let stored = collector.weigh(collector.items.keys());
        let spared = collector.size_of(&decision.plan.spared).ok()?;
        (stored - spared < missing && missing <= stored).then(|| Warning::InTheWay.text(self.disk, spared))
    }

    /// Erases from all runs the contents that they have at or below `path` or its former names, unless another file has them.
    pub(crate) fn forget(&mut self, path: &RelPath) -> io::Result<()> {
        self.refuse_during_batch()?;
        let reverted = Reverted::read(self.disk)?;
        let mut contents: BTreeSet<ContentId> = reverted.contents_at(path).collect();
        let trees = Trees { disk: self.disk, packs: self.packs };
        forgotten::select(&trees, self.records, self.head.root, path, &mut contents)?;

        let line = Line::Forgotten { path: hex::of(path.as_bytes()), contents: contents.iter().copied().collect() };
        append(self.disk, self.records, &line)?;
        reverted.prune(self.disk, &contents)?;
        // An unfinished upload has no content id yet, and its file may have had another name.
        empty_directory(self.disk, &RelPath::private("partial"))?;

        let mut decision = self.decide(KEEP_ALL, Occasion::Gc)?;
        self.add_old_items(&mut decision, OldItems::read(self.disk)?);
        self.collect(decision, Items::list(self.disk, Scale::Unweighed)?, None, Depth::Everything)?;
        let mut notes = Notes::read(self.disk);
        self.note_collection(&mut notes, Depth::Everything);
        notes.write(self.disk);
        Ok(())
    }

    /// During a batch, the store has contents that have not left the head yet.
    fn refuse_during_batch(&self) -> io::Result<()> {
        if self.head.next.is_some() { Err(io::Error::other("a batch of changes is unfinished")) } else { Ok(()) }
    }

    /// Returns the number of the last line of the records that has released contents, or 0.
    fn last_decision(&self) -> u64 {
        self.records.lines().rfind(|(_, line)| !matches!(line, Line::Run(_))).map_or(0, |(number, _)| number)
    }

    /// Leaves out the old items, whose list can be long.
    fn decide(&self, retention: Retention, occasion: Occasion) -> io::Result<Decision> {
        let reverted = Reverted::read(self.disk)?;
        let now = self.disk.now();
        let hold = Hold::read(self.disk, self.records, retention.periods, occasion, now)?;
        let situation = Situation {
            records: self.records,
            head: self.head.root,
            reverted: &reverted.times(),
            old_period: hold.map(|hold| hold.period),
            occasion,
            now,
        };
        let plan = Plan::new(&situation, retention);
        Ok(Decision { plan, reverted, old: OldItems::default(), hold, oversized: BTreeSet::new() })
    }

    fn decide_for_room(&self, retention: Retention) -> io::Result<Decision> {
        let last = self.records.runs().next_back().map(|(_, run)| &run.report);
        let is_continuous = self.head.running.as_ref().or(last).is_some_and(|report| report.is_continuous);
        let mut decision = self.decide(retention, Occasion::DuringRun { is_continuous })?;
        self.add_old_items(&mut decision, OldItems::read(self.disk)?);
        Ok(decision)
    }

    /// The items from before the conversion are older than any run with a tree, so a limit removes them first. Those that a period keeps
    /// go directly before the tree of the conversion, which has the rank of that period.
    fn add_old_items(&self, decision: &mut Decision, old: OldItems) {
        let unspared = old.unspared(self.records, self.head);
        let mut spared: BTreeSet<_> = old.items.keys().copied().collect();
        for (key, _) in &unspared {
            spared.remove(key);
        }
        let unheld = unspared.partition_point(|(_, item)| decision.hold.is_none_or(|hold| item.since < hold.since));
        let claims: Vec<_> = unspared.into_iter().map(|(key, _)| Claim::Old(key)).collect();
        let removable = &mut decision.plan.removable;
        let place = match self.records.kept().find(|(_, run)| run.ending == Ending::Found) {
            Some((found, _)) => {
                removable.iter().position(|claim| *claim == Claim::Run(found)).unwrap_or(removable.len())
            }
            None => 0,
        };
        removable.splice(place..place, claims[unheld..].iter().copied());
        removable.splice(..0, claims[..unheld].iter().copied());
        decision.plan.spared.extend(spared.into_iter().map(Claim::Old));
        decision.old = old;
    }

    /// Carries out a decision, and then applies the size of `keep`, for which the `items` must be weighed.
    fn collect(
        &mut self,
        mut decision: Decision,
        items: Items,
        keep: Option<Keep>,
        depth: Depth,
    ) -> io::Result<Collected> {
        self.refuse_during_batch()?;
        // Ages need no listing. So a run with an unreadable one expires in time, and then no longer blocks the collection.
        if !mutant!("sync_backup_removal_before_expiry") {
            record(self.disk, self.records, &mut decision)?;
        }

        let mut collector = collector(self.disk, self.packs, self.records, self.head, items, depth);
        let mut pressure = Pressure::default();
        if let Some(keep) = keep {
            pressure = limit_size(self.disk, &mut collector, &mut decision, keep)?;
        }
        let kept = decision.plan.kept();
        let live_pages = if depth == Depth::Everything { Some(collector.live_pages(&kept)?) } else { None };
        let marks = collector.mark_without(&kept, &decision.oversized)?;
        if mutant!("sync_backup_removal_before_expiry") {
            collector.sweep(&kept, &marks)?;
        }
        record(self.disk, self.records, &mut decision)?;
        if !decision.oversized.is_empty() {
            let runs = collector.runs_with(&kept, &decision.oversized)?;
            let contents = decision.oversized.iter().copied().collect();
            note_loss_of(self.disk, self.records, &runs)?;
            append(self.disk, self.records, &Line::Dropped { contents, runs })?;
        }

        collector.sweep(&kept, &marks)?;
        collector.items.remove_others(self.disk, |key| marks.items.contains(&key))?;
        let cleaned = collector.items.count_garbage(&marks.items);
        decision.reverted.prune(self.disk, &gone_contents(&decision))?;
        store::remove(self.disk, &RelPath::private(old_items::DROPPED))?;
        if let Some(live_pages) = live_pages {
            collector.sweep_manifests(&marks)?;
            items::flush(self.disk)?;
            match self.packs.retain(self.disk, &live_pages) {
                Err(error) if is_full(&error) => {} // the dead pages stay until there is room to copy the others
                retained => retained?,
            }
        }
        if reserve::spent(self.disk) > 0 && self.disk.space()? > 2 * reserve::BYTES {
            reserve::fill(self.disk);
        }
        Ok(Collected { cleaned, pressure })
    }
}

fn collector<'a, D: FileSystem>(
    disk: &'a D,
    packs: &'a Packs,
    records: &Records,
    head: &Head,
    items: Items,
    depth: Depth,
) -> Collector<'a, D> {
    let departures = if depth == Depth::Everything { Departures::default() } else { Departures::read(disk) };
    Collector::new(Trees { disk, packs }, records, head.root, departures, items)
}

/// Lets further claims expire until the rest fits into the size of `keep`.
fn limit_size<D: FileSystem>(
    disk: &D,
    collector: &mut Collector<'_, D>,
    decision: &mut Decision,
    keep: Keep,
) -> io::Result<Pressure> {
    let Decision { plan, oversized, .. } = decision;
    collector.uncounted.extend(&plan.uncounted);
    let limit = keep.size_limit(disk, collector.weigh(collector.items.keys()))?;
    let before = collector.size_of(&plan.kept())?;
    if before <= limit {
        return Ok(Pressure::default());
    }
    // To keep a version that exceeds the limit alone, all older ones would have to go. With a limit of zero, they go anyway.
    if limit > 0 {
        *oversized = collector.oversized(&plan.kept(), &plan.spared, limit)?;
    }
    let mut size_of = |claims: &[Claim]| {
        let marks = collector.mark_without(claims, oversized)?;
        Ok(collector.weigh(marks.items))
    };
    // If the spared versions alone exceed the limit, removing the others would not restore it.
    let spared = size_of(&plan.spared)?;
    let beyond = if spared > limit { spared } else { 0 };
    plan.shrink(limit + beyond, &mut size_of)?;
    Ok(Pressure { removed: before.saturating_sub(size_of(&plan.kept())?), beyond })
}

/// Makes the expiry of the runs and the old items durable, as far as it is new.
fn record(disk: &impl BackupDisk, records: &mut Records, decision: &mut Decision) -> io::Result<()> {
    let mut runs = Vec::new();
    let mut old = Vec::new();
    for claim in &decision.plan.expired {
        match *claim {
            Claim::Run(number) if records.is_kept(number) => runs.push(number),
            Claim::Old(key) => old.push(key),
            Claim::Run(_) | Claim::Reverted(_) => {}
        }
    }
    decision.old.expire(disk, &old)?;
    if !runs.is_empty() {
        runs.sort_unstable();
        note_loss_of(disk, records, &runs)?;
        append(disk, records, &Line::Expired(runs))?;
    }
    Ok(())
}

/// The runs from before a conversion share the contents of its tree.
fn note_loss_of(disk: &impl BackupDisk, records: &Records, runs: &[u64]) -> io::Result<()> {
    if records.kept().any(|(number, run)| run.ending == Ending::Found && runs.contains(&number)) {
        old_items::note_loss(disk)?;
    }
    Ok(())
}

/// A full disk gives up its reserve for the line that leads to more room.
fn append(disk: &impl FileSystem, records: &mut Records, line: &Line) -> io::Result<()> {
    loop {
        match records.append(disk, line.clone()) {
            Err(error) if is_full(&error) && reserve::release(disk) => {}
            appended => return appended.map(drop),
        }
    }
}

/// Returns the reverted versions that the decision removes.
fn gone_contents(decision: &Decision) -> BTreeSet<ContentId> {
    let mut contents = decision.oversized.clone();
    for claim in &decision.plan.expired {
        if let Claim::Reverted(content) = claim {
            contents.insert(*content);
        }
    }
    contents
}

/// Durably removes all below `directory`, which may be missing.
fn empty_directory(disk: &impl FileSystem, directory: &RelPath) -> io::Result<()> {
    let entries = match disk.list(directory) {
        Err(error) if is_absent(&error) => return Ok(()),
        entries => entries?,
    };
    for (name, stat) in entries {
        let path = directory.with_suffix(&[b"/", &*name].concat());
        if stat.kind == Kind::Directory {
            empty_directory(disk, &path)?;
            disk.remove_directory(&path)?;
        } else {
            disk.remove_file(&path)?;
        }
    }
    disk.sync_directory(directory)
}
