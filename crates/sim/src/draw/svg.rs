//! Draws a timeline as SVG. Elements are drawn from back to front.

use std::collections::BTreeMap;

use super::colour::{self, Theme};
use super::picture::{BAND, LEFT, Picture, escape, is_ballot, label, truncate};
use super::timeline::{Arrow, Axis, Band, Kind, LogAt, LogEntry, Lost, Mark, MarkKind, Role, Timeline};

/// The width of the box of a snapshot.
const SNAPSHOT: f64 = 40.0;

pub fn svg(window: &Timeline, title: Option<&str>, theme: Theme) -> String {
    let mut picture = Picture::new(window, title);
    match window.axis {
        Axis::Time => picture.time_axis(),
        Axis::Steps => picture.step_axis(),
    }
    picture.lanes();
    for arrow in &window.arrows {
        picture.arrow(arrow);
    }
    // Draw all text after the arrows. Otherwise, an arrow that crosses a node's lane could cover the text there.
    for band in &window.bands {
        picture.band_label(band);
    }
    for node in 1..=window.nodes {
        picture.logs(node);
    }
    for arrow in &window.arrows {
        picture.arrow_label(arrow);
    }
    picture.marks();
    picture.legend();
    let drawn = std::mem::take(&mut picture.text);
    picture.head(theme); // the header comes last, because it needs the final size
    format!("{}{drawn}</svg>\n", picture.text)
}

impl Picture<'_> {
    fn head(&mut self, theme: Theme) {
        let width = self.width.ceil();
        let height = (self.pen.1 + 22.0).ceil();
        self.put(format_args!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" \
             font-family=\"Helvetica, Arial, 'Liberation Sans', sans-serif\" font-size=\"16\" class=\"f-ink\">"
        ));
        self.put(format_args!("<style>{}\n.halo{{stroke-width:4;paint-order:stroke}}</style>", colour::style(theme)));
        self.put(format_args!("<rect width=\"{width}\" height=\"{height}\" class=\"f-paper\"/><defs>"));
        for (kind, colour, _) in colour::kinds(&self.window.words) {
            // An arrow ends in a triangle, or in a bar if the message is a rejection.
            for (name, sign) in [
                ("", format!("<path d=\"M0 1L10 5L0 9z\" class=\"f-{colour}\"/>")),
                ("no", format!("<path d=\"M8.5 0V10\" fill=\"none\" stroke-width=\"2.6\" class=\"s-{colour}\"/>")),
            ] {
                self.put(format_args!(
                    "<marker id=\"{}{name}\" viewBox=\"0 0 10 10\" refX=\"9\" refY=\"5\" markerWidth=\"10\" \
                     markerHeight=\"10\" markerUnits=\"userSpaceOnUse\" orient=\"auto\">{sign}</marker>",
                    kind.id()
                ));
            }
        }
        let inner = self.inner;
        let clip = self.bottom() + 10.0;
        self.put(format_args!(
            "<pattern id=\"paused\" width=\"8\" height=\"8\" patternUnits=\"userSpaceOnUse\" patternTransform=\"rotate(45)\">\
             <rect width=\"3\" height=\"8\" class=\"f-soft\" fill-opacity=\"0.55\"/></pattern>"
        ));
        self.put(format_args!(
            "<clipPath id=\"within\"><rect x=\"{LEFT}\" y=\"0\" width=\"{inner}\" height=\"{clip}\"/></clipPath></defs>"
        ));
        for (row, title) in std::mem::take(&mut self.title).into_iter().enumerate() {
            let y = 36.0 + 32.0 * row as f64;
            self.put(format_args!("<text x=\"{LEFT}\" y=\"{y}\" font-size=\"24\" font-weight=\"bold\">{title}</text>"));
        }
    }

    fn time_axis(&mut self) {
        let Timeline { from, to, .. } = *self.window;
        let step = nice_step((to - from) / 10.0);
        let top = self.top - 8.0;
        let bottom = self.bottom() + 10.0;
        let mut tick = (from / step).ceil() * step;
        while tick <= to {
            let x = self.x(tick);
            let label = time(tick, step);
            // Right-align a label that the edge of the picture would otherwise clip.
            let anchor = if self.width - x < 5.0 * label.len() as f64 { "end" } else { "middle" };
            let at = if anchor == "end" { self.width - 8.0 } else { x };
            self.put(format_args!(
                "<path d=\"M{x:.1} {top}V{bottom}\" class=\"s-grid\"/><text x=\"{at:.1}\" y=\"{:.0}\" text-anchor=\"{anchor}\" \
                 class=\"f-soft\">{label}</text>",
                bottom + 24.0
            ));
            tick += step;
        }
    }

    /// Labels the horizontal axis with the script's lines, each at the step where that line starts. Skips labels that would overlap.
    fn step_axis(&mut self) {
        let top = self.top - 8.0;
        let bottom = self.bottom() + 10.0;
        let mut free = f64::MIN;
        for (at, number, text) in &self.window.lines {
            let x = self.x(*at);
            self.put(format_args!("<path d=\"M{x:.1} {top}V{bottom}\" class=\"s-grid\"/>"));
            if x < free {
                continue;
            }
            free = x + 13.0;
            let short = escape(&label(text));
            let text = escape(text);
            self.put(format_args!(
                "<text transform=\"translate({:.1} {:.1}) rotate(50)\" font-size=\"13\" class=\"f-soft\">{short}\
                 <title>line {number}: {text}</title></text>",
                x - 3.0,
                bottom + 14.0,
            ));
        }
    }

    fn lanes(&mut self) {
        for node in 1..=self.window.nodes {
            let y = self.y(node);
            let x = LEFT - 14.0;
            let text_y = y + 20.0;
            let name = self.window.names.get(node - 1).map_or_else(|| format!("n{node}"), |name| label(name));
            // Shrink the font so that the name fits to the left of the lane.
            let size = (72 / name.chars().count().max(1)).clamp(9, 20);
            let name = escape(&name);
            self.put(format_args!(
                "<text x=\"{x}\" y=\"{text_y}\" text-anchor=\"end\" font-size=\"{size}\" font-weight=\"bold\">{name}</text>"
            ));
            if !self.window.logs.is_empty() {
                let inner = self.inner;
                let height = self.lane();
                self.put(format_args!(
                    "<rect x=\"{LEFT}\" y=\"{y}\" width=\"{inner}\" height=\"{height}\" class=\"f-card\"/>\
                     <text x=\"{x}\" y=\"{}\" text-anchor=\"end\" font-size=\"13\" class=\"f-soft\">log</text>",
                    y + BAND + 44.0
                ));
            }
        }
        for band in &self.window.bands {
            self.band(band);
        }
        for band in &self.window.pauses {
            let x = self.x(band.from);
            let y = self.y(band.node);
            let width = self.x(band.to) - self.x(band.from);
            self.put(format_args!(
                "<rect x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{BAND}\" fill=\"url(#paused)\">\
                 <title>n{} pauses</title></rect>",
                band.node
            ));
        }
        for partition in &self.window.isolations {
            let x = self.x(partition.from);
            let y = self.y(partition.first) - 5.0;
            let width = self.x(partition.to) - self.x(partition.from);
            let names: Vec<_> = (partition.first..=partition.last).map(|node| format!("n{node}")).collect();
            self.put(format_args!(
                "<rect x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{}\" rx=\"5\" fill=\"none\" class=\"s-bad\" \
                 stroke-width=\"2\" stroke-dasharray=\"7 4\"><title>cut off: {}</title></rect>",
                self.y(partition.last) + self.lane() + 5.0 - y,
                names.join(", ")
            ));
        }
    }

    fn band(&mut self, band: &Band) {
        let Band { node, role, .. } = *band;
        let x = self.x(band.from);
        let y = self.y(node);
        let width = self.x(band.to) - x;
        let (colour, _) = colour::of_role(role, &self.window.words);
        let title = escape(&self.describe(band));
        let outline = if role == Role::Down { " stroke-dasharray=\"4 4\"" } else { "" };
        let edge = if role == Role::Down { "s-edge" } else { "s-paper" };
        self.put(format_args!(
            "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{BAND}\" class=\"f-{colour} {edge}\"{outline}>\
             <title>n{node}: {title}</title></rect>"
        ));
    }

    /// Returns the text for a role bar: the node's role, followed by its term or other state.
    pub(super) fn describe(&self, band: &Band) -> String {
        let (_, name) = colour::of_role(band.role, &self.window.words);
        [name, &band.text].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(", ")
    }

    /// Labels a role bar with the most detailed text that fits its width.
    fn band_label(&mut self, band: &Band) {
        let Band { node, role, term, ref text, .. } = *band;
        let x = self.x(band.from);
        let y = self.y(node);
        let width = self.x(band.to) - x;
        let (colour, name) = colour::of_role(role, &self.window.words);
        let whole = self.describe(band);
        let labels = match (role, term) {
            (Role::Down, _) => vec!["down".to_owned()],
            (Role::Leader, Some(term)) => {
                vec![format!("leader, term {term}"), format!("leader, t{term}"), format!("t{term}")]
            }
            (Role::Candidate, Some(term)) => {
                vec![format!("candidate, term {term}"), format!("term {term}"), format!("t{term}")]
            }
            (Role::PreCandidate, _) => vec!["asks for pre-votes".to_owned(), "pre-vote".to_owned()],
            (Role::Follower, Some(0)) => Vec::new(),
            (Role::Follower, Some(term)) => vec![format!("term {term}"), format!("t{term}")],
            (_, _) => vec![whole, name.to_owned(), text.clone()],
        };
        // Leave space for the crash or restart symbol at the start of the role bar.
        let indent = if role == Role::Down || self.starts_at(node, band.from) { 18.0 } else { 7.0 };
        let fits = |label: &&String| !label.is_empty() && width > indent + 8.0 * label.len() as f64;
        if let Some(label) = labels.iter().find(fits) {
            let weight = if role == Role::Leader { "bold" } else { "normal" };
            self.put(format_args!(
                "<text x=\"{:.1}\" y=\"{:.1}\" font-size=\"15\" font-weight=\"{weight}\" class=\"s-{colour} halo\">{}</text>",
                x + indent,
                y + 18.0,
                escape(label)
            ));
        }
    }

    fn starts_at(&self, node: usize, at: f64) -> bool {
        self.window.marks.iter().any(|mark| mark.at == at && mark.what == MarkKind::Start { node })
    }

    /// Draws the log of `node` each time the log changes or entries are committed. If two drawings would overlap, keeps the later one.
    fn logs(&mut self, node: usize) {
        let mut changes: Vec<_> = self.window.logs.iter().filter(|log| log.node == node).cloned().collect();
        for (at, ..) in self.window.commits.iter().filter(|(at, of, _)| *of == node && *at >= self.window.from) {
            if let Some(log) = changes.iter().rfind(|log| log.at <= *at).filter(|log| log.at < *at).cloned() {
                changes.push(LogAt { at: *at, ..log });
                changes.sort_by(|a, b| a.at.total_cmp(&b.at));
            }
        }
        let mut free = self.right();
        let mut strips = Vec::new();
        for log in changes.into_iter().rev() {
            let width = log_width(&log);
            let latest = strips.is_empty();
            let x = if latest { self.x(log.at).min(free - width).max(LEFT) } else { self.x(log.at) };
            if latest || x + width + 6.0 <= free {
                let committed = self.window.committed(node, log.at);
                free = x;
                strips.push((x, log, committed));
            }
        }
        for (x, log, committed) in strips {
            self.log(x, &log, committed);
        }
    }

    fn log(&mut self, mut x: f64, log: &LogAt, commit: u64) {
        let node = log.node;
        let y = self.y(node) + BAND + 22.0;
        if let Some(last) = log.first.checked_sub(1).filter(|last| *last > 0) {
            let width = SNAPSHOT - 3.0;
            let middle = x + SNAPSHOT / 2.0 - 1.5;
            self.put(format_args!(
                "<g><rect x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"36\" rx=\"3\" stroke-width=\"1.4\" \
                 class=\"f-paper s-snapshot\"/><text x=\"{middle:.1}\" y=\"{}\" text-anchor=\"middle\" font-size=\"14\" \
                 class=\"f-snapshot\">≤{last}</text><title>n{node}: a snapshot in place of the entries up to {last}</title></g>",
                y + 23.0
            ));
            x += SNAPSHOT;
        }
        for entry in &log.entries {
            let LogEntry { index, term, text } = entry;
            let width = box_width(entry);
            let dashed = if *index > commit { " stroke-dasharray=\"3 3\"" } else { "" };
            let colour = colour::of_term(*term);
            let tooltip = escape(text);
            let short = escape(&box_text(text));
            self.put(format_args!(
                "<g><rect x=\"{x:.1}\" y=\"{y}\" width=\"{:.1}\" height=\"36\" rx=\"3\" stroke-width=\"1.4\" class=\"f-{colour} s-soft\"\
                 {dashed}/><text x=\"{:.1}\" y=\"{}\" text-anchor=\"middle\" font-size=\"14\">{short}</text>\
                 <text x=\"{:.1}\" y=\"{}\" text-anchor=\"middle\" font-size=\"12\" class=\"f-soft\">t{term}</text>\
                 <title>n{node}: entry {index} of term {term} {tooltip}</title></g>",
                width - 3.0,
                x + width / 2.0 - 1.5,
                y + 16.0,
                x + width / 2.0 - 1.5,
                y + 31.0,
            ));
            x += width;
        }
    }

    /// Returns the start and end coordinates of an arrow.
    fn ends(&self, arrow: &Arrow) -> [f64; 4] {
        let Arrow { from, to, sent, ended, lost, .. } = *arrow;
        let (y1, y2) = self.between(from, to);
        let x1 = self.x(sent);
        let end = ended.map_or(self.right(), |ended| self.x(ended));
        // The arrow of a lost or in-flight message stops short of the receiver. Give it a minimum length, because a message can be lost at
        // the moment it is sent.
        let (x2, y2) = match lost {
            None if ended.is_none() => (x1 + (end - x1).min(30.0), y1 + (y2 - y1) * 0.25),
            None | Some(Lost::AtReceiver) => (end, y2),
            Some(Lost::InTransit) => (x1 + (end - x1).max(14.0) * 0.45, y1 + (y2 - y1) * 0.45),
        };
        [x1, y1, x2, y2]
    }

    fn arrow(&mut self, arrow: &Arrow) {
        let Arrow { ended, lost, kind, reply, answer, .. } = *arrow;
        let [x1, y1, x2, y2] = self.ends(arrow);
        let colour = colour::of_kind(kind);
        let ballot = is_ballot(kind);
        let faint = match (kind, reply && !ballot && answer != Some(false)) {
            (Kind::Heartbeat, _) => 0.75,
            (_, true) => 0.65,
            (_, false) => 1.0,
        };
        let width = if reply || kind == Kind::Heartbeat { 1.3 } else { 2.0 };
        let dash = match (kind, lost.is_none() && ended.is_none()) {
            (_, true) => " stroke-dasharray=\"2 4\"",
            (Kind::PreVote, false) => " stroke-dasharray=\"6 3\"",
            (_, false) => "",
        };
        let no = if answer == Some(false) { "no" } else { "" };
        let head = if lost.is_none() && ended.is_some() {
            format!(" marker-end=\"url(#{}{no})\"", kind.id())
        } else {
            String::new()
        };
        let tooltip = escape(&arrow.text);
        self.put(format_args!(
            "<path clip-path=\"url(#within)\" d=\"M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}\" fill=\"none\" class=\"s-{colour}\" \
             stroke-width=\"{width}\" opacity=\"{faint}\"{dash}{head}><title>{tooltip}</title></path>"
        ));
        if lost.is_some() && (LEFT..=self.right()).contains(&x2) {
            self.cross(x2, y2, 4.5, 2.0);
        }
    }

    /// Labels an arrow with the indices of the log entries that it carries, or with "yes" or "no". Called after all arrows are drawn.
    fn arrow_label(&mut self, arrow: &Arrow) {
        let (Some(_), None) = (arrow.ended, arrow.lost) else { return };
        let label = match (arrow.entries, arrow.answer) {
            (Some((first, last)), _) if self.label_entries && first == last => first.to_string(),
            (Some((first, last)), _) if self.label_entries => format!("{first}–{last}"),
            (None, Some(true)) if self.label_answers && is_ballot(arrow.kind) => "yes".to_owned(),
            (None, Some(false)) if self.label_answers => "no".to_owned(),
            _ => return,
        };
        let [x1, y1, x2, y2] = self.ends(arrow);
        let half = 4.5 * label.chars().count() as f64;
        // Use the free position nearest to the middle of the arrow, and prefer positions between lanes.
        let parts = [0.45, 0.55, 0.35, 0.65, 0.25, 0.75, 0.2, 0.8];
        let places = parts.map(|part| (x1 + (x2 - x1) * part, y1 + (y2 - y1) * part + 4.0));
        let is_free = |(x, y): &(f64, f64)| {
            let far = |(x2, y2, half2): &(f64, f64, f64)| (x2 - x).abs() > half + half2 || (y2 - y).abs() > 13.0;
            x - half > LEFT && x + half < self.right() && self.labels.iter().all(far)
        };
        let is_between = |(_, y): &(f64, f64)| {
            (1..=self.window.nodes).all(|node| y + 4.0 < self.y(node) || y - 14.0 > self.y(node) + self.lane())
        };
        let free = places.into_iter().filter(is_free);
        let free = free.clone().find(is_between).or_else(|| free.clone().next());
        if let Some((x, y)) = free {
            self.labels.push((x, y, half));
            let colour = colour::of_kind(arrow.kind);
            self.put(format_args!(
                "<text x=\"{x:.1}\" y=\"{y:.1}\" font-size=\"13\" text-anchor=\"middle\" class=\"f-{colour} s-paper halo\">\
                 {label}</text>"
            ));
        }
    }

    fn cross(&mut self, x: f64, y: f64, size: f64, width: f64) {
        let twice = 2.0 * size;
        self.put(format_args!(
            "<path d=\"M{:.1} {:.1}l{twice} {twice}m0 -{twice}l-{twice} {twice}\" class=\"s-bad\" stroke-width=\"{width}\"/>",
            x - size,
            y - size
        ));
    }

    fn marks(&mut self) {
        // If vote counts would overlap, draw only the later one.
        let mut latest: BTreeMap<usize, f64> = BTreeMap::new();
        for mark in self.window.marks.iter().rev() {
            if let MarkKind::Votes { node, votes, of, pre } = mark.what {
                let x = self.x(mark.at);
                if latest.get(&node).is_none_or(|later| x + 30.0 < *later) {
                    latest.insert(node, x);
                    self.votes(x, node, votes, of, pre);
                }
            }
        }
        for mark in &self.window.marks {
            let x = self.x(mark.at);
            match mark.what {
                MarkKind::Votes { .. } => {}
                MarkKind::Other { node, ref text } => {
                    let y = self.y(node) + BAND;
                    let text = escape(text);
                    self.put(format_args!(
                        "<path d=\"M{x:.1} {:.1}l5 5l-5 5l-5 -5z\" class=\"f-soft\"><title>n{node}: {text}</title></path>",
                        y - 5.0
                    ));
                }
                MarkKind::Crash { node } => self.cross(x, self.y(node) + BAND / 2.0, 11.0, 4.0),
                MarkKind::Wipe { node } => {
                    let y = self.y(node) - 4.0;
                    self.put(format_args!(
                        "<text x=\"{x:.1}\" y=\"{y:.1}\" font-size=\"14\" font-weight=\"bold\" text-anchor=\"middle\" \
                         class=\"f-bad s-paper halo\">wiped<title>n{node} loses its disk</title></text>"
                    ));
                }
                MarkKind::Start { node } => {
                    let y = self.y(node) + BAND / 2.0 - 8.0;
                    self.put(format_args!(
                        "<path d=\"M{x:.1} {y:.1}l14 8l-14 8z\" class=\"f-good\"><title>n{node} starts again</title></path>"
                    ));
                }
                MarkKind::Commit { node, index } => {
                    let is_next = |other: &&Mark| {
                        other.at > mark.at && matches!(other.what, MarkKind::Commit { node: of, .. } if of == node)
                    };
                    let next = self.window.marks.iter().find(is_next).map_or(f64::MAX, |next| self.x(next.at));
                    let label = index.to_string();
                    let has_room = next - x > 14.0 + 8.0 * label.len() as f64;
                    self.commit(x, node, index, if has_room { &label } else { "" });
                }
                MarkKind::Client { node, ref text, answered } => self.client(x, node, text, answered),
                MarkKind::Cut { from, to } => self.link_mark(x, from, to, "bad", "cut"),
                MarkKind::Join { from, to } => self.link_mark(x, from, to, "good", "joined"),
                MarkKind::Heal => {
                    let top = self.top - 8.0;
                    let bottom = self.bottom() + 10.0;
                    self.put(format_args!(
                        "<path d=\"M{x:.1} {top}V{bottom}\" class=\"s-good\" stroke-width=\"2\" stroke-dasharray=\"2 4\"/>\
                         <text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\" class=\"f-good s-paper halo\">all faults end</text>",
                        (x + 30.0).min(self.width - 8.0),
                        top - 4.0
                    ));
                }
            }
        }
    }

    fn votes(&mut self, x: f64, node: usize, votes: usize, of: usize, pre: bool) {
        let (colour, what) = if pre { ("prevote", "pre-votes") } else { ("vote", "votes") };
        let y = self.y(node) - 5.0;
        self.put(format_args!(
            "<text x=\"{x:.1}\" y=\"{y:.1}\" font-size=\"14\" font-weight=\"bold\" text-anchor=\"middle\" \
             class=\"f-{colour} s-paper halo\">{votes}/{of}<title>n{node}: {votes} {what} of {of}</title></text>"
        ));
    }

    /// Draws a short arrow above the lane: downwards for a client's request, upwards for the response.
    fn client(&mut self, x: f64, node: usize, text: &str, answered: bool) {
        let low = self.y(node) - 3.0;
        let high = self.y(node) - 25.0;
        let (from, to, head) = if answered { (low, high, 6) } else { (high, low, -6) };
        let label = if answered { "ok".to_owned() } else { escape(&box_text(text)) };
        let whole = if answered { "is written" } else { "is to be written" };
        let text = escape(text);
        self.put(format_args!(
            "<path d=\"M{x:.1} {from:.1}V{to:.1}m-4 {head}l4 {}l4 {head}\" fill=\"none\" class=\"s-ink\" stroke-width=\"1.8\">\
             <title>client of n{node}: {text} {whole}</title></path>\
             <text x=\"{:.1}\" y=\"{:.1}\" font-size=\"13\" font-weight=\"bold\" class=\"s-paper halo\">{label}</text>",
            -head,
            x + 6.0,
            self.y(node) - 10.0,
        ));
    }

    /// Draws a commit symbol at the bottom of a node's role bar. The commit index is written below it, or beside it if logs are drawn.
    fn commit(&mut self, x: f64, node: usize, index: u64, label: &str) {
        let y = self.y(node) + BAND + if self.window.logs.is_empty() { 0.0 } else { 11.0 };
        let (text_x, text_y, anchor) =
            if self.window.logs.is_empty() { (x, y + 17.0, "middle") } else { (x + 8.0, y + 5.0, "start") };
        let behind = if self.window.logs.is_empty() { " s-paper halo" } else { "" };
        self.put(format_args!(
            "<path d=\"M{x:.1} {:.1}l5 5l-5 5l-5 -5z\" class=\"f-commit\"><title>n{node}: committed up to {index}</title></path>\
             <text x=\"{text_x:.1}\" y=\"{text_y:.1}\" font-size=\"13\" text-anchor=\"{anchor}\" class=\"f-commit{behind}\">\
             {label}</text>",
            y - 5.0,
        ));
    }

    /// Draws a mark where one direction of a link is cut or restored.
    fn link_mark(&mut self, x: f64, from: usize, to: usize, colour: &str, what: &str) {
        let down = if to > from { 1.0 } else { -1.0 };
        let (y1, y2) = self.between(from, to);
        let x = x + down * 2.0; // shift the two directions apart, so that both are visible
        self.put(format_args!(
            "<path d=\"M{x:.1} {y1:.1}V{y2:.1}m-5 {:.0}l5 {:.0}l5 {:.0}\" fill=\"none\" class=\"s-{colour}\" stroke-width=\"1.6\" \
             stroke-dasharray=\"3 3\"><title>the link from n{from} to n{to} is {what}</title></path>",
            -7.0 * down,
            7.0 * down,
            -7.0 * down
        ));
    }
}

/// Returns the text for the box of a log entry: at most 8 characters, or a dash for a no-op.
fn box_text(text: &str) -> String {
    if text.is_empty() { "–".to_owned() } else { truncate(text, 8) }
}

fn log_width(log: &LogAt) -> f64 {
    let snapshot = if log.first > 1 { SNAPSHOT } else { 0.0 };
    snapshot + log.entries.iter().map(box_width).sum::<f64>()
}

fn box_width(entry: &LogEntry) -> f64 {
    (14.0 + 8.0 * box_text(&entry.text).chars().count() as f64).max(28.0)
}

/// Rounds `least` up to a step size that is 1, 2 or 5 times a power of ten.
fn nice_step(least: f64) -> f64 {
    let power = 10f64.powf(least.log10().floor());
    [1.0, 2.0, 5.0, 10.0].into_iter().map(|factor| factor * power).find(|step| *step >= least).unwrap_or(power * 10.0)
}

/// Formats the time `at` (in microseconds) in a unit that suits the tick interval `step`.
fn time(at: f64, step: f64) -> String {
    if step >= 1e6 {
        format!("{:.0} s", at / 1e6)
    } else if step >= 1e3 {
        format!("{:.0} ms", at / 1e3)
    } else {
        format!("{at:.0} µs")
    }
}
