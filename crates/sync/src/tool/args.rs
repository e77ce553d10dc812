//! The arguments of `sync-peer`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{ArgPredicate, OsStringValueParser, TypedValueParser};
use clap::{ArgGroup, Args as Arguments, Parser, Subcommand, ValueEnum};
use netbelt_base::ssh::Program;
use netbelt_cli::{Common, Failure, args};

use super::ignore_options::{IgnoreOptions, Scope};
use crate::engine::{Copies, Keep};
use crate::peer::backup::limits;
use crate::peer::backup::limits::{Limits, Months};
use crate::peer::compare::{Direction, Where};
use crate::peer::with::{Owners, Preference, Target};

/// Keep directories on several machines the same, without a server
///
/// Each directory has its own key. Peers that trust each other's keys find each other on the local network, and exchange changes over
/// encrypted connections. If two peers change a file at the same time, both versions stay: the older one becomes a conflict copy.
#[derive(Debug, Parser)]
#[command(
    name = "sync-peer",
    version,
    propagate_version = true,
    after_help = "Examples:\n  \
        # Through ssh: synchronise code, make a backup, and restore a file\n  \
        sync-peer run app --with server:app --gitignore --ignore .git\n  \
        sync-peer once docs --with nas:docs --send-only\n  \
        sync-peer restore docs thesis.tex --with nas:docs\n  \
        # Without ssh, on both machines: compare a code, and synchronise\n  \
        sync-peer pair notes\n  \
        sync-peer run notes\n  \
        # List the versions of a file, and restore the one of two hours ago\n  \
        sync-peer log notes todo.txt\n  \
        sync-peer restore notes todo.txt --at 2h\n\n\
        Exit codes: 0 success, 1 the answer is no or a file cannot be synchronised,\n\
        2 wrong command line, 3 no peer or no running sync-peer found, 5 rejected by\n\
        a peer, 6 a problem on this machine, 124 time limit expired, 130 interrupted"
)]
pub struct Args {
    #[command(subcommand)]
    pub(super) what: Command,
    /// Path of the working directory below DIR. sync-peer sets this option itself if the user omits DIR
    #[arg(long, global = true, hide = true, value_name = "PATH")]
    pub(super) below: Option<OsString>,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Prepare a directory for synchronisation, and print its id
    Init {
        /// Directory to prepare; created if it does not exist
        dir: PathBuf,
        /// Folder name, which must be the same on all peers [default: name of the directory]
        #[arg(long, value_name = "NAME")]
        folder: Option<String>,
        /// Give a prepared directory a new key and id, for example because it is a copy of another one
        #[arg(long)]
        new_id: bool,
    },
    /// Print the id of a directory
    Id {
        /// Synchronised directory
        dir: PathBuf,
    },
    /// Trust a peer by its id
    Trust {
        /// Synchronised directory
        dir: PathBuf,
        /// Id of the peer, as sync-peer id prints it there, or the name of a trusted peer
        id: String,
        /// Send everything to this peer, but ignore the changes that it makes
        #[arg(long)]
        read_only: bool,
        /// Name for this peer in the output of log, blame and other commands
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
    },
    /// Trust a peer after you compare a short code on both sides
    ///
    /// Run the command on both sides. On the same local network, they find each other. On different networks, pass the address of the
    /// side that waits.
    Pair(Pair),
    /// Stop trusting a peer, and disconnect it. On a source, end the link to a backup
    Untrust {
        /// Synchronised directory
        dir: PathBuf,
        /// Name or id of the peer
        id: String,
    },
    /// Keep a directory synchronised until a signal stops the process
    Run(Run),
    /// Synchronise once, with a running peer or --with a directory, then exit
    #[command(after_help = "Examples:\n  \
        # Synchronise in both directions, through ssh\n  \
        sync-peer once notes --with server:notes\n  \
        # Make a backup that keeps old versions for 90 days\n  \
        sync-peer once docs --with nas:docs --send-only --keep 90d")]
    Once {
        #[command(flatten)]
        run: Run,
        /// List what would change, but change nothing. Without --with, the changes of peers are unknown
        #[arg(long, short = 'n')]
        dry_run: bool,
        /// sync-peer sets this option itself if the user omits the subcommand
        #[arg(long, hide = true)]
        bare: bool,
        /// Time limit; with --with, there is none by default
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = args::duration)]
        #[arg(default_value_if("with", ArgPredicate::IsPresent, None))]
        timeout: Option<Duration>,
    },
    /// Wait until all trusted peers have the current files on their disks
    Wait {
        /// Synchronised directory, for which sync-peer run must be running
        dir: PathBuf,
        /// Wait for the peer with this name or id only; repeatable. Beside a two-way link, a running backup needs this option
        #[arg(long, value_name = "ID")]
        peer: Vec<String>,
        /// Wait only for peers that are connected
        #[arg(long, conflicts_with = "peer")]
        reachable: bool,
        /// Confirm the mass deletion that sync-peer run holds back; with N, only if it has at most N files
        #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = ALL)]
        yes_delete: Option<usize>,
        /// Time limit
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = args::duration)]
        timeout: Duration,
    },
    /// Show peers, transfers, conflicts and events while sync-peer run is running
    ///
    /// Without a terminal, or with --json, it prints one line for each event.
    Top {
        /// Synchronised directory
        dir: PathBuf,
    },
    /// Show the number of files, the state of each peer, and files that cannot be synchronised
    Status {
        /// Synchronised directory
        dir: PathBuf,
    },
    /// List the runs of a backup, with their times for restore --at
    Runs {
        /// Backup, or its source
        #[arg(required_unless_present = "with", default_value = ".", hide_default_value = true)]
        dir: PathBuf,
        #[command(flatten)]
        other: Other,
    },
    /// List all conflict copies, each with its original file
    Conflicts {
        /// Synchronised directory
        dir: PathBuf,
    },
    /// List all changes, each with its time and the peer that made it. A backup lists those between its runs
    Log {
        /// Synchronised directory
        dir: PathBuf,
        /// List only changes of this file, or below this directory
        path: Option<String>,
        /// Print the changes of the file as a trace, from which netsim draw makes a picture
        #[arg(long, requires = "path")]
        trace: bool,
    },
    /// Show when each line of a file was written, and by which peer
    Blame {
        /// Synchronised directory
        dir: PathBuf,
        /// File in the directory
        path: OsString,
    },
    /// Explain which rule selected the current version of a file
    Why {
        /// Synchronised directory
        dir: PathBuf,
        /// File or directory in the synchronised directory
        path: OsString,
    },
    /// List files and directories, as they are or as they were
    Ls {
        /// Synchronised directory. With --with, omit it
        #[arg(required_unless_present = "with", default_value = ".", hide_default_value = true)]
        dir: PathBuf,
        /// List only this file, or the contents of this directory
        path: Option<OsString>,
        /// Time or event, as for restore [default: now]
        #[arg(long, value_name = "TIME|EVENT")]
        at: Option<String>,
        /// List the files of the peer with this name or id; its last known files if it is offline or not in sync
        #[arg(long, value_name = "ID", conflicts_with_all = ["at", "with"])]
        remote: Option<String>,
        #[command(flatten)]
        other: Other,
    },
    /// Show the differences between two points in time
    Diff {
        /// Synchronised directory
        dir: PathBuf,
        /// Earlier point: a time or event, as for restore --at
        #[arg(value_name = "TIME|EVENT")]
        from: String,
        /// Later point [default: now]
        #[arg(value_name = "TIME|EVENT")]
        to: Option<String>,
        /// Show the changed lines of text files, too
        #[arg(long, short)]
        patch: bool,
    },
    /// Write all files, as they are or as they were, to another directory
    ///
    /// Without --at, it writes the latest state in the log. If sync-peer run is running, it fetches missing contents from peers.
    Checkout {
        /// Synchronised directory
        dir: PathBuf,
        /// Directory to write to, which must be new or empty
        out: PathBuf,
        /// Time or event, as for restore [default: now]
        #[arg(long, value_name = "TIME|EVENT")]
        at: Option<String>,
    },
    /// Restore an earlier version of a file or directory, here and on all peers
    ///
    /// Files that were created later stay. If this directory does not have the old version, a peer sends it. A file with ignore rules
    /// is replaced only if you name it.
    ///
    /// With --with, DIR can be any directory. A replaced file that the backup lacks stays as NAME.orig. An existing DIR changes only
    /// if it is empty and PATH is '.': it gets the source's owner, and its mode is never widened.
    Restore {
        /// Synchronised directory
        dir: PathBuf,
        /// Files or directories to restore; . restores everything
        #[arg(value_name = "PATH", required = true)]
        paths: Vec<OsString>,
        /// List what would be restored, but restore nothing
        #[arg(long, short = 'n')]
        dry_run: bool,
        /// What identifies a user or group of the backup. Needed if a name other than your earlier login has another id here
        #[arg(long, value_name = "BY", value_enum)]
        owners: Option<OwnersBy>,
        /// Restore setuid, setgid and capabilities, although the backup is remote or not root's. Its owner can then gain these rights
        #[arg(long)]
        allow_setuid: bool,
        /// Time (2026-01-02T03:04:05Z), end of a day in UTC (2026-01-02), age (2h), or first digits of the id of an event in the log
        /// [default: before the last change; with --with, the last version there]
        #[arg(long, value_name = "TIME|EVENT")]
        at: Option<String>,
        /// Copy the files from this backup or peer, which does not change
        #[arg(long, value_name = "[HOST:]PATH", value_parser = OsStringValueParser::new().try_map(Target::parse))]
        with: Option<Target>,
        #[command(flatten)]
        remote: RemoteProgram,
        /// Copy the local changes that the mirror of --with has reverted
        #[arg(long, requires = "with")]
        reverted: bool,
        /// Receive contents from another host compressed; the size of the traffic then depends on their text
        #[arg(long, requires = "with")]
        compress: bool,
        /// Time limit; with --with, there is none by default
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = args::duration)]
        #[arg(default_value_if("with", ArgPredicate::IsPresent, None))]
        timeout: Option<Duration>,
    },
    /// Delete a file or directory with all its old versions, here and on all peers
    ///
    /// Nothing can restore it. A peer that is not connected deletes it after it connects again. The log keeps its name and size.
    Forget {
        /// Synchronised directory
        dir: PathBuf,
        /// File or directory to delete
        path: OsString,
        /// Time limit
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = args::duration)]
        timeout: Duration,
    },
    /// Compare every file with the log, and check its signatures. In a backup, read the files, the old versions and the listings
    Verify {
        /// Synchronised directory
        #[arg(required_unless_present = "with", default_value = ".", hide_default_value = true)]
        dir: PathBuf,
        #[command(flatten)]
        other: Other,
    },
    /// Remove old versions that are beyond the limits; sync-peer run does this once a day, and a backup after each run
    Gc {
        /// Synchronised directory
        dir: PathBuf,
        #[command(flatten)]
        keep: History,
        /// Show how much would be removed, but remove nothing
        #[arg(long, short = 'n')]
        dry_run: bool,
        /// Remove old versions even where open files cannot be listed, as without /proc. Later writes to a removed file are lost
        #[arg(long)]
        force: bool,
    },
    /// Serve the other directory of --with on stdin and stdout
    #[command(hide = true)]
    Agent {
        #[arg(skip)]
        dir: PathBuf,
    },
}

impl Command {
    pub(super) const fn dir(&self) -> &PathBuf {
        match self {
            Self::Run(run) | Self::Once { run, .. } => &run.dir,
            Self::Init { dir, .. }
            | Self::Id { dir }
            | Self::Trust { dir, .. }
            | Self::Pair(Pair { dir, .. })
            | Self::Untrust { dir, .. }
            | Self::Wait { dir, .. }
            | Self::Top { dir }
            | Self::Status { dir }
            | Self::Runs { dir, .. }
            | Self::Conflicts { dir }
            | Self::Log { dir, .. }
            | Self::Blame { dir, .. }
            | Self::Why { dir, .. }
            | Self::Ls { dir, .. }
            | Self::Diff { dir, .. }
            | Self::Checkout { dir, .. }
            | Self::Restore { dir, .. }
            | Self::Forget { dir, .. }
            | Self::Verify { dir, .. }
            | Self::Agent { dir }
            | Self::Gc { dir, .. } => dir,
        }
    }
}

#[derive(Debug, Arguments)]
pub(super) struct Pair {
    /// Directory to synchronise; created and prepared if necessary
    pub(super) dir: PathBuf,
    /// Address of the side that waits
    #[arg(value_name = "HOST:PORT", value_parser = args::address)]
    pub(super) addr: Option<String>,
    /// Address on which this side waits
    #[arg(long, value_name = "HOST:PORT", default_value = "[::]:0", value_parser = args::address, conflicts_with = "addr")]
    pub(super) listen: String,
    /// Name for this peer in the output of log, blame and other commands
    #[arg(long, value_name = "NAME")]
    pub(super) name: Option<String>,
    /// Do not search for the peer on the local network
    #[arg(long)]
    pub(super) no_discovery: bool,
    /// Time limit for finding the peer, and again for comparing the code
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = args::duration)]
    pub(super) timeout: Duration,
}

/// Limits for the old versions of replaced and deleted files.
#[derive(Clone, Copy, Debug, Arguments)]
pub(super) struct History {
    /// Keep old versions for this time after they were replaced or deleted [default: 30d; for a backup, its last value]
    #[arg(long, value_name = "DURATION", value_parser = age)]
    keep: Option<Age>,
    /// Keep at most this much of old versions; the oldest are removed first [default: 10GiB, only while the disk is short of space; for a backup, its last value]
    #[arg(long, value_name = "SIZE", value_parser = args::size)]
    max_size: Option<usize>,
    /// In a backup, also keep the last complete run of N weeks, in UTC [default: its last value, or 0]
    #[arg(long, value_name = "N")]
    keep_weekly: Option<u32>,
    /// In a backup, also keep the last complete run of N months, in UTC [default: its last value, or 0]
    #[arg(long, value_name = "N")]
    keep_monthly: Option<u32>,
    /// In a backup, also keep the last complete run of N years, in UTC [default: its last value, or 0]
    #[arg(long, value_name = "N")]
    keep_yearly: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Age {
    duration: Duration,
    months: Option<Months>,
}

fn age(text: &str) -> Result<Age, String> {
    args::duration_or_zero(text).map(|duration| Age { duration, months: Months::of(text, duration) })
}

impl History {
    pub(super) fn months(self) -> Option<Months> {
        self.keep?.months
    }
}

impl From<History> for Limits {
    fn from(History { keep, max_size, keep_weekly, keep_monthly, keep_yearly }: History) -> Self {
        Self {
            keep: keep.map(|age| age.duration),
            max_size: max_size.map(|bytes| bytes as u64),
            keep_weekly,
            keep_monthly,
            keep_yearly,
        }
    }
}

impl From<History> for Keep {
    fn from(history: History) -> Self {
        Limits::from(history).or(limits::DEFAULT)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum KeepCopies {
    /// On file systems where copies take no space, such as Btrfs and XFS
    Auto,
    /// On all file systems. The directory can then take twice the space
    Always,
    /// Never. Existing copies of current files are removed
    Never,
}

impl From<KeepCopies> for Copies {
    fn from(copies: KeepCopies) -> Self {
        match copies {
            KeepCopies::Auto => Self::Shared,
            KeepCopies::Always => Self::Always,
            KeepCopies::Never => Self::Never,
        }
    }
}

/// Value of `--yes-delete` without a number: larger than any real number of files.
const ALL: &str = "4294967295";

#[derive(Clone, Debug, Arguments)]
#[command(group = periods_of_backup())]
pub(super) struct Run {
    /// Synchronised directory
    pub(super) dir: PathBuf,
    /// More synchronised directories, for this process to synchronise, too
    #[arg(value_name = "DIR")]
    pub(super) more: Vec<PathBuf>,
    /// Synchronise with this directory, through ssh if it has a HOST. Prepares both sides, and opens no port
    #[arg(long, value_name = "[HOST:]PATH", conflicts_with_all = ["more", "listen", "peer", "interface"])]
    #[arg(value_parser = OsStringValueParser::new().try_map(Target::parse))]
    pub(super) with: Option<Target>,
    /// Make the directory of --with a backup, and only read DIR
    #[arg(long, conflicts_with = "receive_only")]
    pub(super) send_only: bool,
    /// Which version wins if DIR and the directory of --with differ at their first meeting. Two .git that differ are left out
    #[arg(long, value_name = "SIDE", value_enum)]
    pub(super) prefer: Option<Prefer>,
    #[command(flatten)]
    pub(super) remote: RemoteProgram,
    /// Address on which peers connect; port 0 selects a free port. Each further directory uses the next port
    #[arg(long, value_name = "HOST:PORT", default_value = "[::]:0", value_parser = args::address)]
    pub(super) listen: String,
    /// Connect to this peer, too; repeatable. Only peers on other networks need it. Not with several directories
    #[arg(long, value_name = "HOST:PORT", value_parser = args::address, conflicts_with = "more")]
    pub(super) peer: Vec<String>,
    /// Make the directory a mirror: its local changes go to the old versions, and are never sent
    #[arg(long)]
    pub(super) receive_only: bool,
    /// Make a mirror an ordinary peer, which sends its local changes
    #[arg(long, conflicts_with_all = ["receive_only", "send_only"], hide_short_help = true)]
    pub(super) end_mirror: bool,
    /// Find and accept peers only on this network interface
    #[arg(long, value_name = "NAME")]
    pub(super) interface: Option<String>,
    /// Maximum bytes per second in each direction, for all peers and directories together
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    pub(super) rate: Option<usize>,
    /// Send contents compressed, for a slow link. An eavesdropper who can write to a file can then test guesses at secrets
    #[arg(long, overrides_with = "no_compression")]
    pub(super) compress: bool,
    /// Cancel an earlier --compress
    #[arg(long, overrides_with = "compress", hide_short_help = true)]
    pub(super) no_compression: bool,
    #[command(flatten)]
    pub(super) rules: IgnoreOptions,
    #[command(flatten)]
    pub(super) history: History,
    /// Keep copies of the current files, so that this directory has old versions of files that only you have changed
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = KeepCopies::Auto)]
    pub(super) copies: KeepCopies,
    /// Do not search for peers on the local network, and do not announce this one
    #[arg(long)]
    pub(super) no_discovery: bool,
    /// Confirm mass deletions from before this start, up to N files in total in each directory
    #[arg(long, value_name = "N")]
    pub(super) yes_delete: Option<usize>,
    /// Never hold back a mass deletion. The files of an unmounted disk still do not count as deleted
    #[arg(long, conflicts_with = "yes_delete")]
    pub(super) no_delete_guard: bool,
    /// Also write the ready line to this file, as JSON
    #[arg(long, value_name = "FILE", conflicts_with = "more")]
    pub(super) ready_file: Option<PathBuf>,
}

/// clap does not insist on `--send-only` beside an option that conflicts with it.
fn periods_of_backup() -> ArgGroup {
    ArgGroup::new("periods")
        .args(["keep_weekly", "keep_monthly", "keep_yearly"])
        .multiple(true)
        .requires("send_only")
        .conflicts_with_all(["receive_only", "end_mirror"])
}

impl Run {
    /// Returns the lines to pin for `dir`.
    pub(super) fn lines(&self, dir: &Path) -> Result<Vec<String>, Failure> {
        let scope = if self.with.is_some() && !self.send_only { Scope::UnknownPartner } else { Scope::Directory };
        self.rules.lines(dir, scope, self.direction())
    }

    pub(super) const fn direction(&self) -> Direction {
        match (self.send_only, self.receive_only) {
            (true, _) => Direction::SendOnly,
            (_, true) => Direction::ReceiveOnly,
            _ => Direction::Both,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Prefer {
    /// The version in DIR
    Here,
    /// The version in --with
    There,
    /// The newer version. The older version becomes a conflict copy
    Newer,
}

impl From<Prefer> for Preference {
    fn from(prefer: Prefer) -> Self {
        match prefer {
            Prefer::Here => Self::Side(Where::Here),
            Prefer::There => Self::Side(Where::There),
            Prefer::Newer => Self::Newer,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum OwnersBy {
    Names,
    Ids,
}

impl From<OwnersBy> for Owners {
    fn from(by: OwnersBy) -> Self {
        match by {
            OwnersBy::Names => Self::Names,
            OwnersBy::Ids => Self::Ids,
        }
    }
}

/// The directory that a command reads in place of DIR.
#[derive(Clone, Debug, Arguments)]
pub(super) struct Other {
    /// Read this backup or peer instead, through ssh if it has a HOST
    #[arg(long, value_name = "[HOST:]PATH", value_parser = OsStringValueParser::new().try_map(Target::parse))]
    pub(super) with: Option<Target>,
    #[command(flatten)]
    pub(super) program: RemoteProgram,
}

#[derive(Clone, Debug, Arguments)]
pub(super) struct RemoteProgram {
    /// Copy this program to ~/.cache/netbelt on the HOST, and use it instead of an installed sync-peer
    #[arg(long, requires = "with")]
    pub(super) bring: bool,
    /// Path of sync-peer on the HOST [default: search PATH, ~/.local/bin, ~/.cargo/bin and /usr/local/bin]
    #[arg(long, value_name = "PROGRAM", value_parser = Program::parse_path, requires = "with", conflicts_with = "bring")]
    pub(super) remote_path: Option<String>,
}

/// Parses a rate such as `10MiB` or `10MiB/s`.
fn rate(text: &str) -> Result<usize, String> {
    let rate = args::size(text.trim_suffix("/s"))?;
    if rate < 1024 { Err("the rate must be at least 1KiB".to_owned()) } else { Ok(rate) }
}
