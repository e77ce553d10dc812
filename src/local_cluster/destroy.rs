//! Stops all nodes, and deletes the files of a cluster. Its directory may also contain files of the user.

use std::path::Path;
use std::{fs, io};

use super::directory::{CLUSTER, Cluster, KEYS, NODE_FILES, OPTIONS, lock};
use super::error::{Error, cannot};
use super::process;

/// Returns false if the directory stays, because it contains other files.
pub(crate) async fn run(cluster: &Cluster) -> Result<bool, Error> {
    let _lock = lock(&cluster.dir)?;
    process::stop_all(cluster).await?;
    for node in cluster.nodes() {
        let data = cluster.file(node, "");
        // A node adopts only an empty directory, so one with its identity file is all its own. A link is the user's.
        if !data.is_symlink() && data.join("netbelt.json").is_file() {
            fs::remove_dir_all(&data).map_err(cannot("delete", &data))?;
        }
        NODE_FILES.iter().try_for_each(|extension| delete_file(&cluster.file(node, extension)))?;
    }
    // The file that marks the cluster is the last, so that the command can be repeated after a failure.
    [OPTIONS, KEYS, CLUSTER].iter().try_for_each(|name| delete_file(&cluster.dir.join(name)))?;
    Ok(!fs::remove_dir(&cluster.dir).is_err_and(|error| error.kind() == io::ErrorKind::DirectoryNotEmpty))
}

fn delete_file(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::IsADirectory) => Ok(()),
        result => result.map_err(cannot("delete", path)),
    }
}
