//! Connects to a host with ssh, and starts the agent (`worker-pool --remote`) there.

use std::cell::RefCell;
use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;

use netbelt_base::ssh::{Agent, Error, LOGIN_TIMEOUT, Login, Program, ReadError, Ssh, first_message};
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::messages::{self, Event, Request, Setup, VERSION};

const AGENT: Agent = Agent { name: "worker-pool", argument: "--remote", feature: "--remote", version: VERSION };
/// Maximum number of concurrent logins at one sshd. By default, sshd starts to drop connections at 10 (`MaxStartups`).
const MAX_LOGINS: usize = 6;

/// Limits the concurrent logins at each sshd that this machine dials, which is a jump host or the host itself.
#[derive(Clone, Default)]
pub(super) struct Gates(Rc<RefCell<HashMap<String, Arc<Semaphore>>>>);

/// Connects to one host.
pub(super) struct Connector {
    pub(super) login: Login,
    gate: Arc<Semaphore>,
    /// Number of missed heartbeats after which the remote `worker-pool` terminates its jobs.
    pub(super) max_missed_heartbeats: u64,
}

impl Connector {
    pub(super) async fn new(host: &str, program: Program, gates: &Gates) -> Result<Self, Error> {
        let login = Login::new(host, AGENT, program).await?;
        let new_gate = || Semaphore::new(MAX_LOGINS).into();
        let gate = Arc::clone(gates.0.borrow_mut().entry(login.first_hop.clone()).or_insert_with(new_gate));
        // If the connection is lost, the remote jobs must get SIGTERM before the pool retries them on another host. So choose the limit
        // such that the remote `worker-pool` times out first, one keepalive interval earlier than the local ssh.
        Ok(Self { max_missed_heartbeats: login.alive_seconds.max(3), login, gate })
    }

    /// Waits until the first sshd on the way has room for a login. Keep the permit during [`Self::connect`].
    pub(super) async fn turn(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.gate).acquire_owned().await.expect("the gate is never closed")
    }

    /// Starts `worker-pool --remote` on the host. `setup` is called with the host's processor count and returns the settings to send.
    pub(super) async fn connect(&self, setup: impl FnOnce(NonZeroUsize) -> Setup) -> Result<(Ssh, Setup), Error> {
        let greet = async |ssh: &mut Ssh| match next_event(ssh).await? {
            Event::Ready { version, processors } => Ok((version, processors)),
            _ => Err(ReadError::Invalid),
        };
        let (mut ssh, (version, processors)) = self.login.start(greet).await?;
        if version != VERSION {
            return Err(self.login.other_version(format!("version {version}")));
        }
        let setup = setup(NonZeroUsize::new(processors).unwrap_or(NonZeroUsize::MIN));
        // Ignore a write error, because reading the response below then fails too.
        let _ = ssh.input.write_all(&messages::line(&Request::Setup { setup: setup.clone() })).await;
        match next_event(&mut ssh).await {
            Ok(Event::Accepted) => Ok((ssh, setup)),
            Ok(_) | Err(_) => Err(self.login.failure(ssh.close().await, "cannot run jobs on", false)),
        }
    }
}

async fn next_event(ssh: &mut Ssh) -> Result<Event, ReadError> {
    first_message(&mut ssh.output, r#"{"event":"#, LOGIN_TIMEOUT).await
}
