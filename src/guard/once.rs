//! Runs a command once under a lease, in the place of this process: it gets the signals, and can get the stdin and the terminal.

use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use netbelt_base::backoff::Backoff;
use netbelt_base::signal_copies::SignalCopies;
use netbelt_base::signals::listen_unless_ignored;
use netbelt_os::process::{command_line, is_in_foreground};
use netbelt_pool::shutdown::SIGNAL_DELAY;
use netbelt_wire::defaults::GROUP_PAUSE;
use rustix::process::{Pid, Signal};
use tokio::signal::unix::Signal as Listener;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::command::{CommandSpec, End, GuardedCommand, adopt_orphans};
use super::protocol::{CommandExit, Moment};
use super::watchdog::{Error, ExecError};

/// Time in which a signal that has already arrived is received.
const PENDING_SIGNAL: Duration = Duration::from_millis(10);
/// Longest pause between two searches for the children of a command that has exited.
const MAX_SCAN_PAUSE: Duration = Duration::from_millis(100);

/// The signals that would end this process. Those that were ignored at its start, as by `nohup`, stay ignored, also for the command.
#[derive(Debug)]
pub(crate) struct Signals {
    listeners: Vec<(Signal, Listener)>,
    copies: SignalCopies,
    /// True once a signal other than SIGUSR1 or SIGUSR2 has arrived.
    pub(crate) has_stopped: bool,
}

impl Signals {
    pub(crate) fn install() -> io::Result<Self> {
        let mut listeners = Vec::new();
        for signal in [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2] {
            listeners.extend(listen_unless_ignored(signal)?.map(|listener| (signal, listener)));
        }
        Ok(Self { listeners, copies: SignalCopies::default(), has_stopped: false })
    }

    /// Drops the copies of a request to stop. Cancel safe.
    pub(crate) async fn next(&mut self) -> Signal {
        loop {
            let signal = self.receive().await;
            self.has_stopped |= !matches!(signal, Signal::USR1 | Signal::USR2);
            if !matches!(signal, Signal::INT | Signal::TERM) || !self.copies.is_copy(signal.as_raw(), Instant::now()) {
                return signal;
            }
        }
    }

    async fn receive(&mut self) -> Signal {
        poll_fn(|context| {
            let ready =
                |(signal, listener): &mut (_, Listener)| listener.poll_recv(context).is_ready().then_some(*signal);
            self.listeners.iter_mut().find_map(ready).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// What happens to the children of a command that exits by itself. After a signal or the end of the lease, all are terminated.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Children {
    /// They keep running, as under cron.
    Stay,
    /// Those that have not detached get this time to finish. Then all are terminated.
    EndAfter(Duration),
}

/// How a command has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Exited(CommandExit),
    /// The command has exited, and a child with this program was terminated at the end of its time.
    ChildTimedOut(CommandExit, String),
    /// The command has exited, and this signal has ended the wait for its children.
    ChildInterrupted(CommandExit, Signal),
    /// The command or a child was terminated, or the command not started, because the lease was not renewed.
    LeaseEnded(Option<CommandExit>),
}

/// Returns true if this process has a controlling terminal.
pub(crate) fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok()
}

/// Runs the command, which gets SIGTERM at `until`. `renewal` waits for a later time, or returns `None` if the lease has ended; it must be
/// cancel safe. `on_start` receives the process ID.
pub(crate) async fn run(
    spec: CommandSpec,
    children: Children,
    until: Instant,
    renewal: impl AsyncFnMut() -> Option<Instant>,
    signals: &mut Signals,
    on_start: impl Fn(i32),
) -> Result<Outcome, Error> {
    let program = spec.command[0].clone();
    let shares_group = spec.shares_group;
    spec.warn_of_survivors();
    let command = GuardedCommand::start(spec, Moment::of(until), adopt_orphans());
    let command = command.map_err(|error| Error::Io("cannot start the guard of the command", error))?;
    let mut run = Run { command, has_started: false, until, renewal, signals };
    let end = run.wait_for_command(shares_group, on_start).await;
    let cut = match (end, children) {
        (End::Exited(_), _) if run.signals.has_stopped => None,
        (End::Exited(exit), Children::Stay) => match run.pause(signal_delay(exit)).await {
            Some(Cut::Signal(_)) => None, // it counts as one before the exit
            cut => cut,
        },
        (End::Exited(CommandExit::Code(_)), Children::EndAfter(time)) => run.wait_for_children(time).await,
        _ => None,
    };
    let has_finished = matches!(end, End::Exited(CommandExit::Code(_))) && cut.is_none() && !run.signals.has_stopped;
    let last_exit = if has_finished && matches!(children, Children::Stay) {
        run.command.leave_children().await;
        None
    } else {
        run.command.terminate().await
    };
    match (end, cut) {
        (End::Exited(exit), None) => Ok(Outcome::Exited(exit)),
        (End::Exited(exit), Some(Cut::Timeout(child))) => Ok(Outcome::ChildTimedOut(exit, child)),
        (End::Exited(exit), Some(Cut::Signal(signal))) => Ok(Outcome::ChildInterrupted(exit, signal)),
        (End::LeaseExpired, _) | (_, Some(Cut::Lease)) => Ok(Outcome::LeaseEnded(last_exit)),
        (End::GuardFailed, _) | (_, Some(Cut::Guard)) => Err(Error::Orphaned),
        (End::ExecFailed(error), _) => Err(ExecError(program, io::Error::from_raw_os_error(error)).into()),
    }
}

/// Returns how long a request to stop can follow `exit`. A shutdown signals the command and this process in any order.
const fn signal_delay(exit: CommandExit) -> Duration {
    match exit {
        // SIGHUP, SIGINT, SIGQUIT and SIGTERM, which a shell reports as 128 plus the signal.
        CommandExit::Signal(1..=3 | 15) | CommandExit::Code(129..=131 | 143) => SIGNAL_DELAY,
        _ => PENDING_SIGNAL,
    }
}

struct Run<'a, R> {
    command: GuardedCommand,
    has_started: bool,
    until: Instant,
    renewal: R,
    signals: &'a mut Signals,
}

enum Event {
    Started(i32),
    Signal(Signal),
    /// The guard has reported this end, or has failed.
    Ended(End),
    /// The lease has ended, and the guard has not reported that.
    LeaseEnded,
}

/// The reason to terminate the children of a command that has exited.
enum Cut {
    /// A child with this program has not finished in time.
    Timeout(String),
    Signal(Signal),
    Lease,
    Guard,
}

impl<R: AsyncFnMut() -> Option<Instant>> Run<'_, R> {
    /// Passes the renewals of the lease to the guard until something else happens. Cancel safe.
    async fn next(&mut self) -> Event {
        loop {
            tokio::select! {
                biased;
                event = self.command.next() => return event.map_or_else(Event::Ended, Event::Started),
                renewed = (self.renewal)() => {
                    let Some(until) = renewed else { return Event::LeaseEnded };
                    self.until = until;
                    self.command.renew_lease(Moment::of(until));
                }
                () = overdue(self.until), if self.has_started => return Event::LeaseEnded,
                signal = self.signals.next() => return Event::Signal(signal),
            }
        }
    }

    /// Passes signals to the command until it ends.
    async fn wait_for_command(&mut self, shares_group: bool, on_start: impl Fn(i32)) -> End {
        let mut early_signal = None;
        loop {
            match self.next().await {
                Event::Started(pid) => {
                    self.has_started = true;
                    on_start(pid);
                    if let Some(signal) = early_signal {
                        self.command.signal(signal, false);
                    }
                }
                Event::Signal(signal) if !self.has_started => early_signal = Some(signal),
                Event::Signal(signal) => {
                    let has_key = matches!(signal, Signal::INT | Signal::QUIT);
                    if !(has_key && shares_group && is_in_foreground()) {
                        self.command.signal(signal, has_key); // otherwise the command has got it from the terminal
                    }
                }
                Event::Ended(end) => return end,
                Event::LeaseEnded => return End::LeaseExpired,
            }
        }
    }

    /// Keeps the lease for `time` after the command's exit. Returns early if its children must end, or if none is left to end.
    async fn pause(&mut self, time: Duration) -> Option<Cut> {
        let end = Instant::now() + time;
        loop {
            let cut = match timeout_at(end, self.next()).await.ok()? {
                Event::Ended(End::LeaseExpired) => return Some(Cut::Lease), // the guard has found children
                Event::Ended(_) => Cut::Guard,
                Event::LeaseEnded => Cut::Lease,
                Event::Signal(signal) if self.signals.has_stopped => Cut::Signal(signal),
                Event::Signal(_) | Event::Started(_) => continue,
            };
            return self.command.any_process().map(|_| cut);
        }
    }

    /// Waits up to `time` for the children that have not detached.
    async fn wait_for_children(&mut self, time: Duration) -> Option<Cut> {
        let start = Instant::now();
        let mut backoff = Backoff::new(GROUP_PAUSE..=MAX_SCAN_PAUSE);
        while let Some(child) = self.command.attached_process() {
            if start.elapsed() >= time {
                return Some(Cut::Timeout(program_of(child)));
            }
            if let Some(cut) = self.pause(backoff.next_pause()).await {
                return Some(cut);
            }
        }
        // After a pause of this process, the children may be gone because the guard has terminated them.
        if Instant::now() >= self.until { self.pause(GROUP_PAUSE).await } else { None }
    }
}

/// Returns the first word of a command line, whose others can be secret, or else the process ID.
fn program_of(process: Pid) -> String {
    let line = command_line(process).unwrap_or_default();
    match line.split(|byte| *byte == 0).next() {
        Some(program) if !program.is_empty() => String::from_utf8_lossy(program).into_owned(),
        _ => process.as_raw_pid().to_string(),
    }
}

/// Waits until the guard should have reported the end of the lease. It does not if it is paused.
async fn overdue(until: Instant) {
    sleep_until(until).await;
    sleep(GROUP_PAUSE).await; // after a pause of this process, first read whether the command has exited in time
}
