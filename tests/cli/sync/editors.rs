//! Tests the ways in which editors save files. Peers must never receive a half-written file, or mistake a save for a deletion.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use serde_json::Value;

use super::{Folder, sync};
use crate::common::eventually;

/// Length of each file version in bytes. The content is the version number, repeated.
const LENGTH: usize = 120_000;

fn version(number: usize) -> Vec<u8> {
    format!("{number:04}").repeat(LENGTH / 4).into_bytes()
}

/// Returns the version number of `text`, or `None` if `text` is not a complete version.
fn number_of(text: &[u8]) -> Option<usize> {
    let number = str::from_utf8(text.get(..4)?).ok()?.parse().ok()?;
    (text == version(number)).then_some(number)
}

/// Sleeps to simulate a slow editor, so that the directory may be scanned between two steps of a save.
fn pause_ms(milliseconds: u64) {
    let (_open, nothing) = mpsc::channel::<()>();
    let _ = nothing.recv_timeout(Duration::from_millis(milliseconds));
}

/// Overwrites the file in place, in two writes with a pause between them.
fn in_place(path: &Path, text: &[u8]) {
    let mut file = File::create(path).unwrap();
    let (first, second) = text.split_at(LENGTH / 2);
    file.write_all(first).unwrap();
    pause_ms(600);
    file.write_all(second).unwrap();
}

fn vim(path: &Path, text: &[u8]) {
    let backup = path.with_extension("txt~");
    fs::rename(path, &backup).unwrap();
    fs::write(path, text).unwrap();
    fs::remove_file(backup).unwrap();
}

fn vim_that_copies(path: &Path, text: &[u8]) {
    let backup = path.with_extension("txt~");
    fs::copy(path, &backup).unwrap();
    in_place(path, text);
    fs::remove_file(backup).unwrap();
}

fn libre_office(path: &Path, text: &[u8]) {
    let lock = path.with_file_name(".~lock.office.txt#");
    let new = path.with_file_name("lu1234.tmp");
    fs::write(&lock, "somebody").unwrap();
    in_place(&new, text);
    fs::rename(new, path).unwrap();
    fs::remove_file(lock).unwrap();
}

fn word(path: &Path, text: &[u8]) {
    let new = path.with_file_name("~WRD0001.tmp");
    let old = path.with_file_name("~WRL0001.tmp");
    fs::write(&new, text).unwrap();
    fs::rename(path, &old).unwrap();
    pause_ms(50);
    fs::rename(new, path).unwrap();
    fs::remove_file(old).unwrap();
}

fn sqlite(path: &Path, text: &[u8]) {
    let journal = path.with_extension("txt-journal");
    let file = File::options().write(true).open(path).unwrap();
    fs::write(&journal, fs::read(path).unwrap()).unwrap();
    for (page, at) in text.chunks(LENGTH / 3).zip((0..).step_by(LENGTH / 3)) {
        file.write_all_at(page, at).unwrap();
        pause_ms(20);
    }
    file.sync_all().unwrap();
    fs::remove_file(journal).unwrap();
}

/// A function that saves a new version of a file the way a particular editor does.
type Save = fn(&Path, &[u8]);

#[test]
fn peer_receives_only_complete_versions_when_editor_saves() {
    const LAST: usize = 5;
    let folder = Folder::in_memory(2); // a busy disk would stretch the pauses within a save
    let a = folder.dir(0);
    let b = folder.dir(1);
    let programs: [(&str, Save); 6] = [
        ("in_place", in_place),
        ("vim", vim),
        ("copy", vim_that_copies),
        ("office", libre_office),
        ("word", word),
        ("sqlite", sqlite),
    ];
    let file = |name: &str| format!("{name}.txt");
    for (name, _) in &programs {
        fs::write(a.join(file(name)), version(0)).unwrap();
    }
    let (_first, mut second) = folder.start_two();
    folder.agree("both have them", |tree| tree.len() == programs.len());
    std::thread::scope(|scope| {
        for (name, save) in programs {
            let path = a.join(file(name));
            scope.spawn(move || {
                for number in 1..=LAST {
                    save(&path, &version(number));
                    pause_ms(150); // gives the peer time to read this version before the next save starts
                }
            });
        }
        for (name, _) in programs {
            eventually(&format!("the last version of {name}"), || {
                // Peer 1 replays the editor's renames, so the file may be missing for a moment.
                let text = fs::read(b.join(file(name))).map_err(|error| error.to_string())?;
                match number_of(&text) {
                    Some(LAST) => Ok(()),
                    Some(number) => Err(format!("version {number}")),
                    None => panic!("{name}: half a version, of {} bytes", text.len()),
                }
            });
        }
    });
    second.stop();
    for (name, _) in programs {
        let log = sync(&["log", b.to_str().unwrap(), &file(name), "--json"]).expect(0).stdout;
        for line in log.lines() {
            let event: Value = serde_json::from_str(line).unwrap();
            assert_eq!((&event["what"], &event["bytes"]), (&"saved".into(), &LENGTH.into()), "{name}: {log}");
        }
    }
}

#[test]
fn new_file_is_sent_only_after_writer_closes_it() {
    let folder = Folder::of(2);
    let _peers = folder.start_two();
    sync(&["wait", folder.dir(0).to_str().unwrap()]).expect(0); // the watcher has started
    in_place(&folder.dir(0).join("new"), &version(1));
    let text = eventually("the file", || fs::read(folder.dir(1).join("new")));
    assert_eq!(number_of(&text), Some(1), "{} bytes", text.len());
}

/// A program keeps a file open while `sync-peer` replaces the file with a newer version. The program then writes to the old inode, and this
/// data must not be lost.
#[test]
fn write_is_not_lost_if_peer_replaces_open_file() {
    // Also test a large file. When it replaces one, `sync-peer` normally keeps only the changed chunks, and so would lose the write.
    for initial in ["begun\n".to_owned(), "begun\n".repeat(50_000)] {
        let folder = Folder::of(2);
        let a = folder.dir(0).join("log");
        let b = folder.dir(1).join("log");
        fs::write(&a, &initial).unwrap();
        let (_first, _second) = folder.start_two();
        folder.agree("both have it", |tree| tree.len() == 1);
        let mut open = File::options().append(true).open(&b).unwrap();
        fs::write(&a, initial.clone() + "at one\n").unwrap();
        eventually("the peer's version", || {
            let text = fs::read_to_string(&b).unwrap_or_default();
            if text.contains("at one") { Ok(()) } else { Err(text.len()) }
        });
        open.write_all(b"at the other\n").unwrap();
        drop(open);
        let texts =
            || fs::read_dir(folder.dir(0)).unwrap().flatten().filter_map(|file| fs::read_to_string(file.path()).ok());
        let is_there = |text: &str| texts().any(|other| other.contains(text));
        folder.agree("both texts", |_| is_there("at one") && is_there("at the other"));
    }
}
