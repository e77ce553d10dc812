//! raft-node under the name `etcdutl`: restores and checks the snapshots of netbelt and of etcd, with etcd's flags.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand, ValueEnum};
use netbelt_base::threads;
use netbelt_cli::{Common, Failure, Kind, OrFail, Output, Tool, signals};
use netbelt_node::identity::data_dir::Named;
use netbelt_wire::node_id::NodeId;
use serde_json::json;

use super::export;
use super::members::{DEFAULT_LIST, member};
use super::settings::{BITNAMI_DATA, is_bitnami, variable};
use super::url::Url;
use crate::tools::node::default_id;
use crate::tools::raft_node::progress::Bar;
use crate::tools::raft_node::restore::{Plan, restore};
use crate::tools::raft_node::seeding::{Choices, HashCheck, Source};

pub(crate) const NAME: &str = "etcdutl";

/// Restore, check or convert a snapshot of netbelt or etcd, with etcd's flags
#[derive(Debug, Parser)]
#[command(
    name = NAME,
    version,
    propagate_version = true,
    after_help = "Examples:\n  \
        netbelt etcdutl snapshot restore today.backup --data-dir data\n\n\
        Exit codes: 0 done, 1 the snapshot is damaged or the directory has data, 2 wrong command line,\n\
        6 trouble on this machine"
)]
pub(crate) struct Args {
    /// Format of the status
    #[arg(long, short, global = true, value_name = "FORMAT", default_value = "simple")]
    write_out: Format,
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: Common,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Simple,
    Json,
    Table,
    Fields,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Use a file from etcdctl snapshot save or raft-ctl snapshot
    #[command(subcommand)]
    Snapshot(Action),
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a member of a new cluster
    Restore(Box<Restore>),
    /// Verify the file, and print its hash, revision, number of keys and size
    Status {
        /// Snapshot file
        file: PathBuf,
        #[command(flatten)]
        hash: HashCheck,
    },
    /// Convert a backup of netbelt to a snapshot that etcd restores
    Export(export::Options),
}

#[derive(Debug, clap::Args)]
#[command(args_override_self = true)]
struct Restore {
    /// Snapshot file
    file: PathBuf,
    /// New or empty directory [default: ETCD_DATA_DIR, or that of netbelt etcd]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Name of this member [default: that of its first start]
    #[arg(long)]
    name: Option<NodeId>,
    /// All members, as NAME=PEER_URL,... [default: those of the first start]
    #[arg(long, value_name = "LIST")]
    initial_cluster: Option<String>,
    /// This member's URL for peers, without --initial-cluster
    #[arg(long, value_name = "URLS", value_delimiter = ',', value_parser = Url::parse)]
    initial_advertise_peer_urls: Vec<Url>,
    #[command(flatten)]
    choices: Choices,
    /// Accept a snapshot that exceeds the memory of this command, because the node will have more
    #[arg(long)]
    ignore_memory: bool,
    /// No effect: each cluster has a random id
    #[arg(long = "initial-cluster-token", value_name = "TOKEN", hide_short_help = true)]
    _token: Option<String>,
    /// No effect: the log is in --data-dir
    #[arg(long = "wal-dir", alias = "initial-memory-map-size", value_name = "DIR", hide_short_help = true)]
    _wal_dir: Option<String>,
    /// No effect: a restore always compacts the old revisions
    #[arg(long = "mark-compacted", value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_short_help = true)]
    _mark_compacted: Option<String>,
}

impl Tool for Args {
    const NAME: &'static str = NAME;

    fn complete(arguments: Vec<std::ffi::OsString>) -> Vec<std::ffi::OsString> {
        super::order::subcommands_first(&<Self as clap::CommandFactory>::command(), arguments)
    }

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let output = &output.past_close();
        let Command::Snapshot(action) = self.command;
        match action {
            Action::Restore(options) => signals::interruptible(restore(options.into_plan()?, output)).await,
            Action::Status { file, hash } => signals::interruptible(status(&file, hash, self.write_out, output)).await,
            Action::Export(options) => signals::interruptible(export::run(options, output)).await,
        }
    }
}

impl Restore {
    fn into_plan(self) -> Result<Plan, Failure> {
        let id = self.name.unwrap_or_else(default_id);
        let invalid = |why| Failure::usage(format!("--initial-cluster: {why}"));
        let mut others = BTreeMap::new();
        for item in self.initial_cluster.filter(|list| list != DEFAULT_LIST).unwrap_or_default().split_terminator(',') {
            let (name, url) = member(item.trim()).map_err(invalid)?;
            others.entry(name).or_insert(url);
        }
        let listed = others.remove(&id);
        let named = match (&listed, self.name) {
            (Some(_), _) => Named::Members,
            (None, _) if !others.is_empty() => {
                return Err(invalid(format!("it lacks this member, {id}. Add it, or change --name")));
            }
            (None, Some(_)) => Named::Node,
            (None, None) => Named::Nothing,
        };
        let own = listed.into_iter().chain(self.initial_advertise_peer_urls).find(|url| !url.is_wildcard());
        let advice = if others.is_empty() {
            "Next: start netbelt etcd on this directory"
        } else {
            "Next: restore the same file on the other members, and start netbelt etcd on all of them"
        };
        // Scripts wait for etcd's words.
        let added: Vec<_> = [&id].into_iter().chain(others.keys()).map(|name| format!("added member {name}")).collect();
        Ok(Plan {
            file: self.file,
            id,
            dir: self.data_dir.unwrap_or_else(|| server_directory(self.name).into()),
            addr: own.map_or_default(|url| url.addr),
            others: others.into_iter().map(|(name, url)| (name, url.addr)).collect(),
            named,
            is_etcd: true,
            choices: self.choices,
            renumber: false,
            ignore_memory: self.ignore_memory,
            advice: format!("{}\n{advice}", added.join("\n")),
        })
    }
}

/// Returns the directory that `netbelt etcd` uses in this environment.
fn server_directory(name: Option<NodeId>) -> String {
    let name = name.map(|name| name.to_string()).or_else(|| variable("ETCD_NAME"));
    let set = variable("ETCD_DATA_DIR").or_else(|| is_bitnami().then(|| BITNAMI_DATA.to_owned()));
    set.unwrap_or_else(|| format!("{}.etcd", name.as_deref().unwrap_or("default")))
}

async fn status(file: &Path, hash: HashCheck, format: Format, output: &Output) -> Result<(), Failure> {
    let source = Source::open(file).await?;
    let bar = Bar::new(output);
    let mut progress = bar.reporter();
    let read = move || Ok(source.status(hash, &mut progress));
    let [hash, revision, keys, size] = threads::blocking("status", read).await.or_fail(Kind::Local)??;
    drop(bar);
    let json = json!({ "hash": hash, "revision": revision, "totalKey": keys, "totalSize": size });
    let cells = [format!("{hash:x}"), revision.to_string(), keys.to_string(), format!("{size} B")];
    output.result(&json, || match format {
        Format::Simple => cells.join(", "),
        Format::Json => json.to_string(),
        Format::Table => table(&cells),
        Format::Fields => format!("\"Hash\" : {hash}\n\"Revision\" : {revision}\n\"Keys\" : {keys}\n\"Size\" : {size}"),
    })
}

fn table(cells: &[String; 4]) -> String {
    let [mut rule, mut head, mut row] = ["+", "|", "|"].map(str::to_owned);
    for (title, cell) in ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE"].into_iter().zip(cells) {
        let width = title.len().max(cell.len());
        rule += &format!("-{}-+", "-".repeat(width));
        head += &format!(" {title:^width$} |");
        row += &format!(" {cell:>width$} |");
    }
    format!("{rule}\n{head}\n{rule}\n{row}\n{rule}")
}
