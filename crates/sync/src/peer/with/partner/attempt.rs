//! One run of a backup, on its own thread: judges the source, binds the link, and sends.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::helpers::counted;
use tokio::time::Instant;

use crate::backup::catalog::Report;
use crate::backup::destination::Destination;
use crate::backup::source::{Options, Outcome, Pair, Shape, Source, Step};
use crate::backup::{Omissions, OmittedCopies};
use crate::engine::{Keep, Notice};
use crate::folder::Disk;
use crate::merge::{ContentId, DeviceId, Entry, RelPath, WallTime};
use crate::peer::add_rules::pin;
use crate::peer::backup::conversion::seed_of_cache;
use crate::peer::backup::link::{Link, Record};
use crate::peer::backup::runs::{Ledger, Run, State};
use crate::peer::clock::wall_time;
use crate::peer::compare::{Action, Where};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::status::Amount;
use crate::peer::with::coverage::{Counter, Coverage};
use crate::peer::with::error::PartnerError;
use crate::peer::with::judgement::{Doubt, Facts, Standing, Verdict, judge};
use crate::peer::with::meeting::{Decide, Meeting};
use crate::peer::with::side::{self, Mismatch, Place};

/// What one run of a backup is asked for.
#[derive(Clone)]
pub struct BackupJob {
    /// True for `sync-peer run`, which records no run without a change after its first.
    pub is_continuous: bool,
    /// The directories that need a new listing, besides those with a new ctime. `None` stands for all.
    pub changed: Option<BTreeSet<RelPath>>,
    pub yes_delete: Option<usize>,
    /// Any thread may call it.
    pub on_event: Arc<dyn Fn(BackupEvent) + Send + Sync>,
}

pub enum BackupEvent {
    /// The link is locked, and belongs to the backup.
    Linked(Box<Home>),
    Joined(DeviceId),
    Scanned {
        files: usize,
        took: Duration,
    },
    Notice(Notice),
    /// A message that the user must see, even from a quiet command.
    Warning(String),
    Left(Amount),
}

pub struct BackupRun {
    pub files: usize,
    /// The number of regular files and directories.
    pub paths: usize,
    /// The paths that the run lacks, or has in an earlier state, each with the reason.
    pub skipped: Vec<(RelPath, String)>,
    /// The number of files whose removal waits for `--yes-delete`.
    pub held_deletions: Option<usize>,
    /// The number of paths whose extended attributes could not be read.
    pub unread: u64,
    pub copies: OmittedCopies,
    /// Those that the rules admit.
    pub directories: Vec<RelPath>,
    pub is_recorded: bool,
    /// Set if the last recorded run is complete.
    pub(super) omissions: Option<Omissions>,
}

/// What the judgement of a source and a dry run need.
pub(super) struct Subject {
    pub(super) facts: Facts,
    pub(super) rules: Vec<String>,
    /// The backup's directory, if it is on this machine.
    pub(super) local_target: Option<PathBuf>,
    pub(super) last_run: Option<WallTime>,
}

pub(super) struct Attempt {
    pub(super) subject: Subject,
    pub(super) job: BackupJob,
    /// The locked state, with the source as its root.
    pub(super) state: Home,
    pub(super) record: Record,
    /// The links that this one replaces, and those whose backup is gone.
    pub(super) replaced: Option<Link>,
    pub(super) gone: Vec<Link>,
    /// The `MACHINE:PATH` of the source, and the place of the backup.
    pub(super) source_place: String,
    pub(super) backup_place: Place,
    pub(super) keep: Keep,
    pub(super) forgotten: Vec<RelPath>,
    pub(super) decide: Arc<Decide>,
    /// The warnings for a source that is accepted.
    pub(super) warnings: Vec<String>,
    /// The options with which `restore` reaches the backup.
    pub(super) restore_options: String,
    /// Those of the previous run of this process, if it was complete.
    pub(super) last_omissions: Option<Omissions>,
}

impl Subject {
    fn options(&self) -> Options<'_> {
        Options {
            rules: &self.rules,
            target: self.local_target.as_deref(),
            last_run: self.last_run,
            ..Options::default()
        }
    }

    /// Returns what a run would do, and true if that would be a first meeting.
    pub(super) fn preview(
        &self,
        disk: &Disk,
        destination: &dyn Destination,
        yes_delete: Option<usize>,
    ) -> io::Result<(Meeting, bool)> {
        let seed = seed_of_cache(disk);
        let options = Options { is_dry: true, seed: seed.as_ref(), yes_delete, ..self.options() };
        let mut source = Source::open(disk, destination, &options)?;
        let (meeting, coverage) = self.compare(&mut source, true)?;
        for (path, why) in source.troubles() {
            tracing::warn!("{path}: {why}");
        }
        Ok((meeting, matches!(judge(&self.facts, Some(&coverage)), Verdict::Accept { is_first_meeting: true, .. })))
    }

    /// Without `lists_actions`, it reads no file, and the meeting is empty.
    fn compare(&self, source: &mut Source<'_, Disk>, lists_actions: bool) -> io::Result<(Meeting, Coverage)> {
        source.check_cache()?;
        // A run in the future says nothing about the age of a file.
        let mut counter = Counter::new(self.last_run.filter(|time| *time <= wall_time()));
        let mut actions = Vec::new();
        let mut strays = BTreeSet::from_iter(source.foreign());
        source.inspect(lists_actions, &mut |pair| {
            counter.add(&pair);
            if lists_actions {
                let action = self.action(&pair, source.lost());
                if action.is_some() || pair.here.is_some() {
                    strays.remove(pair.path);
                }
                actions.extend(action);
            }
        })?;
        if lists_actions {
            actions.extend(strays.into_iter().map(|path| Action::new(path, Where::There, None)));
        }
        actions.sort_by(|a, b| a.path.cmp(&b.path));
        Ok((Meeting::of_backup(actions), counter.finish()))
    }

    fn action(&self, &Pair { path, here, there, is_ignored }: &Pair<'_>, lost: &BTreeSet<RelPath>) -> Option<Action> {
        let is_lost = !lost.is_empty() && (lost.contains(path) || path.ancestors().any(|at| lost.contains(&at)));
        if is_lost && here.is_none() {
            return None;
        }
        if let (Some(seen), Some(old), false) = (here, there, is_lost) {
            let has_other_date = old.size().is_some() && old.mtime != seen.mtime;
            let has_other_mode = old.mode != seen.mode && !matches!(seen.shape, Shape::Other);
            if seen.is_alike && !has_other_date && !has_other_mode {
                return None;
            }
        }
        // Only the kind and the size are shown.
        let entry = here.map(|seen| match seen.shape {
            Shape::File { size, .. } => {
                Entry::File { content: ContentId([0; 32]), size, mode: seen.mode, mtime: seen.mtime }
            }
            Shape::Directory { .. } => Entry::Directory { mode: seen.mode },
            Shape::Other => Entry::Symlink { target: Box::default() },
        });
        let is_replaced = there.is_some() && !is_ignored && !here.is_some_and(|seen| seen.is_alike);
        let is_loss = is_replaced && !self.facts.standing.is_known();
        Some(Action { is_loss, ..Action::new(path, Where::There, entry.as_ref()) })
    }
}

impl Attempt {
    /// The outer error is one of the source's disk or of the destination.
    pub(super) fn run(mut self, destination: &dyn Destination) -> io::Result<Result<BackupRun, PartnerError>> {
        let began = Instant::now();
        let start = Report::begun(wall_time(), self.source_place.clone(), self.job.is_continuous);
        let disk = self.state.disk().map_err(io::Error::other)?;
        let mut warnings = std::mem::take(&mut self.warnings);
        let on_event = &*self.job.on_event;
        let observer = |step: Step<'_>| match step {
            Step::Sent { path, bytes } => on_event(BackupEvent::Notice(Notice::Sent { path: path.clone(), bytes })),
            Step::Left { files, bytes } => on_event(BackupEvent::Left(Amount { files, bytes })),
        };
        let seed = seed_of_cache(&disk);
        let options = Options {
            seed: seed.as_ref(),
            yes_delete: self.job.yes_delete,
            lacks_guard: !self.subject.facts.has_guard,
            keep: Some(self.keep),
            changed: self.job.changed.as_ref(),
            observer: Some(&observer),
            ..self.subject.options()
        };
        let mut source = Source::open(&disk, destination, &options)?;
        let scanned = BackupEvent::Scanned { files: source.files(), took: began.elapsed() };
        if source.is_idle() && self.forgotten.is_empty() && self.last_omissions.as_ref() == Some(source.omissions()) {
            if let Some(id) = destination.id() {
                on_event(BackupEvent::Joined(id));
            }
            return Ok(Ok(BackupRun { omissions: self.last_omissions.clone(), ..result(source.leave()) }));
        }
        if let Err(refusal) = self.check_source(&mut source, &mut warnings)? {
            return Ok(Err(refusal));
        }

        destination.begin(&start)?;
        let id = destination.id().expect("a real backup has an id once it has begun");
        let link = self.bind(id).map_err(io::Error::other)?;
        for event in warnings.into_iter().map(BackupEvent::Warning) {
            on_event(event);
        }
        for event in [BackupEvent::Linked(Box::new(link.home.clone())), BackupEvent::Joined(id), scanned] {
            on_event(event);
        }
        let outcome = source.send(start)?;
        self.report(&outcome);
        // The backup has the run. Its copy serves `runs` and `status` here, and shows that the cache is current.
        if let Err(error) = self.note_run(&link, &outcome) {
            on_event(BackupEvent::Warning(format!("the run is recorded in the backup, but not here: {error}")));
        }
        Ok(Ok(result(outcome)))
    }

    /// Compares the source with the backup if the verdict needs that. Nothing has changed yet.
    fn check_source(
        &self,
        source: &mut Source<'_, Disk>,
        warnings: &mut Vec<String>,
    ) -> io::Result<Result<(), PartnerError>> {
        let mut facts = Facts { looks_restored: source.looks_restored(), ..self.subject.facts };
        if facts.standing == Standing::Indexed && !source.has_cache() {
            facts.standing = Standing::Expected;
        }
        if matches!(judge(&facts, None), Verdict::Accept { .. }) {
            return Ok(Ok(()));
        }
        let (meeting, coverage) = self.subject.compare(source, !facts.standing.is_known())?;
        let Coverage { files, lacking, .. } = coverage;
        let place = self.record.source.path().to_string_lossy().into_owned();
        let Verdict::Accept { is_first_meeting, doubt } = judge(&facts, Some(&coverage)) else {
            return Ok(Err(Mismatch::PartialSource { place, lacking, files }.into()));
        };
        if is_first_meeting {
            match (self.decide)(&meeting) {
                Ok(answer) if answer.preference.is_some() => source.confirm(meeting.differences(false).count()),
                Ok(_) => {}
                Err(why) => return Ok(Err(PartnerError::Refused(why))),
            }
        }
        warnings.extend(doubt.map(|doubt| match doubt {
            Doubt::Emptied { path, files } => {
                format!(
                    "{path} is empty, so its {files} files become old versions: check that no disk is missing there"
                )
            }
            Doubt::Incomplete(path) => format!(
                "{place} is a copy that lacks {lacking} of the {} in its backup, so they become old versions. \
                 If it is incomplete, restore the missing paths, as in sync-peer restore {} {} {}",
                counted(files as u64, "file"),
                quoted(&place),
                quoted(&path),
                self.restore_options
            ),
        }));
        Ok(Ok(()))
    }

    /// Makes the state that of the link, in place of the earlier ones.
    fn bind(&self, backup: DeviceId) -> Result<Link, Error> {
        pin(&self.state, &self.subject.rules)?;
        let link = Link::bind(self.state.clone(), &self.state.root, self.record.clone())?;
        side::trust(&link.home, &backup.to_string(), &self.backup_place, Some(true))?;
        if let Some(old) = &self.replaced {
            old.replace_by(&self.state)?;
        }
        self.gone.iter().try_for_each(Link::remove)?;
        Ok(link)
    }

    fn report(&self, outcome: &Outcome) {
        let on_event = &*self.job.on_event;
        for (path, why) in &outcome.skipped {
            on_event(BackupEvent::Notice(Notice::Skipped { path: path.clone(), why: why.clone() }));
        }
        let removals = outcome.removals;
        if let Some(files) = removals.held_deletions {
            on_event(BackupEvent::Notice(Notice::Doubtful { files, of: removals.of }));
        }
        let ignored = format!("the rules now ignore {} of the backup", counted(removals.ignored as u64, "file"));
        if removals.holds_ignored
            && let Some(files) = removals.unconfirmed()
        {
            let advice = format!("correct the rules, or confirm with --yes-delete {files}");
            on_event(BackupEvent::Warning(format!("{ignored}, over half of all: {advice}")));
        } else if removals.ignored > 0 {
            let age = self.keep.age.as_nanos().try_into().unwrap_or(i64::MAX);
            let end = format_time(WallTime(wall_time().0.saturating_add(age)));
            let text = format!("{ignored}, which this and later runs lack. The old versions expire after {end}");
            on_event(BackupEvent::Warning(text));
        }
        for text in &outcome.warnings {
            on_event(BackupEvent::Warning(text.clone()));
        }
    }

    fn note_run(&self, link: &Link, outcome: &Outcome) -> Result<(), Error> {
        let Some(report) = outcome.report.clone() else { return Ok(()) };
        let run = Run::of_report(report, outcome.files, State::Sent(wall_time()));
        // The backup has sent the warnings of the omissions.
        Ledger::read(&link.home)?.append(&link.home, run)?;
        // The backup erases no content that its head still has, so such a request must wait for a later run.
        let may_be_in_head = |path: &RelPath| {
            let is_related = |other: &RelPath| other == path || other.is_below(path) || path.is_below(other);
            outcome.removals.unconfirmed().is_some() || outcome.skipped.iter().any(|(other, _)| is_related(other))
        };
        let erased: Vec<_> = self.forgotten.iter().filter(|path| !may_be_in_head(path)).cloned().collect();
        link.end_run(&self.forgotten, &erased, outcome.has_read_all_directories)
    }
}

fn result(outcome: Outcome) -> BackupRun {
    let files = outcome.files as usize;
    BackupRun {
        files,
        paths: files + outcome.directories.len().saturating_sub(1),
        skipped: outcome.skipped,
        held_deletions: outcome.removals.unconfirmed(),
        unread: outcome.unread,
        copies: outcome.copies,
        directories: outcome.directories,
        is_recorded: outcome.report.is_some(),
        omissions: outcome.report.filter(|report| report.is_complete).and_then(|report| report.omissions),
    }
}

/// Quotes a word for a shell.
pub(super) fn quoted(word: &dyn Display) -> String {
    format!("'{}'", word.to_string().replace('\'', r"'\''"))
}
