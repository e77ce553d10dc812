use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::{assert_matches, io};

use bytes::{BufMut, Bytes};
use proptest::prelude::*;
use tempfile::TempDir;

use super::frame::{self, Rest, Seal, padded};
use super::*;

mod damage;
mod presence;
mod removal;

const SALT: u64 = 0x5eed_0f5a_1700_0001;
const HEADER: usize = segment::HEADER_BYTES;

type Records = Vec<Vec<u8>>;
/// The content of a directory.
type Files = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Clone, Copy, Debug)]
struct BatchPosition {
    segment: u64,
    start: usize,
    end: usize,
}

impl BatchPosition {
    const fn log_offset(&self) -> LogOffset {
        LogOffset { segment: self.segment, offset: self.start as u64 }
    }
}

fn options(segment_bytes: u64) -> Options {
    Options { segment_bytes, salt: SALT }
}

/// The records of a reopened log, and its torn tail, if any.
#[derive(Debug)]
struct Recovered {
    records: Vec<Bytes>,
    cut: Option<Cut>,
}

fn open(dir: &Path, options: Options) -> Result<(Log, Recovered), Error> {
    let mut recovery = Log::open(dir, options)?;
    let records = recovery.by_ref().collect::<Result<_, _>>()?;
    recovery.finish().map(|(log, cut)| (log, Recovered { records, cut }))
}

fn new_log(segment_bytes: u64) -> (TempDir, Log) {
    let root = tempfile::tempdir().unwrap();
    let (log, _) = open(root.path(), options(segment_bytes)).unwrap();
    (root, log)
}

fn batch_of(record: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(record);
    batch
}

fn append(log: &mut Log, records: &[Vec<u8>]) -> BatchPosition {
    let mut batch = Batch::new();
    for record in records {
        batch.push(record);
    }
    let size = padded(frame::HEADER_BYTES + batch.bytes());
    let LogOffset { segment, offset } = log.append(&mut batch).expect("append").expect("some records");
    BatchPosition { segment, start: offset as usize, end: offset as usize + size }
}

fn write_log(dir: &Path, options: Options, batches: &[Records]) -> Vec<BatchPosition> {
    let (mut log, _) = open(dir, options).expect("open");
    batches.iter().map(|records| append(&mut log, records)).collect()
}

fn snapshot(dir: &Path) -> Files {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Replaces the content of `dir` with `files`.
fn restore(dir: &Path, files: &Files) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if !files.contains_key(&path) {
            fs::remove_file(path).unwrap();
        }
    }
    for (path, bytes) in files {
        fs::write(path, bytes).unwrap();
    }
}

fn without(files: &Files, file: &Path) -> Files {
    let mut files = files.clone();
    files.remove(file);
    files
}

fn reopened(dir: &Path, options: Options) -> (Records, Option<Cut>) {
    let (_, recovered) = open(dir, options).expect("reopen");
    (recovered.records.iter().map(|record| record.to_vec()).collect(), recovered.cut)
}

/// Opens the log and returns the segment and offset of a corruption or format error. Returns `None` for any other result.
fn error_position(dir: &Path, options: Options) -> Option<(u64, u64)> {
    let number = |file: &Path| file.file_stem().unwrap().to_str().unwrap().parse().unwrap();
    match open(dir, options) {
        Err(Error::Corrupt { file, offset, .. }) => Some((number(&file), offset)),
        Err(Error::NewerFormat { file, .. }) => Some((number(&file), 8)),
        _ => None,
    }
}

/// Generates batches with varied non-zero bytes, so that any lost byte is detected.
fn sample(batches: usize, records: usize, bytes: usize) -> Vec<Records> {
    let byte = |b: usize, r: usize, i: usize| (1 + (b * 31 + r * 7 + i) % 255) as u8;
    let record = |b: usize, r: usize| (0..bytes + b % 5).map(|i| byte(b, r, i)).collect();
    (0..batches).map(|b| (0..records).map(|r| record(b, r)).collect()).collect()
}

/// A log with three segments of three batches each, and free space after the last batch.
struct SmallLog {
    _root: TempDir,
    dir: PathBuf,
    options: Options,
    batches: Vec<Records>,
    positions: Vec<BatchPosition>,
    files: Files,
}

impl SmallLog {
    fn new() -> SmallLog {
        // Each of the thousands of kinds of damage would take several flushes of a disk.
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let dir = root.path().join("log");
        let options = options(384);
        let batches = sample(9, 2, 30);
        let positions = write_log(&dir, options, &batches);
        assert_eq!(positions.iter().map(|place| place.segment).collect::<Vec<_>>(), [1, 1, 1, 2, 2, 2, 3, 3, 3]);
        let files = without(&snapshot(&dir), &dir.join("next.tmp"));
        let small = SmallLog { _root: root, dir, options, batches, positions, files };
        assert!(small.last().end < 384, "there is room after the last batch");
        small
    }

    fn last(&self) -> BatchPosition {
        self.positions[self.positions.len() - 1]
    }

    fn file(&self, segment: u64) -> PathBuf {
        segment::path(&self.dir, segment)
    }

    /// Restores the original files, applies `change` to one segment, and returns the resulting files.
    fn damage(&self, segment: u64, change: impl FnOnce(&mut Vec<u8>)) -> Files {
        let mut files = self.files.clone();
        change(files.get_mut(&self.file(segment)).unwrap());
        restore(&self.dir, &files);
        files
    }

    /// Returns the number of intact batches in the log if its last segment has the content `bytes`.
    fn intact_batches(&self, bytes: &[u8]) -> usize {
        let original = &self.files[&self.file(3)];
        let intact = |i: usize| (0..self.positions[i].end).all(|at| bytes.get(at).unwrap_or(&0) == &original[at]);
        6 + (6..9).take_while(|i| intact(*i)).count()
    }

    /// Checks the recovery of a log whose last segment kept only its first `kept` bytes.
    fn expect_recovery(&self, kept: usize, files: &Files, context: &str) {
        if kept < HEADER {
            assert_eq!(error_position(&self.dir, self.options), Some((3, 0)), "{context}");
            return;
        }
        let bytes = &files[&self.file(3)];
        let whole = self.intact_batches(bytes);
        let end = if whole == 6 { HEADER } else { self.positions[whole - 1].end };
        let torn = bytes.iter().skip(end).any(|byte| *byte != 0);
        if torn && bytes.len() < self.files[&self.file(3)].len() {
            assert_eq!(error_position(&self.dir, self.options), Some((3, end as u64)), "{context}");
        } else {
            self.expect_prefix(whole, torn, context);
        }
    }

    /// Checks that the damaged log recovers and accepts new writes. `whole` is the number of batches that must survive.
    fn expect_prefix(&self, whole: usize, cut: bool, context: &str) {
        let (mut log, recovered) = open(&self.dir, self.options).expect(context);
        assert_eq!(recovered.records, self.batches[..whole].concat(), "{context}");
        assert_eq!(recovered.cut.is_some(), cut, "{context}");
        let end = if whole == 6 { HEADER } else { self.positions[whole - 1].end };
        if let Some(found) = recovered.cut {
            assert_eq!((found.file, found.offset as usize), (self.file(3), end), "{context}");
        }
        let new = vec![b"after".to_vec()];
        let place = append(&mut log, &new);
        assert_eq!(place.start, end, "{context}");
        drop(log);
        let file = fs::read(self.file(3)).unwrap();
        assert_eq!(file.len(), 384, "{context}");
        assert!(file[place.end..].iter().all(|byte| *byte == 0), "nothing old is left: {context}");
        let (records, cut) = reopened(&self.dir, self.options);
        assert_eq!(records, [self.batches[..whole].concat(), new].concat(), "{context}");
        assert_eq!(cut, None, "{context}");
    }
}

#[test]
fn batches_are_read_back_in_order_across_segments() {
    let root = tempfile::tempdir().unwrap();
    let mut batches = sample(40, 17, 40);
    batches[3] = vec![vec![]];
    batches[4] = vec![vec![], b"x".to_vec(), vec![], vec![]];
    let places = write_log(root.path(), options(4096), &batches);
    assert!(places[39].segment > 5);
    assert_eq!(reopened(root.path(), options(4096)), (batches.concat(), None));
}

#[test]
fn appending_empty_batch_writes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("log");
    let (mut log, recovered) = open(&dir, options(1024)).unwrap();
    assert!(recovered.records.is_empty() && recovered.cut.is_none());
    log.append(&mut Batch::new()).unwrap();
    assert_eq!(log.segments(), 1);
    drop(log);
    assert_eq!(reopened(&dir, options(1024)), (vec![], None));
}

#[test]
fn batch_is_rejected_if_one_byte_too_large() {
    let (root, mut log) = new_log(1024);
    let largest = vec![7; log.max_batch_bytes() - Batch::RECORD_OVERHEAD];
    let mut batch = batch_of(&[largest.clone(), vec![7]].concat());
    let error = log.append(&mut batch).unwrap_err();
    assert_matches!(error, Error::BatchTooLarge { bytes: 945, max: 944 }, "{error}");
    assert_eq!(batch.bytes(), 945, "the caller still has the batch, to split it");
    append(&mut log, std::slice::from_ref(&largest));
    let place = append(&mut log, std::slice::from_ref(&largest));
    assert_eq!((place.segment, place.end), (2, 1024));
    drop(log);
    assert_eq!(reopened(root.path(), options(1024)), (vec![largest.clone(), largest], None));
}

#[test]
fn batch_can_be_reused_after_append() {
    let mut pushed = Batch::new();
    let mut encoded = Batch::new();
    pushed.push(b"abc");
    encoded.push_with(|buffer| buffer.put_slice(b"abc"));
    assert_eq!(pushed.frame, encoded.frame);
    let (root, mut log) = new_log(1024);
    log.append(&mut pushed).unwrap();
    assert!(pushed.is_empty());
    pushed.push(b"de");
    log.append(&mut pushed).unwrap();
    drop(log);
    assert_eq!(reopened(root.path(), options(1024)).0, [b"abc".to_vec(), b"de".to_vec()]);
}

#[test]
fn log_reopens_with_different_salt_and_segment_size() {
    let root = tempfile::tempdir().unwrap();
    let batches = sample(30, 3, 50);
    for (i, chunk) in batches.chunks(5).enumerate() {
        let options = Options { segment_bytes: [512, 4096, 1024][i % 3], salt: i as u64 };
        write_log(root.path(), options, chunk);
    }
    assert_eq!(reopened(root.path(), options(512)), (batches.concat(), None));
}

#[test]
fn copy_without_the_last_segment_is_refused_until_its_marker_is_deleted() {
    let small = SmallLog::new();
    restore(&small.dir, &without(&small.files, &small.file(3)));
    let Err(Error::MissingEnd { file, marker }) = open(&small.dir, small.options) else { panic!("the log opens") };
    assert_eq!(file, small.file(3));
    fs::remove_file(marker).unwrap();
    assert_eq!(reopened(&small.dir, small.options), (small.batches[..6].concat(), None));
}

#[test]
fn log_survives_crash_during_segment_rotation() {
    let small = SmallLog::new();
    let header = small.files[&small.file(3)][..HEADER].to_vec();
    let blank = [header.clone(), vec![0; 384 - HEADER]].concat();
    let mut six = without(&without(&small.files, &small.file(3)), &small.dir.join("0-3.last"));
    six.insert(small.dir.join("0-2.last"), Vec::new());
    let next = small.dir.join("next.tmp");
    for unfinished in [vec![], vec![0; 100], vec![0; 384], header[..30].to_vec(), vec![0xff; 384], blank.clone()] {
        let mut files = six.clone();
        files.insert(next.clone(), unfinished);
        restore(&small.dir, &files);
        assert_eq!(reopened(&small.dir, small.options), (small.batches[..6].concat(), None));
        assert!(!next.exists());
    }
    restore(&small.dir, &six);
    assert_eq!(reopened(&small.dir, small.options), (small.batches[..6].concat(), None));
    small.damage(3, |file| file.clone_from(&blank));
    small.expect_prefix(6, false, "renamed, no frame yet");
    small.damage(3, |file| *file = [&blank[..HEADER], &[0xa5; 100], &[0; 384 - HEADER - 100]].concat());
    small.expect_prefix(6, true, "renamed, first frame torn");
}

#[test]
fn log_is_empty_after_crash_during_its_creation() {
    for unfinished in [vec![], vec![0; 1024], vec![0xff; 70]] {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("next.tmp"), unfinished).unwrap();
        assert_eq!(reopened(root.path(), options(1024)), (vec![], None));
        assert_eq!(snapshot(root.path()).len(), 2, "a segment and its marker");
    }
}

#[test]
fn log_is_rejected_if_segment_has_newer_format() {
    let small = SmallLog::new();
    for segment in [1, 3] {
        small.damage(segment, |file| file[8] = 2);
        let error = open(&small.dir, small.options).unwrap_err();
        assert!(
            matches!(&error, Error::NewerFormat { file, version: 2, supported: 1 } if *file == small.file(segment)),
            "{error}"
        );
    }
}

#[test]
fn missing_segment_is_named_in_error() {
    let small = SmallLog::new();
    for segment in [1, 2] {
        restore(&small.dir, &without(&small.files, &small.file(segment)));
        assert_eq!(error_position(&small.dir, small.options), Some((segment, 0)));
    }
}

#[test]
fn log_is_rejected_if_segment_was_replaced_by_another() {
    let ours = SmallLog::new();
    let theirs = SmallLog::new();
    let mut batches = theirs.batches.clone();
    batches[5][0][0] ^= 1;
    fs::remove_dir_all(&theirs.dir).unwrap();
    write_log(&theirs.dir, theirs.options, &batches);
    ours.damage(3, |file| *file = fs::read(theirs.file(3)).unwrap());
    assert_eq!(error_position(&ours.dir, ours.options), Some((3, segment::CHAIN_AT as u64)));
    ours.damage(3, |file| file.clone_from(&ours.files[&ours.file(2)]));
    assert_eq!(error_position(&ours.dir, ours.options), Some((3, 16)));
}

#[test]
fn log_is_rejected_if_segment_name_is_invalid() {
    for name in ["1.log", "00000000000000000001x.log", "+0000000000000000001.log", "old.log"] {
        let small = SmallLog::new();
        fs::write(small.dir.join("notes.txt"), "kept").unwrap();
        assert_eq!(reopened(&small.dir, small.options).0, small.batches.concat());
        assert!(small.dir.join("notes.txt").exists());
        fs::write(small.dir.join(name), "").unwrap();
        let error = open(&small.dir, small.options).unwrap_err();
        assert_matches!(&error, Error::UnknownFile { file } if file.ends_with(name), "{error}");
    }
}

#[test]
fn log_is_rejected_if_it_has_file_from_newer_version() {
    for name in ["00000000000000000009.log2", "00000000000000000002-0000000064-x.first", "00000000000000000002.first3"]
    {
        let small = SmallLog::new();
        fs::write(small.dir.join(name), "").unwrap();
        let error = open(&small.dir, small.options).unwrap_err();
        assert_matches!(&error, Error::NewerFile { file } if file.ends_with(name), "{error}");
    }
    let small = SmallLog::new();
    fs::write(small.dir.join("00000000000000000002-0000000064.first"), "more").unwrap();
    assert_matches!(open(&small.dir, small.options), Err(Error::NewerFile { .. }));
}

#[test]
fn read_only_access_does_not_repair_torn_write() {
    let small = SmallLog::new();
    let read = |dir: &Path| Log::read(dir).unwrap().map(|record| record.unwrap().to_vec()).collect::<Vec<_>>();
    for torn in [false, true] {
        if torn {
            let at = small.last().end - 1;
            small.damage(3, |file| file[at] ^= 1);
        }
        fs::write(small.dir.join("next.tmp"), "unfinished").unwrap();
        let before = snapshot(&small.dir);
        assert_eq!(read(&small.dir), small.batches[..9 - usize::from(torn)].concat());
        assert_eq!(snapshot(&small.dir), before);
    }
    assert_matches!(Log::read(&small.dir.join("nowhere")), Err(Error::Io { .. }));
}

#[test]
fn log_reserves_enough_disk_space_for_snapshot() {
    let (root, mut log) = new_log(4096);
    let reserve = Reserve::default();
    let file = root.path().join("reserve");
    log.keep(reserve.clone());
    let mut keeper = log.reserve_file.take().unwrap();
    let mut keeps = |snapshot: u64, segments: u64| {
        reserve.set_snapshot_bytes(snapshot);
        keeper.on_new_segment();
        keeper.resize_if_needed();
        while keeper.is_resizing() {
            std::thread::yield_now();
        }
        assert_eq!((reserve.bytes(), fs::metadata(&file).unwrap().len()), (segments * 4096, segments * 4096));
    };
    keeps(38, 1);
    keeps(10_000, 5);
    keeps(5_000, 3);
    drop(keeper);
    let other = Reserve::default();
    other.set_snapshot_bytes(5_000);
    log.keep(other.clone());
    assert_eq!(other.bytes(), 3 * 4096, "it was kept by an earlier life");
    let mut keeper = log.reserve_file.take().unwrap();
    assert!(keeper.release() && !file.exists() && other.bytes() == 0);
    assert!(!keeper.release());
    keeper.on_new_segment();
    keeper.resize_if_needed();
    assert!(!keeper.is_resizing() && !file.exists(), "the snapshot needs the space");
    keeper.on_compaction();
    keeper.resize_if_needed();
    while keeper.is_resizing() {
        std::thread::yield_now();
    }
    assert_eq!(other.bytes(), 3 * 4096);
}

#[test]
fn empty_reserve_is_refilled_only_with_room_and_after_its_snapshot() {
    let (_root, mut log) = new_log(4096);
    let reserve = Reserve::default();
    log.keep(reserve.clone());
    let mut keeper = log.reserve_file.take().unwrap();
    assert!(keeper.release());
    keeper.refill(1 << 30);
    keeper.on_compaction();
    keeper.refill(2 * 4096 - 1);
    assert!(!keeper.is_resizing() && reserve.bytes() == 0);
    keeper.refill(2 * 4096);
    drop(keeper);
    assert_eq!(reserve.bytes(), 4096);
}

#[test]
fn invalid_segment_size_is_rejected() {
    let root = tempfile::tempdir().unwrap();
    for size in [0, 248, 1001, (1 << 30) + 8, u64::MAX] {
        let error = open(root.path(), options(size)).unwrap_err();
        assert_matches!(error, Error::SegmentBytes { given } if given == size, "{error}");
    }
}

#[test]
fn log_rejects_appends_after_failed_write() {
    let small = SmallLog::new();
    let (mut log, _) = open(&small.dir, small.options).unwrap();
    log.segment.file = File::open(&log.segment.path).unwrap(); // Read-only: the next write fails.
    let mut batch = batch_of(b"lost");
    assert_matches!(log.append(&mut batch), Err(Error::Io { doing: "write to", path, .. }) if path == small.file(3));
    let (mut other, _) = open(&small.dir, small.options).unwrap();
    std::mem::swap(&mut log.segment, &mut other.segment); // Appends must still fail with a writable file.
    assert_matches!(log.append(&mut batch), Err(Error::Failed { dir }) if dir == small.dir);
    assert_eq!(reopened(&small.dir, small.options), (small.batches.concat(), None));
}

#[test]
fn append_fails_if_next_segment_cannot_be_created() {
    let small = SmallLog::new();
    let (mut log, _) = open(&small.dir, small.options).unwrap();
    fs::create_dir(small.dir.join("next.tmp")).unwrap(); // Cannot be opened for writing.
    append(&mut log, &[vec![1; 8]]);
    assert!(log.filling.is_some());
    let mut batch = batch_of(&[2; 200]);
    assert_matches!(log.append(&mut batch), Err(Error::Io { doing: "fill", .. }));
    assert_matches!(log.append(&mut batch), Err(Error::Failed { .. }));
    drop(log);
    fs::remove_dir(small.dir.join("next.tmp")).unwrap();
    assert_eq!(reopened(&small.dir, small.options), ([small.batches.concat(), vec![vec![1; 8]]].concat(), None));
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs /dev/full")]
fn full_disk_is_reported_as_out_of_space() {
    let error = |code| Error::io("fill", Path::new("a"))(io::Error::from_raw_os_error(code));
    assert_matches!(error(28), Error::NoSpace { .. });
    assert_matches!(error(122), Error::NoSpace { .. });
    assert_matches!(error(5), Error::Io { .. });
    let (_root, mut log) = new_log(1024);
    log.segment.file = File::options().write(true).open("/dev/full").unwrap();
    let mut batch = batch_of(b"x");
    assert_matches!(log.append(&mut batch), Err(Error::NoSpace { .. }));
    assert_matches!(log.append(&mut batch), Err(Error::Failed { .. }));
}

#[test]
fn corruption_error_includes_path_and_offset() {
    let small = SmallLog::new();
    small.damage(1, |file| file[70] ^= 1);
    let text = open(&small.dir, small.options).unwrap_err().to_string();
    assert!(text.contains(small.file(1).to_str().unwrap()), "{text}");
    assert!(text.contains("offset 64") && text.contains("restore the file from a copy"), "{text}");
}

#[test]
fn log_is_rejected_if_record_length_is_wrong() {
    let (root, mut log) = new_log(1024);
    let mut batch = batch_of(b"abc");
    batch.frame[frame::HEADER_BYTES] = 4;
    log.append(&mut batch).unwrap();
    drop(log);
    assert_eq!(error_position(root.path(), options(1024)), Some((1, 64)));
}

#[test]
fn small_frames_write_zeros_ahead_in_a_segment_without_them() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("log");
    let options = options(1 << 20);
    let (mut log, _) = open(&dir, options).expect("open");
    let mut expected = Records::new();
    let mut add = |log: &mut Log, bytes: usize| {
        expected.push(vec![(expected.len() % 255 + 1) as u8; bytes]);
        append(log, &expected[expected.len() - 1..]);
    };
    while log.segment.number < 3 {
        add(&mut log, 100_000);
    }
    // Other systems cannot allocate without writing.
    let is_allocated = netbelt_os::disk::allocate(&tempfile::tempfile().unwrap(), 0, 1).is_some();
    assert_eq!(log.written_to, if is_allocated { log.offset } else { 1 << 20 });
    for number in 0..2000 {
        add(&mut log, 1000);
        assert!(number != 20 || log.written_to > log.offset + 200_000);
    }
    assert_eq!((log.segment.number, log.written_to), (5, 1 << 20), "small frames get zeros again");
    drop(log);
    assert_eq!(reopened(&dir, options), (expected, None));
}

/// Direct I/O writes whole blocks, so an append rewrites the end of the previous frame.
#[test]
fn direct_io_preserves_earlier_records_in_same_block() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("log");
    let options = options(16 << 10);
    let mut expected = Records::new();
    for round in 0..12 {
        let (mut log, recovered) = open(&dir, options).expect("open");
        assert_eq!(recovered.records, expected, "round {round}");
        if !log.appender.is_direct() {
            let needs = if netbelt_os::is_portable() { "Linux (direct I/O)" } else { "direct I/O in TMPDIR" };
            let line = format!("SKIPPED {}: needs {needs}\n", std::thread::current().name().unwrap());
            return io::Write::write_all(&mut io::stderr(), line.as_bytes()).unwrap();
        }
        for (number, bytes) in [1, 30, 700, 4000, 4096, 9000, 13].into_iter().enumerate() {
            let record = vec![(1 + round * 7 + number) as u8; bytes];
            append(&mut log, std::slice::from_ref(&record));
            expected.push(record);
        }
    }
}

#[test]
fn log_loses_only_last_batch_if_direct_io_is_interrupted() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("log");
    let options = options(16 << 10);
    let batches = sample(7, 3, 300);
    let places = write_log(&dir, options, &batches);
    let file = segment::path(&dir, 1);
    let last = places[6];
    assert_eq!(last.segment, 1);
    let whole = fs::read(&file).unwrap();
    for cut in (last.start..last.end).step_by(7) {
        let mut torn = whole.clone();
        torn[cut..].fill(0);
        let kept = if torn == whole { 7 } else { 6 }; // the last bytes of a frame may be padding
        fs::write(&file, torn).unwrap();
        let (records, found) = reopened(&dir, options);
        assert!(records == batches[..kept].concat(), "cut at {cut}: {} records", records.len());
        assert_eq!(found.is_some(), kept == 6 && cut > last.start, "cut at {cut}");
    }
}

fn any_batches(record_bytes: usize) -> impl Strategy<Value = Vec<(bool, Records)>> {
    let record = prop::collection::vec(any::<u8>(), 0..record_bytes);
    prop::collection::vec((any::<bool>(), prop::collection::vec(record, 1..6)), 0..30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn reopening_log_never_loses_records(batches in any_batches(150), size in 120u64..300) {
        let root = tempfile::tempdir().unwrap();
        let options = options(size * 8);
        let (mut log, _) = open(root.path(), options).unwrap();
        let mut expected = Records::new();
        for (reopen, records) in &batches {
            if *reopen {
                drop(log);
                let recovered;
                (log, recovered) = open(root.path(), options).unwrap();
                prop_assert_eq!(&recovered.records, &expected);
                prop_assert_eq!(recovered.cut, None);
            }
            append(&mut log, records);
            expected.extend_from_slice(records);
        }
        drop(log);
        prop_assert_eq!(reopened(root.path(), options), (expected, None));
    }

    #[test]
    fn random_damage_never_yields_wrong_records(
        segment in 1u64..4, at in 0usize..384, bytes in prop::collection::vec(any::<u8>(), 1..200),
    ) {
        let small = SmallLog::new();
        let end = (at + bytes.len()).min(384);
        let files = small.damage(segment, |file| file[at..end].copy_from_slice(&bytes[..end - at]));
        if files == small.files {
            return Ok(());
        }
        match open(&small.dir, small.options) {
            Ok((_, recovered)) => {
                // A damaged log that still opens may have lost its last batch. It may have lost earlier batches too, but only if the damage
                // starts in those batches and reaches the header of the last batch.
                let whole = small.intact_batches(&files[&small.file(3)]);
                prop_assert_eq!(segment, 3);
                prop_assert_eq!(recovered.records, small.batches[..whole].concat());
                prop_assert!(whole >= 8 || (at < small.last().start && end > small.last().start));
            }
            Err(Error::Corrupt { file, offset, .. }) => prop_assert!(file == small.file(segment) && offset < 384),
            Err(Error::NewerFormat { file, .. }) => prop_assert_eq!(file, small.file(segment)),
            Err(other) => prop_assert!(false, "{}", other),
        }
    }

    #[test]
    fn scan_of_random_bytes_finds_no_frame(words in prop::collection::vec(any::<u32>(), 0..300), small in any::<bool>()) {
        let bytes: Vec<u8> = words.iter().flat_map(|word| if small { word % 600 } else { *word }.to_le_bytes()).collect();
        let segment = &bytes[..bytes.len() / 8 * 8];
        let scan = frame::scan(segment, 0, Seal::new(SALT, 1), 0);
        prop_assert!(scan.bodies.is_empty() && scan.end == 0);
        prop_assert_eq!(scan.rest == Rest::Zeros, segment.iter().all(|byte| *byte == 0));
    }
}
