mod faults;
mod site;

use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};

use site::{Site, TIME, directory, entry, file, patch, symlink, upload};

use super::layout::stored;
use crate::backup::catalog::{Body, Ending, Entry, Head, Records, Special};
use crate::backup::destination::{Destination, Move};
use crate::engine::reverted_versions;
use crate::folder::testing::{manifest, random, run_unprivileged, skips_portable};
use crate::folder::{Disk, Manifest};
use crate::merge::WallTime;
use crate::sim::net::path;

const LARGE: usize = 1200 << 10;

impl Site<Disk> {
    fn stat(&self, name: &str) -> fs::Metadata {
        self.at(name).symlink_metadata().unwrap()
    }

    fn in_store(&self, bytes: &[u8]) -> std::path::PathBuf {
        self.at(&stored(manifest(bytes).content(), bytes.len() as u64).to_string())
    }

    /// Returns a line for each reverted file, with its path and its text.
    fn reverted(&self) -> Vec<String> {
        let lines = reverted_versions(&self.disk).unwrap().into_iter();
        lines.map(|line| format!("{} {}", line.path, fs::read_to_string(self.at(&line.kept)).unwrap())).collect()
    }
}

#[test]
fn run_builds_plain_copy_from_changes_in_any_order() {
    let site = Site::real();
    site.run(|lane, _| {
        upload(lane, "a/b/file", b"text")?;
        lane.put(&path("a/b"), &directory(0o750))?;
        lane.put(&path("a/link"), &symlink("b/file"))?;
        lane.put(&path("a/fifo"), &entry(0o600, Body::Special(Special::Fifo)))?;
        lane.put(&path("closed"), &directory(0o000))?;
        lane.delete(&path("never/there"))
    });
    assert_eq!(site.head(), "a a/b a/b/file a/fifo a/link closed");
    assert_eq!(site.plain(), "a a/b a/b/file a/link closed");
    assert_eq!(fs::read(site.at("a/link")).unwrap(), b"text");
    assert_eq!(
        ["a", "a/b", "a/b/file", "closed"].map(|name| site.stat(name).mode() & 0o777),
        [0o700, 0o750, 0o644, 0o500]
    );
    assert_eq!(site.stat("a/b/file").mtime_nsec(), TIME.0 % 1_000_000_000);
    let night = site.run(|_, _| Ok(()));
    assert!(night.survey.lost.is_empty() && night.warnings.is_empty());
}

#[test]
fn commit_without_difference_writes_nothing() {
    let site = Site::real();
    site.run(|lane, _| upload(lane, "file", b"text"));
    site.run(|lane, target| {
        let serial = Head::read(&site.disk)?.unwrap().serial;
        lane.adopt(&path("file"), &file(b"text"), &path("file"))?;
        target.commit()?;
        assert_eq!(Head::read(&site.disk)?.unwrap().serial, serial);
        Ok(())
    });
}

#[test]
fn kinds_replace_each_other_in_read_only_directories() {
    run_unprivileged(|| {
        let site = Site::real();
        site.run(|lane, _| {
            for name in ["d/file", "d/tree/x", "d/gone/x", "d/moved/x"] {
                upload(lane, name, name.as_bytes())?;
            }
            lane.put(&path("d/link"), &symlink("/"))?;
            ["d", "d/tree", "d/gone", "d/moved"].iter().try_for_each(|name| lane.put(&path(name), &directory(0o555)))
        });
        site.run(|lane, target| {
            target.move_directories(&[Move { from: path("d/moved"), to: path("new/moved") }])?;
            upload(lane, "d/file/x", b"1")?;
            upload(lane, "d/link/x", b"2")?;
            upload(lane, "d/tree", b"3")?;
            lane.delete(&path("d/gone"))
        });
        assert_eq!(site.head(), "d d/file d/file/x d/link d/link/x d/tree new new/moved new/moved/x");
        assert_eq!(site.plain(), site.head());
        assert_eq!(["d", "new/moved"].map(|name| site.stat(name).mode() & 0o777), [0o555; 2]);
        assert!(!site.in_store(b"d/moved/x").exists());
    });
}

#[test]
fn adopted_file_shares_data_only_with_equal_attributes() {
    let site = Site::real();
    site.run(|lane, _| upload(lane, "a", b"text").and_then(|()| upload(lane, "alone", b"other")));
    let inode = site.stat("alone").ino();
    let private = |bytes| Entry { mode: 0o600, mtime: WallTime(5), ..file(bytes) };
    site.run(|lane, _| {
        lane.adopt(&path("b"), &file(b"text"), &path("a"))?;
        lane.adopt(&path("c"), &private(b"text"), &path("a"))?;
        lane.adopt(&path("alone"), &private(b"other"), &path("alone"))?;
        lane.adopt(&path("second"), &file(b"other"), &path("alone"))
    });
    assert_eq!(["a", "c", "alone"].map(|name| site.stat(name).nlink()), [2, 1, 1]);
    assert_eq!(site.stat("alone").ino(), inode);
    site.run(|lane, _| lane.adopt(&path("a"), &private(b"text"), &path("a")));
    let modes = ["a", "b", "alone", "second"].map(|name| site.stat(name).mode() & 0o777);
    assert_eq!(modes, [0o600, 0o644, 0o600, 0o644]);
}

#[test]
fn large_old_version_is_reduced_and_can_still_be_adopted() {
    let site = Site::real();
    let old = random("old", LARGE);
    let new = [&old[..600_000], b"inserted", &old[600_000..]].concat();
    site.run(|lane, _| upload(lane, "log", &old));
    site.run(|lane, target| {
        assert!(patch(lane, "log", &new)? < LARGE / 3);
        target.commit()?;
        assert!(!site.in_store(&old).exists());
        site.assert_readable();
        lane.adopt(&path("log.1"), &file(&old), &path("log"))
    });
    assert!(fs::read(site.at("log")).unwrap() == new && fs::read(site.at("log.1")).unwrap() == old);
}

#[test]
fn upload_is_refused_if_it_differs_from_its_entry() {
    let site = Site::real().verifying();
    let night = site.try_run(|lane, _| {
        for (name, bytes) in [("forged", "fake"), ("long", "texts"), ("short", "tex")] {
            lane.begin_file(&path(name), 4)?;
            lane.write(bytes.as_bytes())?;
            lane.end_file(&file(b"text"), &manifest(b"text"))?;
        }
        lane.adopt(&path("unknown"), &file(b"text"), &path("nowhere"))
    });
    let refusals = night.unwrap().refusals;
    assert_eq!(Vec::from_iter(refusals.iter().map(|it| it.needs_whole_file)), [false, false, false, true]);
    assert_eq!([site.head(), site.plain()], ["", ""]);
}

#[test]
fn damaged_chunk_is_not_reused() {
    let site = Site::real();
    let old = random("old", LARGE);
    site.run(|lane, _| upload(lane, "file", &old));
    let night = site.try_run(|lane, _| {
        fs::File::options().write(true).open(site.at("file"))?.write_all_at(b"rot", 7)?;
        patch(lane, "file", &[&old[..], b"more"].concat()).map(drop)
    });
    assert!(night.unwrap().refusals[0].needs_whole_file);
}

#[test]
fn interrupted_upload_is_continued() {
    let bytes = random("large", LARGE);
    let shifted = [b"shifted", &bytes[..]].concat();
    for next in [&bytes, &shifted] {
        let site = Site::real();
        let killed = site.try_run(|lane, _| {
            lane.begin_file(&path("dir/large"), LARGE as u64)?;
            lane.write(&bytes[..LARGE - 1000])?;
            Err(std::io::Error::other("killed"))
        });
        assert!(killed.is_err());
        let night = site.run(|lane, _| patch(lane, "dir/large", next).map(|sent| assert!(sent < LARGE / 2, "{sent}")));
        assert_eq!(Vec::from_iter(night.survey.partial), [path("dir/large")]);
        assert!(fs::read(site.at("dir/large")).unwrap() == *next);
        assert_eq!(fs::read_dir(site.at(".sync/partial")).unwrap().count(), 0);
    }
}

#[test]
fn holes_stay_in_uploads_and_copies() {
    if skips_portable("SEEK_HOLE") {
        return;
    }
    let site = Site::real().verifying();
    let bytes = [&b"data"[..], &vec![0; LARGE]].concat();
    site.run(|lane, target| {
        lane.begin_file(&path("sparse"), bytes.len() as u64)?;
        lane.write(b"data")?;
        lane.zeros(LARGE as u64)?;
        lane.end_file(&file(&bytes), &Manifest::default())?;
        target.commit()?;
        lane.adopt(&path("copy"), &Entry { mode: 0o600, ..file(&bytes) }, &path("sparse"))
    });
    assert!(site.stat("sparse").blocks() < 200 && site.stat("copy").blocks() < 200);
}

#[test]
fn foreign_changes_are_set_aside_unless_ignored() {
    let site = Site::real().ignoring("*.o");
    site.run(|lane, _| {
        lane.put(&path("link"), &symlink("edited"))?;
        ["edited", "removed", "chmod"].iter().try_for_each(|name| upload(lane, name, name.as_bytes()))
    });
    fs::write(site.at("edited"), "EDITED").unwrap();
    fs::remove_file(site.at("removed")).unwrap();
    fs::remove_file(site.at("link")).unwrap();
    fs::set_permissions(site.at("chmod"), fs::Permissions::from_mode(0o4777)).unwrap();
    for name in ["new/file", "build/x.o", "lost+found/1", "nested/.sync/key"] {
        fs::create_dir_all(site.at(name).parent().unwrap()).unwrap();
        fs::write(site.at(name), "own").unwrap();
    }
    let night =
        site.run(|lane, _| ["edited", "removed"].iter().try_for_each(|name| upload(lane, name, name.as_bytes())));
    assert_eq!(Vec::from_iter(night.survey.lost), [path("edited"), path("removed")]);
    assert_eq!(night.survey.foreign, ["edited", "new", "new/file"].map(path));
    assert_eq!(site.reverted(), ["edited EDITED", "new/file own"]);
    assert_eq!(night.warnings.len(), 2);
    assert_eq!(site.plain(), "build build/x.o chmod edited link lost+found lost+found/1 nested removed");
    assert_eq!(site.stat("chmod").mode() & 0o7777, 0o644);
    assert!(site.at("nested/.sync/key").exists() && !site.in_store(b"edited").exists());
}

#[test]
fn file_edited_during_run_does_not_enter_store_under_old_id() {
    let site = Site::real();
    site.run(|lane, _| upload(lane, "file", b"old"));
    let night = site.try_run(|lane, _| fs::write(site.at("file"), "own").and_then(|()| upload(lane, "file", b"new")));
    assert_eq!(night.unwrap().refusals, []);
    assert_eq!(site.reverted(), ["file own"]);
    assert!(!site.in_store(b"old").exists());
}

#[test]
fn leaving_file_replaces_damaged_copy_in_store() {
    let site = Site::real();
    site.run(|lane, _| upload(lane, "a", b"text").and_then(|()| upload(lane, "b", b"text")));
    site.run(|lane, _| lane.delete(&path("a")));
    fs::write(site.in_store(b"text"), "rust").unwrap();
    site.run(|lane, _| lane.delete(&path("b")));
    assert_eq!(fs::read(site.in_store(b"text")).unwrap(), b"text");
}

#[test]
fn adopted_files_that_a_run_removes_are_listed_as_reverted() {
    let site = Site::adopting(|top| {
        for name in ["same", "replaced", "deleted"] {
            fs::write(top.join(name), "found").unwrap();
        }
    });
    assert_eq!(site.head(), "deleted replaced same");
    site.run(|lane, _| {
        lane.adopt(&path("same"), &file(b"found"), &path("same"))?;
        upload(lane, "replaced", b"new")?;
        lane.delete(&path("deleted"))
    });
    assert_eq!(site.reverted(), ["deleted found", "replaced found"]);
}

#[test]
fn directory_with_ignored_file_does_not_become_a_file() {
    let site = Site::real().ignoring("*.o");
    site.run(|lane, _| upload(lane, "dir/file", b"text"));
    fs::write(site.at("dir/x.o"), "own").unwrap();
    assert_eq!(site.try_run(|lane, _| upload(lane, "dir", b"file")).unwrap().refused(), ["dir"]);
    assert_eq!([site.head(), site.plain()], ["dir", "dir dir/x.o"]);
    site.assert_readable();
}

#[test]
fn contradictory_changes_end_the_run_and_change_nothing() {
    let site = Site::real();
    site.run(|lane, _| upload(lane, "file", b"old"));
    let night = site.try_run(|lane, _| {
        upload(lane, "file", b"new")?;
        lane.adopt(&path("file"), &Entry { mode: 0o600, ..file(b"old") }, &path("file"))
    });
    assert!(night.is_err());
    site.run(|_, _| Ok(()));
    assert_eq!(fs::read(site.at("file")).unwrap(), b"old");
}

#[test]
fn interrupted_run_is_recorded_with_its_finished_batches() {
    let site = Site::real();
    let killed = site.try_run(|lane, target| {
        upload(lane, "committed", b"1")?;
        target.commit()?;
        upload(lane, "staged/file", b"2")?;
        Err(std::io::Error::other("killed"))
    });
    assert!(killed.is_err());
    site.run(|_, _| Ok(()));
    let records = Records::read(&site.disk).unwrap();
    let runs = Vec::from_iter(records.runs().map(|(_, run)| (run.ending, run.files)));
    assert_eq!(runs, [(Ending::Interrupted, 1), (Ending::Ended, 1)]);
    assert_eq!(fs::read_dir(site.at(".sync/new")).unwrap().count(), 0);
}

#[test]
fn lane_does_not_write_into_a_directory_that_a_batch_has_moved() {
    let site = Site::real();
    site.run(|lane, target| {
        upload(lane, "dir/first", b"1")?;
        target.commit()?;
        upload(lane, "dir/second", b"2")?;
        assert_eq!(site.plain(), "dir dir/first");
        Ok(())
    });
    assert_eq!(site.plain(), "dir dir/first dir/second");
}
