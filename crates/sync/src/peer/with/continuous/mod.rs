//! `run --send-only`: a loop of runs.
//!
//! - `watch` reports the changes of the source that `relevance` selects.
//! - `schedule` turns them into runs.
//! - `board` has the answers for the control socket, and `repeats` filters the warnings.

mod board;
mod relevance;
mod repeats;
mod schedule;
mod watch;

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use board::Board;
use netbelt_base::backoff::Backoff;
use netbelt_base::escape::harmless;
use repeats::Repeats;
use schedule::{Ended, Schedule};
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use watch::{Report, Watch};

use super::error::PartnerError;
use super::partner::{BackupEvent, BackupJob, BackupRun, Partner};
use super::side::Mismatch;
use super::target::{self, Target};
use crate::engine::Notice;
use crate::merge::RelPath;
use crate::peer::backup::link::Source;
use crate::peer::connect::RECONNECT_BACKOFF;
use crate::peer::control::{self, Call};
use crate::peer::engine_thread::Event;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::request::{Request, Response};
use crate::peer::status::{Amount, SyncStatus};

/// After a signal, a run that is under way has this long to reach its record.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// Interval between full runs where the system does not report all writes.
const PORTABLE_RESCAN: Duration = Duration::from_secs(60);

pub struct Continuous<'a> {
    pub source: &'a Path,
    pub target: &'a Target,
    /// The deletions from before the start that the user has confirmed.
    pub yes_delete: Option<usize>,
    /// Formats a notice for `top`.
    pub describe: fn(&Notice) -> Value,
    pub stop: &'a CancellationToken,
}

/// Receives what a running backup has to say.
pub trait Observer {
    /// Other commands can now reach the process.
    fn on_ready(&mut self, link: &Home);
    /// An attempt has ended, which may have added the rules of an earlier run.
    fn on_attempt(&mut self, partner: &Partner);
    fn on_event(&mut self, event: &Event<'_>);
    fn on_progress(&mut self, left: Amount);
}

pub enum Ending {
    Stopped,
    /// The source was moved, unmounted or replaced, or the state of its link was removed.
    Displaced,
}

impl Continuous<'_> {
    /// Backs up the source until `stop` is cancelled, or until an error that another attempt would not mend.
    pub async fn run(self, partner: &mut Partner, observer: &mut impl Observer) -> Result<Ending, PartnerError> {
        let watch =
            Watch { source: self.source.to_owned(), pinned: partner.rules().to_vec(), target: self.target_in_source() };
        let mut reports = watch.start().map_err(|error| Error::System("start a thread", error))?;
        // The first run must begin after the watches exist.
        let Some(first) = self.stop.run_until_cancelled(reports.recv()).await else { return Ok(Ending::Stopped) };
        let (call_sender, calls) = unbounded_channel();
        let mut runs = Runs {
            schedule: Schedule::new(Instant::now()),
            board: Board::new(self.describe),
            repeats: Repeats::default(),
            backoff: Backoff::new(RECONNECT_BACKOFF),
            yes_delete: self.yes_delete,
            waiting: Vec::new(),
            link: None,
            displaced: Box::pin(std::future::pending()),
            source_inode: Source::at(self.source).inode,
            has_run: false,
            has_trusted: false,
            watch_warning: None,
            reports,
            calls,
            call_sender,
            observer,
            options: self,
        };
        if let Some(report) = first {
            runs.on_report(report);
        }
        let ending = runs.repeat(partner).await;
        if let Some(backup) = runs.board.backup {
            runs.observer.on_event(&Event::Left(backup));
        }
        ending
    }

    fn target_in_source(&self) -> Option<RelPath> {
        if self.target.host.is_some() {
            return None;
        }
        let source = self.source.canonicalize().ok()?;
        let target = target::resolve(&self.target.path).ok()?;
        // The first run creates the target.
        let target = target
            .canonicalize()
            .ok()
            .or_else(|| Some(target.parent()?.canonicalize().ok()?.join(target.file_name()?)))?;
        RelPath::from_slice(target.strip_prefix(source).ok()?.as_os_str().as_bytes()).ok()
    }
}

struct Runs<'a, O> {
    options: Continuous<'a>,
    observer: &'a mut O,
    schedule: Schedule,
    board: Board,
    repeats: Repeats,
    backoff: Backoff,
    /// The deletions that the next run may apply.
    yes_delete: Option<usize>,
    /// The calls of `wait` that the next run answers.
    waiting: Vec<oneshot::Sender<Response>>,
    /// Set once this process has the lock of the link.
    link: Option<Home>,
    displaced: Pin<Box<dyn Future<Output = ()>>>,
    source_inode: Option<u64>,
    /// True once a run has reached its end.
    has_run: bool,
    /// True once the link has had the id of its backup.
    has_trusted: bool,
    /// Held until the start has succeeded, because a missing source also fails the watcher.
    watch_warning: Option<String>,
    reports: UnboundedReceiver<Report>,
    calls: UnboundedReceiver<Call>,
    call_sender: UnboundedSender<Call>,
}

impl<O: Observer> Runs<'_, O> {
    async fn repeat(&mut self, partner: &mut Partner) -> Result<Ending, PartnerError> {
        let mut rescan_at = Instant::now() + PORTABLE_RESCAN;
        loop {
            tokio::select! {
                biased;
                () = self.options.stop.cancelled() => return Ok(Ending::Stopped),
                () = &mut self.displaced => return Ok(Ending::Displaced),
                () = sleep_until(self.schedule.due()) => {
                    if let Some(ending) = self.run_once(partner).await? {
                        return Ok(ending);
                    }
                    rescan_at = Instant::now() + PORTABLE_RESCAN;
                }
                Some(report) = self.reports.recv() => self.on_report(report),
                Some(call) = self.calls.recv() => self.on_call(call),
                () = sleep_until(rescan_at), if netbelt_os::is_portable() => self.schedule.force(rescan_at),
            }
        }
    }

    /// Makes one attempt, and meanwhile answers the other commands.
    async fn run_once(&mut self, partner: &mut Partner) -> Result<Option<Ending>, PartnerError> {
        // A run must not meet another directory before `displaced` has noticed it.
        if self.link.is_some() && Source::at(self.options.source).inode != self.source_inode {
            return Ok(Some(Ending::Displaced));
        }
        // A run would renew the trust that `untrust` has ended.
        if self.has_trusted && !self.trusts_backup()? {
            return Err(Mismatch::Untrusted { place: self.options.target.to_string() }.into());
        }
        let changed = self.schedule.begin(Instant::now());
        let is_full = changed.is_none();
        let yes_delete = self.yes_delete.take();
        // A later call of `wait` needs a later run.
        let waiting = std::mem::take(&mut self.waiting);
        let (sender, mut events) = unbounded_channel();
        let on_event = Arc::new(move |event| drop(sender.send(event)));
        let stop = self.options.stop;
        let result = {
            let mut run = pin!(partner.back_up(BackupJob { is_continuous: true, changed, yes_delete, on_event }));
            let mut given_up = pin!(async {
                stop.cancelled().await;
                sleep(STOP_GRACE).await;
            });
            loop {
                tokio::select! {
                    result = &mut run => break result,
                    () = &mut given_up => return Ok(Some(Ending::Stopped)),
                    () = &mut self.displaced => return Ok(Some(Ending::Displaced)),
                    Some(event) = events.recv() => self.on_event(event, is_full),
                    Some(report) = self.reports.recv() => self.on_report(report),
                    Some(call) = self.calls.recv() => self.on_call(call),
                }
            }
        };
        while let Ok(event) = events.try_recv() {
            self.on_event(event, is_full);
        }
        self.on_event(BackupEvent::Left(Amount::default()), is_full);
        self.has_trusted |= result.is_ok();
        match result {
            Ok(run) => self.on_end(run, waiting),
            // The signal of a terminal also ends ssh.
            Err(_) if stop.is_cancelled() => {}
            Err(error) => {
                self.on_failure(error, partner)?;
                self.yes_delete = self.yes_delete.max(yes_delete);
                self.waiting.extend(waiting);
                self.waiting.retain(|reply_to| !reply_to.is_closed());
            }
        }
        self.observer.on_attempt(partner);
        Ok(None)
    }

    fn trusts_backup(&self) -> Result<bool, Error> {
        self.link.as_ref().map_or(Ok(false), |link| Ok(!link.peers()?.is_empty()))
    }

    fn on_end(&mut self, run: BackupRun, waiting: Vec<oneshot::Sender<Response>>) {
        self.backoff.reset();
        self.repeats.forget_old();
        if self.board.failure.take().is_some() {
            tracing::info!("connected to {} again", self.options.target);
        }
        if let Some(text) = run.copies.text() {
            self.warn(&text);
        }
        self.board.files = run.files;
        self.board.set_skipped(&run.skipped, run.held_deletions);
        if run.is_recorded || !self.has_run {
            self.notify(Notice::Idle { files: run.files, paths: run.paths });
        }
        self.has_run = true;
        let mut unfinished: BTreeSet<_> = run.skipped.into_iter().map(|(path, _)| path).collect();
        if run.held_deletions.is_some() {
            unfinished.insert(RelPath::root());
        }
        let mut directories = BTreeSet::from_iter(run.directories);
        directories.insert(RelPath::root());
        self.schedule.end(Ended { directories, unfinished }, Instant::now());

        // The answer is about this run, even if later changes wait for the next.
        let mut status = self.status();
        let of_run = self.board.status(true, self.schedule.unwatched());
        if of_run.lacking.is_empty() {
            status.caught_up = of_run.peers.into_keys().collect();
        } else {
            status.stuck = of_run.lacking;
        }
        for reply_to in waiting {
            let _ = reply_to.send(Ok(json!(status))); // the command may have ended
        }
    }

    /// Plans the next attempt, or returns the error if none can succeed.
    fn on_failure(&mut self, error: PartnerError, partner: &mut Partner) -> Result<(), PartnerError> {
        // Between two runs, `gc` can lock the backup, and its disk can fill up.
        let is_in_backup = matches!(error, PartnerError::Local(Error::Locked(_)) | PartnerError::Failed { .. });
        let may_succeed_later = error.may_pass() || (self.has_run && is_in_backup);
        if !may_succeed_later {
            return Err(error);
        }
        if self.link.is_none() {
            // A host that was never reached is probably mistyped.
            if !partner.knows_machine() {
                return Err(error);
            }
            if let Some(link) = partner.hold_routine_link()? {
                self.on_link(link);
                self.has_trusted = true;
            }
        }
        if let Some(backup) = self.board.backup.take() {
            self.observer.on_event(&Event::Left(backup));
        }
        let why = harmless(&error.to_string()).into_owned();
        if self.board.failure.as_ref() != Some(&why) {
            tracing::warn!("{why}; trying again");
        }
        self.board.failure = Some(why);
        self.schedule.fail(Instant::now() + self.backoff.next_pause());
        Ok(())
    }

    fn on_link(&mut self, link: Home) {
        if self.link.is_some() {
            return;
        }
        if let Err(error) = control::serve_link(&link, self.call_sender.clone()) {
            tracing::warn!("other sync-peer commands cannot reach this process: {error}");
        }
        self.observer.on_ready(&link);
        self.link = Some(link.clone());
        self.displaced = Box::pin(async move { link.displaced().await });
        self.warn_of_watcher();
    }

    fn on_event(&mut self, event: BackupEvent, is_full: bool) {
        match event {
            BackupEvent::Linked(link) => self.on_link(*link),
            BackupEvent::Joined(backup) => {
                if self.board.backup.replace(backup).is_none() {
                    self.observer.on_event(&Event::Joined(backup));
                }
            }
            BackupEvent::Scanned { files, took } if is_full => self.observer.on_event(&Event::Scanned { files, took }),
            // The end of the run reports an idle source.
            BackupEvent::Scanned { .. } | BackupEvent::Notice(Notice::Idle { .. }) => {}
            BackupEvent::Notice(notice) => {
                let may_recur =
                    matches!(notice, Notice::Skipped { .. } | Notice::Doubtful { .. } | Notice::Leaving { .. });
                if !may_recur || self.repeats.is_new(format!("{notice:?}")) {
                    self.notify(notice);
                }
            }
            BackupEvent::Warning(text) => self.warn(&text),
            BackupEvent::Left(left) => {
                self.board.left = left;
                self.observer.on_progress(left);
            }
        }
    }

    fn notify(&mut self, notice: Notice) {
        self.observer.on_event(&Event::Notice(&notice));
        self.board.push(notice);
    }

    fn warn(&mut self, text: &str) {
        if self.repeats.is_new(text.to_owned()) {
            self.observer.on_event(&Event::Warning(text));
        }
    }

    fn on_report(&mut self, Report { changes, unwatched, warning }: Report) {
        self.schedule.set_unwatched(unwatched);
        self.schedule.on_changes(changes, Instant::now());
        self.watch_warning = warning.or(self.watch_warning.take());
        if self.link.is_some() {
            self.warn_of_watcher();
        }
    }

    fn warn_of_watcher(&mut self) {
        if let Some(text) = self.watch_warning.take()
            && self.repeats.is_new(text.clone())
        {
            tracing::warn!("{text}");
        }
    }

    fn status(&self) -> SyncStatus {
        self.board.status(self.schedule.is_idle(), self.schedule.unwatched())
    }

    fn on_call(&mut self, Call { request, reply_to }: Call) {
        let answer = match request {
            Request::Status => Ok(json!(self.status())),
            Request::Watch { after } => Ok(self.board.for_top(&self.status(), after)),
            // `status` lists the unwatched directories, and starts no run for them.
            Request::Verify => Ok(json!(Vec::from_iter(self.status().peers.into_keys()))),
            Request::Verified => Ok(Value::Null),
            Request::Wait { yes_delete, .. } => {
                self.confirm(yes_delete);
                self.waiting.push(reply_to);
                return;
            }
            Request::Confirm { files } => {
                self.confirm(Some(files));
                Ok(Value::Null)
            }
            // The command has changed the state of the link, which the next attempt reads.
            Request::Forget { .. } | Request::Trust => {
                self.schedule.force(Instant::now());
                Ok(Value::Null)
            }
            Request::Mirror { .. }
            | Request::Restore { .. }
            | Request::PlanRestore { .. }
            | Request::Bring { .. }
            | Request::Clean { .. } => Err("the source of a backup has no old versions: add --with BACKUP".to_owned()),
        };
        let _ = reply_to.send(answer); // the command may have ended
    }

    /// Starts a full run as soon as possible, which may apply a mass deletion of at most `files`.
    fn confirm(&mut self, files: Option<usize>) {
        self.yes_delete = self.yes_delete.max(files);
        self.schedule.force(Instant::now());
    }
}
