//! Formats the output and the input of jobs as text.

use std::io::{self, Read, Seek, Write};

use netbelt_base::quote;
use netbelt_pool::capture::{Capture, Spilled};

#[derive(Clone, Copy, Debug)]
pub(super) struct TextFormat {
    /// Prefixes each line with the job's tag and a tab.
    pub(super) tag: bool,
    /// Adds a newline to an unterminated last line.
    pub(super) finish_lines: bool,
}

impl TextFormat {
    /// Writes a chunk of a job's output. `at_start` is true before and afterwards if the output is at the start of a line.
    pub(super) fn write(self, job: &[u8], text: &[u8], at_start: &mut bool, to: &mut impl Write) -> io::Result<()> {
        if !self.tag {
            *at_start = text.last().map_or(*at_start, |last| *last == b'\n');
            return to.write_all(text);
        }
        let mut tagged = Vec::with_capacity(text.len() * 2);
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            if *at_start {
                tagged.extend_from_slice(job);
                tagged.push(b'\t');
            }
            tagged.extend_from_slice(line);
            *at_start = line.ends_with(b"\n");
        }
        to.write_all(&tagged)
    }

    /// Writes the whole captured stream.
    pub(super) fn copy(self, job: &[u8], capture: &Capture, to: &mut impl Write) -> io::Result<()> {
        let mut at_start = true;
        match capture.file().map(Spilled::as_file) {
            None => self.write(job, capture.head(), &mut at_start, to)?,
            Some(mut file) => {
                file.rewind()?;
                let mut chunk = vec![0; 64 << 10];
                while let length @ 1.. = file.read(&mut chunk)? {
                    self.write(job, &chunk[..length], &mut at_start, to)?;
                }
            }
        }
        if at_start || !self.finish_lines { Ok(()) } else { to.write_all(b"\n") }
    }
}

/// Replaces the escapes of `--tagstring`: `\t`, `\n`, `\r` and three octal digits.
pub(super) fn unescape_tag(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    loop {
        let (byte, rest) = match text {
            [] => return plain,
            [b'\\', b't', rest @ ..] => (b'\t', rest),
            [b'\\', b'n', rest @ ..] => (b'\n', rest),
            [b'\\', b'r', rest @ ..] => (b'\r', rest),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                ((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'), rest)
            }
            [byte, rest @ ..] => (*byte, rest),
        };
        plain.push(byte);
        text = rest;
    }
}

/// Quotes a job's input for a message, and truncates it to 60 characters.
pub(super) fn shorten(input: &[u8]) -> String {
    shorten_values(&[input])
}

/// Like [`shorten`], but quotes each value by itself, so that an empty one is visible.
pub(super) fn shorten_values(values: &[impl AsRef<[u8]>]) -> String {
    let values = values.iter().take(60).map(AsRef::as_ref);
    let quoted = values.map(|value| quote::quote(&value[..value.len().min(100)])).collect::<Vec<_>>().join(" ");
    match quoted.char_indices().nth(60) {
        Some((end, _)) => format!("{}..", &quoted[..end]),
        None => quoted,
    }
}
