//! `netbelt cluster up`. If it fails, it stops the nodes that it started, and deletes what it created for a new cluster.

use std::env;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::json;

use super::args::{NodeKind, Up};
use super::directory::{Cluster, KEYS, Node, OPTIONS, cannot, names, read_list, write_list};
use super::process::{self, Launcher, Started};
use super::requests;
use crate::command::signals::interruptible;
use crate::command::{self, Failure, Kind, Output, args, stdio};

pub(super) async fn run(
    kind: Option<NodeKind>,
    dir: &Path,
    launcher: Launcher<'_>,
    up: &Up,
    output: &Output,
) -> Result<(), Failure> {
    let is_new = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
    let new_dirs: Vec<_> = dir.ancestors().take_while(is_new).collect();
    let started = start_or_undo(kind, dir, launcher, up).await;
    if started.is_err() {
        new_dirs.into_iter().for_each(|dir| drop(fs::remove_dir(dir)));
    }
    let (cluster, leaders) = started?;
    let (leader, addrs) = (names(&leaders).join(" "), cluster.addrs());
    let json = json!({ "event": "up", "dir": dir.to_string_lossy(), "addrs": addrs, "leader": leader });
    let nodes = crate::tools::counted(cluster.size.into(), "node");
    output.result(&json, || format!("{nodes} in {}, leader {leader}", dir.display()))?;
    if !output.is_json() && tracing::enabled!(tracing::Level::INFO) {
        let _ = writeln!(stdio::stderr(), "watch them: {} --web {}", belt_view(), addrs.join(","));
    }
    Ok(())
}

async fn start_or_undo(
    kind: Option<NodeKind>,
    dir: &Path,
    launcher: Launcher<'_>,
    up: &Up,
) -> Result<(Cluster, Vec<Node>), Failure> {
    let lock = fs::create_dir_all(dir).and_then(|()| File::open(dir)).map_err(cannot("create", dir))?;
    if matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)) {
        return Err(Failure::new(Kind::No, format!("another `up` is starting the cluster in {}", dir.display())));
    }
    let (cluster, new_files) = choose(kind, dir, up)?;
    let old_options = read_list(dir, OPTIONS)?;
    let changes_options = command::arguments().any(|word| word == "--") && up.options != old_options;
    if changes_options && cluster.nodes().any(|node| process::find(&cluster, node).is_some()) {
        return Err(Failure::new(Kind::No, "the options of running nodes cannot change. Run `down` first"));
    }
    let mut started = Vec::new();
    let start = async {
        cluster.save()?;
        if changes_options {
            write_list(dir, OPTIONS, &up.options)?;
        }
        for node in cluster.nodes().filter(|node| process::find(&cluster, *node).is_none()) {
            started.push(Started::new(&cluster, launcher, node, None)?);
        }
        for node in &started {
            node.wait_until_ready(&cluster).await?;
        }
        let check = || started.iter().try_for_each(|node| node.check(&cluster));
        let leaders = requests::wait_for_leaders(&cluster, check).await?;
        if !launcher.keys.is_empty() {
            write_list(dir, KEYS, launcher.keys)?;
        }
        Ok(leaders)
    };
    let leaders = interruptible(start).await;
    if leaders.is_err() {
        process::end(&started.iter().map(Started::pid).collect::<Vec<_>>(), Signal::TERM).await?;
        if changes_options {
            let _ = write_list(dir, OPTIONS, &old_options); // the first failure is the one to report
        }
        for path in new_files {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)); // it may not have been created yet
        }
    }
    Ok((cluster, leaders?))
}

/// Returns the cluster in `dir`, or a new cluster with the files that its start will create.
fn choose(kind: Option<NodeKind>, dir: &Path, up: &Up) -> Result<(Cluster, Vec<PathBuf>), Failure> {
    let existing = Cluster::load(kind, dir)?;
    let kind = existing.as_ref().map(|cluster| cluster.kind).or(kind).unwrap_or(NodeKind::Raft);
    let variable = kind.variable("PORT");
    let port = match (up.port, env::var(&variable).ok().filter(|port| !port.is_empty())) {
        (None, Some(port)) => Some(args::port(&port).map_err(|why| Failure::usage(format!("{variable}: {why}")))?),
        (port, _) => port,
    };
    if let Some(cluster) = existing {
        let Cluster { size, first_port, .. } = cluster;
        if up.size.is_some_and(|wanted| wanted != size) || port.is_some_and(|wanted| wanted != first_port) {
            let has = format!("{} holds a cluster of {size} from port {first_port} on", dir.display());
            return Err(Failure::new(Kind::No, format!("{has}. Run `down` and delete it, or choose another --dir")));
        }
        return Ok((cluster, Vec::new()));
    }
    let (size, port) = (up.size.unwrap_or(3), port.unwrap_or(if kind == NodeKind::Raft { 7001 } else { 4001 }));
    let cluster = Cluster::new(kind, dir, size, port).ok_or_else(|| {
        Failure::usage(format!("the first of {size} ports must be from 1 to {}", u16::MAX - (size - 1)))
    })?;
    let of_nodes = cluster.nodes().flat_map(|node| ["", "log", "pid", "ready"].map(|end| cluster.file(node, end)));
    let files = of_nodes.chain(["cluster", OPTIONS].map(|name| dir.join(name)));
    let new_files = files.filter(|path| path.symlink_metadata().is_err()).collect();
    Ok((cluster, new_files))
}

/// Returns the words with which the user can call `belt-view`.
fn belt_view() -> String {
    if env::split_paths(&env::var_os("PATH").unwrap_or_default()).any(|dir| dir.join("belt-view").exists()) {
        return "belt-view".to_owned();
    }
    format!("{} belt-view", command::arguments().next().unwrap_or_default().display())
}
