//! The other end of `--with`: synchronises one directory over stdin and stdout.
//!
//! If a process already synchronises the directory, the agent only passes the bytes on to it.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, copy_buf};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf, pipe};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::messages::{self, Greeting, LONG_TIMEOUT, Name, Order, PROTOCOL, Query, QueryError, Settings, Start};
use super::side::{self, Side};
use super::{AGENT, meeting, queries, target};
use crate::merge::DeviceId;
use crate::peer::add_rules::{pin, pinned, put_on_standby, standby};
use crate::peer::compare::Direction;
use crate::peer::control::{self, START_TIMEOUT};
use crate::peer::engine::{Config, Event};
use crate::peer::error::{Error, cannot};
use crate::peer::home::{self, Home};
use crate::peer::noise::End;
use crate::peer::rate::RateLimiter;
use crate::peer::request::Request;
use crate::peer::worker::{OptionRules, Worker};

const RETRY_INTERVAL: Duration = Duration::from_millis(20);
const BUFFER_BYTES: usize = 64 << 10;

/// A connection to the process that synchronises the directory.
type Running = (BufReader<OwnedReadHalf>, OwnedWriteHalf);

struct Stdio {
    input: BufReader<pipe::Receiver>,
    output: pipe::Sender,
}

impl Stdio {
    /// Some ssh servers pass sockets, which work like pipes.
    fn open() -> io::Result<Self> {
        let (input, output) = (io::stdin().as_fd().try_clone_to_owned()?, io::stdout().as_fd().try_clone_to_owned()?);
        for end in [&input, &output] {
            rustix::io::ioctl_fionbio(end, true)?;
            messages::widen(end);
        }
        let input = BufReader::with_capacity(BUFFER_BYTES, pipe::Receiver::from_owned_fd_unchecked(input)?);
        Ok(Self { input, output: pipe::Sender::from_owned_fd_unchecked(output)? })
    }
}

/// Serves the caller until it disconnects or `stop` is cancelled, and closes the engine. For `once`, returns the paths that cannot be
/// synchronised. The caller's options override `config`.
pub async fn serve(config: Config, on_event: fn(&Event<'_>), stop: &CancellationToken) -> Result<Vec<Value>, Error> {
    let mut stdio = Stdio::open().map_err(broken)?;
    let Some((home, caller, settings)) = stop.run_until_cancelled(set_up(&mut stdio)).await.transpose()? else {
        return Ok(Vec::new());
    };
    let deadline = Instant::now() + START_TIMEOUT;
    let start = if settings.is_once { Worker::start_unwatched } else { Worker::start };
    let config = config_for(&home, caller, &settings, config)?;
    let rules = rules_for(&home, caller, &settings)?;
    let mut worker = loop {
        let is_last_attempt = Instant::now() >= deadline;
        let locked = match start(&home, config, &rules, Box::new(on_event)) {
            Err(locked @ Error::Locked(_)) => locked,
            started => break started?,
        };
        // The process that has the lock may be starting or stopping.
        if let Some(running) = attach(&home).await {
            let joined = pass_on_options(&home, &settings, rules).await?;
            stop.run_until_cancelled(relay(stdio, running)).await;
            let mut lines = pinned(&home)?;
            for rule in joined.iter().filter(|_| home::is_locked(&home.root)) {
                lines.iter().rposition(|line| line == rule).map(|at| lines.remove(at));
            }
            return pin(&home, &lines).map(|()| Vec::new());
        }
        if is_last_attempt {
            return Err(locked);
        }
        sleep(RETRY_INTERVAL).await;
    };
    let connections = worker.connections(Arc::new([settings.rate; 2].map(RateLimiter::new)));
    let result = tokio::select! {
        () = stop.cancelled() => Ok(()),
        error = worker.failed() => return Err(error),
        // The caller reports a failed handshake.
        _ = connections.run_tunnel(&mut stdio.input, &mut stdio.output, End::Listens) => Ok(()),
        () = home.displaced() => {
            let why = "it was moved, unmounted or replaced, or its .sync was removed";
            Err(cannot("use", &home.root)(io::Error::other(why)))
        }
    };
    let status = worker.status.clone();
    result
        .and(worker.close().await)
        .map(|()| if settings.is_once { status.borrow().skipped.clone() } else { Vec::new() })
}

/// Applies the caller's options to `base`. Those of a mirror do not govern a directory that has other peers.
fn config_for(home: &Home, caller: DeviceId, settings: &Settings, base: Config) -> Result<Config, Error> {
    let config = settings.apply(base);
    if settings.direction == Some(Direction::ReceiveOnly) && home.peers()?.keys().any(|peer| *peer != caller) {
        let keep = home.own_limits()?.unwrap_or(base.keep);
        return Ok(Config { keep, copies: base.copies, has_guard: base.has_guard, ..config });
    }
    Ok(Config { keep: home.at_least_own(config.keep)?, ..config })
}

fn rules_for(home: &Home, caller: DeviceId, settings: &Settings) -> Result<OptionRules, Error> {
    let lines = settings.rules.clone();
    if settings.direction != Some(Direction::ReceiveOnly) {
        return Ok(OptionRules { pinned: lines, mirror: None });
    }
    // These come from a two-way link. Other pinned rules may come from a mirror of 0.4.0.
    let standby = standby(home)?;
    let pinned = pinned(home)?.into_iter().filter(|line| standby.contains(line)).collect();
    Ok(OptionRules { pinned, mirror: (!lines.is_empty()).then_some((caller, lines)) })
}

/// Gives the caller's options to the running process. Returns the rules that have joined the pinned ones, for this connection.
async fn pass_on_options<'a>(home: &Home, settings: &'a Settings, rules: OptionRules) -> Result<&'a [String], Error> {
    if let Some(files) = settings.yes_delete {
        control::send_quick::<Value>(home, &Request::Confirm { files }).await?;
    }
    if let Some((id, rules)) = rules.mirror {
        match control::send_quick::<Value>(home, &Request::Mirror { id: id.to_string(), rules }).await {
            Err(Error::NoAnswer(_, Some(_))) => {} // a process of 0.4.0 closes the socket, and needs pinned rules
            answer => return answer.map(|_| &[][..]),
        }
    }
    pin(home, &[pinned(home)?, settings.rules.clone()].concat())?;
    control::send_quick::<Value>(home, &Request::Trust).await?;
    Ok(&settings.rules)
}

async fn set_up(Stdio { input, output }: &mut Stdio) -> Result<(Home, DeviceId, Settings), Error> {
    messages::send(
        output,
        &Greeting {
            sync_peer: PROTOCOL,
            version: AGENT.version.to_owned(),
            answers_queries: true,
            separates_links: true,
        },
    )
    .await
    .map_err(broken)?;
    let path = PathBuf::from(OsString::from_vec(messages::receive(input).await.map_err(broken)?));
    let root = target::resolve(&path).map_err(|error| Error::System("resolve the path", error))?;
    let side = Side::of(&root)?;
    messages::send(output, &side).await.map_err(broken)?;
    let mut losers = Vec::new();
    let Start { folder, mode, id, place, settings, local_rules, standby_rules } = loop {
        let answered = match messages::receive_within(LONG_TIMEOUT, input).await.map_err(broken)? {
            Order::Start(start) => break *start,
            Order::Query(Query::Compare { rules }) => queries::compare(&root, &rules, input, output).await,
            Order::Query(Query::Retrieve { path, at, reverted }) => {
                queries::retrieve(&root, (&path.0, at.as_deref(), reverted), input, output).await
            }
            Order::Query(Query::AtRest { settings }) => {
                let record = settings.check_at_rest(Home::open(&root)?).await?;
                messages::send(output, &record.map(|record| record.digest)).await.map_err(QueryError::Link)
            }
            Order::Query(Query::SetAside) => {
                losers.extend(messages::receive_list(input).await.map_err(broken)?.into_iter().map(|Name(path)| path));
                Ok(())
            }
        };
        answered.map_err(|error| match error {
            QueryError::Link(error) => broken(error),
            QueryError::Local(error) => error,
        })?;
    };
    let home = side::prepare(&root, &side, folder, mode)?;
    if settings.direction == Some(Direction::SendOnly) {
        home.set_source(Some(id.clone()))?;
    }
    meeting::apply(&home, &local_rules, &losers)?;
    put_on_standby(&home, &standby_rules)?;
    let is_backup = settings.direction.filter(|direction| *direction != Direction::ReceiveOnly).map(|_| false);
    let caller = side::trust(&home, &id, &place, is_backup)?;
    messages::send(output, &home.id().to_string()).await.map_err(broken)?;
    Ok((home, caller, settings))
}

/// Returns a connection on which the running process has begun its handshake.
async fn attach(home: &Home) -> Option<Running> {
    let (reads, writes) = control::tunnel(home).await?.into_split();
    let mut reads = BufReader::with_capacity(BUFFER_BYTES, reads);
    let has_answered = reads.fill_buf().await.is_ok_and(|first| !first.is_empty());
    has_answered.then_some((reads, writes))
}

async fn relay(Stdio { mut input, mut output }: Stdio, (mut from_running, mut to_running): Running) {
    tokio::select! {
        _ = copy_buf(&mut input, &mut to_running) => {}
        _ = copy_buf(&mut from_running, &mut output) => {}
    }
}

const fn broken(error: io::Error) -> Error {
    Error::System("exchange messages with the caller", error)
}
