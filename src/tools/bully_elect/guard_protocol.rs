//! The messages between a `bully-elect` node (the elector) and the guard process that supervises its command. Each message is one line.

use std::str::FromStr;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use super::report::CommandExit;

/// A point in time in nanoseconds of `CLOCK_MONOTONIC`, which all processes on a computer share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(u64);

impl Moment {
    pub(super) const NEVER: Self = Self(u64::MAX);

    pub(super) fn now() -> Self {
        let now = clock_gettime(ClockId::Monotonic);
        let (seconds, nanos) = (u64::try_from(now.tv_sec), u64::try_from(now.tv_nsec));
        Self(seconds.unwrap_or_default() * 1_000_000_000 + nanos.unwrap_or_default())
    }

    /// Converts an `Instant` to a `Moment`. If `at` is in the future, the result may be slightly too early, but never too late.
    pub(super) fn of(at: Instant) -> Self {
        let now = Self::now();
        now + at.saturating_duration_since(Instant::now())
    }

    /// Converts to an `Instant`, which can be slightly later than `self`. Returns `None` for `NEVER`.
    pub(super) fn instant(self) -> Option<Instant> {
        if self == Self::NEVER {
            return None;
        }
        let left = Duration::from_nanos(self.0.saturating_sub(Self::now().0));
        Instant::now().checked_add(left)
    }
}

impl std::ops::Add<Duration> for Moment {
    type Output = Self;

    fn add(self, length: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(length.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// The end time of the leader's lease, which a node sends to its guard process. There is no stop message: the node disconnects instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseEnd(pub(super) Moment);

impl LeaseEnd {
    pub(super) fn line(self) -> String {
        format!("until {}\n", self.0.0)
    }
}

impl FromStr for LeaseEnd {
    type Err = InvalidMessage;

    fn from_str(line: &str) -> Result<Self, InvalidMessage> {
        let number = line.strip_prefix("until ").and_then(|number| number.parse().ok());
        number.map(|number| Self(Moment(number))).ok_or(InvalidMessage)
    }
}

/// A message from the guard process to its `bully-elect` node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GuardMessage {
    /// The command has started with this process ID.
    Started(i32),
    /// Acknowledges a `LeaseEnd` message, and repeats its time.
    LeaseAck(Moment),
    /// The command has exited. Its descendants may still be running.
    Exited(CommandExit),
    /// The leader's lease has expired, so the guard process is terminating the command.
    LeaseExpired,
    /// The command does not exist or could not be executed. Contains the OS error number.
    ExecFailed(i32),
    /// The guard could not spawn the process for the command. Contains the OS error number.
    SpawnFailed(i32),
}

impl GuardMessage {
    pub(super) fn line(self) -> String {
        match self {
            Self::Started(pid) => format!("started {pid}\n"),
            Self::LeaseAck(moment) => format!("heard {}\n", moment.0),
            Self::Exited(CommandExit::Code(code)) => format!("exited {code}\n"),
            Self::Exited(CommandExit::Signal(signal)) => format!("killed {signal}\n"),
            Self::LeaseExpired => "ending\n".to_owned(),
            Self::ExecFailed(error) => format!("failed {error}\n"),
            Self::SpawnFailed(error) => format!("broken {error}\n"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InvalidMessage;

impl FromStr for GuardMessage {
    type Err = InvalidMessage;

    fn from_str(line: &str) -> Result<Self, InvalidMessage> {
        if line == "ending" {
            return Ok(Self::LeaseExpired);
        }
        let (word, number) = line.split_once(' ').ok_or(InvalidMessage)?;
        let small = || number.parse().map_err(|_| InvalidMessage);
        match word {
            "started" => small().map(Self::Started),
            "heard" => number.parse().map(|number| Self::LeaseAck(Moment(number))).map_err(|_| InvalidMessage),
            "exited" => small().map(|code| Self::Exited(CommandExit::Code(code))),
            "killed" => small().map(|signal| Self::Exited(CommandExit::Signal(signal))),
            "failed" => small().map(Self::ExecFailed),
            "broken" => small().map(Self::SpawnFailed),
            _ => Err(InvalidMessage),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parser_accepts_only_valid_messages() {
        let all = [
            GuardMessage::Started(7),
            GuardMessage::LeaseAck(Moment(9)),
            GuardMessage::Exited(CommandExit::Code(3)),
            GuardMessage::Exited(CommandExit::Signal(9)),
            GuardMessage::LeaseExpired,
            GuardMessage::ExecFailed(11),
            GuardMessage::SpawnFailed(12),
        ];
        for message in all {
            assert_eq!(message.line().trim_end().parse(), Ok(message));
        }
        for until in [LeaseEnd(Moment(1)), LeaseEnd(Moment::NEVER)] {
            assert_eq!(until.line().trim_end().parse(), Ok(until));
        }
        for bad in ["", "until", "until -1", "until x", "until 99999999999999999999"] {
            assert_eq!(bad.parse::<LeaseEnd>(), Err(InvalidMessage), "{bad}");
        }
        for bad in ["", "started", "started x", "heard -1", "exited 1 2", "ended 3"] {
            assert_eq!(bad.parse::<GuardMessage>(), Err(InvalidMessage), "{bad}");
        }
    }

    #[test]
    fn moment_converts_to_and_from_instant() {
        let at = Instant::now() + Duration::from_secs(5);
        let there = Moment::of(at).instant().unwrap();
        assert!(there.max(at) - there.min(at) < Duration::from_secs(1), "{there:?} {at:?}");
        assert_eq!(Moment::NEVER.instant(), None);
        assert_eq!(Moment::NEVER + Duration::from_secs(1), Moment::NEVER);
    }
}
