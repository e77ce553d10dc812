//! The commands that show the history of a directory: `ls`, `diff`, `checkout`, `blame` and `why`.

use std::path::Path;

use netbelt_sync::peer::device_names::{DeviceNames, format_time, short_id};
use netbelt_sync::peer::home::Home;
use netbelt_sync::peer::past::{self, Difference, Gap, Versions, size_of, tree_at};
use netbelt_sync::peer::paths::{path_event, put_path};
use netbelt_sync::peer::{Error, control, lines};
use serde_json::{Value, json};

use super::path_args::find_peer;
use crate::command::{Failure, Kind, Output, escape};
use crate::folder::{FileSystem, IgnoreRules};
use crate::merge::{Entry, EventId, RelPath, Rule, Tree, Why};
use crate::tools::counted;
use crate::tools::remedies::of_sync;

const fn reason(gap: Gap) -> &'static str {
    match gap {
        Gap::NotFound => "neither this directory nor a connected peer has its content",
        Gap::NotRunning => "its content is not stored here, and only sync-peer run can fetch it from peers",
        Gap::Unreachable => {
            "its content is not stored here, and the sync-peer process of this directory cannot be reached"
        }
        Gap::TooLong => "it is longer than 4 MiB",
        Gap::NotText => "it is not a text file",
    }
}

/// Lists the files as of `at`. With a `peer` that is not in sync, lists its last known files.
pub(super) async fn ls(
    path: &RelPath,
    home: &Home,
    at: Option<&str>,
    peer: Option<&str>,
    output: &Output,
) -> Result<(), Failure> {
    if let Some(peer) = peer
        && let device = find_peer(home, peer)?
        // A process of an earlier release does not record which peers are in sync, so ask it.
        && !control::status(home).await.is_some_and(|now| now.is_in_step(&device.to_string()))
    {
        let why =
            format!("the files of peer {peer} are unknown, because it was never in sync and never changed a file");
        let tree = past::last_known_tree(home, device).map_err(of_sync)?.ok_or_else(|| Failure::new(Kind::No, why))?;
        tracing::info!("peer {peer} is offline or not in sync: these are its last known files");
        return list(&tree, path, output);
    }
    list(&tree_at(home, &home.read_log(false).map_err(of_sync)?, at).map_err(of_sync)?, path, output)
}

fn list(tree: &Tree, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let itself = tree.at(path).filter(|node| !node.entry.is_directory()).map(|node| (path, node));
    if tree.at(path).is_none() && !path.is_root() {
        let why = format!("'{path}' does not exist at this time: sync-peer log lists all changes");
        return Err(Failure::not_found(why));
    }
    print_entries(itself.into_iter().chain(tree.below(path)).map(|(path, node)| (path, &node.entry)), output)
}

pub(super) fn print_entries<'a>(
    entries: impl Iterator<Item = (&'a RelPath, &'a Entry)>,
    output: &Output,
) -> Result<(), Failure> {
    let facts = |entry: &Entry| match entry {
        Entry::File { size, mode, mtime, .. } => ("file", Some(format!("{mode:03o}")), Some(*size), Some(*mtime), None),
        Entry::Directory { mode } => ("directory", Some(format!("{mode:03o}")), None, None, None),
        Entry::Symlink { target } => ("link", None, None, None, Some(String::from_utf8_lossy(target).into_owned())),
    };
    let json = |(path, entry): &(&RelPath, &Entry)| {
        let (what, mode, size, time, target) = facts(entry);
        let time = time.map(|time| time.to_string());
        let rest = json!({ "type": what, "mode": mode, "bytes": size, "time": time, "target": target });
        path_event("entry", path, rest)
    };
    let text = |(path, entry): &(&RelPath, &Entry)| {
        let (_, mode, size, time, target) = facts(entry);
        let size = size.map_or_else(|| "-".to_owned(), |size| size.to_string());
        let mark = if entry.is_directory() { "/" } else { "" };
        let target = target.as_deref().map_or_else(String::new, |target| format!(" -> {}", escape::harmless(target)));
        let (mode, time) = (mode.unwrap_or_else(|| "-".to_owned()), time.map_or_else(|| "-".to_owned(), format_time));
        format!("{mode:>3}  {size:>12}  {time:<20}  {path}{mark}{target}")
    };
    output.results(entries, json, text)
}

/// Prints the differences between two points in time.
pub(super) async fn diff(
    home: &Home,
    from: &str,
    to: Option<&str>,
    patch: bool,
    output: &Output,
) -> Result<(), Failure> {
    let history = home.read_log(false).map_err(of_sync)?;
    let (old, new, disk) = (
        tree_at(home, &history, Some(from)).map_err(of_sync)?,
        tree_at(home, &history, to).map_err(of_sync)?,
        home.disk().map_err(of_sync)?,
    );
    let is_short = |entry: &&Entry| patch && size_of(entry).is_some_and(|size| size <= past::MAX_TEXT_BYTES);
    let all = old.iter().chain(new.iter()).filter(|(path, _)| old.at(path) != new.at(path));
    let versions = Versions::fetch(home, &disk, &history, all.map(|(_, node)| &node.entry).filter(is_short))
        .await
        .map_err(of_sync)?;
    for Difference { path, what, source, before, after } in past::differences(&old, &new) {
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
            let text = |entry: Option<&Entry>| entry.map_or(Ok(Ok(String::new())), |entry| versions.text(entry));
            match (text(before).map_err(of_sync)?, text(after).map_err(of_sync)?) {
                (Ok(before), Ok(after)) => {
                    let patch = lines::patch(&before, &after);
                    // The patch is empty if only the mode changed. Omit the header then, because a header without hunks is invalid.
                    if !patch.is_empty() {
                        output.line(&escape::harmless(&format!("--- {path}")))?;
                        output.line(&escape::harmless(&format!("+++ {path}")))?;
                    }
                    patch.lines().try_for_each(|line| output.line(&escape::harmless(line)))?;
                }
                _ if before.or(after).is_some_and(Entry::is_directory) => {}
                (Err(gap), _) | (_, Err(gap)) => output.line(&format!("  ({})", reason(gap)))?,
            }
        }
    }
    Ok(())
}

/// Writes the files into the directory `out`. `at` selects an earlier state by time or event id. The default is the latest state.
pub(super) async fn checkout(home: &Home, at: Option<&str>, out: &Path, output: &Output) -> Result<(), Failure> {
    let history = home.read_log(false).map_err(of_sync)?;
    let tree = tree_at(home, &history, at).map_err(of_sync)?;
    if tree.iter().next().is_none() {
        return Err(Failure::not_found("the directory is empty at this time: sync-peer log lists all changes"));
    }
    let (written, missing) = past::checkout(home, &history, &tree, out).await.map_err(of_sync)?;
    for (path, gap) in &missing {
        let why = reason(*gap);
        output.result(&path_event("skip", path, json!({ "why": why })), || format!("{path}: {why}"))?;
    }
    let json = json!({ "event": "checkout", "files": written.files, "bytes": written.bytes, "missing": missing.len() });
    output.result(&json, || format!("{written} in {}", out.display()))?;
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::new(Kind::No, format!("{} could not be written", counted(missing.len() as u64, "file"))))
}

/// Prints each line of a file with the device and the time of the change that added it.
pub(super) async fn blame(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let (history, device_names) = (home.read_log(false).map_err(of_sync)?, DeviceNames::of(home).map_err(of_sync)?);
    if history.tree().at(path).is_some_and(|node| node.entry.is_directory()) {
        return Err(Failure::usage(format!("'{path}' is a directory: sync-peer log lists the changes in it")));
    }
    let past::Blame { text, versions, owners, cut } =
        past::blame(home, &history, path).await.map_err(of_sync)?.map_err(|gap| {
            let why = format!("cannot show the lines of '{path}', because {}", reason(gap));
            Failure::new(Kind::No, why).remedy(": sync-peer log lists its changes")
        })?;
    let cut_at = cut.map(|(owner, _)| owner);
    for (number, (line, owner)) in (1..).zip(text.split_inclusive('\n').zip(&owners)) {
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
    if let Some((owner, gap)) = cut.filter(|(owner, _)| owners.contains(owner)) {
        let (oldest, why) = (format_time(versions[owner].time), reason(gap));
        tracing::warn!(
            "lines marked ^ are from {oldest} or earlier; the version before that cannot be shown, because {why}"
        );
    }
    Ok(())
}

/// Prints which rule selected the current version of `path`.
pub(super) fn why(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let (history, device_names, disk) = (
        home.read_log(false).map_err(of_sync)?,
        DeviceNames::of(home).map_err(of_sync)?,
        home.disk().map_err(of_sync)?,
    );
    let ((rules, _), tree) = (IgnoreRules::read(&disk).map_err(home.read_error()).map_err(of_sync)?, history.tree());
    let is_on_disk = || disk.stat(path).is_ok_and(|stat| stat.kind == crate::folder::Kind::Directory);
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
        Why::Unknown => return Err(of_sync(Error::UnknownPath(path.clone()))),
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
            let text = format!("{path} is a conflict copy of {of}, which several peers changed at the same time:");
            (json("copy", events.first(), &[]), text + &list(&events))
        }
    };
    output.result(&json, || text)
}
