//! The commands that show the history of a directory: `ls`, `diff`, `checkout`, `blame` and `why`.
//!
//! These commands read the event log and the locally stored file contents. If `sync-peer run` is running, it fetches missing contents.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::device_names::{DeviceNames, find_peer, format_time, short_id};
use super::home::{Home, path_error};
use super::last_in_sync;
use super::lines;
use super::log::read_log;
use super::paths::{path_event, put_path};
use super::report::unknown_path_error;
use super::request::{Request, parse_moment};
use super::synchronise::{send_quick_request, send_request};
use crate::command::{Failure, Kind, Output, escape};
use crate::folder::{Contents, Disk, FileSystem, IgnoreRules};
use crate::merge::{Entry, Event, EventId, History, Moment, Node, RelPath, Rule, Tree, WallTime, Why};
use crate::tools::counted;

/// Maximum size of a file that is compared line by line.
const MAX_TEXT_BYTES: u64 = 4 << 20;
/// Maximum number of old versions in one fetch request.
const FETCH_BATCH: usize = 1000;

/// Returns the directory tree as of `at`, which is a time or an event id. Returns the current tree if `at` is `None`.
fn tree_at(history: &History, at: Option<&str>) -> Result<Tree, Failure> {
    let Some(at) = at else { return Ok(history.tree().clone()) };
    let moment = parse_moment(history, at).map_err(|why| Failure::new(Kind::No, why))?;
    history.past(moment).ok_or_else(|| Failure::new(Kind::No, format!("the log has no event '{at}'")))
}

fn read_error(dir: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| path_error("read", dir, &error)
}

/// Tries to fetch from peers the file contents of `entries` that are not stored locally. Returns a reader for the contents, and the error
/// message to show for any file whose content is still missing.
async fn open_contents<'a>(
    home: &Home,
    disk: &'a Disk,
    history: &History,
    entries: impl Iterator<Item = &Entry>,
) -> Result<(Contents<'a, Disk>, &'static str), Failure> {
    const NOT_FOUND: &str = "neither this directory nor a connected peer has its content";
    const NOT_RUNNING: &str = "its content is not stored here, and only sync-peer run can fetch it from peers";
    const UNREACHABLE: &str =
        "its content is not stored here, and the sync-peer process of this directory cannot be reached";
    let again = || {
        let tree = history.tree().iter().map(|(path, node)| (path, &node.entry));
        Contents::new(disk, tree).map_err(read_error(&home.root))
    };
    let (contents, mut lacking) = (again()?, BTreeSet::new());
    for entry in entries {
        if let Entry::File { content, size, .. } = entry
            && !contents.has(*content, *size).map_err(read_error(&home.root))?
        {
            lacking.insert((content.to_string(), *size));
        }
    }
    if lacking.is_empty() {
        return Ok((contents, NOT_FOUND));
    }
    tracing::info!("requesting {} from peers", counted(lacking.len() as u64, "old version"));
    let lacking: Vec<_> = lacking.into_iter().collect();
    for some in lacking.chunks(FETCH_BATCH) {
        match send_request(home, &Request::Bring { contents: some.to_vec() }).await {
            Ok(Some(answer)) => answer.map_err(|why| Failure::new(Kind::No, why))?,
            Ok(None) => return Ok((contents, NOT_RUNNING)),
            Err(failure) if failure.kind == Kind::Unreachable => return Ok((contents, UNREACHABLE)),
            Err(failure) => return Err(failure),
        };
    }
    Ok((again()?, NOT_FOUND))
}

/// Returns the reason why `entry` cannot be shown as text.
fn why_not_text(contents: &Contents<'_, Disk>, entry: &Entry, missing_reason: &'static str) -> &'static str {
    match entry {
        Entry::File { size, .. } if *size > MAX_TEXT_BYTES => "it is longer than 4 MiB",
        Entry::File { content, size, .. } if !contents.has(*content, *size).unwrap_or(false) => missing_reason,
        _ => "it is not a text file",
    }
}

pub(super) fn ls(dir: &Path, path: &RelPath, at: Option<&str>, output: &Output) -> Result<(), Failure> {
    list(&tree_at(&read_log(dir, false)?, at)?, path, output)
}

/// Lists the files that `peer` has if it is in sync, and otherwise its last known files.
pub(super) async fn ls_remote(dir: &Path, path: &RelPath, peer: &str, output: &Output) -> Result<(), Failure> {
    let home = Home::open(dir)?;
    let device = find_peer(&home, peer)?;
    // A process of an earlier release does not record which peers are in sync, so ask it.
    let now = send_quick_request(&home, &Request::Status).await;
    let is_in_sync = matches!(now, Ok(Some(Ok(now))) if now["peers"][device.to_string()] == true);
    let (recorded, history) = (last_in_sync::read(&home).remove(&device), read_log(dir, false)?);
    if is_in_sync {
        return list(history.tree(), path, output);
    }
    let last_change = history.events_from(recorded.unwrap_or(0)).filter(|event| event.author.device == device).last();
    let moment = match (last_change, recorded) {
        (Some(event), _) => Some(Moment::After(event.id)),
        (None, Some(events)) => history.events_from(events).next().map(|event| Moment::Before(event.id)),
        (None, None) => {
            let why =
                format!("the files of peer {peer} are unknown, because it was never in sync and never changed a file");
            return Err(Failure::new(Kind::No, why));
        }
    };
    tracing::info!("peer {peer} is offline or not in sync: these are its last known files");
    list(moment.and_then(|moment| history.past(moment)).as_ref().unwrap_or(history.tree()), path, output)
}

fn list(tree: &Tree, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let itself = tree.at(path).filter(|node| !node.entry.is_directory()).map(|node| (path, node));
    if tree.at(path).is_none() && !path.is_root() {
        return Err(Failure::new(
            Kind::No,
            format!("'{path}' does not exist at this time: sync-peer log lists all changes"),
        ));
    }
    let facts = |node: &Node| match &node.entry {
        Entry::File { size, mode, mtime, .. } => ("file", Some(format!("{mode:03o}")), Some(*size), Some(*mtime), None),
        Entry::Directory { mode } => ("directory", Some(format!("{mode:03o}")), None, None, None),
        Entry::Symlink { target } => ("link", None, None, None, Some(String::from_utf8_lossy(target).into_owned())),
    };
    let json = |(path, node): &(&RelPath, &Node)| {
        let (what, mode, size, time, target) = facts(node);
        let time = time.map(|time| time.to_string());
        let rest = json!({ "type": what, "mode": mode, "bytes": size, "time": time, "target": target });
        path_event("entry", path, rest)
    };
    let text = |(path, node): &(&RelPath, &Node)| {
        let (_, mode, size, time, target) = facts(node);
        let size = size.map_or_else(|| "-".to_owned(), |size| size.to_string());
        let mark = if node.entry.is_directory() { "/" } else { "" };
        let target = target.as_deref().map_or_else(String::new, |target| format!(" -> {}", escape::harmless(target)));
        let (mode, time) = (mode.unwrap_or_else(|| "-".to_owned()), time.map_or_else(|| "-".to_owned(), format_time));
        format!("{mode:>3}  {size:>12}  {time:<20}  {path}{mark}{target}")
    };
    output.results(itself.into_iter().chain(tree.below(path)), json, text)
}

/// Prints the differences between two points in time.
pub(super) async fn diff(
    dir: &Path,
    from: &str,
    to: Option<&str>,
    patch: bool,
    output: &Output,
) -> Result<(), Failure> {
    let history = read_log(dir, false)?;
    let (old, new) = (tree_at(&history, Some(from))?, tree_at(&history, to)?);
    let disk = Disk::open(dir).map_err(read_error(dir))?;
    let is_short = |entry: &&Entry| patch && size_of(entry).is_some_and(|size| size <= MAX_TEXT_BYTES);
    let all = old.iter().chain(new.iter()).filter(|(path, _)| old.at(path) != new.at(path));
    let (contents, missing_reason) =
        open_contents(&Home::open(dir)?, &disk, &history, all.map(|(_, node)| &node.entry).filter(is_short)).await?;
    let mut deleted = BTreeMap::<_, Vec<&RelPath>>::new();
    for (path, node) in old.iter().filter(|(path, _)| new.at(path).is_none()) {
        if let Entry::File { content, size: 1.., .. } = node.entry {
            deleted.entry(content).or_default().push(path);
        }
    }
    let paths: BTreeSet<_> = old.iter().chain(new.iter()).map(|(path, _)| path).collect();
    let (mut lines, mut moved) = (Vec::new(), BTreeSet::new());
    for path in paths {
        let (before, after) = (old.at(path).map(|node| &node.entry), new.at(path).map(|node| &node.entry));
        let source = match (before, after) {
            (None, Some(Entry::File { content, .. })) => deleted.get_mut(content).and_then(Vec::pop),
            _ => None,
        };
        moved.extend(source);
        let what = match (before, after) {
            _ if before == after => continue,
            (None, _) if source.is_some() => "renamed",
            (None, _) => "added",
            (_, None) => "deleted",
            (Some(before), Some(after)) if before.is_alike(after) => "touched",
            _ => "changed",
        };
        lines.push((path, what, source, before, after));
    }
    lines.retain(|(path, what, ..)| *what != "deleted" || !moved.contains(path));
    for (path, what, source, before, after) in lines {
        let bytes = |entry: Option<&Entry>| entry.and_then(size_of);
        let mut json = json!({ "event": "diff", "what": what });
        put_path(&mut json, "path", path);
        json["from"] = Value::Null;
        source.into_iter().for_each(|source| put_path(&mut json, "from", source));
        (json["bytes_before"], json["bytes"]) = (bytes(before).into(), bytes(after).into());
        output.result(&json, || {
            let size = |entry| bytes(entry).map_or_else(String::new, |bytes| format!("  {bytes} bytes"));
            match (source, what) {
                (Some(source), _) => format!("renamed  {source} -> {path}"),
                (_, "changed" | "deleted") if bytes(after).is_none() => format!("{what:<7}  {path}{}", size(before)),
                _ => format!("{what:<7}  {path}{}", size(after)),
            }
        })?;
        if patch && !output.is_json() && what != "touched" && source.is_none() {
            let text = |entry: Option<&Entry>| match entry {
                None => Ok(Some(String::new())),
                Some(entry) => contents.read_up_to(MAX_TEXT_BYTES, entry).map(text_of),
            };
            match (text(before).map_err(read_error(dir))?, text(after).map_err(read_error(dir))?) {
                (Some(before), Some(after)) => {
                    let patch = lines::patch(&before, &after);
                    // The patch is empty if only the mode changed. Omit the header then, because a header without hunks is invalid.
                    if !patch.is_empty() {
                        output.line(&escape::harmless(&format!("--- {path}")))?;
                        output.line(&escape::harmless(&format!("+++ {path}")))?;
                    }
                    patch.lines().try_for_each(|line| output.line(&escape::harmless(line)))?;
                }
                _ if before.or(after).is_some_and(Entry::is_directory) => {}
                (old, _) => {
                    let entry = if old.is_none() { before } else { after };
                    let why =
                        entry.map_or("it is not a text file", |entry| why_not_text(&contents, entry, missing_reason));
                    output.line(&format!("  ({why})"))?;
                }
            }
        }
    }
    Ok(())
}

fn size_of(entry: &Entry) -> Option<u64> {
    if let Entry::File { size, .. } = entry { Some(*size) } else { None }
}

fn text_of(bytes: Option<Vec<u8>>) -> Option<String> {
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).filter(|text| !text.contains('\0'))
}

/// Writes the files into the directory `out`. `at` selects an earlier state by time or event id. The default is the latest state.
pub(super) async fn checkout(dir: &Path, at: Option<&str>, out: &Path, output: &Output) -> Result<(), Failure> {
    let history = read_log(dir, false)?;
    let tree = tree_at(&history, at)?;
    if tree.iter().next().is_none() {
        return Err(Failure::new(Kind::No, "the directory is empty at this time: sync-peer log lists all changes"));
    }
    let disk = Disk::open(dir).map_err(read_error(dir))?;
    if is_inside(out, dir) {
        return Err(Failure::usage(format!(
            "{} is inside {}, so its files would be sent to the peers: choose a directory outside",
            out.display(),
            dir.display()
        )));
    }
    fs::create_dir_all(out).map_err(|error| path_error("create", out, &error))?;
    if fs::read_dir(out).map_err(|error| path_error("read", out, &error))?.next().is_some() {
        return Err(Failure::usage(format!("{} is not empty: choose a new or empty directory", out.display())));
    }
    let (contents, missing_reason) =
        open_contents(&Home::open(dir)?, &disk, &history, tree.iter().map(|(_, node)| &node.entry)).await?;
    let (mut files, mut bytes, mut missing, mut modes) = (0_u64, 0_u64, Vec::new(), Vec::new());
    for (path, node) in tree.iter() {
        let to = out.join(OsStr::from_bytes(path.as_bytes()));
        let written = match &node.entry {
            Entry::Directory { mode } => {
                modes.push((to.clone(), *mode));
                DirBuilder::new().mode(0o700).create(&to) // the real mode is set after all files are written
            }
            Entry::Symlink { target } => symlink(OsStr::from_bytes(target), &to),
            Entry::File { content, size, mode, mtime } => {
                let write = || {
                    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&to)?;
                    if !contents.copy(*content, *size, |piece| file.write_all(piece))? {
                        return Ok(false);
                    }
                    file.set_permissions(Permissions::from_mode(*mode))?;
                    file.set_modified(system_time(*mtime))?;
                    Ok(true)
                };
                write().and_then(|is_whole| {
                    if is_whole {
                        (files, bytes) = (files + 1, bytes + size);
                        return Ok(());
                    }
                    missing.push(path);
                    fs::remove_file(&to)
                })
            }
        };
        written.map_err(|error| path_error("write", &to, &error))?;
    }
    for (path, mode) in modes.iter().rev() {
        fs::set_permissions(path, Permissions::from_mode(*mode)).map_err(|error| path_error("write", path, &error))?;
    }
    for path in &missing {
        output.result(&path_event("skip", path, json!({ "why": missing_reason })), || {
            format!("{path}: {missing_reason}")
        })?;
    }
    let json = json!({ "event": "checkout", "files": files, "bytes": bytes, "missing": missing.len() });
    output.result(&json, || format!("{}, {} in {}", counted(files, "file"), counted(bytes, "byte"), out.display()))?;
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::new(Kind::No, format!("{} could not be written", counted(missing.len() as u64, "file"))))
}

fn is_inside(out: &Path, dir: &Path) -> bool {
    let Ok(dir) = dir.canonicalize() else { return false };
    let parents = std::path::absolute(out).unwrap_or_else(|_| out.to_owned());
    // `out` may not exist yet, so check its nearest existing ancestor.
    parents.ancestors().find_map(|at| at.canonicalize().ok()).is_some_and(|at| at.starts_with(dir))
}

fn system_time(WallTime(nanos): WallTime) -> SystemTime {
    let distance = Duration::from_nanos(nanos.unsigned_abs());
    let time = if nanos < 0 { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) };
    time.unwrap_or(UNIX_EPOCH)
}

/// Returns the versions of a file, newest first. Where versions conflict, follows only the branch with the newest version.
fn versions(history: &History, path: &RelPath) -> Vec<Event> {
    let latest = |ids: &[EventId], path: &RelPath| {
        let events = ids.iter().filter_map(|id| history.get(id)).filter(|event| event.change.path == *path);
        events.max_by_key(|event| event.time)
    };
    let (mut versions, mut seen) = (Vec::new(), BTreeSet::new());
    let heads = history.tree().heads(path);
    // A conflict copy has no events under its own path. If `path` is such a copy, start at an event of the original file.
    let mut next = latest(&heads, path).or_else(|| heads.first().and_then(|id| history.get(id)));
    while let Some(event) = next.take().filter(|event| seen.insert(event.id)) {
        next = latest(&event.change.replaces, &event.change.path);
        if let (None, Some(from), Some(entry)) = (&next, &event.change.moved_from, &event.change.entry) {
            next = history.find(from, entry).and_then(|id| history.get(&id));
        }
        if matches!(event.change.entry, Some(Entry::File { .. })) {
            versions.push(event);
        }
    }
    versions
}

/// Prints each line of a file with the device and the time of the change that added it.
pub(super) async fn blame(dir: &Path, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let (history, home) = (read_log(dir, false)?, Home::open(dir)?);
    let (device_names, disk) = (DeviceNames::of(&home)?, Disk::open(dir).map_err(read_error(dir))?);
    if history.tree().at(path).is_some_and(|node| node.entry.is_directory()) {
        return Err(Failure::usage(format!("'{path}' is a directory: sync-peer log lists the changes in it")));
    }
    let versions = versions(&history, path);
    if versions.is_empty() {
        return Err(unknown_path_error(path));
    }
    let (contents, missing_reason) =
        open_contents(&home, &disk, &history, versions.iter().filter_map(|event| event.change.entry.as_ref())).await?;
    let read = |event: &Event| {
        let entry = event.change.entry.as_ref().expect("versions are files");
        contents.read_up_to(MAX_TEXT_BYTES, entry).map(text_of).map_err(read_error(dir))
    };
    let newest = read(&versions[0])?.ok_or_else(|| {
        let why = versions[0].change.entry.as_ref().map_or("", |entry| why_not_text(&contents, entry, missing_reason));
        Failure::new(
            Kind::No,
            format!("cannot show the lines of '{path}', because {why}: sync-peer log lists its changes"),
        )
    })?;
    let lines: Vec<_> = newest.split_inclusive('\n').collect();
    // For each line of the newest version, `owners` holds the index of the version that added the line.
    let mut owners = vec![0; lines.len()];
    let mut places: Vec<_> = (0..lines.len()).map(Some).collect();
    let (mut text, mut cut_at) = (newest.clone(), None);
    for (number, version) in versions.iter().enumerate().skip(1) {
        let Some(older) = read(version)? else {
            cut_at = Some(number - 1);
            break;
        };
        let before: Vec<_> = lines::unchanged(&older, &text).into_iter().map(|line| places[line?]).collect();
        before.iter().flatten().for_each(|line| owners[*line] = number);
        (places, text) = (before, older);
    }
    for (number, (line, owner)) in (1..).zip(lines.iter().zip(&owners)) {
        let (event, line) = (&versions[*owner], line.trim_end_matches('\n'));
        let device = &event.author.device;
        let json = json!({
            "event": "line", "line": number, "id": event.id.to_string(), "time": event.time.to_string(),
            "device": device.to_string(), "name": device_names.given_name(device), "text": line, "or_before": cut_at == Some(*owner),
        });
        output.result(&json, || {
            let (author, when) = (device_names.name(device), format_time(event.time));
            let mark = if cut_at == Some(*owner) { '^' } else { ' ' };
            format!("{}{mark} {author:<8}  {when}  {}", short_id(&event.id), escape::harmless(line))
        })?;
    }
    if let Some(owner) = cut_at.filter(|owner| owners.contains(owner)) {
        let (oldest, why) = (
            format_time(versions[owner].time),
            why_not_text(
                &contents,
                versions[owner + 1].change.entry.as_ref().expect("versions are files"),
                missing_reason,
            ),
        );
        tracing::warn!(
            "lines marked ^ are from {oldest} or earlier; the version before that cannot be shown, because {why}"
        );
    }
    Ok(())
}

/// Prints which rule selected the current version of `path`.
pub(super) fn why(dir: &Path, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let (history, device_names) = (read_log(dir, false)?, DeviceNames::of(&Home::open(dir)?)?);
    let (rules, _) = Disk::open(dir).and_then(|disk| IgnoreRules::read(&disk)).map_err(read_error(dir))?;
    let tree = history.tree();
    let is_on_disk = || {
        Disk::open(dir).and_then(|disk| disk.stat(path)).is_ok_and(|stat| stat.kind == crate::folder::Kind::Directory)
    };
    let is_directory = tree.at(path).map_or_else(is_on_disk, |node| node.entry.is_directory());
    if let Some((pattern, file)) = rules.why(path, is_directory) {
        let file = file.to_string_lossy();
        let text =
            format!("{path} is ignored here by the rule '{}' in {}", pattern.escape_debug(), file.escape_debug());
        return output
            .result(&path_event("why", path, json!({ "rule": "ignored", "pattern": pattern, "file": file })), || text);
    }
    let describe = |id: &EventId| {
        let Some(event) = history.get(id) else { return String::new() };
        let what = match &event.change.entry {
            None => "deleted it".to_owned(),
            Some(Entry::File { size, .. }) => format!("saved {size} bytes"),
            Some(Entry::Directory { .. }) => "created a directory".to_owned(),
            Some(Entry::Symlink { target }) => format!("created a link to {}", String::from_utf8_lossy(target)),
        };
        format!("{what}: {}", device_names.author_and_time(&event))
    };
    let list = |ids: &[EventId]| ids.iter().map(|id| format!("\n  {}", describe(id))).collect::<String>();
    let json = |rule: &str, winner: Option<&EventId>, others: &[EventId]| -> Value {
        let others: Vec<_> = others.iter().map(ToString::to_string).collect();
        path_event("why", path, json!({ "rule": rule, "winner": winner.map(ToString::to_string), "others": others }))
    };
    let (json, text) = match tree.why(path) {
        Why::Unknown => return Err(unknown_path_error(path)),
        Why::Agreed(events) => {
            let is = if tree.at(path).is_some() { "has no conflict; its last change was" } else { "was deleted" };
            (json("agreed", events.first(), &[]), format!("{path} {is}:{}", list(&events)))
        }
        Why::Won { winner, rule, others } => {
            let (name, because) = match rule {
                Rule::ExistsOverDelete => ("exists", "a change wins over a deletion"),
                Rule::DirectoryFirst => ("directory", "a directory wins over a file, which becomes a conflict copy"),
                Rule::Newer => ("newer", "it is newer; the older contents are conflict copies"),
                Rule::LargerId => ("id", "both have the same time, and its event id is larger"),
            };
            let text = format!(
                "Several peers changed {path} at the same time. This change won, because {because}:\n  {}\nThe other changes:{}",
                describe(&winner),
                list(&others)
            );
            (json(name, Some(&winner), &others), text)
        }
        Why::HoldsSomething(events) => {
            let others = if events.is_empty() { String::new() } else { format!(" This overrides:{}", list(&events)) };
            let text = format!("{path} stays a directory, because it is not empty.{others}");
            (json("holds_something", None, &events), text)
        }
        Why::Copy { of, events } => {
            let text = format!(
                "{path} is a conflict copy of {of}, which several peers changed at the same time:{}",
                list(&events)
            );
            (json("copy", events.first(), &[]), text)
        }
    };
    output.result(&json, || text)
}
