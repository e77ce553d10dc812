//! `sync-peer top`: a live view of a directory that is being synchronised.

use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use console::{Alignment, pad_str, style};
use indicatif::{HumanBytes, HumanDuration};
use netbelt_base::escape::harmless;
use netbelt_base::helpers::counted;
use netbelt_cli::screen::Screen;
use netbelt_cli::{Failure, Kind, OrFail, Output};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::errors::not_running_error;
use super::remedies::of_sync;
use crate::merge::DeviceId;
use crate::peer::control;
use crate::peer::device_names::DeviceNames;
use crate::peer::home::Home;
use crate::peer::paths::path_and_reason;
use crate::peer::request::Request;

/// Interval between status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Number of past events that are shown at the start.
const INITIAL_EVENTS: usize = 10;
/// Number of polls over which the download speed is averaged.
const SPEED_SAMPLES: usize = 20;
/// Number of rows that are reserved for the list of events.
const MIN_EVENT_ROWS: usize = 3;
/// Width of the progress bar of a file, in characters.
const BAR_WIDTH: usize = 20;

/// Shows the live view until the user presses q. Without a terminal, or with `--json`, prints one line per event.
pub(super) async fn top(home: &Home, output: &Output) -> Result<(), Failure> {
    if !io::stdout().is_terminal() || output.is_json() {
        return follow(home, output, None).await;
    }
    let quit = CancellationToken::new();
    let view = View::open(quit.clone())?;
    quit.run_until_cancelled(follow(home, output, Some(view))).await.unwrap_or(Ok(()))
}

/// Polls the running `sync-peer` and displays each response, until that process stops.
async fn follow(home: &Home, output: &Output, mut view: Option<View>) -> Result<(), Failure> {
    let mut after = None;
    loop {
        let request = Request::Watch { after: after.unwrap_or(0) };
        let answer = match control::send::<Value>(home, &request).await {
            Err(_) if after.is_some() => {
                tokio::time::sleep(POLL_INTERVAL).await; // retry once, because the process may have stopped during the request
                control::send::<Value>(home, &request).await.map_err(of_sync)?
            }
            answer => answer.map_err(of_sync)?,
        };
        let Some(Ok(now)) = answer else {
            let stopped = format!("sync-peer run has stopped for {}", home.root.display());
            return Err(after.map_or_else(|| not_running_error(home), |_| Failure::new(Kind::Unreachable, stopped)));
        };
        let notices = list(&now["told"]);
        let notices = if after.is_none() { &notices[notices.len().saturating_sub(INITIAL_EVENTS)..] } else { notices };
        after = now["count"].as_u64();
        match &mut view {
            Some(view) => {
                view.show(home, &now, notices)?;
                view.pause().await;
            }
            None => {
                for one in notices {
                    output.result(&one["event"], || text(&one["text"]).to_owned())?;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

struct View {
    screen: Screen,
    events: VecDeque<(bool, String)>,
    /// Recent samples of the bytes that remain to be downloaded, each with its time.
    samples: VecDeque<(Instant, u64)>,
}

impl View {
    fn open(quit: CancellationToken) -> Result<Self, Failure> {
        let screen = Screen::open(quit).or_local(|| "cannot use the terminal")?;
        Ok(Self { screen, events: VecDeque::new(), samples: VecDeque::new() })
    }

    /// Waits until the view must be drawn again.
    async fn pause(&mut self) {
        let _ = tokio::time::timeout(POLL_INTERVAL, self.screen.resized()).await;
    }

    fn show(&mut self, home: &Home, now: &Value, notices: &[Value]) -> Result<(), Failure> {
        self.events.extend(notices.iter().map(|one| (one["must"] == true, text(&one["text"]).to_owned())));
        let left = now["left"]["bytes"].as_u64().unwrap_or_default();
        #[expect(clippy::disallowed_methods, reason = "a speed for a person; nothing is decided by it")]
        self.samples.push_back((Instant::now(), left));
        if self.samples.len() > SPEED_SAMPLES {
            self.samples.pop_front();
        }
        let (rows, _) = self.screen.size();
        let mut lines = vec![head(home, now), self.speed(left)];
        let mut lists = [peers(home, now)?, downloads(now), needs_attention(now)];
        shorten(&mut lists, rows.saturating_sub(lines.len() + MIN_EVENT_ROWS + 1));
        lines.extend(lists.into_iter().flatten());
        let room = rows.saturating_sub(lines.len() + 1);
        lines.push(title("Events"));
        self.events.drain(..self.events.len().saturating_sub(room.saturating_sub(2)));
        lines.extend(self.events.iter().map(|(must, text)| {
            let line = plain(&format!("  {text}"));
            if *must { yellow(line) } else { line }
        }));
        lines.resize(rows.saturating_sub(1), String::new());
        lines.push(dim("q closes this view; sync-peer run continues"));
        self.screen.draw(lines).or_local(|| "cannot use the terminal")
    }

    /// Formats the download speed and the estimated remaining time.
    fn speed(&self, left: u64) -> String {
        if left == 0 {
            return String::new();
        }
        let Some((since, before)) = self.samples.front() else { return String::new() };
        let speed = before.saturating_sub(left) as f64 / since.elapsed().as_secs_f64().max(0.001);
        if speed < 1.0 {
            return String::new();
        }
        let end = Duration::from_secs_f64((left as f64 / speed).min(1e9));
        format!("{}/s, {} left", HumanBytes(speed as u64), HumanDuration(end))
    }
}

fn head(home: &Home, now: &Value) -> String {
    let files = now["files"].as_u64().unwrap_or_default();
    let conflicts = now["conflicts"].as_u64().unwrap_or_default();
    let left = &now["left"]["files"];
    let bytes = now["left"]["bytes"].as_u64().unwrap_or_default();
    let is = match left.as_u64().unwrap_or_default() {
        0 if now["settled"] == true => "up to date".to_owned(),
        0 => "checking for changes".to_owned(),
        left => format!("{} missing, {}", counted(left, "file"), HumanBytes(bytes)),
    };
    format!("{}  {}, {}, {is}", title(&home.folder), counted(files, "file"), counted(conflicts, "conflict"))
}

fn peers(home: &Home, now: &Value) -> Result<Vec<String>, Failure> {
    let device_names = DeviceNames::of(home).map_err(of_sync)?;
    let line = |device: &DeviceId| {
        let is = match &now["peers"][device.to_string()] {
            Value::Bool(true) => style("in sync").green().to_string(),
            Value::Bool(false) => "connected".to_owned(),
            _ => dim("not connected"),
        };
        format!("  {}  {is}", pad_str(&plain(&device_names.name(device)), 16, Alignment::Left, None))
    };
    Ok([title("Peers")].into_iter().chain(home.trusted().map_err(of_sync)?.keys().map(line)).collect())
}

fn downloads(now: &Value) -> Vec<String> {
    let lines = list(&now["coming"]).iter().map(|file| {
        let left = file["left"].as_u64().unwrap_or_default();
        let size = file["bytes"].as_u64().unwrap_or_default();
        let done = (BAR_WIDTH as u128 * u128::from(size.saturating_sub(left)) / u128::from(size.max(1))) as usize;
        let bar = format!("[{}{}]", "=".repeat(done), " ".repeat(BAR_WIDTH - done.min(BAR_WIDTH)));
        plain(&format!("  {bar} {:>10}  {}", HumanBytes(size).to_string(), text(&file["path"])))
    });
    titled("Missing files", lines)
}

/// Lists the files that the user must deal with: conflict copies, and files that cannot be synchronised.
fn needs_attention(now: &Value) -> Vec<String> {
    let copies = list(&now["copies"]).iter().map(|copy| format!("  {}: conflict copy", text(copy)));
    let skipped = list(&now["skipped"]).iter().map(|one| format!("  {}", path_and_reason(one)));
    titled("Needs attention", skipped.chain(copies).map(|line| yellow(plain(&line))))
}

/// Puts the title `text` above `lines`. Returns an empty list if there are no lines.
fn titled(text: &str, lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines = lines.peekable();
    if lines.peek().is_none() { Vec::new() } else { [title(text)].into_iter().chain(lines).collect() }
}

/// Drops lines from the longest list until all lists together fit in `rows` lines. A list that would keep only its title is emptied.
fn shorten(lists: &mut [Vec<String>], rows: usize) {
    while lists.iter().map(Vec::len).sum::<usize>() > rows
        && let Some(longest) = lists.iter_mut().max_by_key(|list| list.len())
    {
        longest.truncate(if longest.len() > 2 { longest.len() - 1 } else { 0 });
    }
}

/// Returns the text as one line, without terminal control characters.
fn plain(text: &str) -> String {
    harmless(text).replace(['\n', '\t'], " ")
}

/// Makes text bold. NO_COLOR does not apply, because bold text has no colour.
fn title(text: &str) -> String {
    style(plain(text)).bold().force_styling(true).to_string()
}

fn dim(text: &str) -> String {
    style(text).dim().force_styling(true).to_string()
}

fn yellow(text: String) -> String {
    style(text).yellow().to_string()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_shortened_to_fit_terminal_height() {
        let list = |length| vec![String::new(); length];
        for (rows, lengths) in [(14, [3, 8, 3]), (9, [3, 3, 3]), (7, [3, 2, 2]), (4, [2, 2, 0]), (1, [0, 0, 0])] {
            let mut lists = [list(3), list(20), list(3)];
            shorten(&mut lists, rows);
            assert_eq!(lists.map(|list| list.len()), lengths, "{rows} rows");
        }
    }
}
