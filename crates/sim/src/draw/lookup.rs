//! Draws a DHT lookup. The picture shows each queried node by its distance from the target, the time of the query, and the response.

use std::fmt::Write as _;

use super::colour::{self, Theme};
use super::line::Line;
use super::picture::escape;

const WIDTH: f64 = 900.0;
const LEFT: f64 = 84.0;
const RIGHT: f64 = 28.0;
/// Height of a row. The distance to the lookup's target halves from one row to the next.
const ROW: f64 = 26.0;
const HEAD: f64 = 84.0;
/// Colours of queries by their depth in the lookup. All deeper queries use the last colour.
const DEPTH_COLOURS: [&str; 4] = ["append", "read", "vote", "transfer"];

/// A query and its response. Times are in microseconds, and `sent_at` counts from the start of the lookup.
#[derive(Clone, Debug)]
pub struct Hop {
    depth: usize,
    id: String,
    addr: String,
    /// Bit length of the XOR distance to the target.
    distance: u64,
    sent_at: f64,
    rtt: Option<f64>,
    nodes: u64,
    has_value: bool,
}

impl Hop {
    /// Parses a `hop` line from `dht-get` or `netsim`. Returns `None` if the node's id is unknown, because the node never responded.
    pub(super) fn read(line: &Line) -> Result<Option<Self>, String> {
        let (Some(distance), Some(id)) = (line.number("distance_bits"), line.word("id")) else { return Ok(None) };
        if distance > 160 {
            return Err(format!("a distance has 160 bits at the most, not {distance}"));
        }
        Ok(Some(Self {
            depth: line.index("depth").ok_or("it names no depth")?.max(1),
            id: id.to_owned(),
            addr: line.word("addr").unwrap_or_default().to_owned(),
            distance,
            sent_at: line.float("asked_us").ok_or("it names no asked_us")?,
            rtt: line.float("rtt_us"),
            nodes: line.number("nodes").unwrap_or_default(),
            has_value: line.flag("has") == Some(true),
        }))
    }
}

/// Returns the lookup as an SVG document.
pub fn lookup(hops: &[Hop], title: Option<&str>, theme: Theme) -> String {
    let answered = |hop: &&Hop| hop.rtt.is_some();
    let end = hops.iter().map(|hop| hop.sent_at + hop.rtt.unwrap_or_default()).fold(1000.0, f64::max);
    let (near, far) = hops.iter().fold((160, 0), |(near, far), hop| (near.min(hop.distance), far.max(hop.distance)));
    let x = |at: f64| LEFT + 14.0 + at / end * (WIDTH - LEFT - RIGHT - 28.0);
    // Nodes with the same distance share a row. Spread them vertically in query order, so that they do not overlap.
    let y = |hop: &Hop| {
        let row: Vec<_> = hops.iter().filter(|other| other.distance == hop.distance).collect();
        let place = row.iter().position(|other| std::ptr::eq(*other, hop)).unwrap_or_default();
        HEAD + ROW * ((far - hop.distance) as f64 + (place as f64 + 0.5) / row.len() as f64)
    };
    let bottom = HEAD + ROW * (far - near + 1) as f64;
    let height = bottom + 104.0;
    let mut out = String::new();
    let mut put =
        |element: std::fmt::Arguments<'_>| writeln!(out, "{element}").expect("writing to a string cannot fail");
    put(format_args!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" width=\"{WIDTH}\" height=\"{height}\" \
         font-family=\"Helvetica, Arial, 'Liberation Sans', sans-serif\" font-size=\"14\" class=\"f-ink\">\
         <style>{}</style><rect width=\"{WIDTH}\" height=\"{height}\" class=\"f-paper\"/>",
        colour::style(theme)
    ));
    let queried = hops.len();
    let unanswered = hops.len() - hops.iter().filter(answered).count();
    let title = escape(title.unwrap_or("A lookup: each answer names nodes that are closer to the target"));
    put(format_args!("<text x=\"{LEFT}\" y=\"32\" font-size=\"20\" font-weight=\"bold\">{title}</text>"));
    put(format_args!(
        "<text x=\"{LEFT}\" y=\"56\" class=\"f-soft\">{queried} nodes were asked, {unanswered} did not answer; {:.0} ms</text>",
        end / 1000.0
    ));

    // The distance halves from row to row.
    for distance in near..=far {
        let top = HEAD + ROW * (far - distance) as f64;
        let class = if (far - distance) % 2 == 0 { "f-card" } else { "f-paper" };
        let width = WIDTH - LEFT - RIGHT;
        let middle = top + ROW / 2.0 + 5.0;
        put(format_args!(
            "<rect x=\"{LEFT}\" y=\"{top}\" width=\"{width}\" height=\"{ROW}\" class=\"{class}\"/>\
             <text x=\"{}\" y=\"{middle}\" text-anchor=\"end\" class=\"f-soft\">2<tspan dy=\"-5\" font-size=\"10\">{distance}</tspan></text>",
            LEFT - 10.0
        ));
    }
    let middle = (HEAD + bottom) / 2.0;
    put(format_args!(
        "<text transform=\"translate(22 {middle}) rotate(-90)\" text-anchor=\"middle\" class=\"f-soft\">distance to the target</text>"
    ));
    let step = step(end / 1000.0);
    for tick in (0..).map(|tick| f64::from(tick) * step).take_while(|tick| tick * 1000.0 <= end) {
        let at = x(tick * 1000.0);
        put(format_args!(
            "<path d=\"M{at:.1} {HEAD}V{bottom}\" class=\"s-grid\"/>\
             <text x=\"{at:.1}\" y=\"{}\" text-anchor=\"middle\" class=\"f-soft\">{tick} ms</text>",
            bottom + 20.0
        ));
    }

    for hop in hops {
        let from = x(hop.sent_at);
        let y = y(hop);
        let colour = DEPTH_COLOURS[(hop.depth - 1).min(DEPTH_COLOURS.len() - 1)];
        let tooltip = format!("{} at {}, 2^{} from the target, question {}", hop.id, hop.addr, hop.distance, hop.depth);
        let tooltip = escape(&tooltip);
        match hop.rtt {
            Some(took) => {
                let to = x(hop.sent_at + took);
                let ring = if hop.has_value {
                    "<circle r=\"9\" fill=\"none\" stroke-width=\"2\" class=\"s-good\"/>"
                } else {
                    ""
                };
                put(format_args!(
                    "<g><title>{tooltip}: answers after {:.0} ms with {} nodes</title>\
                     <path d=\"M{from:.1} {y:.1}H{to:.1}\" stroke-width=\"2\" class=\"s-{colour}\"/>\
                     <circle cx=\"{from:.1}\" cy=\"{y:.1}\" r=\"4\" stroke-width=\"2\" class=\"f-paper s-{colour}\"/>\
                     <g transform=\"translate({to:.1} {y:.1})\"><circle r=\"5\" class=\"f-{colour}\"/>{ring}</g></g>",
                    took / 1000.0,
                    hop.nodes
                ));
            }
            None => put(format_args!(
                "<g><title>{tooltip}: does not answer</title>\
                 <path d=\"M{:.1} {:.1}l9 9m0 -9l-9 9\" stroke-width=\"2.5\" class=\"s-bad\"/></g>",
                from - 4.5,
                y - 4.5
            )),
        }
    }
    legend(&mut put, hops, bottom + 52.0);
    out + "</svg>\n"
}

fn legend(put: &mut impl FnMut(std::fmt::Arguments<'_>), hops: &[Hop], y: f64) {
    let deepest = hops.iter().map(|hop| hop.depth).max().unwrap_or(1).min(DEPTH_COLOURS.len());
    let mut at = LEFT;
    let mut sign = |sign: String, label: &str| {
        put(format_args!(
            "<g transform=\"translate({at} {y})\">{sign}</g><text x=\"{}\" y=\"{}\">{label}</text>",
            at + 34.0,
            y + 5.0
        ));
        at += 34.0 + 7.2 * label.len() as f64 + 22.0;
    };
    for (depth, colour) in DEPTH_COLOURS.iter().enumerate().take(deepest) {
        let label = match depth {
            0 => "known before",
            1 => "named by those",
            2 => "named by these",
            _ => "and so on",
        };
        let query_symbol = format!(
            "<path d=\"M4 0H24\" stroke-width=\"2\" class=\"s-{colour}\"/><circle cx=\"4\" r=\"4\" stroke-width=\"2\" \
             class=\"f-paper s-{colour}\"/><circle cx=\"24\" r=\"5\" class=\"f-{colour}\"/>"
        );
        sign(query_symbol, label);
    }
    sign("<path d=\"M9 -4.5l9 9m0 -9l-9 9\" stroke-width=\"2.5\" class=\"s-bad\"/>".to_owned(), "does not answer");
    if hops.iter().any(|hop| hop.has_value) {
        sign(
            "<circle cx=\"14\" r=\"9\" fill=\"none\" stroke-width=\"2\" class=\"s-good\"/>".to_owned(),
            "has the value",
        );
    }
    put(format_args!(
        "<text x=\"{LEFT}\" y=\"{}\" class=\"f-soft\">A ring is a question, a disc its answer. Each row is half as far from the target \
         as the one above it.</text>",
        y + 32.0
    ));
}

/// Returns the spacing of the grid lines on a time axis from 0 to `end`, which gets at most ten intervals. Both are in milliseconds.
fn step(end: f64) -> f64 {
    let power = 10_f64.powf((end / 10.0).log10().floor());
    [1.0, 2.0, 5.0, 10.0].into_iter().map(|factor| factor * power).find(|step| end / step <= 10.0).unwrap_or(end)
}
