//! `netsim draw`: draws a trace as a space-time diagram.
//!
//! - `line` parses one line of a trace, `reader` builds a `timeline` from the lines, and `columns` positions the steps of a script.
//! - `recording` converts the output of `belt-view --json` into the lines of a trace.
//! - `idle` removes heartbeats that change nothing, and `window` selects the part that is drawn.
//! - `picture` computes the layout, `svg` and `legend` draw it, and `colour` defines the light and dark themes.
//! - `page` builds an HTML page that steps through the diagram.
//! - `lookup` draws a DHT lookup by distance and time.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use crate::command::stdio;
use crate::command::{Failure, Output};

mod colour;
mod columns;
mod idle;
mod legend;
mod line;
mod lookup;
mod page;
mod picture;
mod reader;
mod recording;
mod svg;
mod timeline;
mod window;

use colour::Theme;
use reader::{Trace, TraceError};
use timeline::Axis;

/// Draw a trace as a picture (SVG), or as a page that goes through it step by step
///
/// Each node has a lane, and time goes from left to right. Arrows are messages. In the trace of a script, each step has a column, and
/// short logs are shown under the lanes. Of a long run, the picture shows the part with the most events. The trace of a DHT lookup is
/// drawn by distance and time.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    netsim raft --script figure-8.netsim --trace f8.jsonl\n  \
    netsim draw f8.jsonl > f8.svg\n  \
    netsim draw f8.jsonl --html > f8.html         # forward, back, click a message\n  \
    netsim draw f8.jsonl --from 18 --to 31 > part.svg      # lines of the script\n  \
    netsim raft --seed 28 --nodes 3 --faults crash,delay --trace - | netsim draw - > run.svg\n  \
    belt-view --json --duration 30s 127.0.0.1:7001 | netsim draw - > cluster.svg\n  \
    dht-get NAME --trace --json | netsim draw - > lookup.svg\n\n\
A picture has room for a few hundred arrows. It says what it leaves out.")]
pub(super) struct Options {
    /// Trace file; - reads stdin
    #[arg(value_name = "TRACE")]
    trace: String,
    /// Start of the picture: a time such as 12500ms, or a line of the script
    #[arg(long, value_name = "WHEN", value_parser = when)]
    from: Option<When>,
    /// End of the picture
    #[arg(long, value_name = "WHEN", value_parser = when)]
    to: Option<When>,
    /// Colours of the picture
    #[arg(long, value_name = "THEME", value_enum, default_value_t)]
    theme: Theme,
    /// Title of the picture
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// Write an HTML page that goes through the trace step by step
    #[arg(long)]
    html: bool,
    /// Also show heartbeats that change nothing
    #[arg(long)]
    heartbeats: bool,
}

/// The value of `--from` or `--to`: a time or a script line.
#[derive(Clone, Copy, Debug)]
enum When {
    Time(Duration),
    Line(usize),
}

/// Reads the trace and prints the picture.
pub(super) fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    let path = &options.trace;
    let lines: Box<dyn BufRead> = if path == "-" {
        Box::new(stdio::stdin())
    } else {
        let file =
            File::open(path).map_err(|error| Failure::usage(format!("cannot read the trace {path}: {error}")))?;
        Box::new(BufReader::new(file))
    };
    let trace = reader::read(lines).map_err(|error| match error {
        TraceError::Unreadable(error) => Failure::local(format!("cannot read the trace {path}: {error}")),
        TraceError::Wrong { .. } | TraceError::Empty => {
            Failure::usage(format!("{path} is not a trace: {error}. netsim raft --trace FILE writes one"))
        }
    })?;
    let mut timeline = match trace {
        Trace::Run(timeline) => timeline,
        Trace::Lookup(_) if options.html => {
            return Err(Failure::usage("this is the trace of a lookup, which has no steps. Leave out --html"));
        }
        Trace::Lookup(_) if options.from.is_some() || options.to.is_some() => {
            return Err(Failure::usage(
                "this is the trace of a lookup, which is drawn as a whole. Leave out --from and --to",
            ));
        }
        Trace::Lookup(hops) => {
            return output.bytes(lookup::draw(&hops, options.title.as_deref(), options.theme).as_bytes());
        }
    };
    if !options.heartbeats {
        idle::remove_heartbeats(&mut timeline);
    }
    let place = |when: Option<When>, end: bool| match (when, timeline.axis) {
        (None, _) => Ok(None),
        (Some(When::Time(time)), Axis::Time) => Ok(Some(time.as_micros() as f64)),
        (Some(When::Line(line)), Axis::Steps) => match timeline.step_of_line(line, end) {
            Some(step) => Ok(Some(step)),
            None => Err(Failure::usage(format!("the script has no line {line}"))),
        },
        (Some(When::Time(_)), Axis::Steps) => {
            Err(Failure::usage("this is the trace of a script. --from and --to must be lines of it, such as 18"))
        }
        (Some(When::Line(line)), Axis::Time) => {
            Err(Failure::usage(format!("'{line}' is not a time. --from and --to must be times, such as 12500ms")))
        }
    };
    let (from, to) = (place(options.from, false)?, place(options.to, true)?);
    let has_range = options.from.is_some() || options.to.is_some();
    let why = if has_range { "--from must be before --to" } else { "the trace has no steps" };
    let window =
        window::window(&timeline, from, to).ok_or_else(|| Failure::usage(format!("nothing to draw: {why}")))?;
    let title = options.title.as_deref();
    if options.html {
        let page = page::page(&window, title, options.theme).map_err(|error| Failure::local(error.to_string()))?;
        return output.bytes(page.as_bytes());
    }
    output.write_with(|stdout| svg::write(stdout, &window, title, options.theme))
}

fn when(text: &str) -> Result<When, String> {
    if let Ok(line) = text.parse() {
        return Ok(When::Line(line));
    }
    let time = netbelt_net::duration::parse(text).map(When::Time);
    time.ok_or_else(|| format!("'{text}' is neither a time such as 12500ms nor a line of a script such as 18"))
}
