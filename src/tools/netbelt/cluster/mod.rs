//! `netbelt cluster`: runs the nodes of a cluster as processes on this machine.

mod args;
mod up;

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::{fs, io};

pub(super) use args::Options;
use args::{Action, Targets};
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Code, Failure, Kind, Output};
use netbelt_client::Client;
use rustix::process::Signal;
use serde_json::json;

use crate::local_cluster::directory::{Cluster, KEYS, Launcher, Node, NodeKind, names, read_list};
use crate::local_cluster::error::{Error, cannot};
use crate::local_cluster::process::{self, Process, Started};
use crate::local_cluster::{destroy, requests};
use crate::tools::key_options::KeyFiles;
use crate::tools::login_options;

const LEADER: &str = "leader";

pub(super) async fn run(
    Options { kind, dir, bin, keys, login, action }: Options,
    output: &Output,
) -> Result<(), Failure> {
    let likely = kind.unwrap_or_else(|| if matches!(action, Action::Up(_)) { NodeKind::Raft } else { kind_in_use() });
    let is_guess = kind.is_none() && dir.is_none();
    let (kind, dir) = dir.map_or_else(|| (Some(likely), likely.default_dir()), |dir| (kind, dir));
    if matches!(action, Action::Destroy) {
        if is_guess && [NodeKind::Raft, NodeKind::Replica].into_iter().all(|kind| kind.default_cluster().is_some()) {
            return Err(Failure::usage(
                "there is a cluster of each kind. Choose one with --kind raft or --kind replica",
            ));
        }
        // This needs no key, whose file may be gone.
        let cluster = Cluster::load(kind, &dir)?;
        let cluster = cluster.ok_or_else(|| no(format!("no cluster in {}, so nothing was deleted", dir.display())))?;
        return interruptible(destroy(&cluster, output)).await;
    }
    let keys = key_paths(&keys, &dir)?;
    let keyring = KeyFiles::new(&keys).keyring()?;
    // The key is root, so a login that is meant for an application must not replace it.
    let login = if keyring.is_none() { login.apply(Client::new([String::new()]))?.login } else { None };
    let launcher = Launcher { bin: bin.filter(|bin| !bin.is_empty()).map(Into::into), keys, keyring, login };
    if let Action::Up(up) = &action {
        return up::run(kind, &dir, launcher, up, output).await;
    }
    let cluster = Cluster::load(kind, &dir)?
        .ok_or_else(|| no(format!("no cluster in {}. Start one with {}", dir.display(), likely.up())))?;
    interruptible(act(&Cluster { launcher, ..cluster }, action, output)).await
}

impl From<Error> for Failure {
    fn from(mut error: Error) -> Self {
        let (kind, remedy) = match &mut error {
            Error::Io(..) | Error::Unkillable => (Kind::Local, String::new()),
            Error::Damaged(_) => (Kind::Local, ". Choose another directory with --dir".into()),
            Error::OtherKind(..) => (Kind::No, ". Choose another --dir".into()),
            Error::Locked(_) => (Kind::No, String::new()),
            Error::DataInUse(_) => (Kind::No, ". Stop that process first".into()),
            Error::OptionsInUse => (Kind::No, ". Run `down` first".into()),
            Error::NotStarted { cause, .. } => {
                // The node suggests its own option, which the cluster sets.
                *cause = cause.replace("with --listen", "with `netbelt cluster up --port`, for a new cluster");
                (Kind::Local, String::new())
            }
            Error::PortsTaken { pids, .. } => {
                (Kind::Local, format!(". Run `down` in its directory, or `kill {}`", pids.join(" ")))
            }
            Error::NoneRunning { is_raft } => {
                let kind = if *is_raft { NodeKind::Raft } else { NodeKind::Replica };
                (Kind::NoLeader, format!(". Start them with {}", kind.up()))
            }
            Error::NoLeader(..) => (Kind::NoLeader, String::new()),
            Error::WrongKey(_) => (
                Kind::Peer,
                ". Pass its key to `netbelt cluster --key-file`, or the login of root to --credentials".into(),
            ),
            Error::NotCut(..) => (Kind::Peer, String::new()),
            Error::Silent(..) | Error::Request(..) => (Kind::Unreachable, String::new()),
        };
        let code = matches!(error, Error::WrongKey(_)).then_some(Code::KeyMismatch);
        Self::of(kind, error).code(code).remedy(remedy)
    }
}

/// Returns the kind of the default cluster that runs, or else of the one that exists. Raft has priority.
fn kind_in_use() -> NodeKind {
    let rank = |kind: NodeKind| kind.default_cluster().map(|cluster| process::running(&cluster).next().is_some());
    if rank(NodeKind::Replica) > rank(NodeKind::Raft) { NodeKind::Replica } else { NodeKind::Raft }
}

/// Returns the given key files, or else those that the cluster remembers, so that a node never restarts without its key.
fn key_paths(given: &KeyFiles, dir: &Path) -> Result<Vec<String>, Failure> {
    let absolute = |path: &Path| {
        let text = std::path::absolute(path).ok().and_then(|path| path.into_os_string().into_string().ok());
        text.ok_or_else(|| Failure::usage(format!("the path of the key file {} is not UTF-8", path.display())))
    };
    let paths: Vec<_> = given.paths().map(absolute).collect::<Result<_, _>>()?;
    Ok(if paths.is_empty() { read_list(dir, KEYS)? } else { paths })
}

async fn destroy(cluster: &Cluster, output: &Output) -> Result<(), Failure> {
    let dir = cluster.dir.to_string_lossy();
    let nodes = names(&cluster.nodes().collect::<Vec<_>>());
    if !destroy::run(cluster).await? {
        tracing::warn!("{dir} stays, because it contains files that `up` did not create");
    }
    let json = json!({ "event": "destroyed", "dir": dir, "nodes": nodes });
    output.result(&json, || format!("destroyed the cluster in {dir}"))
}

async fn act(cluster: &Cluster, action: Action, output: &Output) -> Result<(), Failure> {
    let (nodes, names_leader) = match &action {
        Action::Kill(targets)
        | Action::Stop(targets)
        | Action::Restart(targets)
        | Action::Pause(targets)
        | Action::Resume(targets)
        | Action::Cut(targets)
        | Action::Wipe(targets) => (select(cluster, targets).await?, targets.ids.iter().any(|id| id == LEADER)),
        _ => (cluster.nodes().collect(), false),
    };
    let (event, nodes) = match action {
        Action::Up(_) | Action::Destroy => unreachable!("`run` handles these"),
        Action::Down => process::stop_all(cluster).await.map(|()| ("down", nodes))?,
        Action::Kill(_) => process::end(&running(cluster, &nodes)?, Signal::KILL).await.map(|()| ("killed", nodes))?,
        Action::Stop(_) => process::end(&running(cluster, &nodes)?, Signal::TERM).await.map(|()| ("stopped", nodes))?,
        Action::Pause(_) => signal(cluster, &nodes, Signal::STOP).map(|()| ("paused", nodes))?,
        Action::Resume(_) => signal(cluster, &nodes, Signal::CONT).map(|()| ("resumed", nodes))?,
        Action::Restart(_) => start(cluster, &nodes, None).await.map(|()| ("restarted", nodes))?,
        Action::Wipe(_) => wipe(cluster, &nodes).map(|()| ("wiped", nodes))?,
        Action::Cut(_) if nodes.len() == usize::from(cluster.size) => {
            return Err(no("these are all the nodes. Name the nodes on one side of the cut".to_owned()));
        }
        Action::Cut(_) => requests::cut(cluster, &nodes).await.map(|()| ("cut", nodes))?,
        Action::Heal => requests::cut(cluster, &[]).await.map(|()| ("healed", nodes))?,
        Action::Join { id, at } => ("joined", vec![join(cluster, &id, &at).await?]),
        Action::Leader => {
            let leaders = names(&requests::leaders(cluster).await?);
            let first = leaders.first().ok_or_else(|| Failure::new(Kind::NoLeader, "there is no leader"))?;
            let json = json!({ "leader": first, "leaders": leaders, "leaderId": first });
            return output.result(&json, || leaders.join(" "));
        }
        Action::Nodes => return output.result(&json!({ "addrs": cluster.addrs() }), || cluster.addrs().join(",")),
        Action::Status => return Err(exec_status(cluster, output).into()),
    };
    if output.is_json() || names_leader {
        let nodes = names(&nodes);
        output.result(&json!({ "event": event, "nodes": nodes }), || format!("{event} {}", nodes.join(" ")))?;
    }
    Ok(())
}

fn no(message: String) -> Failure {
    Failure::new(Kind::No, message)
}

fn named(cluster: &Cluster, name: &str) -> Result<Node, Failure> {
    let node = cluster.nodes().find(|node| node.to_string() == name);
    node.ok_or_else(|| Failure::not_found(format!("no node '{name}' in this cluster: it has n1 to n{}", cluster.size)))
}

/// Returns the named nodes. For `leader`, waits until there is one.
async fn select(cluster: &Cluster, targets: &Targets) -> Result<Vec<Node>, Failure> {
    let mut nodes = Vec::new();
    for id in &targets.ids {
        if id != LEADER {
            nodes.push(named(cluster, id)?);
            continue;
        }
        match requests::wait_for_leaders(cluster, || Ok(())).await?[..] {
            [leader] => nodes.push(leader),
            ref several => return Err(no(format!("{} lead. Name one of them", names(several).join(" and ")))),
        }
    }
    nodes.sort();
    nodes.dedup();
    Ok(nodes)
}

/// Returns the processes of `nodes`. Fails unless all of them run.
fn running(cluster: &Cluster, nodes: &[Node]) -> Result<Vec<Process>, Failure> {
    nodes.iter().map(|node| process::find(cluster, *node).ok_or_else(|| no(format!("{node} is not running")))).collect()
}

fn require_stopped(cluster: &Cluster, nodes: &[Node]) -> Result<(), Failure> {
    let running = nodes.iter().find(|node| process::find(cluster, **node).is_some());
    running.map_or(Ok(()), |node| Err(no(format!("{node} is running. Stop it first"))))
}

fn signal(cluster: &Cluster, nodes: &[Node], signal: Signal) -> Result<(), Failure> {
    Ok(running(cluster, nodes)?.into_iter().try_for_each(|process| process.signal(signal))?)
}

async fn start(cluster: &Cluster, nodes: &[Node], join: Option<Node>) -> Result<(), Failure> {
    require_stopped(cluster, nodes)?;
    for node in nodes {
        Started::new(cluster, *node, join)?.wait_until_ready(cluster).await?;
    }
    Ok(())
}

fn wipe(cluster: &Cluster, nodes: &[Node]) -> Result<(), Failure> {
    require_stopped(cluster, nodes)?;
    nodes.iter().map(|node| cluster.file(*node, "")).try_for_each(|data| match fs::remove_dir_all(&data) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => Ok(result.map_err(cannot("delete", &data))?),
    })
}

async fn join(cluster: &Cluster, id: &str, at: &str) -> Result<Node, Failure> {
    let node = named(cluster, id)?;
    let member = named(cluster, at)?;
    if cluster.kind != NodeKind::Raft {
        return Err(Failure::usage("only a raft-node can join. Use `restart`"));
    }
    if node == member {
        return Err(no(format!("{node} cannot join through itself. Name another member after it")));
    }
    let data = cluster.file(node, "");
    if data.exists() {
        return Err(no(format!("{node} has data in {}. Use `restart`, or `wipe` it first", data.display())));
    }
    if requests::is_member(cluster, member, node).await {
        tracing::warn!("{node} is still a member, so the others reject it. Run `raft-ctl members remove {node}`");
    }
    if cluster.launcher.login.is_some() {
        tracing::warn!("with users, {node} joins only after `raft-ctl members add {node}={}`", cluster.addr(node));
    }
    start(cluster, &[node], Some(member)).await.map(|()| node)
}

/// Replaces this process with the tool that prints the table. Returns only after a failure.
fn exec_status(cluster: &Cluster, output: &Output) -> Error {
    let (tool, addrs) = match cluster.kind {
        NodeKind::Raft => ("raft-ctl", vec!["--nodes".to_owned(), cluster.addrs().join(",")]),
        NodeKind::Replica => ("replica-node", cluster.addrs()),
    };
    match (Launcher { bin: None, ..cluster.launcher.clone() }).command(tool, &["status"]) {
        Ok(mut command) => {
            if let Some(login) = &cluster.launcher.login {
                command.envs(login_options::variables(login));
            }
            let error = command.args(addrs).args(output.is_json().then_some("--json")).exec();
            cannot("run", Path::new(tool))(error)
        }
        Err(error) => error,
    }
}
