//! Turns the options of `--pipe` into a source of blocks.

use std::ffi::OsStr;
use std::io::{self, BufReader, Read};
use std::num::NonZeroUsize;
use std::os::unix::ffi::OsStrExt;

use netbelt_base::stdio::Blocking;
use netbelt_cli::Failure;
use netbelt_pool::blocks::{Blocks, Boundary, Cut, WithoutBlankLines};

use super::options::Options;

const DEFAULT_BLOCK: NonZeroUsize = NonZeroUsize::new(1 << 20).unwrap();

impl Options {
    pub(super) fn blocks(&self) -> Result<Blocks<Box<dyn Read + Send>>, Failure> {
        if self.max_args == Some(0) || self.max_lines == Some(0) {
            return Err(Failure::usage("with --pipe, -N and -L must be at least 1"));
        }
        let cut = Cut {
            bytes: self.block.unwrap_or(DEFAULT_BLOCK),
            records: self.max_args.and_then(NonZeroUsize::new),
            lines: self.max_lines.and_then(NonZeroUsize::new).unwrap_or(NonZeroUsize::MIN),
            boundary: match (self.recend.as_deref(), self.recstart.as_deref()) {
                (None, None) => Boundary::newline(),
                (end, start) => Boundary::new(&unescape(end.unwrap_or_default()), &unescape(start.unwrap_or_default())),
            },
            has_header: self.header,
        };
        let mut stdin: Box<dyn Read + Send> = Box::new(Blocking(io::stdin()));
        if self.no_run_if_empty {
            stdin = Box::new(WithoutBlankLines::new(BufReader::new(stdin)));
        }
        Ok(Blocks::new(stdin, cut))
    }
}

/// Replaces the escapes that GNU parallel knows. Other backslashes stay.
fn unescape(text: &OsStr) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        let (byte, after) = match rest {
            [] => return bytes,
            [b'\\', b'0', after @ ..] => (0, after),
            [b'\\', b'n', after @ ..] => (b'\n', after),
            [b'\\', b'r', after @ ..] => (b'\r', after),
            [b'\\', b't', after @ ..] => (b'\t', after),
            [b'\\', byte @ (b'\\' | b'\'' | b'"'), after @ ..] | [byte, after @ ..] => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
}
