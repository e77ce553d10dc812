//! Options and helpers that the subcommands share.

use std::borrow::Cow;
use std::io::{ErrorKind, IsTerminal};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use clap::ValueEnum;
use netbelt_base::address::{ResolveError, resolve};
use netbelt_base::tcp::ConnectError;
use netbelt_base::workers::FILES_PER_WORKER;
use netbelt_base::{escape, unix};
use netbelt_cli::helpers::connect_kind;
use netbelt_cli::{Failure, Kind, args};
use netbelt_wire::defaults::MAX_HELD;
use netbelt_wire::frame::Framing;
use netbelt_wire::hex;
use tokio::net::TcpStream;

use crate::probe::failure_within;
use crate::route::Route;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Remote {
    /// Address of the server: HOST:PORT or unix:PATH
    #[arg(value_name = "HOST:PORT", value_parser = place)]
    pub(super) addr: String,
    /// Local address, and optionally port, to connect from
    #[arg(long, value_name = "ADDR[:PORT]", value_parser = own_address)]
    bind: Option<SocketAddr>,
    /// Send a TCP keepalive probe whenever the connection has been idle for this time
    #[arg(long, value_name = "DURATION", value_parser = keep_alive)]
    keepalive_time: Option<Duration>,
}

impl Remote {
    pub(super) fn at(addr: &str) -> Self {
        Self { addr: addr.to_owned(), bind: None, keepalive_time: None }
    }

    /// Rejects TCP options in combination with a Unix socket.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if unix_path(&self.addr).is_some() && (self.bind.is_some() || self.keepalive_time.is_some()) {
            return Err(Failure::usage(
                "--bind and --keepalive-time work only with TCP: remove them for a Unix socket",
            ));
        }
        Ok(())
    }

    /// Returns the `--bind` address if it has a fixed port.
    pub(super) fn fixed_source(&self) -> Option<SocketAddr> {
        self.bind.filter(|own| own.port() != 0)
    }

    pub(super) async fn route(&self) -> Result<Route, ResolveError> {
        if let Some(path) = unix_path(&self.addr) {
            return Ok(Route::Unix(path.to_owned()));
        }
        Ok(Route::Tcp { to: resolve(&self.addr).await?, from: self.bind, keep_alive: self.keepalive_time })
    }

    /// Resolves the address and connects. `timeout` covers both steps.
    pub(super) async fn connect(&self, timeout: Duration) -> Result<TcpStream, ConnectError> {
        let failed = failure_within(&self.addr, timeout);
        let attempt = async { self.route().await?.connect().await.map_err(failed) };
        tokio::time::timeout(timeout, attempt).await.map_err(|_| failed(ErrorKind::TimedOut.into()))?
    }
}

/// Validates an address of the form `HOST:PORT` or `unix:PATH`.
pub(super) fn place(text: &str) -> Result<String, String> {
    let explain = |what: &str| Err(format!("'{text}' {what}: write unix:PATH, such as unix:/run/echo.sock"));
    match unix_path(text).map(|path| path.as_os_str().len()) {
        None if text.starts_with(['/', '.']) => explain("is a path, not an address"),
        None => args::address(text),
        Some(0) => explain("has no path"),
        Some(len) if len > unix::MAX_PATH => Err(format!(
            "the path has {len} bytes, but the path of a socket can have at most {}: use a shorter path or a relative path",
            unix::MAX_PATH
        )),
        Some(_) => Ok(text.to_owned()),
    }
}

/// Returns the path of a `unix:PATH` address. Returns `None` for an address such as `unix:7000`, which is a port on a host named "unix".
pub(super) fn unix_path(addr: &str) -> Option<&Path> {
    addr.strip_prefix("unix:").filter(|path| path.parse::<u16>().is_err()).map(Path::new)
}

/// Parses `ADDR` or `ADDR:PORT`. The default port is 0, which selects a free port.
fn own_address(text: &str) -> Result<SocketAddr, String> {
    let addr = text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, 0)).or_else(|_| text.parse());
    addr.map_err(|_| "it must be an address such as 192.168.1.7, 192.168.1.7:PORT, ::1 or [::1]:PORT".to_owned())
}

/// Parses a time limit, where 0 means none.
pub(super) fn limit(text: &str) -> Result<Duration, String> {
    args::duration_or_zero(text).map(|limit| if limit.is_zero() { netbelt_base::duration::LONGEST } else { limit })
}

/// Parses a keepalive time. The kernel accepts only whole seconds, up to 32767.
pub(super) fn keep_alive(text: &str) -> Result<Duration, String> {
    let time = args::duration(text)?;
    let is_whole = time.subsec_nanos() == 0 && time.as_secs() <= 32767;
    if is_whole { Ok(time) } else { Err("it must be whole seconds, up to 32767s".to_owned()) }
}

/// How the stream is divided into messages.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Frame {
    /// The stream is not divided into messages
    Raw,
    /// Each line is a message
    Lines,
    /// Each message has a 4-byte big-endian length prefix
    Length,
}

impl Frame {
    pub(super) const fn framing(self) -> Framing {
        match self {
            Self::Raw => Framing::Raw,
            Self::Lines => Framing::Lines,
            Self::Length => Framing::Length,
        }
    }
}

/// Parses `--max-frame`. Accepts at most half of the memory limit for buffers (`MAX_HELD`), so that a server can buffer two frames.
pub(super) fn max_frame(text: &str) -> Result<usize, String> {
    let size = args::size(text)?;
    if (1..=MAX_HELD / 2).contains(&size) { Ok(size) } else { Err("it must be a size from 1 to 128MiB".to_owned()) }
}

/// Converts a connection error into a failure with a hint for the user. `time_limit` is the name of the option for the connect timeout.
pub(super) fn unreachable(error: ConnectError, time_limit: &str) -> Failure {
    let wait_longer = format!(" (check the address, or increase {time_limit})");
    let hint = match &error {
        ConnectError::Refused { .. } => " (is the server running? see tcp-echo serve --help)",
        ConnectError::TimedOut { .. } => wait_longer.as_str(),
        ConnectError::Unreachable { source, .. } if source.kind() == ErrorKind::NotFound => {
            " (is the server running? see tcp-echo serve --help)"
        }
        ConnectError::Resolve(_) | ConnectError::Local { .. } | ConnectError::Unreachable { .. } => "",
    };
    Failure::of(connect_kind(&error), error).remedy(hint)
}

/// Returns the data of a peer unchanged, or with its control characters escaped if stdout is a terminal.
pub(super) fn for_stdout(bytes: &[u8]) -> Cow<'_, [u8]> {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| std::io::stdout().is_terminal());
    if !*IS_TERMINAL {
        return bytes.into();
    }
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let shown = lines.map(|line| match line.strip_suffix(b"\r\n") {
        Some(text) => escape::harmless_bytes(text) + "\n",
        None => escape::harmless_bytes(line),
    });
    shown.collect::<String>().into_bytes().into()
}

/// Returns the JSON field for the data of a peer.
pub(super) fn text_or_hex(bytes: &[u8]) -> (&'static str, String) {
    str::from_utf8(bytes).map_or_else(|_| ("hex", hex::of(bytes)), |text| ("text", text.to_owned()))
}

/// Returns one worker per core, but leaves three quarters of the open files to the connections.
pub(super) fn default_workers() -> usize {
    let files = usize::try_from(netbelt_os::files::current_limit()).unwrap_or(usize::MAX);
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    (files / 4 / FILES_PER_WORKER).clamp(1, cores)
}

pub(super) fn too_many_threads(threads: usize) -> impl Fn(std::io::Error) -> Failure {
    let what = format!("cannot start {threads} threads");
    move |error| Failure::of(Kind::Local, error).context(&what).remedy(" (use fewer with --workers)")
}
