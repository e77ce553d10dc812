//! Names of conflict copies. For example, `notes.txt` becomes `notes.sync-conflict-1a2b3c4d-5e6f7a8.txt`. The name contains eight digits of
//! the content id, and seven digits of the id of the device that wrote the content.

use netbelt_wire::{hex, mutant};

use super::entry::Entry;
use super::path::{MAX_NAME, RelPath};

const MARK: &[u8] = b".sync-conflict-";

/// Number of content id digits in the name of a conflict copy. More digits are used only if two names collide.
const CONTENT_DIGITS: usize = 8;

const DEVICE_DIGITS: usize = 7;

/// The maximum length of an extension, including its dot. A longer suffix counts as part of the stem. Extensions are never truncated.
const MAX_EXTENSION: usize = 32;

/// Returns the hash that identifies the content of a file or link. Returns `None` for a directory, which never has conflict copies.
pub(super) fn digest(entry: &Entry) -> Option<[u8; 32]> {
    match entry {
        Entry::File { content, .. } => Some(content.0),
        Entry::Symlink { target } => Some(blake3::hash(target).into()),
        Entry::Directory { .. } => None,
    }
}

/// Returns the path for a conflict copy of `path`, or `None` if the result is not a valid path. If `path` is itself a conflict copy, its
/// conflict suffix is replaced.
pub(super) fn of(path: &RelPath, digest: &[u8; 32], device: u32) -> Option<RelPath> {
    let whole = Name { stem: path.name(), copy: None, extension: b"" };
    let name = if mutant!("merge_copy_of_copy") { whole } else { Name::read(path.name()) };
    Name { copy: Some((CONTENT_DIGITS, format!("{:07x}", device >> 4).as_bytes())), ..name }.write(path, digest)
}

/// Returns the name of the original if `name` is that of a conflict copy.
pub(crate) fn original_name(name: &[u8]) -> Option<Vec<u8>> {
    Name::read_copy(name).map(|name| [name.stem, name.extension].concat())
}

/// Returns the path of the original if `path` is that of a conflict copy.
pub(crate) fn original_of(path: &RelPath) -> Option<RelPath> {
    let name = original_name(path.name())?;
    path.parent()?.join(&name).ok()
}

/// Doubles the number of hash digits in a conflict copy's name, to avoid a collision. Returns `None` if the name has the full hash.
pub(super) fn longer(copy: &RelPath, digest: &[u8; 32]) -> Option<RelPath> {
    let name = Name::read(copy.name());
    let (digits, device) = name.copy.filter(|(digits, _)| *digits < 2 * digest.len())?;
    Name { copy: Some((2 * digits, device)), ..name }.write(copy, digest)
}

/// The parts of a file name. `extension` includes the dot. The name of a conflict copy also contains a content id and a device id, both in
/// hexadecimal. For such a name, the field `copy` holds the number of digits in the content id, and the text of the device id.
struct Name<'a> {
    stem: &'a [u8],
    copy: Option<(usize, &'a [u8])>,
    extension: &'a [u8],
}

impl<'a> Name<'a> {
    fn read(name: &'a [u8]) -> Self {
        Self::read_copy(name).unwrap_or_else(|| {
            let dot =
                name.iter().rposition(|byte| *byte == b'.').filter(|dot| *dot > 0 && name.len() - dot <= MAX_EXTENSION);
            let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
            Self { stem, copy: None, extension }
        })
    }

    fn read_copy(name: &'a [u8]) -> Option<Self> {
        let mark = name.windows(MARK.len()).rposition(|part| part == MARK).filter(|mark| *mark > 0)?;
        let rest = &name[mark + MARK.len()..];
        let digits = rest.iter().position(|byte| !byte.is_ascii_hexdigit())?;
        let (device, extension) = rest.get(digits + 1..)?.split_at_checked(DEVICE_DIGITS)?;
        let is_copy = rest[digits] == b'-'
            && [8, 16, 32, 64].contains(&digits)
            && device.iter().all(u8::is_ascii_hexdigit)
            && (extension.is_empty() || (extension[0] == b'.' && extension.len() <= MAX_EXTENSION));
        is_copy.then_some(Self { stem: &name[..mark], copy: Some((digits, device)), extension })
    }

    /// Returns the path of the conflict copy in the directory of `sibling`. Shortens the stem if the name would be too long.
    fn write(&self, sibling: &RelPath, digest: &[u8; 32]) -> Option<RelPath> {
        let (digits, device) = self.copy?;
        let tail = [MARK, &hex::of(digest).as_bytes()[..digits], b"-", device, self.extension].concat();
        let mut end = self.stem.len().min(MAX_NAME - tail.len());
        while end > 1 && self.stem.get(end).is_some_and(|byte| byte & 0b1100_0000 == 0b1000_0000) {
            end -= 1;
        }
        sibling.parent()?.join(&[&self.stem[..end], &tail].concat()).ok()
    }
}
