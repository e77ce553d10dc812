//! Starts the user's command when this node becomes the leader, and terminates the command when the leadership ends.
//!
//! Without a quorum, the election does not wait for the previous leader's command to exit. That command has a grace period in which to
//! exit. A new leader therefore waits for the grace period, plus a margin for clock drift, before it starts its own command.
//!
//! In a planned handover, the node leads until the command has exited. A lease that ends meanwhile leaves the command only the grace period.

use std::io;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::time::Duration;

use netbelt_base::backoff::Backoff;
use netbelt_base::helpers::or_never;
use netbelt_client::documents::CommandState;
use netbelt_node::net::driver::{Handle, Stopped};
use netbelt_protocols::bully::{Bully, Command, Event, Id, RoleName, Term};
use netbelt_wire::defaults::DRAIN;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::args::Args;
use super::check::{CheckOptions, Checks, Verdict};
use super::failures::{Failures, HEALTHY_RUN_TIME};
use super::guard::command_spec;
use super::standby::Standby;
use crate::guard::command::{CommandSpec, End, GuardedCommand, adopt_orphans};
use crate::guard::protocol::{CommandExit, Moment};
use crate::guard::watchdog::ExecError;

/// If the leader's command exits, it is restarted after a delay. The delay grows exponentially within this range.
const RESTART_PAUSE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(30);
/// A run of this length resets the restart backoff.
const STABLE_RUN_TIME: Duration = Duration::from_secs(10);
/// Interval at which a handover looks for processes that outlive the command's own process.
const SURVIVOR_POLL: Duration = Duration::from_millis(40);

/// Runs the command while this node is the leader.
pub(super) struct Supervisor {
    id: Id,
    spec: Option<CommandSpec>,
    adopts_orphans: bool,
    /// Time that a new leader waits for the previous leader's command to exit.
    start_delay: Duration,
    /// Time that a stopping leader waits for another node to take over.
    handover_timeout: Duration,
    /// Time that the command has to exit in a planned handover.
    stop_timeout: Duration,
    check: CheckOptions,
    lease: watch::Receiver<Lease>,
    failures: Failures,
    standby: Standby,
    node: SupervisorContext,
}

#[derive(Clone, Debug)]
pub(super) enum Report {
    Started {
        pid: i32,
    },
    /// A planned handover has begun.
    Stopping,
    CheckFailed {
        why: String,
        in_a_row: u32,
    },
    Ended {
        exit: Option<CommandExit>,
        by: EndedBy,
    },
}

/// The process that caused a command to exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndedBy {
    /// The command exited by itself.
    Itself,
    /// The node terminated the command, for example because the node lost its leadership or is shutting down.
    Elector,
    /// The guard process (a watchdog) terminated the command, because the leader's lease was not renewed in time.
    Guard,
    /// The node terminated the command, because it failed its check.
    Check,
}

/// The term of this leader and the time at which its lease ends. `None` if this node is not the leader.
type Lease = Option<(Term, Moment)>;

/// The reason why a command ended or was not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndReason {
    /// The node has lost its leadership.
    SteppedDown,
    /// The node is the leader of a new term, so the command must restart with the new fencing token.
    NewTerm(Term),
    Command(End),
    FailedCheck,
    /// A higher-ranked node waits to take over.
    Handover,
    /// The node is shutting down.
    Stopped,
}

/// The restart schedule of the command. `start_at` is the time of the latest planned start.
struct Restarts {
    start_at: Instant,
    backoff: Backoff,
}

impl Restarts {
    /// Schedules the restart of a command that exited at `now`. The delay doubles each time, and is reset after a run of `STABLE_RUN_TIME`.
    fn plan(&mut self, now: Instant) {
        if now.saturating_duration_since(self.start_at) >= STABLE_RUN_TIME {
            self.backoff.reset();
        }
        self.start_at = now + self.backoff.next_pause();
    }
}

/// The handles and channels that connect the supervisor to its node.
pub(super) struct SupervisorContext {
    pub(super) handle: Handle<Bully>,
    /// The instant at which the state machine's clock was zero.
    pub(super) epoch: Instant,
    pub(super) events: mpsc::UnboundedReceiver<Event>,
    /// Receives the term and each change of the command. `Ended` follows the exit of all its descendants.
    pub(super) report: Box<dyn Fn(u64, Report) + Send + Sync>,
    /// Publishes the state of the running command to the HTTP API.
    pub(super) command_state: watch::Sender<Option<CommandState>>,
    /// Cancelled by a stop signal, and together with `failed`.
    pub(super) stop: CancellationToken,
    /// Cancelled if the node fails, so that it cannot lead during a planned handover.
    pub(super) failed: CancellationToken,
}

impl SupervisorContext {
    /// Returns `None` if the node stops. Cancel safe.
    async fn next_event(&mut self) -> Option<Event> {
        let event = self.stop.run_until_cancelled(self.events.recv()).await?;
        if self.stop.is_cancelled() { None } else { event }
    }
}

impl Supervisor {
    pub(super) fn new(args: &Args, failures: Failures, standby: Standby, node: SupervisorContext) -> Self {
        let config = args.config();
        let spec = command_spec(args);
        spec.iter().for_each(CommandSpec::warn_of_survivors);
        let lease = config.lease();
        let adopts_orphans = spec.is_some() && adopt_orphans();
        let (lease_sender, lease_receiver) = watch::channel(None);
        let watch_handle = node.handle.clone();
        let epoch = node.epoch;
        // Publish the end time of the leader's lease after every state machine step, so that the guard process learns of renewals promptly.
        tokio::spawn(async move {
            let publish_lease = move |machine: &Bully| {
                let leads = machine.role() == RoleName::Leader;
                let until = match machine.leads_until() {
                    Some(until) => Moment::of(epoch + until.since_epoch()),
                    None if machine.config().quorum => Moment::NEVER, // a cluster of one node
                    // Without a quorum, the election has no leases. Create an artificial lease, which expires if this node hangs. The
                    // guard process then stops the command. This is needed because the peers replace a leader that hangs.
                    None => Moment::now() + lease,
                };
                let now = leads.then_some((machine.term(), until));
                lease_sender.send_if_modified(|before| std::mem::replace(before, now) != now);
                None::<()>
            };
            let _ = watch_handle.until(publish_lease).await; // returns when the driver stops
        });
        let start_delay = if config.quorum { Duration::ZERO } else { config.grace + config.margin() };
        let handover_timeout = config.timeout.min(DRAIN / 2);
        Self {
            id: config.id,
            spec,
            adopts_orphans,
            start_delay,
            handover_timeout,
            stop_timeout: args.stop_timeout,
            check: args.check.clone(),
            lease: lease_receiver,
            failures,
            standby,
            node,
        }
    }

    /// Runs until the node stops, or until the command exits and will not be restarted. In the second case, returns the exit code and
    /// the failures so far.
    pub(super) async fn run(mut self) -> Option<(u8, Failures)> {
        let code = self.follow().await;
        // Resign before exiting, so that another node can take over immediately. Otherwise the peers would have to wait for a timeout.
        let id = self.id;
        let left = async {
            let leads = |machine: &Bully| matches!(machine.role(), RoleName::Leader | RoleName::Leaving);
            if !self.node.handle.inspect(leads).await? {
                return Ok(());
            }
            self.node.handle.request(Command::Resign).await?;
            self.node.handle.request(Command::Ended).await?;
            self.node.handle.until(move |machine| is_handover_done(machine, id).then_some(())).await
        };
        let left: Result<Result<(), Stopped>, _> = tokio::time::timeout(self.handover_timeout, left).await;
        if left.is_err() {
            tracing::warn!("no other node took over in time: the other nodes elect a leader after the timeout");
        }
        code.map(|code| (code, self.failures))
    }

    async fn follow(&mut self) -> Option<u8> {
        let Some(spec) = self.spec.clone() else {
            while self.next_leadership().await.is_some() {}
            return None;
        };
        'idle: loop {
            let mut term = self.next_leadership().await?;
            let mut restarts =
                Restarts { start_at: Instant::now() + self.start_delay, backoff: Backoff::new(RESTART_PAUSE) };
            loop {
                let code = match self.run_command(&spec, term, restarts.start_at).await {
                    EndReason::Stopped => return None,
                    // The node is shutting down. The command has probably exited because it received the same stop signal.
                    EndReason::Command(End::Exited(_)) if self.node.stop.is_cancelled() => return None,
                    EndReason::SteppedDown => {
                        self.notify_command_ended().await;
                        continue 'idle;
                    }
                    EndReason::Handover => {
                        let _: Result<(), Stopped> = self.node.handle.request(Command::Yield { term }).await;
                        self.notify_command_ended().await;
                        continue 'idle;
                    }
                    EndReason::FailedCheck => {
                        self.failures.add_failed_check(Instant::now());
                        if self.standby.has_successor(&self.node.handle).await {
                            self.give_up_leadership().await;
                            continue 'idle;
                        }
                        restarts.plan(Instant::now());
                        continue;
                    }
                    EndReason::NewTerm(newer) => {
                        term = newer;
                        continue;
                    }
                    EndReason::Command(End::ExecFailed(error)) => {
                        let error = ExecError(spec.command[0].clone(), io::Error::from_raw_os_error(error));
                        tracing::error!("{error}");
                        error.describe().0
                    }
                    // The exit code is the one that a shell would report.
                    EndReason::Command(End::Exited(CommandExit::Code(code))) => code as u8,
                    EndReason::Command(End::Exited(CommandExit::Signal(signal))) => (128 + signal) as u8,
                    EndReason::Command(end @ (End::LeaseExpired | End::GuardFailed)) => {
                        if matches!(end, End::GuardFailed) && restarts.start_at.elapsed() < HEALTHY_RUN_TIME {
                            self.failures.add(Instant::now());
                        }
                        self.give_up_leadership().await;
                        continue 'idle;
                    }
                };
                if code != 0 && restarts.start_at.elapsed() < HEALTHY_RUN_TIME {
                    self.failures.add(Instant::now());
                } else {
                    self.failures.clear();
                }
                if !spec.restarts {
                    return Some(code);
                }
                if self.failures.keeps_failing() && self.node.handle.inspect(has_live_peer).await.ok()? {
                    self.give_up_leadership().await;
                    continue 'idle;
                }
                restarts.plan(Instant::now());
            }
        }
    }

    /// Waits until this node becomes the leader, and returns the term. Returns `None` if the node stops.
    async fn next_leadership(&mut self) -> Option<Term> {
        let machine = self.node.handle.clone();
        self.rest_if_failing().await;
        let mut pardon = pin!(self.standby.until_pardon(machine.clone(), self.failures.pardons()));
        loop {
            let next_rest = async {
                match self.spec {
                    None => self.standby.until_blocking_command(&machine).await,
                    Some(_) if self.failures.keeps_failing() => self.standby.next_rest(&machine).await,
                    Some(_) => std::future::pending().await,
                }
            };
            let event = tokio::select! {
                biased;
                event = self.node.next_event() => event?,
                rest = &mut pardon, if self.failures.has_failed() => {
                    if self.failures.keeps_failing() {
                        machine.request(Command::Lose { rest }).await.ok()?;
                    }
                    self.failures.pardon(Instant::now());
                    continue;
                }
                rest = next_rest => {
                    machine.request(Command::Lose { rest }).await.ok()?;
                    continue;
                }
            };
            match event {
                Event::Leader { leader, term, .. } => {
                    self.standby.on_leader(leader);
                    if leader == self.id {
                        return Some(term);
                    }
                    self.rest_if_failing().await;
                }
                Event::StepDown { .. } => self.notify_command_ended().await,
                Event::Handover { .. } | Event::Election { .. } | Event::PeerDown { .. } | Event::PeerUp { .. } => {}
            }
        }
    }

    async fn rest_if_failing(&self) {
        if self.failures.keeps_failing() {
            let _: Result<(), Stopped> = self.node.handle.request(Command::Lose { rest: self.standby.rest() }).await;
        }
    }

    /// Steps down as the leader, after the command has ended.
    async fn give_up_leadership(&self) {
        let _: Result<(), Stopped> = self.node.handle.request(Command::Lose { rest: Duration::ZERO }).await;
        self.notify_command_ended().await;
    }

    /// Notifies the election state machine that all processes of the command have exited.
    async fn notify_command_ended(&self) {
        let _: Result<(), Stopped> = self.node.handle.request(Command::Ended).await;
    }

    /// Starts the command at `start_at`, supervises it during `term`, and returns the reason why it ended.
    async fn run_command(&mut self, spec: &CommandSpec, term: Term, start_at: Instant) -> EndReason {
        tokio::select! {
            biased;
            why = interrupted(self.id, &mut self.node, term) => return why,
            () = tokio::time::sleep_until(start_at) => {}
        }
        // The node may have lost its leadership since it was elected, so check the current lease.
        let Some((lease_term, until)) = *self.lease.borrow_and_update() else { return EndReason::SteppedDown };
        if lease_term != term {
            return EndReason::NewTerm(lease_term);
        }
        let mut spec = spec.clone();
        spec.variables.push(("NETBELT_TERM", term.0.to_string()));
        let mut running = match GuardedCommand::start(spec, until, self.adopts_orphans) {
            Ok(running) => running,
            Err(error) => {
                tracing::error!("cannot start the guard of the command: {error}");
                return EndReason::Command(End::GuardFailed);
            }
        };
        let why = self.watch_command(&mut running, term, start_at).await;
        let has_started = self.node.command_state.borrow().is_some();
        if has_started && matches!(why, EndReason::Handover | EndReason::Stopped) {
            self.drain(&mut running, term).await;
        }
        let exit = running.terminate().await;
        self.node.command_state.send_replace(None);
        if has_started {
            let by = match why {
                EndReason::Command(End::Exited(_)) => EndedBy::Itself,
                EndReason::Command(End::LeaseExpired) => EndedBy::Guard,
                EndReason::FailedCheck => EndedBy::Check,
                EndReason::Command(End::ExecFailed(_) | End::GuardFailed)
                | EndReason::SteppedDown
                | EndReason::NewTerm(_)
                | EndReason::Handover
                | EndReason::Stopped => EndedBy::Elector,
            };
            (self.node.report)(term.0, Report::Ended { exit, by });
        }
        why
    }

    /// Renews the command's lease and checks the command, until there is a reason to end it.
    async fn watch_command(&mut self, running: &mut GuardedCommand, term: Term, start_at: Instant) -> EndReason {
        let mut checks = Checks::new(self.check.clone(), Instant::now());
        let mut is_healthy = false;
        loop {
            let is_passing = checks.is_passing();
            tokio::select! {
                biased;
                why = interrupted(self.id, &mut self.node, term) => return why,
                until = renewed(&mut self.lease, term) => match until {
                    Ok(until) => running.renew_lease(until),
                    Err(why) => return why,
                },
                () = tokio::time::sleep_until(start_at + HEALTHY_RUN_TIME), if !is_healthy && is_passing => {
                    is_healthy = true;
                    self.failures.clear();
                }
                event = running.next() => match event {
                    Ok(pid) => {
                        self.node.command_state.send_replace(Some(CommandState { pid, term: term.0 }));
                        (self.node.report)(term.0, Report::Started { pid });
                    }
                    Err(end) => return EndReason::Command(end),
                },
                verdict = checks.next() => match verdict {
                    None => checks.start(running),
                    Some(Verdict::Passed) => self.failures.set_check_failure(None),
                    Some(Verdict::Excused) => {}
                    Some(Verdict::Failed { why, in_a_row, is_final }) => {
                        self.failures.set_check_failure(Some(why.clone()));
                        (self.node.report)(term.0, Report::CheckFailed { why, in_a_row });
                        if is_final {
                            return EndReason::FailedCheck;
                        }
                    }
                },
            }
        }
    }

    /// Sends SIGTERM to the command, and renews its lease until all its processes have exited. Returns earlier if the lease ends, the
    /// node fails, or `stop_timeout` has passed.
    async fn drain(&mut self, running: &mut GuardedCommand, term: Term) {
        if self.stop_timeout.is_zero() || self.node.failed.is_cancelled() {
            return;
        }
        (self.node.report)(term.0, Report::Stopping);
        running.ask_to_exit();
        let mut timeout = pin!(tokio::time::sleep(self.stop_timeout));
        let mut next_scan = None;
        loop {
            tokio::select! {
                biased;
                () = self.node.failed.cancelled() => return,
                until = renewed(&mut self.lease, term) => match until {
                    Ok(until) => running.renew_lease(until),
                    Err(_) => return,
                },
                event = running.next() => match event {
                    Err(End::Exited(_)) => next_scan = Some(Instant::now()),
                    Ok(_) | Err(End::LeaseExpired | End::ExecFailed(_) | End::GuardFailed) => return,
                },
                () = or_never(next_scan.map(tokio::time::sleep_until)) => {
                    if !running.has_processes() {
                        return;
                    }
                    next_scan = Some(Instant::now() + SURVIVOR_POLL);
                }
                () = &mut timeout => {
                    let time = humantime::format_duration(self.stop_timeout);
                    tracing::warn!("the command still runs {time} after SIGTERM: ending it. To wait longer, raise --stop-timeout");
                    return;
                }
            }
        }
    }
}

/// Waits until the node stops, hands over, steps down, or becomes the leader of a term after `current`.
async fn interrupted(id: Id, node: &mut SupervisorContext, current: Term) -> EndReason {
    while let Some(event) = node.next_event().await {
        match event {
            Event::StepDown { term, .. } if term >= current => return EndReason::SteppedDown,
            Event::Handover { term } if term == current => return EndReason::Handover,
            Event::Leader { leader, term, .. } if leader == id && term > current => return EndReason::NewTerm(term),
            // Ignore events about other nodes, and late events about terms that have been handled already.
            Event::StepDown { .. } | Event::Handover { .. } | Event::Leader { .. } => {}
            Event::Election { .. } | Event::PeerDown { .. } | Event::PeerUp { .. } => {}
        }
    }
    EndReason::Stopped
}

/// Waits until the leader's lease for `term` is renewed or lost. Watches the lease directly, because disk writes delay election events.
async fn renewed(lease: &mut watch::Receiver<Lease>, term: Term) -> Result<Moment, EndReason> {
    lease.changed().await.map_err(|_| EndReason::Stopped)?;
    match *lease.borrow_and_update() {
        Some((lease_term, until)) if lease_term == term => Ok(until),
        Some((newer, _)) => Err(EndReason::NewTerm(newer)),
        None => Err(EndReason::SteppedDown),
    }
}

/// Returns true if another node is the leader, or if no peer is alive to take over.
fn is_handover_done(machine: &Bully, id: Id) -> bool {
    machine.leader().is_some_and(|leader| leader != id) || !has_live_peer(machine)
}

fn has_live_peer(machine: &Bully) -> bool {
    machine.peers().any(|(_, is_alive)| is_alive)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The wait before a restart must not count as running time of the command. Otherwise a long wait would reset the backoff.
    #[test]
    fn restart_delay_doubles_if_command_keeps_exiting() {
        let mut now = Instant::now();
        let mut restarts = Restarts { start_at: now, backoff: Backoff::new(RESTART_PAUSE) };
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
