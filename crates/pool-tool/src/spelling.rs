//! Keeps the files of `--results` apart on a disk that finds a file under several spellings of its name, such as APFS and exFAT.
//!
//! Each disk has its own rules for case and Unicode form, so the disk decides: a name that exists, but is not listed in its directory, is
//! another spelling. That also holds for the files of an earlier run. HFS+ changes the Unicode form of a name, so that its listing
//! proves nothing. There, each name outside of ASCII counts as taken.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use netbelt_base::files;

/// A directory with fewer entries is listed each time.
const MIN_CACHED: usize = 64;
/// A longer name loses its start, to leave room for the hash and an ending.
const MAX_KEPT_BYTES: usize = 200;

#[derive(Default)]
pub(super) struct Spellings {
    listings: BTreeMap<PathBuf, BTreeSet<OsString>>,
    /// For each device, true if it changes the Unicode form of names.
    altering: BTreeMap<u64, bool>,
}

impl Spellings {
    /// Returns `dir/name`, with a hash before `name` if another spelling of it exists with one of the `endings`. The caller must create
    /// the path before the next call.
    pub(super) fn join(&mut self, dir: &Path, name: &OsStr, endings: &[&str]) -> io::Result<PathBuf> {
        let names: Vec<_> = endings.iter().map(|end| [name, end.as_ref()].join("".as_ref())).collect();
        let is_altered = !name.is_ascii() && self.alters_names(dir);
        for whole in &names {
            if is_altered || self.is_taken(dir, whole)? {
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

    fn alters_names(&mut self, dir: &Path) -> bool {
        let Some((dir, stat)) = dir.ancestors().find_map(|dir| Some((dir, dir.metadata().ok()?))) else { return false };
        // Linux keeps the names that its scripts expect.
        let probe = || if netbelt_os::has_linux_calls() { Some(false) } else { probe_form(dir).ok() };
        // A directory in which the probe fails takes no results either, and the next directory is probed again.
        let known = self.altering.get(&stat.dev()).copied().or_else(probe);
        self.altering.extend(known.map(|alters| (stat.dev(), alters)));
        known == Some(true)
    }

    fn is_taken(&mut self, dir: &Path, name: &OsStr) -> io::Result<bool> {
        let exists = |name: &OsStr| dir.join(name).symlink_metadata().is_ok();
        let minds_case = || !exists(&name.to_ascii_uppercase()) || !exists(&name.to_ascii_lowercase());
        if !exists(name)
            || (name.is_ascii() && minds_case())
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

/// Returns true if a new file with a composed letter is listed under another name.
fn probe_form(dir: &Path) -> io::Result<bool> {
    let probe = files::opening(|| tempfile::Builder::new().prefix(".\u{e4}").tempfile_in(dir))?.into_temp_path();
    for entry in files::opening(|| fs::read_dir(dir))? {
        if Some(&*entry?.file_name()) == probe.file_name() {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_forms_get_different_hashes_only_on_a_disk_that_alters_names() {
        let dir = tempfile::tempdir().unwrap();
        let mut spellings = Spellings::default();
        assert!(!probe_form(dir.path()).unwrap());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        spellings.altering.insert(dir.path().metadata().unwrap().dev(), true);
        let [plain, composed, decomposed] = ["a", "\u{e4}", "a\u{308}"].map(|name| {
            let path = spellings.join(&dir.path().join("new"), name.as_ref(), &[""]).unwrap();
            path.file_name().unwrap().to_str().unwrap().strip_suffix(name).unwrap().to_owned()
        });
        assert_eq!([plain.len(), composed.len(), decomposed.len()], [0, 13, 13]);
        assert_ne!(composed, decomposed);
    }
}
