//! Turns a backup or a snapshot of etcd into the start of a new cluster's log, with new revisions or with those of the file.

use std::fs::File;
use std::path::Path;

use bytes::Bytes;
use netbelt_base::helpers::unix_time;
use netbelt_cli::{Failure, Kind};
use netbelt_node::raft::admin::backup::{Backup, Contents, warn_if_stale};
use netbelt_node::raft::admin::etcd_file::{Keys, Snapshot, SnapshotError, is_database, is_from_netbelt};
use netbelt_node::raft::admin::progress::Progress;
use netbelt_node::raft::start::restored;
use netbelt_protocols::kv::EncodedRequest;
use netbelt_protocols::kv::exact_seed::ExactSeed;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::request::MAX_USERS_BYTES;
use netbelt_protocols::kv::users::Users;
use netbelt_wire::versions::{LONG, skip_target};

use crate::tools::backup_source;
use crate::tools::remedies::of_restore;

/// Keeps the revisions short enough for Lua.
const MAX_BUMP: u64 = 10_000_000_000_000;

/// The options that `raft-node restore` and `etcdutl snapshot restore` share.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Choices {
    /// Keep the revisions of a netbelt backup, as those of etcd's snapshots always are. Fencing tokens can repeat
    #[arg(long)]
    pub(super) keep_revisions: bool,
    /// Raise kept revisions by exactly this many, and others by at least this many
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=MAX_BUMP))]
    bump_revision: u64,
    /// Leave out the users and roles of the file, such as after the password of root is lost
    #[arg(long)]
    drop_users: bool,
    #[command(flatten)]
    hash: HashCheck,
}

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct HashCheck {
    /// Accept a file of etcd without a hash, such as a copy of member/snap/db
    #[arg(
        long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "false", hide_default_value = true,
        default_missing_value = "true", action = clap::ArgAction::Set, value_parser = clap::builder::FalseyValueParser::new(),
        hide_possible_values = true
    )]
    skip_hash_check: bool,
}

/// A file in either format.
pub(super) struct Source {
    name: String,
    file: File,
}

/// A verified file.
pub(super) struct Seeding {
    pub(super) keys: u64,
    pub(super) leases: usize,
    pub(super) memory: u64,
    name: String,
    content: Content,
}

enum Content {
    Skipping { backup: Box<Backup>, contents: Contents, skip_to: u64 },
    Backup { backup: Box<Backup>, contents: Contents, seed: ExactSeed },
    Etcd { keys: Keys, seed: ExactSeed },
}

pub(super) struct Seeded {
    /// The commands that follow the snapshot in the log.
    pub(super) entries: [EncodedRequest; 3],
    /// Equal on two members only if their snapshots are.
    pub(super) fingerprint: u64,
    pub(super) version: u64,
}

impl Source {
    pub(super) async fn open(path: &Path) -> Result<Self, Failure> {
        backup_source::open_file(path).await.map(|(name, file)| Self { name, file })
    }

    pub(super) fn is_from_etcd(&self) -> bool {
        is_database(&self.file) && is_from_netbelt(&self.file) != Some(true)
    }

    /// Returns the hash, the revision, the number of keys and the size.
    pub(super) fn status(self, hash: HashCheck, progress: Progress<'_>) -> Result<[u64; 4], Failure> {
        let size = self.file.metadata().map_err(|error| refusal(&self.name, error.into()))?.len();
        if is_database(&self.file) {
            let snapshot = Snapshot::read(&self.name, self.file, hash.skip_hash_check, progress);
            let Snapshot { seed, hash, own, .. } = snapshot.map_err(|error| refusal(&self.name, error))?;
            warn_if_stale(&self.name, own.is_some_and(|own| own.may_be_stale));
            return Ok([hash.into(), seed.version + 1, seed.keys, size]);
        }
        let mut backup = Backup::new(self.name, self.file);
        let contents = backup.verify_with(progress).map_err(of_restore)?;
        let revision = contents.header.version.saturating_add(1);
        let keys = contents.keys();
        let (_, fingerprint) = backup.seed(contents, |_| true).map_err(of_restore)?.expect("each chunk is taken");
        Ok([fingerprint >> 32, revision, keys, size])
    }

    /// With `renumber`, long versions become short again.
    pub(super) fn verify(self, choices: Choices, renumber: bool, progress: Progress<'_>) -> Result<Seeding, Failure> {
        if self.is_from_etcd() {
            return self.verify_snapshot(choices, progress);
        }
        let mut backup =
            Box::new(Backup::new(self.name.clone(), self.file).skip_hash_check(choices.hash.skip_hash_check));
        let mut contents = backup.verify_with(progress).map_err(of_restore)?;
        choose_users(&self.name, &mut contents.users, choices)?;
        let keys = contents.keys();
        let leases = contents.leases();
        let memory = contents.memory();
        let content = if choices.keep_revisions {
            Content::Backup { seed: bumped(contents.exact_seed(), choices.bump_revision), backup, contents }
        } else {
            let known = Some(contents.header.version).filter(|version| !renumber || *version < LONG).unwrap_or(0);
            let skip_to = skip_target(known, unix_time()).max(known.saturating_add(choices.bump_revision));
            Content::Skipping { backup, contents, skip_to }
        };
        Ok(Seeding { keys, leases, memory, name: self.name, content })
    }

    fn verify_snapshot(self, choices: Choices, progress: Progress<'_>) -> Result<Seeding, Failure> {
        let Self { name, file } = self;
        let snapshot = Snapshot::read(&name, file, choices.hash.skip_hash_check, progress);
        let Snapshot { mut seed, keys, memory, .. } = snapshot.map_err(|error| refusal(&name, error))?;
        choose_users(&name, &mut seed.users, choices)?;
        let seed = bumped(seed, choices.bump_revision);
        Ok(Seeding { keys: seed.keys, leases: seed.leases.len(), memory, name, content: Content::Etcd { keys, seed } })
    }
}

/// Keeps the `users` of the file `name`, unless the operator drops them.
fn choose_users(name: &str, users: &mut Users, choices: Choices) -> Result<(), Failure> {
    if users.is_empty() {
        return Ok(());
    } else if choices.drop_users {
        tracing::warn!("the users and roles in {name} are not restored, so every client can read and write all keys");
        *users = Users::default();
    } else if users.bytes() > MAX_USERS_BYTES {
        let why = format!(
            "the users and roles in {name} exceed {MAX_USERS_BYTES} bytes. Delete some of them, or pass --drop-users"
        );
        return Err(Failure::new(Kind::No, why));
    } else {
        let state = if users.is_enabled { "enabled" } else { "disabled" };
        tracing::info!("restoring {} users and {} roles, which are {state}", users.users.len(), users.roles.len());
    }
    Ok(())
}

fn bumped(mut seed: ExactSeed, count: u64) -> ExactSeed {
    seed.bump(count);
    tracing::warn!(
        "revisions continue after {}, so revisions and fencing tokens repeat if the old cluster has issued higher ones. Choose a \
         --bump-revision that exceeds its later writes, or restart the clients and discard their tokens",
        seed.version + 1
    );
    seed
}

impl Seeding {
    /// Passes the chunks of the first snapshot to `take`, and fails once that returns false.
    pub(super) fn run(
        self,
        cluster: u64,
        mut take: impl FnMut(Bytes) -> bool,
        progress: Progress<'_>,
    ) -> Result<Seeded, Failure> {
        match self.content {
            Content::Skipping { mut backup, contents, skip_to } => {
                let mut done = 0;
                let total = backup.file_bytes().map_err(of_restore)?;
                let seeded = backup.seed(contents, |chunk| {
                    done += chunk.len() as u64;
                    progress("writing", done, total);
                    take(chunk)
                });
                let (seed, fingerprint) = seeded.map_err(of_restore)?.ok_or_else(stopped)?;
                Ok(Seeded { entries: seed.entries(skip_to, cluster), fingerprint, version: seed.version(skip_to) })
            }
            Content::Backup { mut backup, contents, seed } => {
                let items = backup.items(&contents).map_err(of_restore)?;
                run_exact(seed, items.map(|item| item.map_err(of_restore)), cluster, take, progress)
            }
            Content::Etcd { keys, seed } => {
                let items = keys.items().map(|item| item.map_err(|error| refusal(&self.name, error)));
                run_exact(seed, items, cluster, take, progress)
            }
        }
    }
}

fn run_exact(
    seed: ExactSeed,
    items: impl Iterator<Item = Result<Item, Failure>>,
    cluster: u64,
    mut take: impl FnMut(Bytes) -> bool,
    progress: Progress<'_>,
) -> Result<Seeded, Failure> {
    let version = seed.version;
    let keys = seed.keys;
    let items = items.zip(0..).map(|(item, done)| {
        progress("writing", done, keys);
        item
    });
    let fingerprint = restored::write_exact(seed, items, |chunk| take(chunk).ok_or_else(stopped))?;
    Ok(Seeded { entries: ExactSeed::entries(cluster), fingerprint, version })
}

fn stopped() -> Failure {
    Failure::local("the log takes no more data")
}

fn refusal(name: &str, error: SnapshotError) -> Failure {
    let remedy = match error {
        SnapshotError::Read(error) => return Failure::of(Kind::Local, error).context(format!("cannot read {name}")),
        SnapshotError::NoHash => "For such a copy, pass --skip-hash-check",
        SnapshotError::Changed => "Stop etcd, or use a file from etcdctl snapshot save",
        SnapshotError::TooLarge { .. } => "Delete or shorten these keys in etcd, and save another snapshot",
        SnapshotError::Revision(_) => "Copy the keys with etcdctl make-mirror",
        SnapshotError::Cut { .. } | SnapshotError::WrongHash | SnapshotError::Damaged(_) | SnapshotError::Foreign => {
            "Use another file from etcdctl snapshot save"
        }
    };
    Failure::new(Kind::No, format!("cannot use etcd's snapshot {name}: {error}. {remedy}"))
}
