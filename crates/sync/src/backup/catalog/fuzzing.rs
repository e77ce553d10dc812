//! Properties of the catalog's formats that hold for any input. Each check supplies the checksums, which a fuzzer cannot guess.

use serde_json::value::RawValue;

use super::page::{self, Page};
use super::{Entry, Head, Line, Packs, Records, Trees, copies, make_directories};
use crate::folder::FileSystem;
use crate::merge::{ListingId, RelPath};
use crate::sim::disk::{Quirks, SimDisk};

const NO_FAULT: &str = "the disk has no fault";

/// Returns a disk with an empty catalog.
pub(super) fn new_disk() -> SimDisk {
    let disk = SimDisk::new(Quirks::default());
    disk.make_directory(&RelPath::private("any").parent().unwrap_or_default(), 0o700).expect(NO_FAULT);
    make_directories(&disk).expect(NO_FAULT);
    disk
}

fn disk_with(name: &str, bytes: &[u8]) -> SimDisk {
    let disk = new_disk();
    copies::replace(&disk, &copies::paths(name)[0], bytes).expect(NO_FAULT);
    disk
}

/// Decodes a page.
///
/// # Panics
/// Panics if a name can leave its directory, or if the entries change in a pack.
pub fn check_page(bytes: &[u8]) {
    let Ok(Page::Entries(entries)) = Page::decode(bytes) else { return };
    for Entry { name, .. } in &entries {
        assert_eq!(RelPath::root().join(name).expect("the name is valid").name(), &**name);
    }
    let disk = new_disk();
    let mut packs = Packs::default();
    let id = packs.add(&disk, &entries);
    packs.write(&disk).expect(NO_FAULT);
    let packs = Packs::open(&disk).expect(NO_FAULT);
    assert_eq!(Trees { disk: &disk, packs: &packs }.listing(id).expect("the pack has the listing"), entries);
}

/// Opens a pack, and reads each page that its index may name.
///
/// # Panics
/// Panics if a page is returned under a wrong id.
pub fn check_pack(bytes: &[u8]) {
    const ROW_BYTES: usize = 44;
    let Some(count) = bytes.last_chunk().map(|count| u64::from_le_bytes(*count)) else { return };
    let index_bytes = usize::try_from(count).unwrap_or(usize::MAX).saturating_mul(ROW_BYTES).saturating_add(8);
    let index = &bytes[bytes.len().saturating_sub(index_bytes)..];
    let disk = disk_with(&format!("{}.pack", &blake3::hash(index).to_hex()[..32]), bytes);
    let packs = Packs::open(&disk).expect("a damaged pack lacks only its own pages");
    for id in index.chunks(ROW_BYTES).filter_map(|row| row.first_chunk()).map(|id| ListingId(*id)) {
        if let Ok(page) = packs.page(&disk, id) {
            assert_eq!(page::id_of(&page), id);
        }
        let _ = Trees { disk: &disk, packs: &packs }.listing(id);
    }
}

/// Reads the lines as a head and as records, with and without checksums.
///
/// # Panics
/// Panics if what was read changes when it is written again.
pub fn check_records(bytes: &[u8]) {
    let values = bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice::<&RawValue>(line).ok());
    let sealed: Vec<u8> = values.flat_map(|value| copies::seal(&value)).collect();
    for text in [bytes, &sealed] {
        let disk = disk_with("head", text);
        if let Ok(Some(mut head)) = Head::read(&disk)
            && head.serial < u64::MAX
        {
            head.write(&disk).expect(NO_FAULT);
            assert!(Head::read(&disk).expect(NO_FAULT) == Some(head));
        }
        let disk = disk_with("runs.jsonl", text);
        let mut records = Records::read(&disk).expect("a damaged line lacks only itself");
        if records.lines().all(|(number, _)| number < u64::MAX) {
            records.append(&disk, Line::Expired(Vec::new())).expect(NO_FAULT);
            let again = Records::read(&disk).expect(NO_FAULT);
            assert!(again.lines().eq(records.lines()) && again.faults().is_empty());
        }
    }
}
