//! Assigns the steps of a script to the columns of the picture.

use std::collections::BTreeSet;

use super::line::Line;
use super::timeline::Arrow;

/// Assigns script steps to columns. Deliveries to different nodes share a column, so that the picture stays narrow. A node has at most one
/// step per column, and no message arrives in the column in which it was sent.
#[derive(Default)]
pub(super) struct Columns {
    step: u64,
    column: u32,
    /// The nodes that have a step in this column.
    busy: BTreeSet<usize>,
}

impl Columns {
    /// Returns the column for a line of the trace. `sent` looks up an in-flight message by its number.
    pub(super) fn of<'a>(&mut self, line: &Line, sent: impl Fn(u64) -> Option<&'a Arrow>) -> f64 {
        if line.step != self.step {
            self.step = line.step;
            let arrives = line.number("msg").and_then(sent);
            let fits = |arrow: &Arrow| arrow.sent < f64::from(self.column) && !self.busy.contains(&arrow.to);
            if !arrives.is_some_and(fits) {
                self.column += 1;
                self.busy.clear();
            }
        }
        let node = if line.event == "send" { line.index("from") } else { line.index("id").or(line.index("to")) };
        self.busy.extend(node);
        f64::from(self.column)
    }
}
