//! `raft-node restore`: creates the data directory of a new cluster from a backup, or from a snapshot of etcd.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use netbelt_base::threads;
use netbelt_cli::helpers::entropy;
use netbelt_cli::{Code, Failure, Kind, OrFail, Output, args, signals};
use netbelt_node::disk;
use netbelt_node::identity::data_dir::{Fresh, Named, Origin};
use netbelt_node::identity::random_id::{MemberAddr, RandomId};
use netbelt_node::raft::start;
use netbelt_node::raft::start::restored;
use netbelt_node::runtime::Error;
use netbelt_protocols::raft::{Configuration, Member, Record};
use netbelt_protocols::replicated::PROTOCOL;
use netbelt_wire::node_id::NodeId;
use serde_json::json;

use super::progress::Bar;
use super::seeding::{Choices, Seeded, Seeding, Source};
use crate::tools::node::{data_dir_failure, node_failure};

/// How far the reading can go on while the disk flushes.
const CHUNKS_AHEAD: usize = 16;

/// Create a member of a new cluster from a backup, or from a snapshot of etcd
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Restore the same backup on each member, and start them with --peer.\n\n\
    If clients have seen versions of 16 digits and the backup has shorter ones, fencing tokens go back.\n\
    See docs/operation.md, 'Backups', before clients connect.\n\n\
    Examples:\n  \
    raft-node restore today.backup --id n1\n  \
    zstd -dc today.backup.zst |\n    \
    raft-node restore - --id n1 --data-dir /var/lib/netbelt\n\n\
    Exit codes: 0 done, 1 the backup is damaged or the directory has data, 2 wrong command line,\n\
    6 trouble on this machine")]
pub(crate) struct Options {
    /// Backup file, or - for stdin, which is first copied to $TMPDIR
    file: PathBuf,
    /// Name of the node
    #[arg(long, env = "NODE_ID")]
    id: NodeId,
    /// New or empty directory [default: ID.raft]
    #[arg(long, env = "DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Address of this node for the other nodes [default: its advertised address when they join]
    #[arg(long, env = "ADVERTISE", value_name = "HOST:PORT", value_parser = args::node_address)]
    advertise: Option<String>,
    /// Shorten versions of 16 digits, which Lua clients round. Clients must then forget all versions and fencing tokens
    #[arg(long, conflicts_with = "keep_revisions")]
    renumber: bool,
    /// Accept a backup that exceeds the memory of this command, because the node will have more
    #[arg(long)]
    ignore_memory: bool,
    #[command(flatten)]
    choices: Choices,
}

/// A restore, as `raft-node` or `etcdutl` describes it.
pub(super) struct Plan {
    pub(super) file: PathBuf,
    pub(super) id: NodeId,
    pub(super) dir: PathBuf,
    /// Empty if unknown.
    pub(super) addr: String,
    pub(super) others: BTreeMap<NodeId, String>,
    pub(super) named: Named,
    pub(super) is_etcd: bool,
    pub(super) choices: Choices,
    pub(super) renumber: bool,
    pub(super) ignore_memory: bool,
    /// The text that follows the result.
    pub(super) advice: String,
}

pub(super) async fn run(options: Options, output: &Output) -> Result<(), Failure> {
    let Options { file, id, data_dir, advertise, renumber, ignore_memory, choices } = options;
    let dir = data_dir.unwrap_or_else(|| format!("{id}.raft").into());
    let advice = format!(
        "Next: start {id} with --peer. It forms a new cluster with peers that have the same backup, or are empty and have --join\n\
         A member of a working cluster needs no backup: see docs/operation.md, 'Replace a member of raft-node'"
    );
    let plan = Plan {
        file,
        id,
        dir,
        addr: advertise.unwrap_or_default(),
        others: BTreeMap::new(),
        named: Named::Node,
        is_etcd: false,
        choices,
        renumber,
        ignore_memory,
        advice,
    };
    signals::interruptible(restore(plan, output)).await
}

/// Warns if `netbelt etcd` would start in another directory than `dir`, which exists.
fn warn_of_other_directory(dir: &Path) {
    let of_server = PathBuf::from(std::env::var_os("ETCD_DATA_DIR").unwrap_or_default());
    if !of_server.as_os_str().is_empty() && of_server.canonicalize().ok() != dir.canonicalize().ok() {
        let dir = dir.display();
        let of_server = of_server.display();
        tracing::warn!(
            "restoring into {dir}, but ETCD_DATA_DIR is {of_server}. Move the data there before you start etcd"
        );
    }
}

pub(super) async fn restore(plan: Plan, output: &Output) -> Result<(), Failure> {
    let Plan { file, id, dir, addr, others, named, is_etcd, choices, renumber, ignore_memory, advice } = plan;
    let source = Source::open(&file).await?;
    if renumber && source.is_from_etcd() {
        return Err(Failure::usage("a snapshot of etcd keeps its revisions. Leave out --renumber"));
    }
    let fresh = Fresh::take(&dir, is_etcd).map_err(data_dir_failure)?.ok_or_else(|| {
        let why = format!(
            "{} is not empty, so nothing was restored. Move it away, or choose another --data-dir",
            dir.display()
        );
        Failure::new(Kind::No, why).code(Code::NotEmpty)
    })?;
    warn_of_other_directory(&dir);
    let founders = others.into_iter().chain([(id, addr.clone())]).map(|(id, addr)| (id.to_string(), addr)).collect();
    let cluster = RandomId(entropy()?);
    let incarnation = RandomId(entropy()?);
    let own = MemberAddr { addr, incarnation: Some(incarnation) };
    let members: Configuration = [(id, Member { voter: true, addr: own.to_string() })].into_iter().collect();
    let bar = Bar::new(output);
    let mut on_verified = bar.reporter();
    let mut on_written = bar.reporter();
    // Work on other threads, so that the runtime's thread can still handle signals.
    let verify = move || Ok(source.verify(choices, renumber, &mut on_verified));
    let seeding = threads::blocking("restore", verify).await.or_fail(Kind::Local)??;
    let Seeding { keys, leases, memory, .. } = seeding;
    if !ignore_memory {
        check_memory(&file, memory)?;
    }
    restored::check_volume(&dir, keys, memory).map_err(node_failure)?;
    let (sender, records) = mpsc::sync_channel(CHUNKS_AHEAD);
    let first = restored::first_record(members.clone());
    let read = move || {
        let take = |chunk| sender.send(Record::SnapshotChunk(chunk)).is_ok();
        let Seeded { entries, fingerprint, version } = seeding.run(cluster.0, take, &mut on_written)?;
        for record in restored::last_records(id, members, entries) {
            drop(sender.send(record)); // the writer reports its own failure
        }
        Ok::<_, Failure>((fingerprint, version))
    };
    let write = move || {
        let reader = thread::Builder::new().spawn(read).or_fail(Kind::Local)?;
        fresh.mark_log(incarnation);
        start::write_log(&fresh.log(), [first].into_iter().chain(records))
            .map_err(|error| abandon(&fresh.log(), error))?;
        let (fingerprint, version) = reader.join().expect("the reader does not panic")?;
        let origin = Origin { fingerprint: RandomId(fingerprint), memory, named };
        fresh.finish(id.as_str(), founders, incarnation, PROTOCOL, origin).map_err(data_dir_failure)?;
        Ok::<_, Failure>(version)
    };
    let version = threads::blocking("restore", move || Ok(write())).await.or_fail(Kind::Local)??;
    drop(bar);
    let dir = dir.display().to_string();
    let summary = json!({
        "event": "summary", "id": id.as_str(), "dataDir": dir, "cluster": cluster, "keys": keys, "leases": leases, "version": version,
        "dataBytes": memory,
    });
    let option = if is_etcd { "--quota-backend-bytes" } else { "--max-data" };
    let size = format!("The data counts as {memory} bytes. If you set {option}, choose more than that");
    output.result(&summary, || format!("{dir}: {keys} keys and {leases} leases restored\n{size}\n{advice}"))
}

fn check_memory(file: &Path, memory: u64) -> Result<(), Failure> {
    restored::check_memory(file, memory)
        .map_err(|error| node_failure(error).remedy(", or pass --ignore-memory if the node will have that much"))?;
    if restored::exceeds_default_limit(memory) {
        tracing::warn!(
            "the backup exceeds the default --max-data of this machine, so the node would reject new keys. Give it more than {} MiB",
            restored::needed_mebibytes(memory)
        );
    }
    Ok(())
}

/// Frees the space of a log that could not be written.
fn abandon(log: &Path, error: Error) -> Failure {
    let _ = std::fs::remove_dir_all(log); // otherwise the next attempt removes it
    let Error::Disk(disk::Error::NoSpace { source, .. }) = error else { return node_failure(error) };
    Failure::new(Kind::Local, format!("cannot write {}: {source}. Free some space, and restore again", log.display()))
}
