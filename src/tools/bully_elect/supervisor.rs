//! Adds the addresses and starts the command when this node becomes the leader, and ends both when the leadership ends.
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
use netbelt_node::bully::api::ServiceState;
use netbelt_node::net::driver::{Handle, Stopped};
use netbelt_protocols::bully::{Bully, Command, Event, Id, RoleName, Term};
use netbelt_wire::defaults::DRAIN;
use rustix::process::Signal;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::address::Holder;
use super::args::Args;
use super::check::{CheckOptions, Checks, Verdict};
use super::failures::{Failures, HEALTHY_RUN_TIME};
use super::guard::command_spec;
use super::lease::Lease;
use super::report::{EndedBy, Report, Reporter};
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

/// The exit code of a command that has exited with 0 before it passed its check.
const UNCHECKED_EXIT: u8 = 1;

/// Holds the addresses and runs the command while this node is the leader.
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
    stop_signal: Signal,
    check: CheckOptions,
    failures: Failures,
    standby: Standby,
    node: SupervisorContext,
}

/// The reason why a command ended or was not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndReason {
    /// The node has lost its leadership.
    SteppedDown,
    /// The node is the leader of a new term, so the command must restart with the new fencing token.
    NewTerm(Term),
    Command(End),
    FailedCheck,
    /// The command has exited before it passed its check.
    Unchecked(CommandExit),
    /// Another node waits to take over.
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
    pub(super) lease: watch::Receiver<Lease>,
    pub(super) events: mpsc::UnboundedReceiver<Event>,
    /// `Report::Ended` follows the exit of all descendants of the command.
    pub(super) reporter: Reporter,
    pub(super) holder: Option<Holder>,
    pub(super) service: watch::Sender<ServiceState>,
    /// Publishes the state of the running command to the HTTP API.
    pub(super) command_state: watch::Sender<Option<CommandState>>,
    /// Cancelled by a stop signal, and together with `failed`.
    pub(super) stop: CancellationToken,
    /// Cancelled if the node fails, so that it cannot lead during a planned handover.
    pub(super) failed: CancellationToken,
}

impl Supervisor {
    pub(super) fn new(args: &Args, failures: Failures, standby: Standby, node: SupervisorContext) -> Self {
        let config = args.config();
        let spec = command_spec(args);
        spec.iter().for_each(CommandSpec::warn_of_survivors);
        let adopts_orphans = spec.is_some() && adopt_orphans();
        let start_delay = if config.quorum { Duration::ZERO } else { config.grace + config.margin() };
        let handover_timeout = config.timeout.min(DRAIN / 2);
        Self {
            id: config.id,
            spec,
            adopts_orphans,
            start_delay,
            handover_timeout,
            stop_timeout: args.stop_timeout,
            stop_signal: args.stop_signal,
            check: args.check.clone(),
            failures,
            standby,
            node,
        }
    }

    /// Runs until the node stops, or until the command exits and will not be restarted. In the second case, returns the exit code and
    /// the failures so far.
    pub(super) async fn run(mut self) -> Option<(u8, Failures)> {
        let code = match self.spec.clone() {
            Some(spec) => self.supervise_command(&spec).await,
            None => {
                self.supervise_addresses().await;
                None
            }
        };
        self.node.service.send_modify(|service| service.is_stopping = true); // no peer may wait for this node
        let is_released = self.release_addresses().await;
        // Resign before exiting, so that another node can take over immediately. Otherwise the peers would have to wait for a timeout.
        let id = self.id;
        let left = async {
            let leads = |machine: &Bully| matches!(machine.role(), RoleName::Leader | RoleName::Leaving);
            if !self.node.handle.inspect(leads).await? {
                return Ok(());
            }
            self.node.handle.request(Command::Resign).await?;
            if !is_released {
                return Ok(());
            }
            self.node.handle.request(Command::Ended).await?;
            self.node.handle.until(move |machine| is_handover_done(machine, id).then_some(())).await
        };
        let left: Result<Result<(), Stopped>, _> = tokio::time::timeout(self.handover_timeout, left).await;
        if left.is_err() {
            tracing::warn!("no other node took over in time: the other nodes elect a leader after the timeout");
        }
        code.map(|code| (code, self.failures))
    }

    /// Follows the leadership of a node without a command, until the node stops.
    async fn supervise_addresses(&mut self) {
        while let Some(mut term) = self.next_leadership().await {
            let mut hold = pin!(tokio::time::sleep(self.start_delay));
            let mut is_holding = false;
            loop {
                tokio::select! {
                    biased;
                    why = interrupted(self.id, &mut self.node.events, &self.node.stop, term) => match why {
                        EndReason::NewTerm(newer) => term = newer,
                        EndReason::Stopped => return,
                        EndReason::SteppedDown | EndReason::Handover | EndReason::Command(_) | EndReason::FailedCheck | EndReason::Unchecked(_) => break,
                    },
                    () = &mut hold, if !is_holding => {
                        is_holding = true;
                        self.hold_addresses().await;
                    }
                }
            }
            self.notify_service_ended().await;
        }
    }

    async fn hold_addresses(&self) {
        if let Some(holder) = &self.node.holder {
            holder.hold().await;
        }
    }

    /// Returns true if the addresses are gone.
    async fn release_addresses(&self) -> bool {
        match &self.node.holder {
            Some(holder) => holder.release().await,
            None => true,
        }
    }

    async fn supervise_command(&mut self, spec: &CommandSpec) -> Option<u8> {
        'idle: loop {
            let mut term = self.next_leadership().await?;
            let mut restarts =
                Restarts { start_at: Instant::now() + self.start_delay, backoff: Backoff::new(RESTART_PAUSE) };
            loop {
                let why = self.run_command(spec, term, restarts.start_at).await;
                let code = match why {
                    EndReason::Stopped => return None,
                    // The node is shutting down. The command has probably exited because it received the same stop signal.
                    EndReason::Command(End::Exited(_)) | EndReason::Unchecked(_) if self.node.stop.is_cancelled() => {
                        return None;
                    }
                    EndReason::SteppedDown => {
                        self.notify_service_ended().await;
                        continue 'idle;
                    }
                    EndReason::Handover => {
                        let _: Result<(), Stopped> = self.node.handle.request(Command::Yield { term }).await;
                        self.notify_service_ended().await;
                        continue 'idle;
                    }
                    EndReason::FailedCheck => {
                        self.failures.add_failed_check();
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
                    EndReason::Unchecked(CommandExit::Code(0)) => {
                        tracing::error!(
                            "the command has exited before it passed its check. A service must stay in the foreground"
                        );
                        UNCHECKED_EXIT
                    }
                    // The exit code is the one that a shell would report.
                    EndReason::Command(End::Exited(exit)) | EndReason::Unchecked(exit) => match exit {
                        CommandExit::Code(code) => code as u8,
                        CommandExit::Signal(signal) => (128 + signal) as u8,
                    },
                    EndReason::Command(end @ (End::LeaseExpired | End::GuardFailed)) => {
                        if matches!(end, End::GuardFailed) && restarts.start_at.elapsed() < HEALTHY_RUN_TIME {
                            self.failures.add();
                        }
                        self.give_up_leadership().await;
                        continue 'idle;
                    }
                };
                if matches!(why, EndReason::Unchecked(_))
                    || (code != 0 && restarts.start_at.elapsed() < HEALTHY_RUN_TIME)
                {
                    self.failures.add();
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
        if self.failures.has_failed() {
            machine.request(Command::ForgoTakeovers).await.ok()?;
        }
        self.rest_if_failing().await;
        let mut pardon = pin!(self.standby.until_pardon(machine.clone()));
        loop {
            let event = tokio::select! {
                biased;
                event = next_event(&mut self.node.events, &self.node.stop) => event?,
                rest = &mut pardon, if self.failures.has_failed() => {
                    if self.failures.keeps_failing() {
                        machine.request(Command::Lose { rest }).await.ok()?;
                    }
                    self.failures.pardon();
                    continue;
                }
                rest = self.standby.next_rest(&machine), if self.failures.keeps_failing() => {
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
                Event::StepDown { .. } => self.notify_service_ended().await,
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
        self.notify_service_ended().await;
    }

    /// Removes the addresses, and lets the machine release its peers. All processes of the command must have exited.
    async fn notify_service_ended(&self) {
        if self.release_addresses().await {
            let _: Result<(), Stopped> = self.node.handle.request(Command::Ended).await;
        }
    }

    /// Starts the command at `start_at`, supervises it during `term`, and returns the reason why it ended.
    async fn run_command(&mut self, spec: &CommandSpec, term: Term, start_at: Instant) -> EndReason {
        tokio::select! {
            biased;
            why = interrupted(self.id, &mut self.node.events, &self.node.stop, term) => return why,
            () = tokio::time::sleep_until(start_at) => {}
        }
        self.hold_addresses().await;
        // The node may have lost its leadership since it was elected, so check the current lease.
        let Some((lease_term, until)) = *self.node.lease.borrow_and_update() else { return EndReason::SteppedDown };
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
        self.node.service.send_modify(|service| {
            service.awaits_command = true;
            // Only a standby keeps it. Otherwise its peers would never take this node for a successor.
            service.check_failure.take_if(|_| why != EndReason::FailedCheck);
        });
        let has_started = self.node.command_state.borrow().is_some();
        if has_started && matches!(why, EndReason::Handover | EndReason::Stopped) {
            self.drain(&mut running, term).await;
        }
        let exit = running.terminate().await;
        self.node.command_state.send_replace(None);
        if has_started {
            let by = match why {
                EndReason::Command(End::Exited(_)) | EndReason::Unchecked(_) => EndedBy::Itself,
                EndReason::Command(End::LeaseExpired) => EndedBy::Guard,
                EndReason::FailedCheck => EndedBy::Check,
                EndReason::Command(End::ExecFailed(_) | End::GuardFailed)
                | EndReason::SteppedDown
                | EndReason::NewTerm(_)
                | EndReason::Handover
                | EndReason::Stopped => EndedBy::Elector,
            };
            self.node.reporter.command(term.0, Report::Ended { exit, by });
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
                why = interrupted(self.id, &mut self.node.events, &self.node.stop, term) => return why,
                until = renewed(&mut self.node.lease, term) => match until {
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
                        self.node.reporter.command(term.0, Report::Started { pid });
                        self.node.service.send_modify(|service| service.awaits_command = !checks.has_passed());
                    }
                    Err(End::Exited(exit)) if !checks.has_passed() => return EndReason::Unchecked(exit),
                    Err(end) => return EndReason::Command(end),
                },
                verdict = checks.next() => match verdict {
                    None => checks.start(|script| running.check(script)),
                    Some(Verdict::Passed) => {
                        self.failures.set_check_failure(None);
                        self.node.service.send_modify(|service| service.awaits_command = false);
                    }
                    Some(Verdict::Excused) => {}
                    Some(Verdict::Failed { why, in_a_row, is_final }) => {
                        self.failures.set_check_failure(Some(why.clone()));
                        self.node.reporter.command(term.0, Report::CheckFailed { why, in_a_row });
                        if is_final {
                            return EndReason::FailedCheck;
                        }
                    }
                },
            }
        }
    }

    /// Sends the stop signal to the command, and renews its lease until all its processes have exited. Returns earlier if the lease ends, the
    /// node fails, or `stop_timeout` has passed.
    async fn drain(&mut self, running: &mut GuardedCommand, term: Term) {
        if self.stop_timeout.is_zero() || self.node.failed.is_cancelled() {
            return;
        }
        self.node.reporter.command(term.0, Report::Stopping);
        running.ask_to_exit(self.stop_signal);
        let mut timeout = pin!(tokio::time::sleep(self.stop_timeout));
        let mut next_scan = None;
        loop {
            tokio::select! {
                biased;
                () = self.node.failed.cancelled() => return,
                until = renewed(&mut self.node.lease, term) => match until {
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
                    tracing::warn!("the command still runs {time} after the stop signal: ending it. To wait longer, raise --stop-timeout");
                    return;
                }
            }
        }
    }
}

/// Returns `None` if the node stops. Cancel safe.
async fn next_event(events: &mut mpsc::UnboundedReceiver<Event>, stop: &CancellationToken) -> Option<Event> {
    let event = stop.run_until_cancelled(events.recv()).await?;
    if stop.is_cancelled() { None } else { event }
}

/// Waits until the node stops, hands over, steps down, or becomes the leader of a term after `current`.
async fn interrupted(
    id: Id,
    events: &mut mpsc::UnboundedReceiver<Event>,
    stop: &CancellationToken,
    current: Term,
) -> EndReason {
    while let Some(event) = next_event(events, stop).await {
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
