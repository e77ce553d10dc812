//! Writes a trace as JSON lines: a header, then one line per event.

use std::io::{self, Write};

use netbelt_wire::trace::event::Moment;
use netbelt_wire::trace::json;

/// Writes a trace as JSON lines. If `steps` is true, time is counted in script steps instead of microseconds.
pub fn write(out: &mut impl Write, nodes: usize, steps: bool, moments: &[Moment]) -> io::Result<()> {
    for line in json::lines(nodes, steps, moments) {
        writeln!(out, "{line}")?;
    }
    out.flush()
}
