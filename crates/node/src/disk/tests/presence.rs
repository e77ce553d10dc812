//! Files that are deleted, moved or replaced while the log is open.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::{assert_matches, fs, io};

use crate::disk::{Batch, Error, Log, Options, compaction, frame, segment};

fn open(dir: &Path, segment_bytes: u64, salt: u64) -> Log {
    fs::create_dir(dir).unwrap();
    fs::write(dir.join("companion"), "").unwrap();
    let options = Options { segment_bytes, ..Options::new(salt) };
    let (mut log, _) = Log::open(&dir.join("log"), options).unwrap().finish().unwrap();
    log.require_files("companion");
    log
}

fn append(log: &mut Log) -> Result<(), Error> {
    let mut batch = Batch::new();
    batch.push(&[7; 200]);
    log.append(&mut batch).map(drop)
}

#[test]
fn log_fails_if_a_file_is_deleted_moved_or_replaced() {
    type Fault = fn(&Path, &Log) -> io::Result<()>;
    let faults: [(bool, Fault); 7] = [
        (true, |dir, _| fs::remove_dir_all(dir)),
        (true, |dir, _| fs::rename(dir, dir.with_extension("moved"))),
        (true, |_, log| fs::remove_file(&log.segment.path)),
        (true, |dir, log| {
            fs::copy(&log.segment.path, dir.join("copy"))?;
            fs::rename(dir.join("copy"), &log.segment.path)
        }),
        (false, |_, log| fs::remove_file(segment::path(&log.dir, 2))),
        (false, |_, log| fs::remove_file(compaction::path(&log.dir, log.first))),
        (false, |dir, _| fs::remove_file(dir.join("companion"))),
    ];
    for (number, (is_found_by_append, fault)) in faults.into_iter().enumerate() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("node");
        let mut log = open(&dir, 1024, 7);
        for _ in 0..9 {
            append(&mut log).unwrap();
        }
        log.compact_to(frame::LogOffset { segment: 2, offset: segment::HEADER_BYTES as u64 }).unwrap();
        append(&mut log).unwrap();
        log.check_files().unwrap();
        log.removing.finish();
        drop(log.filling.take());

        fault(&dir, &log).unwrap();
        let found = if is_found_by_append { append(&mut log) } else { log.check_files() };
        assert!(found.is_err_and(|error| error.is_loss()), "fault {number}");
        assert_matches!(append(&mut log), Err(Error::Failed { .. }), "fault {number}");
    }
}

/// A segment of 16 KiB takes 72 frames, and the appender rewrites the last block of 4 KiB.
#[test]
fn append_after_overwrite_succeeds_only_if_a_restart_finds_all_records() {
    for (before, after) in [0, 1, 18, 40, 72].into_iter().flat_map(|before| [0, 1, 20, 80].map(|after| (before, after)))
    {
        for is_renamed in [false, true] {
            let root = tempfile::tempdir().unwrap();
            let mut log = open(&root.path().join("node"), 16 << 10, 7);
            let first = log.segment.path.clone();
            let copy = root.path().join("copy");
            for _ in 0..before {
                append(&mut log).unwrap();
            }
            fs::copy(&first, &copy).unwrap();
            for _ in 0..after {
                append(&mut log).unwrap();
            }
            let is_harmless = !is_renamed && fs::read(&first).unwrap() == fs::read(&copy).unwrap();

            if is_renamed { fs::rename(&copy, &first) } else { fs::copy(&copy, &first).map(drop) }.unwrap();
            let case = format!("{before} frames, {after} more, renamed: {is_renamed}");
            match append(&mut log) {
                Ok(()) => {
                    let records: Result<Vec<_>, _> = Log::read(&log.dir).unwrap().collect();
                    assert_eq!(records.map(|records| records.len()).ok(), Some(before + after + 1), "{case}");
                }
                Err(error) => assert!(error.is_loss() && !is_harmless, "{case}: {error}"),
            }
        }
    }
}

#[test]
fn idle_log_fails_if_a_segment_of_another_log_overwrites_its_own() {
    for frames in [0, 3] {
        let root = tempfile::tempdir().unwrap();
        let mut logs = [7, 8].map(|salt| open(&root.path().join(salt.to_string()), 1024, salt));
        for log in &mut logs {
            for _ in 0..frames {
                append(log).unwrap();
            }
        }
        let [mut log, other] = logs;
        fs::copy(&other.segment.path, &log.segment.path).unwrap();
        assert!(log.check_files().is_err_and(|error| error.is_loss()), "{frames} frames");
    }
}

#[test]
fn first_append_after_a_restart_fails_if_an_older_copy_overwrote_the_segment() {
    let root = tempfile::tempdir().unwrap();
    let mut log = open(&root.path().join("node"), 16 << 10, 7);
    let older = fs::read(&log.segment.path).unwrap();
    for _ in 0..30 {
        append(&mut log).unwrap();
    }
    let dir = log.dir.clone();
    let options = log.options;
    drop(log);
    let (mut log, _) = Log::open(&dir, options).unwrap().finish().unwrap();
    log.require_files("companion");
    fs::write(&log.segment.path, older).unwrap();
    assert!(append(&mut log).is_err_and(|error| error.is_loss()));
}

/// Only a read of the whole segment finds a stray byte at its end. On a busy machine, that read looks like a stalled disk.
#[test]
fn first_append_after_a_restart_does_not_read_the_whole_segment() {
    let root = tempfile::tempdir().unwrap();
    let mut log = open(&root.path().join("node"), 16 << 10, 7);
    append(&mut log).unwrap();
    let dir = log.dir.clone();
    let options = log.options;
    drop(log);
    let (mut log, _) = Log::open(&dir, options).unwrap().finish().unwrap();
    log.segment.file.write_all_at(&[1], log.segment.size - 1).unwrap();
    log.require_files("companion");
    append(&mut log).unwrap();
}

/// No event arrives while the other writer has the file open.
#[test]
fn log_fails_if_an_open_writer_truncates_its_segment() {
    let root = tempfile::tempdir().unwrap();
    let mut log = open(&root.path().join("node"), 1024, 7);
    append(&mut log).unwrap();
    log.check_files().unwrap();
    let _writer = fs::File::create(&log.segment.path).unwrap();
    assert!(log.check_files().is_err_and(|error| error.is_loss()));
}
