//! The command line of `netbelt cluster`.

use std::path::PathBuf;

use clap::Subcommand;
use netbelt_cli::args;

use crate::local_cluster::directory::{Cluster, NodeKind, SIZES};
use crate::tools::key_options::KeyFiles;
use crate::tools::login_options::LoginOptions;

#[derive(Debug, clap::Args)]
#[command(about = "Run a cluster on this machine, and kill or disconnect its nodes", mut_arg("key_file", |option| option.global(true)))]
#[command(mut_arg(LoginOptions::ID, |option| option.global(true)))]
#[command(after_help = "Examples:\n  \
    netbelt cluster up 5\n  \
    netbelt cluster kill leader\n  \
    netbelt cluster destroy\n  \
    netbelt cluster up --port 8001 && export RAFT_NODES=$(netbelt cluster nodes)\n  \
    netbelt cluster cut n1 n2 && netbelt cluster heal\n  \
    netbelt cluster down\n  \
    netbelt cluster --kind replica up -- --rule vote\n  \
    netbelt cluster --kind replica down\n\n\
    The nodes are called n1 to nN. Each has a data directory and a log file in --dir. RAFT_FLAGS has more options for each start of a \
    raft-node. The cluster remembers the --key-file of `up`.\n\n\
    Exit codes: 0 done, 1 the cluster or node is not in the required state, 2 wrong command line,\n\
    3 no leader or no answer, 5 rejected, 6 a node cannot start")]
pub(in crate::tools::netbelt) struct Options {
    /// The kind of nodes [default: raft, or that of the cluster in this directory]
    #[arg(long, global = true, value_enum)]
    pub(super) kind: Option<NodeKind>,
    /// Directory of the cluster [default: RAFT_DIR or .raft-cluster; REPLICA_DIR or .replica-cluster]
    #[arg(long, global = true, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,
    /// Directory of the node binaries, such as those of another version
    #[arg(long, global = true, env = "NETBELT_BIN", value_name = "DIR", hide_env_values = true)]
    pub(super) bin: Option<std::ffi::OsString>,
    #[command(flatten)]
    pub(super) keys: KeyFiles,
    #[command(flatten)]
    pub(super) login: LoginOptions,
    #[command(subcommand)]
    pub(super) action: Action,
}

impl NodeKind {
    /// Returns the command that starts a cluster of this kind.
    pub(in crate::tools) const fn up(self) -> &'static str {
        match self {
            Self::Raft => "`netbelt cluster up`",
            Self::Replica => "`netbelt cluster --kind replica up`",
        }
    }

    /// Returns the directory of the cluster if there is no `--dir`.
    pub(super) fn default_dir(self) -> PathBuf {
        let variable = std::env::var_os(self.variable("DIR")).filter(|dir| !dir.is_empty());
        variable.unwrap_or_else(|| format!(".{}-cluster", self.name()).into()).into()
    }

    /// Returns the cluster of this kind in the default directory.
    pub(in crate::tools) fn default_cluster(self) -> Option<Cluster> {
        Cluster::load(Some(self), &self.default_dir()).ok().flatten()
    }

    /// Returns the name of an environment variable, such as `RAFT_DIR` for `DIR`.
    pub(super) fn variable(self, suffix: &str) -> String {
        format!("{}_{suffix}", self.name().to_uppercase())
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Start all nodes, with their old data if there is any, and wait for a leader
    Up(Up),
    /// Stop all nodes, and keep their data
    Down,
    /// Stop all nodes, and delete the cluster with its data and logs
    ///
    /// Other files in the directory of the cluster stay.
    Destroy,
    /// Stop nodes with SIGKILL
    Kill(Targets),
    /// Stop nodes with SIGTERM
    Stop(Targets),
    /// Start stopped nodes again
    Restart(Targets),
    /// Freeze nodes with SIGSTOP
    Pause(Targets),
    /// Continue frozen nodes
    Resume(Targets),
    /// Disconnect nodes from all others, in both directions; this replaces an earlier cut
    Cut(Targets),
    /// Connect all nodes again
    Heal,
    /// Delete the data of stopped nodes
    Wipe(Targets),
    /// Replace a raft-node that has lost its data: after `wipe ID` and `raft-ctl members remove ID`
    Join {
        /// The node to start
        id: String,
        /// The member through which it joins
        #[arg(default_value = "n1")]
        at: String,
    },
    /// Print the name of the leader
    Leader,
    /// Print a table of all nodes
    Status,
    /// Print the addresses, for RAFT_NODES and belt-view
    Nodes,
}

#[derive(Debug, clap::Args)]
pub(super) struct Up {
    /// Number of nodes, from 1 to 9 [default: 3]
    #[arg(value_name = "N", value_parser = size)]
    pub(super) size: Option<u16>,
    /// Port of n1; the others follow [default: RAFT_PORT or 7001; REPLICA_PORT or 4001]
    #[arg(long, value_parser = args::port)]
    pub(super) port: Option<u16>,
    /// Options for all nodes; the cluster keeps them until the next `up --`
    #[arg(last = true, value_name = "NODE_OPTIONS")]
    pub(super) options: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(super) struct Targets {
    /// Names of nodes, such as n1, or `leader`
    #[arg(value_name = "ID", required = true)]
    pub(super) ids: Vec<String>,
}

pub(super) fn size(text: &str) -> Result<u16, String> {
    let size = text.parse().ok().filter(|size| SIZES.contains(size));
    size.ok_or_else(|| format!("'{text}' is no number of nodes from 1 to 9"))
}
