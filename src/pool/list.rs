//! Parses a list of jobs into rows of values. Handles a byte-order mark, blank lines, columns, CSV and a header.

use std::io::{self, BufReader, ErrorKind, Read};

use csv_core::{ReadFieldResult, Terminator};
use regex::bytes::Regex;

use super::lines::{Line, Lines, Separator};
use crate::defaults::MAX_JOB_BYTES;

#[derive(Clone, Copy, Debug, Default)]
pub struct Format {
    /// Skips lines of a file that are empty or contain only blanks.
    pub skips_blank: bool,
    /// The delimiter of the fields, if the list is CSV (RFC 4180).
    pub csv: Option<u8>,
    /// The first row contains the names of the columns.
    pub has_header: bool,
}

/// The input of one job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Values(Vec<Vec<u8>>),
    /// The start of a line that is too long to be a job.
    TooLong(Vec<u8>),
}

/// Splits `line` at `separator`, and removes the blanks around each column.
pub fn split_columns(separator: &Regex, line: &[u8]) -> Vec<Vec<u8>> {
    separator.split(line).map(|column| column.trim_ascii().to_vec()).collect()
}

/// Iterator over the rows of one list.
pub(super) struct Rows {
    lines: Box<dyn Iterator<Item = io::Result<Line>> + Send>,
    /// Number of the last line that was read, starting at 1.
    pub(super) line: usize,
    /// True if the input is a stream of text lines. Only then is a leading byte-order mark removed.
    is_text: bool,
    skips_blank: bool,
    columns: Option<Regex>,
    csv: Option<csv_core::Reader>,
    /// Number of columns in the header.
    width: Option<usize>,
}

impl Rows {
    pub(super) fn of_stream(
        from: impl Read + Send + 'static,
        separator: Separator,
        format: Format,
        columns: Option<Regex>,
    ) -> Self {
        let is_text = separator == Separator::Newline;
        // Use a large buffer, so that one system call reads many lines.
        let from = BufReader::with_capacity(64 << 10, NoUtf16 { from, is_checked: !is_text });
        Self {
            is_text,
            skips_blank: is_text && format.skips_blank,
            ..Self::of_lines(Lines::new(from, separator), format, columns)
        }
    }

    /// Reads rows from ready-made `lines`, such as command-line arguments. Keeps blank lines and any byte-order mark.
    pub(super) fn of_lines(
        lines: impl Iterator<Item = io::Result<Line>> + Send + 'static,
        format: Format,
        columns: Option<Regex>,
    ) -> Self {
        let reader =
            |delimiter| csv_core::ReaderBuilder::new().delimiter(delimiter).terminator(Terminator::Any(b'\n')).build();
        let csv = format.csv.map(reader);
        Self { lines: Box::new(lines), line: 0, is_text: false, skips_blank: false, columns, csv, width: None }
    }

    /// Reads the next row as the header. All later rows must have the same number of columns.
    pub(super) fn header(&mut self) -> io::Result<Vec<Vec<u8>>> {
        let names = match self.next().transpose()? {
            Some(Input::Values(names)) => names,
            Some(Input::TooLong(_)) => return Err(invalid("the header is too long".to_owned())),
            None => Vec::new(),
        };
        self.width = Some(names.len());
        Ok(names.iter().map(|name| name.trim_ascii().to_vec()).collect())
    }

    fn next_line(&mut self) -> io::Result<Option<Line>> {
        self.line += 1;
        Ok(match self.lines.next().transpose()? {
            Some(Line::Whole(line)) if self.line == 1 && self.is_text => {
                Some(Line::Whole(line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).to_vec()))
            }
            line => line,
        })
    }

    fn row(&mut self) -> io::Result<Option<Input>> {
        let line = loop {
            match self.next_line()? {
                Some(Line::Whole(line)) if self.skips_blank && line.trim_ascii().is_empty() => {}
                Some(Line::Whole(line)) => break line,
                Some(Line::TooLong(_)) if self.csv.is_some() => {
                    return Err(invalid(format!("line {} is too long", self.line)));
                }
                Some(Line::TooLong(start)) => return Ok(Some(Input::TooLong(start))),
                None => return Ok(None),
            }
        };
        let values = match &self.columns {
            _ if self.csv.is_some() => self.record(line)?,
            Some(columns) => split_columns(columns, &line),
            None => vec![line],
        };
        if let Some(width) = self.width.filter(|width| *width != values.len()) {
            let (line, found) = (self.line, values.len());
            return Err(invalid(format!("the number of columns is {found} in line {line}, but {width} in the header")));
        }
        Ok(Some(Input::Values(values)))
    }

    /// Reads the CSV record that begins with `line`. A quoted field can span several lines.
    fn record(&mut self, mut line: Vec<u8>) -> io::Result<Vec<Vec<u8>>> {
        let (first, mut bytes, mut fields) = (self.line, 0, vec![Vec::new()]);
        if matches!(line[..], [] | [b'\r']) {
            return Ok(fields);
        }
        loop {
            bytes += line.len() + 1;
            if self.csv.as_mut().is_none_or(|csv| read_fields(csv, line, &mut fields)) {
                return Ok(fields);
            }
            line = match self.next_line()? {
                Some(Line::Whole(line)) if bytes + line.len() <= MAX_JOB_BYTES => line,
                Some(_) | None => return Err(invalid(format!("the record in line {first} has no closing quote"))),
            };
        }
    }
}

impl Iterator for Rows {
    type Item = io::Result<Input>;

    fn next(&mut self) -> Option<Self::Item> {
        self.row().transpose()
    }
}

/// Adds a line to the fields of a record. Returns true if the record is complete.
fn read_fields(csv: &mut csv_core::Reader, mut line: Vec<u8>, fields: &mut Vec<Vec<u8>>) -> bool {
    let carriage_return = line.pop_if(|last| *last == b'\r');
    line.push(b'\n');
    let (mut rest, mut unquoted) = (&line[..], vec![0; line.len() + 1]);
    loop {
        let (result, read, written) = csv.read_field(rest, &mut unquoted);
        rest = &rest[read..];
        let field = fields.last_mut().expect("a record has a field");
        field.extend_from_slice(&unquoted[..written]);
        match result {
            ReadFieldResult::Field { record_end: true } => return true,
            ReadFieldResult::Field { record_end: false } => fields.push(Vec::new()),
            ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull | ReadFieldResult::End => {
                let newline = field.pop();
                field.extend(carriage_return.into_iter().chain(newline));
                return false;
            }
        }
    }
}

fn invalid(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// A reader that fails if the input looks like UTF-16, which PowerShell and Excel write.
struct NoUtf16<R> {
    from: R,
    is_checked: bool,
}

impl<R: Read> Read for NoUtf16<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(into)?;
        if !std::mem::replace(&mut self.is_checked, true)
            && let Some(encoding) = utf16(&into[..length])
        {
            return Err(invalid(format!("the text is UTF-16 (convert it with iconv -f {encoding} -t UTF-8)")));
        }
        Ok(length)
    }
}

/// Returns the name of the encoding if `text` looks like UTF-16. The signs are a byte-order mark, or a first line of 16-bit Latin letters.
fn utf16(text: &[u8]) -> Option<&'static str> {
    let is_line = |newline: [u8; 2], high: usize| {
        let mut units = text.as_chunks::<2>().0.iter().take_while(|unit| unit[high] == 0);
        units.position(|unit| *unit == newline).is_some_and(|length| length > 0)
    };
    match text {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] if text.contains(&0) => Some("UTF-16"),
        _ if is_line([b'\n', 0], 1) => Some("UTF-16LE"),
        _ if is_line([0, b'\n'], 0) => Some("UTF-16BE"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn csv(text: &str) -> io::Result<Vec<Input>> {
        let format = Format { skips_blank: true, csv: Some(b','), has_header: false };
        Rows::of_stream(io::Cursor::new(text.to_owned()), Separator::Newline, format, None).collect()
    }

    #[test]
    fn csv_without_closing_quote_is_rejected() {
        assert_eq!(csv("a\n\"b\nc\n").unwrap_err().to_string(), "the record in line 2 has no closing quote");
    }

    proptest! {
        #[test]
        fn csv_rows_round_trip(
            rows in prop::collection::vec(prop::collection::vec("[a ,\"\r\n]{0,5}", 2..4), 0..4),
            end in "\r?\n\n?",
        ) {
            let field = |field: &String| {
                if field.contains([',', '"', '\r', '\n']) { format!("\"{}\"", field.replace('"', "\"\"")) } else { field.clone() }
            };
            let text: String = rows.iter().map(|row| row.iter().map(field).collect::<Vec<_>>().join(",") + &end).collect();
            let wanted: Vec<_> = rows.into_iter().map(|row| Input::Values(row.into_iter().map(Vec::from).collect())).collect();
            prop_assert_eq!(csv(&format!("\u{feff}{text}")).unwrap(), wanted);
        }
    }
}
