//! Turns the options of `--pipe` into a source of blocks.

use std::io::{self, Stdin};
use std::num::NonZeroUsize;

use crate::command::Failure;
use crate::command::stdio::Blocking;
use crate::pool::blocks::{Blocks, Cut};

use super::options::Options;

const DEFAULT_BLOCK: NonZeroUsize = NonZeroUsize::new(1 << 20).unwrap();

impl Options {
    pub(super) fn blocks(&self) -> Result<Blocks<Blocking<Stdin>>, Failure> {
        if self.max_args == Some(0) || self.max_lines == Some(0) {
            return Err(Failure::usage("with --pipe, -N and -L must be at least 1"));
        }
        let cut = Cut {
            bytes: self.block.unwrap_or(DEFAULT_BLOCK),
            records: self.max_args.and_then(NonZeroUsize::new),
            lines: self.max_lines.and_then(NonZeroUsize::new).unwrap_or(NonZeroUsize::MIN),
            has_header: self.header,
        };
        Ok(Blocks::new(Blocking(io::stdin()), cut))
    }
}
