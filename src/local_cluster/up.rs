//! Starts all nodes. After a failure, stops the nodes that it started, and deletes what it created for a new cluster.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use super::directory::{CLUSTER, Cluster, KEYS, Node, OPTIONS, lock, read_list, write_list};
use super::error::{Error, cannot};
use super::process::{self, Started};
use super::requests;

/// Returns the cluster and its leaders. `choose` runs while `dir` is locked. `options` replace the stored options of the nodes.
pub(crate) async fn run<E: From<Error>>(
    dir: &Path,
    options: Option<&[String]>,
    choose: impl FnOnce() -> Result<Cluster, E>,
    interruption: impl Future<Output = E>,
) -> Result<(Cluster, Vec<Node>), E> {
    let is_new = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
    let new_dirs: Vec<_> = dir.ancestors().take_while(is_new).collect();
    let start = async {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(cannot("create", dir))?;
        let _lock = lock(dir)?;
        let cluster = choose()?;
        start_or_undo(&cluster, options, interruption).await.map(|leaders| (cluster, leaders))
    };
    start.await.inspect_err(|_| {
        for dir in new_dirs {
            let _ = fs::remove_dir(dir);
        }
    })
}

async fn start_or_undo<E: From<Error>>(
    cluster: &Cluster,
    options: Option<&[String]>,
    interruption: impl Future<Output = E>,
) -> Result<Vec<Node>, E> {
    let dir = &cluster.dir;
    let new_files = new_files(cluster);
    let old_options = read_list(dir, OPTIONS)?;
    let new_options = options.filter(|options| *options != old_options);
    if new_options.is_some() && process::running(cluster).next().is_some() {
        return Err(Error::OptionsInUse.into());
    }
    let mut started = Vec::new();
    let start = async {
        cluster.save()?;
        new_options.map_or(Ok(()), |options| write_list(dir, OPTIONS, options))?;
        for node in cluster.nodes().filter(|node| process::find(cluster, *node).is_none()) {
            started.push(Started::new(cluster, node, None)?);
        }
        for node in &started {
            node.wait_until_ready(cluster).await?;
        }
        let check = || started.iter().try_for_each(|node| node.check(cluster));
        let leaders = requests::wait_for_leaders(cluster, check).await?;
        if !cluster.launcher.keys.is_empty() {
            write_list(dir, KEYS, &cluster.launcher.keys)?;
        }
        Ok::<_, Error>(leaders)
    };
    let leaders = tokio::select! {
        leaders = start => leaders.map_err(E::from),
        error = interruption => Err(error),
    };
    if leaders.is_err() {
        process::end(&started.into_iter().map(|node| node.process).collect::<Vec<_>>(), Signal::TERM).await?;
        if new_options.is_some() {
            let _ = write_list(dir, OPTIONS, &old_options); // the first failure is the one to report
        }
        for path in new_files {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)); // it may not have been created yet
        }
    }
    leaders
}

/// Returns the files that the start will create, if the cluster is new.
fn new_files(cluster: &Cluster) -> Vec<PathBuf> {
    let is_new = !cluster.dir.join(CLUSTER).exists();
    let of_nodes = cluster.nodes().flat_map(|node| ["", "log", "pid", "ready"].map(|end| cluster.file(node, end)));
    let files = of_nodes.chain([CLUSTER, OPTIONS].map(|name| cluster.dir.join(name)));
    files.filter(|path| is_new && path.symlink_metadata().is_err()).collect()
}
