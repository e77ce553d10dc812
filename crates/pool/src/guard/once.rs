//! Runs a command once under a lease, in the place of this process: it gets the signals, and can get the stdin and the terminal.

use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use netbelt_base::signal_copies::SignalCopies;
use netbelt_os::process::is_in_foreground;
use netbelt_wire::defaults::GROUP_PAUSE;
use rustix::process::Signal;
use tokio::signal::unix::Signal as Listener;
use tokio::time::{Instant, sleep, sleep_until};

use super::command::{CommandSpec, End, GuardedCommand, adopt_orphans};
use super::protocol::{CommandExit, Moment};
use super::watchdog::{Error, ExecError};
use crate::runner::signals::listen_unless_ignored;

/// The signals that would end this process. Those that were ignored at its start, as by `nohup`, stay ignored, also for the command.
#[derive(Debug)]
pub struct Signals {
    listeners: Vec<(Signal, Listener)>,
    copies: SignalCopies,
    /// True once a signal other than SIGUSR1 or SIGUSR2 has arrived.
    pub has_stopped: bool,
}

impl Signals {
    pub fn install() -> io::Result<Self> {
        let mut listeners = Vec::new();
        for signal in [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2] {
            listeners.extend(listen_unless_ignored(signal)?.map(|listener| (signal, listener)));
        }
        Ok(Self { listeners, copies: SignalCopies::default(), has_stopped: false })
    }

    /// Drops the copies of a request to stop. Cancel safe.
    pub async fn next(&mut self) -> Signal {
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

/// How a command has ended, with all its descendants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Exited(CommandExit),
    /// The command was terminated, or not started, because the lease was not renewed.
    LeaseEnded(Option<CommandExit>),
}

/// Returns true if this process has a controlling terminal.
pub fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok()
}

/// Runs the command, which gets SIGTERM at `until`. `renewal` waits for a later time, or returns `None` if the lease has ended; it must be
/// cancel safe. `on_start` receives the process ID.
pub async fn run(
    spec: CommandSpec,
    mut until: Instant,
    mut renewal: impl AsyncFnMut() -> Option<Instant>,
    signals: &mut Signals,
    on_start: impl Fn(i32),
) -> Result<Outcome, Error> {
    let (program, shares_group) = (spec.command[0].clone(), spec.shares_group);
    spec.warn_of_survivors();
    let running = GuardedCommand::start(spec, Moment::of(until), adopt_orphans());
    let mut running = running.map_err(|error| Error::Io("cannot start the guard of the command", error))?;
    let (mut has_started, mut early_signal) = (false, None);
    let end = loop {
        tokio::select! {
            biased;
            event = running.next() => match event {
                Ok(pid) => {
                    has_started = true;
                    on_start(pid);
                    early_signal.into_iter().for_each(|signal| running.signal(signal, false));
                }
                Err(end) => break end,
            },
            renewed = renewal() => {
                let Some(renewed) = renewed else { break End::LeaseExpired };
                until = renewed;
                running.renew_lease(Moment::of(until));
            }
            () = overdue(until), if has_started => break End::LeaseExpired,
            signal = signals.next() => {
                let has_key = matches!(signal, Signal::INT | Signal::QUIT);
                if !has_started {
                    early_signal = Some(signal);
                } else if !(has_key && shares_group && is_in_foreground()) {
                    running.signal(signal, has_key); // otherwise the command has got it from the terminal
                }
            }
        }
    };
    let exit = running.terminate().await;
    match end {
        End::Exited(exit) => Ok(Outcome::Exited(exit)),
        End::LeaseExpired => Ok(Outcome::LeaseEnded(exit)),
        End::ExecFailed(error) => Err(ExecError(program, io::Error::from_raw_os_error(error)).into()),
        End::GuardFailed => Err(Error::Orphaned),
    }
}

/// Waits until the guard should have reported the end of the lease. It does not if it is paused.
async fn overdue(until: Instant) {
    sleep_until(until).await;
    sleep(GROUP_PAUSE).await; // after a pause of this process, first read whether the command has exited in time
}
