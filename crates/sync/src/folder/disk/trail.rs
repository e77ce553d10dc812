//! Opens a path name by name, and keeps its directories open for the next path.
//!
//! Users can move a directory or replace it with a link, so each name is still looked up each time. That is cheaper than opening it.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use netbelt_os::folder::{search_flags, status, status_at};
use netbelt_os::lock::Mutex;
use rustix::fs::{Mode, OFlags, openat};
use rustix::io::Errno;

/// Limits the number of open directories.
const MAX_DEPTH: usize = 12;

#[derive(Debug, Default)]
pub(super) struct Trail(Mutex<Vec<Step>>);

#[derive(Debug)]
struct Step {
    name: Box<[u8]>,
    device: u64,
    inode: u64,
    ctime: i64,
    directory: Arc<OwnedFd>,
}

impl Trail {
    /// Opens the directory `name` in `parent`, which is `depth` levels below the root.
    pub(super) fn open(&self, parent: &OwnedFd, depth: usize, name: &[u8]) -> Result<Arc<OwnedFd>, Errno> {
        let mut steps = self.0.lock();
        if let Some(step) = steps.get_mut(depth).filter(|step| *step.name == *name)
            && let Ok(now) = status_at(parent, name)
            && (now.device, now.inode) == (step.device, step.inode)
            // An NFS server reuses the inode number of a removed directory that is still open here.
            && (now.ctime == step.ctime || status(&step.directory).is_ok_and(|open| open.ctime == now.ctime))
        {
            step.ctime = now.ctime;
            return Ok(Arc::clone(&step.directory));
        }
        steps.truncate(depth);
        let flags = search_flags() | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let directory = Arc::new(openat(parent, name, flags, Mode::empty())?);
        if steps.len() == depth && depth < MAX_DEPTH {
            let found = status(&directory)?;
            let device = steps.last().map_or_else(|| status(parent).map(|root| root.device), |step| Ok(step.device))?;
            // An open directory would keep another disk from being unmounted.
            if found.device == device && !found.is_mount_point {
                steps.push(Step {
                    name: name.into(),
                    device,
                    inode: found.inode,
                    ctime: found.ctime,
                    directory: Arc::clone(&directory),
                });
            }
        }
        Ok(directory)
    }
}
