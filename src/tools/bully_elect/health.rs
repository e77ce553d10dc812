//! Derives the fitness of a node with addresses from their carriers, and from its check if it has no command.

use std::time::Duration;

use netbelt_base::helpers::or_never;
use netbelt_client::documents::Fitness;
use netbelt_node::bully::api::ServiceState;
use netbelt_protocols::bully::Id;
use rustix::process::getpid;
use tokio::sync::watch;
use tokio::time::Instant;

use super::address::LinkFault;
use super::args::Args;
use super::check::{Checks, Verdict};
use super::report::Reporter;
use crate::guard::check::Check;

/// To move a command costs more than to move an address, so a lost carrier counts only after this time.
const CARRIER_DELAY_WITH_COMMAND: Duration = Duration::from_secs(3);
/// A service that has failed, or has not been seen yet, is healthy after this many passed checks in a row.
const PASSES: u32 = 2;

pub(super) struct Health {
    id: Id,
    /// `None` if the supervisor runs them, beside the command.
    checks: Option<Checks>,
    passes: u32,
    is_passing: bool,
    /// Why the service has failed for good. `None` also if it has had too few checks.
    check_fault: Option<String>,
    link_fault: LinkFault,
    carrier_delay: Duration,
    service: watch::Sender<ServiceState>,
    reporter: Reporter,
}

impl Health {
    pub(super) fn new(args: &Args, service: watch::Sender<ServiceState>, reporter: Reporter) -> Self {
        let has_command = !args.command.is_empty();
        let checks = (!has_command).then(|| Checks::of_running_service(args.check.clone()));
        let health = Self {
            id: args.id,
            is_passing: checks.as_ref().is_none_or(Checks::is_passing),
            checks,
            passes: 0,
            check_fault: None,
            link_fault: None,
            carrier_delay: if has_command { CARRIER_DELAY_WITH_COMMAND } else { Duration::ZERO },
            service,
            reporter,
        };
        health.publish();
        health
    }

    /// Runs until the holder of the addresses has ended.
    pub(super) async fn run(mut self, mut link: watch::Receiver<LinkFault>) {
        let mut counts_at = None;
        loop {
            tokio::select! {
                changed = link.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    if link.borrow_and_update().is_some() {
                        counts_at.get_or_insert(Instant::now() + self.carrier_delay);
                    } else {
                        counts_at = None;
                        self.link_fault = None;
                    }
                }
                () = or_never(counts_at.map(tokio::time::sleep_until)) => {
                    counts_at = None;
                    self.link_fault.clone_from(&link.borrow());
                }
                verdict = or_never(self.checks.as_mut().map(Checks::next)) => self.on_check(verdict),
            }
            self.publish();
        }
    }

    fn on_check(&mut self, verdict: Option<Verdict>) {
        let failure = match verdict {
            None => return self.start_check(),
            Some(Verdict::Excused) => return,
            Some(Verdict::Passed) => {
                self.passes = PASSES.min(self.passes + 1);
                if self.passes == PASSES {
                    self.is_passing = true;
                    self.check_fault = None;
                }
                None
            }
            Some(Verdict::Failed { why, is_final, .. }) => {
                self.passes = 0;
                if is_final {
                    self.is_passing = false;
                    self.check_fault.get_or_insert_with(|| format!("its check fails ({why})"));
                }
                Some(why)
            }
        };
        self.service.send_modify(|service| service.check_failure = failure);
    }

    fn start_check(&mut self) {
        // As the first process of a container, this one adopts the daemons of earlier checks.
        netbelt_os::process::reap_all_but(getpid());
        let variables = [("NETBELT_ID", self.id.to_string().into())];
        if let Some(checks) = &mut self.checks {
            checks.start(|script| Check::start(script, variables.into_iter()));
        }
    }

    fn publish(&self) {
        let (fitness, why) = match &self.link_fault {
            Some(why) => (Fitness::NoCarrier, Some(why)),
            None if self.is_passing => (Fitness::Healthy, None),
            None => (Fitness::Failing, self.check_fault.as_ref()),
        };
        let warning = why.map(|why| format!("this node is unhealthy: {why}"));
        let had_warning = self.service.borrow().health_warning.is_some();
        match why {
            Some(why) if self.service.borrow().health_warning != warning => self.reporter.unhealthy(why),
            None if had_warning => self.reporter.healthy(),
            Some(_) | None => {}
        }
        self.service.send_modify(|service| {
            service.fitness = fitness;
            service.health_warning = warning;
        });
    }
}
