//! `sync-peer restore --with`.

use std::path::Path;
use std::sync::Arc;

use netbelt_sync::peer::backup::limits::Limits;
use netbelt_sync::peer::backup::link::{Link, Route};
use netbelt_sync::peer::backup::origin::before_last_change;
use netbelt_sync::peer::compare::Direction;
use netbelt_sync::peer::home::Home;
use netbelt_sync::peer::paths::{path_event, put_path};
use netbelt_sync::peer::with::{Answer, Outcome, Selection, Settings, Target, Terms};
use serde_json::json;

use super::args::RemoteProgram;
use super::synchronise::{self, KEEP_ALL};
use super::with;
use crate::command::{Failure, Kind, Output};
use crate::merge::RelPath;
use crate::tools::counted;
use crate::tools::remedies::of_sync;

pub(super) async fn restore(
    dir: &Path,
    selection: Selection,
    (target, remote): (&Target, &RemoteProgram),
    output: &Output,
) -> Result<(), Failure> {
    if Home::open(dir).and_then(|home| home.is_mirror()).unwrap_or(false) {
        let (dir, path, option) = (dir.display(), &selection.path, if selection.reverted { " --reverted" } else { "" });
        let why = format!(
            "{dir} is a mirror, which would revert the files: run sync-peer restore OTHER-DIR {path} --with {dir}{option}"
        );
        return Err(Failure::usage(why));
    }
    let settings =
        Settings::of(&synchronise::config(KEEP_ALL), true, Direction::ReceiveOnly, Vec::new(), Limits::default());
    let terms = Terms { preference: None, is_interactive: false, decide: Arc::new(|_| Ok(Answer::default())) };
    let (named, mut restored, mut failed) = (selection.path.clone(), 0, 0);
    let report = |path: &RelPath, outcome| {
        // A closed stdout must not leave the restore half done.
        let _ = match outcome {
            Outcome::Restored { kept: None } if !output.is_json() => {
                restored += 1;
                output.line(&path.to_string())
            }
            Outcome::Restored { kept } => {
                restored += 1;
                let mut json = path_event("restore", path, json!({}));
                if let Some(kept) = &kept {
                    put_path(&mut json, "kept", kept);
                    tracing::warn!("the replaced version of {path} stays as {kept}");
                }
                output.result(&json, || path.to_string())
            }
            Outcome::Failed(why) => {
                failed += 1;
                tracing::error!("{path}: {why}");
                if output.is_json() {
                    output.line(&path_event("skip", path, json!({ "why": why })).to_string())
                } else {
                    Ok(())
                }
            }
        };
    };
    let mut partner = remote.partner(dir, target, settings, terms, output).await?;
    partner.restore(selection, report).await.map_err(|error| with::failure(error, dir))?;
    if failed > 0 {
        return Err(Failure::new(Kind::No, format!("{} could not be restored", counted(failed, "file"))));
    }
    if restored == 0 {
        tracing::info!("'{named}' already has this version: --at selects an earlier one");
    }
    Ok(())
}

/// `restore` without `--with` on a source, whose old versions are only in its backup.
pub(super) async fn restore_source(link: &Link, mut selection: Selection, output: &Output) -> Result<(), Failure> {
    let Route { with, bring, remote_path } = link.record.route.clone();
    let target = Target::parse(with).map_err(Failure::local)?;
    if selection.at.is_none() {
        selection.at = before_last_change(&link.home, &selection.path).map_err(of_sync)?;
    }
    tracing::info!("restoring from {target}");
    restore(&link.home.root, selection, (&target, &RemoteProgram { bring, remote_path }), output).await
}
