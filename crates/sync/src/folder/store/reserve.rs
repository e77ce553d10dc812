//! `.sync/reserve` holds space and inodes for a full disk, on which sync-peer must still start and log the deletions that make room.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::folder::file_system::FileSystem;
use crate::merge::RelPath;

const PIECES: usize = 16;
const PIECE_BYTES: u64 = 128 << 10;
pub(crate) const BYTES: u64 = PIECES as u64 * PIECE_BYTES;
/// Number of pieces that only [`write_into_piece`] uses.
const KEPT_PIECES: usize = 4;
/// The most bytes that the reserve may lack after [`release_spare`].
const SPARE_BYTES: u64 = 4 * PIECE_BYTES;

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn directory() -> RelPath {
    RelPath::private("reserve")
}

fn pieces() -> impl Iterator<Item = RelPath> {
    (0..PIECES).map(|number| RelPath::private(&format!("reserve/{number}")))
}

/// Creates as much of the reserve as fits.
pub(crate) fn fill(disk: &impl FileSystem) {
    let _ = disk.make_directory(&directory(), 0o700);
    for piece in pieces().filter(|piece| !disk.stat(piece).is_ok_and(|stat| stat.size == PIECE_BYTES)) {
        // A file system could compress zeros, or share equal blocks.
        let mut bytes = vec![0; PIECE_BYTES as usize];
        blake3::Hasher::new().update(piece.as_bytes()).finalize_xof().fill(&mut bytes);
        let _ = disk.remove_file(&piece);
        // A larger write can fail without taking the last blocks.
        let mut blocks = bytes.chunks(4096).zip((0..).step_by(4096));
        if disk
            .create(&piece)
            .and_then(|file| blocks.try_for_each(|(block, at)| disk.write_at(&file, block, at)))
            .is_err()
        {
            return;
        }
    }
}

/// Returns the bytes that the reserve lacks, or 0 if there is none.
pub(crate) fn spent(disk: &impl FileSystem) -> u64 {
    disk.list(&directory()).map_or(0, |pieces| BYTES.saturating_sub(pieces.iter().map(|(_, stat)| stat.size).sum()))
}

/// Frees only half of what is left, because another program may take it. Returns false if nothing is left.
pub(crate) fn release(disk: &impl FileSystem) -> bool {
    let left: Vec<_> = pieces().filter(|piece| disk.stat(piece).is_ok()).skip(KEPT_PIECES).collect();
    left[left.len() / 2..].iter().filter(|piece| disk.remove_file(piece).is_ok()).count() > 0
}

/// Frees one piece for a user's small file, unless the records may need it. Returns true if it has done so.
pub(crate) fn release_spare(disk: &impl FileSystem) -> bool {
    let last = pieces().filter(|piece| disk.stat(piece).is_ok()).last();
    spent(disk) + PIECE_BYTES <= SPARE_BYTES && last.is_some_and(|piece| disk.remove_file(&piece).is_ok())
}

/// Replaces a file in `.sync` atomically and durably. It overwrites a piece, because ext4 may reserve a freed block for root.
pub(crate) fn write_into_piece(path: &Path, bytes: &[u8]) -> Option<()> {
    let own = path.parent()?;
    let temp = path.with_added_extension("tmp");
    // Another process may still be writing a shorter piece.
    let is_whole = |piece: &Path| fs::symlink_metadata(piece).is_ok_and(|stat| stat.len() == PIECE_BYTES);
    let mut pieces = (0..PIECES).rev().map(|number| own.join(format!("reserve/{number}")));
    pieces.find(|piece| is_whole(piece) && fs::rename(piece, &temp).is_ok())?;
    let write = || {
        let mut file = fs::File::options().write(true).open(&temp)?;
        file.set_len(bytes.len() as u64)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temp, path)?;
        fs::File::open(own)?.sync_all()
    };
    write().ok()
}
