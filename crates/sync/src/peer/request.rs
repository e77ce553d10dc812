//! Defines and handles the requests that other `sync-peer` commands send to the running `sync-peer` process.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::device_names::{format_time, short_id};
use super::error::Error;
use super::paths::{path_event, path_of};
use super::status::SyncStatus;
use crate::engine::{EarlierChanges, Engine, Keep, Notice};
use crate::folder::{Disk, IgnoreRules};
use crate::merge::{ContentId, Entry, Event, EventId, History, Moment, RelPath, WallTime};

/// The reason why a restore leaves a file as it is.
pub(super) const OTHER_RULES: &str =
    "it differs, but stays, because its older rules could release ignored files: name it to restore it";

/// A request that a command sends to the running `sync-peer` over the control socket. That process may be of the previous release.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum Request {
    Status,
    /// Lets this directory and the peers that seem to be in sync scan what they cannot watch. Returns these peers at once.
    Verify,
    /// Waits until the scans of `Verify` have finished.
    Verified,
    /// Reloads the list of trusted peers, and the pinned rules.
    Trust,
    /// Sets the rules for the next connection of a mirror.
    Mirror {
        id: String,
        rules: Vec<String>,
    },
    /// Returns the data for `sync-peer top`: the status, the pending downloads, and the notifications with a number above `after`.
    Watch {
        after: u64,
    },
    /// Waits until the listed `peers` are in sync, or all connected peers if the list is empty. `yes_delete` is the maximum number of file
    /// deletions that the user confirms in advance.
    Wait {
        peers: Vec<String>,
        yes_delete: Option<usize>,
    },
    /// Confirms a pending mass deletion, if it affects at most `files` files.
    Confirm {
        files: usize,
    },
    /// Restores `path` (hex-encoded) and everything below it to the state at `at`, which is a time or an event id. The default is the state
    /// before the last change.
    Restore {
        path: String,
        at: Option<String>,
    },
    /// Lists what `Restore` would change.
    PlanRestore {
        path: String,
        at: Option<String>,
    },
    /// Fetches old versions from peers. Each element is a content id and its size in bytes.
    Bring {
        contents: Vec<(String, u64)>,
    },
    /// Deletes all versions of `path` (in hexadecimal) on all peers.
    Forget {
        path: String,
    },
    /// Removes old versions that exceed the limits. With `is_dry`, only counts them.
    Clean {
        keep: Duration,
        bytes: u64,
        is_dry: bool,
        /// Where open files cannot be listed, all files count as closed.
        #[serde(default)]
        is_forced: bool,
    },
}

/// Maximum number of pending downloads, and of conflict copies, that a response to `Watch` lists.
const MAX_LISTED: usize = 20;
const MAX_NOTICES: usize = 1000;

/// The result of a request as JSON, or an error message for the user.
pub type Response<T = Value> = Result<T, String>;

/// A ring buffer of the latest notices, for `Request::Watch`.
pub(super) struct RecentNotices {
    notices: VecDeque<Notice>,
    /// Number of older notices that have been removed from the buffer.
    dropped_count: u64,
    describe: fn(&Notice) -> Value,
}

impl RecentNotices {
    pub(super) const fn new(describe: fn(&Notice) -> Value) -> Self {
        Self { notices: VecDeque::new(), dropped_count: 0, describe }
    }

    pub(super) fn push(&mut self, notice: Notice) {
        if self.notices.len() == MAX_NOTICES {
            self.notices.pop_front();
            self.dropped_count += 1;
        }
        self.notices.push_back(notice);
    }
}

/// A request that has no response yet.
pub(super) struct PendingRequest {
    state: RequestState,
    /// The local changes that must be published before a file is restored or forgotten.
    earlier: EarlierChanges,
    answer: Option<oneshot::Sender<Response>>,
}

enum RequestState {
    /// Waits until these peers are in sync, or have caught up with the call that has this number.
    Peers { peers: Vec<String>, call: u64 },
    /// Waits until this directory and its peers have finished their scans.
    Verifying,
    /// Waits for the directory scan to finish, and then restores `path`.
    ToRestore { path: String, at: Option<String>, is_dry: bool },
    /// Waits for the directory scan to finish, and then deletes all versions of `path`.
    ToForget { path: String },
    /// Waits until all versions of these paths are deleted locally.
    Forgetting(Vec<RelPath>),
    /// Waits until these contents are fetched.
    Fetching(BTreeSet<ContentId>),
    /// Waits until the paths in `left` are restored. `at` selects the same versions on a peer.
    Restoring { left: BTreeSet<RelPath>, done: Vec<Value>, failed: Vec<Value>, at: Option<String> },
    /// Waits until the removal of old versions has finished.
    Cleaning,
    /// The response is ready to be sent.
    Done(Response),
}

/// Confirms deletions. `files` is the maximum number to confirm. The deletions that already await confirmation are confirmed first. If
/// there are fewer than `files`, the remaining allowance applies to the deletions that the next scan finds.
fn confirm_deletes(engine: &mut Engine<Disk>, files: usize) {
    let held = engine.doubtful_deletes().unwrap_or_default();
    engine.allow_held(files);
    engine.allow_missing(files.saturating_sub(held));
}

impl PendingRequest {
    pub(super) fn new(
        request: Request,
        answer: oneshot::Sender<Response>,
        engine: &mut Engine<Disk>,
        status: &SyncStatus,
        recent: &RecentNotices,
    ) -> Self {
        let state = match request {
            Request::Trust => RequestState::Done(Ok(Value::Null)), // the caller has already reloaded the list
            Request::Mirror { id, rules } => {
                let set = id.parse().map(|id| engine.expect_mirror(id, rules, false));
                RequestState::Done(set.map(|()| Value::Null).map_err(|error| error.to_string()))
            }
            Request::Status => RequestState::Done(Ok(json!(status))),
            Request::Verify => {
                let asked: Vec<_> =
                    status.peers.iter().filter_map(|(peer, is_in_step)| is_in_step.then_some(peer)).collect();
                if !asked.is_empty() {
                    engine.verify_steps();
                }
                RequestState::Done(Ok(json!(asked)))
            }
            Request::Verified => RequestState::Verifying,
            Request::Watch { after } => RequestState::Done(Ok(watch_response(engine, status, recent, after))),
            Request::Confirm { files } => {
                confirm_deletes(engine, files);
                RequestState::Done(Ok(Value::Null))
            }
            Request::Wait { peers, yes_delete } => {
                match yes_delete {
                    Some(files) => confirm_deletes(engine, files),
                    None => engine.scan_all(), // include files that were saved a moment ago
                }
                engine.hurry();
                let call = engine.next_call();
                let asked = status.peers.keys().filter(|peer| peers.is_empty() || peers.contains(peer));
                for peer in asked.filter_map(|peer| peer.parse().ok()) {
                    engine.ask_to_scan(peer);
                }
                RequestState::Peers { peers, call }
            }
            Request::Restore { path, at } => {
                engine.scan_all();
                RequestState::ToRestore { path, at, is_dry: false }
            }
            Request::PlanRestore { path, at } => {
                engine.scan_all();
                RequestState::ToRestore { path, at, is_dry: true }
            }
            Request::Bring { contents } => {
                let contents: Vec<_> =
                    contents.into_iter().filter_map(|(content, size)| Some((content.parse().ok()?, size))).collect();
                let result = contents.iter().try_for_each(|(content, size)| engine.bring(*content, *size));
                match result {
                    Ok(()) => RequestState::Fetching(contents.into_iter().map(|(content, _)| content).collect()),
                    Err(error) => RequestState::Done(Err(error.to_string())),
                }
            }
            Request::Forget { path } => {
                engine.scan_all();
                RequestState::ToForget { path }
            }
            Request::Clean { keep, bytes, is_dry, is_forced } => {
                let clean = if is_forced { Engine::clean_by_force } else { Engine::clean };
                clean(engine, Keep { age: keep, bytes }, is_dry);
                RequestState::Cleaning
            }
        };
        Self { state, earlier: EarlierChanges::default(), answer: Some(answer) }
    }

    pub(super) const fn waits_for_peers(&self) -> bool {
        matches!(self.state, RequestState::Peers { .. })
    }

    /// Advances a request while the engine is idle. Returns true if the engine has new work.
    pub(super) fn advance(&mut self, engine: &mut Engine<Disk>) -> io::Result<bool> {
        if matches!(self.state, RequestState::Verifying) && !engine.awaits_answer() {
            self.state = RequestState::Done(Ok(Value::Null));
        }
        if let RequestState::Forgetting(paths) = &self.state {
            if engine.has_forgotten(paths) {
                let all = |event: &str, paths: &[RelPath]| -> Vec<_> {
                    paths.iter().map(|path| path_event(event, path, json!({}))).collect()
                };
                let same = all("same", &engine.history().paths_with_forgotten_content(paths));
                self.state = RequestState::Done(Ok(
                    json!({ "forgotten": all("forget", paths), "same": same, "kept": all("kept", &engine.ignored_files(paths)) }),
                ));
            }
            return Ok(false);
        }
        if !matches!(self.state, RequestState::ToRestore { .. } | RequestState::ToForget { .. }) {
            return Ok(false);
        }
        let was_listed = self.earlier.is_listed();
        if !engine.has_looked_at(&mut self.earlier) {
            return Ok(self.earlier.is_listed() && !was_listed); // listing makes checks due
        }
        let mut failed = Vec::new();
        let versions = match &self.state {
            RequestState::ToRestore { path, at, is_dry } => {
                let rules = engine.ignore_rules().0.clone();
                // Without `--at`, undo the last change of the path. Two kinds of change are not in the event log: the corruption of a file,
                // and a deletion that awaits confirmation. Check for these first, and then fall back to the log.
                let unlogged = match path_of(path) {
                    Ok(path) if at.is_none() => match engine.find_damage(&path)? {
                        Some(entry) => vec![(path, entry)],
                        None => engine.held_back(&path),
                    },
                    _ => Vec::new(),
                };
                if unlogged.is_empty() {
                    engine.whole_history().map_err(|error| error.to_string()).and_then(|all| {
                        let mut versions = versions(all, path, at.as_deref())?;
                        failed = spare_rules(all, &rules, &path_of(path)?, &mut versions);
                        versions.retain(|(path, entry)| {
                            !is_dry || all.tree().at(path).is_none_or(|node| node.entry != *entry)
                        });
                        Ok((at.clone().or_else(|| undo_point(all, &path_of(path).ok()?, &versions)), versions))
                    })
                } else {
                    Ok((None, unlogged))
                }
            }
            RequestState::ToForget { path } => {
                self.state = match path_of(path).map(|path| engine.forget(&path)) {
                    Err(why) => RequestState::Done(Err(why)),
                    Ok(forgotten) => match forgotten? {
                        Ok(paths) if paths.is_empty() => RequestState::Done(Err("the log has no such path".to_owned())),
                        Ok(paths) => RequestState::Forgetting(paths),
                        Err(error) => RequestState::Done(Err(error.to_string())),
                    },
                };
                return Ok(true);
            }
            _ => return Ok(false),
        };
        match versions {
            Err(why) => self.state = RequestState::Done(Err(why)),
            Ok((_, versions)) if matches!(self.state, RequestState::ToRestore { is_dry: true, .. }) => {
                let planned = versions.iter().map(|(path, _)| path_event("restore", path, json!({ "dry_run": true })));
                self.state = RequestState::Done(Ok(json!({ "restored": Vec::from_iter(planned), "not": failed })));
            }
            Ok((at, versions)) => {
                let left = versions.iter().map(|(path, _)| path.clone()).collect();
                self.state = RequestState::Restoring { left, done: Vec::new(), failed, at };
                for (path, entry) in versions {
                    engine.restore(path, entry)?;
                }
            }
        }
        Ok(true)
    }

    /// Updates the state of the request from a notice of the engine.
    pub(super) fn on_notice(&mut self, notice: &Notice) {
        match (&mut self.state, notice) {
            (RequestState::Restoring { left, done, .. }, Notice::Restored { path }) => {
                done.extend(left.take(path).map(|path| path_event("restore", &path, json!({}))));
            }
            (RequestState::Restoring { left, failed, .. }, Notice::NotRestored { path, why }) => {
                failed.extend(left.take(path).map(|path| path_event("skip", &path, json!({ "why": why }))));
            }
            (RequestState::Fetching(left), Notice::Brought { content, .. }) => drop(left.take(content)),
            (RequestState::Cleaning, Notice::Cleaned { contents, bytes, left, .. }) => {
                let mut done = json!({ "contents": contents, "bytes": bytes, "left": left });
                done["finds_writers"] = netbelt_os::folder::can_find_writers().into();
                self.state = RequestState::Done(Ok(done));
            }
            _ => {}
        }
    }

    /// Sends the response if it is ready. Returns true if the request is finished or its client has disconnected.
    pub(super) fn try_respond(&mut self, engine: &Engine<Disk>, status: Option<&SyncStatus>, is_idle: bool) -> bool {
        if self.answer.as_ref().is_none_or(oneshot::Sender::is_closed) {
            return true;
        }
        let answer = match &mut self.state {
            RequestState::Done(answer) => std::mem::replace(answer, Ok(Value::Null)),
            RequestState::Restoring { left, done, failed, at } if left.is_empty() => {
                let needs_peer = failed.iter().any(|one| one["why"] == Notice::NEEDS_PEER);
                Ok(json!({ "restored": done, "not": failed, "needs_peer": needs_peer, "at": at }))
            }
            RequestState::Fetching(left) if left.is_empty() => Ok(Value::Null),
            RequestState::Peers { peers, call } => {
                let Some(now) = status else { return false };
                let has_reached = |peer: &&String| {
                    (is_idle && now.settled && now.is_in_step(peer))
                        || peer.parse().is_ok_and(|peer| engine.has_caught_up(peer, *call))
                };
                let peers = now.named_or_connected(peers);
                if peers.is_empty() || !peers.iter().all(has_reached) {
                    return false;
                }
                Ok(json!(now))
            }
            RequestState::Fetching(_)
            | RequestState::Verifying
            | RequestState::Forgetting(_)
            | RequestState::ToForget { .. }
            | RequestState::ToRestore { .. }
            | RequestState::Restoring { .. }
            | RequestState::Cleaning => return false,
        };
        let answered = self.answer.take().map(|reply_to| reply_to.send(answer));
        drop(answered); // the client may have disconnected
        true
    }
}

/// Builds the response to a `Watch` request, which `top` displays.
fn watch_response(engine: &Engine<Disk>, status: &SyncStatus, recent: &RecentNotices, after: u64) -> Value {
    let mut downloads: Vec<_> = engine.coming().collect();
    // List the downloads that are in progress first, and then those that have not started.
    downloads.sort_by_key(|(path, left, size)| (left == size, *path));
    let downloads = downloads.into_iter().take(MAX_LISTED);
    let downloads =
        downloads.map(|(path, left, size)| json!({ "path": path.to_string(), "left": left, "bytes": size }));
    let copies: Vec<_> = engine.history().tree().conflicts().map(|(copy, _)| copy.to_string()).collect();
    let notices = recent.notices.iter().zip(recent.dropped_count..).skip_while(|(_, before)| *before < after);
    let mut now = json!(status);
    now["files"] = engine.files().into();
    now["conflicts"] = copies.len().into();
    now["coming"] = downloads.collect();
    now["copies"] = copies.into_iter().take(MAX_LISTED).collect();
    now["told"] = notices.map(|(notice, _)| (recent.describe)(notice)).collect();
    now["count"] = (recent.dropped_count + recent.notices.len() as u64).into();
    now
}

/// Returns the state of `path` and of everything below it as of `at`, which is a time or an event id.
fn versions(history: &History, path: &str, at: Option<&str>) -> Result<Vec<(RelPath, Entry)>, String> {
    past_versions(history, &path_of(path)?, at.map(|at| parse_moment(history, at)).transpose()?)
}

/// Older rules would release ignored files, so a current file with rules is replaced only if it is `named`. Removes the others that
/// differ from `versions`, and returns an event for each.
fn spare_rules(
    history: &History,
    rules: &IgnoreRules,
    named: &RelPath,
    versions: &mut Vec<(RelPath, Entry)>,
) -> Vec<Value> {
    let has_other_rules = |(path, entry): &mut (RelPath, Entry)| {
        let differs = |now: &Entry| match (now, &*entry) {
            (Entry::Symlink { .. }, _) | (_, Entry::Symlink { .. }) => now != entry,
            _ => now.content() != entry.content(),
        };
        path != named
            && !rules.levels_of(path).is_empty()
            && history.tree().at(path).is_some_and(|node| differs(&node.entry))
    };
    let spared = versions.extract_if(.., has_other_rules);
    spared.map(|(path, _)| path_event("skip", &path, json!({ "why": OTHER_RULES }))).collect()
}

/// Returns the value of `--at` for `versions`, which `path` had before its last change. A file gets the event of its version, which no
/// wrong clock affects. A directory gets a time, because each log has its own order of concurrent events.
fn undo_point(history: &History, path: &RelPath, versions: &[(RelPath, Entry)]) -> Option<String> {
    if let [(only, entry)] = versions
        && only == path
    {
        let has_entry = |event: &Event| event.change.entry.as_ref() == Some(entry);
        let under_former_path = || history.events().find(has_entry);
        return history.events_of(path).filter(has_entry).last().or_else(under_former_path).map(|it| short_id(&it.id));
    }
    let Moment::Before(change) = history.before_last_change(path)? else { return None };
    let earlier = history.events().take_while(|event| event.id != change);
    let inside = earlier.filter(|event| event.change.path == *path || event.change.path.is_below(path));
    inside.map(|event| event.time).max().map(|time| time.to_string())
}

/// Like [`versions`], with the files that have rules.
pub(super) fn past_versions(
    history: &History,
    path: &RelPath,
    at: Option<Moment>,
) -> Result<Vec<(RelPath, Entry)>, String> {
    let path = path.clone();
    let is_file = !path.is_root() && history.tree().at(&path).is_none_or(|node| !node.entry.is_directory());
    let last_edit = || if is_file { history.before_last_edit(&path) } else { None };
    let last = history.before_last_change(&path).or_else(last_edit);
    let last = last.ok_or_else(|| Error::UnknownPath(path.clone()).to_string())?;
    let past_at = |moment| history.past(moment).ok_or("the log does not have this event");
    let mut past = past_at(at.unwrap_or(last))?;
    let mut then = path.clone();
    if !path.is_root() && past.at(&path).is_none() && (is_file || at.is_some()) {
        // The path had another name then. The state before a rename has the same content, so the default goes back further.
        if let Some(moment) = last_edit()
            && at.is_none()
        {
            past = past_at(moment)?;
        }
        then = history.path_in(&past, &path).unwrap_or(then);
    }
    let here = past.at(&then).map(|node| (path.clone(), node.entry.clone()));
    let below = past.below(&then).filter_map(|(old, node)| Some((old.renamed(&then, &path)?, node.entry.clone())));
    let versions: Vec<_> = here.into_iter().chain(below).collect();
    if versions.is_empty() {
        let is_later = |first: &WallTime| matches!(at, Some(Moment::At(time)) if time < *first);
        return Err(match history.events_from(0).next().map(|first| first.time).filter(is_later) {
            Some(first) => {
                format!("'{path}' did not exist at this time: the log begins only at {}", format_time(first))
            }
            None => format!("'{path}' did not exist at this time: sync-peer log lists its changes"),
        });
    }
    Ok(versions)
}

/// Parses a time (`2026-01-02T03:04:05Z`), a day, an age (`2h`) or a prefix of an event id.
pub(super) fn parse_moment(history: &History, at: &str) -> Result<Moment, String> {
    // `1234567d` is both a valid id prefix and a valid age. Prefer the id, because such an age is implausible.
    if at.len() >= 8
        && let [event] = history.beginning_with(at).take(2).collect::<Vec<_>>()[..]
    {
        return Ok(Moment::After(event));
    }
    if let Ok(WallTime(nanos)) = at.parse().or_else(|_| format!("{at}T23:59:59Z").parse()) {
        // Event times are printed in whole seconds. If the user enters such a time, include all events of that second.
        let rest = if at.contains('.') { 0 } else { 999_999_999 };
        return Ok(Moment::At(WallTime(nanos.saturating_add(rest))));
    }
    if let Some(ago) = netbelt_base::duration::parse(at) {
        let then = UNIX_EPOCH.elapsed().ok().and_then(|now| now.checked_sub(ago));
        let nanos = then.and_then(|then| i64::try_from(then.as_nanos()).ok());
        return nanos.map(|nanos| Moment::At(WallTime(nanos))).ok_or_else(|| format!("'{at}' ago was before 1970"));
    }
    let events: Vec<EventId> = history.beginning_with(at).take(2).collect();
    match events[..] {
        [event] if at.len() >= 4 => Ok(Moment::After(event)),
        [_, ..] => Err(format!("'{at}' is too short to identify an event: pass more digits of its id")),
        [] => Err(format!(
            "'{at}' is not a time (2026-01-02T03:04:05Z), a day (2026-01-02), an age (2h) or an event: sync-peer log lists the events"
        )),
    }
}

#[cfg(test)]
mod tests {
    use netbelt_wire::hex;

    use super::*;
    use crate::sim::net::Net;

    #[test]
    fn deleted_directory_comes_back_without_earlier_deletions() {
        let mut net = Net::new(1);
        for at in &["d/old", "d/kept"] {
            net.save(0, at, at);
        }
        for at in ["d/old", "d"] {
            net.run(Duration::from_secs(100));
            net.remove(0, at);
        }
        net.run(Duration::from_secs(20));
        let history = net.peers[0].engine.as_mut().unwrap().whole_history().unwrap();
        let versions = past_versions(history, &crate::sim::net::path("d"), None).unwrap();
        assert_eq!(Vec::from_iter(versions.iter().map(|(path, _)| path.to_string())), ["d", "d/kept"]);
    }

    #[test]
    fn restore_follows_renamed_files_and_directories() {
        let mut net = Net::new(1);
        let mut change = |change: &dyn Fn(&mut Net)| {
            change(&mut net);
            net.run(Duration::from_secs(20));
            net.peers[0].engine.as_mut().unwrap().whole_history().unwrap().clone()
        };
        let first = change(&|net| {
            for at in &["d/s/edited", "d/s/gone", "d/s/same"] {
                net.save(0, at, "1");
            }
        });
        let first = first.events().last().unwrap().id.to_string();
        change(&|net| net.save(0, "d/s/edited", "22"));
        change(&|net| net.save(0, "d/s/edited", "333"));
        change(&|net| net.remove(0, "d/s/gone"));
        change(&|net| net.rename(0, "d", "e"));
        change(&|net| net.rename(0, "e/s/edited", "e/s/final"));
        let history = change(&|net| net.rename(0, "e", "f"));
        let restored = |path: &str, at: Option<&str>| {
            let size = |entry| super::super::past::size_of(&entry).unwrap_or(0);
            let versions = versions(&history, &hex::of(path.as_bytes()), at).ok()?;
            Some(Vec::from_iter(versions.into_iter().map(|(path, entry)| format!("{path}={}", size(entry)))).join(" "))
        };
        assert_eq!(restored("f/s/final", None).unwrap(), "f/s/final=2");
        assert_eq!(restored("f/s/final", Some(&first)).unwrap(), "f/s/final=1");
        assert_eq!(restored("f/s/gone", None).unwrap(), "f/s/gone=1");
        assert_eq!(restored("f/s", Some(&first)).unwrap(), "f/s=0 f/s/edited=1 f/s/gone=1 f/s/same=1");
        assert_eq!(restored("d/s/edited", None).unwrap(), "d/s/edited=3");
        assert_eq!(["f/s/same", "f/s/never", "f"].map(|path| restored(path, None)), [None, None, None]);
    }
}
