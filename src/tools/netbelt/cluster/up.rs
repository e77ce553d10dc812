//! `netbelt cluster up`.

use std::env;
use std::io::Write;
use std::path::Path;

use netbelt_base::stdio;
use netbelt_cli::signals::Signals;
use netbelt_cli::{Failure, Kind, Output, args};
use serde_json::json;

use super::args::Up;
use crate::local_cluster::directory::{Cluster, Launcher, NodeKind, names};

pub(super) async fn run(
    kind: Option<NodeKind>,
    dir: &Path,
    launcher: Launcher,
    up: &Up,
    output: &Output,
) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let interruption = async { netbelt_cli::helpers::interrupted(signals.stop().await) };
    let options = netbelt_cli::arguments().any(|word| word == "--").then_some(&up.options[..]);
    let choose = || Ok(Cluster { launcher, ..choose(kind, dir, up)? });
    let (cluster, leaders) = crate::local_cluster::up::run(dir, options, choose, interruption).await?;
    let leader = names(&leaders).join(" ");
    let addrs = cluster.addrs();
    let json = json!({
        "event": "up", "dir": dir.to_string_lossy(), "addrs": addrs, "leader": leader, "leaderId": names(&leaders).first(),
    });
    let nodes = netbelt_base::helpers::counted(cluster.size.into(), "node");
    output.result(&json, || format!("{nodes} in {}, leader {leader}", dir.display()))?;
    if !output.is_json() && tracing::enabled!(tracing::Level::INFO) {
        let _ = writeln!(stdio::stderr(), "watch them: {} --web {}", belt_view(), addrs.join(","));
    }
    Ok(())
}

/// Returns the cluster in `dir`, or a new cluster.
fn choose(kind: Option<NodeKind>, dir: &Path, up: &Up) -> Result<Cluster, Failure> {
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
            return Err(Failure::new(Kind::No, format!("{has}. Delete it with `destroy`, or choose another --dir")));
        }
        return Ok(cluster);
    }
    let size = up.size.unwrap_or(3);
    let port = port.unwrap_or(kind.default_port());
    Cluster::new(kind, dir, size, port)
        .ok_or_else(|| Failure::usage(format!("the first of {size} ports must be from 1 to {}", u16::MAX - (size - 1))))
}

/// Returns the words with which the user can call `belt-view`.
fn belt_view() -> String {
    if env::split_paths(&env::var_os("PATH").unwrap_or_default()).any(|dir| dir.join("belt-view").exists()) {
        return "belt-view".to_owned();
    }
    format!("{} belt-view", netbelt_cli::arguments().next().unwrap_or_default().display())
}
