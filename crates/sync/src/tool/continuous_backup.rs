//! `sync-peer run --send-only`.

use netbelt_cli::{Failure, Output, ready};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::args::Run;
use super::event_output::{EventPrinter, describe};
use super::progress::Bar;
use super::setup::{self, Mode};
use super::with;
use crate::peer::engine_thread::Event;
use crate::peer::home::Home;
use crate::peer::status::Amount;
use crate::peer::with::{Continuous, Ending, Observer, Partner};

pub(super) async fn run(run: Run, mode: Mode, printer: EventPrinter, output: &Output) -> Result<(), Failure> {
    let began = Instant::now();
    let target = run.with.as_ref().expect("--send-only needs --with");
    let bar = Bar::new(mode.shows_progress);
    let config = setup::config_of(&run, false);
    let partner = with::partner_of(&run, target, &config, false, &bar, output);
    let Some(partner) = mode.stop.run_until_cancelled(partner).await else { return Ok(()) };
    let mut partner = partner?;

    let stop = mode.stop.child_token();
    let printer = printer.with_stop(mode.stop.clone());
    let mut terminal =
        Terminal { run: &run, printer, bar: &bar, output, stop: &stop, announced: None, has_named_options: false };
    let continuous = Continuous { source: &run.dir, target, yes_delete: run.yes_delete, describe, stop: &stop };
    let ending = continuous.run(&mut partner, &mut terminal).await;
    if mode.stop.is_cancelled() {
        ready::stopping();
    }
    bar.clear();
    if let Some(announced) = terminal.announced {
        announced?;
        terminal.printer.print(&Event::Stopped(began.elapsed()));
    }
    match ending.map_err(|error| with::failure(error, &run.dir))? {
        Ending::Stopped => Ok(()),
        Ending::Displaced => Err(Failure::local(format!(
            "{} was moved, unmounted or replaced, or the state of its link was removed: put it back, and start sync-peer again",
            run.dir.display()
        ))),
    }
}

struct Terminal<'a> {
    run: &'a Run,
    printer: EventPrinter,
    bar: &'a Bar,
    output: &'a Output,
    /// Ends the runs if the ready line cannot be written.
    stop: &'a CancellationToken,
    announced: Option<Result<(), Failure>>,
    has_named_options: bool,
}

impl Observer for Terminal<'_> {
    fn on_ready(&mut self, link: &Home) {
        let announced = setup::announce(self.run, link, None, false, self.output);
        if announced.is_err() {
            self.stop.cancel();
        }
        self.announced = Some(announced);
    }

    fn on_attempt(&mut self, partner: &Partner) {
        if !self.has_named_options
            && let Some(text) = with::omitted_options(partner)
        {
            self.printer.print(&Event::Warning(&text));
            self.has_named_options = true;
        }
    }

    fn on_event(&mut self, event: &Event<'_>) {
        self.printer.print(event);
    }

    fn on_progress(&mut self, left: Amount) {
        self.bar.show(left);
    }
}
