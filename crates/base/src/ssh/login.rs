//! Logs in to a host, and starts the agent there.

use std::io;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};

use super::binary::Binary;
use super::process::{Exit, OnStderr, Output, ReadError, Ssh};
use super::program::Program;
use super::prompt::{PendingLogin, can_prompt, has_echo};

/// Interval in seconds between ssh keepalive messages. Used only if the user's ssh configuration sets no interval.
const ALIVE_INTERVAL: u64 = 5;
/// The default `ConnectTimeout` in seconds.
const CONNECT_TIMEOUT: u64 = 10;
/// The same if a jump host can prompt, because the limit covers the whole login there. It equals sshd's `LoginGraceTime`.
const PROMPTING_JUMP_TIMEOUT: u64 = 120;
/// Login timeout in seconds, long enough to type a password.
pub const LOGIN_TIMEOUT: u64 = 60;
/// Maximum number of lines of shell start-up output to skip before the first message of the agent.
const MAX_NOISE: usize = 1000;
/// The exit code of a shell that cannot find a command.
const NOT_FOUND: i32 = 127;
/// The exit code of ssh for its own errors.
pub const SSH_FAILED: i32 = 255;

/// Pauses in milliseconds before a login that sshd has dropped is repeated. Each is extended by up to its own length, at random.
const REDIAL_PAUSES: [u64; 5] = [100, 250, 500, 1000, 2000];
/// Settings of the user that would keep the agent from running: the name in the output of `ssh -G`, and the harmless value. Each is
/// overridden only if it is set, because older versions of ssh reject the name.
const OVERRIDES: [(&str, &str); 4] =
    [("remotecommand", "none"), ("sessiontype", "default"), ("stdinnull", "no"), ("forkafterauthentication", "no")];

/// The program that runs on the host.
#[derive(Clone, Copy, Debug)]
pub struct Agent {
    pub name: &'static str,
    /// The argument that makes the program an agent. An earlier release rejects it with exit code 2.
    pub argument: &'static str,
    /// The option that such a release lacks, for the error message.
    pub feature: &'static str,
    pub version: &'static str,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot start ssh")]
    Start(#[from] io::Error),
    #[error("the command ssh is missing")]
    NoSsh,
    /// ssh cannot log in. If `is_refused` is true, the login must not be repeated.
    #[error("cannot connect to {host}: {why}")]
    Unreachable { host: String, why: String, is_refused: bool },
    #[error("{host} has no {missing}")]
    NoAgent { host: String, missing: String },
    #[error("{} on {host} is {version}, and this is version {}", .agent.name, .agent.version)]
    Version { host: String, agent: Agent, version: String },
    /// `is_copy` is true if the copy of this program does not start.
    #[error("{what} {host}: {why}")]
    Failed { what: String, host: String, why: String, is_copy: bool },
}

/// Connects to one host.
pub struct Login {
    host: String,
    agent: Agent,
    options: Vec<String>,
    program: Program,
    /// Identifies the sshd that this machine dials, which is a jump host or the host itself.
    pub first_hop: String,
    /// ssh gives up one keepalive interval after this time without an answer.
    pub alive_seconds: u64,
    /// True if ssh may prompt for a password or for confirmation of the host key.
    pub may_prompt: bool,
    pub on_stderr: Option<OnStderr>,
}

impl Login {
    /// Reads the user's ssh configuration for `host` (`ssh -G`), and adds defaults for any missing timeouts.
    pub async fn new(host: &str, agent: Agent, program: Program) -> Result<Self, Error> {
        let mut ssh = Ssh::start(&["-G", host], None)?;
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
        let interval = number("serveraliveinterval");
        options.extend(interval.is_none().then(|| format!("-oServerAliveInterval={ALIVE_INTERVAL}")));
        let patience = if proxy.is_some() && can_prompt() { PROMPTING_JUMP_TIMEOUT } else { CONNECT_TIMEOUT };
        options.extend(number("connecttimeout").is_none().then(|| format!("-oConnectTimeout={patience}")));
        let alive_seconds =
            interval.unwrap_or(ALIVE_INTERVAL).saturating_mul(number("serveralivecountmax").unwrap_or(3));
        let host = host.to_owned();
        Ok(Self { host, agent, options, program, first_hop, alive_seconds, may_prompt: false, on_stderr: None })
    }

    /// Starts the agent, and returns the result of `greet`, which reads its first message.
    pub async fn start<T>(&self, greet: impl AsyncFn(&mut Ssh) -> Result<T, ReadError>) -> Result<(Ssh, T), Error> {
        let Agent { name, argument, .. } = self.agent;
        let command = self.program.command(name, argument);
        match (redial(|| self.start_agent(&command, &greet)).await?, &self.program) {
            // The host's copy of the executable is missing or damaged.
            (Err(Exit { code: Some(..SSH_FAILED), .. }), Program::Brought(binary)) => {
                let installed = redial(|| self.install(binary)).await?;
                installed.map_err(|exit| self.failure(exit, &format!("cannot copy {} to", self.agent.name), false))?;
                redial(|| self.start_agent(&command, &greet)).await?
            }
            // A restricted shell or key may allow only the bare command.
            (Err(Exit { code: Some(..2 | 3..NOT_FOUND), .. }), Program::Installed) => {
                let bare = format!("{name} {argument}");
                redial(|| self.start_agent(&bare, &greet)).await?
            }
            (started, _) => started,
        }
        .map_err(|exit| self.no_agent(exit))
    }

    async fn start_agent<T>(
        &self,
        command: &str,
        greet: &impl AsyncFn(&mut Ssh) -> Result<T, ReadError>,
    ) -> Result<Result<(Ssh, T), Exit>, Error> {
        let had_echo = has_echo();
        let mut ssh = self.ssh(command)?;
        let pending = PendingLogin::new(ssh.id(), had_echo);
        let greeted = greet(&mut ssh).await;
        if matches!(greeted, Err(ReadError::Timeout(_))) {
            drop(pending);
        } else {
            pending.finish();
        }
        let exit =
            |code, why: ReadError| Exit { code, message: Some(why.to_string()), is_dropped: false, is_refused: false };
        Ok(match greeted {
            Ok(greeting) => Ok((ssh, greeting)),
            Err(ReadError::Closed) => Err(ssh.close().await),
            Err(why @ ReadError::Timeout(_)) => Err(exit(None, why)),
            Err(why @ ReadError::Invalid) => Err(exit(Some(0), why)),
        })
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
        Ok(Ssh::start(&arguments, self.on_stderr.clone())?)
    }

    fn no_agent(&self, exit: Exit) -> Error {
        let name = self.agent.name;
        let is_copy = matches!(self.program, Program::Brought(_));
        let no_agent = |missing| Error::NoAgent { host: self.host.clone(), missing };
        match (exit.code, &self.program) {
            (Some(NOT_FOUND), Program::Installed) => no_agent(format!("{name} in its PATH")),
            (Some(NOT_FOUND), Program::At(path)) => no_agent(path.clone()),
            (Some(2), _) if !is_copy => self.other_version(format!("a version without {}", self.agent.feature)),
            _ => self.failure(exit, &format!("cannot start {name} on"), is_copy),
        }
    }

    pub fn other_version(&self, version: String) -> Error {
        Error::Version { host: self.host.clone(), agent: self.agent, version }
    }

    pub fn failure(&self, Exit { code, message, is_refused, .. }: Exit, what: &str, is_copy: bool) -> Error {
        let host = self.host.clone();
        let why = message.unwrap_or_else(|| ReadError::Closed.to_string());
        match code {
            Some(SSH_FAILED) | None => Error::Unreachable { host, why, is_refused },
            Some(_) => Error::Failed { what: what.to_owned(), host, why, is_copy },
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

/// Returns the first line of JSON that begins with `start`. Skips any output of the shell's start-up files, even on the same line. Times
/// out after `seconds` without data.
pub async fn first_message<T: DeserializeOwned>(from: &mut Output, start: &str, seconds: u64) -> Result<T, ReadError> {
    for _ in 0..MAX_NOISE {
        let line = from.line(seconds).await?;
        let start = memchr::memmem::find(&line, start.as_bytes()).unwrap_or_default();
        if let Ok(message) = serde_json::from_slice(&line[start..]) {
            return Ok(message);
        }
    }
    Err(ReadError::Invalid)
}
