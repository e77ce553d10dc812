//! `raft-ctl`: the command-line client of a Raft key-value cluster.

use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::client::Condition;
use crate::command::signals::interruptible;
use crate::command::{COMMON_OPTIONS, Common, Failure, Output, Tool, args};
use crate::defaults::{MAX_KEY_BYTES, REQUEST_TIMEOUT, STATUS_TIMEOUT};
use crate::tools::key_options::KeyFiles;
use crate::tools::{client, keygen, user_dir};

mod backup;
mod bench;
mod failure;
mod keys;
mod members;
mod restore;
mod status;
mod watch;

/// Client for a cluster of raft-node
#[derive(Debug, Parser)]
#[command(
    name = "raft-ctl",
    version,
    propagate_version = true,
    mut_arg("key_file", |option| option.global(true).help_heading(COMMON_OPTIONS)),
    after_help = "Examples:\n  \
        raft-ctl set colour green\n  \
        raft-ctl --nodes 127.0.0.1:7001,127.0.0.1:7002 get colour\n  \
        raft-ctl cas colour green blue\n  \
        raft-ctl list user/ --json | jq -r .key\n  \
        raft-ctl watch user/\n  \
        raft-ctl snapshot --out today.backup\n  \
        raft-ctl restore today.backup\n  \
        raft-ctl status\n  \
        raft-ctl members remove n3\n  \
        raft-ctl bench --clients 64 --reads 0 --duration 10s\n\n\
        Exit codes: 0 done, 1 no such key or condition failed, 2 wrong command line,\n\
        3 no node or no leader answers, 5 rejected, 124 timeout or outcome unknown"
)]
pub struct Args {
    /// Nodes to ask, in this order, until one answers
    #[arg(
        long,
        global = true,
        env = "RAFT_NODES",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        default_value = "127.0.0.1:7001",
        value_parser = args::node_address,
        help_heading = COMMON_OPTIONS
    )]
    nodes: Vec<String>,
    /// Maximum time to wait for an answer [default: 5s; status: 1s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = request_timeout, help_heading = COMMON_OPTIONS)]
    timeout: Option<Duration>,
    #[command(flatten)]
    keys: KeyFiles,
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Set a key to a value
    #[command(visible_alias = "put")]
    Set {
        /// Key of 1 to 1024 bytes
        #[arg(value_parser = key)]
        key: String,
        /// Value of at most 1 MiB; - reads it from stdin
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Set the key only if it does not exist
        #[arg(long, conflicts_with = "if_version")]
        if_absent: bool,
        /// Change the key only if it has this version
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
    },
    /// Print the value of a key; exit 1 if it does not exist
    Get {
        /// The key
        #[arg(value_parser = key)]
        key: String,
        /// Read the data of one node, which may be stale; works without a leader
        #[arg(long)]
        stale: bool,
    },
    /// Delete a key; exit 1 if it does not exist
    #[command(aliases = ["delete", "rm"])]
    Del {
        /// The key
        #[arg(value_parser = key)]
        key: String,
        /// Change the key only if it has this version
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
    },
    /// Set a key to NEW if its value is OLD; exit 1 if it is different
    Cas {
        /// The key
        #[arg(value_parser = key)]
        key: String,
        /// Expected value
        #[arg(allow_negative_numbers = true)]
        old: String,
        /// New value; - reads it from stdin
        #[arg(allow_negative_numbers = true)]
        new: String,
    },
    /// Print keys and values, sorted by key
    List {
        /// Print only keys with this prefix
        #[arg(default_value = "")]
        prefix: String,
        /// Maximum number of keys [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
        /// Print only the keys
        #[arg(long)]
        keys: bool,
        /// Read the data of one node, which may be stale; works without a leader
        #[arg(long)]
        stale: bool,
    },
    /// Print changes as they happen; exit 1 if older changes were requested and are gone
    Watch(watch::Options),
    /// Back up the cluster to a file; without --out, shorten the log of a node
    Snapshot(backup::Options),
    /// Write a backup into an empty cluster, or with --force into any
    Restore(restore::Options),
    /// Skip all versions that may have been issued before; for a cluster that was started from old copies of its directories
    ///
    /// restore and raft-node --force-new-cluster do this themselves. All watches end with a gap.
    SkipVersions,
    /// Print the state of all nodes; exit 3 if none answers
    Status(status::Options),
    /// Print the name of the leader; exit 3 if there is none
    Leader,
    /// List, add or remove members of the cluster
    Members(members::Options),
    /// Transfer the leadership; exit 1 if the node is not a member, 124 if it does not take over
    #[command(after_help = "Examples:\n  \
        raft-ctl transfer n2\n  \
        raft-ctl transfer n2 --timeout 1s && raft-ctl leader")]
    Transfer {
        /// Name of the new leader
        id: crate::node_id::NodeId,
    },
    /// Disconnect one node (--nodes) from these nodes, to try out a network partition; without names, connect it again
    ///
    /// The node must have been started with --cut.
    Cut {
        /// Names of the nodes to disconnect from
        #[arg(value_delimiter = ',')]
        peers: Vec<crate::node_id::NodeId>,
    },
    /// Measure throughput, latency and the longest pause without an answer
    ///
    /// The benchmark writes the keys bench/0, bench/1, ... and does not delete them.
    Bench(bench::Options),
    #[command(after_help = keygen::examples("raft-ctl"))]
    Keygen(keygen::Options),
}

impl Tool for Args {
    const NAME: &'static str = "raft-ctl";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        if let Command::Keygen(options) = &self.command {
            return keygen::run(options, output);
        }
        let mut client = client::resolved(&self.nodes, "raft-node", &self.keys, self.timeout).await?;
        client.timeout = self.timeout.unwrap_or(REQUEST_TIMEOUT);
        client.status_timeout = self.timeout.unwrap_or(STATUS_TIMEOUT);
        client.state_dir = user_dir("XDG_STATE_HOME", ".local/state").map(|dir| dir.join("netbelt/raft-ctl"));
        client.stale = matches!(self.command, Command::Get { stale: true, .. } | Command::List { stale: true, .. });
        match self.command {
            // These commands handle signals themselves, because they print a summary when they are interrupted.
            Command::Bench(options) => bench::run(&client, &options, output).await,
            Command::Watch(options) => watch::run(&client, &options, output).await,
            Command::Status(options) => status::run(client, &options, self.timeout, output).await,
            Command::Restore(options) => restore::run(&client, &options, output).await,
            Command::Snapshot(options) => backup::run(client, &options, output).await,
            Command::Set { key, value, if_absent, if_version } => {
                let condition = if if_absent { Some(Condition::Absent) } else { if_version.map(Condition::Version) };
                interruptible(keys::set(&client, &key, value, condition.unwrap_or(Condition::Always), output)).await
            }
            Command::Cas { key, old, new } => {
                interruptible(keys::set(&client, &key, new, Condition::Value(&old), output)).await
            }
            Command::Get { key, .. } => interruptible(keys::get(&client, &key, output)).await,
            Command::Del { key, if_version } => interruptible(keys::delete(&client, &key, if_version, output)).await,
            Command::List { prefix, limit, keys, .. } => {
                interruptible(keys::list(&client, &prefix, limit, keys, output)).await
            }
            Command::Keygen(_) => unreachable!("keygen needs no client"),
            Command::SkipVersions => interruptible(restore::skip_versions(&client, output)).await,
            Command::Leader => interruptible(status::print_leader(&client, output)).await,
            Command::Members(options) => interruptible(members::members(client, options, output)).await,
            Command::Transfer { id } => interruptible(members::transfer(&client, id, output)).await,
            Command::Cut { peers } => interruptible(members::cut(&client, &peers, output)).await,
        }
    }
}

fn key(text: &str) -> Result<String, String> {
    match text.len() {
        1..=MAX_KEY_BYTES => Ok(text.to_owned()),
        len => Err(format!("a key has 1 to {MAX_KEY_BYTES} bytes, and this one has {len}")),
    }
}

fn request_timeout(text: &str) -> Result<Duration, String> {
    let most = crate::defaults::MAX_REQUEST_TIMEOUT;
    let timeout = args::duration(text)?;
    if timeout <= most { Ok(timeout) } else { Err(format!("at most {most:?}")) }
}
