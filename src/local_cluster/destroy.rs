//! Stops all nodes, and deletes the files of a cluster. Its directory may also contain files of the user.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use rustix::process::Signal;

use super::directory::{CLUSTER, Cluster, KEYS, NODE_FILES, OPTIONS, lock};
use super::error::{Error, cannot};
use super::process;

/// A node adopts only an empty directory, so a directory with this file is all its own.
const IDENTITY: &str = "netbelt.json";
const LOCK: &str = "LOCK";

/// Returns false if the directory stays, because it contains other files.
pub(crate) async fn run(cluster: &Cluster) -> Result<bool, Error> {
    let _lock = lock(&cluster.dir)?;
    // In a copy of a cluster's directory, the locks are free, and the PIDs are those of the original.
    let may_run = |node: &_| !matches!(lock_data(&cluster.file(*node, "")), Ok(Some(_)));
    let nodes: Vec<_> = cluster.nodes().filter(may_run).filter_map(|node| process::find(cluster, node)).collect();
    process::end(&nodes, Signal::TERM).await?;
    let _locks = cluster.nodes().map(|node| lock_data(&cluster.file(node, ""))).collect::<Result<Vec<_>, _>>()?;
    for node in cluster.nodes() {
        let data = cluster.file(node, "");
        delete_data(&data).map_err(cannot("delete", &data))?;
        for extension in &NODE_FILES {
            delete_file(&cluster.file(node, extension))?;
        }
    }
    // The file that marks the cluster is the last, so that the command can be repeated after a failure.
    for name in &[OPTIONS, KEYS, CLUSTER] {
        delete_file(&cluster.dir.join(name))?;
    }
    Ok(!fs::remove_dir(&cluster.dir).is_err_and(|error| error.kind() == io::ErrorKind::DirectoryNotEmpty))
}

/// Locks a node's directory, if it has a lock file. Fails if a process uses the directory.
fn lock_data(data: &Path) -> Result<Option<File>, Error> {
    let Ok(file) = File::open(data.join(LOCK)) else { return Ok(None) };
    let is_taken = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    if is_taken { Err(Error::DataInUse(data.to_owned())) } else { Ok(Some(file)) }
}

/// Deletes a node's directory, and its identity last. A link is the user's.
fn delete_data(data: &Path) -> io::Result<()> {
    if data.is_symlink() || !data.is_dir() || !fs::exists(data.join(IDENTITY))? {
        return Ok(());
    }
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else if entry.file_name() != IDENTITY {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_dir_all(data)
}

fn delete_file(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        // The error for a directory differs between systems.
        Err(error) if error.kind() == io::ErrorKind::NotFound || path.is_dir() => Ok(()),
        result => result.map_err(cannot("delete", path)),
    }
}
