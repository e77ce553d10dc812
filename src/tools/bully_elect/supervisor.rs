//! Starts the user's command when this node becomes the leader, and terminates the command when the leadership ends.
//!
//! Without `--quorum`, the election does not wait for the previous leader's command to exit. That command has a grace period in which to
//! exit. A new leader therefore waits for the grace period, plus a margin for clock drift, before it starts its own command.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use rustix::process::{getpid, set_child_subreaper};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::args::Args;
use super::guard::describe_exec_error;
use super::guard_protocol::Moment;
use super::guarded_command::{CommandEvent, CommandSpec, GuardedCommand};
use super::report::{CommandExit, EndedBy, Reporter};
use super::termination::has_children;
use crate::bully::{Bully, Command, Event, Id, RoleName, Term};
use crate::defaults::DRAIN;
use crate::http::bully::CommandState;
use crate::net::driver::{Handle, Stopped};
use crate::tools::entropy;

/// If the leader's command exits, it is restarted after a delay. The delay grows exponentially within this range.
const RESTART_PAUSE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(30);
/// A leader steps down if its command fails to start this many times in a row, so that another node can take over. The node then waits for
/// the maximum restart delay before it starts an election.
const MAX_FAILED_STARTS: u32 = 3;
/// A command that has run this long counts as healthy, which resets the restart backoff.
const STABLE_RUN_TIME: Duration = Duration::from_secs(10);

/// Runs the command while this node is the leader.
pub(super) struct Supervisor {
    id: Id,
    spec: Option<CommandSpec>,
    restart: bool,
    /// Time that a new leader waits for the previous leader's command to exit.
    start_delay: Duration,
    /// Time that a stopping leader waits for another node to take over.
    handover_timeout: Duration,
    handle: Handle<Bully>,
    events: mpsc::UnboundedReceiver<Event>,
    lease: watch::Receiver<Lease>,
    reporter: Reporter,
    command_state: watch::Sender<Option<CommandState>>,
    stop: CancellationToken,
}

/// The term of this leader and the time at which its lease ends. `None` if this node is not the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Lease(Option<(Term, Moment)>);

/// The reason why a command ended or was not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndReason {
    /// The node has lost its leadership.
    SteppedDown,
    /// The node is the leader of a new term, so the command must restart with the new fencing token.
    NewTerm(Term),
    /// The command has exited by itself.
    Exited(CommandExit),
    /// The command could not be executed. Contains the OS error number.
    ExecFailed(i32),
    /// The guard process, which supervises the command, ended the run. Either the guard failed, or the leader's lease expired.
    Guard(EndedBy),
    /// The node is shutting down.
    Stopped,
}

/// The restart schedule of the command. `start_at` is the time of the latest planned start. `delay` is the wait after the next exit.
struct Restarts {
    start_at: Instant,
    delay: Duration,
}

impl Restarts {
    /// Schedules the restart of a command that exited at `now`. The delay doubles each time, and is reset after a run of `STABLE_RUN_TIME`.
    fn plan(&mut self, now: Instant) {
        if now.saturating_duration_since(self.start_at) >= STABLE_RUN_TIME {
            self.delay = *RESTART_PAUSE.start();
        }
        self.start_at = now + self.delay;
        self.delay = Duration::min(2 * self.delay, *RESTART_PAUSE.end());
    }
}

/// The handles and channels that connect the supervisor to its node.
pub(super) struct SupervisorContext {
    pub(super) handle: Handle<Bully>,
    /// The instant at which the state machine's clock was zero.
    pub(super) epoch: Instant,
    pub(super) events: mpsc::UnboundedReceiver<Event>,
    pub(super) reporter: Reporter,
    /// Publishes the state of the running command to the HTTP API.
    pub(super) command_state: watch::Sender<Option<CommandState>>,
    pub(super) stop: CancellationToken,
}

impl Supervisor {
    pub(super) fn new(args: &Args, context: SupervisorContext) -> Self {
        let config = args.config();
        let lease = config.lease();
        let spec = (!args.command.is_empty()).then(|| CommandSpec {
            command: args.command.clone(),
            id: args.id.0,
            // Send SIGKILL before the grace period ends, because killing takes time, especially on a busy machine.
            kill_after: config.grace - Duration::min(config.grace / 5, config.timeout / 20),
            ack_timeout: lease,
            prints_on_stderr: args.common.json,
            adopts_orphans: !has_children() && set_child_subreaper(Some(getpid())).is_ok(),
        });
        let SupervisorContext { handle, epoch, events, reporter, command_state, stop } = context;
        let (lease_sender, lease_receiver) = watch::channel(Lease(None));
        let watch_handle = handle.clone();
        // Publish the end time of the leader's lease after every state machine step, so that the guard process learns of renewals promptly.
        tokio::spawn(async move {
            let publish_lease = move |machine: &Bully| {
                let leads = machine.role() == RoleName::Leader;
                let until = match machine.leads_until() {
                    Some(until) => Moment::of(epoch + until.since_epoch()),
                    None if machine.config().quorum => Moment::NEVER, // a cluster of one node
                    // Without `--quorum`, the election has no leases. Create an artificial lease, which expires if this node hangs. The
                    // guard process then stops the command. This is needed because the peers replace a leader that hangs.
                    None => Moment::now() + lease,
                };
                let now = Lease(leads.then_some((machine.term(), until)));
                lease_sender.send_if_modified(|before| std::mem::replace(before, now) != now);
                None::<()>
            };
            let _ = watch_handle.until(publish_lease).await; // returns when the driver stops
        });
        let start_delay = if config.quorum { Duration::ZERO } else { config.grace + config.margin() };
        let handover_timeout = config.timeout.min(DRAIN / 2);
        let (id, restart) = (args.id, args.restart);
        Self {
            id,
            spec,
            restart,
            start_delay,
            handover_timeout,
            handle,
            events,
            lease: lease_receiver,
            reporter,
            command_state,
            stop,
        }
    }

    /// Runs until the node stops, or until the command exits and will not be restarted. In the second case, returns the exit code.
    pub(super) async fn run(mut self) -> Option<u8> {
        let code = self.follow().await;
        // Resign before exiting, so that another node can take over immediately. Otherwise the peers would have to wait for a timeout.
        let id = self.id;
        let left = async {
            let leads = |machine: &Bully| matches!(machine.role(), RoleName::Leader | RoleName::Leaving);
            if !self.handle.inspect(leads).await? {
                return Ok(());
            }
            self.handle.request(Command::Resign).await?;
            self.handle.request(Command::Ended).await?;
            self.handle.until(move |machine| is_handover_done(machine, id).then_some(())).await
        };
        let left: Result<Result<(), Stopped>, _> = tokio::time::timeout(self.handover_timeout, left).await;
        if left.is_err() {
            tracing::warn!("no other node took over in time: the other nodes elect a leader after the timeout");
        }
        code
    }

    async fn follow(&mut self) -> Option<u8> {
        let Some(spec) = self.spec.clone() else {
            while self.next_leadership().await.is_some() {}
            return None;
        };
        'idle: loop {
            let mut term = self.next_leadership().await?;
            let mut restarts = Restarts { start_at: Instant::now() + self.start_delay, delay: *RESTART_PAUSE.start() };
            let mut failures = 0;
            loop {
                match self.run_command(&spec, term, restarts.start_at).await {
                    EndReason::Stopped => return None,
                    // The node is shutting down. The command has probably exited because it received the same stop signal.
                    EndReason::Exited(_) if self.stop.is_cancelled() => return None,
                    EndReason::SteppedDown => {
                        self.notify_command_ended().await;
                        continue 'idle;
                    }
                    EndReason::NewTerm(newer) => term = newer,
                    EndReason::ExecFailed(error) => {
                        let error = io::Error::from_raw_os_error(error);
                        let (code, why) = describe_exec_error(&spec.command[0], &error);
                        tracing::error!("{why}");
                        failures += 1;
                        if !self.restart {
                            return Some(code);
                        }
                        if failures == MAX_FAILED_STARTS {
                            self.give_up_leadership(*RESTART_PAUSE.end()).await; // let a healthy node take over
                            continue 'idle;
                        }
                        restarts.plan(Instant::now());
                    }
                    EndReason::Exited(_) if self.restart => {
                        failures = 0;
                        restarts.plan(Instant::now());
                    }
                    EndReason::Exited(exit) => return Some(shell_exit_code(exit)),
                    EndReason::Guard(_) => {
                        self.give_up_leadership(Duration::ZERO).await;
                        continue 'idle;
                    }
                }
            }
        }
    }

    /// Waits until this node becomes the leader, and returns the term. Returns `None` if the node stops.
    async fn next_leadership(&mut self) -> Option<Term> {
        loop {
            let event = tokio::select! {
                biased;
                () = self.stop.cancelled() => return None,
                event = self.events.recv() => event?,
            };
            match event {
                Event::Leader { leader, term, .. } if leader == self.id => return Some(term),
                Event::StepDown { .. } => self.notify_command_ended().await,
                Event::Leader { .. } | Event::Election { .. } | Event::PeerDown { .. } | Event::PeerUp { .. } => {}
            }
        }
    }

    /// Steps down as the leader, and starts no election for the duration `rest`. Called if the guard fails or the command cannot start.
    async fn give_up_leadership(&self, rest: Duration) {
        let _ = self.handle.request(Command::Lose { rest }).await; // fails only if the driver has stopped
        self.notify_command_ended().await;
    }

    /// Notifies the election state machine that all processes of the command have exited.
    async fn notify_command_ended(&self) {
        let _: Result<(), Stopped> = self.handle.request(Command::Ended).await;
    }

    /// Starts the command at `start_at`, supervises it during `term`, and returns the reason why it ended.
    async fn run_command(&mut self, spec: &CommandSpec, term: Term, start_at: Instant) -> EndReason {
        tokio::select! {
            biased;
            why = interrupted(self.id, &mut self.events, &self.stop, term) => return why,
            () = tokio::time::sleep_until(start_at) => {}
        }
        // The node may have lost its leadership since it was elected, so check the current lease.
        let Lease(Some((lease_term, until))) = *self.lease.borrow_and_update() else { return EndReason::SteppedDown };
        if lease_term != term {
            return EndReason::NewTerm(lease_term);
        }
        let mark = match entropy() {
            Ok(mark) => format!("bully-{mark:016x}"),
            Err(failure) => {
                tracing::error!("cannot start the command: {failure}");
                return EndReason::Guard(EndedBy::Elector);
            }
        };
        let mut running = match GuardedCommand::start(spec, term.0, mark, until) {
            Ok(running) => running,
            Err(error) => {
                tracing::error!("cannot start the guard of the command: {error}");
                return EndReason::Guard(EndedBy::Elector);
            }
        };
        let mut has_started = false;
        let why = loop {
            let event = tokio::select! {
                biased;
                why = interrupted(self.id, &mut self.events, &self.stop, term) => break why,
                until = renewed(&mut self.lease, term) => match until {
                    Ok(until) => {
                        running.renew_lease(until);
                        continue;
                    }
                    Err(why) => break why,
                },
                event = running.next() => event,
            };
            match event {
                CommandEvent::Started(pid) => {
                    has_started = true;
                    self.command_state.send_replace(Some(CommandState { pid, term: term.0 }));
                    self.reporter.command_started(term.0, pid);
                }
                CommandEvent::Exited(exit) => break EndReason::Exited(exit),
                CommandEvent::ExecFailed(error) => break EndReason::ExecFailed(error),
                CommandEvent::LeaseExpired => break EndReason::Guard(EndedBy::Guard),
                CommandEvent::GuardFailed => break EndReason::Guard(EndedBy::Elector),
            }
        };
        let exit = running.terminate().await;
        self.command_state.send_replace(None);
        if has_started {
            let by = match why {
                EndReason::Exited(_) => EndedBy::Itself,
                EndReason::Guard(by) => by,
                EndReason::SteppedDown | EndReason::NewTerm(_) | EndReason::Stopped | EndReason::ExecFailed(_) => {
                    EndedBy::Elector
                }
            };
            self.reporter.command_ended(term.0, exit, by);
        }
        why
    }
}

/// Waits until the node stops, steps down, or becomes the leader of a term after `current`.
async fn interrupted(
    id: Id,
    events: &mut mpsc::UnboundedReceiver<Event>,
    stop: &CancellationToken,
    current: Term,
) -> EndReason {
    loop {
        let event = tokio::select! {
            biased;
            () = stop.cancelled() => return EndReason::Stopped,
            event = events.recv() => event,
        };
        match event {
            None => return EndReason::Stopped,
            Some(Event::StepDown { term, .. }) if term >= current => return EndReason::SteppedDown,
            Some(Event::Leader { leader, term, .. }) if leader == id && term > current => {
                return EndReason::NewTerm(term);
            }
            // Ignore events about other nodes, and late events about terms that have been handled already.
            Some(
                Event::StepDown { .. }
                | Event::Leader { .. }
                | Event::Election { .. }
                | Event::PeerDown { .. }
                | Event::PeerUp { .. },
            ) => {}
        }
    }
}

/// Waits until the leader's lease for `term` is renewed or lost. Watches the lease directly, because disk writes delay election events.
async fn renewed(lease: &mut watch::Receiver<Lease>, term: Term) -> Result<Moment, EndReason> {
    if lease.changed().await.is_err() {
        return Err(EndReason::Stopped);
    }
    match *lease.borrow_and_update() {
        Lease(Some((lease_term, until))) if lease_term == term => Ok(until),
        Lease(Some((newer, _))) => Err(EndReason::NewTerm(newer)),
        Lease(None) => Err(EndReason::SteppedDown),
    }
}

/// Returns true if another node is the leader, or if no peer is alive to take over.
fn is_handover_done(machine: &Bully, id: Id) -> bool {
    machine.leader().is_some_and(|leader| leader != id) || !machine.peers().any(|(_, is_alive)| is_alive)
}

/// Converts an exit status to the exit code that a shell would report.
fn shell_exit_code(exit: CommandExit) -> u8 {
    match exit {
        CommandExit::Code(code) => u8::try_from(code).unwrap_or(1),
        CommandExit::Signal(signal) => u8::try_from(128 + signal).unwrap_or(255),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The wait before a restart must not count as running time of the command. Otherwise a long wait would reset the backoff.
    #[test]
    fn restart_delay_doubles_if_command_keeps_exiting() {
        let mut now = Instant::now();
        let mut restarts = Restarts { start_at: now, delay: *RESTART_PAUSE.start() };
        let mut exits_after = |ran: Duration| {
            now = restarts.start_at + ran;
            restarts.plan(now);
            (restarts.start_at - now).as_millis()
        };
        let pauses: Vec<_> = (0..11).map(|_| exits_after(Duration::from_millis(5))).collect();
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000, 30_000]);
        assert_eq!(exits_after(STABLE_RUN_TIME), 100);
    }
}
