//! Failures of a tool and their exit codes.

use std::fmt::{self, Display};

use serde::Serialize;
use serde_json::{Value, json};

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
    Interrupted {
        /// The number of the signal.
        signal: u8,
    },
    /// A child process exited with an error.
    Command {
        /// The exit code of the child, and of the tool.
        code: u8,
    },
    /// The reader of stdout has closed the pipe before the work was done.
    ClosedPipe,
}

impl Kind {
    /// Returns the exit code.
    pub const fn code(self) -> u8 {
        match self {
            Self::No => 1,
            Self::Usage => 2,
            Self::Unreachable | Self::Refused | Self::NameNotFound | Self::NoLeader => 3,
            Self::Peer | Self::Closed => 5,
            Self::Local => 6,
            Self::Deadline => 124,
            Self::ClosedPipe => 141,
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

/// Tells failures of one [`Kind`] apart, where a script would act on the difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    NotFound,
    ConditionFailed,
    NoLease,
    Compacted,
    Locked,
    LockLost,
    NotEmpty,
    TooFewCopies,
    KeyMismatch,
    NoLogin,
    NoPermission,
    OutcomeUnknown,
}

/// An error that ends a tool: an exit code, a chain of causes, and an action for the user.
#[derive(Debug)]
pub struct Failure {
    /// Determines the exit code, and the field `kind` of the JSON line.
    pub kind: Kind,
    #[doc(hidden)]
    pub error: anyhow::Error,
    code: Option<Code>,
    remedy: String,
}

impl Failure {
    /// Returns a failure whose message is `error`, followed by its causes.
    pub fn of(kind: Kind, error: impl Into<anyhow::Error>) -> Self {
        Self { kind, error: error.into(), code: None, remedy: String::new() }
    }

    /// Returns a failure without a cause. An empty message prints nothing.
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self::of(kind, anyhow::Error::msg(message.into()))
    }

    #[doc(hidden)]
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Kind::Usage, message)
    }

    #[doc(hidden)]
    pub fn local(message: impl Into<String>) -> Self {
        Self::new(Kind::Local, message)
    }

    #[doc(hidden)]
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Kind::No, message).code(Code::NotFound)
    }

    #[doc(hidden)]
    pub fn code(self, code: impl Into<Option<Code>>) -> Self {
        Self { code: code.into(), ..self }
    }

    #[doc(hidden)]
    pub fn with_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// Returns the `error` event.
    #[doc(hidden)]
    pub fn json(&self) -> Value {
        let mut event = json!({ "event": "error", "kind": self.kind.as_str(), "message": self.to_string() });
        if let Some(code) = self.code {
            event["code"] = json!(code);
        }
        event
    }

    /// Puts `what` and a colon before the message.
    pub fn context(self, what: impl Into<String>) -> Self {
        Self { error: self.error.context(what.into()), ..self }
    }

    /// Appends an action for the user. `text` starts with its separator, such as `". "`.
    pub fn remedy(self, text: impl AsRef<str>) -> Self {
        Self { remedy: self.remedy + text.as_ref(), ..self }
    }
}

/// Gives the error the kind [`Kind::Local`]. For a connection, choose the kind with [`Failure::of`].
impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::of(Kind::Local, error)
    }
}

/// Joins the chain with colons. Omits a cause that an outer error already quotes.
impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut outer = self.error.to_string();
        f.write_str(&outer)?;
        for cause in self.error.chain().skip(1).map(ToString::to_string) {
            if !outer.contains(&cause) {
                write!(f, ": {cause}")?;
            }
            outer = cause;
        }
        f.write_str(&self.remedy)
    }
}

/// Gives an error its exit code.
pub trait OrFail<T>: Sized {
    fn or_fail(self, kind: Kind) -> Result<T, Failure>;

    /// Fails with [`Kind::Local`], and puts `what` before the cause.
    fn or_local<S: Into<String>>(self, what: impl FnOnce() -> S) -> Result<T, Failure> {
        self.or_fail(Kind::Local).map_err(|failure| failure.context(what()))
    }
}

impl<T, E: Into<anyhow::Error>> OrFail<T> for Result<T, E> {
    fn or_fail(self, kind: Kind) -> Result<T, Failure> {
        self.map_err(|error| Failure::of(kind, error))
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot open a: {0}")]
    struct Quoting(#[from] io::Error);

    #[test]
    fn failure_keeps_causes_and_prints_each_once() {
        let result: Result<(), _> = Err(Quoting(io::Error::other("no space")));
        let failure = result.or_local(|| "cannot start").unwrap_err().remedy(". Free some").context("DIR");
        assert_eq!(failure.to_string(), "DIR: cannot start: cannot open a: no space. Free some");
        assert!(failure.error.root_cause().is::<io::Error>());
    }

    #[test]
    fn io_error_converts_to_a_local_failure() {
        let failure = Failure::from(io::Error::other("no space"));
        assert_eq!((failure.kind.code(), failure.to_string()), (6, "no space".to_owned()));
    }
}
