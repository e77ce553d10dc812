//! Lists the directories of the source in parallel, and compares each with the previous view. It reads no file but those with rules.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use netbelt_os::folder::Status;
use rustix::fs::FileType;

use super::admission::{Admission, OwnRules};
use super::blocks::{Block, Blocks};
use super::item::{self, Item, Stamp, is_settled};
use super::view::{Node, View};
use crate::backup::catalog::{Entry, Place, Root, Successor, empty_listing, pair_up};
use crate::backup::tasks;
use crate::folder::attributes::Attributes;
use crate::folder::{BackupDisk, Directory, Skip, identity, is_absent};
use crate::merge::{PRIVATE, RelPath, WallTime};

/// Editors and git remove or empty a file with rules for a moment, so fresh rules count only after this time.
const RULES_DELAY: Duration = Duration::from_millis(500);
const BTRFS: u32 = 0x9123_683e;
const TMPFS: u32 = 0x0102_1994;
const SUBVOLUME: &str = "it is a nested subvolume, which a snapshot shows empty: back up a snapshot of it too, and \
                         then add --exclude for it here, or add --one-file-system";

/// The directories that a walk lists.
#[derive(Clone, Copy)]
pub(super) enum Selection<'a> {
    All,
    /// These, and those with a new ctime.
    /// A watcher reports only one name of a file, so also the directories with hard links.
    Reported(&'a BTreeSet<RelPath>),
    /// Those with a new ctime.
    Changed,
}

pub(super) struct Walk<'a, D: BackupDisk> {
    pub(super) blocks: &'a Blocks<D>,
    pub(super) admission: &'a Admission<'a>,
    pub(super) pinned: &'a [String],
    pub(super) previous: &'a View,
    pub(super) selection: Selection<'a>,
    /// The backup, if it is on this machine.
    pub(super) target: Option<&'a Path>,
    pub(super) last_run: Option<WallTime>,
}

/// What a walk has noticed in the directories that it has listed.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) files: usize,
    /// The files whose ctime follows the last run.
    pub(super) recent: usize,
    /// The files that have replaced one of equal size.
    pub(super) copied: usize,
    /// The files of the previous view that have left their directory, each with its identity.
    pub(super) missing: Vec<(u64, RelPath)>,
    /// The directories of the previous view that this one lacks, each with its identity.
    pub(super) missing_directories: Vec<(u64, RelPath)>,
    /// The directories that were gone when the walk came to open them, each with its identity.
    pub(super) escaped: Vec<(u64, RelPath)>,
    /// The directories whose extended attributes cannot be read, each with the reason.
    pub(super) unread: Vec<(RelPath, String)>,
    /// The directories with a name that no backup can have, each with the reason.
    pub(super) invalid: Vec<(RelPath, String)>,
    nodes: Vec<(RelPath, Node)>,
}

struct Task {
    path: RelPath,
    /// As the listing of the parent has it.
    identity: u64,
    parent_device: Option<u64>,
    /// The [`Node::rules`] of the parent.
    rules: u64,
}

/// What all threads of a walk look up.
struct Context<'a> {
    by_identity: HashMap<u64, &'a Node>,
    /// The device and the inode of the backup.
    target: Option<(u64, u64)>,
}

/// The admitted entries of a directory.
#[derive(Default)]
struct Admitted {
    items: Vec<Item>,
    /// Each with its identity.
    subdirectories: Vec<(RelPath, u64)>,
    has_omissions: bool,
}

impl<D: BackupDisk> Walk<'_, D> {
    pub(super) fn run(&self, disk: &D) -> io::Result<(View, Findings)> {
        let target = self.target.and_then(|path| path.metadata().ok()).map(|found| (found.dev(), found.ino()));
        let by_identity = self.previous.nodes.values().map(|node| (node.identity, node)).collect();
        let context = Context { by_identity, target };
        let mut parts: Vec<_> = (0..disk.threads()).map(|_| Findings::default()).collect();
        let top = Task { path: RelPath::root(), identity: 0, parent_device: None, rules: 0 };
        tasks::run(disk, &mut parts, vec![top], |disk, findings, task, next| {
            match self.visit(disk, &context, &task, findings, next) {
                Ok(node) => findings.nodes.push((task.path, node)),
                Err(error) if task.path.is_root() => return Err(error),
                // It has moved, or is gone. The ctime of its parent shows that to the next walk.
                Err(error) if is_absent(&error) => findings.escaped.push((task.identity, task.path)),
                Err(error) => findings.nodes.push((task.path.clone(), self.troubled(&task.path, error.to_string()))),
            }
            Ok(())
        })?;

        let mut all = Findings::default();
        let mut nodes = BTreeMap::new();
        for mut part in parts {
            all.files += part.files;
            all.recent += part.recent;
            all.copied += part.copied;
            all.missing.append(&mut part.missing);
            all.escaped.append(&mut part.escaped);
            all.unread.append(&mut part.unread);
            all.invalid.append(&mut part.invalid);
            nodes.extend(part.nodes);
        }
        let mut view = View::new(nodes);
        view.keep_hidden_places(self.previous);
        self.add_missing_directories(disk, &view, &mut all);
        Ok((view, all))
    }

    fn add_missing_directories(&self, disk: &D, view: &View, findings: &mut Findings) {
        let identities: HashSet<_> = view.nodes.values().map(|node| node.identity).collect();
        for (path, node) in &self.previous.nodes {
            if !identities.contains(&node.identity) && !view.nodes.contains_key(path) {
                let items = self.blocks.items(disk, &node.items).unwrap_or_default();
                findings.missing.extend(items.iter().filter_map(|item| as_missing(path, item)));
                findings.missing_directories.push((node.identity, path.clone()));
            }
        }
    }

    /// Returns the node of a path whose files the backup keeps as they are.
    fn troubled(&self, path: &RelPath, why: String) -> Node {
        Node {
            identity: 0,
            ctime: None,
            place: self.previous.place(path).unwrap_or(Place::Unknown),
            must_list: true,
            has_visible_file: false,
            has_links: false,
            rules: 0,
            fingerprint: item::fingerprint(&[]),
            items: Block::Empty,
            entry: Entry::bare_directory(name_of(path), empty_listing()),
            listed_with: None,
            trouble: Some(why),
            subdirectories: Vec::new(),
        }
    }

    fn visit(
        &self,
        disk: &D,
        context: &Context<'_>,
        task: &Task,
        findings: &mut Findings,
        next: &mut Vec<Task>,
    ) -> io::Result<Node> {
        let path = &task.path;
        if let Some((node, device)) = self.unchanged(disk, task) {
            let task = |path: &RelPath| Task {
                path: path.clone(),
                identity: self.previous.nodes[path].identity,
                parent_device: Some(device),
                rules: node.rules,
            };
            next.extend(node.subdirectories.iter().map(task));
            return Ok(Node { subdirectories: Vec::new(), ..node.clone() });
        }

        let listed_at = disk.now();
        let (Directory { status, entries }, own_rules) = self.list_with_rules(disk, task)?;
        let own_rules = match own_rules {
            Ok(own_rules) => own_rules,
            Err(why) => return Ok(self.troubled(path, why)),
        };
        if entries.is_empty() && self.is_uncovered_subvolume(disk, path, &status) {
            return Ok(self.troubled(path, SUBVOLUME.to_owned()));
        }
        let has_rules = own_rules.digest.is_some();
        let rules = combine(task.rules, &own_rules);
        self.admission.apply(path, own_rules);
        let Admitted { mut items, subdirectories, has_omissions } = self.admit(disk, context, path, entries, findings);
        let parent_device = Some(status.device);
        next.extend(subdirectories.into_iter().map(|(path, identity)| Task { path, identity, parent_device, rules }));

        // A renamed directory keeps its identity, and a copied one its path.
        let at_path = self.previous.nodes.get(path);
        let is_it = |node: &&Node| node.identity == identity(&status);
        let same = at_path.filter(is_it).or_else(|| context.by_identity.get(&identity(&status)).copied());
        let mut node = Node {
            identity: identity(&status),
            ctime: is_settled(status.ctime, listed_at).then_some(status.ctime),
            place: place(disk, task, &status, self.previous.place(path)),
            must_list: has_rules || has_omissions,
            has_visible_file: items.iter().any(|item| item.stamp.is_file && !item.name.starts_with(b".")),
            has_links: items.iter().any(|item| item.stamp.links > 1),
            rules,
            fingerprint: item::fingerprint(&items),
            items: Block::Empty,
            entry: own_entry(disk, path, &status, same, findings),
            listed_with: None,
            trouble: None,
            subdirectories: Vec::new(),
        };
        if node.entry.attributes.as_ref().is_some_and(Attributes::is_unread) {
            node.ctime = None;
        }
        match same.filter(|before| before.fingerprint == node.fingerprint) {
            Some(before) => {
                node.items = before.items.clone();
                node.entry.body = before.entry.body.clone();
                node.listed_with = before.listed_with;
            }
            None => {
                if let Some(before) = same.or(at_path) {
                    let old = self.blocks.items(disk, &before.items).unwrap_or_default();
                    carry_over(path, old, &mut items, same.is_some(), findings);
                }
                node.items = self.blocks.add(disk, &item::encode(&items));
            }
        }
        Ok(node)
    }

    /// Returns the previous node and the directory's device, if it need not be listed.
    fn unchanged(&self, disk: &D, task: &Task) -> Option<(&Node, u64)> {
        let node = self.previous.nodes.get(&task.path)?;
        let is_selected = match self.selection {
            Selection::All => true,
            Selection::Reported(named) => node.has_links || named.contains(&task.path),
            Selection::Changed => false,
        };
        if node.must_list || node.trouble.is_some() || node.rules != task.rules || is_selected {
            return None;
        }
        let status = disk.status(&task.path).ok()?;
        (identity(&status) == node.identity && Some(status.ctime) == node.ctime).then_some((node, status.device))
    }

    fn list_with_rules(&self, disk: &D, task: &Task) -> io::Result<(Directory, Result<OwnRules, String>)> {
        let list = || {
            let directory = disk.read_directory(&task.path)?;
            let is_mount_point = is_mount_point(task, &directory.status);
            let rules = self.admission.read_rules(disk, &task.path, &directory.entries, is_mount_point);
            io::Result::Ok((directory, rules))
        };
        let (directory, rules) = list()?;
        let had_other_rules = |before: &Node| {
            before.must_list && !rules.as_ref().is_ok_and(|own| combine(task.rules, own) == before.rules)
        };
        if self.previous.nodes.get(&task.path).is_some_and(had_other_rules) {
            let of_rules = directory.entries.iter().filter(|(name, _)| name.ends_with(b"ignore"));
            let ctimes = of_rules.filter_map(|(_, status)| status.as_ref().ok()).map(|status| status.ctime);
            let age = disk.now().0.saturating_sub(ctimes.fold(directory.status.ctime, i64::max));
            if let Some(rest) = RULES_DELAY.checked_sub(Duration::from_nanos(age.unsigned_abs())) {
                disk.pause(rest);
                return list();
            }
        }
        Ok((directory, rules))
    }

    fn admit(
        &self,
        disk: &D,
        context: &Context<'_>,
        directory: &RelPath,
        entries: Vec<(Box<[u8]>, io::Result<Status>)>,
        findings: &mut Findings,
    ) -> Admitted {
        let admits = self.admission.filter();
        let mut admitted = Admitted { items: Vec::with_capacity(entries.len()), ..Admitted::default() };
        let mut count = entries.len();
        for (name, status) in entries {
            if *name == *PRIVATE {
                self.admission.note_private(disk, directory);
                continue;
            }
            let path = match directory.join(&name) {
                Ok(path) => path,
                Err(bad) => {
                    let why = format!("its entry {:?} cannot be backed up: {bad}", String::from_utf8_lossy(&name));
                    findings.invalid.push((directory.clone(), why));
                    continue;
                }
            };
            // An entry without a status, such as a dead mount, may be a directory.
            if !admits(&path, status.as_ref().map_or(true, |status| status.kind == FileType::Directory)) {
                continue;
            }
            let status = match status {
                Ok(status) => status,
                Err(error) => {
                    findings.nodes.push((path.clone(), self.troubled(&path, error.to_string())));
                    continue;
                }
            };
            match status.kind {
                FileType::Directory if context.target == Some((status.device, status.inode)) => {
                    self.admission.note_target(&path);
                }
                FileType::Directory => admitted.subdirectories.push((path, identity(&status))),
                // A socket means nothing without its process.
                FileType::Socket | FileType::Unknown => count -= 1,
                FileType::RegularFile
                | FileType::Symlink
                | FileType::Fifo
                | FileType::CharacterDevice
                | FileType::BlockDevice => {
                    let stamp = Stamp::of(&status);
                    findings.files += usize::from(stamp.is_file);
                    findings.recent +=
                        usize::from(stamp.is_file && self.last_run.is_some_and(|run| stamp.ctime >= run));
                    admitted.items.push(Item { name, stamp, entry: None, is_racy: false });
                }
            }
        }
        admitted.has_omissions = admitted.items.len() + admitted.subdirectories.len() < count;
        admitted
    }

    /// A snapshot of Btrfs shows a nested subvolume as an empty directory with the inode 2.
    fn is_uncovered_subvolume(&self, disk: &D, path: &RelPath, status: &Status) -> bool {
        if status.inode != 2 || path.is_root() {
            return false;
        }
        let is_covered = Skip::Mounts.is_among(self.pinned)
            || path.join(b"any name").is_ok_and(|inside| self.admission.ignores(&inside, false));
        is_on(disk, path, BTRFS) && !is_covered
    }
}

fn name_of(path: &RelPath) -> &[u8] {
    if path.is_root() { Root::NAME } else { path.name() }
}

fn is_mount_point(task: &Task, status: &Status) -> bool {
    task.parent_device.is_some_and(|device| status.is_mount_point || status.device != device)
}

fn combine(above: u64, own: &OwnRules) -> u64 {
    own.digest.map_or(above, |digest| above.rotate_left(1) ^ digest)
}

fn place(disk: &impl BackupDisk, task: &Task, status: &Status, before: Option<Place>) -> Place {
    let successor = if !is_mount_point(task, status) {
        Successor::Ordinary
    } else if is_on(disk, &task.path, TMPFS) {
        Successor::InMemory
    } else {
        Successor::Mounted
    };
    let now = successor.place(identity(status));
    // The index of format 1 does not tell a tmpfs from a disk.
    let is_same_tmpfs = now == Place::InMemory && before == Some(Place::Mounted(identity(status)));
    if is_same_tmpfs || before.is_none_or(|before| before == now) { now } else { Place::Replaced(successor) }
}

/// Returns true if `path` is on a file system with this magic number.
fn is_on(disk: &impl BackupDisk, path: &RelPath, magic: u32) -> bool {
    disk.real_path().is_some_and(|root| {
        rustix::fs::statfs(root.join(OsStr::from_bytes(path.as_bytes())))
            .is_ok_and(|found| i128::from(found.f_type) as u32 == magic)
    })
}

/// Reads the attributes of a directory, unless it is unchanged since `before`.
fn own_entry(
    disk: &impl BackupDisk,
    path: &RelPath,
    status: &Status,
    before: Option<&Node>,
    findings: &mut Findings,
) -> Entry {
    let known = before.filter(|before| before.ctime == Some(status.ctime)).and_then(|it| it.entry.attributes.clone());
    let attributes = match known.map_or_else(|| disk.attributes_at(path, status), Ok) {
        Ok(attributes) => attributes,
        Err(error) => {
            if !is_absent(&error) {
                findings.unread.push((path.clone(), error.to_string()));
            }
            Attributes::unread(status)
        }
    };
    Entry {
        mode: status.mode & 0o777,
        mtime: WallTime(status.mtime),
        attributes: Some(Attributes { lacking: 0, ..attributes }),
        ..Entry::bare_directory(name_of(path), empty_listing())
    }
}

/// Gives the unchanged `items` their entries from the previous view, and notes the files that have left the directory.
fn carry_over(
    directory: &RelPath,
    old: Vec<Item>,
    items: &mut [Item],
    is_same_directory: bool,
    findings: &mut Findings,
) {
    for (old, new) in pair_up(old, items, |old, new| old.name.cmp(&new.name)) {
        match (old, new) {
            (Some(old), Some(new)) if old.stamp == new.stamp => {
                new.entry = if old.is_racy { None } else { old.entry };
            }
            (Some(old), Some(new)) => {
                findings.copied += usize::from(new.stamp.is_copy_of(&old.stamp));
                // In a copy of the directory, each file has a new identity.
                if is_same_directory && old.stamp.identity != new.stamp.identity {
                    findings.missing.extend(as_missing(directory, &old));
                }
            }
            (Some(old), None) => findings.missing.extend(as_missing(directory, &old)),
            (None, _) => {}
        }
    }
}

/// Returns `None` for a file that was never read.
fn as_missing(directory: &RelPath, item: &Item) -> Option<(u64, RelPath)> {
    item.entry.as_ref()?;
    Some((item.stamp.identity, directory.join(&item.name).ok()?))
}
