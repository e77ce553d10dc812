//! Measures JSON before it is parsed. The parser checks the syntax later.

/// A parsed value takes hundreds of bytes, even if its text has two.
pub(super) const MAX_JSON_VALUES: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct JsonScan {
    depth: usize,
    values: usize,
    in_string: bool,
    after_backslash: bool,
}

impl JsonScan {
    /// Advances through `input`, and returns the position at which the outermost object ends.
    pub(super) fn find_end(&mut self, input: &[u8]) -> Option<usize> {
        input.iter().position(|byte| {
            match byte {
                _ if self.after_backslash => self.after_backslash = false,
                b'\\' if self.in_string => self.after_backslash = true,
                b'"' => self.in_string = !self.in_string,
                _ if self.in_string => {}
                b'{' | b'[' => (self.depth, self.values) = (self.depth + 1, self.values + 1),
                b'}' | b']' => self.depth = self.depth.saturating_sub(1),
                b',' => self.values += 1,
                _ => {}
            }
            self.depth == 0 && self.values > 0
        })
    }

    pub(super) const fn has_too_many_values(&self) -> bool {
        self.values > MAX_JSON_VALUES
    }
}
