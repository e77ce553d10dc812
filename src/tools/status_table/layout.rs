//! Draws a status table: with fixed columns in a pipe, where scripts rely on them, and within 80 columns on a terminal.

use console::{Alignment, Term, measure_text_width as width_of, pad_str};

const WIDTH: usize = 80;
const INDENT: &str = "  ";

/// The heading, the width in a pipe, and the alignment.
pub(crate) type Column = (&'static str, usize, Alignment);

pub(crate) struct Table {
    /// The columns before HEALTH.
    pub(crate) columns: Vec<Column>,
    /// The cells of each node, and the text after them: its health, or an error in place of further cells.
    pub(crate) rows: Vec<(Vec<String>, String)>,
    pub(crate) notes: Vec<String>,
}

impl Table {
    pub(crate) fn for_stdout(self) -> String {
        self.lines(terminal_width()).join("\n")
    }

    /// Returns the headings, the rows and the notes, for a `terminal` of this width or for a pipe.
    pub(crate) fn lines(self, terminal: Option<usize>) -> Vec<String> {
        let Self { mut columns, mut rows, notes } = self;
        rows.insert(0, (columns.iter().map(|(heading, ..)| (*heading).into()).collect(), "HEALTH".into()));
        let Some(terminal) = terminal else {
            // A term from the clock exceeds its column, and would shift the later cells away from their headings.
            for (number, (.., width, _)) in columns.iter_mut().enumerate().filter(|(_, column)| column.0 == "TERM") {
                *width =
                    rows.iter().filter_map(|(cells, _)| cells.get(number)).map(String::len).fold(*width, usize::max);
            }
            let gap = |cells: &[_]| if cells.len() == columns.len() { " " } else { "" };
            let rows = rows.iter().map(|(cells, text)| padded(cells, &columns, " ") + gap(cells) + text);
            return rows.chain(notes).collect();
        };
        // The usual health messages stay in their row.
        let fitting = fit(&mut columns, rows.iter().map(|(cells, _)| &cells[..]), "no leader".len(), terminal);
        let rows = rows.iter().skip(fitting.is_none().into()).flat_map(|(cells, text)| {
            let Some((gap, limit)) = fitting else { return [record(cells, &columns), wrapped(INDENT, text)].concat() };
            let cells: Vec<_> = cells.iter().map(|cell| cell.trim().to_owned()).collect();
            let start = padded(&cells, &columns, gap);
            if width_of(&start) + width_of(text) <= limit {
                return vec![start + text];
            }
            [vec![start.trim_end().to_owned()], wrapped(INDENT, text)].concat()
        });
        rows.chain(notes.iter().flat_map(|note| wrapped("", note))).collect()
    }
}

fn terminal_width() -> Option<usize> {
    let stdout = Term::stdout();
    stdout.is_term().then(|| stdout.size().1.into())
}

/// Returns a table for stdout that has no health column, and no fixed widths in a pipe.
pub(crate) fn grid(headings: &[&'static str], mut rows: Vec<Vec<String>>) -> Vec<String> {
    let mut columns: Vec<_> = headings.iter().map(|heading| (*heading, 0, Alignment::Left)).collect();
    rows.insert(0, headings.iter().map(ToString::to_string).collect());
    let terminal = terminal_width();
    let Some((gap, _)) = fit(&mut columns, rows.iter().map(Vec::as_slice), 0, terminal.unwrap_or(usize::MAX)) else {
        return rows[1..].iter().flat_map(|cells| record(cells, &columns)).collect();
    };
    let gap = if terminal.is_some() { gap } else { "  " };
    rows.iter().map(|cells| padded(cells, &columns, gap).trim_end().to_owned()).collect()
}

/// Sets the widths so that `spare` columns remain. Returns the gap between two cells, and the width of the table, if it fits.
fn fit<'a>(
    columns: &mut [Column],
    rows: impl Iterator<Item = &'a [String]>,
    spare: usize,
    terminal: usize,
) -> Option<(&'static str, usize)> {
    for (_, width, _) in columns.iter_mut() {
        *width = 0;
    }
    for cells in rows {
        for ((_, width, _), cell) in columns.iter_mut().zip(cells) {
            *width = width_of(cell.trim()).max(*width);
        }
    }
    let total = |gap: &str| columns.iter().map(|(_, width, _)| width + gap.len()).sum::<usize>() + spare;
    let gap = if total("  ") <= WIDTH { "  " } else { " " };
    // Long names and addresses may use a wider terminal.
    (total(gap) <= terminal.max(WIDTH)).then(|| (gap, total(gap).max(WIDTH)))
}

fn padded(cells: &[String], columns: &[Column], gap: &str) -> String {
    cells.iter().zip(columns).map(|(cell, (_, width, side))| pad_str(cell, *width, *side, None) + gap).collect()
}

/// Takes the place of a row that is too wide. Shortened names and addresses could look alike.
fn record(cells: &[String], columns: &[Column]) -> Vec<String> {
    let field = |(cell, (heading, ..)): (&String, &Column)| format!("{}={}", heading.to_lowercase(), cell.trim());
    wrapped("", &cells.iter().zip(columns).map(field).collect::<Vec<_>>().join(" "))
}

fn wrapped(first_indent: &str, text: &str) -> Vec<String> {
    let mut lines = Vec::<String>::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if width_of(line) + width_of(word) < WIDTH => line.extend([" ", word]),
            Some(_) => lines.push(format!("{INDENT}{word}")),
            None => lines.push(format!("{first_indent}{word}")),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, text: &str) -> Table {
        let rows = vec![(vec![name.into(), "12345".into()], text.into()), (vec!["n2".into()], text.into())];
        let columns = vec![("NODE", 8, Alignment::Left), ("TERM", 6, Alignment::Right)];
        Table { columns, rows, notes: vec![text.into()] }
    }

    #[test]
    fn columns_are_fixed_only_in_a_pipe() {
        let lines = |terminal| table("n1", "ok").lines(terminal);
        assert_eq!(lines(None), ["NODE       TERM  HEALTH", "n1        12345  ok", "n2       ok", "ok"]);
        assert_eq!(lines(Some(200)), ["NODE   TERM  HEALTH", "n1    12345  ok", "n2    ok", "ok"]);
    }

    #[test]
    fn large_term_widens_its_column_in_a_pipe() {
        let mut table = table("n1", "ok");
        table.rows[0].0[1] = "31991026".into();
        assert_eq!(table.lines(None)[..2], ["NODE         TERM  HEALTH", "n1       31991026  ok"]);
    }

    #[test]
    fn terminal_shows_all_numbers_and_words_within_80_columns() {
        for length in 0..74 {
            let name = format!("<{}>", "é".repeat(length));
            let text = ["word"; 40][..=length % 40].join(" ");
            let lines = table(&name, &text).lines(Some(80));
            assert!(lines.iter().all(|line| width_of(line) <= 80), "{lines:#?}");
            assert!([&name, "12345"].iter().all(|part| lines.concat().contains(part)), "{lines:#?}");
            assert_eq!(lines.concat().matches("word").count(), 3 * (length % 40 + 1));
            assert!(table(&name, &text).lines(Some(200))[1].starts_with(&name));
        }
    }
}
