//! Tests of the event log: its format, its size, and reading it after truncation or damage.

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use proptest::collection::vec;
use proptest::prelude::*;

use super::super::*;
use super::{DIRECTORY, file, path};

fn key() -> SigningKey {
    SigningKey::from_bytes(&[7; 32])
}

fn myself() -> Author {
    Author { device: DeviceId(key().verifying_key().to_bytes()), incarnation: 0x0123_4567_89ab_cdef }
}

fn change(path: RelPath, entry: Option<Entry>) -> Change {
    Change::new(path, entry, Vec::new())
}

/// Returns a log of three batches, with one, two and one events.
fn log() -> (Vec<u8>, Vec<Batch>) {
    let mut log = Vec::new();
    let mut batches = Vec::new();
    let mut after = None;
    for names in [&["a"][..], &["b", "b/c"], &["d"]] {
        let changes = names.iter().map(|name| change(path(name), Some(DIRECTORY))).collect();
        let (batch, text) = Batch::write(&key(), myself(), after, WallTime(0), changes);
        after = batch.events.last().map(|last| (last.seq, last.id));
        log.extend(text);
        batches.push(batch);
    }
    (log, batches)
}

#[test]
fn event_is_written_as_one_json_line() {
    let id = |byte| EventId([byte; 32]);
    let content = Entry::File {
        content: ContentId([0xab; 32]),
        size: 5,
        mode: 0o644,
        mtime: WallTime(1_767_323_045_123_456_789),
    };
    let changes = vec![
        Change {
            path: path("notes/\"ä\".txt"),
            entry: Some(content),
            replaces: vec![id(1), id(2)],
            moved_from: Some(path("old")),
            forgets: false,
        },
        change(RelPath::new(&b"\xff"[..]).unwrap(), None),
        change(path("link"), Some(Entry::Symlink { target: b"../a".as_slice().into() })),
        change(path("private"), Some(Entry::Directory { mode: 0o700 })),
    ];
    let (batch, text) = Batch::write(&key(), myself(), Some((11, id(9))), WallTime(1_767_323_046_120_000_000), changes);
    let me = myself();
    let ids = batch.events.iter().map(|event| event.id).collect::<Vec<_>>();
    let text = String::from_utf8(text).unwrap();
    let lines: Vec<_> = text.lines().collect();
    let time = r#""time":"2026-01-02T03:04:06.120Z""#;
    let ab = "ab".repeat(32);
    let expected = [
        format!(
            r#"{{"author":"{me}","seq":12,"prev":"{}","kind":"update","path":"notes/\"ä\".txt","content":"{ab}","size":5,"mode":"644","mtime":"2026-01-02T03:04:05.123456789Z",{time},"replaces":["{}","{}"],"from":"old"}}"#,
            id(9),
            id(1),
            id(2),
        ),
        format!(r#"{{"author":"{me}","seq":13,"prev":"{}","kind":"delete","path_b64":"/w",{time}}}"#, ids[0]),
        format!(
            r#"{{"author":"{me}","seq":14,"prev":"{}","kind":"create","type":"symlink","path":"link","target":"../a",{time}}}"#,
            ids[1]
        ),
        format!(
            r#"{{"author":"{me}","seq":15,"prev":"{}","kind":"create","type":"directory","path":"private","mode":"700",{time}}}"#,
            ids[2]
        ),
    ];
    assert_eq!(lines[..4], expected);
    assert!(lines[4].starts_with(r#"{"seal":""#) && lines.len() == 5);
    assert_eq!(Batch::read(text.as_bytes()).as_ref(), Ok(&batch));
    assert_eq!(batch.verify(), Ok(()));
}

#[test]
fn event_takes_less_than_600_bytes_on_average() {
    let time = 1_767_323_045_123_456_789;
    let edit = |number, content, replaces| {
        let path = path(&format!("{number:060}"));
        Change::new(path, Some(file(content, time)), replaces)
    };
    let mut after = None;
    let mut bytes = 0;
    let mut write_batch = |changes| {
        let (batch, text) = Batch::write(&key(), myself(), after, WallTime(1_767_323_046_120_000_000), changes);
        bytes += text.len();
        after = batch.events.last().map(|last| (last.seq, last.id));
        batch.events
    };
    // Create all files in one batch, and then edit each file in a separate batch.
    let created = write_batch((0..100).map(|number| edit(number, 200, vec![])).collect());
    for (number, created) in created.iter().enumerate() {
        write_batch(vec![edit(number, 201, vec![created.id])]);
    }
    assert!(bytes / 200 < 600, "{} bytes an event", bytes / 200);
}

#[test]
fn parser_ignores_unknown_event_fields() {
    let (text, batches) = log();
    let text = String::from_utf8(text).unwrap();
    let line = text.lines().next().unwrap();
    let later = line.replace(r#""kind""#, r#""colour":{"of":["the","day"]},"kind""#);
    let read = |line: &str| Batch::read(format!("{line}\n{}\n", text.lines().nth(1).unwrap()).as_bytes()).unwrap();
    assert_eq!(read(line), batches[0]);
    assert_eq!(read(&later).events[0].change, batches[0].events[0].change);
    assert_ne!(read(&later).events[0].id, batches[0].events[0].id);
    assert!(read(&later).verify().unwrap_err().to_string().contains("line 2 of a batch: it is not signed by peer"));
}

#[test]
fn malformed_batch_is_rejected_with_line_number() {
    let (text, _) = log();
    let lines: Vec<_> = str::from_utf8(&text).unwrap().lines().collect();
    let two = lines[2..5].join("\n") + "\n"; // two events and their signature line
    assert!(Batch::read(two.as_bytes()).is_ok());
    for (from, to, line, why) in [
        (r#""seq":2"#, r#""seq":0"#, 1, "seq must be 1 in the first event"),
        (r#""seq":2"#, r#""seq":1"#, 1, "seq must be 1 in the first event"),
        (r#""seq":2"#, r#""seq":2.5"#, 1, "invalid type"),
        (r#""path":"b""#, r#""path":"../b""#, 1, "path: it contains . or .."),
        (r#""path":"b""#, r#""path":".sync/key""#, 1, "path: it contains the name .sync"),
        (r#""path":"b""#, r#""name":"b""#, 1, "path: it starts or ends with a slash"),
        (r#""path":"b""#, r#""path_b64":"?""#, 1, "path_b64 is not Base64"),
        (r#""mode":"755","#, r#""mode":"4755","#, 1, "mode is not a number from 000 to 777"),
        (r#""type":"directory""#, r#""type":"file""#, 1, "a file has no content"),
        (r#""type":"directory""#, r#""type":"symlink""#, 1, "a link cannot have this target"),
        (r#""type":"directory""#, r#""type":"\u001b[2J""#, 1, "unknown variant `?[2J`"),
        (r#""kind":"create""#, r#""kind":"create","kind":"create""#, 1, "duplicate field"),
        (r#""kind":"create""#, r#""kind": "create""#, 2, "the event does not follow the previous event"),
        ("\n{\"seal\"", "\n\n{\"seal\"", 3, "EOF"),
        (r#"{"seal":""#, r#"{"seal":"A"#, 3, "the seal is not a signature"),
        ("\"}\n", "\"}", 3, "the seal is missing or incomplete"),
        ("\"}\n", "\"}\n\n", 4, "the batch continues after its seal"),
    ] {
        let (start, end) = if to.ends_with('}') || to.ends_with("\n\n") {
            two.split_at(two.rfind(from).unwrap())
        } else {
            ("", &two[..])
        };
        let bad = Batch::read((start.to_owned() + &end.replacen(from, to, 1)).as_bytes()).unwrap_err();
        assert!(bad.line == line && bad.why.contains(why), "{to}: {bad}");
    }
}

#[test]
fn truncated_log_is_readable_up_to_last_complete_batch() {
    let (log, written) = log();
    let ends: Vec<_> = batches(&log).map(|batch| batch.unwrap().0.end).collect();
    assert_eq!(batches(&log).map(|batch| batch.unwrap().1).collect::<Vec<_>>(), written);
    assert_eq!(ends.last(), Some(&log.len()));
    for cut in 0..=log.len() {
        let whole = ends.iter().filter(|end| **end <= cut).count();
        let from = if whole == 0 { 0 } else { ends[whole - 1] };
        // After a power failure, the file may already have its new length, with zeros in the unwritten blocks.
        for rest in [vec![], vec![0; 100], [&[0; 100][..], &log[cut..]].concat()] {
            let read: Vec<_> = batches(&[&log[..cut], &rest].concat()).collect();
            if cut == from && rest.is_empty() {
                assert_eq!(read.len(), whole);
                continue;
            }
            let line = log[..from].iter().filter(|byte| **byte == b'\n').count() + 1;
            assert_eq!(read[whole..], [Err(BadLog::Unfinished { from, line })], "cut at {cut}");
        }
    }
}

#[test]
fn log_reader_reports_position_of_damaged_line() {
    let (log, _) = log();
    let starts: Vec<_> =
        [0].into_iter().chain(log.iter().zip(1..).filter(|(byte, _)| **byte == b'\n').map(|(_, next)| next)).collect();
    for line in 1..starts.len() - 1 {
        let mut log = log.clone();
        log[starts[line - 1]] = b'[';
        let last = batches(&log).last().unwrap().unwrap_err();
        assert!(
            matches!(last, BadLog::Damaged { at, line: told, .. } if (at, told) == (starts[line - 1], line)),
            "{line}: {last}"
        );
    }
}

#[test]
fn many_changes_are_split_into_several_batches() {
    let mut changes: Vec<_> =
        (0..10_000).map(|number| change(path(&format!("{number:060}")), Some(file(1, 1)))).collect();
    let mut after = None;
    let mut count = 0;
    while !changes.is_empty() {
        let rest = changes.split_off(Batch::fits(&changes));
        let (batch, text) = Batch::write(&key(), myself(), after, WallTime(0), changes);
        assert!(text.len() < 1_200_000);
        after = batch.events.last().map(|last| (last.seq, last.id));
        changes = rest;
        count += 1;
    }
    assert_eq!((after.unwrap().0, count), (10_000, 5));
}

fn any_path() -> impl Strategy<Value = RelPath> {
    vec(any::<u8>(), 1..20).prop_filter_map("no path", |bytes| RelPath::new(bytes).ok())
}

fn any_change() -> impl Strategy<Value = Change> {
    let entry = prop_oneof![
        (any::<[u8; 32]>(), any::<u64>(), 0u32..0o1000, any::<i64>()).prop_map(|(content, size, mode, mtime)| {
            Entry::File { content: ContentId(content), size, mode, mtime: WallTime(mtime) }
        }),
        (0u32..0o1000).prop_map(|mode| Entry::Directory { mode }),
        vec(1u8.., 1..20).prop_map(|target| Entry::Symlink { target: target.into() }),
    ];
    let replaces = vec(any::<[u8; 32]>().prop_map(EventId), 0..3);
    let change = (any_path(), proptest::option::of(entry), replaces, proptest::option::of(any_path()));
    change.prop_map(|(path, entry, replaces, moved_from)| {
        let forgets = entry.is_none() && moved_from.is_none();
        Change { path, entry, replaces, moved_from, forgets }
    })
}

proptest! {
    #[test]
    fn random_changes_are_read_back_from_log(changes in vec(any_change(), 1..5), time: i64) {
        let (batch, text) = Batch::write(&key(), myself(), None, WallTime(time), changes.clone());
        let read = Batch::read(&text).unwrap();
        prop_assert_eq!(read.events.iter().map(|event| event.change.clone()).collect::<Vec<_>>(), changes);
        prop_assert_eq!(read, batch);
    }

    #[test]
    fn corrupt_input_from_peer_causes_no_panic(at: prop::sample::Index, bytes in vec(any::<u8>(), 0..8)) {
        let (mut text, _) = log();
        let at = at.index(text.len());
        text.splice(at..(at + bytes.len()).min(text.len()), bytes);
        for batch in batches(&text).filter_map(Result::ok) {
            let _ = (batch.1.verify(), History::new().add(batch.1));
        }
        let _ = <Known as netbelt_wire::Wire>::decode(Bytes::from(text));
    }
}
