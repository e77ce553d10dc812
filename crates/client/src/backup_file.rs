//! The checks that keep a new backup from replacing a valuable file.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use netbelt_wire::backup::{MAGIC, Part, Reader, key_count};

/// Returns true if `path` is a non-empty file that is not a backup.
pub fn is_other_file(path: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    File::open(path).and_then(|mut file| file.read(&mut start)).is_ok_and(|count| count > 0 && start != MAGIC)
}

/// Returns true if the file is a backup with at least one key, or a damaged backup that may still contain keys.
pub fn may_have_keys(path: &Path) -> bool {
    let file = File::open(path).ok().filter(|file| !file.metadata().is_ok_and(|metadata| metadata.len() == 0));
    file.is_some_and(|file| check_empty(file).is_none())
}

/// Returns `None` unless the file is an intact backup without keys.
fn check_empty(mut file: File) -> Option<()> {
    let mut reader = Reader::default();
    let mut buffer = vec![0; 64 << 10];
    let mut has_chunk = false;
    loop {
        match reader.next_part().ok()? {
            Some(Part::Chunk(chunk)) if !has_chunk => {
                key_count(&chunk).filter(|keys| *keys == 0)?;
                has_chunk = true;
            }
            Some(_) => {}
            None => match file.read(&mut buffer).ok()? {
                0 => return reader.finish().ok().filter(|()| has_chunk),
                count => reader.push(&buffer[..count]),
            },
        }
    }
}
