//! The layout of a picture: its size and the coordinates of its elements.

use std::fmt::Write as _;

use super::timeline::{Arrow, Axis, Kind, Timeline};

pub(super) const LEFT: f64 = 64.0;
const RIGHT: f64 = 30.0;
/// Maximum width of a picture, so that it fits the text column of a web page.
const MAX_WIDTH: f64 = 900.0;
/// The minimum width of the picture of a script, without its margins.
const MIN_INNER_WIDTH: f64 = 480.0;
/// Preferred width of one step of a script. Steps are drawn narrower if the picture would otherwise be too wide.
const STEP: f64 = 26.0;
/// Height of the coloured bar that shows the role of a node.
pub(super) const BAND: f64 = 26.0;
/// Additional height of a node's lane if the node's log entries are drawn.
const LOG: f64 = 62.0;
/// Vertical space between two lanes.
const GAP: f64 = 84.0;
/// Script lines with more characters are truncated. A tooltip shows the full line.
const MAX_LABEL_CHARS: usize = 48;

pub(super) struct Picture<'a> {
    pub(super) window: &'a Timeline,
    pub(super) text: String,
    pub(super) title: Vec<String>,
    /// Width of the drawing area, without the margins.
    pub(super) inner: f64,
    pub(super) width: f64,
    pub(super) top: f64,
    /// Position of the next legend entry.
    pub(super) pen: (f64, f64),
    /// Whether to label arrows with the indices of their log entries. These labels are left out if there would be too many.
    pub(super) label_entries: bool,
    /// Whether to label votes with "yes" or "no". These labels are left out if there would be too many.
    pub(super) label_answers: bool,
    /// The arrow labels that are already placed, as (x, y, half width).
    pub(super) labels: Vec<(f64, f64, f64)>,
}

impl<'a> Picture<'a> {
    pub(super) fn new(window: &'a Timeline, title: Option<&str>) -> Self {
        let most = MAX_WIDTH - LEFT - RIGHT;
        let inner = match window.axis {
            Axis::Time => most,
            Axis::Steps => {
                // Each script line is drawn as a label that extends to the right. Narrow the diagram until every label fits the picture.
                let room = |(at, _, text): &(f64, usize, String)| {
                    let part = (at - window.from) / (window.to - window.from);
                    (MAX_WIDTH - LEFT - width_beside_step(text)) / part.max(f64::MIN_POSITIVE)
                };
                let wanted = (STEP * (window.to - window.from)).clamp(MIN_INNER_WIDTH, most);
                window.lines.iter().map(room).fold(wanted, f64::min)
            }
        };
        let title = wrap(title.unwrap_or_default(), (inner / 13.0) as usize);
        let few = |which: fn(&Arrow) -> bool| window.arrows.iter().filter(|arrow| which(arrow)).count() <= 40;
        let mut picture = Self {
            window,
            text: String::new(),
            top: 40.0 + 32.0 * title.len() as f64,
            title,
            inner,
            width: LEFT + inner + RIGHT,
            pen: (LEFT, 0.0),
            label_entries: few(|arrow| arrow.entries.is_some()),
            label_answers: few(|arrow| arrow.reply && is_ballot(arrow.kind)),
            labels: Vec::new(),
        };
        let mut deepest = 0.0;
        let mut widest = picture.width;
        for (at, _, text) in &window.lines {
            // Labels are rotated by 50 degrees, so each 13 px character extends about 5.5 px downwards.
            deepest = f64::max(deepest, 5.5 * label(text).chars().count() as f64);
            widest = f64::max(widest, picture.x(*at) + width_beside_step(text));
        }
        picture.width = widest;
        picture.pen.1 = picture.bottom() + if window.axis == Axis::Steps { 48.0 + deepest } else { 70.0 };
        picture
    }

    pub(super) fn x(&self, at: f64) -> f64 {
        let Timeline { from, to, .. } = self.window;
        LEFT + (at - from) / (to - from) * self.inner
    }

    pub(super) const fn right(&self) -> f64 {
        LEFT + self.inner
    }

    /// Returns the y coordinate of the top of a node's lane.
    pub(super) fn y(&self, node: usize) -> f64 {
        self.top + (node as f64 - 1.0) * (self.lane() + GAP)
    }

    pub(super) const fn lane(&self) -> f64 {
        if self.window.logs.is_empty() { BAND } else { BAND + LOG }
    }

    /// Returns the y coordinates of the start and the end of an arrow between two lanes.
    pub(super) fn between(&self, from: usize, to: usize) -> (f64, f64) {
        if to > from { (self.y(from) + self.lane(), self.y(to)) } else { (self.y(from), self.y(to) + self.lane()) }
    }

    pub(super) fn bottom(&self) -> f64 {
        self.y(self.window.nodes) + self.lane()
    }

    pub(super) fn put(&mut self, element: std::fmt::Arguments<'_>) {
        writeln!(self.text, "{element}").expect("writing to a string cannot fail");
    }
}

pub(super) const fn is_ballot(kind: Kind) -> bool {
    matches!(kind, Kind::Vote | Kind::PreVote)
}

/// Returns how many pixels the label of a script line extends to the right of its column. The label is rotated by 50 degrees, so each
/// character of the 13 px font adds about 4.6 px.
fn width_beside_step(text: &str) -> f64 {
    4.6 * label(text).chars().count() as f64 + 14.0
}

/// Returns a script line without its comment, truncated to `MAX_LABEL_CHARS`.
pub(super) fn label(text: &str) -> String {
    truncate(text.split(" #").next().unwrap_or_default().trim(), MAX_LABEL_CHARS)
}

pub(super) fn truncate(text: &str, max_chars: usize) -> String {
    let short: String = text.chars().take(max_chars).collect();
    if short.len() < text.len() { format!("{short}…") } else { short }
}

/// Wraps a title into rows of at most `max_chars` characters, and escapes each row for SVG.
fn wrap(text: &str, max_chars: usize) -> Vec<String> {
    let mut rows: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match rows.last_mut() {
            Some(row) if row.chars().count() + word.chars().count() < max_chars => *row += &format!(" {word}"),
            _ => rows.push(word.to_owned()),
        }
    }
    rows.iter().map(|row| escape(row)).collect()
}

pub(super) fn escape(text: &str) -> String {
    let printable = text.replace(char::is_control, "");
    printable.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
