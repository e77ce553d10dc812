//! The commands `status`, `conflicts` and `verify`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;

use netbelt_base::escape;
use netbelt_base::helpers::counted;
use netbelt_cli::{Failure, Kind, Output};
use serde_json::json;

use super::backups;
use super::progress::Bar;
use super::remedies::of_sync;
use crate::engine;
use crate::folder::IgnoreRules;
use crate::merge::RelPath;
use crate::peer::backup::origin::Origin;
use crate::peer::backup::overview::Overview;
use crate::peer::home::Home;
use crate::peer::past::{history_bytes, size_of};
use crate::peer::paths::{path_and_reason, path_event, put_path};
use crate::peer::status::Amount;
use crate::peer::with::{Target, Verified};
use crate::peer::{Error, control, verify};

/// Maximum number of waiting paths in the text of `status`.
const MAX_WAITING_LINES: usize = 20;

/// The files of a directory, and its own data.
#[derive(Default)]
struct Holdings {
    all: Amount,
    /// The files that differ from the log or from the last run. Counted only if no process is running.
    different: Amount,
    conflicts: usize,
    log_bytes: u64,
    /// The reason why the ignore rules are unknown.
    bad_rules: Option<io::Error>,
}

impl Holdings {
    fn of(home: &Home, is_running: bool) -> Result<Self, Error> {
        let overview = if home.is_link() {
            Overview::of_source(home)?
        } else if home.stores_trees()? {
            Ok(Overview::of_backup(home)?)
        } else {
            return Self::of_log(home, is_running);
        };
        Ok(match overview {
            Ok(Overview { all, changed, catalog_bytes }) => {
                Self { all, different: changed, log_bytes: catalog_bytes, ..Self::default() }
            }
            Err(error) => Self { bad_rules: Some(error), ..Self::default() },
        })
    }

    fn of_log(home: &Home, is_running: bool) -> Result<Self, Error> {
        let history = home.read_log(false)?;
        let disk = home.disk()?;
        let tree = history.tree();
        let log_bytes = engine::log_bytes(&disk).map_err(home.read_error())?;
        let mut holdings = Self { conflicts: tree.conflicts().count(), log_bytes, ..Self::default() };
        for size in tree.iter().filter_map(|(_, node)| size_of(&node.entry)) {
            holdings.all.add_file(size);
        }
        if !is_running {
            let (rules, _) = IgnoreRules::read(&disk).unwrap_or_else(|error| {
                holdings.bad_rules = Some(error);
                Default::default()
            });
            holdings.different = verify::count_mismatches(&disk, tree, &rules);
        }
        Ok(holdings)
    }
}

pub(super) async fn status(origin: &Origin, output: &Output) -> Result<(), Failure> {
    let home = origin.running();
    let stores_trees = home.stores_trees().map_err(of_sync)?;
    let (now, unreachable) = if stores_trees {
        // Only the source of a run has a control socket.
        (None, home.is_running().then(|| "a run or gc is under way".to_owned()))
    } else {
        match control::verified_status(home).await {
            Err(error @ Error::Unreachable(..)) => (None, Some(error.to_string())),
            now => (now.map_err(of_sync)?, None),
        }
    };
    let runs = now.is_some();
    let has_answered = matches!(now, Some(Ok(_)));
    let mut now = now.and_then(Result::ok).unwrap_or_default();
    let Holdings { all, different, conflicts, log_bytes: log, bad_rules } =
        Holdings::of(home, runs).map_err(of_sync)?;
    if !runs {
        now.skipped
            .extend(bad_rules.map(|error| path_event("skip", &RelPath::root(), json!({ "why": error.to_string() }))));
        now.left = different;
    }
    let kept = history_bytes(home).map_err(home.read_error()).map_err(of_sync)?;
    let is_mirror = home.is_mirror().map_err(of_sync)?;
    let (backups, backup_lines) = backups::status(origin)?;
    let mut peers = BTreeMap::new();
    for other in origin.homes() {
        peers.extend(other.peers().map_err(of_sync)?);
        if !std::ptr::eq(other, home)
            && other.is_running()
            && let Ok(Some(Ok(link))) = control::verified_status(other).await
        {
            now.peers.extend(link.peers);
            now.lacking.extend(link.lacking);
        }
    }
    let peers: Vec<_> = peers.into_iter().map(|(id, peer)| (id.to_string(), peer)).collect();
    let trusts = peers.iter().map(|(id, peer)| {
        json!({
            "id": id, "name": peer.name, "read_only": peer.read_only, "connected": now.peers.contains_key(id), "in_step": now.is_in_step(id),
            "lacking": now.lacking.contains(id), "refused": now.refused.contains(id), "ignores_changes": now.ignoring.contains(id),
            "backup": peer.backup,
        })
    });
    let json = json!({
        "event": "status", "folder": home.folder, "id": home.id().to_string(), "files": all.files, "bytes": all.bytes, "conflicts": conflicts,
        "log_bytes": log, "history_bytes": kept, "running": runs || unreachable.is_some(), "settled": has_answered.then_some(now.settled),
        "left": (has_answered || !runs).then_some(now.left), "skipped": (has_answered || !now.skipped.is_empty()).then_some(&now.skipped),
        "trusts": trusts.collect::<Vec<_>>(), "unreachable": unreachable, "unwatched": has_answered.then_some(&now.unwatched),
        "waiting": has_answered.then_some(&now.waiting), "receive_only": is_mirror, "backups": backups,
    });
    output.result(&json, || {
        let conflicts = counted(conflicts as u64, "conflict");
        let log = counted(log, "byte");
        let left = now.left;
        let mut text = format!(
            "folder {}: {all}, {conflicts}; {log} of log, {kept} of old versions\nid {}",
            home.folder,
            home.id()
        );
        if is_mirror {
            text += "\nreceives only: local changes are reverted";
        }
        let stopped = "\nsync-peer run is not running for this directory";
        match (runs, left.files) {
            _ if let Some(why) = &unreachable => text += &format!("\n{why}"),
            (false, 0) => text += stopped,
            (false, _) if home.is_link() || stores_trees => {
                text += &format!("{stopped}\nchanged since the last run: {left}");
            }
            (false, _) => {
                text += &format!("{stopped}\ndifferent from the log: {left} (changed here, or not received yet)");
            }
            (true, 0) if now.settled || !now.waiting.is_empty() => {}
            (true, 0) => text += "\nchecking for changes",
            (true, _) if home.is_link() => text += &format!("\nstill to send: {left}"),
            (true, _) => text += &format!("\nstill missing here: {left}"),
        }
        if let [first, others @ ..] = &now.unwatched[..] {
            let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            text += &format!("\nnot watched, but scanned at intervals: {first}{others}");
            if netbelt_os::IS_LINUX {
                text += "; raise sysctl fs.inotify.max_user_watches or max_user_instances";
            }
        }
        for (id, peer) in &peers {
            let is_lacking = now.lacking.contains(id);
            let is_ignoring = now.ignoring.contains(id);
            let is = match now.peers.get(id) {
                Some(true) if is_ignoring => ": in sync; it ignores changes that are made here",
                Some(true) if now.refused.contains(id) => ": in sync, except for files that it changed",
                Some(true) => ": in sync",
                Some(false) if !is_lacking => ": connected, not in sync yet",
                Some(false) if is_ignoring => ": in sync, except for changes that were made here, which it ignores",
                Some(false) if !now.skipped.is_empty() => ": cannot be in sync, for the reasons below",
                Some(false) => ": cannot be in sync; sync-peer status there shows the reasons",
                None if runs => ": not connected",
                None => "",
            };
            let may = if peer.read_only {
                " (read-only)"
            } else if peer.backup {
                " (backup)"
            } else {
                ""
            };
            let name = peer.name.as_ref().map_or_default(|name| format!("{name}, "));
            text += &format!("\npeer {name}{id}{may}{is}");
        }
        text.extend(
            now.waiting.iter().take(MAX_WAITING_LINES).map(|one| format!("\nwaiting for {}", path_and_reason(one))),
        );
        if now.waiting.len() > MAX_WAITING_LINES {
            text += "\nwaiting for more files, which --json lists";
        }
        text.extend(now.skipped.iter().map(|one| format!("\ncannot synchronise {}", path_and_reason(one))));
        text + &backup_lines
    })
}

pub(super) fn conflicts(home: &Home, output: &Output) -> Result<(), Failure> {
    let history = home.read_log(false).map_err(of_sync)?;
    for (copy, of) in history.tree().conflicts() {
        let mut json = path_event("conflict", of, json!({}));
        put_path(&mut json, "copy", copy);
        output.result(&json, || format!("{copy}\t{of}"))?;
    }
    Ok(())
}

/// Ends a verification, because the directory cannot be read or a difference cannot be printed.
struct Aborted(Failure);

impl From<Error> for Aborted {
    fn from(error: Error) -> Self {
        Self(of_sync(error))
    }
}

fn print_difference(path: &RelPath, what: &str, output: &Output) -> Result<(), Failure> {
    output.result(&path_event("difference", path, json!({ "what": what })), || {
        format!("{path}: {}", escape::harmless(what))
    })
}

fn print_summary(all: Amount, different: u64, output: &Output) -> Result<(), Failure> {
    let json = json!({ "event": "verify", "files": all.files, "bytes": all.bytes, "different": different });
    output.result(&json, || format!("{all}: {}", counted(different, "difference")))
}

fn mismatch(dir: &dyn Display, is_damaged: bool, is_backup: bool) -> Failure {
    Failure::new(Kind::No, format!("{dir} does not match its log")).remedy(match is_damaged {
        true if is_backup => ". Move the damaged files away, and run the backup again",
        false if is_backup => ". A complete run of the backup repairs current files, but no old versions",
        true => ". Read docs/sync-peer.md#repair-damaged-files before you start sync-peer run",
        false => ". Start sync-peer run to fetch missing files and to send changed ones",
    })
}

pub(super) fn verify(home: &Home, bar: &Bar, output: &Output) -> Result<(), Failure> {
    let mut different = 0;
    let differs = |path: &RelPath, what: &str| {
        different += 1;
        bar.hidden(|| print_difference(path, what, output)).map_err(Aborted)
    };
    let (all, is_damaged) = verify::verify(home, differs, |left| bar.show(left)).map_err(|Aborted(failure)| failure)?;
    print_summary(all, different, output)?;
    let is_backup = home.source().map_err(of_sync)?.is_some();
    if different == 0 { Ok(()) } else { Err(mismatch(&home.root.display(), is_damaged, is_backup)) }
}

pub(super) fn print_verified(target: &Target, verified: &Verified, output: &Output) -> Result<(), Failure> {
    let Verified { differences, amount, is_damaged, is_backup } = verified;
    for (path, what) in differences {
        print_difference(path, what, output)?;
    }
    print_summary(*amount, differences.len() as u64, output)?;
    if differences.is_empty() { Ok(()) } else { Err(mismatch(target, *is_damaged, *is_backup)) }
}
