//! Assigns jobs to free slots on the hosts, and reconnects to lost hosts.

use std::collections::BTreeSet;
use std::fs::File;
use std::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::ssh::{Error, Program, ReadError, Ssh};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::connect::{Connector, Gates};
use super::link::{self, Link};
use super::messages::Setup;
use crate::joblog::LOCAL_HOST;
use crate::process::TERMINAL;
use crate::runner::ending::MAX_SUSPECTS;
use crate::runner::local::Local;
use crate::runner::workers::{Concurrency, processors};

/// Delays in seconds before each reconnection attempt. The last delay repeats.
const RECONNECT_DELAYS: [u64; 6] = [1, 1, 2, 5, 10, 30];
/// Number of failed reconnection attempts after which a host counts as down, so that jobs stop waiting for it.
const ATTEMPTS_UNTIL_DOWN: usize = 3;
/// If an ssh login fails within this time, ssh may need a password, so the pool retries the login with prompts enabled. A later failure is
/// treated as a timeout.
const MAX_REJECTION_TIME: Duration = Duration::from_secs(9);
/// If a host is still connecting after this time, the pool prints that it is waiting for the host.
const SLOW_LOGIN: Duration = Duration::from_secs(3);
/// The pool and the remote host both close their connection after a number of missed heartbeats. The pool's limit is higher by this number,
/// so that the host times out first and stops its jobs.
const EXTRA_HEARTBEATS: u64 = 5;

/// Held while ssh may prompt on the terminal.
static PROMPT_LOCK: Mutex<()> = Mutex::const_new(());

/// A host name, and optionally the number of concurrent jobs on that host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    pub name: String,
    pub jobs: Option<NonZeroUsize>,
}

impl Login {
    /// Returns true if the host is the local machine (`:`).
    pub fn is_local(&self) -> bool {
        self.name == LOCAL_HOST
    }
}

#[derive(Clone)]
pub struct HostOptions {
    pub logins: Vec<Login>,
    /// Number of concurrent jobs for hosts that have no number of their own.
    pub jobs: Concurrency,
    pub program: Program,
    /// The settings of all hosts. `jobs` and `patience` are replaced for each.
    pub setup: Setup,
    /// Receives the messages for the user. They can contain control characters from a host.
    pub notify: Arc<dyn Fn(&str) + Send + Sync>,
    /// Describes the failure of a reconnection to the user.
    pub describe: fn(Error) -> String,
}

/// The state and free slots of all hosts, shared by the workers.
pub struct Hosts {
    options: HostOptions,
    all: watch::Sender<Vec<Host>>,
    /// Makes waiting jobs get their slots in FIFO order.
    queue_lock: Mutex<()>,
}

#[derive(Debug, Default)]
struct Host {
    name: Arc<str>,
    slots: usize,
    running: usize,
    state: State,
    was_lost: bool,
    has_succeeded: bool,
    /// The weight of all blame since the last success. From `MAX_SUSPECTS` on, the host gets jobs only if no other host is left.
    suspects: u32,
    /// True once the pool has reported that the host cannot run the jobs.
    is_reported: bool,
}

#[derive(Debug, Default)]
enum State {
    Local,
    Connected(Link),
    Connecting,
    #[default]
    Down,
}

/// A reservation for one job on a host. Dropping it frees the slot.
pub(crate) struct Slot<'a> {
    pub(crate) hosts: &'a Hosts,
    pub(crate) index: usize,
    pub(crate) host: Arc<str>,
    /// `None` for this machine.
    pub(crate) link: Option<Link>,
}

/// The connections to all hosts, and the tasks that serve them.
#[derive(Default)]
pub struct Connections {
    unused: Vec<(usize, Connection)>,
    tasks: JoinSet<()>,
    closing: CancellationToken,
}

struct Connection {
    connector: Connector,
    ssh: Ssh,
    setup: Setup,
}

/// Connects to all hosts concurrently. An unreachable host is reported and skipped. Fails if no host is left.
pub async fn connect(options: HostOptions) -> Result<(Hosts, Connections), Error> {
    let notify = &options.notify;
    let mut all = Vec::new();
    let mut attempts = JoinSet::new();
    let gates = Gates::default();
    for (index, login) in options.logins.iter().enumerate() {
        let name = login.name.as_str().into();
        if login.is_local() {
            all.push(Host { name, slots: options.slots(login, processors()), state: State::Local, ..Host::default() });
        } else {
            all.push(Host { name, was_lost: true, ..Host::default() });
            let attempt = options.clone().connect(login.clone(), gates.clone());
            attempts.spawn_local(async move { (index, attempt.await) });
        }
    }
    let mut connections = Connections::default();
    let mut has_reported = false;
    let mut awaited = BTreeSet::from_iter(0..all.len());
    let mut slow = pin!(sleep(SLOW_LOGIN));
    awaited.retain(|index| !options.logins[*index].is_local());
    while !awaited.is_empty() {
        let (index, attempt) = tokio::select! {
            biased;
            Some(attempt) = attempts.join_next() => attempt.unwrap_or_else(|error| resume_unwind(error.into_panic())),
            () = &mut slow, if !has_reported => {
                has_reported = true;
                let names: Vec<_> = awaited.iter().map(|index| &*all[*index].name).collect();
                // Print nothing while ssh may be prompting, so that its prompt stays on the last line.
                if let Ok(_prompt) = PROMPT_LOCK.try_lock() {
                    notify(&format!("waiting for {}", names.join(", ")));
                }
                continue;
            }
        };
        awaited.remove(&index);
        match attempt {
            Ok(connection) => {
                let host = &mut all[index];
                host.slots = connection.setup.jobs;
                host.state = State::Connecting;
                host.was_lost = false;
                connections.unused.push((index, connection));
            }
            Err(error @ Error::Unreachable { .. }) if !attempts.is_empty() || all.iter().any(|host| host.slots > 0) => {
                notify(&format!("{error}; this host is not used"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok((Hosts { options, all: watch::Sender::new(all), queue_lock: Mutex::default() }, connections))
}

impl HostOptions {
    fn slots(&self, login: &Login, processors: NonZeroUsize) -> usize {
        login.jobs.unwrap_or_else(|| self.jobs.resolve(processors)).get()
    }

    async fn connect(self, login: Login, gates: Gates) -> Result<Connection, Error> {
        let mut connector = Connector::new(&login.name, self.program.clone(), &gates).await?;
        let patience = connector.max_missed_heartbeats;
        let setup = |processors| Setup { jobs: self.slots(&login, processors), patience, ..self.setup.clone() };
        let _turn = connector.turn().await;
        let began = Instant::now();
        let (ssh, setup) = match connector.connect(setup).await {
            // ssh may have failed because it needs a password. Retry with prompts enabled, for one host at a time.
            Err(Error::Unreachable { .. }) if began.elapsed() < MAX_REJECTION_TIME && File::open(TERMINAL).is_ok() => {
                let _turn = PROMPT_LOCK.lock().await;
                connector.login.may_prompt = true;
                connector.connect(setup).await?
            }
            connected => connected?,
        };
        connector.login.may_prompt = false; // on a reconnect, a prompt would mix with the output of jobs
        Ok(Connection { connector, ssh, setup })
    }
}

impl Hosts {
    /// Returns how many jobs all hosts together can run at once.
    pub fn slots(&self) -> usize {
        self.all.borrow().iter().map(|host| host.slots).sum()
    }

    /// Returns the names of the hosts that were unreachable at least once.
    pub fn lost(&self) -> BTreeSet<String> {
        self.all.borrow().iter().filter(|host| host.was_lost).map(|host| host.name.to_string()).collect()
    }

    /// Waits for a free slot on the host with the least load. Returns `None` if all hosts are down.
    ///
    /// `last` is the host of the job's previous attempt. It is avoided if another host is connected. So are the hosts in `unable`, which
    /// could not start the job.
    pub(crate) async fn slot(&self, last: Option<&str>, unable: &[usize]) -> Option<Slot<'_>> {
        // Jobs queue for a slot on their first attempt, but a retried job skips the queue. A retried job avoids its previous host. At the
        // front of the queue, it would therefore block all other jobs whenever only that host has free slots.
        let _turn = if last.is_none() && unable.is_empty() { Some(self.queue_lock.lock().await) } else { None };
        let mut changes = self.all.subscribe();
        loop {
            let mut slot = None;
            self.all.send_if_modified(|all| {
                slot = choose(all, last, unable).map(|index| {
                    let host = &mut all[index];
                    host.running += 1;
                    let link = if let State::Connected(link) = &host.state { Some(link.clone()) } else { None };
                    Slot { hosts: self, index, host: Arc::clone(&host.name), link }
                });
                false // do not wake the waiting jobs, because no slot became free
            });
            if slot.is_some() || self.all.borrow().iter().all(|host| matches!(host.state, State::Down)) {
                return slot;
            }
            changes.changed().await.ok()?;
        }
    }

    /// Notes that a host could not run the program of a job. Returns its name if it stops getting jobs for the first time.
    pub(crate) fn blame(&self, index: usize, weight: u32) -> Option<Arc<str>> {
        let mut dropped = None;
        self.all.send_if_modified(|all| {
            all[index].suspects = all[index].suspects.saturating_add(weight);
            if !all.iter().any(Host::is_usable) {
                for host in all.iter_mut() {
                    host.suspects = 0;
                } // the jobs fail everywhere, so no host is worse than another
            }
            let host = &mut all[index];
            if host.suspects >= MAX_SUSPECTS && !std::mem::replace(&mut host.is_reported, true) {
                dropped = Some(Arc::clone(&host.name));
            }
            false // dropping the slot of the job wakes the waiting jobs
        });
        dropped
    }

    /// Runs the connection to one host, and reconnects if the connection fails.
    async fn supervise(&self, index: usize, connection: Connection, local: &Local, closing: &CancellationToken) {
        let Connection { connector, mut ssh, setup } = connection;
        let name = &self.options.logins[index].name;
        let notify = &self.options.notify;
        loop {
            let (link, jobs) = mpsc::channel(setup.jobs);
            self.change(index, |host| host.state = State::Connected(Link(link)));
            let carry = link::carry(jobs, &mut ssh, setup.patience.saturating_add(EXTRA_HEARTBEATS), local);
            let Some(why) = closing.run_until_cancelled(carry).await else { return drop(ssh.close().await) };
            self.change(index, |host| {
                host.state = State::Connecting;
                host.was_lost = true;
            });
            let cause = match (&why, ssh.close().await.message) {
                (ReadError::Closed, Some(message)) => message,
                _ => why.to_string(),
            };
            notify(&format!("lost the connection to {name}: {cause}"));
            let Some(again) = closing.run_until_cancelled(self.reconnect(index, &connector, &setup)).await else {
                return;
            };
            notify(&format!("connected to {name} again"));
            ssh = again;
        }
    }

    async fn reconnect(&self, index: usize, connector: &Connector, setup: &Setup) -> Ssh {
        let mut attempts = 0;
        loop {
            sleep(Duration::from_secs(RECONNECT_DELAYS[attempts.min(RECONNECT_DELAYS.len() - 1)])).await;
            attempts += 1;
            let _turn = connector.turn().await;
            match connector.connect(|_| setup.clone()).await.map_err(self.options.describe) {
                Ok((ssh, _)) => return ssh,
                Err(why) if attempts == ATTEMPTS_UNTIL_DOWN => {
                    (self.options.notify)(&why);
                    self.change(index, |host| host.state = State::Down);
                }
                Err(why) => tracing::debug!("{why}"),
            }
        }
    }

    fn change(&self, index: usize, change: impl FnOnce(&mut Host)) {
        self.all.send_modify(|all| change(&mut all[index]));
    }
}

impl Host {
    fn is_usable(&self) -> bool {
        !matches!(self.state, State::Down) && self.suspects < MAX_SUSPECTS
    }

    fn is_up(&self) -> bool {
        match &self.state {
            State::Local => true,
            State::Connected(link) => link.is_open(),
            State::Connecting | State::Down => false,
        }
    }
}

/// Returns the usable hosts that are not in `unable`, with their indices.
fn able<'a>(all: &'a [Host], unable: &[usize]) -> impl Iterator<Item = (usize, &'a Host)> {
    all.iter().enumerate().filter(|(index, host)| host.is_usable() && !unable.contains(index))
}

fn choose(all: &[Host], last: Option<&str>, unable: &[usize]) -> Option<usize> {
    let mut hosts: Vec<_> = able(all, unable).collect();
    if hosts.is_empty() {
        hosts.extend(all.iter().enumerate());
    }
    hosts.retain(|(_, host)| host.is_up());
    let avoided = last.filter(|last| hosts.iter().any(|(_, host)| *host.name != **last));
    let free = hosts.into_iter().filter(|(_, host)| host.running < host.slots && Some(&*host.name) != avoided);
    free.min_by(|(_, one), (_, other)| (one.running * other.slots).cmp(&(other.running * one.slots)))
        .map(|(index, _)| index)
}

impl Slot<'_> {
    /// Adds this host to `unable`. Returns true if another host may be able to start the job.
    pub(crate) fn has_alternative(&self, unable: &mut Vec<usize>) -> bool {
        unable.push(self.index);
        able(&self.hosts.all.borrow(), unable).next().is_some()
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.hosts.all.borrow()[self.index].has_succeeded
    }

    pub(crate) fn note_success(&self) {
        self.hosts.all.send_if_modified(|all| {
            all[self.index].has_succeeded = true;
            all[self.index].suspects = 0;
            false // dropping the slot wakes the waiting jobs
        });
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.hosts.change(self.index, |host| host.running -= 1);
    }
}

impl Connections {
    /// Starts one task per connection to send jobs. Remote jobs are cancelled and paused together with the local jobs.
    pub fn serve(&mut self, hosts: &Arc<Hosts>, local: &Arc<Local>) {
        for (index, connection) in self.unused.drain(..) {
            let hosts = Arc::clone(hosts);
            let local = Arc::clone(local);
            let closing = self.closing.clone();
            self.tasks.spawn_local(async move { hosts.supervise(index, connection, &local, &closing).await });
        }
    }

    /// Closes the connections, and waits until the ssh processes have ended.
    pub async fn close(self) {
        self.closing.cancel();
        self.tasks.join_all().await;
    }
}
