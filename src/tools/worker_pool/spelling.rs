//! Keeps the files of `--results` apart on a disk that finds a file under several spellings of its name, such as APFS and exFAT.
//!
//! Each disk has its own rules for case and Unicode form, so the disk decides: a name that exists, but is not listed in its directory, is
//! another spelling. That also holds for the files of an earlier run.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::pool::files;

/// A directory with fewer entries is listed each time.
const MIN_CACHED: usize = 64;
/// A longer name loses its start, to leave room for the hash and an ending.
const MAX_KEPT_BYTES: usize = 200;

#[derive(Default)]
pub(super) struct Spellings {
    listings: BTreeMap<PathBuf, BTreeSet<OsString>>,
}

impl Spellings {
    /// Returns `dir/name`, with a hash before `name` if another spelling of it exists with one of the `endings`. The caller must create
    /// the path before the next call.
    pub(super) fn join(&mut self, dir: &Path, name: &OsStr, endings: &[&str]) -> io::Result<PathBuf> {
        let names: Vec<_> = endings.iter().map(|end| [name, end.as_ref()].join("".as_ref())).collect();
        for whole in &names {
            if self.is_taken(dir, whole)? {
                let hash = blake3::hash(name.as_bytes()).to_hex();
                let text = name.to_string_lossy();
                let kept = text
                    .char_indices()
                    .skip_while(|(at, _)| text.len() - at > MAX_KEPT_BYTES)
                    .map(|(_, letter)| letter);
                return Ok(dir.join(format!("{}-{}", &hash[..12], String::from_iter(kept))));
            }
        }
        if let Some(listing) = self.listings.get_mut(dir) {
            listing.extend(names);
        }
        Ok(dir.join(name))
    }

    fn is_taken(&mut self, dir: &Path, name: &OsStr) -> io::Result<bool> {
        let exists = |name: &OsStr| dir.join(name).symlink_metadata().is_ok();
        let minds_case = || !exists(&name.to_ascii_uppercase()) || !exists(&name.to_ascii_lowercase());
        if !exists(name)
            || name.is_ascii() && minds_case()
            || self.listings.get(dir).is_some_and(|listing| listing.contains(name))
        {
            return Ok(false);
        }
        let listing: BTreeSet<_> = match files::opening(|| fs::read_dir(dir)) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(false),
            entries => entries?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<_>>()?,
        };
        let is_taken = !listing.contains(name) && exists(name);
        if listing.len() >= MIN_CACHED {
            self.listings.insert(dir.to_owned(), listing);
        }
        Ok(is_taken)
    }
}
