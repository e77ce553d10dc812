//! `sync-peer once --send-only`.

use std::sync::Arc;
use std::time::Duration;

use netbelt_base::escape;
use netbelt_base::helpers::counted;
use netbelt_cli::{Failure, Kind, Output};
use netbelt_os::lock::Mutex;
use serde_json::json;
use tokio::time::Instant;

use super::args::Run;
use super::errors::fail_if_skipped;
use super::event_output::EventPrinter;
use super::progress::Bar;
use super::setup::{self, LATE, Mode};
use super::tally::Tally;
use super::with;
use crate::engine::Notice;
use crate::peer::engine_thread::Event;
use crate::peer::paths::path_event;
use crate::peer::status::{Progress, held_deletions};
use crate::peer::with::{BackupEvent, BackupJob, BackupRun, Target};

/// Prints the events of the run, which come from several threads.
struct Terminal {
    run: Run,
    printer: EventPrinter,
    is_plain: bool,
    ready_output: Output,
    /// The result of printing the ready line.
    announced: Option<Result<(), Failure>>,
}

impl Terminal {
    fn print(&mut self, event: BackupEvent) {
        match event {
            BackupEvent::Linked(link) if self.announced.is_none() => {
                self.announced = Some(setup::announce(&self.run, &link, None, self.is_plain, &self.ready_output));
            }
            BackupEvent::Linked(_) | BackupEvent::Left(_) => {}
            BackupEvent::Joined(id) => self.printer.print(&Event::Joined(id)),
            BackupEvent::Scanned { files, took } => self.printer.print(&Event::Scanned { files, took }),
            BackupEvent::Notice(notice) => self.printer.print(&Event::Notice(&notice)),
            BackupEvent::Warning(text) => self.printer.print(&Event::Warning(&text)),
        }
    }
}

pub(super) async fn once(
    run: &Run,
    target: &Target,
    timeout: Duration,
    mode: &Mode,
    printer: EventPrinter,
    output: &Output,
) -> Result<(), Failure> {
    let began = Instant::now();
    let bar = Bar::new(mode.shows_progress);
    let tally = mode.is_plain.then(Tally::default);
    let label = printer.label();
    let terminal = Arc::new(Mutex::new(Terminal {
        run: run.clone(),
        printer: printer.for_once(tally.clone()).with_stop(mode.stop.clone()),
        is_plain: mode.is_plain,
        ready_output: if mode.shows_ready { output.clone() } else { output.beside(true) },
        announced: None,
    }));
    let job = job(run, Arc::clone(&terminal), bar.for_partner());

    let mut partner = None;
    let attempts = async {
        let partner =
            partner.insert(with::partner_of(run, target, &setup::config_of(run, true), true, &bar, output).await?);
        partner.back_up_and_reconnect(job).await.map_err(|error| with::failure(error, &run.dir))
    };
    let ended = mode.stop.run_until_cancelled(tokio::time::timeout(timeout, attempts)).await;
    bar.clear();

    let mut terminal = terminal.lock();
    if let Some(Ok(Ok(done))) = &ended {
        terminal.printer.print(&Event::Notice(&Notice::Idle { files: done.files, paths: done.paths }));
    }
    let announced = terminal.announced.take();
    if announced.is_some() || ended.is_none() {
        terminal.printer.print(&Event::Stopped(began.elapsed()));
    }
    // The threads of a run that was cut off must print nothing after the summary.
    terminal.printer = EventPrinter::default();
    terminal.announced = Some(Ok(()));
    announced.transpose()?;

    let done = match ended {
        None => return Ok(()),
        Some(Ok(done)) => done?,
        Some(Err(_)) if partner.is_some_and(|it| it.has_reached_backup()) => {
            return Err(Failure::new(Kind::Deadline, LATE));
        }
        Some(Err(_)) => return Err(Failure::new(Kind::Unreachable, format!("{target} was not reached in time"))),
    };
    check(&done, partner.as_ref().and_then(with::omitted_options))?;
    match tally {
        Some(tally) => output.line(&escape::harmless(&format!("{label}{}", tally.line(&target.to_string())))),
        None => Ok(()),
    }
}

fn job(run: &Run, terminal: Arc<Mutex<Terminal>>, progress: Option<Progress>) -> BackupJob {
    let on_event = move |event| match (event, &progress) {
        (BackupEvent::Left(left), Some(show)) => show(left),
        (BackupEvent::Left(_), None) => {}
        (event, _) => terminal.lock().print(event),
    };
    BackupJob { is_continuous: false, changed: None, yes_delete: run.yes_delete, on_event: Arc::new(on_event) }
}

/// Fails with exit code 1 if the run lacks something, or if the command omits options of the previous one.
fn check(done: &BackupRun, omitted_options: Option<String>) -> Result<(), Failure> {
    let skipped = done.skipped.iter().map(|(path, why)| path_event("skip", path, json!({ "why": why })));
    let skipped: Vec<_> = done.held_deletions.map(held_deletions).into_iter().chain(skipped).collect();
    let mut faults = Vec::from_iter(fail_if_skipped(&skipped).err().map(|failure| failure.to_string()));
    if done.unread > 0 {
        faults.push(format!("the backup lacks the ACLs and extended attributes of {}", counted(done.unread, "path")));
    }
    faults.extend(omitted_options);
    faults.extend(done.copies.text());
    if faults.is_empty() { Ok(()) } else { Err(Failure::new(Kind::No, faults.join("\n"))) }
}
