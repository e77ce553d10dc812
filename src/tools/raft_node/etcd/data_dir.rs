//! Chooses the data directory, and refuses one that would leave data behind.

use std::fs::File;
use std::path::{Path, PathBuf};

use netbelt_cli::Failure;
use netbelt_node::identity::data_dir::awaits_members;

use super::members::Members;
use super::settings::{BITNAMI_DATA, Settings};
use crate::tools::raft_node::layout::locate;

/// The working directory of the image. etcd's older images run in `/`.
const IMAGE_DIR: &str = "/var/lib/etcd";

pub(super) fn path(settings: &Settings) -> PathBuf {
    match settings.text("data-dir") {
        "" => format!("{}.etcd", settings.text("name")).into(),
        dir => dir.into(),
    }
}

/// Also true for a directory that [`choose`] refuses, so that no complaint about the list of members hides that error.
pub(super) fn has_members(dir: &Path) -> bool {
    locate(dir, true).map_or(true, |home| has_data(&home) && !awaits_members(&home))
}

fn has_data(home: &Path) -> bool {
    home.join("netbelt.json").exists()
}

/// Returns the directory with the node's files.
pub(super) fn choose(settings: &Settings, members: &Members) -> Result<PathBuf, Failure> {
    let dir = path(settings);
    check_volume(settings, &dir)?;
    let shown = dir.display();
    let home = locate(&dir, true)?;
    if members.joins && members.others.is_empty() && !has_data(&home) {
        let why = format!("{shown} has no data, and there is no member to join. List them in --initial-cluster");
        return Err(settings.invalid("initial-cluster-state", why));
    }
    Ok(home)
}

/// Fails if `dir` misses a volume that another image would use with the same settings.
fn check_volume(settings: &Settings, dir: &Path) -> Result<(), Failure> {
    let current = std::env::current_dir().unwrap_or_default();
    let ours = current.join(dir);
    let of_bitnami = settings.is_bitnami.then(|| PathBuf::from(BITNAMI_DATA));
    let of_older = (current == Path::new(IMAGE_DIR)).then(|| Path::new("/").join(dir));
    for theirs in of_bitnami.iter().chain(&of_older) {
        if let Some(volume) = volume_of(theirs).filter(|volume| !ours.starts_with(volume)) {
            let ours = ours.display();
            let theirs = theirs.display();
            let volume = volume.display();
            let why = format!(
                "{ours} is outside the volume {volume}, where some images of etcd keep the data. Set it to {theirs}"
            );
            return Err(settings.invalid("data-dir", why));
        }
    }
    Ok(())
}

/// Returns the innermost mount point of `path`, unless that is the root.
fn volume_of(path: &Path) -> Option<&Path> {
    let status = |dir: &Path| netbelt_os::folder::status(File::open(dir).ok()?).ok();
    path.ancestors().find(|dir| {
        let pair = status(dir).zip(dir.parent().and_then(status));
        pair.is_some_and(|(own, parent)| own.is_mount_point || own.device != parent.device)
    })
}
