//! The commands that show the history of a directory: `log`, `ls`, `diff`, `checkout`, `blame` and `why`. A backup shares their output.

use std::path::Path;

use netbelt_base::escape;
use netbelt_base::helpers::counted;
use netbelt_cli::{Failure, Kind, Output};
use serde_json::{Value, json};

use super::path_args::find_peer;
use super::remedies::of_sync;
use crate::folder::{FileSystem, IgnoreRules};
use crate::merge::{Entry, EventId, RelPath, Rule, Why};
use crate::peer::changes::{Change, Difference, Item, Items, differences, items_in};
use crate::peer::device_names::{DeviceNames, format_time, short_id};
use crate::peer::home::Home;
use crate::peer::past::{Blame, Checkout, Gap, Versions, logged_path, tree_at};
use crate::peer::paths::{path_event, put_path};
use crate::peer::{Error, control, lines, past};

const fn reason(gap: Gap) -> &'static str {
    match gap {
        Gap::NotFound => "neither this directory nor a connected peer has its content",
        Gap::NotRunning => "its content is not stored here, and only sync-peer run can fetch it from peers",
        Gap::Unreachable => {
            "its content is not stored here, and the sync-peer process of this directory cannot be reached"
        }
        Gap::Expired => "its content has expired in this backup, or is damaged",
        Gap::Special => "it is a special file, which only sync-peer restore creates",
        Gap::TooLong => "it is longer than 4 MiB",
        Gap::NotText => "it is not a text file",
    }
}

/// Prints the changes at and below `path`.
pub(super) fn log(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let history = home.read_log(false).map_err(of_sync)?;
    let path = logged_path(&history, path);
    print_log(path, past::changes(&history, path), home, output)
}

pub(super) fn print_log(
    path: &RelPath,
    changes: impl Iterator<Item = Change>,
    home: &Home,
    output: &Output,
) -> Result<(), Failure> {
    let device_names = DeviceNames::of(home).map_err(of_sync)?;
    let mut changes = changes.peekable();
    if changes.peek().is_none() && !path.is_root() {
        return Err(of_sync(Error::UnknownPath(path.clone())));
    }
    let what = |change: &Change| match &change.item {
        None => ("deleted", None),
        Some(Item::Plain(Entry::File { size, .. })) => ("saved", Some(*size)),
        Some(Item::Plain(Entry::Directory { .. })) => ("made", None),
        Some(Item::Plain(Entry::Symlink { .. })) => ("linked", None),
        Some(Item::Special(_)) => ("special", None),
    };
    let json = |change: &Change| {
        let (what, size) = what(change);
        let mut json = json!({
            "event": "change", "id": change.id.to_string(), "time": change.time.to_string(), "device": change.device.to_string(),
            "name": device_names.given_name(&change.device), "what": what,
        });
        put_path(&mut json, "path", &change.path);
        json["bytes"] = size.into();
        json
    };
    let text = |change: &Change| {
        let (what, size) = what(change);
        let size = size.map_or_default(|size| format!("  {}", counted(size, "byte")));
        let author = device_names.name(&change.device);
        format!("{}  {}  {author:<8}  {what:<7}  {}{size}", change.time, short_id(&change.id), change.path)
    };
    output.results(changes, json, text)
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
        return list(items_in(&tree, path), path, output);
    }
    let tree = tree_at(home, &home.read_log(false).map_err(of_sync)?, at).map_err(of_sync)?;
    list(items_in(&tree, path), path, output)
}

/// Prints the `items` that exist at and below `path`.
pub(super) fn list(items: Items, path: &RelPath, output: &Output) -> Result<(), Failure> {
    if items.is_empty() && !path.is_root() {
        let why = format!("'{path}' does not exist at this time: sync-peer log lists all changes");
        return Err(Failure::not_found(why));
    }
    print_items(items.into_iter().filter(|(at, item)| !(at == path && item.is_directory())), output)
}

pub(super) fn print_items(items: impl Iterator<Item = (RelPath, Item)>, output: &Output) -> Result<(), Failure> {
    let octal = |mode: &u32| Some(format!("{mode:03o}"));
    let facts = |item: &Item| match item {
        Item::Plain(Entry::File { size, mode, mtime, .. }) => ("file", octal(mode), Some(*size), Some(*mtime), None),
        Item::Plain(Entry::Directory { mode }) => ("directory", octal(mode), None, None, None),
        Item::Plain(Entry::Symlink { target }) => {
            ("link", None, None, None, Some(String::from_utf8_lossy(target).into_owned()))
        }
        Item::Special(special) => (special.type_name(), octal(&special.mode), None, None, None),
    };
    let json = |(path, item): &(RelPath, Item)| {
        let (what, mode, size, time, target) = facts(item);
        let time = time.map(|time| time.to_string());
        let rest = json!({ "type": what, "mode": mode, "bytes": size, "time": time, "target": target });
        path_event("entry", path, rest)
    };
    let text = |(path, item): &(RelPath, Item)| {
        let (what, mode, size, time, target) = facts(item);
        let size = size.map_or_else(|| "-".to_owned(), |size| size.to_string());
        let mark = match item {
            Item::Plain(Entry::Directory { .. }) => "/".to_owned(),
            Item::Special(_) => format!(" ({})", what.replace('_', " ")),
            Item::Plain(Entry::File { .. } | Entry::Symlink { .. }) => String::new(),
        };
        let target = target.as_deref().map_or_default(|target| format!(" -> {}", escape::harmless(target)));
        let mode = mode.unwrap_or_else(|| "  -".to_owned());
        let time = time.map_or_else(|| "-".to_owned(), format_time);
        format!("{mode:<4} {size:>12}  {time:<20}  {path}{mark}{target}")
    };
    output.results(items, json, text)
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
    let state = |at| tree_at(home, &history, at).map(|tree| items_in(&tree, &RelPath::root())).map_err(of_sync);
    let old = state(Some(from))?;
    let new = state(to)?;
    let disk = home.disk().map_err(of_sync)?;
    let is_short = |item: &&Item| patch && item.size().is_some_and(|size| size <= past::MAX_TEXT_BYTES);
    let changed = old.iter().chain(&new).filter(|(path, _)| old.get(path) != new.get(path));
    let wanted = changed.map(|(_, item)| item).filter(is_short);
    let versions = Versions::fetch(home, &disk, &history, wanted).await.map_err(of_sync)?;
    print_diff(&old, &new, patch.then_some(&versions), output)
}

/// With `versions`, also prints the changed lines.
pub(super) fn print_diff(
    old: &Items,
    new: &Items,
    versions: Option<&Versions<'_>>,
    output: &Output,
) -> Result<(), Failure> {
    for Difference { path, what, source, before, after } in differences(old, new) {
        let bytes = |item: Option<&Item>| item.and_then(Item::size);
        let mut json = json!({ "event": "diff", "what": what });
        put_path(&mut json, "path", path);
        json["from"] = Value::Null;
        if let Some(source) = source {
            put_path(&mut json, "from", source);
        }
        json["bytes_before"] = bytes(before).into();
        json["bytes"] = bytes(after).into();
        output.result(&json, || {
            let size = |entry| bytes(entry).map_or_default(|bytes| format!("  {bytes} bytes"));
            match (source, what) {
                (Some(source), _) => format!("renamed  {source} -> {path}"),
                (_, "changed" | "deleted") if bytes(after).is_none() => format!("{what:<7}  {path}{}", size(before)),
                _ => format!("{what:<7}  {path}{}", size(after)),
            }
        })?;
        if let Some(versions) = versions
            && !output.is_json()
            && what != "touched"
            && source.is_none()
        {
            let text = |item: Option<&Item>| item.map_or(Ok(Ok(String::new())), |item| versions.text(path, item));
            match (text(before).map_err(of_sync)?, text(after).map_err(of_sync)?) {
                (Ok(before), Ok(after)) => {
                    let patch = lines::patch(&before, &after);
                    // The patch is empty if only the mode changed. Omit the header then, because a header without hunks is invalid.
                    if !patch.is_empty() {
                        output.line(&escape::harmless(&format!("--- {path}")))?;
                        output.line(&escape::harmless(&format!("+++ {path}")))?;
                    }
                    for line in patch.lines() {
                        output.line(&escape::harmless(line))?;
                    }
                }
                _ if before.or(after).is_some_and(Item::is_directory) => {}
                (Err(gap), _) | (_, Err(gap)) => output.line(&format!("  ({})", reason(gap)))?,
            }
        }
    }
    Ok(())
}

/// Writes the files into the directory `out`. `at` selects an earlier state by time or event id. The default is the latest state.
pub(super) async fn checkout(home: &Home, at: Option<&str>, out: &Path, output: &Output) -> Result<(), Failure> {
    let history = home.read_log(false).map_err(of_sync)?;
    let items = items_in(&tree_at(home, &history, at).map_err(of_sync)?, &RelPath::root());
    let checkout = begin_checkout(home, &items, out)?;
    let disk = home.disk().map_err(of_sync)?;
    let versions = Versions::fetch(home, &disk, &history, items.values()).await.map_err(of_sync)?;
    finish_checkout(&versions, &items, &checkout, output)
}

pub(super) fn begin_checkout(home: &Home, items: &Items, out: &Path) -> Result<Checkout, Failure> {
    if items.is_empty() {
        return Err(Failure::not_found("the directory is empty at this time: sync-peer log lists all changes"));
    }
    Checkout::create(home, out).map_err(of_sync)
}

pub(super) fn finish_checkout(
    versions: &Versions<'_>,
    items: &Items,
    out: &Checkout,
    output: &Output,
) -> Result<(), Failure> {
    let (written, missing) = versions.checkout(items, out).map_err(of_sync)?;
    for (path, gap) in &missing {
        let why = reason(*gap);
        output.result(&path_event("skip", path, json!({ "why": why })), || format!("{path}: {why}"))?;
    }
    let json = json!({ "event": "checkout", "files": written.files, "bytes": written.bytes, "missing": missing.len() });
    output.result(&json, || format!("{written} in {}", out.directory.display()))?;
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::new(Kind::No, format!("{} could not be written", counted(missing.len() as u64, "file"))))
}

/// Prints each line of a file with the device and the time of the change that added it.
pub(super) async fn blame(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let history = home.read_log(false).map_err(of_sync)?;
    if history.tree().at(path).is_some_and(|node| node.entry.is_directory()) {
        return Err(blamed_directory(path));
    }
    print_blame(path, past::blame(home, &history, path).await.map_err(of_sync)?, home, output)
}

pub(super) fn blamed_directory(path: &RelPath) -> Failure {
    Failure::usage(format!("'{path}' is a directory: sync-peer log lists the changes in it"))
}

pub(super) fn print_blame(
    path: &RelPath,
    blame: Result<Blame, Gap>,
    home: &Home,
    output: &Output,
) -> Result<(), Failure> {
    let device_names = DeviceNames::of(home).map_err(of_sync)?;
    let Blame { text, versions, owners, cut } = blame.map_err(|gap| {
        let why = format!("cannot show the lines of '{path}', because {}", reason(gap));
        Failure::new(Kind::No, why).remedy(": sync-peer log lists its changes")
    })?;
    let cut_at = cut.map(|(owner, _)| owner);
    for (number, (line, owner)) in (1..).zip(text.split_inclusive('\n').zip(&owners)) {
        let event = &versions[*owner];
        let line = line.trim_end_matches('\n');
        let device = &event.device;
        let json = json!({
            "event": "line", "line": number, "id": event.id.to_string(), "time": event.time.to_string(),
            "device": device.to_string(), "name": device_names.given_name(device), "text": line, "or_before": cut_at == Some(*owner),
        });
        output.result(&json, || {
            let author = device_names.name(device);
            let when = format_time(event.time);
            let mark = if cut_at == Some(*owner) { '^' } else { ' ' };
            format!("{}{mark} {author:<8}  {when}  {}", short_id(&event.id), escape::harmless(line))
        })?;
    }
    if let Some((owner, gap)) = cut.filter(|(owner, _)| owners.contains(owner)) {
        let oldest = format_time(versions[owner].time);
        let why = reason(gap);
        tracing::warn!(
            "lines marked ^ are from {oldest} or earlier; the version before that cannot be shown, because {why}"
        );
    }
    Ok(())
}

/// Prints the rule that ignores `path`, and returns false if none does. `is_directory` is `None` if the history lacks the path.
pub(super) fn print_ignore_rule(
    path: &RelPath,
    is_directory: Option<bool>,
    home: &Home,
    output: &Output,
) -> Result<bool, Failure> {
    let disk = home.disk().map_err(of_sync)?;
    let (rules, _) = IgnoreRules::read(&disk).map_err(home.read_error()).map_err(of_sync)?;
    let is_on_disk = || disk.stat(path).is_ok_and(|stat| stat.kind == crate::folder::Kind::Directory);
    let Some((pattern, file)) = rules.why(path, is_directory.unwrap_or_else(is_on_disk)) else { return Ok(false) };
    let file = file.to_string_lossy();
    let text = format!("{path} is ignored here by the rule '{}' in {}", pattern.escape_debug(), file.escape_debug());
    output.result(&path_event("why", path, json!({ "rule": "ignored", "pattern": pattern, "file": file })), || text)?;
    Ok(true)
}

fn describe_change(change: &Change, device_names: &DeviceNames) -> String {
    let what = match &change.item {
        None => "deleted it".to_owned(),
        Some(Item::Plain(Entry::File { size, .. })) => format!("saved {size} bytes"),
        Some(Item::Plain(Entry::Directory { .. })) => "created a directory".to_owned(),
        Some(Item::Plain(Entry::Symlink { target })) => {
            format!("created a link to {}", String::from_utf8_lossy(target))
        }
        Some(Item::Special(special)) => format!("created a {}", special.type_name().replace('_', " ")),
    };
    format!("{what}: {}", device_names.describe(&change.device, change.time, &change.id))
}

fn why_event(path: &RelPath, rule: &str, winner: Option<&EventId>, others: &[EventId]) -> Value {
    let others: Vec<_> = others.iter().map(ToString::to_string).collect();
    path_event("why", path, json!({ "rule": rule, "winner": winner.map(ToString::to_string), "others": others }))
}

/// Prints the last `changes` of a path without a conflict. Several peers can have made the same change.
pub(super) fn print_agreed(
    path: &RelPath,
    exists: bool,
    changes: &[Change],
    home: &Home,
    output: &Output,
) -> Result<(), Failure> {
    let device_names = DeviceNames::of(home).map_err(of_sync)?;
    let mut text = format!("{path} {}:", if exists { "has no conflict; its last change was" } else { "was deleted" });
    for change in changes {
        text += &format!("\n  {}", describe_change(change, &device_names));
    }
    output.result(&why_event(path, "agreed", changes.first().map(|change| &change.id), &[]), || text)
}

/// Prints which rule selected the current version of `path`.
pub(super) fn why(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let history = home.read_log(false).map_err(of_sync)?;
    let tree = history.tree();
    if print_ignore_rule(path, tree.at(path).map(|node| node.entry.is_directory()), home, output)? {
        return Ok(());
    }
    let device_names = DeviceNames::of(home).map_err(of_sync)?;
    let change = |id: &EventId| history.get(id).map(Change::from);
    let describe = |id: &EventId| change(id).map_or_default(|change| describe_change(&change, &device_names));
    let list = |ids: &[EventId]| ids.iter().map(|id| format!("\n  {}", describe(id))).collect::<String>();
    let json = |rule: &str, winner: Option<&EventId>, others: &[EventId]| why_event(path, rule, winner, others);
    let (json, text) = match tree.why(path) {
        Why::Unknown => return Err(of_sync(Error::UnknownPath(path.clone()))),
        Why::Agreed(events) => {
            let changes: Vec<_> = events.iter().filter_map(change).collect();
            return print_agreed(path, tree.at(path).is_some(), &changes, home, output);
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
