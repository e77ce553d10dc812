//! The bytes of the catalog. Existing backups have them, and both sides of a run must compute the same ids, so they must not change.

use std::collections::BTreeMap;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::fuzzing::{check_pack, check_page, new_disk};
use super::page::{self, Page};
use super::{Body, DIRECTORIES, Entry, Packs, Root, Special, Trees, empty_listing, listing_id};
use crate::folder::FileSystem;
use crate::folder::attributes::{Attributes, Blob};
use crate::merge::{ContentId, ListingId, RelPath, WallTime};

/// The page of [`each_kind`]. After the kind of the page, each row has an entry.
const PAGE: &str = "01
    01 61 30 a403 0100000000000000 e807 07 8010 01 06 757365722e6b 01 76 0807060504030201 ac02 {file}
    01 62 01 ed03 ffffffffffffffff 03 {directory}
    01 63 02 ff03 0000000000000000 02 2e2e
    01 64 03 00 0000000000000000
    01 65 04 00 0000000000000000 00 00
    01 ff 05 00 0000000000000000 08 8101";

fn entry(name: &[u8], mode: u32, body: Body) -> Entry {
    Entry { name: name.into(), mode, mtime: WallTime(0), attributes: None, link: None, body }
}

fn each_kind() -> Vec<Entry> {
    let extended = BTreeMap::from([(Blob(b"user.k".to_vec()), Blob(b"v".to_vec()))]);
    vec![
        Entry {
            mtime: WallTime(1),
            attributes: Some(Attributes { user: 1000, group: 7, special: 0o4000, lacking: 0, extended }),
            link: Some(0x0102_0304_0506_0708),
            ..entry(b"a", 0o644, Body::File { size: 300, content: ContentId([0x11; 32]) })
        },
        Entry {
            mtime: WallTime(-1),
            ..entry(b"b", 0o755, Body::Directory { listing: ListingId([0x22; 32]), files: 3 })
        },
        entry(b"c", 0o777, Body::Symlink { target: (*b"..").into() }),
        entry(b"d", 0, Body::Special(Special::Fifo)),
        entry(b"e", 0, Body::Special(Special::CharacterDevice { major: 0, minor: 0 })),
        entry(b"\xff", 0, Body::Special(Special::BlockDevice { major: 8, minor: 129 })),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

fn golden_page() -> String {
    PAGE.replace("{file}", &"11".repeat(32)).replace("{directory}", &"22".repeat(32)).split_whitespace().collect()
}

/// The index of a split listing comes last.
fn pages(entries: &[Entry]) -> Vec<Vec<u8>> {
    let mut pages = Vec::new();
    page::encode(&Vec::from_iter(entries), |_, page| pages.push(page));
    pages
}

fn fifos(count: usize) -> Vec<Entry> {
    (0..count).map(|number| entry(format!("{number:04}").as_bytes(), 0, Body::Special(Special::Fifo))).collect()
}

#[test]
fn page_has_its_golden_bytes() {
    assert_eq!(Vec::from_iter(pages(&each_kind()).iter().map(|page| hex(page))), [golden_page()]);
    assert_eq!(
        [listing_id(&each_kind()), empty_listing()].map(|id| hex(&id.0)),
        [
            "46c9382620de6ebde667c347e4e0ac04da99ed0def768b90561a49bc760c87d4",
            "48fc721fbbc172e0925fa27af1671de225ba927134802998b10a1568a188652b"
        ]
    );
}

#[test]
fn large_listing_is_split_at_its_golden_names() {
    assert_eq!(pages(&fifos(1024)).len(), 1);
    let Ok(Page::Index(parts)) = Page::decode(&pages(&fifos(3000)).pop().unwrap()) else { panic!("it has no index") };
    let names = Vec::from_iter(parts.iter().map(|part| String::from_utf8_lossy(&part.first_name)));
    assert_eq!(names.join(" "), "0000 0378 1215 2472 2831");
    assert_eq!(hex(&listing_id(&fifos(3000)).0), "550081f7ed0f011f9dcaf15748744aea3bb2188e8deaf6ae5b5b06d0c8f0b779");
}

#[test]
fn pack_has_its_golden_name_and_bytes_in_both_copies() {
    let disk = new_disk();
    let mut packs = Packs::default();
    let id = packs.add(&disk, &each_kind());
    packs.write(&disk).unwrap();
    let index = format!("{} 0000000000000000 ae000000 0100000000000000", hex(&id.0)).replace(' ', "");
    for directory in DIRECTORIES {
        let bytes = disk.contents(&RelPath::private(&format!("{directory}/5f27771bf114775368b165d7402f119c.pack")));
        assert_eq!(hex(&bytes), golden_page() + &index);
    }
}

fn random_bytes(rng: &mut ChaCha8Rng, max_len: u32) -> Vec<u8> {
    (0..=rng.next_u32() % max_len).map(|_| b'0' + (rng.next_u32() % 208) as u8).collect()
}

/// Returns numbers of all lengths.
fn random_number(rng: &mut ChaCha8Rng) -> u64 {
    rng.next_u64() >> (1 + rng.next_u32() % 63)
}

fn random_listing(rng: &mut ChaCha8Rng, count: usize) -> Vec<Entry> {
    let mut entries = BTreeMap::new();
    for _ in 0..count {
        let number = random_number(rng);
        let body = match rng.next_u32() % 4 {
            0 => Body::File { size: number, content: ContentId([number as u8; 32]) },
            1 => Body::Directory { listing: empty_listing(), files: number },
            2 => Body::Symlink { target: random_bytes(rng, 200).into() },
            _ => Body::Special(Special::BlockDevice { major: number as u32, minor: rng.next_u32() }),
        };
        let mut entry = entry(&random_bytes(rng, 12), rng.next_u32() & 0o777, body);
        entry.mtime = WallTime(rng.next_u64().cast_signed());
        entry.link = rng.next_u32().is_multiple_of(2).then_some(number);
        if rng.next_u32().is_multiple_of(2) {
            let extended = (0..number % 3).map(|_| (Blob(random_bytes(rng, 9)), Blob(random_bytes(rng, 9)))).collect();
            let special = rng.next_u32() & 0o7000;
            entry.attributes = Some(Attributes { user: number as u32, group: 0, special, lacking: 0, extended });
        }
        entries.insert(entry.name.clone(), entry);
    }
    entries.into_values().collect()
}

#[test]
fn random_listings_survive_a_pack_and_each_name_is_found() {
    let mut rng = ChaCha8Rng::seed_from_u64(0);
    for count in [0, 1, 2, 50, 1000, 2500] {
        let entries = random_listing(&mut rng, count);
        let disk = new_disk();
        let mut packs = Packs::default();
        let id = packs.add(&disk, &entries);
        let root = Root::add(&mut packs, &disk, Entry::bare_directory(b"any", id));
        packs.write(&disk).unwrap();
        let packs = Packs::open(&disk).unwrap();
        let trees = Trees { disk: &disk, packs: &packs };
        assert_eq!(id, listing_id(&entries));
        assert_eq!(trees.listing(id).unwrap(), entries);
        for entry in entries.iter().step_by(count / 20 + 1) {
            assert_eq!(trees.find(root, &RelPath::root().join(&entry.name).unwrap()).unwrap().as_ref(), Some(entry));
        }
    }
}

#[test]
fn removal_from_a_large_listing_replaces_one_page_and_the_index() {
    let mut entries = fifos(5000);
    let before = pages(&entries);
    entries.remove(2500);
    assert_eq!(pages(&entries).iter().filter(|page| !before.contains(page)).count(), 2);
}

#[test]
fn damaged_pages_and_packs_are_rejected_or_valid() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for _ in 0..300 {
        let entries = random_listing(&mut rng, 3);
        let disk = new_disk();
        let mut packs = Packs::default();
        packs.add(&disk, &entries);
        packs.write(&disk).unwrap();
        let directory = RelPath::private(DIRECTORIES[0]);
        let name = disk.names(&directory).unwrap().remove(0);
        let mut pack = disk.contents(&directory.with_suffix(&[b"/", &*name].concat()));
        let mut page = pages(&entries).remove(0);
        for bytes in [&mut pack, &mut page] {
            let position = rng.next_u32() as usize % bytes.len();
            bytes[position] = rng.next_u32() as u8;
        }
        check_pack(&pack);
        check_page(&page);
    }
}
