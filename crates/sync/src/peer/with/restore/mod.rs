//! `restore --with`: copies versions out of the other directory. No engine runs, so that directory learns nothing of the damage here, and
//! this one need not be prepared.
//!
//! `listing` gets the versions, `owners` translates their ids, and `plan` compares them with the disk. `writer` gets the contents from the
//! `supply`, and `placing` and `workers` put them into their directories. `top` treats the target directory itself.

mod listing;
mod node;
mod owners;
mod placing;
mod plan;
mod supply;
mod terms;
mod top;
mod workers;
mod writer;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use listing::Listing;
use netbelt_base::ssh::Ssh;
pub use owners::Owners;
use plan::{Job, Plan, Version};
use supply::Supply;
pub use terms::{Outcome, RestoreOptions, Selection};
use tokio::io::BufReader;
use top::Top;

use super::compression::Decompressing;
use super::messages::{Form, QueryError, in_thread, receive_list, send_list};
use super::side;
use crate::backup::reader::Reader;
use crate::folder::attributes::Omitted;
use crate::folder::{Disk, IgnoreRules, is_absent};
use crate::merge::{RelPath, WallTime};
use crate::peer::add_rules::pinned;
use crate::peer::backup::link::Link;
use crate::peer::changes::Item;
use crate::peer::error::{Error, cannot};
use crate::peer::home::Home;
use crate::peer::request::OTHER_RULES;
use crate::peer::status::Progress;

const OUTDATED: &str = "its last version has never arrived in the other directory, so an earlier one was used";
const IN_BACKUP: &str = "the backup is at this place now: restore it into another directory";

pub(super) struct Restore<'a> {
    pub(super) root: &'a Path,
    /// The path of the backup, if `root` contains it.
    pub(super) backup_inside: Option<RelPath>,
    /// The other directory, if it is on this machine.
    pub(super) local: Option<&'a Path>,
    /// The permissions for `root` if the selected run has none.
    pub(super) mode: Option<u32>,
    pub(super) is_backup: bool,
    pub(super) form: Form,
    pub(super) options: RestoreOptions,
    pub(super) progress: Option<Progress>,
}

/// Returns the entries that a restore of `selection` would use, without the directories above them.
pub(super) async fn list(ssh: &mut Ssh, selection: &Selection) -> Result<Vec<(RelPath, Item)>, QueryError> {
    // The special files come with the attributes.
    let listing = Listing::request(ssh, selection, Form { with_attributes: true, compresses: false }).await?;
    listing::end_query(ssh).await?;
    Ok(listing.into_items(&selection.path))
}

/// Removes the versions that would change `backup` or move it away. Returns the paths that the user misses because of that.
fn spare(backup: &RelPath, versions: &mut Vec<Version>) -> Vec<RelPath> {
    versions.retain(|version| version.path != *backup || !version.node.is_directory());
    let is_in_the_way = |Version { path, node, .. }: &mut Version| {
        path == backup || path.is_below(backup) || (backup.is_below(path) && !node.is_directory())
    };
    versions.extract_if(.., is_in_the_way).map(|version| version.path).collect()
}

/// Returns `None` if the directory has a log instead of trees.
fn open_trees(root: &Path) -> Result<Option<Reader<Disk>>, Error> {
    let home = Home::open(root)?;
    if !home.stores_trees()? {
        return Ok(None);
    }
    Reader::open(home.disk()?).map(Some).map_err(home.read_error())
}

impl Restore<'_> {
    /// Writes the selected versions. Reports each path that differed.
    pub(super) async fn run(
        self,
        ssh: &mut Ssh,
        selections: &[Selection],
        mut report: impl FnMut(&RelPath, Outcome),
    ) -> Result<(), QueryError> {
        let Self { root, options, .. } = self;
        let mut versions = Vec::new();
        let mut outdated = BTreeSet::new();
        let mut mode = self.mode;
        let mut top = None;
        let mut top_time = None;
        let mut lacks_attributes = false;
        // The last query stays open, because it can fetch any content.
        for (number, selection) in selections.iter().enumerate() {
            if number > 0 {
                listing::end_query(ssh).await?;
            }
            let mut listing = Listing::request(ssh, selection, self.form).await?;
            outdated.extend(listing.outdated.drain(..));
            lacks_attributes |= listing.list.is_none();
            mode = listing.list.as_ref().and_then(|list| list.mode).or(mode);
            if selection.path.is_root() {
                top_time = listing.list.as_ref().and_then(|list| list.time_of(&selection.path));
            }
            top = listing.add_to(&mut versions, &selection.path, options)?.or(top);
        }
        if lacks_attributes && self.is_backup {
            tracing::warn!(
                "owners, ACLs, extended attributes and hard links are not restored: this run was made before sync-peer 0.8.0"
            );
        }
        if selections.len() > 1 {
            // A path that is selected comes before the same path as a mere parent.
            versions.sort_by(|a: &Version, b| a.path.cmp(&b.path).then(a.is_parent.cmp(&b.is_parent)));
            versions.dedup_by(|later, first| later.path == first.path);
        }
        if let Some(backup) = &self.backup_inside {
            for path in spare(backup, &mut versions) {
                report(&path, Outcome::Failed(IN_BACKUP.to_owned()));
            }
        }

        let change_of_top = Top::of(root, selections);
        if !options.is_dry {
            side::create(root, mode.map(|_| 0o700))?;
        }
        let disk = match Disk::open(root) {
            Err(error) if options.is_dry && is_absent(&error) => None,
            disk => Some(disk.map_err(cannot("open", root))?),
        };
        let uses_git =
            |link: &Link| pinned(&link.home).is_ok_and(|lines| lines.iter().any(|it| it == IgnoreRules::INCLUDE_GIT));
        let uses_git = Link::of(root).iter().any(uses_git);
        let named = BTreeSet::from_iter(selections.iter().map(|selection| selection.path.clone()));
        let plan = move || Ok((plan::plan(disk.as_ref(), &named, versions, uses_git), disk));
        let (Plan { jobs, mut times, other_rules, devices }, disk) = in_thread(plan).await?;
        if let Some(disk) = disk
            && !options.is_dry
        {
            if let Some((change, mode)) = change_of_top.zip(mode) {
                report(&RelPath::root(), Outcome::Omitted(change.restore(&disk, mode, top.as_ref())));
                times.extend(top_time.map(|mtime| (RelPath::root(), mtime)));
            }
            self.write(ssh, &disk, &jobs.into(), times, &mut report).await?;
        } else {
            listing::end_query(ssh).await?;
            for job in &jobs {
                report(&job.path, Outcome::Restored { kept: None, omitted: BTreeSet::new() });
            }
        }
        for path in &devices {
            report(path, Outcome::LeftOut(Omitted::Device));
        }
        for path in &other_rules {
            report(path, Outcome::Failed(OTHER_RULES.to_owned()));
        }
        for path in &outdated {
            report(path, Outcome::Failed(OUTDATED.to_owned()));
        }
        Ok(())
    }

    async fn write(
        self,
        ssh: &mut Ssh,
        disk: &Disk,
        jobs: &Arc<[Job]>,
        times: Vec<(RelPath, WallTime)>,
        report: impl FnMut(&RelPath, Outcome),
    ) -> Result<(), QueryError> {
        let to = &mut ssh.input;
        let from = &mut ssh.output.0;
        send_list(to, jobs.iter().filter_map(Job::replaced)).await?;
        let are_kept: Vec<bool> = receive_list(from).await?;
        let kept = jobs.iter().filter_map(Job::replaced).zip(are_kept).filter(|it| it.1).map(|it| it.0).collect();
        // The reader must not be older than the listing.
        let reader = self.local.map(open_trees).transpose()?.flatten();
        let needed = jobs.iter().filter(|job| reader.is_none() && job.needs_content());
        send_list(to, needed.map(|job| (job.node.content(), job.node.size()))).await?;
        let mut writer = writer::Writer::new(disk, jobs, times, kept, self.progress, report);
        if let Some(reader) = reader {
            writer.run(Supply::Local(Arc::new(reader))).await?;
        } else if self.form.compresses {
            writer.run(Supply::Stream(&mut BufReader::with_capacity(256 << 10, Decompressing::new(from)?))).await?;
        } else {
            writer.run(Supply::Stream(from)).await?;
        }
        Ok(writer.finish().map_err(cannot("flush", self.root))?)
    }
}
