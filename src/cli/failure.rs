//! Failures of a tool and their exit codes.

/// The cause of a failure, which determines the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The tool ran correctly, but the result is negative, such as a failed check.
    No,
    /// The command line is wrong.
    Usage,
    /// The peer is unreachable, for example because there is no route.
    Unreachable,
    /// The connection was refused, because the peer's port is closed.
    Refused,
    /// The host name has no address.
    NameNotFound,
    /// No leader was found before the deadline.
    NoLeader,
    /// The peer violated the protocol or rejected the request.
    Peer,
    /// The peer closed the connection before it responded.
    Closed,
    /// A problem on this machine, such as a full disk, a port in use or a missing permission.
    Local,
    /// A timeout expired.
    Deadline,
    /// A signal interrupted a one-shot command.
    Interrupted { signal: u8 },
    /// A child process exited with an error.
    Command { code: u8 },
    /// The reader of stdout has closed the pipe.
    ClosedPipe,
}

impl Kind {
    pub const fn code(self) -> u8 {
        match self {
            Self::ClosedPipe => 0,
            Self::No => 1,
            Self::Usage => 2,
            Self::Unreachable | Self::Refused | Self::NameNotFound | Self::NoLeader => 3,
            Self::Peer | Self::Closed => 5,
            Self::Local => 6,
            Self::Deadline => 124,
            Self::Interrupted { signal } => 128 + signal,
            Self::Command { code } => code,
        }
    }

    /// Returns the name of this kind in JSON output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::Usage => "usage",
            Self::Unreachable => "unreachable",
            Self::Refused => "refused",
            Self::NameNotFound => "name_not_found",
            Self::NoLeader => "no_leader",
            Self::Peer => "peer",
            Self::Closed => "closed",
            Self::Local => "local",
            Self::Deadline => "deadline",
            Self::Interrupted { .. } => "interrupted",
            Self::Command { .. } => "command",
            Self::ClosedPipe => "closed_pipe",
        }
    }
}

/// An error that ends a tool.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub kind: Kind,
    /// States what failed and what the user can do. Empty if there is nothing more to report.
    pub message: String,
}

impl Failure {
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Kind::Usage, message)
    }

    pub fn local(message: impl Into<String>) -> Self {
        Self::new(Kind::Local, message)
    }
}
