//! `sync-peer`: keeps directories on several machines synchronised.

use std::ffi::{OsStr, OsString};
use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use netbelt_base::helpers::counted;
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Common, Failure, Kind, Output, Tool, signals};
use netbelt_wire::hex;
use remedies::of_sync;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::merge::{DeviceId, RelPath};
use crate::peer::backup::origin::Origin;
use crate::peer::home::Home;
use crate::peer::paths::display_path;
use crate::peer::request::Request;
use crate::peer::status::SyncStatus;
use crate::peer::with::{RestoreOptions, Selection};
use crate::peer::worker::BLOCKED_TIMEOUT;
use crate::peer::{Error, control};

mod advice;
mod args;
mod back_up;
mod backup_history;
mod backups;
mod continuous_backup;
mod dry_run;
mod errors;
mod event_output;
mod first_meeting;
mod forget;
mod gc;
mod history;
mod ignore_options;
mod mistakes;
mod pair;
mod path_args;
mod progress;
mod reading;
mod remedies;
mod report;
mod restore_with;
mod setup;
mod source;
mod stop;
mod synchronise;
mod tally;
mod temporary_engine;
mod top;
mod with;

pub use args::Args;
use args::{Command, Other};
use errors::{blocked_error, deadline_error, fail_if_skipped, not_running_error};
use gc::Gc;
use path_args::{find_peer, home_of_peer};
use progress::Bar;
use restore_with::Restore;
use setup::{KEEP_ALL, Mode};
use source::Place;
use stop::until_signal;
use synchronise::synchronise;
use temporary_engine::request_or_run;

const NO_TIME_LIMIT: Duration = Duration::from_hours(36_500 * 24);
/// Interval at which `sync-peer wait` checks whether the synchronisation is stuck.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub fn main() -> ExitCode {
    netbelt_cli::main_as_task::<Args>()
}

impl Tool for Args {
    const NAME: &'static str = "sync-peer";

    fn common(&self) -> &Common {
        &self.common
    }

    fn is_server(&self) -> bool {
        matches!(self.what, Command::Run(_))
    }

    fn complete(arguments: Vec<OsString>) -> Vec<OsString> {
        path_args::add_directory(mistakes::add_subcommand(ignore_options::join_signed_rules(arguments)))
    }

    /// True for `once` on a terminal, unless the user has chosen a format or a level for the log.
    fn has_plain_log(&self) -> bool {
        let Common { json, quiet, verbose, .. } = self.common;
        let is_default = !json && !quiet && verbose == 0 && std::env::var_os("RUST_LOG").is_none();
        let is_terminal = std::io::stdout().is_terminal() && std::io::stderr().is_terminal();
        matches!(self.what, Command::Once { .. }) && is_default && is_terminal
    }

    fn only_prints(&self) -> bool {
        use Command::{Blame, Diff, Log, Ls, Top};
        matches!(self.what, Blame { .. } | Diff { .. } | Log { .. } | Ls { .. } | Top { .. })
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let output = &if self.only_prints() { output.clone() } else { output.past_close() };
        mistakes::check(&self.what)?;
        let dir = &self.what.dir().clone();
        let below = self.below.as_deref();
        let origin = || Origin::open(dir).map_err(of_sync);
        let path_in = |path: &OsStr| path_args::path_in(dir, below, path);
        let shows_progress = std::io::stderr().is_terminal() && !output.is_json() && !self.common.quiet;
        let is_plain = self.has_plain_log();
        let bar = &Bar::new(shows_progress);
        match self.what {
            Command::Init { folder, new_id, .. } => {
                print_id(&Home::init(dir, folder, new_id).map_err(of_sync)?, output)
            }
            Command::Id { .. } => {
                let origin = origin()?;
                print_id(origin.own.as_ref().unwrap_or_else(|| origin.home()), output)
            }
            Command::Trust { id, read_only, name, .. } => {
                let origin = origin()?;
                let home = match home_of_peer(&origin, &id) {
                    Some(home) => home.clone(),
                    None => origin.prepared().map_err(of_sync)?,
                };
                let id = find_peer(&home, &id)?;
                if id == home.id() {
                    let why = format!("{id} is the id of {} itself: pass the id of the peer", dir.display());
                    return Err(Failure::usage(why));
                }
                home.trust(id, |peer| (peer.read_only, peer.name) = (read_only, name.or(peer.name.take())))
                    .map_err(of_sync)?;
                reload_trusted(&home).await
            }
            Command::Pair(options) => pair::run(options, output).await,
            Command::Untrust { id, .. } => untrust(&origin()?, &id).await,
            Command::Run(run) => {
                until_signal(false, |stop| {
                    synchronise(run, Mode { once: None, stop, shows_progress, shows_ready: true, is_plain }, output)
                })
                .await
            }
            Command::Once { run, dry_run: true, timeout, .. } => {
                let timeout = if run.with.is_some() { timeout } else { None };
                within(timeout, dry_run::dry_run(&run, output)).await
            }
            // For `sync-peer once`, a signal is an error, because the synchronisation is then incomplete.
            Command::Once { run, timeout, dry_run: false, .. } => {
                let shows_ready = !self.common.quiet && !is_plain;
                let once = Some(timeout.unwrap_or(NO_TIME_LIMIT));
                until_signal(true, |stop| {
                    synchronise(run, Mode { once, stop, shows_progress, shows_ready, is_plain }, output)
                })
                .await
            }
            Command::Wait { peer, reachable, yes_delete, timeout, .. } => {
                let origin = origin()?;
                let home =
                    peer.first().and_then(|peer| home_of_peer(&origin, peer)).unwrap_or_else(|| origin.running());
                for other in origin.homes().filter(|other| !std::ptr::eq(*other, home) && peer.is_empty()) {
                    if let Some(files) = yes_delete {
                        control::send_quick::<Value>(other, &Request::Confirm { files }).await.map_err(of_sync)?;
                    }
                }
                let peers = peer.iter().map(|peer| find_peer(home, peer)).collect::<Result<Vec<_>, _>>()?;
                interruptible(wait(home, &peers, reachable, yes_delete, timeout, output)).await
            }
            Command::Top { .. } => {
                console::set_colors_enabled(self.common.colours(&std::io::stdout()));
                // A signal is a normal way to end `top`.
                signals::stop_token()?
                    .run_until_cancelled(top::top(origin()?.running(), output))
                    .await
                    .unwrap_or(Ok(()))
            }
            Command::Status { .. } => report::status(&origin()?, output).await,
            Command::Runs { other: Other { with: Some(target), program }, .. } => {
                let runs = async {
                    program.reader(dir, &target, bar, output).await?.runs().await.map_err(|it| with::failure(it, dir))
                };
                backups::print_own_runs(interruptible(runs).await?, output)
            }
            Command::Runs { .. } => backups::runs(dir, output),
            Command::Conflicts { .. } => reading::conflicts(&origin()?, output),
            Command::Log { path, trace: false, .. } => {
                let path = path.map_or(Ok(RelPath::root()), |path| path_in(path.as_ref()))?;
                reading::log(&origin()?, &path, output)
            }
            Command::Log { path, trace: true, .. } => {
                reading::log_as_trace(&origin()?, &path_in(path.unwrap_or_default().as_ref())?, output)
            }
            Command::Blame { path, .. } => reading::blame(&origin()?, &path_in(&path)?, output).await,
            Command::Why { path, .. } => reading::why(&origin()?, &path_in(&path)?, output),
            Command::Ls { path, at, other: Other { with: Some(target), program }, .. } => {
                // DIR only helps to read PATH here, so a single argument is PATH.
                let (dir, path) = if path.is_none() && below.is_none() {
                    (Path::new("."), Some(dir.into()))
                } else {
                    (dir.as_path(), path)
                };
                let path = path.map_or(Ok(RelPath::root()), |path| path_args::path_in(dir, below, &path))?;
                let selection = Selection { path, at, reverted: false };
                reading::ls_with(dir, &Place { target, program }, &selection, output).await
            }
            Command::Ls { path, at, remote, .. } => {
                let path = path.map_or(Ok(RelPath::root()), |path| path_in(&path))?;
                reading::ls(&origin()?, &Selection { path, at, reverted: false }, remote.as_deref(), output).await
            }
            Command::Diff { from, to, patch, .. } => {
                reading::diff(&origin()?, &from, to.as_deref(), patch, output).await
            }
            Command::Checkout { out, at, .. } => reading::checkout(&origin()?, at.as_deref(), &out, output).await,
            Command::Forget { path, timeout, .. } => {
                let origin = origin()?;
                let path = path_args::unambiguous_path_in(dir, below, &path)?;
                refuse_backup(&origin).map_err(|failure| failure.context(format!("'{path}'")))?;
                interruptible(forget::forget(&origin, &path, timeout, output)).await
            }
            Command::Restore {
                paths,
                at,
                with,
                remote,
                reverted,
                timeout,
                dry_run,
                owners,
                allow_setuid,
                compress,
                ..
            } => {
                let select = |path: &OsString| Ok(Selection { path: path_in(path)?, at: at.clone(), reverted });
                let selections = paths.iter().map(select).collect::<Result<_, Failure>>()?;
                let options = RestoreOptions {
                    is_dry: dry_run,
                    owners: owners.map(Into::into),
                    allows_privileges: allow_setuid,
                    compresses: compress,
                };
                let from_other = Restore { selections, options, bar, output };
                if let Some(target) = with {
                    return within(timeout, from_other.run(dir, &target, &remote)).await;
                }
                let origin = origin()?;
                if let Some(link) = origin.leading_link() {
                    return within(timeout, source::restore(link, from_other)).await;
                }
                refuse_backup(&origin)?;
                if owners.is_some() || allow_setuid {
                    return Err(Failure::usage("only a backup keeps owners and setuid: name it with --with"));
                }
                let mut result = Ok(());
                for selection in from_other.selections {
                    match interruptible(restore(
                        dir,
                        origin.home(),
                        selection,
                        dry_run,
                        timeout.unwrap_or(NO_TIME_LIMIT),
                        output,
                    ))
                    .await
                    {
                        Err(failure) if failure.kind == Kind::No => {
                            std::mem::replace(&mut result, Err(failure))
                                .err()
                                .inspect(|earlier| tracing::error!("{earlier}"));
                        }
                        other => other?,
                    }
                }
                result
            }
            Command::Agent { .. } => with::serve(setup::config(KEEP_ALL)).await,
            Command::Verify { other: Other { with: Some(target), program }, .. } => {
                reading::verify_with(dir, &Place { target, program }, bar, output).await
            }
            Command::Verify { .. } => reading::verify(&origin()?, bar, output).await,
            Command::Gc { keep, dry_run, force, .. } => {
                interruptible(Gc { limits: keep, is_dry: dry_run, is_forced: force }.run(&origin()?, output)).await
            }
        }
    }
}

/// Fails for a backup, which only its source changes.
fn refuse_backup(origin: &Origin) -> Result<(), Failure> {
    if origin.as_backup().map_err(of_sync)?.is_none() {
        return Ok(());
    }
    let why = "this directory only receives changes: do this in its source, or use sync-peer restore OTHER-DIR PATH --with THIS-DIR";
    Err(Failure::new(Kind::No, why))
}

/// Runs `command` until a signal arrives or `limit` expires.
async fn within(limit: Option<Duration>, command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let late = |_| Failure::new(Kind::Deadline, "timed out: raise --timeout");
    interruptible(async { timeout(limit.unwrap_or(NO_TIME_LIMIT), command).await.map_err(late)? }).await
}

fn print_id(home: &Home, output: &Output) -> Result<(), Failure> {
    let id = home.id();
    output.result(&json!({ "event": "id", "id": id.to_string(), "folder": home.folder }), || id.to_string())
}

async fn untrust(origin: &Origin, given: &str) -> Result<(), Failure> {
    let first = home_of_peer(origin, given);
    let id = find_peer(first.unwrap_or_else(|| origin.home()), given)?;
    let dir = origin.home().root.display();
    if first.is_none() {
        let why = format!("{dir} does not trust {id}: sync-peer status {dir} lists the trusted peers");
        return Err(Failure::new(Kind::No, why));
    }
    if let Some(backup) = origin.as_backup().map_err(of_sync)?
        && backup.source().map_err(of_sync)? == Some(id.to_string())
    {
        return Err(Failure::usage(format!(
            "{dir} is a backup of this source, and stays one. For an ordinary directory, run sync-peer restore NEW-DIR . --with \
             {dir}, or remove its .sync, which has the old versions and the owners"
        )));
    }
    if origin.links.iter().any(|link| find_peer(&link.home, given).is_ok_and(|other| other != id)) {
        return Err(Failure::usage(format!(
            "several peers have this name: pass one of the ids that sync-peer status {dir} lists"
        )));
    }
    let ended: Vec<_> =
        origin.links.iter().filter(|link| link.backup() == Some(id) && !link.home.is_running()).collect();
    for home in origin.homes() {
        let mut peers = home.peers().map_err(of_sync)?;
        if peers.remove(&id).is_some() {
            home.set_peers(&peers).map_err(of_sync)?;
            // No process of a backup has a control socket.
            if home.source().map_err(of_sync)?.is_none() {
                reload_trusted(home).await?;
            }
        }
    }
    ended.iter().try_for_each(|link| link.remove()).map_err(of_sync)
}

/// Makes a running process apply the changed list of trusted peers.
async fn reload_trusted(home: &Home) -> Result<(), Failure> {
    let answer = control::send_quick::<Value>(home, &Request::Trust).await.map_err(of_sync);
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
    let trusted = home.trusted().map_err(of_sync)?;
    let dir = home.root.display();
    if let Some(stranger) = peers.iter().find(|peer| !trusted.contains_key(peer)) {
        return Err(Failure::usage(format!("{dir} does not trust {stranger}: sync-peer status {dir} lists its peers")));
    }
    let peers = match peers {
        _ if reachable => Vec::new(),
        [] if trusted.is_empty() => {
            let no_peers = || Failure::usage(format!("{dir} has no peers yet: add one with sync-peer pair {dir}"));
            let request = Request::Confirm { files: yes_delete.ok_or_else(no_peers)? };
            return control::send_quick::<Value>(home, &request)
                .await
                .map_err(of_sync)?
                .map(drop)
                .ok_or_else(|| not_running_error(home));
        }
        // A backup that 0.4.0 has listed here connects only to its link.
        [] => {
            let is_source = home.has_only_backups().map_err(of_sync)?;
            home.peers()
                .map_err(of_sync)?
                .iter()
                .filter(|(_, peer)| is_source || !peer.backup)
                .map(|(id, _)| id.to_string())
                .collect()
        }
        peers => peers.iter().map(DeviceId::to_string).collect(),
    };
    let request = Request::Wait { peers: peers.clone(), yes_delete };
    let answer = tokio::select! {
        answer = timeout(time, control::send::<SyncStatus>(home, &request)) => answer,
        now = wait_until_blocked(home, &peers) => return Err(blocked_error(&now)),
    };
    let Ok(answer) = answer else { return Err(wait_timeout_error(home, &peers).await) };
    let now =
        answer.map_err(of_sync)?.ok_or_else(|| not_running_error(home))?.map_err(Error::Rejected).map_err(of_sync)?;
    // A backup answers after each run, even one that has skipped files.
    if home.is_link() && !now.stuck.is_empty() {
        return Err(blocked_error(&now));
    }
    output.result(&json!({ "event": "in_step", "peers": now.peers, "skipped": now.skipped }), || {
        let but = if now.refused.is_empty() { "" } else { ", except for files that a read-only peer changed" };
        let peers = now.named_or_connected(&peers);
        let later =
            if peers.iter().all(|peer| now.is_in_step(peer)) { "" } else { ", up to the start of this command" };
        format!("in sync with {}{later}{but}", counted(peers.len() as u64, "peer"))
    })?;
    fail_if_skipped(&now.skipped)
}

/// Waits until the synchronisation with `peers` has been stuck for `BLOCKED_TIMEOUT`, and returns the status.
async fn wait_until_blocked(home: &Home, peers: &[String]) -> SyncStatus {
    let mut since = Instant::now();
    let mut warn_at = Some(Instant::now() + 2 * BLOCKED_TIMEOUT);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = control::status(home).await;
        // If some files cannot be synchronised, the command fails, but only at the end of the wait. That can take long if other files keep
        // changing, so print a warning early.
        if let Some(Err(skipped)) = now.as_ref().map(|now| fail_if_skipped(&now.skipped))
            && warn_at.take_if(|at| *at <= Instant::now()).is_some()
        {
            tracing::warn!("still waiting, and {skipped}");
        }
        match now.filter(|now| now.is_blocked(peers)) {
            Some(now) if since.elapsed() >= BLOCKED_TIMEOUT => return now,
            Some(_) => {}
            None => since = Instant::now(),
        }
    }
}

async fn wait_timeout_error(home: &Home, peers: &[String]) -> Failure {
    let time = control::START_TIMEOUT + Duration::from_secs(1);
    let answer = match timeout(time, control::send::<SyncStatus>(home, &Request::Status)).await {
        Ok(Err(error @ Error::Unreachable(..))) => return of_sync(error),
        response => response.ok().and_then(Result::ok).flatten().and_then(Result::ok),
    };
    if peers.is_empty() && answer.as_ref().is_some_and(|now| now.peers.is_empty()) {
        let why = format!("no peer is connected to {}", home.root.display());
        return Failure::new(Kind::Unreachable, why).remedy(": check that sync-peer run is running on the other side");
    }
    let now = answer.unwrap_or_default();
    if now.is_blocked(peers) {
        return blocked_error(&now);
    }
    let late: Vec<_> = peers.iter().filter(|peer| !now.is_in_step(peer)).collect();
    let away: Vec<_> = peers.iter().filter(|peer| !now.peers.contains_key(*peer)).map(|peer| &peer[..8]).collect();
    let why = match (&late[..], &away[..]) {
        ([], _) => "timed out before everything was synchronised: see sync-peer status, or raise --timeout".to_owned(),
        (_, []) => "timed out before all peers had received everything: raise --timeout".to_owned(),
        (_, away) => format!(
            "timed out because these peers are not connected: {}. Use --reachable to wait only for connected peers",
            away.join(", ")
        ),
    };
    deadline_error(&why, &now)
}

async fn restore(
    dir: &Path,
    home: &Home,
    Selection { path, at, .. }: Selection,
    is_dry: bool,
    time: Duration,
    output: &Output,
) -> Result<(), Failure> {
    let digits = hex::of(path.as_bytes());
    let request =
        if is_dry { Request::PlanRestore { path: digits, at } } else { Request::Restore { path: digits, at } };
    let late = |_| {
        Failure::new(Kind::Deadline, "timed out, perhaps because a peer must send the old version: raise --timeout")
    };
    let done = timeout(time, request_or_run(home, request, KEEP_ALL)).await.map_err(late)?.map_err(of_sync)?;
    for one in done["restored"].as_array().into_iter().flatten() {
        output.result(one, || display_path(one))?;
    }
    let result = fail_if_skipped(done["not"].as_array().map_or(&[], Vec::as_slice));
    if done["needs_peer"] != true {
        return result;
    }
    result.map_err(|failure| failure.remedy(format!("\n{}", advice::restore(dir, home, &path, done["at"].as_str()))))
}
