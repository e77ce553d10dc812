//! Tests of the planning of disk updates. The steps run on an in-memory disk that rejects the same operations as a real disk.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;

use super::super::*;
use super::peer::{Files, apply_step};
use super::{DIRECTORY, author, file, is_long, path};

/// Returns a history whose tree has exactly these entries.
fn tree(entries: &BTreeMap<RelPath, Entry>) -> History {
    let changes = entries.iter().map(|(path, entry)| Change::new(path.clone(), Some(entry.clone()), Vec::new()));
    let mut history = History::new();
    if !entries.is_empty() {
        history.add(Batch::unsealed(author(1), None, WallTime(9), changes.collect())).unwrap();
    }
    history
}

fn on_disk(entries: &BTreeMap<RelPath, Entry>) -> Files {
    entries.iter().map(|(path, entry)| (path.clone(), OnDisk { entry: entry.clone(), base: Vec::new() })).collect()
}

fn entries(disk: &Files) -> BTreeMap<RelPath, Entry> {
    disk.iter().map(|(path, on_disk)| (path.clone(), on_disk.entry.clone())).collect()
}

/// Generates a random tree of files, links and directories. It uses few names and contents, so two trees often have the same file under
/// different names.
fn directory() -> impl Strategy<Value = BTreeMap<RelPath, Entry>> {
    let name = || proptest::sample::select(vec!["a", "b", "c", "d"]);
    let entry = prop_oneof![
        6 => (1u8..7, 1i64..3).prop_map(|(content, time)| file(content, time)),
        1 => Just(DIRECTORY),
        1 => Just(Entry::Symlink { target: b"a".as_slice().into() }),
    ];
    vec((vec(name(), 1..4), entry), 0..16).prop_map(|wanted| {
        let mut entries = BTreeMap::new();
        for (names, entry) in wanted {
            let path = path(&names.join("/"));
            let parents: Vec<_> = path.ancestors().filter(|parent| !parent.is_root()).collect();
            if !entries.contains_key(&path)
                && parents.iter().all(|parent| entries.get(parent).is_none_or(Entry::is_directory))
            {
                entries.extend(parents.into_iter().map(|parent| (parent, DIRECTORY)));
                entries.insert(path, entry);
            }
        }
        entries
    })
}

proptest! {
    // With `NETBELT_LONG`, the tests run more than a million steps.
    #![proptest_config(ProptestConfig::with_cases(if is_long() { 200_000 } else { 2000 }))]

    #[test]
    #[ignore = "slow"]
    fn disk_reaches_target_state_despite_interruptions(
        have in directory(),
        want in directory(),
        stops in vec(0usize..12, 0..4),
        lists_all_paths: bool,
    ) {
        let history = tree(&want);
        let mut disk = on_disk(&have);
        let differs = |path: &&RelPath| have.get(path) != want.get(path);
        let different: BTreeSet<_> = have.keys().chain(want.keys()).filter(differs).cloned().collect();
        // The caller may omit new parent directories and the children of removed directories. The planner must find these paths itself.
        let is_implied = |path: &RelPath| {
            let is_parent = want.get(path) == Some(&DIRECTORY) && want.keys().any(|other| other.is_below(path));
            let is_in_old = !want.contains_key(path) && path.ancestors().any(|parent| different.contains(&parent));
            !lists_all_paths && (is_parent || is_in_old)
        };
        let mut changed = different.clone();
        changed.retain(|path| !is_implied(path));

        for limit in stops.into_iter().chain([usize::MAX]) {
            let steps = plan(history.tree(), &disk, &changed);
            prop_assert!(steps.len() <= 2 * different.len(), "{:#?}", steps);
            for step in steps.iter().take(limit) {
                let done = apply_step(&mut disk, step.clone());
                prop_assert!(done.is_ok(), "{:?}: {:?} of {:#?}", done, step, steps);
            }
        }
        prop_assert_eq!(entries(&disk), want);
        prop_assert_eq!(plan(history.tree(), &disk, &changed), []);
    }

    #[test]
    #[ignore = "slow"]
    fn concurrent_user_edit_is_never_overwritten(have in directory(), want in directory(), nth: prop::sample::Index, is_new: bool) {
        let history = tree(&want);
        let seen = on_disk(&have);
        let mut disk = on_disk(&have);
        let places = if is_new { &want } else { &have };
        let places: Vec<_> = places.keys().filter(|path| {
            let is_open = path.parent().is_some_and(|parent| parent.is_root() || have.get(&parent) == Some(&DIRECTORY));
            is_open && have.get(path) != Some(&DIRECTORY)
        }).collect();
        if places.is_empty() {
            return Ok(());
        }
        let place = *nth.get(&places);
        disk.insert(place.clone(), OnDisk { entry: file(99, 99), base: Vec::new() });

        let changed = have.keys().chain(want.keys()).cloned().collect();
        for step in plan(history.tree(), &seen, &changed) {
            if apply_step(&mut disk, step).is_err() {
                break;
            }
        }
        prop_assert_eq!(&disk[place].entry, &file(99, 99));
    }
}

/// Plans the steps to rename `count` files. The closure `files` returns the old and the new name of each file. Returns the number of files
/// that the plan renames, and the number that it writes from scratch.
fn count_rename_steps(files: impl Fn(usize) -> (String, Option<String>), count: usize) -> (usize, usize) {
    let mut have = BTreeMap::new();
    let mut want = BTreeMap::new();
    let add = |entries: &mut BTreeMap<_, _>, name: &str, entry: &Entry| {
        let path = path(name);
        entries.extend(path.ancestors().filter(|parent| !parent.is_root()).map(|parent| (parent, DIRECTORY)));
        entries.insert(path, entry.clone());
    };
    for number in 0..count {
        let mut content = [0; 32];
        content[..8].copy_from_slice(&number.to_be_bytes());
        let entry = Entry::File { content: ContentId(content), size: 1, mode: 0o644, mtime: WallTime(1) };
        let (old, new) = files(number);
        add(&mut have, &old, &entry);
        if let Some(new) = new {
            add(&mut want, &new, &entry);
        }
    }
    let history = tree(&want);
    let mut disk = on_disk(&have);
    let steps = plan(history.tree(), &disk, &have.keys().chain(want.keys()).cloned().collect());
    for step in &steps {
        apply_step(&mut disk, step.clone()).unwrap();
    }
    assert_eq!(entries(&disk), want);
    let made = |step: &&Step| matches!(step, Step::Install { entry, .. } if !entry.is_directory());
    (steps.iter().filter(|step| matches!(step, Step::Move { .. })).count(), steps.iter().filter(made).count())
}

#[test]
#[ignore = "slow"]
fn files_are_not_copied_when_directory_is_renamed() {
    let ten_thousand = |file| (format!("old/{}/{file}", file % 7), Some(format!("new/{}/{file}", file % 7)));
    assert_eq!(count_rename_steps(ten_thousand, 10_000), (10_000, 0));
    // Rotation: day.0 becomes day.1, and so on. The last directory is deleted.
    let rotated = |file| {
        (format!("day.{}/{}", file % 5, file / 5), (file % 5 < 4).then(|| format!("day.{}/{}", file % 5 + 1, file / 5)))
    };
    assert_eq!(count_rename_steps(rotated, 500), (400, 0));
    // A cycle: each file gets the name of the next file, and the last file gets the name of the first.
    assert_eq!(count_rename_steps(|file| (format!("{file}"), Some(format!("{}", (file + 1) % 100))), 100), (99, 1));
}

#[test]
fn old_file_stays_until_its_replacement_is_written() {
    let have = BTreeMap::from([(path("a"), file(1, 1)), (path("b"), file(2, 1))]);
    let want = BTreeMap::from([(path("a"), file(3, 1)), (path("b"), file(2, 1)), (path("c"), file(1, 1))]);
    let history = tree(&want);
    let disk = on_disk(&have);
    let steps = plan(history.tree(), &disk, &have.keys().chain(want.keys()).cloned().collect());
    let installs = steps.iter().filter_map(|step| match step {
        Step::Install { path, instead_of, .. } => Some((path.to_string(), instead_of.clone())),
        _ => None,
    });
    // `c` is copied from `a` before `a` is overwritten.
    assert_eq!(installs.collect::<Vec<_>>(), [("c".into(), None), ("a".into(), Some(file(1, 1)))]);
}
