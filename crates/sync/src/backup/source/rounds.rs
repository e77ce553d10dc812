//! One run of a source, from its first walk to its record.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use netbelt_base::helpers::counted;

use super::admission::{Admission, Omitted};
use super::blocks::{self, Blocks, is_damage};
use super::cache::{Cache, Seed};
use super::compare::{Plan, Sides, compare};
use super::deletions::Deletions;
use super::doubts::Doubts;
use super::guard::{Holds, Loss};
use super::inspect::{Inspection, Pair};
use super::progress::{Observer, Progress};
use super::send::{Budget, Finished, Round, Sent};
use super::view::{Node, View};
use super::walk::{Findings, Selection, Walk};
use crate::backup::catalog::{Entry, Report};
use crate::backup::destination::{Destination, Survey};
use crate::backup::target::NAME_CLASH;
use crate::backup::{Omissions, OmittedCopies, shortened};
use crate::engine::Keep;
use crate::folder::attributes::Attributes;
use crate::folder::{BackupDisk, IgnoreRules, is_absent};
use crate::merge::{ContentId, RelPath, WallTime};

const MAX_ROUNDS: u32 = 6;
/// The files that are written during a run may have the size of those before it, or else this size.
const MIN_BUDGET_BYTES: u64 = 1 << 20;
/// The most paths of each kind that the record of a run names.
const MAX_NAMED: usize = 10;
/// On a FUSE disk, the kernel remembers each spelling that it has looked up for one second, even if the file is deleted under another.
const NAME_CACHE_LIFE: Duration = Duration::from_millis(1100);
const DEFERRED: &str = "it replaces a directory that the backup has not deleted";
const ESCAPED: &str = "it was moved or deleted while it was read or sent. If it was moved, the next run sends it";

/// The choices of one run.
#[derive(Default)]
pub(crate) struct Options<'a> {
    /// The pinned rules.
    pub(crate) rules: &'a [String],
    pub(crate) yes_delete: Option<usize>,
    pub(crate) lacks_guard: bool,
    /// The limits of the backup, which tell whether a deletion can be undone.
    pub(crate) keep: Option<Keep>,
    /// The backup's directory, if it is on this machine.
    pub(crate) target: Option<&'a Path>,
    /// Set if only these directories, and those with a new ctime, need a new listing.
    pub(crate) changed: Option<&'a BTreeSet<RelPath>>,
    pub(crate) last_run: Option<WallTime>,
    /// Takes the place of the cache.
    pub(crate) seed: Option<&'a Seed>,
    /// True if the cache must not be written.
    pub(crate) is_dry: bool,
    pub(crate) observer: Option<Observer<'a>>,
}

#[derive(Default)]
pub(crate) struct Outcome {
    /// `None` if nothing was sent or recorded.
    pub(crate) report: Option<Report>,
    pub(crate) files: u64,
    /// The paths that the run lacks, or has in an earlier state, each with the reason.
    pub(crate) skipped: Vec<(RelPath, String)>,
    /// The number of paths whose extended attributes could not be read.
    pub(crate) unread: u64,
    pub(crate) removals: Removals,
    pub(crate) copies: OmittedCopies,
    /// Those that the rules admit.
    pub(crate) directories: Vec<RelPath>,
    /// True if all of them could be read.
    pub(crate) has_read_all_directories: bool,
    pub(crate) warnings: Vec<String>,
}

/// The numbers of files that leave the backup, or would.
#[derive(Clone, Copy, Default)]
pub(crate) struct Removals {
    /// The files of the backup before the run.
    pub(crate) of: usize,
    pub(crate) held_deletions: Option<usize>,
    pub(crate) ignored: usize,
    pub(crate) holds_ignored: bool,
}

impl Removals {
    /// Returns the value of `--yes-delete` that the run lacks.
    pub(crate) fn unconfirmed(self) -> Option<usize> {
        let files = self.held_deletions.unwrap_or(0) + if self.holds_ignored { self.ignored } else { 0 };
        (files > 0).then_some(files)
    }
}

/// A source that has been compared with its backup. The private paths of its disk lead to the cache.
pub(crate) struct Source<'a, D: BackupDisk> {
    disk: &'a D,
    destination: &'a dyn Destination,
    options: &'a Options<'a>,
    began: WallTime,
    /// The number of deletions that the user has confirmed.
    confirmed: usize,
    blocks: Blocks<D>,
    cache: Cache,
    survey: Survey,
    /// The results of the last walk and comparison.
    scan: Scan<'a>,
    top: Entry,
    plan: Plan,
}

struct Scan<'a> {
    admission: Admission<'a>,
    omitted: Omitted,
    findings: Findings,
}

/// What the rounds of a run have in common.
#[derive(Default)]
struct Tally {
    doubts: Doubts,
    skipped: BTreeMap<RelPath, String>,
    unread: BTreeMap<RelPath, String>,
    /// The changes that the backup has refused, and that the next round sends without a shortcut.
    retried: BTreeMap<RelPath, String>,
    /// The changes that it has refused for good, unless deletions make room.
    refused: BTreeSet<RelPath>,
    /// The deletions that it has refused.
    undeleted: Vec<(RelPath, String)>,
    moved: HashSet<ContentId>,
}

/// Makes one run without a question.
#[cfg(feature = "sim")]
pub(crate) fn back_up<D: BackupDisk>(
    disk: &D,
    destination: &dyn Destination,
    options: &Options<'_>,
) -> io::Result<Outcome> {
    let start = Report::begun(disk.now(), String::new(), false);
    let source = Source::open(disk, destination, options)?;
    destination.begin(&start)?;
    source.send(start)
}

impl<'a, D: BackupDisk> Source<'a, D> {
    /// Walks the source, and compares it with the backup. It changes only the cache.
    pub(crate) fn open(disk: &'a D, destination: &'a dyn Destination, options: &'a Options<'a>) -> io::Result<Self> {
        let mut cache = options.seed.map_or_else(|| Cache::load(disk), Cache::seeded);
        let began = disk.now();
        let blocks = Blocks::open(disk, blocks::FILE, options.is_dry);
        let selection = options.changed.map_or(Selection::All, Selection::Reported);
        // A remote backup walks its copy meanwhile. It rarely has rules of its own, so the walk does not wait for them.
        let (mut view, mut scan) = walk(disk, &blocks, options, &cache.view, selection, &[])?;
        let survey = destination.survey()?;
        let has_forgotten_disks = !cache.is_intact() && !survey.mount_points.is_empty();
        if has_forgotten_disks {
            cache.view.hidden.extend(survey.mount_points.places());
        }
        if has_forgotten_disks || IgnoreRules::beyond_defaults(&survey.rules).is_some() {
            (view, scan) = walk(disk, &blocks, options, &cache.view, Selection::All, &survey.rules)?;
        }
        cache.view = view;
        cache.copied = cache.copied.saturating_add(scan.findings.copied);
        let confirmed = options.yes_delete.unwrap_or(0);
        let top = destination.top()?;
        let plan = Plan::default();
        let mut source = Self { disk, destination, options, began, confirmed, blocks, cache, survey, scan, top, plan };
        source.compare_with_top(true)?;
        Ok(source)
    }

    /// Returns false if the cache was missing or damaged, so that the guard cannot recognise a half-copied source.
    pub(crate) const fn has_cache(&self) -> bool {
        self.cache.is_intact() || self.options.seed.is_some()
    }

    /// Walks again if any block of the cache is damaged. Call this before [`Self::inspect`], which needs all of them.
    pub(crate) fn check_cache(&mut self) -> io::Result<()> {
        if self.cache.view.nodes.values().any(|node| self.blocks.read(self.disk, &node.items).is_err()) {
            self.walk_without_cache()?;
            self.compare(true)?;
        }
        Ok(())
    }

    /// Returns the number of files in the directories that the walk has listed.
    pub(crate) const fn files(&self) -> usize {
        self.scan.findings.files
    }

    /// Returns true if the source has fewer files than the backup, and most of them were written since the last run.
    pub(crate) fn looks_restored(&self) -> bool {
        let Findings { files, recent, .. } = self.scan.findings;
        self.options.changed.is_none() && 2 * recent > files && self.top.files() > files as u64
    }

    /// Returns true if a run would change at most the times of directories.
    pub(crate) fn is_idle(&self) -> bool {
        self.plan.is_idle() && self.survey.lost.is_empty() && self.troubles().next().is_none()
    }

    pub(crate) const fn omissions(&self) -> &Omissions {
        &self.scan.omitted.omissions
    }

    /// Returns the paths that are missing or damaged in the backup's plain copy.
    pub(crate) const fn lost(&self) -> &BTreeSet<RelPath> {
        &self.survey.lost
    }

    /// Returns the paths that a stranger has added to the plain copy, or has edited there.
    pub(crate) fn foreign(&self) -> &[RelPath] {
        &self.survey.foreign
    }

    /// Visits each path of the source and of the backup. With `reads_files`, it hashes the files that may equal the backup's.
    pub(crate) fn inspect(&self, reads_files: bool, visit: &mut dyn FnMut(Pair<'_>)) -> io::Result<()> {
        let Self { disk, blocks, cache, scan, .. } = self;
        let inspection = Inspection { disk: *disk, blocks, view: &cache.view, admission: &scan.admission, reads_files };
        inspection.run(self.destination, &self.top, visit)
    }

    /// Allows this many deletions, as `--yes-delete` does.
    pub(crate) fn confirm(&mut self, files: usize) {
        self.confirmed = self.confirmed.max(files);
    }

    /// Ends an idle run without a record.
    pub(crate) fn leave(mut self) -> Outcome {
        self.complete_listings();
        self.cache.save(self.disk, &self.blocks);
        Outcome { files: self.top.files(), ..self.outcome() }
    }

    /// Sends all changes to a destination that has begun the run `start`, and has it recorded.
    pub(crate) fn send(mut self, start: Report) -> io::Result<Outcome> {
        let outcome = self.send_and_record(start);
        // After an error, the cache spares the next run the files that were read.
        self.cache.save(self.disk, &self.blocks);
        outcome
    }

    fn send_and_record(&mut self, start: Report) -> io::Result<Outcome> {
        let files_before = self.top.files() as usize;
        let mut tally = Tally::default();
        if !self.survey.lost.is_empty() {
            self.compare(true)?;
        }
        self.send_rounds(&mut tally)?;

        let verdict = std::mem::take(&mut tally.doubts).into_verdict();
        let has_deletions = !self.plan.gone.is_empty();
        let removals = self.delete(&verdict.kept, files_before, &mut tally)?;
        if has_deletions && !(tally.refused.is_empty() && self.plan.deferred.is_empty()) {
            self.retry_refused(&mut tally)?;
        }

        let Tally { mut skipped, mut unread, mut retried, refused, undeleted, .. } = tally;
        skipped.retain(|path, _| refused.contains(path) || !self.has_seen_deletion(path));
        skipped.append(&mut retried);
        skipped.extend(undeleted);
        skipped.extend(verdict.escaped.into_iter().map(|path| (path, ESCAPED.to_owned())));
        skipped.extend(self.troubles());
        unread.extend(self.scan.findings.unread.iter().cloned());

        let mut report = Report {
            omissions: Some(self.omissions().clone()),
            names: self.cache.owners.iter().filter_map(|id| Some((*id, id.name()?))).collect(),
            mount_points: self.cache.view.mount_points(),
            ..start
        };
        // `sync-peer run` sees every temporary file, and sends whatever takes its place.
        if !report.is_continuous {
            report.vanished.add(&verdict.vanished);
        }
        let line = |path: &RelPath, why: &str| shortened(&format!("{path}: {why}")).to_owned();
        let of_unread = |(path, why)| line(path, &format!("cannot read its extended attributes: {why}"));
        let mut warnings: Vec<_> = unread.iter().take(MAX_NAMED).map(of_unread).collect();
        report.skipped.extend(
            removals.unconfirmed().map(|files| {
                format!("{}: their deletion waits for --yes-delete {files}", counted(files as u64, "file"))
            }),
        );
        report.skipped.extend(skipped.iter().take(MAX_NAMED).map(|(path, why)| line(path, why)));
        report.skipped.extend_from_slice(&warnings);
        report.is_complete = report.skipped.is_empty();

        let files = self.destination.top()?.files();
        warnings.extend(self.destination.finish(&report)?);
        Ok(Outcome {
            report: Some(report),
            files,
            skipped: skipped.into_iter().collect(),
            unread: unread.len() as u64,
            removals,
            warnings,
            ..self.outcome()
        })
    }

    /// Returns true if `path` is gone, and the last walk knows it. A file that has gone since then may have moved to a name that the run lacks.
    fn has_seen_deletion(&self, path: &RelPath) -> bool {
        let lacks_it = |node: &Node| {
            self.blocks.items(self.disk, &node.items).is_ok_and(|items| items.iter().all(|it| *it.name != *path.name()))
        };
        self.disk.status(path).is_err_and(|error| is_absent(&error))
            && path.parent().and_then(|parent| self.cache.view.nodes.get(&parent)).is_none_or(lacks_it)
    }

    fn outcome(&self) -> Outcome {
        let nodes = &self.cache.view.nodes;
        Outcome {
            copies: self.scan.omitted.copies.clone(),
            directories: nodes.keys().cloned().collect(),
            has_read_all_directories: nodes.values().all(|node| node.trouble.is_none()),
            ..Outcome::default()
        }
    }

    /// Returns the paths whose files the backup keeps as they are, each with the reason.
    pub(crate) fn troubles(&self) -> impl Iterator<Item = (RelPath, String)> {
        let of_nodes =
            self.cache.view.nodes.iter().filter_map(|(path, node)| Some((path.clone(), node.trouble.clone()?)));
        of_nodes.chain(self.scan.findings.invalid.iter().cloned())
    }

    fn send_rounds(&mut self, tally: &mut Tally) -> io::Result<()> {
        let bytes = self.plan.bytes.max(MIN_BUDGET_BYTES).try_into().unwrap_or(i64::MAX);
        let budget = Budget { began: self.began, bytes: bytes.into() };
        for round in 1..=MAX_ROUNDS {
            let was_idle = self.plan.is_idle();
            let Findings { missing, missing_directories, escaped, .. } = &mut self.scan.findings;
            if round == 1 {
                tally.doubts.follow_directories(self.cache.view.nodes.values().map(|node| node.identity));
                tally
                    .doubts
                    .follow_directories(missing_directories.iter().chain(&*escaped).map(|(identity, _)| *identity));
            }
            tally.doubts.on_walk(std::mem::take(missing_directories), std::mem::take(escaped));
            for (identity, path) in std::mem::take(missing) {
                tally.doubts.on_missing(identity, path);
            }
            self.move_directories()?;
            self.send_round(tally, (round > 1).then_some(&budget))?;
            // Even a first backup, which can miss no file, needs a second look for those that have moved behind the walk.
            let is_done = (round > 1 || was_idle) && tally.doubts.is_settled() && tally.retried.is_empty();
            if is_done || round == MAX_ROUNDS {
                break;
            }
            self.walk(Selection::Changed)?;
            self.compare(true)?;
        }
        Ok(())
    }

    /// A deletion can free space, the path of a directory, or a name on a disk that ignores case.
    fn retry_refused(&mut self, tally: &mut Tally) -> io::Result<()> {
        if tally.skipped.values().any(|why| why == NAME_CLASH) {
            self.disk.pause(NAME_CACHE_LIFE);
        }
        tally.retried.extend(tally.skipped.extract_if(.., |path, _| tally.refused.contains(path)));
        tally.retried.extend(self.plan.deferred.iter().map(|path| (path.clone(), DEFERRED.to_owned())));
        self.compare(false)?;
        tally.skipped.extend(self.plan.deferred.iter().map(|path| (path.clone(), DEFERRED.to_owned())));
        self.send_round(tally, Some(&Budget { began: self.began, bytes: 0.into() }))?;
        // A file that has vanished meanwhile can no longer be followed.
        let escaped = std::mem::take(&mut tally.doubts).into_verdict().escaped;
        tally.skipped.extend(escaped.into_iter().map(|path| (path, ESCAPED.to_owned())));
        Ok(())
    }

    fn walk(&mut self, selection: Selection<'_>) -> io::Result<()> {
        (self.cache.view, self.scan) =
            walk(self.disk, &self.blocks, self.options, &self.cache.view, selection, &self.survey.rules)?;
        Ok(())
    }

    fn walk_without_cache(&mut self) -> io::Result<()> {
        let Findings { missing, missing_directories, .. } = std::mem::take(&mut self.scan.findings);
        self.cache.forget_files();
        self.walk(Selection::All)?;
        self.scan.findings.missing = missing;
        self.scan.findings.missing_directories = missing_directories;
        Ok(())
    }

    fn compare(&mut self, finds_moves: bool) -> io::Result<()> {
        self.top = self.destination.top()?;
        self.compare_with_top(finds_moves)
    }

    /// Only a directory that differs has its block read, so damage to the cache can show in any round.
    fn compare_with_top(&mut self, finds_moves: bool) -> io::Result<()> {
        self.plan = Plan::default(); // two large plans need not be in memory at once
        self.plan = match self.make_plan(finds_moves) {
            Err(error) if is_damage(&error) => {
                self.walk_without_cache()?;
                self.make_plan(finds_moves)?
            }
            plan => plan?,
        };
        Ok(())
    }

    fn make_plan(&mut self, finds_moves: bool) -> io::Result<Plan> {
        let Self { disk, destination, options, blocks, cache, scan, top, .. } = self;
        let sides = Sides { disk: *disk, blocks, admission: &scan.admission, destination: *destination, top };
        compare(&sides, &mut cache.view, finds_moves, options.yes_delete.unwrap_or(0))
    }

    fn move_directories(&mut self) -> io::Result<()> {
        if self.plan.moves.is_empty() {
            return Ok(());
        }
        self.destination.move_directories(&self.plan.moves)?;
        let progress = Progress::new(self.options.observer, self.plan.files, self.plan.bytes);
        for moved in &self.plan.moves {
            progress.sent(&moved.to, Some(0));
            progress.sent(&moved.from, None);
        }
        // The files of a directory that the backup could not move are now sent one by one.
        self.compare(false)
    }

    fn send_round(&mut self, tally: &mut Tally, budget: Option<&Budget>) -> io::Result<()> {
        let whole: BTreeSet<_> = std::mem::take(&mut tally.retried).into_keys().collect();
        let round = Round {
            blocks: &self.blocks,
            view: &self.cache.view,
            plan: &self.plan,
            progress: &Progress::new(self.options.observer, self.plan.files, self.plan.bytes),
            doubts: &tally.doubts,
            partial: &self.survey.partial,
            whole: &whole,
            skipped: &tally.skipped,
            budget,
        };
        let mut sent = Sent::default();
        let result = round.run(self.disk, self.destination, &mut sent);
        self.cache.owners.append(&mut sent.owners);
        for Finished { path, items, fingerprint, body } in sent.directories {
            let digest = self.cache.view.digest_of_subdirectories(&self.cache.view.nodes[&path]);
            let node = self.cache.view.node_mut(&path);
            node.items = items;
            node.fingerprint = fingerprint;
            node.listed_with = body.as_ref().and(digest);
            if let Some(body) = body {
                node.entry.body = body;
            }
        }
        result?;
        self.complete_listings();

        let vanished = sent.vanished.into_iter().map(|file| (file.identity, (!file.is_replaced).then_some(file.path)));
        tally.doubts.end_round(&sent.found, &sent.later, vanished);
        tally.skipped.extend(sent.skipped);
        tally.unread.extend(sent.unread);
        tally.moved.extend(sent.moved);
        for refusal in sent.refusals {
            if refusal.needs_whole_file {
                tally.retried.insert(refusal.path, refusal.why);
            } else {
                tally.refused.insert(refusal.path.clone());
                tally.skipped.insert(refusal.path, refusal.why);
            }
        }
        Ok(())
    }

    /// Computes the listings of the directories whose files are all read, from the bottom.
    fn complete_listings(&mut self) {
        let view = &mut self.cache.view;
        for path in view.bottom_up() {
            let node = &view.nodes[&path];
            self.cache.owners.extend(node.entry.attributes.iter().flat_map(Attributes::ids));
            let digest = if node.trouble.is_none() { view.digest_of_subdirectories(node) } else { None };
            if node.listed_with == digest {
                continue;
            }
            // A damaged block leaves the listing unknown, so the next comparison reads it, and discards the cache.
            let body = digest.and_then(|_| view.body(node, &self.blocks.items(self.disk, &node.items).ok()?));
            let node = view.node_mut(&path);
            node.listed_with = body.as_ref().and(digest);
            if let Some(body) = body {
                node.entry.body = body;
            }
        }
    }

    /// `files` is their number in the backup before the run.
    fn delete(&mut self, kept: &BTreeSet<RelPath>, files: usize, tally: &mut Tally) -> io::Result<Removals> {
        // What the guard has seen stays valid for the paths that this run cannot see.
        let held_before = self.cache.held.clone();
        self.cache.held.retain(|path| self.cache.view.hides(path));
        let copied = self.cache.copied;
        if self.cache.view.nodes.values().all(|node| node.trouble.is_none()) {
            self.cache.copied = 0;
        }
        if self.plan.gone.is_empty() {
            return Ok(Removals::default());
        }
        let view = &self.cache.view;
        let deletions = Deletions::new(&self.plan.gone, kept, &self.scan.admission);
        let at_top = self.blocks.items(self.disk, &view.nodes[&RelPath::root()].items)?;
        let top_files: Vec<_> = at_top.into_iter().filter(|item| item.stamp.is_file).map(|item| item.name).collect();
        let loss = Loss { files, copied, ..deletions.loss(view, &top_files, &tally.moved, &held_before) };
        let Options { lacks_guard, keep, observer, .. } = *self.options;
        let holds = if lacks_guard { Holds::default() } else { loss.judge(self.confirmed, keep) };
        if holds.deleted {
            self.cache.held.extend(deletions.deleted());
        }
        for refusal in deletions.send(holds, self.destination, &Progress::new(observer, 0, 0))? {
            tally.undeleted.push((refusal.path, refusal.why));
        }
        Ok(Removals {
            of: loss.files,
            held_deletions: holds.deleted.then_some(loss.deleted),
            ignored: loss.ignored,
            holds_ignored: holds.ignored,
        })
    }
}

fn walk<'a, D: BackupDisk>(
    disk: &D,
    blocks: &Blocks<D>,
    options: &Options<'a>,
    previous: &View,
    selection: Selection<'_>,
    rules_of_backup: &[u8],
) -> io::Result<(View, Scan<'a>)> {
    let Options { rules, target, last_run, .. } = *options;
    let admission = Admission::new(disk, rules, rules_of_backup)?;
    let (view, findings) =
        Walk { blocks, admission: &admission, pinned: rules, previous, selection, target, last_run }.run(disk)?;
    let omitted = admission.take_omitted();
    Ok((view, Scan { admission, omitted, findings }))
}
