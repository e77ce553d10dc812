//! Connects to a host with ssh, and starts the agent (`worker-pool --remote`) there.

use std::cell::RefCell;
use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::process::Command;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use sha2::{Digest, Sha256};
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::messages::{self, Event, Request, Setup, VERSION};
use super::ssh::{Exit, ReadError, Ssh};
use netbelt_protocols::wire::hex;

/// Interval in seconds between ssh keepalive messages. Used only if the user's ssh configuration sets no interval.
const ALIVE_INTERVAL: u64 = 5;
/// Login timeout in seconds, long enough to type a password.
const LOGIN_TIMEOUT: u64 = 60;
/// Maximum number of lines of shell start-up output to skip before the first message from the remote `worker-pool`.
const MAX_NOISE: usize = 1000;
/// The exit code of a shell that cannot find a command.
const NOT_FOUND: i32 = 127;
/// The exit code of ssh for its own errors.
const SSH_FAILED: i32 = 255;

/// Maximum number of concurrent logins at one sshd. By default, sshd starts to drop connections at 10 (`MaxStartups`).
const MAX_LOGINS: usize = 6;
/// Pauses in milliseconds before a login that sshd has dropped is repeated. Each is extended by up to its own length, at random.
const REDIAL_PAUSES: [u64; 5] = [100, 250, 500, 1000, 2000];
/// Settings of the user that would keep the agent from running: the name in the output of `ssh -G`, and the harmless value. Each is
/// overridden only if it is set, because older versions of ssh reject the name.
const OVERRIDES: [(&str, &str); 4] =
    [("remotecommand", "none"), ("sessiontype", "default"), ("stdinnull", "no"), ("forkafterauthentication", "no")];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot start ssh")]
    Start(#[from] io::Error),
    #[error("the command ssh is missing")]
    NoSsh,
    /// ssh cannot log in.
    #[error("cannot connect to {host}: {why}")]
    Unreachable { host: String, why: String },
    #[error("{0} has no worker-pool in its PATH")]
    NoAgent(String),
    #[error("worker-pool on {host} is {version}, and this is version {VERSION}")]
    Version { host: String, version: String },
    /// `is_copy` is true if the copy of this program does not start.
    #[error("{what} {host}: {why}")]
    Failed { what: &'static str, host: String, why: String, is_copy: bool },
}

/// Limits the concurrent logins at each sshd that this machine dials, which is a jump host or the host itself.
#[derive(Clone, Default)]
pub(super) struct Gates(Rc<RefCell<HashMap<String, Arc<Semaphore>>>>);

/// Connects to one host.
#[derive(Debug)]
pub(super) struct Connector {
    host: String,
    options: Vec<String>,
    gate: Arc<Semaphore>,
    binary: Option<Arc<Binary>>,
    /// True if ssh may prompt for a password or for confirmation of the host key.
    pub(super) may_prompt: bool,
    /// Number of missed heartbeats after which the remote `worker-pool` terminates its jobs.
    pub(super) max_missed_heartbeats: u64,
}

/// This program's executable, for copying to the hosts.
#[derive(Debug)]
pub struct Binary {
    bytes: Vec<u8>,
    /// Destination path on a host. The remote shell expands its `~`.
    path: String,
    /// The output of `uname -sm` on this machine.
    system: String,
}

impl Binary {
    pub fn own() -> io::Result<Self> {
        let bytes = fs::read("/proc/self/exe")?;
        let mut path = concat!("~/.cache/netbelt/worker-pool-", env!("CARGO_PKG_VERSION"), "-").to_owned();
        hex::push(&Sha256::digest(&bytes)[..8], &mut path);
        let system = String::from_utf8_lossy(&Command::new("uname").arg("-sm").output()?.stdout).trim().to_owned();
        Ok(Self { bytes, path, system })
    }

    /// Returns a command, valid in any login shell, that installs the executable from stdin. The command writes a temporary file and
    /// renames it, so an incomplete copy is never run.
    fn install_command(&self) -> String {
        let Self { path, system, .. } = self;
        let size = self.bytes.len();
        format!(
            "sh -c 's=$(uname -sm); [ \"$s\" = \"{system}\" ] || {{ echo \"it runs $s, but this program is for {system}\" >&2; exit 1; }}; \
             t={path}.$$; mkdir -p ~/.cache/netbelt && cat >\"$t\" && [ $(wc -c <\"$t\") -eq {size} ] && chmod 755 \"$t\" && \
             mv \"$t\" {path} || {{ rm -f \"$t\"; exit 1; }}'"
        )
    }
}

impl Connector {
    /// Reads the user's ssh configuration for `host` (`ssh -G`), and adds defaults for any missing timeouts.
    pub(super) async fn new(host: &str, binary: Option<Arc<Binary>>, gates: &Gates) -> Result<Self, Error> {
        let mut ssh = Ssh::start(&["-G", host])?;
        let mut configuration = Vec::new();
        while let (Ok(line), ..MAX_NOISE) = (ssh.output.line(LOGIN_TIMEOUT).await, configuration.len()) {
            configuration.push(String::from_utf8_lossy(&line).into_owned());
        }
        if ssh.close().await.code == Some(NOT_FOUND) {
            return Err(Error::NoSsh);
        }
        let setting =
            |name| configuration.iter().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(' ')?.trim()));
        let number = |name| setting(name)?.parse::<u64>().ok().filter(|value| *value > 0);
        let mut options = vec!["-T".to_owned()];
        for (name, harmless) in OVERRIDES {
            options.extend(setting(name).filter(|value| *value != harmless).map(|_| format!("-o{name}={harmless}")));
        }
        let proxy = setting("proxyjump").and_then(|jumps| jumps.split(',').next()).or_else(|| setting("proxycommand"));
        let direct = || format!("{}:{}", setting("hostname").unwrap_or(host), setting("port").unwrap_or_default());
        let first_hop = proxy.map_or_else(direct, str::to_owned);
        let gate =
            Arc::clone(gates.0.borrow_mut().entry(first_hop).or_insert_with(|| Semaphore::new(MAX_LOGINS).into()));
        let interval = number("serveraliveinterval");
        options.extend(interval.is_none().then(|| format!("-oServerAliveInterval={ALIVE_INTERVAL}")));
        options.extend(number("connecttimeout").is_none().then(|| "-oConnectTimeout=10".to_owned()));
        // If the connection is lost, the remote jobs must get SIGTERM before the pool retries them on another host. So choose the limit
        // such that the remote `worker-pool` times out first, one keepalive interval earlier than the local ssh.
        let max_missed = interval.unwrap_or(ALIVE_INTERVAL).saturating_mul(number("serveralivecountmax").unwrap_or(3));
        let (host, max_missed_heartbeats) = (host.to_owned(), max_missed.max(3));
        Ok(Self { host, options, gate, binary, may_prompt: false, max_missed_heartbeats })
    }

    /// Waits until the first sshd on the way has room for a login. Keep the permit during [`Self::connect`].
    pub(super) async fn turn(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.gate).acquire_owned().await.expect("the gate is never closed")
    }

    /// Starts `worker-pool --remote` on the host. `setup` is called with the host's processor count and returns the settings to send.
    pub(super) async fn connect(&self, setup: impl FnOnce(NonZeroUsize) -> Setup) -> Result<(Ssh, Setup), Error> {
        let (mut ssh, processors) = match (redial(|| self.start_agent()).await?, &self.binary) {
            // The host's copy of the executable is missing or damaged.
            (Err(Exit { code: Some(..SSH_FAILED), .. }), Some(binary)) => {
                let installed = redial(|| self.install(binary)).await?;
                installed.map_err(|exit| self.failure(exit, "cannot copy worker-pool to", false))?;
                redial(|| self.start_agent()).await?
            }
            (started, _) => started,
        }
        .map_err(|exit| self.no_agent(exit))?;
        let setup = setup(processors);
        // Ignore a write error, because reading the response below then fails too.
        let _ = ssh.input.write_all(&messages::line(&Request::Setup { setup: setup.clone() })).await;
        match next_event(&mut ssh).await {
            Ok(Event::Accepted) => Ok((ssh, setup)),
            Ok(_) | Err(_) => Err(self.failure(ssh.close().await, "cannot run jobs on", false)),
        }
    }

    async fn start_agent(&self) -> Result<Result<(Ssh, NonZeroUsize), Exit>, Error> {
        let program = self.binary.as_ref().map_or("worker-pool", |binary| &binary.path);
        // Appending `; exit` keeps the remote shell running as the program's parent. If the program crashes, the shell turns the crash into
        // an exit code, which ssh passes on.
        let mut ssh = self.ssh(&format!("{program} --remote{}", if self.binary.is_some() { "; exit" } else { "" }))?;
        let exit = |code, why: ReadError| Ok(Err(Exit { code, message: Some(why.to_string()), is_dropped: false }));
        match next_event(&mut ssh).await {
            Ok(Event::Ready { version, processors }) if version == VERSION => {
                Ok(Ok((ssh, NonZeroUsize::new(processors).unwrap_or(NonZeroUsize::MIN))))
            }
            Ok(Event::Ready { version, .. }) => {
                Err(Error::Version { host: self.host.clone(), version: format!("version {version}") })
            }
            Err(ReadError::Closed) => Ok(Err(ssh.close().await)),
            Err(why @ ReadError::Timeout(_)) => exit(None, why),
            Ok(_) | Err(ReadError::Invalid) => exit(Some(0), ReadError::Invalid),
        }
    }

    async fn install(&self, binary: &Binary) -> Result<Result<(), Exit>, Error> {
        let mut ssh = self.ssh(&binary.install_command())?;
        for part in binary.bytes.chunks(64 << 10) {
            if !matches!(timeout(Duration::from_secs(LOGIN_TIMEOUT), ssh.input.write_all(part)).await, Ok(Ok(()))) {
                break; // the exit code of ssh is checked below
            }
        }
        let exit = ssh.finish(LOGIN_TIMEOUT).await;
        Ok(if exit.code == Some(0) { Ok(()) } else { Err(exit) })
    }

    fn ssh(&self, command: &str) -> Result<Ssh, Error> {
        let batch = (!self.may_prompt).then_some("-oBatchMode=yes");
        let arguments: Vec<_> =
            self.options.iter().map(String::as_str).chain(batch).chain([&self.host, command]).collect();
        Ok(Ssh::start(&arguments)?)
    }

    fn no_agent(&self, exit: Exit) -> Error {
        match (exit.code, &self.binary) {
            (Some(NOT_FOUND), None) => Error::NoAgent(self.host.clone()),
            (Some(2), None) => Error::Version { host: self.host.clone(), version: "a version without --remote".into() },
            (_, binary) => self.failure(exit, "cannot start worker-pool on", binary.is_some()),
        }
    }

    fn failure(&self, Exit { code, message, .. }: Exit, what: &'static str, is_copy: bool) -> Error {
        let (host, why) = (self.host.clone(), message.unwrap_or_else(|| ReadError::Closed.to_string()));
        match code {
            Some(SSH_FAILED) | None => Error::Unreachable { host, why },
            Some(_) => Error::Failed { what, host, why, is_copy },
        }
    }
}

/// Repeats `login` while sshd drops the connection, as it does if other clients use up its `MaxStartups`.
async fn redial<T, F>(login: impl Fn() -> F) -> Result<Result<T, Exit>, Error>
where
    F: Future<Output = Result<Result<T, Exit>, Error>>,
{
    for pause in REDIAL_PAUSES {
        match login().await? {
            Err(Exit { code: Some(SSH_FAILED), is_dropped: true, .. }) => {}
            outcome => return Ok(outcome),
        }
        sleep(Duration::from_millis(pause + getrandom::u64().unwrap_or_default() % pause)).await;
    }
    login().await
}

/// Returns the next event from the remote host. Skips any output of the shell's start-up files, even on the same line as the event.
async fn next_event(ssh: &mut Ssh) -> Result<Event, ReadError> {
    for _ in 0..MAX_NOISE {
        let line = ssh.output.line(LOGIN_TIMEOUT).await?;
        let start = memchr::memmem::find(&line, br#"{"event":"#).unwrap_or_default();
        if let Ok(event) = serde_json::from_slice(&line[start..]) {
            return Ok(event);
        }
    }
    Err(ReadError::Invalid)
}
