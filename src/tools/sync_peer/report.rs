//! The commands `status`, `conflicts` and `log`.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::device_names::{DeviceNames, short_id};
use super::home::Home;
use super::log::read_log;
use super::paths::{display_path, path_event, put_path};
use super::request::{Request, Response};
use super::synchronise::send_quick_request;
use super::verify::count_mismatches;
use crate::command::{Failure, Kind, Output};
use crate::folder::{Disk, IgnoreRules, Inventory};
use crate::merge::{Entry, Event, History, RelPath};
use crate::sync::{self, Access};
use crate::tools::counted;

const VERIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the status of the running process. A peer is in sync only if it has scanned its unwatched directories during this call.
async fn verified_status(home: &Home) -> Result<Option<Response>, Failure> {
    // Earlier releases reject the request.
    let Some(Ok(Value::Array(asked))) = send_quick_request(home, &Request::Verify).await? else {
        return send_quick_request(home, &Request::Status).await;
    };
    if !asked.is_empty() {
        // After the time limit, the status shows the peers that have not answered as not in sync.
        drop(tokio::time::timeout(VERIFY_TIMEOUT, send_quick_request(home, &Request::Verified)).await);
    }
    let mut status = send_quick_request(home, &Request::Status).await?;
    if let Some(Ok(status)) = &mut status {
        distrust_unasked(status, &asked);
    }
    Ok(status)
}

/// Clears "in sync" for the peers that have reached it only after the request to scan.
fn distrust_unasked(status: &mut Value, asked: &[Value]) {
    for (peer, is_in_step) in status["peers"].as_object_mut().into_iter().flatten() {
        if !asked.iter().any(|asked| asked == peer) {
            *is_in_step = false.into();
        }
    }
}

pub(super) async fn status(dir: &Path, output: &Output) -> Result<(), Failure> {
    let (history, home) = (read_log(dir, false)?, Home::open(dir)?);
    let (now, unreachable) = match verified_status(&home).await {
        Err(failure) if failure.kind == Kind::Unreachable => (None, Some(failure.to_string())),
        now => (now?, None),
    };
    let (runs, mut now) = (now.is_some(), now.and_then(Result::ok).unwrap_or_default());
    let tree = history.tree();
    let sizes =
        tree.iter().filter_map(|(_, node)| if let Entry::File { size, .. } = node.entry { Some(size) } else { None });
    let (files, bytes) = sizes.fold((0, 0), |(files, bytes), size| (files + 1_u64, u64::saturating_add(bytes, size)));
    let conflicts = tree.conflicts().count();
    let cannot = |error| Failure::local(format!("cannot read {}: {error}", dir.display()));
    let disk = Disk::open(dir).map_err(cannot)?;
    let log = sync::log_bytes(&disk).map_err(cannot)?;
    if !runs {
        let (rules, _) = IgnoreRules::read(&disk).unwrap_or_else(|error| {
            now["skipped"] = json!([path_event("skip", &RelPath::root(), json!({ "why": error.to_string() }))]);
            Default::default()
        });
        let (files, bytes) = count_mismatches(&disk, tree, &rules);
        now["left"] = json!({ "files": files, "bytes": bytes });
    }
    let kept = history_bytes(dir).map_err(cannot)?;
    let peers: Vec<_> = home.trusted()?.into_iter().map(|(id, access)| (id.to_string(), access)).collect();
    let lacking = now["lacking"].as_array().cloned().unwrap_or_default();
    let is_lacking = |peer: &str| lacking.iter().any(|other| other == peer);
    let refused = now["refused"].as_array().cloned().unwrap_or_default();
    let is_refused = |peer: &str| refused.iter().any(|other| other == peer);
    let ignoring = now["ignoring"].as_array().cloned().unwrap_or_default();
    let is_ignoring = |peer: &str| ignoring.iter().any(|other| other == peer);
    let names: BTreeMap<_, _> = home.names()?.into_iter().map(|(id, name)| (id.to_string(), name)).collect();
    let trusts = peers.iter().map(|(id, access)| {
        let in_step = &now["peers"][id];
        json!({ "id": id, "name": names.get(id), "read_only": *access == Access::ReadOnly, "connected": !in_step.is_null(), "in_step": *in_step == true, "lacking": is_lacking(id), "refused": is_refused(id), "ignores_changes": is_ignoring(id) })
    });
    let json = json!({
        "event": "status", "folder": home.folder, "id": home.id().to_string(), "files": files, "bytes": bytes, "conflicts": conflicts,
        "log_bytes": log, "history_bytes": kept, "running": runs || unreachable.is_some(), "settled": now["settled"], "left": now["left"], "skipped": now["skipped"],
        "trusts": trusts.collect::<Vec<_>>(), "unreachable": unreachable, "unwatched": now["unwatched"],
    });
    output.result(&json, || {
        let mut text = format!(
            "folder {}: {}, {}, {}; {} of log, {kept} of old versions\nid {}",
            home.folder,
            counted(files, "file"),
            counted(bytes, "byte"),
            counted(conflicts as u64, "conflict"),
            counted(log, "byte"),
            home.id(),
        );
        let left =
            (now["left"]["files"].as_u64().unwrap_or_default(), now["left"]["bytes"].as_u64().unwrap_or_default());
        match (runs, left) {
            _ if let Some(why) = &unreachable => text += &format!("\n{why}"),
            (false, (0, _)) => text += "\nsync-peer run is not running for this directory",
            (false, (files, bytes)) => {
                text += &format!(
                    "\nsync-peer run is not running for this directory\n\
                     different from the log: {}, {} (changed here, or not received yet)",
                    counted(files, "file"),
                    counted(bytes, "byte")
                );
            }
            (true, (0, _)) if now["settled"] == true => {}
            (true, (0, _)) => text += "\nchecking for changes",
            (true, (files, bytes)) => {
                text += &format!("\nstill missing here: {}, {}", counted(files, "file"), counted(bytes, "byte"));
            }
        }
        if let Some(all @ [first, ..]) = now["unwatched"].as_array().map(Vec::as_slice) {
            let others = if all.len() > 1 { format!(" and {} more", all.len() - 1) } else { String::new() };
            text += &format!(
                "\nnot watched, but scanned at intervals: {}{others}; raise sysctl fs.inotify.max_user_watches or max_user_instances",
                first.as_str().unwrap_or_default()
            );
        }
        for (id, access) in &peers {
            let is = match &now["peers"][id] {
                Value::Bool(true) if is_ignoring(id) => ": in sync; it ignores changes that are made here",
                Value::Bool(true) if is_refused(id) => ": in sync, except for files that it changed",
                Value::Bool(true) => ": in sync",
                Value::Bool(false) if is_lacking(id) && is_ignoring(id) => {
                    ": in sync, except for changes that were made here, which it ignores"
                }
                Value::Bool(false)
                    if is_lacking(id) && now["skipped"].as_array().is_some_and(|here| !here.is_empty()) =>
                {
                    ": cannot be in sync, for the reasons below"
                }
                Value::Bool(false) if is_lacking(id) => ": cannot be in sync; sync-peer status there shows the reasons",
                Value::Bool(false) => ": connected, not in sync yet",
                _ if runs => ": not connected",
                _ => "",
            };
            let may = if *access == Access::ReadOnly { " (read-only)" } else { "" };
            let name = names.get(id).map_or_else(String::new, |name| format!("{name}, "));
            text += &format!("\npeer {name}{id}{may}{is}");
        }
        for one in now["skipped"].as_array().into_iter().flatten() {
            text += &format!("\ncannot synchronise {}: {}", display_path(one), one["why"].as_str().unwrap_or_default());
        }
        text
    })
}

/// Returns the total size of the stored old versions.
fn history_bytes(dir: &Path) -> io::Result<u64> {
    if !dir.join(".sync/chunks").exists() {
        return Ok(0); // the directory has never been synchronised
    }
    let (disk, mut inventory) = (Disk::open(dir)?, Inventory::default());
    while inventory.work(&disk)? {}
    Ok(inventory.bytes())
}

pub(super) fn conflicts(dir: &Path, output: &Output) -> Result<(), Failure> {
    let history = read_log(dir, false)?;
    for (copy, of) in history.tree().conflicts() {
        let mut json = path_event("conflict", of, json!({}));
        put_path(&mut json, "copy", copy);
        output.result(&json, || format!("{copy}\t{of}"))?;
    }
    Ok(())
}

pub(super) fn log(dir: &Path, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let (history, device_names) = (read_log(dir, false)?, DeviceNames::of(&Home::open(dir)?)?);
    let path = logged_path(&history, path);
    let is_wanted = |other: &RelPath| path.is_root() || other == path || other.is_below(path);
    let mut events = history.events().filter(|event| is_wanted(&event.change.path)).peekable();
    if events.peek().is_none() && !path.is_root() {
        return Err(unknown_path_error(path));
    }
    let what = |event: &Event| match &event.change.entry {
        None => ("deleted", None),
        Some(Entry::File { size, .. }) => ("saved", Some(*size)),
        Some(Entry::Directory { .. }) => ("made", None),
        Some(Entry::Symlink { .. }) => ("linked", None),
    };
    let json = |event: &Event| {
        let (what, size) = what(event);
        let mut json = json!({
            "event": "change", "id": event.id.to_string(), "time": event.time.to_string(), "device": event.author.device.to_string(), "name": device_names.given_name(&event.author.device),
            "what": what,
        });
        put_path(&mut json, "path", &event.change.path);
        json["bytes"] = size.into();
        json
    };
    let text = |event: &Event| {
        let (what, size) = what(event);
        let size = size.map_or_else(String::new, |size| format!("  {}", counted(size, "byte")));
        let (event_id, author) = (short_id(&event.id), device_names.name(&event.author.device));
        format!("{}  {event_id}  {author:<8}  {what:<7}  {}{size}", event.time, event.change.path)
    };
    output.results(events, json, text)
}

/// Returns the path under which the event log records `path`. For a conflict copy, this is the path of the original file.
pub(super) fn logged_path<'a>(history: &'a History, path: &'a RelPath) -> &'a RelPath {
    history.tree().at(path).and_then(|node| node.copy_of.as_ref()).unwrap_or(path)
}

pub(super) fn unknown_path_error(path: &RelPath) -> Failure {
    Failure::new(Kind::No, format!("the log has no path '{path}': pass a path relative to the directory"))
}
