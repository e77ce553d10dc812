//! Tests of compaction, including crashes during the removal of segments.

use std::assert_matches;

use super::*;

fn records(names: &[&str]) -> Records {
    names.iter().map(|name| name.as_bytes().to_vec()).collect()
}

/// A log of five segments with two batches each.
struct FiveSegments {
    _root: TempDir,
    dir: PathBuf,
    options: Options,
    log: Log,
    batches: Vec<Records>,
    places: Vec<LogOffset>,
}

impl FiveSegments {
    fn new() -> FiveSegments {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("log");
        let options = options(1024);
        let (mut log, _) = open(&dir, options).unwrap();
        let batches: Vec<Records> = (1..=10).map(|number| vec![vec![number; 450]]).collect();
        let written: Vec<_> = batches.iter().map(|batch| append(&mut log, batch)).collect();
        assert_eq!(written.iter().map(|batch| batch.segment).collect::<Vec<_>>(), [1, 1, 2, 2, 3, 3, 4, 4, 5, 5]);
        let places = written.iter().map(BatchPosition::log_offset).collect();
        FiveSegments { _root: root, dir, options, log, batches, places }
    }

    /// Discards the log before the first or second `batch` of `segment`. Waits until the old segments are removed.
    fn compact_to(&mut self, segment: u64, batch: usize) -> LogOffset {
        let place = self.places[self.number(segment, batch)];
        self.log.compact_to(place).unwrap();
        self.log.removing.finish();
        place
    }

    /// Returns the records of this `batch` of `segment`, and all later records in the log.
    fn from(&self, segment: u64, batch: usize) -> Records {
        self.batches[self.number(segment, batch)..].concat()
    }

    fn number(&self, segment: u64, batch: usize) -> usize {
        segment as usize * 2 + batch - 3
    }

    fn file(&self, segment: u64) -> PathBuf {
        segment::path(&self.dir, segment)
    }

    fn mark(&self, place: LogOffset) -> PathBuf {
        self.dir.join(format!("{:020}-{:010}.first", place.segment, place.offset))
    }
}

#[test]
fn compacted_log_starts_at_given_batch() {
    let mut five = FiveSegments::new();
    let second = five.compact_to(4, 2);
    assert_eq!(five.log.segments(), 2);
    assert!((1..4).all(|segment| !five.file(segment).exists()) && five.file(4).exists());
    append(&mut five.log, &records(&["more"]));
    assert_eq!(reopened(&five.dir, five.options), ([five.from(4, 2), records(&["more"])].concat(), None));

    let first = five.compact_to(5, 1);
    assert!(!five.mark(second).exists() && five.mark(first).exists() && !five.file(4).exists());
    assert_eq!(reopened(&five.dir, five.options), ([five.from(5, 1), records(&["more"])].concat(), None));

    five.log.compact_to(second).unwrap();
    assert!(five.mark(first).exists() && !five.mark(second).exists(), "what is forgotten does not come back");
}

#[test]
fn log_accepts_compaction_marker_in_old_format() {
    let mut five = FiveSegments::new();
    append(&mut five.log, &records(&["more"]));
    fs::write(five.dir.join("00000000000000000004.first"), "").unwrap();
    let (mut log, recovered) = open(&five.dir, five.options).unwrap();
    let expected: Vec<_> = [five.from(4, 1), records(&["more"])].concat().into_iter().map(Bytes::from).collect();
    assert_eq!(recovered.records, expected);
    log.compact_to(five.places[8]).unwrap();
    assert!(!five.dir.join("00000000000000000004.first").exists());
    for name in ["4.first", "00000000000000000004-.first", "00000000000000000004-64.first", "x.first"] {
        fs::write(five.dir.join(name), "").unwrap();
        assert_matches!(open(&five.dir, five.options), Err(Error::UnknownFile { .. }), "{name}");
        fs::remove_file(five.dir.join(name)).unwrap();
    }
}

#[test]
fn segment_removal_resumes_after_crash() {
    let mut five = FiveSegments::new();
    let before = snapshot(&five.dir);
    five.compact_to(4, 2);
    let after = snapshot(&five.dir);
    // Simulate a crash after the compaction marker file is durable. Any subset of the old segments may remain.
    for left in 0..1u64 << 3 {
        let mut files = after.clone();
        for segment in (1..=3).filter(|segment| left & 1 << (segment - 1) != 0) {
            files.insert(five.file(segment), before[&five.file(segment)].clone());
        }
        restore(&five.dir, &files);
        let (mut log, recovered) = open(&five.dir, five.options).unwrap();
        assert_eq!((recovered.records, recovered.cut), (five.from(4, 2).into_iter().map(Bytes::from).collect(), None));
        append(&mut log, &records(&["more"]));
        log.removing.finish();
        assert!((1..4).all(|segment| !five.file(segment).exists()), "segments {left:b} were left");
        drop(log);
        assert_eq!(reopened(&five.dir, five.options).0, [five.from(4, 2), records(&["more"])].concat());
    }
    // Simulate a crash before the compaction marker file is durable. No segment has been removed yet.
    restore(&five.dir, &before);
    assert_eq!(reopened(&five.dir, five.options).0, five.from(1, 1));
    // Simulate a crash that leaves the previous compaction marker file next to the new one.
    let mut files = after;
    files.insert(five.mark(five.places[2]), vec![]);
    files.insert(five.file(2), before[&five.file(2)].clone());
    restore(&five.dir, &files);
    assert_eq!(reopened(&five.dir, five.options).0, five.from(4, 2));
}

#[test]
fn lost_segment_is_not_mistaken_for_compaction() {
    let mut five = FiveSegments::new();
    let whole = snapshot(&five.dir);
    for lost in 1..=4 {
        restore(&five.dir, &without(&whole, &five.file(lost)));
        assert_eq!(error_position(&five.dir, five.options), Some((lost, 0)), "segment {lost} of a whole log");
    }
    restore(&five.dir, &whole);
    let place = five.compact_to(2, 2);
    let compacted = snapshot(&five.dir);
    for lost in 2..=4 {
        restore(&five.dir, &without(&compacted, &five.file(lost)));
        assert_eq!(
            error_position(&five.dir, five.options),
            Some((lost, 0)),
            "segment {lost} of a log that begins with 2"
        );
    }
    restore(&five.dir, &BTreeMap::from([(five.mark(place), vec![])]));
    let error = open(&five.dir, five.options).unwrap_err().to_string();
    assert!(error.contains(five.file(2).to_str().unwrap()) && error.contains("restore"), "{error}");
    restore(&five.dir, &without(&compacted, &five.mark(place)));
    assert_eq!(error_position(&five.dir, five.options), Some((1, 0)), "without its mark a log begins with segment 1");
    let mut files = compacted;
    files.insert(five.mark(LogOffset { offset: place.offset + 8, ..place }), vec![]);
    restore(&five.dir, &files);
    assert_eq!(error_position(&five.dir, five.options), Some((2, place.offset + 8)), "no batch begins there");
}

#[test]
fn compacted_log_is_rejected_if_damaged() {
    let mut five = FiveSegments::new();
    five.compact_to(4, 2);
    let files = without(&snapshot(&five.dir), &five.dir.join("next.tmp"));
    for at in 0..HEADER + 900 {
        let mut damaged = files.clone();
        damaged.get_mut(&five.file(4)).unwrap()[at] ^= 1;
        restore(&five.dir, &damaged);
        assert_eq!(error_position(&five.dir, five.options).map(|(segment, _)| segment), Some(4), "byte {at}");
        assert!(snapshot(&five.dir) == damaged, "a refused log is left as it was");
    }
}

#[test]
fn log_keeps_working_if_segment_removal_fails() {
    let mut five = FiveSegments::new();
    fs::remove_file(five.file(1)).unwrap();
    fs::create_dir(five.file(1)).unwrap(); // a directory in place of the segment file makes its removal fail
    five.compact_to(5, 1);
    append(&mut five.log, &records(&["more"]));
    assert!(five.file(1).exists() && !five.file(2).exists());
    assert_eq!(reopened(&five.dir, five.options).0, [five.from(5, 1), records(&["more"])].concat());
}

#[derive(Clone, Debug)]
enum Action {
    Append(Records),
    /// Appends a batch. The next compaction discards all batches before this one.
    Mark(Records),
    /// Compacts the log. The batch of the latest `Mark` action becomes the first batch.
    Compact,
    /// Waits for pending segment removals.
    Wait,
    Reopen,
}

fn any_action() -> impl Strategy<Value = Action> {
    let batch = prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 1..5);
    prop_oneof![
        4 => batch.clone().prop_map(Action::Append),
        1 => batch.prop_map(Action::Mark),
        1 => Just(Action::Compact),
        1 => Just(Action::Wait),
        1 => Just(Action::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    #[ignore = "slow"]
    fn reopened_log_has_all_records_since_last_compaction(actions in prop::collection::vec(any_action(), 0..60)) {
        let root = tempfile::tempdir().unwrap();
        let options = options(1024);
        let (mut log, _) = open(root.path(), options).unwrap();
        let mut expected = Records::new();
        let mut marked = None;
        for deed in actions {
            match deed {
                Action::Append(records) => {
                    append(&mut log, &records);
                    expected.extend(records);
                }
                Action::Mark(records) => {
                    marked = Some((append(&mut log, &records).log_offset(), expected.len()));
                    expected.extend(records);
                }
                Action::Compact => {
                    if let Some((place, before)) = marked.take() {
                        log.compact_to(place).unwrap();
                        expected.drain(..before);
                    }
                }
                Action::Wait => log.removing.finish(),
                Action::Reopen => {
                    drop(log);
                    let recovered;
                    (log, recovered) = open(root.path(), options).unwrap();
                    prop_assert_eq!(&recovered.records, &expected);
                    prop_assert_eq!(recovered.cut, None);
                }
            }
        }
        drop(log);
        prop_assert_eq!(reopened(root.path(), options), (expected, None));
    }
}

/// Compaction frees disk space. The log must reserve space for the next snapshot at once, before new segments fill the disk again.
#[test]
fn disk_space_is_reserved_again_right_after_compaction() {
    let (_root, mut log) = new_log(4 << 20); // large segments are removed in several steps
    let reserve = Reserve::default();
    log.keep(reserve.clone());
    let mut batches = (1..=4).map(|number| append(&mut log, &[vec![number; 3 << 20]]));
    let last = batches.by_ref().last().unwrap().log_offset();
    assert!(log.reserve_file.as_mut().unwrap().release());
    log.compact_to(last).unwrap();
    assert!(log.removing.is_finished());
    append(&mut log, &[vec![0; 8]]);
    while log.reserve_file.as_ref().unwrap().is_resizing() {
        std::thread::yield_now();
    }
    assert_eq!(reserve.bytes(), 4 << 20);
}
