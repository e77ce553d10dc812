//! Properties of the sync engine's formats that must hold for any input. The fuzzers in `fuzz/` call these checks too.
#![allow(dead_code, reason = "each fuzzer calls one of them")]

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use bytes::{Bytes, BytesMut};
use ed25519_dalek::{Signer, SigningKey};
use netbelt_sync::engine::Message;
use netbelt_sync::engine::fuzzing::{check_packets, compact_index, is_checkpoint, paths_in_records};
use netbelt_sync::folder::{FileSystem, MAX_CHUNK, Manifest};
use netbelt_sync::merge::fuzzing::{read_event, write_event};
use netbelt_sync::merge::{
    Author, BadLog, Batch, ChunkId, DeviceId, Entry, Event, EventId, History, MAX_BATCH, MAX_NAME, MAX_PATH, RelPath,
    batches,
};
use netbelt_sync::sim::disk::{Quirks, SimDisk};
use netbelt_wire::Wire;

/// Checks that a decoded message respects the limits, and that it has only one encoding, apart from the compression of batches.
pub(crate) fn message(bytes: &[u8]) {
    check_packets(bytes);
    let Ok(message) = Message::decode(Bytes::copy_from_slice(bytes)) else { return };
    let mut encoded = BytesMut::new();
    message.encode(&mut encoded);
    assert!(encoded == bytes || matches!(message, Message::Batch { .. }));
    assert_eq!(Message::decode(encoded.freeze()).as_ref(), Ok(&message));
    match message {
        Message::Batch { text, .. } => assert!(text.len() <= MAX_BATCH),
        Message::GetChunk { len, .. } => assert!(len <= MAX_CHUNK),
        Message::Manifest { difference, .. } => {
            assert!(difference.between.chunks.iter().all(|(_, len)| (1..=MAX_CHUNK).contains(len)));
            let old = Manifest { chunks: (1..=5).map(|id| (ChunkId([id; 32]), id.into())).collect() };
            let kept = u64::from(difference.beginning) + u64::from(difference.end);
            let chunks = old.patched(&difference).map(|new| new.chunks.len() - difference.between.chunks.len());
            assert_eq!(chunks, (kept <= 5).then_some(kept as usize));
        }
        _ => {}
    }
}

/// Checks `bytes` as a path, and as two paths separated by a zero byte. Also repeats them, to reach the limits of length and depth.
pub(crate) fn path(bytes: &[u8]) {
    let parse = |bytes: &[u8]| RelPath::new(bytes.to_vec()).ok().inspect(assert_safe);
    parse(bytes);
    if let [high @ 0..2, low, rest @ ..] = bytes {
        parse(&rest[..rest.len().min(300)].repeat(usize::from(u16::from_be_bytes([*high, *low]))));
    }
    let mut halves = bytes.splitn(2, |byte| *byte == 0);
    let (Some(a), Some(second)) = (halves.next().and_then(parse), halves.next()) else { return };
    if let Ok(joined) = a.join(second) {
        assert_safe(&joined);
        assert!(joined.is_below(&a) && joined.ancestors().any(|ancestor| ancestor == a));
    }
    let Some(b) = parse(second) else { return };
    assert_eq!(a.cmp(&b), as_path(&a).cmp(as_path(&b)));
    assert_eq!(a.is_below(&b), a != b && as_path(&a).starts_with(as_path(&b)));
}

fn as_path(path: &RelPath) -> &Path {
    Path::new(OsStr::from_bytes(path.as_bytes()))
}

/// Checks with the standard library's parser that `path` names a user's file below the root.
fn assert_safe(path: &RelPath) {
    let names = as_path(path).components().map(|component| match component {
        Component::Normal(name) => name.as_bytes(),
        other => panic!("{path} contains {other:?}"),
    });
    let names: Vec<_> = names.collect();
    assert_eq!(names.join(&b'/'), path.as_bytes());
    assert!((1..=257).contains(&names.len()) && path.as_bytes().len() <= MAX_PATH);
    assert!(
        names.iter().all(|name| name.len() <= MAX_NAME && !name.contains(&0) && !name.eq_ignore_ascii_case(b".sync"))
    );
    assert_eq!(path.parent().unwrap().join(path.name()).as_ref(), Ok(path));
    assert_printable(&path.to_string());
}

/// Checks that `text` cannot control a terminal.
fn assert_printable(text: &str) {
    assert!(!text.contains(char::is_control), "{text:?}");
}

/// Checks that an event names only safe paths and modes, and that it has the same meaning after it is written again.
pub(crate) fn event(line: &[u8]) {
    let event = match read_event(line) {
        Ok(event) => event,
        Err(why) => return assert_printable(&why),
    };
    assert_eq!(event.id.0, *blake3::hash(line).as_bytes());
    assert!(event.seq > 0 && (event.seq == 1) == event.prev.is_none());
    let change = &event.change;
    change.moved_from.iter().chain([&change.path]).for_each(assert_safe);
    assert!(!change.forgets || change.entry.is_none());
    match &change.entry {
        Some(Entry::File { mode, .. } | Entry::Directory { mode }) => assert!(*mode <= 0o777),
        Some(Entry::Symlink { target }) => assert!((1..=MAX_PATH).contains(&target.len()) && !target.contains(&0)),
        None => {}
    }
    let written = write_event(&event);
    assert!(!written.contains(&b'\n'));
    assert_eq!(Event { id: event.id, ..read_event(&written).unwrap() }, event);
}

/// Checks `bytes` as a log. Then reads them as a script for [`Authors::sign`], with an empty line after each batch, and checks the signed
/// batches and the tree that results from them.
pub(crate) fn batch(bytes: &[u8]) {
    read_log(bytes);
    let mut authors = Authors::default();
    let mut history = History::new();
    let mut log = Vec::new();
    let lines: Vec<_> = bytes.split(|byte| *byte == b'\n').collect();
    for script in lines.split(|line| line.is_empty()).filter(|script| !script.is_empty()) {
        let Some((batch, mut text)) = authors.sign(script) else { continue };
        assert_eq!(batch.verify(), Ok(()));
        let known = history.known();
        match history.add(batch.clone()) {
            Ok(_) => log.extend_from_slice(&text),
            Err(_) => assert_eq!(history.known(), known, "a rejected batch changed the history"),
        }
        let changed = bytes.len() * 31 % text.len();
        text[changed] ^= 1;
        assert!(Batch::read(&text).and_then(|batch| batch.verify()).is_err(), "byte {changed} is not signed");
    }
    for (path, _) in history.tree().iter() {
        assert_safe(path);
        let is_directory = |parent: &RelPath| history.tree().at(parent).is_some_and(|node| node.entry.is_directory());
        assert!(path.ancestors().all(|parent| parent.is_root() || is_directory(&parent)), "{path}");
    }
    // A restarted peer reads the whole log before it computes the tree.
    let mut restarted = History::new();
    for (_, batch) in batches(&log).map(Result::unwrap) {
        restarted.add_more(batch).unwrap();
    }
    restarted.settle();
    assert!(restarted.tree().iter().eq(history.tree().iter()));
    let cut = read_log(&log[..bytes.len() * 31 % (log.len() + 1)]);
    assert!(!matches!(cut, Some(BadLog::Damaged { .. })), "an interrupted write counts as damage: {cut:?}");
}

/// Checks that the batches of `log` leave no gap, and that an error points behind them. Returns the error.
fn read_log(log: &[u8]) -> Option<BadLog> {
    let mut end = 0;
    for batch in batches(log) {
        match batch {
            Ok((range, batch)) => {
                assert!(range.start == end && !batch.events.is_empty());
                end = range.end;
            }
            Err(bad) => {
                match &bad {
                    BadLog::Unfinished { from, .. } => assert_eq!(*from, end),
                    BadLog::Damaged { at, .. } => assert!((end..log.len()).contains(at)),
                }
                assert_printable(&bad.to_string());
                return Some(bad);
            }
        }
    }
    assert_eq!(end, log.len());
    None
}

static KEYS: LazyLock<[SigningKey; 3]> = LazyLock::new(|| [1, 2, 3].map(|seed| SigningKey::from_bytes(&[seed; 32])));

/// Three authors, which supply the hashes and signatures that a fuzzer cannot compute.
#[derive(Default)]
struct Authors {
    /// The ids of each author's events.
    chains: [Vec<EventId>; 3],
    /// The ids of all events, oldest first.
    ids: Vec<EventId>,
}

impl Authors {
    /// Returns the signed batch for `script` and its text, or `None` if the batch is invalid.
    ///
    /// Each line is one byte followed by the fields of an event, without `author`, `seq`, `prev` and `time`. The first byte of the batch
    /// selects the author, and an upper-case letter forks the author's chain. `$0` stands for the id of the latest event, `$1` for the one
    /// before it, and so on. `%` and a byte stand for the content, size and time of a file.
    fn sign(&mut self, script: &[&[u8]]) -> Option<(Batch, Vec<u8>)> {
        let number = usize::from(script[0][0]) % KEYS.len();
        let author = Author { device: DeviceId(KEYS[number].verifying_key().to_bytes()), incarnation: 1 };
        let mut chain = self.chains[number].clone();
        let mut text = Vec::new();
        if script[0][0].is_ascii_uppercase() {
            chain.pop();
        }
        for line in script {
            let prev = chain.last().map_or_default(|id| format!(r#""prev":"{id}","#));
            let seq = chain.len() + 1;
            let second = line[0] % 60;
            let start = format!(r#"{{"author":"{author}","seq":{seq},{prev}"time":"2026-01-02T03:04:{second:02}Z","#);
            let event = [start.as_bytes(), &self.expand(&line[1..]), b"}"].concat();
            chain.push(EventId(blake3::hash(&event).into()));
            text.extend(event);
            text.push(b'\n');
        }
        // Signing is slow, so skip it if an event is invalid.
        text.split(|byte| *byte == b'\n').take(script.len()).try_for_each(|line| read_event(line).map(drop)).ok()?;
        let signature = KEYS[number].sign(&[b"netbelt: events up to ", &chain.last()?.0[..]].concat());
        text.extend(format!("{{\"seal\":\"{}\"}}\n", BASE64.encode(signature.to_bytes())).bytes());
        let batch = Batch::read(&text).unwrap();
        self.ids.extend(batch.events.iter().map(|event| event.id));
        self.chains[number] = chain;
        Some((batch, text))
    }

    fn expand(&self, mut fields: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        loop {
            fields = match fields {
                [b'$', back, rest @ ..] => {
                    let id = self.ids.iter().rev().nth(usize::from(back % 16)).unwrap_or(&EventId([0; 32]));
                    text.extend(format!("\"{id}\"").bytes());
                    rest
                }
                [b'%', byte, rest @ ..] => {
                    let content = EventId([byte % 4; 32]);
                    let second = byte % 60;
                    let file = format!(r#""content":"{content}","size":1,"mtime":"2026-01-02T03:04:{second:02}Z""#);
                    text.extend(file.bytes());
                    rest
                }
                [byte, rest @ ..] => {
                    text.push(*byte);
                    rest
                }
                [] => return text,
            };
        }
    }
}

/// Checks `bytes` as the records of a frame with a correct checksum, and as the frames of an index file.
pub(crate) fn index(bytes: &[u8]) {
    is_checkpoint(bytes);
    for (path, temp) in paths_in_records(Bytes::copy_from_slice(bytes)) {
        if !path.is_root() {
            assert_safe(&path);
        }
        if let Some(temp) = temp {
            assert_eq!(as_path(&temp).parent(), Some(Path::new(".sync/tmp")));
            assert_safe(&RelPath::new(temp.name().to_vec()).unwrap());
        }
    }
    let frame = [&(bytes.len() as u32).to_be_bytes(), &crc32c::crc32c(bytes).to_be_bytes(), bytes].concat();
    for frames in [&frame, bytes] {
        let disk = SimDisk::new(Quirks::default());
        for directory in [RelPath::private("tmp").parent().unwrap(), RelPath::private("tmp")] {
            disk.make_directory(&directory, 0o700).unwrap();
        }
        for (name, content) in [("events.jsonl", &[][..]), ("tmp/1", &[]), ("index", &[b"nbindex1", frames].concat())] {
            disk.write_at(&disk.create(&RelPath::private(name)).unwrap(), content, 0).unwrap();
        }
        let loaded = compact_index(&disk).expect("a damaged index does not prevent the start");
        assert_eq!(compact_index(&disk).unwrap(), loaded);
    }
}
