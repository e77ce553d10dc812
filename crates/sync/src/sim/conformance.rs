//! Runs the same random calls on a real disk and on the simulated disk, and checks that the results and errors are equal.

use std::io;

use proptest::prelude::*;
use tempfile::TempDir;

use super::disk::{Quirks, SimDisk};
use crate::folder::testing::{run_unprivileged, skips_portable};
use crate::folder::{Disk, FileSystem, Kind, Stat};
use crate::merge::{RelPath, WallTime};

#[derive(Clone, Debug)]
pub(crate) enum Call {
    List(RelPath),
    Stat(RelPath),
    ReadLink(RelPath),
    Read(RelPath),
    WriteToReadOnlyHandle(RelPath),
    Create(RelPath, Vec<(u16, Vec<u8>)>, u32, i64),
    SetMode(RelPath, u32),
    SetMtime(RelPath, i64),
    SyncDirectory(RelPath),
    MakeDirectory(RelPath, u32),
    MakeSymlink(RelPath, &'static str),
    Exchange(RelPath, RelPath),
    RenameNew(RelPath, RelPath),
    RenameOver(RelPath, RelPath),
    RemoveFile(RelPath),
    RemoveDirectory(RelPath),
    WriteInto(RelPath),
}

/// Generates paths of one to three components, each `a` or `b`. With so few paths, random calls often access the same one.
fn path() -> impl Strategy<Value = RelPath> {
    proptest::collection::vec(prop_oneof![Just("a"), Just("b")], 1..4)
        .prop_map(|names| RelPath::new(names.join("/").into_bytes()).unwrap())
}

fn mode() -> impl Strategy<Value = u32> {
    prop_oneof![4 => Just(0o755), 1 => Just(0o555), 1 => Just(0o4755), 1 => 0..0o1000u32]
}

pub(crate) fn call() -> impl Strategy<Value = Call> {
    let parts = proptest::collection::vec((any::<u16>(), proptest::collection::vec(any::<u8>(), 0..10)), 0..3);
    prop_oneof![
        1 => path().prop_map(Call::List),
        1 => path().prop_map(Call::Stat),
        1 => path().prop_map(Call::ReadLink),
        1 => path().prop_map(Call::Read),
        1 => path().prop_map(Call::WriteToReadOnlyHandle),
        3 => (path(), parts, mode(), 0..1000i64).prop_map(|(path, parts, mode, mtime)| Call::Create(path, parts, mode, mtime)),
        1 => (path(), mode()).prop_map(|(path, mode)| Call::SetMode(path, mode)),
        1 => (path(), 0..1000i64).prop_map(|(path, mtime)| Call::SetMtime(path, mtime)),
        1 => path().prop_map(Call::SyncDirectory),
        4 => (path(), mode()).prop_map(|(path, mode)| Call::MakeDirectory(path, mode)),
        1 => (path(), prop_oneof![Just("a"), Just("/"), Just("")]).prop_map(|(path, target)| Call::MakeSymlink(path, target)),
        2 => (path(), path()).prop_map(|(a, b)| Call::Exchange(a, b)),
        2 => (path(), path()).prop_map(|(from, to)| Call::RenameNew(from, to)),
        2 => (path(), path()).prop_map(|(from, to)| Call::RenameOver(from, to)),
        1 => path().prop_map(Call::RemoveFile),
        1 => path().prop_map(Call::RemoveDirectory),
        1 => path().prop_map(Call::WriteInto),
    ]
}

/// Formats the metadata that must be equal on the real and the simulated disk. Omits directory sizes, and times that the test did not set.
fn format_stat(stat: &Stat) -> String {
    let Stat { kind, size, mode, mtime, links, .. } = *stat;
    match kind {
        Kind::File | Kind::Symlink => {
            let mtime = Some(mtime.0).filter(|mtime| *mtime < 1000);
            format!("{kind:?} {size} {mode:o} {mtime:?} {links}")
        }
        Kind::Directory | Kind::Other(_) => format!("{kind:?} {mode:o}"),
    }
}

pub(crate) fn run_call<F: FileSystem>(disk: &F, call: &Call) -> io::Result<String> {
    match call {
        Call::List(path) => {
            let all = disk.list(path)?;
            Ok(all.iter().map(|(name, stat)| format!("{} {}, ", name.escape_ascii(), format_stat(stat))).collect())
        }
        Call::Stat(path) => disk.stat(path).map(|stat| format_stat(&stat)),
        Call::ReadLink(path) => disk.read_link(path).map(|target| target.escape_ascii().to_string()),
        Call::Read(path) => {
            let file = disk.open(path)?;
            let size = disk.stat_file(&file)?.size;
            let mut all = Vec::new();
            while let Some(data) = disk.next_data(&file, all.len() as u64)? {
                all.resize(data.start as usize, 0);
                let mut bytes = vec![0; (data.end - data.start) as usize + 1];
                let read = disk.read_at(&file, &mut bytes, data.start)?;
                assert!(read == bytes.len() || (data.end == size && read + 1 == bytes.len()));
                all.extend_from_slice(&bytes[..bytes.len() - 1]);
            }
            all.resize(size as usize, 0);
            Ok(blake3::hash(&all).to_string())
        }
        Call::WriteToReadOnlyHandle(path) => {
            let file = disk.open(path)?;
            disk.set_len(&file, 0).unwrap_err();
            disk.write_at(&file, b"x", 0).map(|()| String::new())
        }
        Call::Create(path, parts, mode, mtime) => {
            let file = disk.create(path)?;
            for (offset, bytes) in parts {
                disk.write_at(&file, bytes, u64::from(*offset))?;
                disk.set_len(&file, u64::from(*offset) + 3)?;
            }
            disk.set_attributes(&file, *mode, WallTime(*mtime))?;
            disk.sync(&file)?;
            disk.stat_file(&file).map(|stat| format_stat(&stat))
        }
        call => change(disk, call).map(|()| String::new()),
    }
}

fn change<F: FileSystem>(disk: &F, call: &Call) -> io::Result<()> {
    match call {
        Call::SetMode(path, mode) => disk.set_mode(path, *mode),
        Call::SetMtime(path, mtime) => disk.set_mtime(path, WallTime(*mtime)),
        Call::SyncDirectory(path) => disk.sync_directory(path),
        Call::MakeDirectory(path, mode) => disk.make_directory(path, *mode),
        Call::MakeSymlink(path, target) => disk.make_symlink(path, target.as_bytes()),
        Call::Exchange(a, b) => disk.exchange(a, b),
        Call::RenameNew(from, to) => disk.rename_new(from, to),
        Call::RenameOver(from, to) => disk.rename_over(from, to),
        Call::RemoveFile(path) => disk.remove_file(path),
        Call::RemoveDirectory(path) => disk.remove_directory(path),
        Call::WriteInto(path) => disk.write_into(&path.parent().unwrap(), || disk.remove_file(path)),
        other => unreachable!("{other:?} changes nothing"),
    }
}

/// Makes all directories writable, so that the test can remove them.
fn make_writable(disk: &Disk, directory: &RelPath) {
    for (name, stat) in disk.list(directory).unwrap() {
        if stat.kind == Kind::Directory {
            let path = directory.join(&name).unwrap();
            disk.set_mode(&path, 0o700).unwrap();
            make_writable(disk, &path);
        }
    }
}

fn compare(real: &Disk, calls: &[Call]) -> Result<(), TestCaseError> {
    let simulated = SimDisk::new(Quirks::default());
    simulated.set_now(WallTime(i64::MAX));
    for call in calls {
        let real = run_call(real, call);
        let simulated = run_call(&simulated, call);
        let kind = |error: io::Error| (error.kind(), error.raw_os_error());
        prop_assert_eq!(simulated.map_err(kind), real.map_err(kind), "simulated, real: {:?}", call);
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn simulated_disk_behaves_like_real_disk() {
    if skips_portable("its error codes") {
        return;
    }
    let place = TempDir::new().unwrap();
    run_unprivileged(|| {
        let calls = proptest::collection::vec(call(), 1..60);
        proptest!(ProptestConfig::with_cases(200), |(calls in calls, is_old: bool)| {
            let directory = TempDir::new_in(place.path()).unwrap();
            let real = Disk::open(directory.path()).unwrap();
            let real = if is_old { real.without_openat2() } else { real };
            let same = compare(&real, &calls);
            make_writable(&real, &RelPath::root());
            same?;
        });
    });
}
