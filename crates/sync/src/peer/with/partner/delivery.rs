//! Connects the source of a backup with its destination.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netbelt_base::ssh::Ssh;
use netbelt_base::threads;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tokio::time::Instant;

use super::Partner;
use crate::backup::destination::Destination;
use crate::peer::backup::receiver::{Arrival, Order, Receiver};
use crate::peer::backup::wire::{self, Control, Local, MAX_SILENCE, Pace};
use crate::peer::control::START_TIMEOUT;
use crate::peer::error::{Error, cannot};
use crate::peer::with::messages::{self, Delivery, Query};
use crate::peer::with::side::Sides;
use crate::peer::with::{PartnerError, target};

/// The last release whose agent lacks [`Query::Deliver`], without its patch number.
const OLD_RELEASE: &str = "0.8.";
/// How long a run that is stopped waits for the backup to save the files that have arrived.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Likewise for a run that has failed on the source.
const FAILURE_TIMEOUT_SECONDS: u64 = 60;

impl Partner {
    /// Runs `work` on another thread, with the backup that `ssh` has just described, and ends the agent. A local backup runs in this
    /// process. If the future is dropped, the next call of the destination fails.
    ///
    /// A failure of the backup or of the connection takes precedence over the error of `work`, which counts as one of the source.
    pub(super) async fn deliver<T: Send + 'static>(
        &mut self,
        ssh: Ssh,
        sides: &Sides,
        order: Order,
        work: impl FnOnce(&dyn Destination) -> io::Result<T> + Send + 'static,
    ) -> Result<T, PartnerError> {
        let result = match &self.login {
            None => {
                let (_, result) = tokio::join!(ssh.close(), self.deliver_here(sides, order, work));
                result?
            }
            Some(login) if self.agent_version.starts_with(OLD_RELEASE) => {
                let error = login.other_version(format!("version {}", self.agent_version));
                ssh.close().await;
                return Err(error.into());
            }
            Some(_) => self.deliver_there(ssh, order, work).await?,
        };
        Ok(result.map_err(|error| error.downcast::<Error>().unwrap_or_else(cannot("back up", &self.dir)))?)
    }

    async fn deliver_here<T: Send + 'static>(
        &self,
        sides: &Sides,
        order: Order,
        work: impl FnOnce(&dyn Destination) -> T + Send + 'static,
    ) -> Result<T, PartnerError> {
        let root = target::resolve(&self.target.path).map_err(|error| Error::System("resolve the path", error))?;
        let is_prepared = sides.there.id().is_some();
        let arrival = Arrival { root: root.clone(), is_prepared, is_remote: false, patience: START_TIMEOUT };
        let stopper = Stopper(Arc::default());
        let control = Arc::clone(&stopper.0);
        let rate = self.options.settings.rate;
        let run = move || {
            let local = Local::new(Receiver::open(arrival, order)?, rate, &control);
            let result = work(&local);
            local.end().map(|()| result)
        };
        messages::in_thread(|| Ok(run())).await?.map_err(|error| {
            let error = Receiver::explain(&root, error);
            // Only the exit code 1 of an agent is passed on to the user.
            let code = matches!(error, Error::Rejected(_)).then_some(1);
            PartnerError::Failed { target: self.target.clone(), why: error.to_string(), code }
        })
    }

    async fn deliver_there<T: Send + 'static>(
        &mut self,
        ssh: Ssh,
        order: Order,
        work: impl FnOnce(&dyn Destination) -> io::Result<T> + Send + 'static,
    ) -> Result<io::Result<T>, PartnerError> {
        let pace = Pace { rate: self.options.settings.rate, compresses: self.options.settings.compresses };
        // After a lost connection, the previous agent keeps the lock until it notices that.
        let patience = if self.has_lost_agent { 2 * MAX_SILENCE } else { START_TIMEOUT };
        let query = Query::Deliver(Delivery { version: wire::VERSION, order, pace, patience });
        let (remote, pump) = wire::connect(pace);
        let mut agent = Agent { ssh: Some(ssh), has_lanes: AtomicBool::new(false) };
        let Ssh { input, output, .. } = agent.ssh.as_mut().expect("it has just been set");
        let carry = async {
            messages::send(input, &query).await?;
            pump.run(&mut output.0, input, &agent.has_lanes).await
        };
        // Even after a failure, `work` must end before the next attempt uses the cache.
        let (carried, result) = tokio::join!(carry, threads::blocking("backup", || Ok(remote.serve(work))));
        let ssh = agent.ssh.take().expect("it has just been set");
        let error = match result.map_err(|error| Error::System("use a thread", error))? {
            Ok(Ok(result)) => {
                ssh.close().await;
                return Ok(Ok(result));
            }
            Ok(Err(error)) if carried.is_ok() => {
                ssh.finish(FAILURE_TIMEOUT_SECONDS).await;
                return Ok(Err(error));
            }
            Ok(Err(error)) | Err(error) => carried.err().unwrap_or(error),
        };
        let error = match error.kind() {
            io::ErrorKind::TimedOut => self.lost("no answer"),
            io::ErrorKind::InvalidData => {
                let why = format!("cannot read the agent's answer: {error}");
                PartnerError::Failed { target: self.target.clone(), why, code: None }
            }
            _ => self.explain(ssh.close().await),
        };
        self.has_lost_agent |= error.may_pass();
        Err(error)
    }
}

/// Stops a local run when its future is dropped.
struct Stopper(Arc<Control>);

impl Drop for Stopper {
    fn drop(&mut self) {
        self.0.stop(STOP_TIMEOUT);
    }
}

/// Lets the agent save the files that have arrived when the future of a run is dropped. Dropping `ssh` kills it at once.
struct Agent {
    ssh: Option<Ssh>,
    has_lanes: AtomicBool,
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let Some(ssh) = self.ssh.take()
            && self.has_lanes.load(Ordering::Relaxed)
        {
            drop(ssh.input);
            wait_for_end(ssh.output.0.get_ref());
        }
    }
}

/// Discards the data of a non-blocking pipe until it ends, for at most [`STOP_TIMEOUT`].
fn wait_for_end(pipe: impl AsFd) {
    let deadline = Instant::now() + STOP_TIMEOUT;
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        let _ = poll(&mut [PollFd::new(&pipe, PollFlags::IN)], Timespec::try_from(left).ok().as_ref());
        if !matches!(rustix::io::read(&pipe, &mut [0; 4096]), Ok(1..) | Err(Errno::AGAIN | Errno::INTR)) {
            return;
        }
    }
}
