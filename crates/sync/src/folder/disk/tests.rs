use std::os::unix::fs::{PermissionsExt, symlink};

use tempfile::TempDir;

use super::*;
use crate::folder::is_absent;
use crate::folder::testing::{make_fifo, run_unprivileged, skip};
use crate::sim::net::path;

/// A temporary `root` directory, and a sibling directory `outside` that the code under test must never access.
struct Fixture {
    _all: TempDir,
    root: PathBuf,
    outside: PathBuf,
}

impl Fixture {
    fn new() -> Self {
        let all = TempDir::new().unwrap();
        let root = all.path().join("root");
        let outside = all.path().join("outside");
        std::fs::create_dir_all(root.join("a/b")).unwrap();
        std::fs::create_dir_all(root.join(".sync/tmp")).unwrap();
        std::fs::create_dir_all(outside.join("b")).unwrap();
        std::fs::write(outside.join("secret"), "secret").unwrap();
        std::fs::write(root.join("file"), "file").unwrap();
        Self { _all: all, root, outside }
    }

    /// Opens the root directory twice: once with `openat2`, and once with the fallback for old kernels.
    fn disks(&self) -> [Disk; 2] {
        let disk = Disk::open(&self.root).unwrap();
        assert!(!disk.has_openat2 || netbelt_os::has_linux_calls());
        if !disk.has_openat2 && netbelt_os::has_linux_calls() {
            skip("openat2, for a part");
        }
        [disk, Disk::open(&self.root).unwrap().without_openat2()]
    }
}

#[test]
fn symlinks_are_not_followed_in_any_path_component() {
    let place = Fixture::new();
    symlink(&place.outside, place.root.join("way")).unwrap();
    symlink("a", place.root.join("inner")).unwrap();
    symlink(place.outside.join("secret"), place.root.join("end")).unwrap();
    for disk in place.disks() {
        for linked_path in ["way/secret", "way/b/c", "inner/b"].map(path) {
            let new = path("a/new");
            let file = disk.create(&path("mine")).unwrap();
            drop(file);
            let refused = [
                disk.stat(&linked_path).map(drop),
                disk.open(&linked_path).map(drop),
                disk.create(&linked_path).map(drop),
                disk.list(&linked_path).map(drop),
                disk.read_link(&linked_path).map(drop),
                disk.set_mode(&linked_path, 0o777),
                disk.set_mtime(&linked_path, WallTime(0)),
                disk.make_directory(&linked_path, 0o755),
                disk.make_symlink(&linked_path, b"x"),
                disk.exchange(&linked_path, &path("mine")),
                disk.rename_new(&linked_path, &new),
                disk.rename_new(&path("mine"), &linked_path),
                disk.rename_over(&path("mine"), &linked_path),
                disk.remove_file(&linked_path),
                disk.remove_directory(&linked_path),
            ];
            for (number, refused) in refused.into_iter().enumerate() {
                assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::NotADirectory, "call {number} at {linked_path}");
            }
            disk.remove_file(&path("mine")).unwrap();
        }
        assert_eq!(disk.stat(&path("end")).unwrap().kind, Kind::Symlink);
        assert_eq!(disk.open(&path("end")).unwrap_err().kind(), io::ErrorKind::InvalidInput);
        assert_eq!(disk.list(&path("inner")).unwrap_err().kind(), io::ErrorKind::NotADirectory);
        assert_eq!(disk.set_mode(&path("end"), 0o777).unwrap_err().kind(), io::ErrorKind::Unsupported);
        disk.set_mtime(&path("end"), WallTime(5)).unwrap();
    }
    assert_eq!(std::fs::read(place.outside.join("secret")).unwrap(), b"secret");
    assert_ne!(std::fs::metadata(place.outside.join("secret")).unwrap().permissions().mode() & 0o777, 0o777);
}

#[test]
fn directory_is_not_modified_after_being_moved_out_of_root() {
    let place = Fixture::new();
    for (number, disk) in place.disks().into_iter().enumerate() {
        drop(disk.create(&path("a/b/one")).unwrap());
        let away = place.outside.join(number.to_string());
        std::fs::rename(place.root.join("a"), &away).unwrap();
        assert!(is_absent(&disk.create(&path("a/b/two")).unwrap_err()));
        assert!(is_absent(&disk.remove_file(&path("a/b/one")).unwrap_err()));
        assert!(away.join("b/one").exists());
        std::fs::create_dir_all(place.root.join("a/b")).unwrap();
    }
}

#[test]
fn directory_cache_is_invalidated_by_rename() {
    let place = Fixture::new();
    for disk in place.disks() {
        let old = RelPath::private("tmp/1");
        let new = RelPath::private("tmp/2");
        let inside = |name| RelPath::private(&format!("tmp/{name}/x"));
        disk.make_directory(&old, 0o755).unwrap();
        drop(disk.create(&inside(1)).unwrap());
        disk.rename_new(&old, &new).unwrap();
        assert!(is_absent(&disk.stat(&inside(1)).unwrap_err()));
        disk.make_directory(&old, 0o755).unwrap();
        disk.exchange(&old, &new).unwrap();
        disk.remove_file(&inside(1)).unwrap();
        disk.remove_directory(&old).unwrap();
        disk.remove_directory(&new).unwrap();
    }
}

#[test]
fn paths_longer_than_path_max_are_supported() {
    let place = Fixture::new();
    for disk in place.disks() {
        let mut deep = path("deep");
        disk.make_directory(&deep, 0o755).unwrap();
        while deep.as_bytes().len() < 10_000 {
            deep = deep.join(&[b'x'; 250]).unwrap();
            disk.make_directory(&deep, 0o755).unwrap();
        }
        let file = deep.join(b"file").unwrap();
        disk.write_at(&disk.create(&file).unwrap(), b"deep", 0).unwrap();
        assert_eq!(disk.list(&deep).unwrap()[0].1.size, 4);
        disk.rename_new(&file, &path("up")).unwrap();
        disk.remove_file(&path("up")).unwrap();
        for directory in [deep.clone()].into_iter().chain(deep.ancestors()).filter(|path| !path.is_root()) {
            disk.remove_directory(&directory).unwrap();
        }
    }
}

#[test]
fn fifo_and_socket_are_rejected_without_blocking() {
    let place = Fixture::new();
    make_fifo(&place.root.join("fifo"));
    let _socket = std::os::unix::net::UnixListener::bind(place.root.join("socket")).unwrap();
    for disk in place.disks() {
        for (name, kind) in [("fifo", "a FIFO"), ("socket", "a socket")] {
            assert_eq!(disk.stat(&path(name)).unwrap().kind, Kind::Other(kind));
            assert_eq!(disk.open(&path(name)).unwrap_err().kind(), io::ErrorKind::InvalidInput, "{name}");
        }
        assert_eq!(disk.open(&path("a")).unwrap_err().kind(), io::ErrorKind::InvalidInput);
        assert_eq!(disk.open(&RelPath::root()).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}

#[test]
fn permission_error_is_not_treated_as_missing_file() {
    let place = Fixture::new();
    let disk = Disk::open(&place.root).unwrap();
    drop(disk.create(&path("a/b/file")).unwrap());
    disk.set_mode(&path("a/b"), 0).unwrap();
    run_unprivileged(|| {
        for error in [disk.stat(&path("a/b/file")).unwrap_err(), disk.list(&path("a/b")).unwrap_err()] {
            assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
            assert!(!is_absent(&error));
        }
        std::fs::set_permissions(place.root.join("a/b"), PermissionsExt::from_mode(0o400)).unwrap();
        assert!(disk.list(&path("a/b")).is_err(), "names without what they stand for are not all of it");
    });
}

#[test]
fn read_only_directory_keeps_its_mode_after_write() {
    let place = Fixture::new();
    let disk = Disk::open(&place.root).unwrap();
    std::fs::set_permissions(place.root.join("a/b"), PermissionsExt::from_mode(0o2555)).unwrap();
    run_unprivileged(|| {
        let directory = path("a/b");
        let file = path("a/b/file");
        assert_eq!(disk.create(&file).unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        drop(disk.write_into(&directory, || disk.create(&file)).unwrap());
        assert_eq!(disk.stat(&directory).unwrap().mode, 0o2555);
        let again = disk.write_into(&directory, || disk.create(&file));
        assert_eq!(again.unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(disk.stat(&directory).unwrap().mode, 0o2555);
        disk.set_mode(&file, 0).unwrap();
        assert_eq!(disk.stat(&file).unwrap().mode, 0, "the mode of a file that nobody may open is set all the same");
    });
}

#[test]
fn setuid_and_setgid_bits_are_cleared_on_files() {
    let place = Fixture::new();
    let disk = Disk::open(&place.root).unwrap();
    let file = disk.create(&path("program")).unwrap();
    disk.set_attributes(&file, 0o6755, WallTime(-1)).unwrap();
    let stat = disk.stat_file(&file).unwrap();
    assert_eq!((stat.mode, stat.mtime), (0o755, WallTime(-1)));
    std::fs::set_permissions(place.root.join("program"), PermissionsExt::from_mode(0o4755)).unwrap();
    disk.set_mode(&path("program"), 0o7711).unwrap();
    assert_eq!(disk.stat(&path("program")).unwrap().mode, 0o711);
}

#[test]
fn new_file_version_inherits_owner_and_attributes() {
    let place = Fixture::new();
    let disk = Disk::open(&place.root).unwrap();
    let old = File::open(place.root.join("file")).unwrap();
    let new = disk.create(&path("new")).unwrap();
    // A POSIX ACL in format version 2, with entries for the owner, user 1, the group, the mask and others.
    let access = [(1_u16, 6_u16, u32::MAX), (2, 4, 1), (4, 4, u32::MAX), (0x10, 4, u32::MAX), (0x20, 0, u32::MAX)];
    let entry = |(tag, rights, id): &(u16, u16, u32)| {
        [&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat()
    };
    let list = [&2_u32.to_le_bytes()[..], &access.iter().flat_map(entry).collect::<Vec<_>>()].concat();
    let attributes = [("user.note", &b"kept"[..]), ("system.posix_acl_access", &list)];
    let is_set = |(name, value): &(&str, &[u8])| fs::fsetxattr(&old, *name, value, fs::XattrFlags::empty()).is_ok();
    let set: Vec<_> = attributes.into_iter().filter(is_set).collect();
    if set.len() < 2 {
        skip("extended attributes and ACLs in TMPDIR, for a part");
    }
    let is_root = rustix::process::geteuid().is_root();
    if is_root {
        std::os::unix::fs::chown(place.root.join("file"), Some(12), Some(34)).unwrap();
    } else {
        skip("root, for a part");
    }
    disk.copy_unsynchronised(&path("file"), &path("new"));
    for (name, value) in set {
        let mut found = [0; 100];
        let len = fs::fgetxattr(&new, name, &mut found[..]).unwrap();
        assert_eq!(&found[..len], value, "{name}");
    }
    let stat = new.metadata().unwrap();
    let owner = std::os::unix::fs::MetadataExt::uid(&stat);
    assert_eq!(owner, if is_root { 12 } else { rustix::process::geteuid().as_raw() });
}

#[test]
fn rename_fallback_does_not_overwrite_existing_file() {
    let place = Fixture::new();
    let disk = Disk::open(&place.root).unwrap();
    for (from, to, done) in [("file", "a", false), ("a/b", "file", false), ("file", "new", true), ("a/b", "c", true)] {
        let renamed = disk.rename_new_fallback(&path(from), &path(to));
        assert_eq!(
            renamed.map_err(|error| error.kind()),
            if done { Ok(()) } else { Err(io::ErrorKind::AlreadyExists) }
        );
        assert_eq!(disk.find(&path(from)).unwrap().is_none(), done, "{from} to {to}");
    }
    assert_eq!(disk.stat(&path("new")).unwrap().links, 1);
}

#[test]
fn sparse_file_is_copied_exactly() {
    let place = Fixture::new();
    let disk = Disk::open(&place.root).unwrap();
    let file = disk.create(&path("holes")).unwrap();
    disk.set_len(&file, 10 << 20).unwrap();
    disk.write_at(&file, b"data", 5 << 20).unwrap();
    let data = disk.next_data(&file, 0).unwrap().unwrap();
    assert!(data.contains(&(5 << 20)), "{data:?}");
    assert_eq!(data.end - data.start < 1 << 20, netbelt_os::has_linux_calls(), "{data:?}");
    assert_eq!(disk.next_data(&file, data.end).unwrap(), None);
    for (range, offset) in [(0..10 << 20, 0), ((5 << 20) - 3..(5 << 20) + 9000, 1), ((5 << 20) + 1..(6 << 20), 4097)] {
        let copy = disk.create(&path("copy")).unwrap();
        disk.copy(&file, range.clone(), &copy, offset).unwrap();
        let from = std::fs::read(place.root.join("holes"));
        let to = std::fs::read(place.root.join("copy"));
        assert!(from.unwrap()[range.start as usize..range.end as usize] == to.unwrap()[offset as usize..]);
        disk.remove_file(&path("copy")).unwrap();
    }
    let past_the_end = disk.copy(&file, 0..11 << 20, &disk.create(&path("copy")).unwrap(), 0);
    assert_eq!(past_the_end.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
#[cfg(target_os = "linux")]
fn directories_create_alike_unless_one_is_setgid() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let [a, b] = ["a", "b"].map(|name| RelPath::new(name).unwrap());
    for path in [&a, &b] {
        disk.make_directory(path, 0o755).unwrap();
    }
    let has_flags = fs::ioctl_getflags(&disk.root).is_ok();
    assert_eq!(disk.creates_alike(&a, &b), has_flags && netbelt_os::has_linux_calls());
    fs::chmod(root.path().join("a"), 0o2755.into()).unwrap();
    assert!(!disk.creates_alike(&a, &b));
}

#[test]
fn file_counts_as_open_unless_it_is_known_to_have_no_writer() {
    let place = Fixture::new();
    let disk = Disk::open(&place.root).unwrap();
    let _writer = disk.create(&path("written")).unwrap();
    // A child of another test could inherit a descriptor for writing, so this file never has one.
    let unwritten =
        fs::open(place.root.join("read"), OFlags::CREATE | OFlags::RDONLY | OFlags::CLOEXEC, Mode::RUSR).unwrap();
    let files = [disk.open(&path("written")).unwrap(), unwritten.into()];
    assert_eq!(disk.have_writers(&files), [true, !os::can_find_writers()]);
}

#[test]
fn directory_that_was_used_is_not_followed_out_of_the_root() {
    let place = Fixture::new();
    let disks = place.disks();
    std::fs::write(place.root.join("a/b/file"), "").unwrap();
    assert!(disks.iter().all(|disk| disk.open(&path("a/b/file")).is_ok()));
    std::fs::rename(place.root.join("a"), place.outside.join("a")).unwrap();
    symlink(place.outside.join("a"), place.root.join("a")).unwrap();
    assert!(disks.iter().all(|disk| is_absent(&disk.open(&path("a/b/file")).unwrap_err())));
}

#[test]
fn new_file_gets_the_default_acl_of_its_directory_and_an_update_keeps_its_own() {
    const ACCESS: &str = "system.posix_acl_access";
    let fixture = Fixture::new();
    let disk = Disk::open(&fixture.root).unwrap();
    let set_default = |directory: &str, user: u32| {
        // The owner, one user, the group, the mask and the others may all read and write.
        let entry = |tag: u8| [[tag, 0, 6, 0], if tag == 2 { user } else { u32::MAX }.to_le_bytes()].concat();
        let acl = [vec![2, 0, 0, 0], [1, 2, 4, 0x10, 0x20].map(entry).concat()].concat();
        fs::setxattr(fixture.root.join(directory), "system.posix_acl_default", &acl, fs::XattrFlags::empty())
    };
    if !netbelt_os::IS_LINUX || set_default("a", 4321).and_then(|()| set_default(".sync/tmp", 1234)).is_err() {
        return skip("ACLs");
    }
    let acl_of = |file: &File| {
        let mut acl = [0; 100];
        fs::fgetxattr(file, ACCESS, &mut acl[..]).ok().map(|len| acl[..len].to_vec())
    };
    for (number, directory) in ["a", "a/b"].into_iter().enumerate() {
        let temp = RelPath::private(&format!("tmp/{number}"));
        let [arriving, created] = [&temp, &path(&format!("{directory}/own"))].map(|at| disk.create(at).unwrap());
        for file in [&arriving, &created] {
            disk.set_attributes(file, 0o640, WallTime(0)).unwrap();
        }
        disk.inherit(&path(directory), &temp);
        assert_eq!((acl_of(&arriving).is_some(), disk.stat(&temp).unwrap().mode), (directory == "a", 0o640));
        assert_eq!(acl_of(&arriving), acl_of(&created), "{directory}");
        disk.copy_unsynchronised(&path("file"), &temp);
        assert_eq!(acl_of(&arriving), None);
    }
}
