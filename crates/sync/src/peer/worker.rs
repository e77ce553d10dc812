//! Starts the engine of a directory, its file watcher and its connections.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use netbelt_base::{tcp, threads};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, SetOnce, oneshot, watch};
use tokio::time::{Instant, timeout};
use tracing::Span;

use super::add_rules::{pin, review_standby};
use super::connect::Connections;
use super::engine_thread::{self, Config, Event, Input};
use super::error::Error;
use super::home::{DirLock, Home, Start};
use super::rate::RateLimiter;
use super::request::Request;
use super::rules_channel::{RulesReceiver, rules_channel};
use super::status::SyncStatus;
use super::{at_rest, control};
use crate::engine::{Copies, Engine, LogError, Role, Walk};
use crate::folder::{is_full, reserve};
use crate::merge::DeviceId;
use crate::peer::noise::End;

/// How long the synchronisation must be stuck before a wait for it fails.
pub const BLOCKED_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stop waits for the last flush.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent incoming handshakes, if the open-file limit allows it. Further connections wait to be accepted.
const MAX_HANDSHAKES: usize = 2000;

/// Handle to the thread that runs the engine for one directory.
pub struct Worker {
    home: Home,
    config: Config,
    to_engine: Sender<Input>,
    /// Completes when the engine has read the event log from the disk.
    pub opened: oneshot::Receiver<()>,
    pub status: watch::Receiver<SyncStatus>,
    end: oneshot::Receiver<Result<(), LogError>>,
    claim: DirLock,
    connections: Arc<SetOnce<Arc<Connections>>>,
}

/// What `run` and `once` know before the engine starts.
#[derive(Clone, Default)]
pub struct Briefing {
    /// The rules of the options.
    pub pinned: Vec<String>,
    /// The mirror for which the engine starts, with its rules.
    pub mirror: Option<(DeviceId, Vec<String>)>,
    /// The state of the disk a moment ago.
    pub walk: Option<Walk>,
}

type OnEvent = Box<dyn FnMut(&Event<'_>) + Send>;

impl Worker {
    /// Starts the engine, the file watcher and the control socket.
    pub fn start(home: &Home, config: Config, briefing: &Briefing, on_event: OnEvent) -> Result<Self, Error> {
        let (worker, new_rules) = Self::start_engine(home, config, Some(briefing), on_event)?;
        if netbelt_os::is_portable() {
            tracing::info!("this system does not report all writes, so the directory is also scanned at intervals");
        }
        if !netbelt_os::IS_LINUX {
            tracing::info!("a replaced file loses its ACL and resource fork, and only APFS replaces it atomically");
        }
        let watched = home.disk()?;
        let to_engine = worker.to_engine.clone();
        let span = Span::current();
        let watch = move || span.in_scope(|| super::watch::watch(&watched, &new_rules, &to_engine));
        threads::spawn("watcher", watch).map_err(spawn_error)?;
        Ok(worker.with_control_socket())
    }

    /// Like [`Self::start`], but does not look for later changes. For a short run, a watcher would also cost a second scan, a check of each
    /// installed file, and a wait for the kernel at the exit.
    pub fn start_unwatched(home: &Home, config: Config, briefing: &Briefing, on_event: OnEvent) -> Result<Self, Error> {
        let (worker, _) = Self::start_engine(home, config, Some(briefing), on_event)?;
        let _ = worker.to_engine.send(Input::ScanOnce); // `failed` reports a stopped engine
        Ok(worker.with_control_socket())
    }

    fn with_control_socket(self) -> Self {
        if let Err(error) = control::serve(&self.home.base, self.to_engine.clone(), Arc::clone(&self.connections)) {
            tracing::warn!("other sync-peer commands cannot reach this process: {error}");
        }
        self
    }

    fn start_engine(
        home: &Home,
        mut config: Config,
        briefing: Option<&Briefing>,
        mut on_event: OnEvent,
    ) -> Result<(Self, RulesReceiver), Error> {
        // An engine installs files, but a source must not change. 0.4.0 has kept the state of a link in the source's own `.sync`.
        if home.is_link() || (config.receives_only.is_none() && home.has_only_backups()?) {
            let root = home.root.display();
            return Err(Error::Rejected(format!(
                "{root} is only the source of a backup, which has its versions: use restore --with BACKUP, or gc in the backup"
            )));
        }
        let (to_watcher, new_rules) = rules_channel().map_err(spawn_error)?;
        let (claim, Start { life, past, receives_only }) = home.lock_for_engine(config.receives_only, config.keep)?;
        at_rest::forget(home);
        if let Some(briefing) = briefing {
            pin(home, &briefing.pinned)?;
            review_standby(home, &briefing.pinned)?;
        }
        let Briefing { mirror, walk, .. } = briefing.cloned().unwrap_or_default();
        if !netbelt_os::folder::can_find_writers() {
            tracing::warn!("open files cannot be listed here, so only sync-peer gc --force removes old versions");
        }
        let (to_engine, inbox) = channel();
        let (status_sender, status) = watch::channel(SyncStatus::default());
        let (open_now, opened) = oneshot::channel();
        let (ended, end) = oneshot::channel();
        let own = home.clone();
        let trusted = home.trusted()?;
        let disk = home.disk()?;
        // A copy is read in place of its file, so the owner could neither restore nor replace that file.
        if disk.is_shared() && config.copies != Copies::Never {
            if config.copies == Copies::Always {
                tracing::warn!("root makes no copies in another user's .sync: run --copies always as that user");
            }
            config.copies = Copies::Existing;
        }
        let epoch = Instant::now();
        let span = Span::current();
        let work = move || {
            let _span = span.enter();
            let mut freed_last = None;
            let open = |disk| {
                let role = if receives_only { Role::mirror() } else { Role::peer() };
                Engine::open(disk, own.key.clone(), role, life, past, engine_thread::clock(epoch), true)
            };
            let opened = open(disk).or_else(|error| match (&error, own.disk()) {
                (LogError::Disk(cause), Ok(disk)) if is_full(cause) && reserve::release(&disk) => open(disk),
                _ => Err(error),
            });
            let result = opened.and_then(|engine| {
                fill_reserve(&own);
                let engine = freed_last.insert(engine);
                let _ = open_now.send(()); // the receiver may have been dropped
                engine.allow(trusted);
                if let Some((id, lines)) = mirror {
                    engine.expect_mirror(id, lines, true);
                }
                if let Some(walk) = &walk {
                    engine.rely_on(walk);
                }
                let was_compared = walk.is_some();
                drop(walk); // the run needs the memory
                let status = |now| drop(status_sender.send_replace(now));
                engine_thread::run(&own, (engine, to_watcher), epoch, config, &inbox, &mut on_event, status)?;
                if was_compared && config.expects_peer {
                    at_rest::record(&own, engine, config.keep, config.copies);
                }
                Ok(())
            });
            on_event(&Event::Stopped(epoch.elapsed()));
            let _ = ended.send(result); // the `Worker` may have been dropped
        };
        threads::spawn("engine", work).map_err(spawn_error)?;
        let home = home.clone();
        let connections = Arc::default();
        Ok((Self { home, config, to_engine, opened, status, end, claim, connections }, new_rules))
    }

    /// Returns the set of connections, without opening a port. From now on, the control socket accepts tunnels.
    pub fn connections(&self, rates: Arc<[RateLimiter; 2]>) -> Arc<Connections> {
        let all = Arc::new(Connections::new(self.home.clone(), self.to_engine.clone(), rates, &self.config));
        assert!(self.connections.set(Arc::clone(&all)).is_ok(), "an engine has one set of connections");
        all
    }

    /// Spawns the tasks that accept connections, and that connect to the `named` addresses and to those of paired peers.
    pub fn connect(&self, listener: TcpListener, named: &[String], rates: Arc<[RateLimiter; 2]>) -> Arc<Connections> {
        let all = self.connections(rates);
        let paired = self.home.addrs().unwrap_or_default().into_iter().filter(|addr| !named.contains(addr));
        for addr in named.iter().cloned().chain(paired) {
            let connections = Arc::clone(&all);
            let is_named = named.contains(&addr);
            tokio::spawn(async move { connections.keep_connected(&addr, is_named).await });
        }
        let roaming = Arc::clone(&all);
        let connections = Arc::clone(&all);
        let mut acceptor = tcp::Acceptor::new(listener);
        tokio::spawn(async move { roaming.follow_network().await });
        tokio::spawn(async move {
            let turns = Arc::new(Semaphore::new(tcp::most_connections(MAX_HANDSHAKES)));
            loop {
                let turn = Arc::clone(&turns).acquire_owned().await.ok(); // the semaphore is never closed
                let (stream, from) = acceptor.next().await;
                let connections = Arc::clone(&connections);
                tokio::spawn(async move {
                    if let Err(error) = connections.run_connection(stream, End::Listens, turn).await {
                        tracing::info!("{from}: {error}");
                    }
                });
            }
        });
        all
    }

    /// Like [`Self::stop`], but without a time limit, and fails unless the files are durable.
    pub(super) async fn close(self) -> Result<(), Error> {
        let _ = self.to_engine.send(Input::Stop); // fails only if the engine has already stopped
        let ended = self.end.await.map_err(|_| Error::Crashed(self.home.root.clone()))?;
        ended.map_err(|error| self.home.log_error(error))?;
        self.claim.release();
        fill_reserve(&self.home);
        Ok(())
    }

    /// Waits until the engine thread exits unexpectedly, and returns the error.
    pub async fn failed(&mut self) -> Error {
        match (&mut self.end).await {
            Ok(Err(error)) => self.home.log_error(error),
            Ok(Ok(())) | Err(_) => Error::Crashed(self.home.root.clone()),
        }
    }

    pub async fn stop(self) {
        let _ = self.to_engine.send(Input::Stop); // fails only if the engine has already stopped
        match timeout(STOP_TIMEOUT, self.end).await {
            Ok(Ok(Ok(()))) => {
                self.claim.release();
                fill_reserve(&self.home);
            }
            Ok(Ok(Err(error))) => tracing::warn!("{}", (self.config.explain)(self.home.log_error(error))),
            Ok(Err(_)) | Err(_) => {} // the next start recovers
        }
    }
}

/// Also call this after a stop, so that no other program takes what the run has left of the reserve.
fn fill_reserve(home: &Home) {
    home.disk().iter().for_each(reserve::fill);
}

fn spawn_error(error: io::Error) -> Error {
    Error::System("start a thread", error)
}

/// Sends a request to the process that synchronises the directory. If no such process runs, starts a temporary engine for it.
pub async fn request_or_run(home: &Home, request: Request, config: Config, on_event: OnEvent) -> Result<Value, Error> {
    match control::send(home, &request).await {
        Ok(Some(answer)) => return answer.map_err(Error::Rejected),
        Ok(None) | Err(Error::Unreachable(..)) => {} // if an unreachable process holds the lock, the start reports that
        Err(error) => return Err(error),
    }
    let (mut worker, _) = Worker::start_engine(home, config, None, on_event)?;
    let (reply_to, answer) = oneshot::channel();
    let _ = worker.to_engine.send(Input::Request { request, reply_to });
    let Ok(answer) = answer.await else { return Err(worker.failed().await) };
    worker.stop().await;
    answer.map_err(Error::Rejected)
}

/// Waits until the synchronisation with all connected peers has been stuck for `BLOCKED_TIMEOUT`.
pub async fn wait_until_all_blocked(mut status_receiver: watch::Receiver<SyncStatus>) {
    while status_receiver.wait_for(SyncStatus::are_all_blocked).await.is_ok() {
        if timeout(BLOCKED_TIMEOUT, status_receiver.wait_for(|now| !now.are_all_blocked())).await.is_err() {
            return;
        }
    }
    std::future::pending::<()>().await; // the engine thread has exited, and `Worker::failed` reports the error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Keep;

    #[tokio::test]
    async fn status_after_close_has_the_last_skipped_paths() {
        let dir = tempfile::tempdir().unwrap();
        crate::folder::testing::make_fifo(&dir.path().join("pipe"));
        let config = Config {
            rate: None,
            keep: Keep { age: Duration::MAX, bytes: u64::MAX },
            copies: Copies::Never,
            yes_delete: None,
            has_guard: true,
            receives_only: None,
            compresses: true,
            expects_peer: false,
            verifies_peers: false,
            describe: |_| Value::Null,
            explain: |error| error.to_string(),
        };
        let home = Home::init(dir.path(), None, false).unwrap();
        let (worker, _) = Worker::start_engine(&home, config, None, Box::new(|_| {})).unwrap();
        let status = worker.status.clone();
        worker.close().await.unwrap();
        assert_eq!(status.borrow().skipped[0]["path"], "pipe");
    }
}
