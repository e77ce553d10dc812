//! Shows frames as text: a table, and the full-screen view.

use std::collections::VecDeque;
use std::io;

use console::{Style, measure_text_width};
use netbelt_base::helpers::at;
use netbelt_cli::screen::Screen;
use netbelt_client::view::{Frame, Health, Row, Watcher};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::tools::status_table::grid;

/// Maximum number of events that the full-screen view keeps. No terminal has more rows.
const MAX_EVENTS: usize = 200;
const HEADINGS: [&str; 9] = ["NODE", "ADDRESS", "STATE", "TERM", "LEADER", "COMMIT", "LAG", "FSYNC", "RTT"];

/// Shows the frames on the whole screen, until the user presses q or `end` has come.
pub(super) async fn full_screen(mut watcher: Watcher, colours: bool, end: Option<Instant>) -> io::Result<()> {
    let quit = CancellationToken::new();
    let mut events = VecDeque::new();
    let mut screen = Screen::open(quit.clone())?;
    screen.draw(vec!["Waiting for the nodes".to_owned()])?;
    loop {
        let frame = tokio::select! {
            frame = watcher.next_frame() => frame,
            () = quit.cancelled() => return Ok(()),
            () = at(end) => return Ok(()),
        };
        for event in &frame.events {
            events.push_front(timed_line(&event.ts, &event.text));
        }
        events.truncate(MAX_EVENTS);
        let mut lines = table(&frame, colours);
        lines.extend([String::new(), "Events, newest first, in UTC. q ends the view.".to_owned()]);
        let (_, columns) = screen.size();
        screen.draw(lines.iter().chain(&events).flat_map(|line| wrapped(line, columns)).collect())?;
    }
}

/// Returns the lines of the headline, the table of nodes, and the notes.
pub(super) fn table(frame: &Frame, colours: bool) -> Vec<String> {
    let style = Style::new().force_styling(colours).bold();
    let style = match frame.health {
        Health::Ok => style.green(),
        Health::Degraded => style.yellow(),
        Health::Down => style.red(),
    };
    let mut lines = vec![style.apply_to(&frame.headline).to_string()];
    lines.extend(frame.tenure.clone());
    lines.push(String::new());
    lines.extend(grid(&HEADINGS, frame.nodes.iter().map(|node| cells(node).into()).collect()));
    lines.extend(frame.notes.first().map(|_| String::new()));
    lines.extend(frame.notes.iter().cloned());
    lines
}

/// Breaks `line` at spaces into lines of at most `columns` columns.
fn wrapped(line: &str, columns: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in line.split_inclusive(' ') {
        match lines.last_mut() {
            Some(last) if measure_text_width(last) + measure_text_width(word.trim_end()) <= columns => *last += word,
            _ => lines.push(format!("  {word}")),
        }
    }
    lines
}

/// Puts the time of day from the RFC 3339 timestamp `ts` before `text`.
pub(super) fn timed_line(ts: &str, text: &str) -> String {
    format!("{}  {text}", ts.split(['T', 'Z']).nth(1).unwrap_or(ts))
}

fn cells(row: &Row) -> [String; 9] {
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let number = |number: Option<u64>| or_dash(number.map(|number| number.to_string()));
    let time = |us: Option<u64>| or_dash(us.map(|us| format!("{:.2} ms", us as f64 / 1000.0)));
    [
        row.name.clone(),
        row.addr.clone(),
        row.state.clone(),
        number(row.term),
        or_dash(row.leader.clone()),
        number(row.commit),
        number(row.lag),
        time(row.last_fsync_us),
        time(row.round_trip_us),
    ]
}

#[cfg(test)]
mod tests {
    #[test]
    fn long_line_is_wrapped_at_spaces() {
        assert_eq!(super::wrapped("n1 leads term 2", 8), ["n1 leads ", "  term 2"]);
    }
}
