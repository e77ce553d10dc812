//! Draws the legend, which explains and counts the symbols that occur in the picture.

use super::colour;
use super::picture::{LEFT, Picture, escape, is_ballot};
use super::timeline::{Kind, Mark, MarkKind, Role};

const ROW: f64 = 28.0;

impl Picture<'_> {
    pub(super) fn legend(&mut self) {
        let window = self.window;
        for (role, fill, name) in colour::roles(&window.words) {
            if window.bands.iter().any(|band| band.role == role) {
                let outline = if role == Role::Down { "s-edge\" stroke-dasharray=\"4 4" } else { "s-paper" };
                let sign = format!("<rect y=\"-8\" width=\"22\" height=\"16\" class=\"f-{fill} {outline}\"/>");
                self.entry(&sign, &escape(name), 0);
            }
        }
        for (kind, stroke, name) in colour::kinds(&window.words) {
            let arrows = || window.arrows.iter().filter(|arrow| arrow.kind == kind);
            if arrows().next().is_some() {
                // Count the arrows of this kind. Replies to appends are not counted, because they carry no entries.
                let count = arrows().filter(|arrow| kind != Kind::Append || !arrow.reply).count();
                let dash = if kind == Kind::PreVote { " stroke-dasharray=\"6 3\"" } else { "" };
                let number = if kind == Kind::Append && window.arrows.iter().any(|arrow| arrow.entries.is_some()) {
                    "<text x=\"10\" y=\"4\" text-anchor=\"middle\" font-size=\"13\" class=\"f-append s-paper halo\">2</text>"
                } else {
                    ""
                };
                let name = if number.is_empty() { name } else { "entries, with their index" };
                let line = format!(
                    "<path d=\"M-4 0h28\" class=\"s-{stroke}\" stroke-width=\"2\"{dash} marker-end=\"url(#{})\"/>{number}",
                    kind.id()
                );
                self.entry(&line, &escape(name), count);
            }
        }
        self.answers();
        if window.arrows.iter().any(|arrow| arrow.ended.is_none()) {
            let sign = "<path d=\"M-4 0h28\" class=\"s-soft\" stroke-width=\"2\" stroke-dasharray=\"2 4\"/>";
            self.entry(sign, "still on its way", 0);
        }
        let lost = window.arrows.iter().filter(|arrow| arrow.lost.is_some()).count();
        self.counted(&cross(4.5, 2.0), "lost", lost);
        self.numbers();
        let marked = |which: fn(&Mark) -> bool| window.marks.iter().filter(|mark| which(mark)).count();
        self.counted(&cross(7.0, 4.0), "crash", marked(|mark| matches!(mark.what, MarkKind::Crash { .. })));
        let starts = marked(|mark| matches!(mark.what, MarkKind::Start { .. }));
        self.counted("<path d=\"M5 -8l14 8l-14 8z\" class=\"f-good\"/>", "restart", starts);
        let dashed = "fill=\"none\" class=\"s-bad\"";
        if !window.isolations.is_empty() {
            let rect = "<rect y=\"-7\" width=\"24\" height=\"14\" rx=\"4\"";
            self.entry(&format!("{rect} {dashed} stroke-width=\"2\" stroke-dasharray=\"5 3\"/>"), "cut off", 0);
        }
        let cuts = marked(|mark| matches!(mark.what, MarkKind::Cut { .. }));
        let path = "<path d=\"M12 -8v16\" stroke-width=\"1.6\" stroke-dasharray=\"3 3\"";
        self.counted(&format!("{path} {dashed}/>"), "one way of a link is cut", cuts);
        if marked(|mark| matches!(mark.what, MarkKind::Join { .. })) > 0 {
            self.entry(&format!("{path} fill=\"none\" class=\"s-good\"/>"), "joined again", 0);
        }
        let sign = "<rect y=\"-7\" width=\"24\" height=\"14\" fill=\"url(#paused)\"/>";
        self.counted(sign, "paused", window.pauses.len());
        for note in &window.notes {
            self.pen.1 += ROW;
            let y = self.pen.1 + 5.0;
            self.put(format_args!(
                "<text x=\"{LEFT}\" y=\"{y}\" font-size=\"14\" class=\"f-soft\" font-style=\"italic\">{}</text>",
                escape(note)
            ));
        }
    }

    /// Adds the legend entries for replies, for granted votes and for rejections.
    fn answers(&mut self) {
        let window = self.window;
        if window.arrows.iter().any(|arrow| arrow.reply && !is_ballot(arrow.kind)) {
            self.entry("<path d=\"M-4 0h28\" class=\"s-soft\" opacity=\"0.65\"/>", "thin: a reply", 0);
        }
        let kind = |answer| {
            let arrived = window.arrows.iter().filter(|arrow| arrow.lost.is_none() && arrow.ended.is_some());
            let kinds: Vec<_> = arrived.filter(|arrow| arrow.answer == Some(answer)).map(|arrow| arrow.kind).collect();
            kinds.iter().copied().find(|kind| is_ballot(*kind)).or_else(|| kinds.first().copied())
        };
        for (answer, head, name) in [(true, "", "granted"), (false, "no", "refused")] {
            let Some(kind) = kind(answer).filter(|kind| !answer || is_ballot(*kind)) else { continue };
            let stroke = colour::of_kind(kind);
            let dash = if kind == Kind::PreVote { " stroke-dasharray=\"6 3\"" } else { "" };
            let line = format!("<path d=\"M-4 0h28\" class=\"s-{stroke}\" stroke-width=\"1.3\"{dash}");
            self.entry(&format!("{line} marker-end=\"url(#{}{head})\"/>", kind.id()), name, 0);
        }
    }

    fn numbers(&mut self) {
        let window = self.window;
        let bold = "y=\"5\" font-size=\"14\" font-weight=\"bold\"";
        for (which, colour, name) in
            [(true, "prevote", "pre-votes it has"), (false, "vote", "votes it has, with its own")]
        {
            let votes = window.marks.iter().find_map(|mark| match mark.what {
                MarkKind::Votes { votes, of, pre, .. } if pre == which => Some((votes, of)),
                _ => None,
            });
            if let Some((votes, of)) = votes {
                self.entry(&format!("<text {bold} class=\"f-{colour}\">{votes}/{of}</text>"), name, 0);
            }
        }
        for (which, path, name) in [
            (false, "M7 -9V8m-4 -6l4 6l4 -6", "a client writes"),
            (true, "M7 8V-9m-4 6l4 -6l4 6", "the client is answered"),
        ] {
            let is_meant = |mark: &Mark| matches!(mark.what, MarkKind::Client { answered, .. } if answered == which);
            if window.marks.iter().any(is_meant) {
                let arrow = format!("<path d=\"{path}\" fill=\"none\" class=\"s-ink\" stroke-width=\"1.8\"/>");
                self.entry(&arrow, name, 0);
            }
        }
        if window.marks.iter().any(|mark| matches!(mark.what, MarkKind::Commit { .. })) {
            let diamond = "<path d=\"M2 0l5 -5l5 5l-5 5z\" class=\"f-commit\"/>";
            let sign = format!("{diamond}<text x=\"15\" y=\"5\" font-size=\"13\" class=\"f-commit\">2</text>");
            self.entry(&sign, "committed up to this index", 0);
        }
        let entries = || window.logs.iter().flat_map(|log| &log.entries);
        if let Some(first) = entries().next() {
            let colour = colour::of_term(first.term);
            let square = "y=\"-9\" width=\"18\" height=\"18\" rx=\"3\" stroke-width=\"1.4\"";
            let named =
                format!("<text x=\"10\" y=\"5\" font-size=\"13\" text-anchor=\"middle\">t{}</text>", first.term);
            let sign = format!("<rect x=\"1\" {square} class=\"f-{colour} s-soft\"/>{named}");
            self.entry(&sign, "entry of that term, committed", 0);
            let sign = format!("<rect x=\"1\" {square} class=\"f-{colour} s-soft\" stroke-dasharray=\"3 3\"/>");
            self.entry(&sign, "not known to be committed", 0);
            if let Some(log) = window.logs.iter().find(|log| log.first > 1) {
                let last = log.first - 1;
                let sign = "<rect x=\"-2\" y=\"-10\" width=\"28\" height=\"20\" rx=\"3\" stroke-width=\"1.4\" class=\"f-paper s-snapshot\"/>";
                let number = "x=\"12\" y=\"5\" font-size=\"13\" text-anchor=\"middle\" class=\"f-snapshot\"";
                self.entry(&format!("{sign}<text {number}>≤{last}</text>"), "snapshot up to this index", 0);
            }
            if entries().any(|entry| entry.text.is_empty()) {
                self.entry("<text x=\"10\" y=\"5\" text-anchor=\"middle\">–</text>", "no-op of a new leader", 0);
            }
        }
    }

    /// Adds a legend entry for a symbol that occurs `count` times, unless `count` is 0.
    fn counted(&mut self, sign: &str, name: &str, count: usize) {
        if count > 0 {
            self.entry(sign, name, count);
        }
    }

    /// Adds a legend entry: the symbol `sign` (24 px wide), its name, and `count` unless it is 0. Starts a new row if the entry does not
    /// fit.
    fn entry(&mut self, sign: &str, name: &str, count: usize) {
        let many = if count > 0 { format!(" ×{count}") } else { String::new() };
        let width = 34.0 + 7.4 * (name.chars().count() + many.chars().count()) as f64;
        if self.pen.0 > LEFT && self.pen.0 + width > self.width - 20.0 {
            self.pen = (LEFT, self.pen.1 + ROW);
        }
        let (x, y) = self.pen;
        self.put(format_args!(
            "<g transform=\"translate({x:.1} {y:.1})\">{sign}<text x=\"32\" y=\"5\" font-size=\"15\">{name}<tspan \
             class=\"f-soft\">{many}</tspan></text></g>"
        ));
        self.pen.0 += width + 18.0;
    }
}

fn cross(size: f64, width: f64) -> String {
    let x = 12.0 - size;
    let twice = 2.0 * size;
    format!(
        "<path d=\"M{x} -{size}l{twice} {twice}m0 -{twice}l-{twice} {twice}\" fill=\"none\" class=\"s-bad\" stroke-width=\"{width}\"/>"
    )
}
