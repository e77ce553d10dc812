//! Chooses the data directory, and refuses one that would leave data behind.

use std::fs::{self, DirEntry, File};
use std::io;
use std::path::{Path, PathBuf};

use netbelt_node::net::identity::data_dir::awaits_members;

use super::members::Members;
use super::settings::{BITNAMI_DATA, Settings};
use crate::command::Failure;

/// The working directory of the image. etcd's older images run in `/`.
const IMAGE_DIR: &str = "/var/lib/etcd";

pub(super) fn path(settings: &Settings) -> PathBuf {
    match settings.text("data-dir") {
        "" => format!("{}.etcd", settings.text("name")).into(),
        dir => dir.into(),
    }
}

pub(super) fn has_members(dir: &Path) -> bool {
    has_data(dir) && !awaits_members(dir)
}

fn has_only_folders(dir: &Path) -> bool {
    let is_empty_folder = |entry: io::Result<DirEntry>| {
        entry.is_ok_and(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()) && has_only_folders(&entry.path()))
    };
    fs::read_dir(dir).is_ok_and(|mut entries| entries.all(is_empty_folder))
}

fn has_data(dir: &Path) -> bool {
    dir.join("netbelt.json").exists()
}

pub(super) fn choose(settings: &Settings, members: &Members) -> Result<PathBuf, Failure> {
    let dir = path(settings);
    check_volume(settings, &dir)?;
    let (shown, has_data) = (dir.display(), has_data(&dir));
    let of_etcd = dir.join("member");
    if of_etcd.exists() && !has_only_folders(&of_etcd) {
        return Err(Failure::local(if has_data {
            format!(
                "{shown} has both raft-node's data and etcd's. To continue with raft-node's, which lacks the writes to etcd, \
                 move {shown}/member away"
            )
        } else {
            format!(
                "{shown} has etcd's data, which raft-node cannot read and has not changed. The two cannot be mixed in one cluster: \
                 start a separate one on empty directories, and copy the running etcd with \
                 raft-ctl import OLD_HOST:2379 --nodes NEW_HOST:2379"
            )
        }));
    }
    if members.joins && members.others.is_empty() && !has_data {
        let why = format!("{shown} has no data, and there is no member to join. List them in --initial-cluster");
        return Err(settings.invalid("initial-cluster-state", why));
    }
    Ok(dir)
}

/// Fails if `dir` misses a volume that another image would use with the same settings.
fn check_volume(settings: &Settings, dir: &Path) -> Result<(), Failure> {
    let current = std::env::current_dir().unwrap_or_default();
    let ours = current.join(dir);
    let of_bitnami = settings.is_bitnami.then(|| PathBuf::from(BITNAMI_DATA));
    let of_older = (current == Path::new(IMAGE_DIR)).then(|| Path::new("/").join(dir));
    for theirs in of_bitnami.iter().chain(&of_older) {
        if let Some(volume) = volume_of(theirs).filter(|volume| !ours.starts_with(volume)) {
            let (ours, theirs, volume) = (ours.display(), theirs.display(), volume.display());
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
