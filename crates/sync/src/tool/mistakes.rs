//! Answers the command lines of cp and rsync, and options in the wrong direction, with the right command.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::CommandFactory;
use netbelt_base::quote::quote;
use netbelt_cli::Failure;

use super::args::{Args, Command, Pair, Prefer, Run};
use crate::peer::compare::Direction;
use crate::peer::home::Home;
use crate::peer::with::Target;

/// Makes `sync-peer DIR` parse, so that [`check`] can answer it.
pub(super) fn add_subcommand(mut given: Vec<OsString>) -> Vec<OsString> {
    let command = Args::command();
    let is_subcommand = |word: &OsString| word == "help" || command.find_subcommand(word).is_some();
    let first = given.iter().skip(1).find(|word| *word != "-q" && *word != "-v" && *word != "--json").map(Path::new);
    let is_path = |word: &Path| word.is_dir() || word.to_string_lossy().contains([':', '/']);
    if first.is_some_and(|word| is_path(word) && !word.to_string_lossy().starts_with('-'))
        && !given.iter().skip(1).any(is_subcommand)
    {
        given.splice(1..1, ["once".into(), "--bare".into()]);
    }
    given
}

pub(super) fn check(command: &Command) -> Result<(), Failure> {
    let mistake = match command {
        Command::Once { run, bare: true, .. } => Some(format!("the subcommand is missing{}", advice("once", run))),
        Command::Once { run, .. } => mistake("once", run),
        Command::Run(run) => mistake("run", run),
        _ if is_remote(command.dir()) => {
            let dir = quoted(command.dir());
            let remedy = match command {
                Command::Init { .. } => format!("sync-peer once DIR --with {dir}, or write ./{dir} for a local name"),
                Command::Restore { paths, .. } => {
                    format!("sync-peer restore DIR {} --with {dir}", Vec::from_iter(paths.iter().map(quoted)).join(" "))
                }
                Command::Runs { .. } => format!("sync-peer runs --with {dir}"),
                Command::Ls { .. } => format!("sync-peer ls --with {dir}"),
                Command::Verify { .. } => format!("sync-peer verify --with {dir}"),
                Command::Checkout { out, .. } => format!("sync-peer restore {} . --with {dir}", quoted(out)),
                _ => "this command on that host, through ssh".to_owned(),
            };
            Some(format!("{dir} is not a directory on this machine: run {remedy}"))
        }
        Command::Trust { dir, .. } | Command::Pair(Pair { dir, .. }) if is_backup(dir) => {
            Some(format!("{} is a backup, which has no peers: to copy it, use rsync -aH between runs", quoted(dir)))
        }
        _ => None,
    };
    mistake.map(Failure::usage).map_or(Ok(()), Err)
}

fn mistake(verb: &str, run: &Run) -> Option<String> {
    let dirs = || std::iter::once(&run.dir).chain(&run.more);
    if let Some(remote) = dirs().find(|dir| is_remote(dir)) {
        return Some(format!("{} is not a directory on this machine{}", quoted(remote), advice(verb, run)));
    }
    if run.with.is_none() && (run.send_only || run.prefer.is_some()) {
        let option = if run.send_only { "--send-only" } else { "--prefer" };
        return Some(format!("{option} needs --with{}", advice(verb, run)));
    }
    // An empty first directory is rather an unmounted disk than a source.
    if let [second] = &run.more[..]
        && run.dir.read_dir().is_ok_and(|mut names| names.next().is_some())
    {
        let peers =
            [&run.dir, second].map(|dir| Home::open(dir).and_then(|home| home.peers()).ok().map(|all| all.len()));
        let why = format!("several directories are each synchronised with their own peers{}", advice(verb, run));
        match peers {
            [Some(0), Some(0)] if verb == "run" => {} // they can be paired while it runs
            [None | Some(0), None | Some(0)] => return Some(why),
            [Some(_), None] if uses_with(&run.dir) => return Some(why),
            [Some(_), None] => tracing::warn!("{why}"),
            _ => {}
        }
    }
    if let Some(dir) = dirs().find(|dir| is_backup(dir)).map(quoted) {
        return Some(format!(
            "{dir} is a backup, which only receives: run sync-peer {verb} SOURCE --with {dir} --send-only. To copy it, use \
             rsync -aH between runs"
        ));
    }
    let is_mirror = |dir: &&PathBuf| Home::open(dir).and_then(|home| home.is_mirror()).unwrap_or(false);
    if run.direction() == Direction::Both
        && !run.end_mirror
        && let Some(dir) = dirs().find(is_mirror)
    {
        return Some(format!("{} is a mirror: add --receive-only, or --end-mirror to send its changes", quoted(dir)));
    }
    match (run.send_only, run.receive_only, run.prefer) {
        (true, _, Some(Prefer::There | Prefer::Newer)) => {
            Some("with --send-only, DIR always wins: use --prefer here".to_owned())
        }
        (_, true, Some(Prefer::Here | Prefer::Newer)) => {
            Some("with --receive-only, DIR never wins: use --prefer there".to_owned())
        }
        _ => None,
    }
}

fn advice(verb: &str, run: &Run) -> String {
    let other = run.more.first().map(quoted).or_else(|| run.with.as_ref().map(|with| quoted(with.to_string())));
    let dir = quoted(&run.dir);
    let (dir, other, one_way) = match other {
        None if !run.send_only && run.prefer.is_none() && !is_remote(&run.dir) => {
            let without_ssh = if Home::open(&run.dir).is_ok() { "run" } else { "pair" };
            return format!(": run sync-peer {verb} {dir} --with [HOST:]PATH, or sync-peer {without_ssh} {dir}");
        }
        other if is_remote(&run.dir) => (other.unwrap_or_else(|| "DIR".to_owned()), dir, "--receive-only"),
        other => (dir, other.unwrap_or_else(|| "[HOST:]PATH".to_owned()), "--send-only"),
    };
    let command = format!(": run sync-peer {verb} {dir} --with {other}");
    if run.send_only {
        format!("{command} {one_way}")
    } else {
        format!("{command}, and add {one_way} to overwrite the destination")
    }
}

/// Returns true if `dir` has met all its peers through `--with`.
fn uses_with(dir: &Path) -> bool {
    Home::open(dir).and_then(|home| home.peers()).is_ok_and(|peers| peers.values().all(|peer| !peer.places.is_empty()))
}

fn is_backup(dir: &Path) -> bool {
    Home::open(dir).and_then(|home| home.source()).is_ok_and(|source| source.is_some())
}

fn is_remote(dir: &Path) -> bool {
    !dir.exists() && Target::parse(dir.into()).is_ok_and(|target| target.machine().is_some())
}

fn quoted(word: impl AsRef<OsStr>) -> String {
    quote(word.as_ref().as_encoded_bytes()).into_owned()
}
