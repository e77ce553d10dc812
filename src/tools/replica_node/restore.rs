//! `replica-node restore`: reads a dump or a file of rolled-back writes, and sends its keys to the leader.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use netbelt_base::helpers::counted;
use netbelt_base::stdio;
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, OrFail, Output, args};
use netbelt_client::Error;
use netbelt_node::bulk::writers::OnDone;
use netbelt_node::replica::restore;
use serde_json::json;

use super::args::NAME;
use super::dump_lines::{Dump, End, unreadable};
use crate::tools::client;
use crate::tools::key_options::KeyFiles;

/// Write the keys of a dump, or writes that were rolled back, to the leader
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The command checks all files before it writes, and keeps a copy in TMPDIR. If a key\n\
    occurs more than once, its newest write counts.\n\n\
    Examples:\n  \
    replica-node restore 127.0.0.1:4001 backup.jsonl\n  \
    replica-node restore 127.0.0.1:4001 node-1.replica/rejected/*.jsonl\n  \
    jq -c 'select(.acknowledged)' node-1.replica/rejected/*.jsonl |\n    \
    replica-node restore 127.0.0.1:4001 --force\n\n\
    Exit codes: 0 done, 1 a file is invalid or incomplete, 2 wrong command line,\n\
    3 no node or no leader, 6 a file cannot be read")]
pub(super) struct Options {
    /// Address of any node; the writes go to its leader
    #[arg(value_name = "HOST:PORT", value_parser = args::node_address)]
    node: String,
    /// Files with JSON lines; - is stdin
    #[arg(value_name = "FILE", default_value = "-")]
    files: Vec<PathBuf>,
    /// Replace the values of keys that exist, and delete the keys that were deleted in the files. Without this option, the command
    /// writes only keys that do not exist
    #[arg(long)]
    force: bool,
    /// Accept an empty file, or a dump that does not end with its last line, as after a cut or a filter
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    keys: KeyFiles,
}

/// Checks all files first, and then writes their keys to the leader.
pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    let mut dump = Dump::new();
    for file in &options.files {
        let is_stdin = file.as_os_str() == "-";
        let name = if is_stdin { Path::new("stdin") } else { file };
        let end = if is_stdin {
            dump.read(stdio::stdin(), name)?
        } else {
            dump.read(File::open(file).or_local(|| unreadable(file))?, name)?
        };
        let fault = match end {
            End::Cut => Some("does not end with the last line of its dump"),
            // A filter in a pipe may select no line.
            End::Empty => (!is_stdin || stdin_is_file()).then_some("is empty: its dump has failed, or had no keys"),
            End::Whole => None,
        };
        if !options.partial
            && let Some(fault) = fault
        {
            let failure = Failure::new(Kind::No, format!("{} {fault}", name.display()));
            return Err(failure.remedy(". To restore it anyway, pass --partial"));
        }
    }
    let writes = dump.finish()?;
    let client = client::resolved(std::slice::from_ref(&options.node), NAME, &options.keys, None).await?;
    let total = writes.selection.keys;
    let is_dump = writes.selection.has_unnumbered_line;
    let mut unread = Ok(());
    let writes = writes.into_lines().map_while(|line| line.map_err(|failure| unread = Err(failure)).ok());
    let counts = Arc::new([0, 0, 0].map(AtomicU64::new));
    let counters = Arc::clone(&counts);
    let on_done: OnDone = Arc::new(move |done| _ = counters[done as usize].fetch_add(1, Ordering::Relaxed));
    let work = async { restore::write_lines(&client, writes, options.force, is_dump, &on_done).await.map_err(failure) };
    let result = interruptible(work).await.and(unread);
    let [written, deleted, kept] = counts.each_ref().map(|count| count.load(Ordering::Relaxed));
    let done = written + deleted + kept;
    let remedy = format!(". At least {done} of {total} keys are done; run the command again");
    let interrupted = matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. }));
    let summary =
        json!({ "event": "summary", "written": written, "deleted": deleted, "kept": kept, "interrupted": interrupted });
    if interrupted && output.is_json() {
        output.line(&summary.to_string())?;
    }
    result.map_err(|failure| if done == 0 && failure.kind != Kind::No { failure } else { failure.remedy(remedy) })?;
    output.result(&summary, || {
        let deleted = if deleted == 0 { String::new() } else { format!(", {deleted} deleted") };
        let kept = if kept == 0 { String::new() } else { format!(", {kept} kept (--force replaces existing keys)") };
        format!("{} written{deleted}{kept}", counted(written, "key"))
    })
}

fn stdin_is_file() -> bool {
    let stdin = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    stdin.and_then(|file| file.metadata()).is_ok_and(|metadata| metadata.is_file())
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Rejected(..) => Failure::from(error).with_kind(Kind::No),
        Error::Undecided(_) => error.into(),
        _ => client::status_failure(error),
    }
}
