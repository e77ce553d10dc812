//! `sync-peer forget`.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_cli::{Failure, Kind, Output};
use netbelt_wire::hex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::remedies::of_sync;
use super::setup::KEEP_ALL;
use super::source::last_versions;
use super::temporary_engine::request_or_run;
use crate::folder::FileSystem;
use crate::merge::{ContentId, Entry, RelPath};
use crate::peer::backup::link::Link;
use crate::peer::backup::origin;
use crate::peer::backup::origin::{Origin, links_around};
use crate::peer::home::Home;
use crate::peer::paths::{display_path, path_event};
use crate::peer::request::Request;
use crate::peer::{Error, control};

/// The events to print, as an engine returns them.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Done {
    forgotten: Vec<Value>,
    /// The ignored files, which stay.
    kept: Vec<Value>,
    /// The other files with a forgotten content.
    same: Vec<Value>,
}

/// Forgets the path in the directory, and in all backups of it that this user makes.
pub(super) async fn forget(origin: &Origin, path: &RelPath, time: Duration, output: &Output) -> Result<(), Failure> {
    if path.is_root() {
        let why = "forget does not accept the whole directory, because all peers would lose all files: pass its paths";
        return Err(Failure::usage(why));
    }
    let home = origin.home();
    let links = links_around(&home.root, path);
    let mut done = Done::default();
    if home.has_only_backups().map_err(of_sync)? {
        done.forgotten = events("forget", &origin.delete(path).map_err(of_sync)?);
    }
    if let Some(own) = &origin.own {
        done.add(in_log(own, path, time).await?);
    }
    for (link, inside) in &links {
        let is_known = !done.forgotten.is_empty();
        let found = in_backup(link, inside, is_known, time, output).await;
        if !is_known && found.forgotten.is_empty() {
            continue;
        }
        link.forget(inside).map_err(of_sync)?;
        // A link of an outer directory has other names for the paths.
        if inside == path {
            done.add(found);
        } else if !is_known {
            done.forgotten = events("forget", [path]);
        }
    }
    if done.forgotten.is_empty() {
        return Err(Failure::not_found(format!("'{path}': the log has no such path")));
    }
    for (link, inside) in &links {
        // A running backup then begins a run. Otherwise, the record waits for the next one.
        let request = Request::Forget { path: hex::of(inside.as_bytes()) };
        let _ = control::send_quick::<Value>(&link.home, &request).await;
    }
    if !origin.links.is_empty() {
        tracing::info!("each backup keeps these files until its next run by this user");
    }
    done.print(output)
}

/// Lets the engine of a synchronised directory forget `path`.
async fn in_log(home: &Home, path: &RelPath, time: Duration) -> Result<Done, Failure> {
    let late = |_| {
        let why = "timed out before everything was deleted: sync-peer run completes the deletion, and sync-peer status \
                   shows what prevents it";
        Failure::new(Kind::Deadline, why)
    };
    let request = Request::Forget { path: hex::of(path.as_bytes()) };
    match timeout(time, request_or_run(home, request, KEEP_ALL)).await.map_err(late)? {
        Ok(answer) => Ok(Done::deserialize(answer).unwrap_or_default()),
        Err(error @ Error::Rejected(_)) => {
            // A backup may still have a path that the log lacks.
            if home.is_mirror().map_err(of_sync)? || origin::has_had(home, path).map_err(of_sync)? {
                return Err(of_sync(error).context(format!("'{path}'")));
            }
            Ok(Done::default())
        }
        Err(error) => Err(of_sync(error)),
    }
}

/// Returns what the next run of `link` will forget. A path that `is_known` to exist is not worth a login.
async fn in_backup(link: &Link, path: &RelPath, is_known: bool, time: Duration, output: &Output) -> Done {
    let is_local = origin::local_backup(link).is_some();
    if is_known && !is_local {
        return Done::default();
    }
    let versions = match timeout(time, last_versions(link, path, output)).await {
        Ok(Ok(versions)) => versions.unwrap_or_default(),
        // To forget too much is better than to leave a secret.
        Ok(Err(_)) | Err(_) => {
            let backup = link.record.route.with.display();
            tracing::warn!("cannot reach {backup} to check that it has '{path}': check the spelling yourself");
            return Done { forgotten: events("forget", [path]), ..Done::default() };
        }
    };
    let is_forgotten = |other: &RelPath| other == path || other.is_below(path);
    let versions: Vec<_> = versions.into_iter().filter(|(other, _)| is_forgotten(other)).collect();
    let is_on_disk = |other: &RelPath| link.home.disk().is_ok_and(|disk| disk.stat(other).is_ok());
    let kept = versions.iter().filter(|(other, entry)| !entry.is_directory() && is_on_disk(other));

    let contents: BTreeSet<_> = versions.iter().filter_map(|(_, entry)| content(entry)).collect();
    let mut others = Vec::new();
    if is_local && !contents.is_empty() {
        others = last_versions(link, &RelPath::root(), output).await.ok().flatten().unwrap_or_default();
        others.retain(|(other, entry)| !is_forgotten(other) && content(entry).is_some_and(|id| contents.contains(&id)));
    }
    Done {
        forgotten: events("forget", versions.iter().map(|(other, _)| other)),
        kept: events("kept", kept.map(|(other, _)| other)),
        same: events("same", others.iter().map(|(other, _)| other)),
    }
}

/// An empty file has no content to hide.
const fn content(entry: &Entry) -> Option<ContentId> {
    if let Entry::File { content, size: 1.., .. } = entry { Some(*content) } else { None }
}

fn events<'a>(event: &str, paths: impl IntoIterator<Item = &'a RelPath>) -> Vec<Value> {
    paths.into_iter().map(|path| path_event(event, path, json!({}))).collect()
}

impl Done {
    fn add(&mut self, other: Self) {
        self.forgotten.extend(other.forgotten);
        self.kept.extend(other.kept);
        self.same.extend(other.same);
    }

    fn print(&self, output: &Output) -> Result<(), Failure> {
        let mut seen = BTreeSet::new();
        for (events, remark) in [
            (&self.forgotten, ""),
            (&self.kept, " stays in this directory, because it is ignored"),
            (&self.same, " has the same content as a forgotten file, and keeps it"),
        ] {
            for event in events {
                if seen.insert(event.to_string()) {
                    output.result(event, || display_path(event) + remark)?;
                }
            }
        }
        Ok(())
    }
}
