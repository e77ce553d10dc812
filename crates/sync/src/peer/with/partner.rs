//! Starts the agent for the other directory, and keeps the connection to it.

use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::messages::{self, GREETING, Greeting, PROTOCOL, Settings, Start};
use super::side::{self, Located, Mismatch, Place, Side};
use super::target::Target;
use crate::peer::connect::{Connections, RECONNECT_BACKOFF, SHORT_CONNECTION};
use crate::peer::error::Error;
use crate::peer::home::{self, Home};
use crate::peer::noise::{End, HandshakeError};
use netbelt_base::backoff::Backoff;
use netbelt_base::escape::harmless;
use netbelt_base::ssh::{self, Agent, Exit, Login, OnStderr, Program, Ssh};

pub const AGENT: Agent =
    Agent { name: "sync-peer", argument: "agent", feature: "--with", version: env!("CARGO_PKG_VERSION") };
/// The prefix of the error with which the agent exits.
const FAILURE_PREFIX: &str = "sync-peer: ";
/// A login may wait for a password, and a stop for a slow disk. The keepalive messages of ssh detect a dead link.
const NO_LIMIT: u64 = u64::MAX;
/// If a login takes this long, the messages of ssh are shown, because they may ask the user to do something.
const SLOW_LOGIN: Duration = Duration::from_secs(1);
/// Number of attempts to reconnect after which `once` gives up.
const MAX_ATTEMPTS: u32 = 10;
const MAX_STDERR_LINES: usize = 1000;

#[derive(Debug, thiserror::Error)]
pub enum PartnerError {
    #[error(transparent)]
    Local(#[from] Error),
    #[error(transparent)]
    Ssh(#[from] ssh::Error),
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
    #[error("lost the connection to {target}: {why}")]
    Lost { target: Target, why: String },
    /// The agent has exited with `code`, or has rejected the handshake.
    #[error("{target}: {why}")]
    Failed { target: Target, why: String, code: Option<i32> },
}

impl PartnerError {
    const fn may_pass(&self) -> bool {
        matches!(self, Self::Lost { .. } | Self::Ssh(ssh::Error::Unreachable { is_refused: false, .. }))
    }
}

/// The other directory of `--with`.
pub struct Partner {
    dir: PathBuf,
    target: Target,
    settings: Settings,
    /// `None` if the directory is on this machine.
    login: Option<Login>,
    on_stderr: OnStderr,
    /// The lines of stderr that are not from the agent's log.
    stderr: mpsc::Receiver<String>,
    is_first_login: bool,
    link: Option<Link>,
}

/// An agent that has been told to start.
struct Link {
    ssh: Ssh,
    /// The other side, whose id is the agent's next message.
    place: Place,
}

impl Partner {
    /// `on_warning` receives the warnings of the agent.
    pub async fn new(
        dir: &Path,
        target: Target,
        program: Program,
        settings: Settings,
        on_warning: OnStderr,
    ) -> Result<Self, PartnerError> {
        let (others, stderr) = mpsc::channel(MAX_STDERR_LINES);
        let on_stderr: OnStderr = Arc::new(move |line| match log_entry(line) {
            Some(("WARN" | "ERROR", text)) => on_warning(&harmless(text)),
            Some(_) => {}
            None => drop(others.try_send(line.to_owned())),
        });
        let mut login = None;
        if let Some(host) = &target.host {
            let login = login.insert(Login::new(host, AGENT, program).await?);
            (login.may_prompt, login.on_stderr) = (true, Some(Arc::clone(&on_stderr)));
        }
        Ok(Self { dir: dir.to_owned(), target, settings, login, on_stderr, stderr, is_first_login: true, link: None })
    }

    /// Connects, and prepares both directories if they belong together. Otherwise changes nothing. `run` waits for a host that is down,
    /// if it has met that host before.
    pub async fn set_up(&mut self) -> Result<Home, PartnerError> {
        if home::is_locked(&self.dir) {
            return Err(Error::Locked(self.dir.clone()).into());
        }
        match self.open(false).await {
            Err(error) if error.may_pass() && !self.settings.is_once && self.knows_machine() => {
                self.reopen(error, &mut Backoff::new(RECONNECT_BACKOFF), &mut 0, false).await
            }
            opened => opened,
        }
    }

    fn knows_machine(&self) -> bool {
        let peers = Home::open(&self.dir).and_then(|home| home.peers()).unwrap_or_default();
        let prefix = self.target.machine().map(|machine| format!("{machine}:/"));
        prefix
            .is_some_and(|prefix| peers.values().flat_map(|peer| &peer.places).any(|place| place.starts_with(&prefix)))
    }

    /// Carries the messages of the engine, and reconnects. Returns only after an error that another attempt would not mend.
    pub async fn keep_connected(&mut self, connections: Arc<Connections>) -> PartnerError {
        let (mut backoff, mut attempts) = (Backoff::new(RECONNECT_BACKOFF), 0);
        loop {
            let began = Instant::now();
            let error = self.carry(&connections).await;
            if began.elapsed() >= SHORT_CONNECTION {
                backoff.reset();
            }
            if let Err(error) = self.reopen(error, &mut backoff, &mut attempts, true).await {
                return error;
            }
            tracing::info!("connected to {} again", self.target);
        }
    }

    /// Ends the connection, and waits until the agent has closed its engine.
    pub async fn close(mut self) -> Result<(), PartnerError> {
        let Some(link) = self.link.take() else { return Err(self.lost("it has not come back")) };
        match link.ssh.finish(NO_LIMIT).await {
            Exit { code: Some(0), .. } => Ok(()),
            exit => Err(self.explain(exit)),
        }
    }

    /// Logs `error`, and repeats [`Self::open`] as long as the errors may pass.
    async fn reopen(
        &mut self,
        mut error: PartnerError,
        backoff: &mut Backoff,
        attempts: &mut u32,
        is_again: bool,
    ) -> Result<Home, PartnerError> {
        let mut logged = String::new();
        while error.may_pass() && *attempts < MAX_ATTEMPTS {
            *attempts += u32::from(self.settings.is_once);
            if std::mem::replace(&mut logged, error.to_string()) != logged {
                tracing::warn!("{}; trying again", harmless(&logged));
            }
            backoff.wait().await;
            match self.open(is_again).await {
                Ok(home) => return Ok(home),
                Err(next) => error = next,
            }
        }
        Err(error)
    }

    /// Starts an agent, compares both sides, and tells the agent to start. Does not wait for its answer, so both engines start at once.
    async fn open(&mut self, is_again: bool) -> Result<Home, PartnerError> {
        let unresolved = |error| Error::System("resolve the path", error);
        let root: PathBuf = std::path::absolute(&self.dir).map_err(unresolved)?.components().collect();
        let here = Side::of(&root)?;
        let mut ssh = self.start_agent().await?;
        messages::widen(&ssh.input);
        messages::widen(ssh.output.0.get_ref());
        let Ok(there) = messages::receive(&mut ssh.output.0).await else { return Err(self.explain(ssh.close().await)) };
        let own_machine = netbelt_os::machine::host_name();
        let ours = Located { side: &here, machine: &own_machine };
        let theirs = Located { side: &there, machine: self.target.machine().unwrap_or(&own_machine) };
        let folder = side::common_folder(ours, theirs)?;
        if self.settings.is_mirror {
            side::check_source(theirs)?;
        }
        if is_again {
            side::check_trust(ours, theirs)?;
        }
        let home = side::prepare(&self.dir, &here, folder.clone(), there.mode)?;
        let start = Start {
            folder,
            mode: here.mode,
            id: home.id().to_string(),
            place: ours.seen_from(theirs),
            settings: self.settings.clone(),
        };
        let _ = messages::send(&mut ssh.input, &start).await; // reading the answer then fails too
        self.settings.yes_delete = None; // it confirms only deletions from before the first start
        self.link = Some(Link { ssh, place: theirs.seen_from(ours) });
        Ok(home)
    }

    async fn start_agent(&mut self) -> Result<Ssh, PartnerError> {
        let path = self.target.path.as_os_str().as_bytes();
        let greet = async |ssh: &mut Ssh| {
            let _ = messages::send(&mut ssh.input, &path).await; // reading the greeting then fails too
            ssh::first_message::<Greeting>(&mut ssh.output, GREETING, NO_LIMIT).await
        };
        while self.stderr.try_recv().is_ok() {}
        let Some(login) = &self.login else {
            let program = netbelt_os::machine::own_executable();
            let mut command = Command::new(program.map_err(|error| Error::System("find this program", error))?);
            // In its own process group, the agent does not get the signals of the terminal, and stops after this process.
            command.arg0(AGENT.name).arg(AGENT.argument).process_group(0);
            let started = Ssh::local(command, Some(Arc::clone(&self.on_stderr)));
            let mut agent = started.map_err(|error| Error::System("start a process", error))?;
            return if greet(&mut agent).await.is_ok() { Ok(agent) } else { Err(self.explain(agent.close().await)) };
        };
        let show_messages = async {
            sleep(SLOW_LOGIN).await;
            while let Some(line) = self.stderr.recv().await {
                tracing::info!("{}", harmless(&line));
            }
            std::future::pending().await
        };
        let (ssh, greeting) = tokio::select! {
            started = login.start(greet) => started,
            never = show_messages, if std::mem::take(&mut self.is_first_login) => never,
        }?;
        if greeting.sync_peer != PROTOCOL {
            return Err(login.other_version(format!("version {}", greeting.version)).into());
        }
        Ok(ssh)
    }

    /// Exchanges messages until the connection ends, and returns the reason.
    async fn carry(&mut self, connections: &Connections) -> PartnerError {
        let link = self.link.as_mut().expect("`open` has succeeded");
        let ended = match messages::receive::<String>(&mut link.ssh.output.0).await {
            Ok(id) if let Err(error) = side::trust(&connections.home, &id, &link.place) => return error.into(),
            Ok(_) => connections.run_tunnel(&mut link.ssh.output.0, &mut link.ssh.input, End::Dials).await,
            Err(error) => Err(error.into()),
        };
        let Link { ssh, .. } = self.link.take().expect("`open` has succeeded");
        match ended {
            Err(HandshakeError::Broken(error)) if error.kind() == std::io::ErrorKind::TimedOut => {
                self.lost("no answer")
            }
            Ok(()) | Err(HandshakeError::Broken(_)) => self.explain(ssh.close().await),
            Err(error) => PartnerError::Failed { target: self.target.clone(), why: error.to_string(), code: None },
        }
    }

    fn explain(&mut self, exit: Exit) -> PartnerError {
        let lines: Vec<_> = std::iter::from_fn(|| self.stderr.try_recv().ok()).collect();
        let failure = lines.iter().rposition(|line| line.starts_with(FAILURE_PREFIX));
        let why = failure.map(|start| lines[start..].join("\n").split_off(FAILURE_PREFIX.len())).or(exit.message);
        match exit.code {
            // Higher codes come from signals and from ssh.
            code @ Some(1..=125) => PartnerError::Failed {
                target: self.target.clone(),
                why: why.unwrap_or_else(|| "sync-peer has failed".to_owned()),
                code,
            },
            Some(ssh::SSH_FAILED) => self.lost(why.as_deref().unwrap_or("ssh has ended")),
            _ => self.lost("sync-peer has ended there"),
        }
    }

    fn lost(&self, why: &str) -> PartnerError {
        PartnerError::Lost { target: self.target.clone(), why: why.to_owned() }
    }
}

/// Splits a line of the agent's log, `TIME LEVEL TEXT`, into level and text.
fn log_entry(line: &str) -> Option<(&str, &str)> {
    let (time, rest) = line.split_once(' ')?;
    time.parse::<crate::merge::WallTime>().ok()?;
    rest.trim_start().split_once(' ')
}
