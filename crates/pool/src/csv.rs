//! Splits lines into the fields of CSV (RFC 4180), and recognises the forms that spreadsheets and people write.

use std::mem;

use csv_core::{ReadFieldResult, Terminator};

use super::cure::{Curable, Cure};

pub(super) struct Csv {
    reader: csv_core::Reader,
    delimiter: u8,
    /// Whether blanks around unquoted fields are removed. They are if a blank follows each delimiter in the first line that has one.
    trims: Option<bool>,
    /// True if the last line ended inside quotes.
    is_open: bool,
    /// Number of unquoted fields that have kept a blank at one of their ends.
    padded: u64,
    has_reported_padding: bool,
}

impl Csv {
    pub(super) fn new(delimiter: u8) -> Self {
        let reader = csv_core::ReaderBuilder::new().delimiter(delimiter).terminator(Terminator::Any(b'\n')).build();
        let trims = (delimiter == b' ').then_some(false);
        Self { reader, delimiter, trims, is_open: false, padded: 0, has_reported_padding: false }
    }

    /// Returns the bytes of the next line that are not in a quoted field.
    pub(super) fn outside_quotes(&self, line: &[u8]) -> Vec<u8> {
        unquoted(&[&b"\""[..usize::from(self.is_open)], line].concat()).collect()
    }

    /// Adds a line to the fields of a record. Returns true if the record is complete.
    pub(super) fn read_line(&mut self, mut line: Vec<u8>, fields: &mut Vec<Vec<u8>>) -> bool {
        let carriage_return = line.pop_if(|last| *last == b'\r');
        if self.trims.is_none() && !self.is_open {
            let text: Vec<_> = unquoted(&line).collect();
            let followers = text.windows(2).filter(|pair| pair[0] == self.delimiter).map(|pair| pair[1] == b' ');
            self.trims = followers.reduce(|all, is_blank| all && is_blank);
        }
        line.push(b'\n');
        let trims = self.trims();
        let mut rest = &line[..];
        let mut unquoted = vec![0; line.len() + 1];
        loop {
            if trims && !self.is_open && fields.len() > 1 {
                rest = &rest[rest.iter().take_while(|byte| **byte == b' ').count()..];
            }
            let is_quoted = mem::take(&mut self.is_open) || rest.starts_with(b"\"");
            let (result, read, written) = self.reader.read_field(rest, &mut unquoted);
            rest = &rest[read..];
            let field = fields.last_mut().expect("a record has a field");
            field.extend_from_slice(&unquoted[..written]);
            if !is_quoted && (field.starts_with(b" ") || field.ends_with(b" ")) {
                match trims {
                    true => *field = field.trim_ascii().to_vec(),
                    false => self.padded += 1,
                }
            }
            match result {
                ReadFieldResult::Field { record_end: true } => return true,
                ReadFieldResult::Field { record_end: false } => fields.push(Vec::new()),
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull | ReadFieldResult::End => {
                    let newline = field.pop();
                    field.extend(carriage_return.into_iter().chain(newline));
                    self.is_open = true;
                    return false;
                }
            }
        }
    }

    pub(super) fn trims(&self) -> bool {
        self.trims == Some(true)
    }

    /// Returns true once, after the first unquoted field with a blank at one of its ends.
    pub(super) fn has_new_padding(&mut self) -> bool {
        self.padded > 0 && !mem::replace(&mut self.has_reported_padding, true)
    }
}

/// Parses Excel's first line `sep=;`.
pub(super) fn declared_delimiter(line: &[u8]) -> Option<u8> {
    match line.trim_suffix(b"\r") {
        [b's', b'e', b'p', b'=', delimiter] | [b'"', b's', b'e', b'p', b'=', delimiter, b'"'] => Some(*delimiter),
        _ => None,
    }
}

/// Fails if `line` seems to have another delimiter than the comma. Returns true if the line has no delimiter, so that doubt remains.
pub(super) fn check_commas(line: &[u8], number: usize) -> Result<bool, Curable> {
    let text: Vec<_> = unquoted(line).collect();
    let count = |wanted: u8| memchr::memchr_iter(wanted, &text).count();
    let is_decimal = |three: &&[u8]| three[1] == b',' && three[0].is_ascii_digit() && three[2].is_ascii_digit();
    let is_in_sentence = |pair: &&[u8]| *pair == b", ";
    let doubtful = text.windows(3).filter(is_decimal).count() + text.windows(2).filter(is_in_sentence).count();
    for (other, name, option, cure) in [
        (b';', "semicolons", "';'", Cure::new("for semicolons", &["--colsep", ";"])),
        (b'\t', "tabs", r"'\t'", Cure::new("for tabs", &["--colsep", r"\t"])),
    ] {
        if count(other) > 0 && count(b',') == doubtful {
            let why = format!(
                "line {number} seems to be separated by {name} (add --colsep {option}, or --colsep , for commas)"
            );
            return Err(Curable::new(why, &[cure, Cure::new("for commas", &["--colsep", ","])]));
        }
    }
    Ok(count(b',') == 0)
}

/// Returns the bytes of `text` that are not between double quotes.
fn unquoted(text: &[u8]) -> impl Iterator<Item = u8> {
    let mut is_quoted = false;
    text.iter().copied().filter(move |byte| {
        is_quoted ^= *byte == b'"';
        !is_quoted || *byte == b'"'
    })
}
