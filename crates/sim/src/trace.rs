//! The trace of a simulation: a hash of all events and, optionally, the list of events.

use std::fmt::{self, Write};

use netbelt_wire::time::Time;
use netbelt_wire::trace::event::{Moment, What};

/// Selects how much of a simulation the trace records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Keep {
    /// Record nothing. This is the fastest mode.
    Nothing,
    /// Record only a hash, which shows whether two runs are identical.
    #[default]
    Hash,
    /// Record the hash and every event.
    Moments,
}

/// Records the events of a simulation. `Keep` selects the level of detail.
#[derive(Clone, Debug)]
pub struct Trace {
    keep: Keep,
    hash: Fnv1a,
    moments: Vec<Moment>,
    step: u64,
}

impl Trace {
    /// Creates an empty trace.
    pub const fn new(keep: Keep) -> Self {
        Self { keep, hash: Fnv1a(0xcbf2_9ce4_8422_2325), moments: Vec::new(), step: 0 }
    }

    /// Starts the next step. Later events get the new step number.
    pub const fn next_step(&mut self) {
        self.step += 1;
    }

    /// Updates the trace's hash with an event's time and text.
    pub fn hash_in(&mut self, at: Time, text: fmt::Arguments<'_>) {
        if self.keep != Keep::Nothing {
            writeln!(self.hash, "{:?} {text}", at.since_epoch().as_micros()).expect("hashing cannot fail");
        }
    }

    /// Calls `what` to build an event, and records the event. Does nothing unless the mode is `Keep::Moments`.
    pub fn moment(&mut self, at: Time, what: impl FnOnce() -> What) {
        if self.keeps_moments() {
            self.moments.push(Moment { at: at.since_epoch(), step: self.step, what: what() });
        }
    }

    /// Returns true if the trace records at least the hash.
    pub fn keeps_anything(&self) -> bool {
        self.keep != Keep::Nothing
    }

    /// Returns true if the trace records every event.
    pub fn keeps_moments(&self) -> bool {
        self.keep == Keep::Moments
    }

    /// Returns the hash of all events so far.
    pub const fn hash(&self) -> u64 {
        self.hash.0
    }

    /// Removes and returns the events recorded since the last call.
    pub fn take_moments(&mut self) -> Vec<Moment> {
        std::mem::take(&mut self.moments)
    }
}

/// The 64-bit FNV-1a hash, used to compare traces. Its value does not depend on the platform or the version.
#[derive(Clone, Debug)]
struct Fnv1a(u64);

impl Write for Fnv1a {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Ok(())
    }
}
