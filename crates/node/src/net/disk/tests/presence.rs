//! Files that are deleted, moved or replaced while the log is open.

use std::path::Path;
use std::{fs, io};

use crate::net::disk::{Batch, Error, Log, Options, compaction, frame, segment};

fn append(log: &mut Log) -> Result<(), Error> {
    let mut batch = Batch::new();
    batch.push(&[7; 200]);
    log.append(&mut batch).map(drop)
}

#[test]
fn log_fails_if_a_file_is_deleted_moved_or_replaced() {
    type Fault = fn(&Path, &Log) -> io::Result<()>;
    let faults: [(bool, Fault); 8] = [
        (true, |dir, _| fs::remove_dir_all(dir)),
        (true, |dir, _| fs::rename(dir, dir.with_extension("moved"))),
        (true, |_, log| fs::remove_file(&log.segment.path)),
        (true, |dir, log| {
            fs::copy(&log.segment.path, dir.join("copy"))?;
            fs::rename(dir.join("copy"), &log.segment.path)
        }),
        (false, |dir, log| fs::copy(dir.join("older"), &log.segment.path).map(drop)),
        (false, |_, log| fs::remove_file(segment::path(&log.dir, 2))),
        (false, |_, log| fs::remove_file(compaction::path(&log.dir, log.first))),
        (false, |dir, _| fs::remove_file(dir.join("companion"))),
    ];
    for (number, (is_found_by_append, fault)) in faults.into_iter().enumerate() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("node");
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("companion"), "").unwrap();
        let options = Options { segment_bytes: 1024, ..Options::new(7) };
        let (mut log, _) = Log::open(&dir.join("log"), options).unwrap().finish().unwrap();
        log.require_files("companion");
        (0..9).for_each(|_| append(&mut log).unwrap());
        log.compact_to(frame::LogOffset { segment: 2, offset: segment::HEADER_BYTES as u64 }).unwrap();
        fs::copy(&log.segment.path, dir.join("older")).unwrap();
        append(&mut log).unwrap();
        log.check_files().unwrap();
        log.removing.finish();
        drop(log.filling.take());

        fault(&dir, &log).unwrap();
        let found = if is_found_by_append { append(&mut log) } else { log.check_files() };
        assert!(found.is_err_and(|error| error.is_loss()), "fault {number}");
        assert!(matches!(append(&mut log), Err(Error::Failed { .. })), "fault {number}");
    }
}
