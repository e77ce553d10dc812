//! The data of a diagram. Each node has a horizontal lane, with coloured bands for its roles. Messages are arrows, other events are marks.

/// The picture shows the nodes' log entries only if no node has more entries than this.
pub(super) const MAX_LOG_ENTRIES: usize = 10;

/// The unit of the horizontal axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Axis {
    /// Virtual time, in microseconds.
    #[default]
    Time,
    /// Steps of a script.
    Steps,
}

/// A whole trace, or the part of it that is drawn.
#[derive(Debug, Default)]
pub struct Timeline {
    pub axis: Axis,
    pub(super) nodes: usize,
    /// Names of the nodes. If empty, the nodes are called n1, n2 and so on.
    pub(super) names: Vec<String>,
    pub(super) from: f64,
    pub(super) to: f64,
    pub(super) bands: Vec<Band>,
    pub(super) pauses: Vec<Band>,
    pub(super) isolations: Vec<Partition>,
    pub(super) arrows: Vec<Arrow>,
    pub(super) marks: Vec<Mark>,
    /// The lines of a script, as (position on the time axis, line number, text). For a script, the time axis counts steps.
    pub(super) lines: Vec<(f64, usize, String)>,
    /// A copy of a node's log after each change.
    pub(super) logs: Vec<LogAt>,
    /// Every increase of a node's commit index, as (time, node, index). Includes increases before the time range that is drawn.
    pub(super) commits: Vec<(f64, usize, u64)>,
    pub(super) words: Words,
    /// Notes below the legend that describe what the picture omits.
    pub(super) notes: Vec<String>,
}

/// The names of the message types and states in a non-Raft trace. [`Kind::Other`] and [`Role::Other`] hold indices into these lists.
#[derive(Clone, Debug, Default)]
pub(super) struct Words {
    /// True for a Raft trace. The legend then describes a candidate as a node that requests votes.
    pub(super) is_raft: bool,
    pub(super) types: Vec<String>,
    pub(super) states: Vec<String>,
}

/// The contents of a node's log, valid from time `at` until the log next changes.
#[derive(Clone, Debug, Default)]
pub(super) struct LogAt {
    pub(super) node: usize,
    pub(super) at: f64,
    /// Index of the first entry. Earlier entries are in a snapshot.
    pub(super) first: u64,
    pub(super) entries: Vec<LogEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LogEntry {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) text: String,
}

/// An interval in which a node keeps the same state, drawn as a coloured part of its lane.
#[derive(Clone, Debug)]
pub(super) struct Band {
    pub(super) node: usize,
    pub(super) from: f64,
    pub(super) to: f64,
    pub(super) role: Role,
    pub(super) term: Option<u64>,
    /// Label text: the node's term, or other details of its state.
    pub(super) text: String,
}

/// A time interval in which the nodes `first..=last` are partitioned from the majority.
#[derive(Clone, Copy, Debug)]
pub(super) struct Partition {
    pub(super) first: usize,
    pub(super) last: usize,
    pub(super) from: f64,
    pub(super) to: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// The node has started, but has not reported a role yet.
    Started,
    Follower,
    /// The node requests pre-votes.
    PreCandidate,
    Candidate,
    Leader,
    /// A named state of a protocol other than Raft, as an index into `Words::states`.
    Other(usize),
    /// The state of a node that reports no named role. Each distinct label of such a state gets a number, which selects the colour.
    Plain(usize),
    Down,
}

#[derive(Clone, Debug)]
pub(super) struct Arrow {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) sent: f64,
    /// Time at which the message arrived or was lost. `None` if it was still in flight at the end of the trace.
    pub(super) ended: Option<f64>,
    pub(super) lost: Option<Lost>,
    pub(super) kind: Kind,
    pub(super) reply: bool,
    pub(super) text: String,
    /// First and last index of the log entries in the message.
    pub(super) entries: Option<(u64, u64)>,
    /// For a reply, whether the request was granted or succeeded.
    pub(super) answer: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lost {
    InTransit,
    AtReceiver,
}

/// A category of messages with its own colour. The most important come first. A crowded picture omits the least important categories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Transfer,
    Vote,
    PreVote,
    Snapshot,
    Append,
    Forward,
    Read,
    Heartbeat,
    /// A message type of a protocol other than Raft, as an index into `Words::types`.
    Other(usize),
}

impl Kind {
    /// Returns the id of the SVG marker for the arrow heads of this kind.
    pub(super) fn id(self) -> String {
        match self {
            Self::Other(place) => format!("Other{place}"),
            known => format!("{known:?}"),
        }
    }
}

/// An event that is drawn at a single point in time.
#[derive(Clone, Debug)]
pub(super) struct Mark {
    pub(super) at: f64,
    pub(super) what: MarkKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MarkKind {
    /// A node's commit index rose to `index`.
    Commit { node: usize, index: u64 },
    /// A candidate's progress: it has received `votes` votes, and the field `of` is the number of voters. `pre` is true for pre-votes.
    Votes { node: usize, votes: usize, of: usize, pre: bool },
    /// A crash that leaves the disk intact.
    Crash { node: usize },
    /// A node lost its disk. The mark stands for the crash and the restart as well.
    Wipe { node: usize },
    /// A restart. The first start of a node has no mark.
    Start { node: usize },
    /// One direction of a link was cut. There is no mark if the cut begins a [`Partition`].
    Cut { from: usize, to: usize },
    /// One direction of a link was restored. There is no mark if this ends a [`Partition`].
    Join { from: usize, to: usize },
    /// All faults ended.
    Heal,
    /// A client sends a write to a leader, or receives the response.
    Client { node: usize, text: String, answered: bool },
    /// Any other event that a protocol reports for a node.
    Other { node: usize, text: String },
}

impl Timeline {
    /// Returns the commit index of `node` at `time`.
    pub(super) fn committed(&self, node: usize, time: f64) -> u64 {
        let known = self.commits.iter().filter(|(at, of, _)| *of == node && *at <= time);
        known.map(|(_, _, index)| *index).max().unwrap_or(0)
    }

    /// Returns the position on the time axis at which script line `line` begins. If `end` is true, returns the position at which it ends.
    pub fn step_of_line(&self, line: usize, end: bool) -> Option<f64> {
        let place = self.lines.iter().position(|(_, number, _)| *number >= line)?;
        Some(if end { self.lines.get(place + 1).map_or(self.to, |next| next.0 - 1.0) } else { self.lines[place].0 })
    }
}

/// Returns the index of `word` in `words`, and appends the word if it is new.
pub(super) fn intern(words: &mut Vec<String>, word: &str) -> usize {
    words.iter().position(|known| known == word).unwrap_or_else(|| {
        words.push(word.to_owned());
        words.len() - 1
    })
}
