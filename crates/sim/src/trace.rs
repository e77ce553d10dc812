//! The trace of a simulation: a hash of all events and, optionally, the list of events.

use std::fmt::{self, Write};
use std::time::Duration;

use super::observe::{Label, Look};
use netbelt_protocols::protocol::Time;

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

/// An event in a trace, with its time. Nodes are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Virtual time of the event.
    pub at: Duration,
    /// Number of the simulation step. Events of the same step are simultaneous.
    pub step: u64,
    /// The event.
    pub what: What,
}

/// An event in a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// A node sent a message.
    Sent(Flight),
    /// A message arrived at its receiver.
    Delivered(Flight),
    /// A message was lost.
    Lost(Flight, Loss),
    /// The state of a node changed, for example its role.
    Changed {
        /// The number of the node.
        node: usize,
        /// The new value of the part of the state that changed.
        look: Look,
    },
    /// Records became durable on a node's disk.
    Persisted {
        /// The number of the node.
        node: usize,
        /// Number of records.
        records: usize,
    },
    /// A node crashed and lost all state that was not durable.
    Crashed {
        /// The number of the node.
        node: usize,
    },
    /// A node lost its disk.
    Wiped {
        /// The number of the node.
        node: usize,
    },
    /// A node started and recovered its state from its disk.
    Started {
        /// The number of the node.
        node: usize,
        /// Number of records on the disk.
        records: usize,
    },
    /// A node was paused.
    Paused {
        /// The number of the node.
        node: usize,
        /// Length of the pause.
        lasts: Duration,
    },
    /// A link was disconnected and drops all further messages.
    Cut {
        /// The number of the sender.
        from: usize,
        /// The number of the receiver.
        to: usize,
    },
    /// A disconnected link was restored.
    Joined {
        /// The number of the sender.
        from: usize,
        /// The number of the receiver.
        to: usize,
    },
    /// All faults ended.
    Healed,
    /// A line of a script was executed.
    Line {
        /// Line number, starting at 1.
        number: usize,
        /// The text of the line.
        text: String,
    },
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flight {
    /// Id of this copy of the message. A duplicated message arrives with two different ids.
    pub id: u64,
    /// The number of the sender.
    pub from: usize,
    /// The number of the receiver.
    pub to: usize,
    /// The description of the message.
    pub label: Label,
}

/// The reason why a message was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The link is disconnected.
    Cut,
    /// The network dropped the message at random.
    Chance,
    /// The receiver is down.
    Down,
    /// A script dropped the message.
    Dropped,
}

impl Loss {
    /// Returns the name of the reason in traces.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cut => "cut",
            Self::Chance => "chance",
            Self::Down => "down",
            Self::Dropped => "dropped",
        }
    }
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
