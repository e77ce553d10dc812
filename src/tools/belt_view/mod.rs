//! `belt-view`: a live view of a running cluster.
//!
//! - `probe` polls each node and follows its events. `report` converts the status of each tool into one form.
//! - `cluster` keeps the latest state of each node, and `event` describes the changes.
//! - `frame` summarises the cluster at one moment. `terminal` and `web` show the frames.

use std::io::{self, IsTerminal};
use std::time::Duration;

use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::command::signals::{self, Signal, Signals};
use crate::command::{Common, Failure, Kind, Output, Tool, closed};

mod args;
mod cluster;
mod event;
mod frame;
mod probe;
mod report;
mod terminal;
#[cfg(test)]
mod tests;
mod watcher;
mod web;

pub use args::Args;
use frame::{Frame, Health};
use terminal::FullScreen;
use watcher::Watcher;

impl Tool for Args {
    const NAME: &'static str = "belt-view";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        self.keys.install()?;
        let watcher = Watcher::start(&self.nodes);
        if self.web {
            return web::serve(&self, watcher, output).await;
        }
        let colours = self.common.colours(&io::stdout());
        if self.once {
            return signals::interruptible(once(watcher, colours, output)).await;
        }
        let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        if io::stdout().is_terminal() && !is_dumb && !output.is_json() {
            return full_screen(watcher, colours, self.duration).await;
        }
        print_lines(watcher, colours, self.duration, output).await
    }
}

async fn once(mut watcher: Watcher, colours: bool, output: &Output) -> Result<(), Failure> {
    let frame = watcher.next_frame().await;
    print_state(&frame, "state", colours, output)?;
    let kind = if watcher.is_key_refused { Kind::Peer } else { Kind::NoLeader };
    if frame.health == Health::Down { Err(Failure::new(kind, "")) } else { Ok(()) }
}

async fn full_screen(mut watcher: Watcher, colours: bool, duration: Option<Duration>) -> Result<(), Failure> {
    let (mut signals, quit) = (Signals::install()?, CancellationToken::new());
    let mut screen = FullScreen::open(quit.clone(), colours)?;
    let end = watcher.end_after(duration);
    loop {
        tokio::select! {
            frame = watcher.next_frame() => screen.draw(&frame)?,
            () = quit.cancelled() => return Ok(()),
            () = super::at(end) => return Ok(()),
            signal = signals.stop() => return Err(Failure::new(Kind::Interrupted { signal }, "")),
        }
    }
}

/// Prints the state, and then each event and each new headline. With `--json`, the output is a recording that `netsim draw` can read.
async fn print_lines(
    mut watcher: Watcher,
    colours: bool,
    duration: Option<Duration>,
    output: &Output,
) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let end = watcher.end_after(duration);
    let mut closed = std::pin::pin!(closed::stdout());
    let (mut latest, mut events): (Option<Frame>, usize) = (None, 0);
    let stop_signal = loop {
        tokio::select! {
            frame = watcher.next_frame() => {
                print_changes(latest.as_ref(), &frame, colours, output)?;
                events += frame.events.len();
                latest = Some(frame);
            }
            signal = signals.next() => match (signal, &latest) {
                (Signal::Stop(number), _) => break Some(number),
                (Signal::Interval, Some(frame)) => print_state(frame, "interval", colours, output)?,
                (Signal::Interval, None) => {}
            },
            () = super::at(end), if latest.is_some() => break None,
            () = &mut closed => return Ok(()),
        }
    };
    if output.is_json() {
        let time_us = watcher.elapsed().as_micros() as u64;
        let summary =
            json!({ "event": "summary", "time_us": time_us, "events": events, "interrupted": stop_signal.is_some() });
        output.line(&summary.to_string())?;
    }
    stop_signal.map_or(Ok(()), |signal| Err(Failure::new(Kind::Interrupted { signal }, "")))
}

fn print_changes(previous: Option<&Frame>, frame: &Frame, colours: bool, output: &Output) -> Result<(), Failure> {
    if previous.is_none() {
        print_state(frame, "state", colours, output)?;
    }
    for event in &frame.events {
        output.result(event, || terminal::timed_line(&event.ts, &event.text))?;
    }
    if previous.is_some_and(|previous| previous.headline != frame.headline) {
        output.result(&frame.json("state"), || terminal::timed_line(&frame.ts, &frame.headline))?;
    }
    Ok(())
}

fn print_state(frame: &Frame, event: &str, colours: bool, output: &Output) -> Result<(), Failure> {
    output.result(&frame.json(event), || terminal::table(frame, colours).join("\n"))
}
