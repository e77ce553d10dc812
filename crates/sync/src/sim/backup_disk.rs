//! The calls that a backup needs from a simulated disk, and those that only its simulation needs.

use std::io;
use std::time::Duration;

use netbelt_os::folder::Status;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rustix::io::Errno;

use super::disk::{SimDisk, SimFile};
use super::state::Hook;
use crate::folder::attributes::Attributes;
use crate::folder::{BackupDisk, Directory, FileSystem, Kind};
use crate::merge::{RelPath, WallTime};

/// The nanoseconds between two steps of the time that files get, as on Linux with 250 Hz.
const TICK: i64 = 4_000_000;

impl SimDisk {
    pub(crate) fn seed_task_order(&self, seed: u64) {
        self.state().task_order = ChaCha8Rng::seed_from_u64(seed);
    }

    /// Runs `hook` before each disk call of the sync engine, until [`Self::remove_hook`]. If it returns an error, that call fails.
    pub(crate) fn set_hook(&self, hook: impl FnMut() -> Result<(), Errno> + Send + 'static) {
        self.state().hook = Some(Hook(Box::new(hook)));
    }

    pub(crate) fn remove_hook(&self) {
        self.state().hook = None;
    }

    pub(super) fn make_fifo(&self, path: &RelPath) -> io::Result<()> {
        self.call(&[path])?.make(path, Kind::Other("a FIFO"), 0o644, b"")?;
        Ok(())
    }

    /// Sets the owners and the extended attributes.
    pub(super) fn set_owners(&self, path: &RelPath, attributes: Attributes) -> io::Result<()> {
        let mut state = self.call(&[path])?;
        let inode = state.find(path)?;
        let now = state.now;
        let node = state.inodes.get_mut(inode).expect("the path leads to an inode");
        node.attributes = attributes;
        node.ctime = now;
        Ok(())
    }
}

impl BackupDisk for SimDisk {
    fn for_thread(&self) -> Self {
        if self.is_peer { self.peer() } else { self.editor() }
    }

    fn threads(&self) -> usize {
        1
    }

    fn next_task(&self, count: usize) -> usize {
        self.state().task_order.next_u32() as usize % count
    }

    fn now(&self) -> WallTime {
        let state = self.state();
        WallTime(state.now.0 + state.since_tick)
    }

    fn pause(&self, time: Duration) {
        let mut state = self.state();
        let passed = state.since_tick + i64::try_from(time.as_nanos()).expect("a pause is shorter than 292 years");
        state.since_tick = passed % TICK;
        state.now.0 += passed - passed % TICK;
    }

    /// Takes three calls, so that a user can act between the directory's status, its names, and their statuses.
    fn read_directory(&self, path: &RelPath) -> io::Result<Directory> {
        let mut state = self.call(&[path])?;
        let directory = state.open_directory(path)?;
        let status = state.status(directory);
        // An open directory keeps its inode number.
        let _handle = std::sync::Arc::clone(&state.node(directory).handles);
        drop(state);

        let state = self.call(&[path])?;
        let node = state.node(directory);
        let keys = if node.is_unmounted { Vec::new() } else { Vec::from_iter(node.names.keys().cloned()) };
        if node.mode & 0o100 == 0 && !keys.is_empty() {
            return Err(Errno::ACCESS.into());
        }
        drop(state);

        let state = self.call(&[path])?;
        let mut entries = Vec::new();
        for (name, inode) in keys.iter().filter_map(|key| state.node(directory).names.get(key)) {
            let is_dead_mount =
                |(at, error): (&RelPath, &Errno)| *error == Errno::NOTCONN && at.is_in(path) && *at.name() == **name;
            if self.is_peer && state.errors.iter().any(is_dead_mount) {
                entries.push((name.clone(), Err(Errno::NOTCONN.into())));
            } else {
                entries.push((name.clone(), Ok(state.status(*inode))));
            }
        }
        entries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        Ok(Directory { status, entries })
    }

    fn status(&self, path: &RelPath) -> io::Result<Status> {
        let state = self.call(&[path])?;
        Ok(state.status(state.find(path)?))
    }

    fn open_with_status(&self, path: &RelPath) -> io::Result<(SimFile, Status)> {
        let file = self.open(path)?;
        let status = self.status_of(&file)?;
        Ok((file, status))
    }

    fn status_of(&self, file: &SimFile) -> io::Result<Status> {
        let mut state = self.call(&[&file.path])?;
        file.node(&mut state)?;
        Ok(state.status(file.inode))
    }

    fn attributes_of(&self, file: &SimFile, status: &Status) -> io::Result<Attributes> {
        let mut state = self.call(&[&file.path])?;
        Ok(with_status(&file.node(&mut state)?.attributes, status))
    }

    fn attributes_at(&self, path: &RelPath, status: &Status) -> io::Result<Attributes> {
        let state = self.call(&[path])?;
        Ok(with_status(&state.node(state.find(path)?).attributes, status))
    }

    fn hard_link(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        Ok(self.call(&[from, to])?.hard_link(from, to)?)
    }
}

/// A real disk reads only the extended attributes, and takes the rest from the caller's status.
fn with_status(attributes: &Attributes, status: &Status) -> Attributes {
    Attributes { user: status.user, group: status.group, special: status.mode & 0o7000, ..attributes.clone() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::folder::identity;
    use crate::sim::disk::{Numbering, Quirks};
    use crate::sim::net::path;

    #[test]
    fn power_failure_loses_link_and_rename_independently() {
        let mut outcomes = BTreeSet::new();
        for seed in 0..100 {
            let disk = SimDisk::new(Quirks::default());
            for name in ["old", "new"] {
                disk.write_at(&disk.create(&path(name)).unwrap(), name.as_bytes(), 0).unwrap();
            }
            disk.sync_all().unwrap();
            disk.hard_link(&path("old"), &path("kept")).unwrap();
            assert_eq!(disk.status(&path("old")).unwrap().links, 2);
            disk.rename_over(&path("new"), &path("old")).unwrap();
            disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
            outcomes.insert(["old", "kept"].map(|name| String::from_utf8(disk.contents(&path(name))).unwrap()));
        }
        assert_eq!(Vec::from_iter(outcomes), [["new", ""], ["new", "old"], ["old", ""], ["old", "old"]]);
    }

    #[test]
    fn inode_number_is_reused_once_its_file_is_closed() {
        let disk = SimDisk::new(Quirks { numbering: Numbering::Reused, ..Quirks::default() });
        let create = |name| disk.status_of(&disk.create(&path(name)).unwrap()).unwrap();
        let first = create("first");
        let open = disk.open(&path("first")).unwrap();
        disk.remove_file(&path("first")).unwrap();
        assert_ne!(create("second").inode, first.inode);
        drop(open);
        disk.pause(Duration::from_millis(4));
        let third = create("third");
        assert_eq!(third.inode, first.inode);
        assert_ne!(identity(&third), identity(&first));
    }
}
