//! `sync-peer`: keeps directories on several machines synchronised.

use std::ffi::{OsStr, OsString};
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::command::{Common, Failure, Kind, Output, Tool, signals};
use crate::merge::{DeviceId, RelPath};
use crate::sync::{Access, Keep};
use crate::tools::counted;
use crate::wire::hex;

mod args;
mod connect;
mod control;
mod device_names;
mod discover;
mod engine;
mod event_output;
mod history;
mod home;
mod last_in_sync;
mod lines;
mod log;
mod pair;
mod path_args;
mod paths;
mod progress;
mod rate;
mod recent_notices;
mod report;
mod request;
mod roaming;
mod rules_channel;
mod status;
mod synchronise;
mod top;
mod trace;
mod verify;
mod watch;

pub use args::Args;
use args::Command;
use device_names::find_peer;
use engine::Limits;
use home::Home;
use paths::display_path;
use request::{Request, Response};
use synchronise::Mode;

/// Interval at which `sync-peer wait` checks whether the synchronisation is stuck.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Tool for Args {
    const NAME: &'static str = "sync-peer";

    fn common(&self) -> &Common {
        &self.common
    }

    fn complete(arguments: Vec<OsString>) -> Vec<OsString> {
        path_args::add_directory(arguments)
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let below = self.below.as_deref();
        let path_in = |dir: &Path, path: &OsStr| path_args::path_in(dir, below, path);
        match self.what {
            Command::Init { dir, folder, new_id } => print_id(&Home::init(&dir, folder, new_id)?, output),
            Command::Id { dir } => print_id(&Home::open(&dir)?, output),
            Command::Trust { dir, id, read_only, name } => {
                let home = Home::open(&dir)?;
                let id = find_peer(&home, &id)?;
                if id == home.id() {
                    return Err(Failure::usage(format!(
                        "{id} is the id of {} itself: pass the id of the peer",
                        dir.display()
                    )));
                }
                let mut peers = home.trusted()?;
                peers.insert(id, if read_only { Access::ReadOnly } else { Access::ReadWrite });
                home.set_trusted(&peers)?;
                name.map_or(Ok(()), |name| home.set_name(id, &name))?;
                reload_trusted(&home).await
            }
            Command::Pair { dir, addr, listen, name, no_discovery, timeout } => {
                let (home, wish) = (Home::open(&dir)?, pair::PairOptions { addr, listen, name, no_discovery, timeout });
                signals::interruptible(pair::pair(&home, wish, output)).await
            }
            Command::Untrust { dir, id } => {
                let home = Home::open(&dir)?;
                let (id, mut peers) = (find_peer(&home, &id)?, home.trusted()?);
                if peers.remove(&id).is_none() {
                    let dir = dir.display();
                    let why = format!("{dir} does not trust {id}: sync-peer status {dir} lists the trusted peers");
                    return Err(Failure::new(Kind::No, why));
                }
                home.set_trusted(&peers)?;
                reload_trusted(&home).await
            }
            Command::Run(run) => {
                let shows_progress = std::io::stderr().is_terminal() && !output.is_json() && !self.common.quiet;
                let mode = Mode { once: None, stop: signals::stop_token()?, shows_progress };
                synchronise::synchronise(run, mode, output).await
            }
            // For `sync-peer once`, a signal is an error, because the synchronisation is then incomplete.
            Command::Once { run, timeout } => {
                let shows_progress = std::io::stderr().is_terminal() && !output.is_json() && !self.common.quiet;
                let mode = Mode { once: Some(timeout), stop: CancellationToken::new(), shows_progress };
                signals::interruptible(synchronise::synchronise(run, mode, output)).await
            }
            Command::Wait { dir, peer, reachable, yes_delete, timeout } => {
                let home = Home::open(&dir)?;
                let peers = peer.iter().map(|peer| find_peer(&home, peer)).collect::<Result<Vec<_>, _>>()?;
                signals::interruptible(wait(&home, &peers, reachable, yes_delete, timeout, output)).await
            }
            Command::Top { dir } => {
                console::set_colors_enabled(self.common.colours(&std::io::stdout()));
                let stop = signals::stop_token()?;
                tokio::select! {
                    ended = top::top(&dir, output) => ended,
                    () = stop.cancelled() => Ok(()), // a signal is a normal way to end `top`
                }
            }
            Command::Status { dir } => report::status(&dir, output).await,
            Command::Conflicts { dir } => report::conflicts(&dir, output),
            Command::Log { dir, path, trace: false } => {
                report::log(&dir, &path.map_or(Ok(RelPath::root()), |path| path_in(&dir, path.as_ref()))?, output)
            }
            Command::Log { dir, path, trace: true } => {
                trace::trace(&dir, &path_in(&dir, path.unwrap_or_default().as_ref())?, output)
            }
            Command::Blame { dir, path } => {
                signals::interruptible(history::blame(&dir, &path_in(&dir, &path)?, output)).await
            }
            Command::Why { dir, path } => history::why(&dir, &path_in(&dir, &path)?, output),
            Command::Ls { dir, path, at, remote } => {
                let path = path.map_or(Ok(RelPath::root()), |path| path_in(&dir, &path))?;
                match remote {
                    Some(peer) => history::ls_remote(&dir, &path, &peer, output).await,
                    None => history::ls(&dir, &path, at.as_deref(), output),
                }
            }
            Command::Diff { dir, from, to, patch } => {
                signals::interruptible(history::diff(&dir, &from, to.as_deref(), patch, output)).await
            }
            Command::Checkout { dir, out, at } => {
                signals::interruptible(history::checkout(&dir, at.as_deref(), &out, output)).await
            }
            Command::Forget { dir, path, timeout } => {
                signals::interruptible(forget(
                    &Home::open(&dir)?,
                    &path_args::unambiguous_path_in(&dir, below, &path)?,
                    timeout,
                    output,
                ))
                .await
            }
            Command::Restore { dir, path, at, timeout } => {
                signals::interruptible(restore(&Home::open(&dir)?, &path_in(&dir, &path)?, at, timeout, output)).await
            }
            Command::Verify { dir } => verify::verify(&dir, output),
            Command::Gc { dir, keep, dry_run } => {
                signals::interruptible(clean(&Home::open(&dir)?, keep.into(), dry_run, output)).await
            }
        }
    }
}

fn print_id(home: &Home, output: &Output) -> Result<(), Failure> {
    let id = home.id();
    output.result(&json!({ "event": "id", "id": id.to_string(), "folder": home.folder }), || id.to_string())
}

/// Makes a running process apply the changed list of trusted peers.
async fn reload_trusted(home: &Home) -> Result<(), Failure> {
    let answer = synchronise::send_quick_request(home, &Request::Trust).await;
    answer.map(drop).inspect_err(|_| tracing::warn!("the change is saved, but open connections are not affected"))
}

/// Waits until other devices have the current files on their disks. If `reachable` is true, waits for the connected peers. Otherwise waits
/// for the devices in `peers`, or for all trusted peers if that list is empty.
async fn wait(
    home: &Home,
    peers: &[DeviceId],
    reachable: bool,
    yes_delete: Option<usize>,
    time: Duration,
    output: &Output,
) -> Result<(), Failure> {
    let trusted = home.trusted()?;
    if let Some(stranger) = peers.iter().find(|peer| !trusted.contains_key(peer)) {
        let dir = home.root.display();
        return Err(Failure::usage(format!("{dir} does not trust {stranger}: sync-peer status {dir} lists its peers")));
    }
    let peers = match (reachable, peers) {
        (true, _) => Vec::new(),
        (false, []) if trusted.is_empty() && yes_delete.is_some() => {
            let files = yes_delete.unwrap_or_default();
            let answer = synchronise::send_quick_request(home, &Request::Confirm { files }).await?;
            return answer.map(drop).ok_or_else(|| not_running_error(home));
        }
        (false, []) if trusted.is_empty() => {
            let dir = home.root.display();
            return Err(Failure::usage(format!("{dir} has no peers yet: add one with sync-peer pair {dir}")));
        }
        (false, []) => request::id_strings(trusted.keys()),
        (false, peers) => request::id_strings(peers),
    };
    let request = Request::Wait { peers: peers.clone(), yes_delete };
    let answer = tokio::select! {
        answer = timeout(time, synchronise::send_request(home, &request)) => answer,
        now = wait_until_blocked(home, &peers) => return Err(synchronise::blocked_error(&now)),
    };
    let Ok(answer) = answer else { return Err(wait_timeout_error(home, &peers).await) };
    let now = answer?.ok_or_else(|| not_running_error(home))?;
    let now = now.map_err(|why| Failure::new(Kind::No, why))?;
    output.result(&json!({ "event": "in_step", "peers": now["peers"], "skipped": now["skipped"] }), || {
        let refused = now["refused"].as_array().is_some_and(|refused| !refused.is_empty());
        let but = if refused { ", except for files that a read-only peer changed" } else { "" };
        let connected = now["peers"].as_object().map_or(0, serde_json::Map::len);
        let count = if peers.is_empty() { connected } else { peers.len() };
        format!("in sync with {}{but}", counted(count as u64, "peer"))
    })?;
    status::fail_if_skipped(&now)
}

fn not_running_error(home: &Home) -> Failure {
    let dir = home.root.display();
    Failure::new(Kind::Unreachable, format!("sync-peer run is not running for {dir}: start it first"))
}

/// Waits until the synchronisation with `peers` has been stuck for `BLOCKED_TIMEOUT`, and returns the status.
async fn wait_until_blocked(home: &Home, peers: &[String]) -> Value {
    let (mut since, mut warn_at) = (Instant::now(), Some(Instant::now() + 2 * synchronise::BLOCKED_TIMEOUT));
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = synchronise::send_quick_request(home, &Request::Status).await.ok().flatten().and_then(Result::ok);
        // If some files cannot be synchronised, the command fails, but only at the end of the wait. That can take long if other files keep
        // changing, so print a warning early.
        if let Some(Err(skipped)) = now.as_ref().map(status::fail_if_skipped)
            && warn_at.take_if(|at| *at <= Instant::now()).is_some()
        {
            tracing::warn!("still waiting, and {skipped}");
        }
        match now.filter(|now| status::is_blocked(now, peers)) {
            Some(now) if since.elapsed() >= synchronise::BLOCKED_TIMEOUT => return now,
            Some(_) => {}
            None => since = Instant::now(),
        }
    }
}

async fn wait_timeout_error(home: &Home, peers: &[String]) -> Failure {
    let time = control::START_TIMEOUT + Duration::from_secs(1);
    let now = match timeout(time, synchronise::send_request(home, &Request::Status)).await {
        Ok(Err(failure)) if failure.kind == Kind::Unreachable => return failure,
        response => response.ok().and_then(Result::ok).flatten().and_then(Result::ok).unwrap_or_default(),
    };
    if status::is_blocked(&now, peers) {
        return synchronise::blocked_error(&now);
    }
    let (peer_states, lacks) = (&now["peers"], |peer: &&String| now["peers"][peer.as_str()] != true);
    let late: Vec<_> = peers.iter().filter(lacks).collect();
    let away: Vec<_> = late.iter().filter(|peer| peer_states[peer.as_str()].is_null()).map(|peer| &peer[..8]).collect();
    if peers.is_empty() && peer_states.as_object().is_some_and(serde_json::Map::is_empty) {
        let dir = home.root.display();
        return Failure::new(
            Kind::Unreachable,
            format!("no peer is connected to {dir}: check that sync-peer run is running on the other side"),
        );
    }
    let why = match (&late[..], &away[..]) {
        ([], _) => "timed out before everything was synchronised: see sync-peer status, or raise --timeout".to_owned(),
        (_, []) => "timed out before all peers had received everything: raise --timeout".to_owned(),
        (_, away) => format!(
            "timed out because these peers are not connected: {}. Use --reachable to wait only for connected peers",
            away.join(", ")
        ),
    };
    Failure::new(Kind::Deadline, why)
}

async fn restore(
    home: &Home,
    path: &RelPath,
    at: Option<String>,
    time: Duration,
    output: &Output,
) -> Result<(), Failure> {
    let request = Request::Restore { path: hex::of(path.as_bytes()), at };
    let late = |_| {
        let why = "timed out, perhaps because a peer must send the old version: raise --timeout";
        Failure::new(Kind::Deadline, why)
    };
    let limits = Limits::new(None, Keep { age: Duration::MAX, bytes: u64::MAX });
    let answer = timeout(time, synchronise::request_or_run(home, request, limits)).await.map_err(late)??;
    let done = answer.map_err(|why| Failure::new(Kind::No, why))?;
    for one in done["restored"].as_array().into_iter().flatten() {
        output.result(one, || display_path(one))?;
    }
    status::fail_if_skipped(&json!({ "skipped": done["not"] }))
}

async fn forget(home: &Home, path: &RelPath, time: Duration, output: &Output) -> Result<(), Failure> {
    if path.is_root() {
        let why = "forget does not accept the whole directory, because all peers would lose all files: pass its paths";
        return Err(Failure::usage(why));
    }
    let request = Request::Forget { path: hex::of(path.as_bytes()) };
    let late = |_| {
        let why = "timed out before everything was deleted: sync-peer run completes the deletion, and sync-peer status \
                   shows what prevents it";
        Failure::new(Kind::Deadline, why)
    };
    let limits = Limits::new(None, Keep { age: Duration::MAX, bytes: u64::MAX });
    let answer = timeout(time, synchronise::request_or_run(home, request, limits)).await.map_err(late)??;
    let done = answer.map_err(|why| Failure::new(Kind::No, format!("'{path}': {why}")))?;
    for one in done["forgotten"].as_array().into_iter().flatten() {
        output.result(one, || display_path(one))?;
    }
    for one in done["kept"].as_array().into_iter().flatten() {
        output.result(one, || format!("{} stays in this directory, because it is ignored", display_path(one)))?;
    }
    for one in done["same"].as_array().into_iter().flatten() {
        output
            .result(one, || format!("{} has the same content as a forgotten file, and keeps it", display_path(one)))?;
    }
    Ok(())
}

async fn clean(home: &Home, keep: Keep, is_dry: bool, output: &Output) -> Result<(), Failure> {
    let request = Request::Clean { keep: keep.age, bytes: keep.bytes, is_dry };
    let answer: Response = synchronise::request_or_run(home, request, Limits::new(None, keep)).await?;
    let done = answer.map_err(|why| Failure::new(Kind::No, why))?;
    let number = |key: &str| done[key].as_u64().unwrap_or_default();
    let (contents, bytes, left) = (number("contents"), number("bytes"), number("left"));
    let json = json!({ "event": "gc", "contents": contents, "bytes": bytes, "left": left, "dry_run": is_dry });
    output.result(&json, || {
        let verb = if is_dry { "would remove" } else { "removed" };
        let (files, bytes) = (counted(contents, "history file"), counted(bytes, "byte"));
        format!("{verb} {files}, {bytes}; {left} bytes of history remain")
    })
}
