//! The events of a trace.

use std::time::Duration;

use super::facts::{Label, Look};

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
