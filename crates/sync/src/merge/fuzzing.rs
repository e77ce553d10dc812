//! Gives the fuzzers access to the format of single events, which needs no signature.

use super::event::{Event, Writer};

/// Parses one line of the log, without its newline.
///
/// # Errors
/// Returns the reason why the line is not an event.
pub fn read_event(line: &[u8]) -> Result<Event, String> {
    Event::read(line)
}

/// Returns the line that this version writes for `event`, without its newline.
pub fn write_event(event: &Event) -> Vec<u8> {
    let mut line = Vec::new();
    let after = event.prev.map(|prev| (event.seq - 1, prev));
    Writer::new(event.author, after, event.time).write(event.change.clone(), &mut line);
    line.pop();
    line
}
