//! File locks that end when their owner drops them.

use std::fs::File;
use std::ops::Deref;

/// A file that is unlocked on drop. Closing it is not enough: a child that another thread has forked shares the lock until its `exec`.
#[derive(Debug)]
pub struct LockedFile(pub File);

impl Deref for LockedFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.0
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        let _ = self.0.unlock(); // fails on a file system without locks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_ends_on_drop_although_a_copy_of_the_descriptor_stays_open() {
        let path = tempfile::NamedTempFile::new().unwrap();
        let locked = LockedFile(path.reopen().unwrap());
        let other = path.reopen().unwrap();
        locked.lock().unwrap();
        let _copy = locked.try_clone().unwrap();
        assert!(other.try_lock().is_err());
        drop(locked);
        other.try_lock().unwrap();
    }
}
