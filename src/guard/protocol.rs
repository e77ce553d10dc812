//! The messages between an elector and the guard process that supervises its command. Each message is one line, except the
//! first, which carries the command's stdin.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use netbelt_base::line_reader::{Line, LineReader};
pub(crate) use netbelt_os::process::Exit as CommandExit;
use netbelt_os::process::{receive_descriptor, send_descriptor};
use rustix::time::{ClockId, clock_gettime};
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::Instant;

/// Maximum length of a message, which has only a word and a number.
const MAX_LINE: usize = 255;
/// How long the guard may take to exit after its command has exited.
pub(super) const GUARD_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) type Lines = LineReader<BufReader<OwnedReadHalf>>;

pub(super) fn split(socket: std::os::unix::net::UnixStream) -> io::Result<(Lines, OwnedWriteHalf)> {
    socket.set_nonblocking(true)?;
    let (read, write) = UnixStream::from_std(socket)?.into_split();
    Ok((LineReader::new(BufReader::new(read), MAX_LINE), write))
}

/// Sends the command's `stdin` to a process whose own stdin is the other end of `socket`.
pub(super) fn send_stdin(socket: impl AsFd, stdin: impl AsFd) -> io::Result<()> {
    send_descriptor(socket.as_fd(), stdin.as_fd())
}

/// Blocks until the parent has called [`send_stdin`]. Returns `None` after a disconnect.
pub(super) fn receive_stdin() -> Option<OwnedFd> {
    receive_descriptor(io::stdin().as_fd())
}

/// Returns `None` after a disconnect or an invalid line. Cancel safe.
pub(super) async fn receive<T>(lines: &mut Lines, parse: fn(&str) -> Option<T>) -> Option<T> {
    let Line::Whole(line) = lines.next_line().await.ok()?? else { return None };
    parse(str::from_utf8(&line).ok()?.trim_end())
}

/// A point in time in nanoseconds of `CLOCK_MONOTONIC`, which all processes on a computer share. On macOS it advances during
/// sleep, unlike `Instant`, which can only make a lease end earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(u64);

impl Moment {
    pub(crate) const NEVER: Self = Self(u64::MAX);

    pub(crate) fn now() -> Self {
        let now = clock_gettime(ClockId::Monotonic);
        let seconds = u64::try_from(now.tv_sec);
        let nanos = u64::try_from(now.tv_nsec);
        Self(seconds.unwrap_or_default() * 1_000_000_000 + nanos.unwrap_or_default())
    }

    /// Converts an `Instant` to a `Moment`. The result may be slightly too early, but never too late.
    pub(crate) fn of(at: Instant) -> Self {
        let now = Self::now();
        let same_now = Instant::now();
        let past = u64::try_from(same_now.saturating_duration_since(at).as_nanos()).unwrap_or(u64::MAX);
        Self(now.0.saturating_sub(past)) + at.saturating_duration_since(same_now)
    }

    /// Converts to an `Instant`, which can be slightly later than `self`. Returns `None` for `NEVER`.
    pub(crate) fn instant(self) -> Option<Instant> {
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

/// The end time of the leader's lease, which an elector sends to its guard process. There is no stop message: the elector disconnects instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseEnd(pub(super) Moment);

impl LeaseEnd {
    pub(super) fn line(self) -> String {
        format!("until {}\n", self.0.0)
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        Some(Self(Moment(line.strip_prefix("until ")?.parse().ok()?)))
    }
}

/// A message from the guard process to its elector.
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
    /// Follows `LeaseExpired` without a list of processes: the command is terminated and reaped, so its ID can be reused.
    Reaped,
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
            Self::Reaped => "reaped\n".to_owned(),
            Self::ExecFailed(error) => format!("failed {error}\n"),
            Self::SpawnFailed(error) => format!("broken {error}\n"),
        }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        Some(match line.split_once(' ') {
            None if line == "ending" => Self::LeaseExpired,
            None if line == "reaped" => Self::Reaped,
            Some(("started", pid)) => Self::Started(pid.parse().ok()?),
            Some(("heard", moment)) => Self::LeaseAck(Moment(moment.parse().ok()?)),
            Some(("exited", code)) => Self::Exited(CommandExit::Code(code.parse().ok()?)),
            Some(("killed", signal)) => Self::Exited(CommandExit::Signal(signal.parse().ok()?)),
            Some(("failed", error)) => Self::ExecFailed(error.parse().ok()?),
            Some(("broken", error)) => Self::SpawnFailed(error.parse().ok()?),
            _ => return None,
        })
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
            GuardMessage::Reaped,
            GuardMessage::ExecFailed(11),
            GuardMessage::SpawnFailed(12),
        ];
        for message in all {
            assert_eq!(GuardMessage::parse(message.line().trim_end()), Some(message));
        }
        for until in [LeaseEnd(Moment(1)), LeaseEnd(Moment::NEVER)] {
            assert_eq!(LeaseEnd::parse(until.line().trim_end()), Some(until));
        }
        for bad in ["", "until", "until -1", "until x", "until 99999999999999999999"] {
            assert_eq!(LeaseEnd::parse(bad), None, "{bad}");
        }
        for bad in ["", "started", "started x", "heard -1", "exited 1 2", "ended 3"] {
            assert_eq!(GuardMessage::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn moment_converts_to_and_from_instant() {
        let at = Instant::now() + Duration::from_secs(5);
        let there = Moment::of(at).instant().unwrap();
        assert!(there.max(at) - there.min(at) < Duration::from_secs(1), "{there:?} {at:?}");
        let past = Instant::now() - Duration::from_secs(2);
        assert!(Moment::of(past) + Duration::from_secs(2) <= Moment::now(), "a lease that has ended must not move");
        assert_eq!(Moment::NEVER.instant(), None);
        assert_eq!(Moment::NEVER + Duration::from_secs(1), Moment::NEVER);
    }
}
