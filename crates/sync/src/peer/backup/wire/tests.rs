use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use std::{assert_matches, io};

use netbelt_base::threads;
use netbelt_os::lock::{Condvar, Mutex};
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::changes::{Change, Decoder};
use super::messages::{Call, MAX_LANES, Reply, Request, WINDOW};
use super::{Control, Fault, Local, MAX_SILENCE, Pace, connect, frames, fuzzing, serve};
use crate::backup::catalog::encoding::Input;
use crate::backup::catalog::{Body, Entry, MountPoints, Place, Report, Root, empty_listing, listing_id};
use crate::backup::destination::{Destination, Lane, Move, Refusal, Survey};
use crate::folder::Manifest;
use crate::merge::{ChunkId, ContentId, DeviceId, ListingId, RelPath, WallTime};

const DEADLINE: Duration = Duration::from_secs(60);
const CHUNK: ChunkId = ChunkId([5; 32]);

fn path(text: &str) -> RelPath {
    RelPath::from_slice(text.as_bytes()).unwrap()
}

fn directory(name: &str) -> Entry {
    Entry::bare_directory(name.as_bytes(), empty_listing())
}

fn file(name: &str) -> Entry {
    Entry { body: Body::File { size: 1, content: ContentId([7; 32]) }, ..directory(name) }
}

fn report() -> Report {
    Report::begun(WallTime(1), "host:/src".to_owned(), false)
}

fn upload(lane: &mut dyn Lane, name: &str, bytes: &[u8]) -> io::Result<()> {
    lane.begin_file(&path(name), bytes.len() as u64)?;
    for piece in bytes.chunks(4 << 20) {
        lane.write(piece)?;
    }
    lane.end_file(&file(name), &Manifest::default())
}

/// Notes each call. An upload to `full` fails, and one to `waits` does not start before `awaited` has ended.
#[derive(Clone, Default)]
struct Recorder(Arc<(Mutex<Vec<String>>, Condvar)>);

impl Recorder {
    fn note(&self, call: String) -> io::Result<()> {
        let (calls, changed) = &*self.0;
        calls.lock().push(call);
        changed.notify_all();
        Ok(())
    }

    fn calls(&self) -> Vec<String> {
        let (calls, _) = &*self.0;
        calls.lock().clone()
    }

    fn wait_for(&self, start: &str) {
        let (calls, changed) = &*self.0;
        let lacks = |calls: &mut Vec<String>| !calls.iter().any(|call| call.starts_with(start));
        let (_calls, waited) = changed.wait_timeout_while(calls.lock(), DEADLINE, lacks);
        assert!(!waited.timed_out(), "no call '{start}'");
    }
}

impl Destination for Recorder {
    fn id(&self) -> Option<DeviceId> {
        self.calls().iter().any(|call| call.starts_with("begin")).then_some(DeviceId([9; 32]))
    }

    fn survey(&self) -> io::Result<Survey> {
        self.note("survey".to_owned())?;
        Ok(Survey {
            lost: [path("lost")].into(),
            foreign: Vec::new(),
            partial: [path("d/partial")].into(),
            rules: b"*.o".to_vec(),
            mount_points: MountPoints::among([(&path("d"), Place::Mounted(u64::MAX))].into_iter()),
        })
    }

    fn top(&self) -> io::Result<Entry> {
        Ok(directory("top"))
    }

    fn listings(&self, ids: &[ListingId], take: &mut dyn FnMut(Vec<Entry>) -> io::Result<()>) -> io::Result<()> {
        ids.iter().try_for_each(|_| take(vec![file("a"), directory("b")]))
    }

    fn begin(&self, start: &Report) -> io::Result<()> {
        self.note(format!("begin {}", start.source))
    }

    fn move_directories(&self, moves: &[Move]) -> io::Result<()> {
        self.note(format!("move {moves:?}"))
    }

    fn lanes(&self) -> io::Result<Vec<Box<dyn Lane + '_>>> {
        Ok(Vec::from([(); 2].map(|()| Box::new(RecordingLane { recorder: self, upload: None }) as _)))
    }

    fn commit(&self) -> io::Result<Vec<Refusal>> {
        self.note("commit".to_owned())?;
        Ok(vec![Refusal { path: path("a"), why: "no room".to_owned(), needs_whole_file: true }])
    }

    fn finish(&self, report: &Report) -> io::Result<Vec<String>> {
        self.note(format!("finish {}", report.source))?;
        Ok(vec!["warning".to_owned()])
    }
}

struct RecordingLane<'a> {
    recorder: &'a Recorder,
    upload: Option<(RelPath, blake3::Hasher)>,
}

impl Lane for RecordingLane<'_> {
    fn put(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()> {
        self.recorder.note(format!("put {path} {entry:?}"))
    }

    fn adopt(&mut self, path: &RelPath, entry: &Entry, from: &RelPath) -> io::Result<()> {
        self.recorder.note(format!("adopt {path} {entry:?} {from}"))
    }

    fn delete(&mut self, path: &RelPath) -> io::Result<()> {
        self.recorder.note(format!("delete {path}"))
    }

    fn known_chunks(&mut self, path: &RelPath, size: u64) -> io::Result<Vec<ChunkId>> {
        self.recorder.note(format!("chunks {path} {size}")).map(|()| vec![CHUNK])
    }

    fn begin_file(&mut self, path: &RelPath, size: u64) -> io::Result<()> {
        match path.as_bytes() {
            b"full" => return Err(io::ErrorKind::StorageFull.into()),
            b"waits" => self.recorder.wait_for("file awaited"),
            _ => {}
        }
        self.upload = Some((path.clone(), blake3::Hasher::new()));
        self.recorder.note(format!("upload {path} {size}"))
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (_, hasher) = self.upload.as_mut().unwrap();
        hasher.update(bytes);
        Ok(())
    }

    fn zeros(&mut self, count: u64) -> io::Result<()> {
        self.write(&count.to_le_bytes())
    }

    fn reuse(&mut self, chunk: ChunkId) -> io::Result<()> {
        self.write(&chunk.0)
    }

    fn end_file(&mut self, entry: &Entry, _: &Manifest) -> io::Result<()> {
        let (path, hasher) = self.upload.take().unwrap();
        self.recorder.note(format!("file {path} {} {entry:?}", hasher.finalize()))
    }

    fn abandon_file(&mut self) -> io::Result<()> {
        self.recorder.note("abandon".to_owned())
    }

    fn close(self: Box<Self>) -> io::Result<()> {
        self.recorder.note("close".to_owned())
    }
}

struct Session<T> {
    /// The outer error is that of the connection.
    source: io::Result<T>,
    agent: Result<(), Fault>,
}

/// Runs `work` against `recorder`, through a pair of sockets.
async fn session<T: Send + 'static>(
    recorder: &Recorder,
    pace: Pace,
    work: impl FnOnce(&dyn Destination) -> T + Send + 'static,
) -> Session<T> {
    let (mut near, mut far) = UnixStream::pair().unwrap();
    let (remote, pump) = connect(pace);
    let recorder = recorder.clone();
    let agent = async move {
        let (mut from, mut to) = far.split();
        serve(|| Ok(recorder), pace, &mut from, &mut to, &CancellationToken::new()).await
    };
    let carry = async {
        let (mut from, mut to) = near.split();
        let _ = pump.run(&mut from, &mut to, &AtomicBool::default()).await;
        let _ = to.shutdown().await;
    };
    let all = async { tokio::join!(agent, carry, threads::blocking("source", || remote.serve(work))) };
    let (agent, (), source) = timeout(DEADLINE, all).await.unwrap();
    Session { source, agent }
}

/// Makes each call, and returns the answers as text.
fn whole_run(destination: &dyn Destination) -> io::Result<Vec<String>> {
    let Survey { lost, partial, rules, mount_points, .. } = destination.survey()?;
    let mut answers = vec![format!(
        "{lost:?} {partial:?} {rules:?} {mount_points:?} {:?} {:?}",
        destination.id(),
        destination.top()?
    )];
    destination.listings(&[listing_id(&[file("a"), directory("b")]); 200], &mut |entries| {
        answers.push(format!("{entries:?}"));
        Ok(())
    })?;
    destination.begin(&report())?;
    destination.move_directories(&[Move { from: path("old"), to: path("d/new") }])?;
    for _ in 0..2 {
        let mut lanes = destination.lanes()?;
        let mut lane = lanes.pop().unwrap();
        lane.put(&RelPath::root(), &Entry::bare_directory(Root::NAME, empty_listing()))?;
        lane.adopt(&path("d/copy"), &file("copy"), &path("original"))?;
        lane.delete(&path("d/gone"))?;
        for number in 0..300 {
            upload(&mut *lane, &format!("small{number}"), &[number as u8; 3000])?;
        }
        answers.push(format!("{:?}", lane.known_chunks(&path("large"), 1 << 40)?));
        lane.begin_file(&path("large"), 1 << 40)?;
        lane.write(&vec![1; 4 << 20])?;
        lane.zeros(1 << 39)?;
        lane.reuse(CHUNK)?;
        lane.end_file(&file("large"), &Manifest::default())?;
        lane.begin_file(&path("vanishes"), 1)?;
        lane.abandon_file()?;
        // The order of two lanes is not defined, unless the first one is drained.
        lane.known_chunks(&path("last"), 0)?;
        lane.close()?;
        lanes.into_iter().try_for_each(Lane::close)?;
        answers.push(format!("{:?}", destination.commit()?));
    }
    answers.push(format!("{:?} {:?}", destination.finish(&report())?, destination.id()));
    Ok(answers)
}

#[tokio::test]
async fn connection_carries_each_call_and_each_answer() {
    let direct = Recorder::default();
    let answers = whole_run(&direct).unwrap();
    for compresses in [false, true] {
        let recorder = Recorder::default();
        let Session { source, agent } = session(&recorder, Pace { rate: None, compresses }, whole_run).await;
        agent.unwrap();
        assert_eq!(source.unwrap().unwrap(), answers);
        // A slow machine looks like a high latency, which adds lanes.
        let [mut remote, mut direct] = [recorder.calls(), direct.calls()];
        remote.dedup();
        direct.dedup();
        assert_eq!(remote, direct);
    }
    let recorder = Recorder::default();
    let control = Control::default();
    let local = Local::new(recorder.clone(), None, &control);
    assert_eq!(whole_run(&local).unwrap(), answers);
    local.end().unwrap();
    assert_eq!(recorder.calls(), direct.calls());
}

#[tokio::test]
async fn agent_surveys_before_it_is_asked() {
    let recorder = Recorder::default();
    let seen = recorder.clone();
    session(&recorder, Pace::default(), move |_| seen.wait_for("survey")).await.source.unwrap();
}

#[tokio::test]
async fn lane_that_waits_for_another_one_does_not_block_its_data() {
    let recorder = Recorder::default();
    let work = |destination: &dyn Destination| {
        destination.begin(&report())?;
        let mut lanes = destination.lanes()?;
        let [waiting, awaited, ..] = &mut lanes[..] else { panic!("there are two lanes") };
        // This fills the window of the first lane.
        waiting.begin_file(&path("waits"), 0)?;
        waiting.write(&vec![1; WINDOW * (256 << 10)])?;
        // The end of this file must not stay in the buffer of an idle lane.
        upload(&mut **awaited, "awaited", &vec![2; 300 << 10])?;
        waiting.write(&vec![1; 4 << 20])?;
        waiting.end_file(&file("waits"), &Manifest::default())
    };
    let Session { source, agent } = session(&recorder, Pace::default(), work).await;
    agent.unwrap();
    source.unwrap().unwrap();
    assert!(recorder.calls().iter().any(|call| call.starts_with("file waits")));
}

fn unfinished_run(destination: &dyn Destination) -> io::Result<()> {
    destination.begin(&report())?;
    let mut lane = destination.lanes()?.remove(0);
    upload(&mut *lane, "whole", b"1")?;
    lane.begin_file(&path("half"), 2)?;
    lane.write(b"1")
}

#[tokio::test]
async fn complete_files_are_committed_if_the_source_ends_early() {
    let remote = Recorder::default();
    session(&remote, Pace::default(), unfinished_run).await.agent.unwrap();
    let here = Recorder::default();
    let control = Control::default();
    let local = Local::new(here.clone(), None, &control);
    unfinished_run(&local).unwrap();
    local.end().unwrap();
    for calls in [remote.calls(), here.calls()] {
        assert_eq!(calls.iter().filter(|call| call.starts_with("file ")).count(), 1);
        assert_eq!(calls[calls.len() - 2..], ["close", "commit"]);
    }
}

#[tokio::test]
async fn failure_of_a_lane_ends_both_sides_without_a_commit() {
    let work = |destination: &dyn Destination| {
        destination.begin(&report())?;
        upload(&mut *destination.lanes()?.remove(0), "full", &vec![0; 20 << 20])?;
        destination.commit()
    };
    let recorder = Recorder::default();
    let Session { source, agent } = session(&recorder, Pace::default(), work).await;
    assert!(source.is_err());
    assert_matches!(agent, Err(Fault::Backup(error)) if error.kind() == io::ErrorKind::StorageFull);
    let control = Control::default();
    let local = Local::new(recorder.clone(), None, &control);
    assert!(work(&local).is_err());
    assert_eq!(local.end().unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert!(!recorder.calls().contains(&"commit".to_owned()));
}

#[tokio::test]
async fn error_of_the_source_in_listings_is_no_failure_of_the_backup() {
    let work = |destination: &dyn Destination| {
        let ids = [listing_id(&[file("a"), directory("b")]); 3];
        let error = destination.listings(&ids, &mut |_| Err(io::ErrorKind::StorageFull.into())).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(destination.top().unwrap(), directory("top"));
    };
    session(&Recorder::default(), Pace::default(), work).await.source.unwrap();
    let control = Control::default();
    let local = Local::new(Recorder::default(), None, &control);
    work(&local);
    local.end().unwrap();
}

#[tokio::test]
async fn listing_with_another_id_is_refused() {
    let work = |destination: &dyn Destination| destination.listings(&[empty_listing()], &mut |_| panic!("it is taken"));
    let error = session(&Recorder::default(), Pace::default(), work).await.source.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

#[test]
fn stop_ends_a_local_run_that_waits_for_its_rate() {
    let recorder = Recorder::default();
    let control = Control::default();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let local = Local::new(recorder.clone(), Some(1024), &control);
            local.begin(&report()).unwrap();
            assert!(upload(&mut *local.lanes().unwrap().remove(0), "large", &vec![0; 1 << 20]).is_err());
            local.end().unwrap();
        });
        recorder.wait_for("upload large");
        control.stop(DEADLINE);
        assert_eq!(recorder.calls().last().unwrap(), "commit");
    });
}

#[tokio::test(start_paused = true)]
async fn heartbeats_keep_an_idle_connection_and_silence_ends_it() {
    let (mut near, mut far) = tokio::io::duplex(100);
    let (_outbox, writer) = frames::outbox(Pace::default());
    tokio::select! {
        _ = timeout(10 * MAX_SILENCE, writer.run(&mut near)) => {}
        received = frames::receive(&mut far) => panic!("{received:?}"),
    }
    let began = Instant::now();
    assert_eq!(frames::receive(&mut far).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert_eq!(began.elapsed(), MAX_SILENCE);
}

#[tokio::test(start_paused = true)]
async fn rate_counts_the_compressed_bytes() {
    for (compresses, seconds) in [(false, 97), (true, 0)] {
        let (outbox, writer) = frames::outbox(Pace { rate: Some(1024), compresses });
        std::thread::spawn(move || outbox.send(|out| out.resize(100_000, 1))).join().unwrap().unwrap();
        let began = Instant::now();
        writer.run(&mut tokio::io::sink()).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), seconds);
    }
}

#[tokio::test]
async fn agent_refuses_requests_out_of_turn() {
    const LANES: Request<'_> = Request::Lanes { at_least: 1 };
    let changes = |lane| Request::Changes { lane, changes: &[0] };
    for requests in [
        vec![changes(0)],
        vec![Request::Close { lane: 0 }],
        vec![LANES, changes(200)],
        vec![LANES, changes(0)],
        vec![LANES, LANES],
    ] {
        let (mut near, mut far) = UnixStream::pair().unwrap();
        for request in [Request::Call(Call::Begin(Box::new(report())))].iter().chain(&requests) {
            near.write_all(&frames::pack(|out| request.encode(out), false).unwrap()).await.unwrap();
        }
        let (mut from, mut to) = far.split();
        let stop = CancellationToken::new();
        let served = serve(|| Ok(Recorder::default()), Pace::default(), &mut from, &mut to, &stop).await;
        assert_matches!(served, Err(Fault::Source(_)));
    }
}

#[tokio::test]
async fn agent_opens_as_many_lanes_as_the_source_needs() {
    for (at_least, expected) in [(1, 2), (7, 8), (255, MAX_LANES)] {
        let (mut near, mut far) = UnixStream::pair().unwrap();
        near.write_all(&frames::pack(|out| Request::Lanes { at_least }.encode(out), false).unwrap()).await.unwrap();
        let (mut from, mut to) = far.split();
        let stop = CancellationToken::new();
        let second_reply = async {
            frames::receive(&mut near).await?;
            Reply::decode(&frames::receive(&mut near).await?)
        };
        tokio::select! {
            served = serve(|| Ok(Recorder::default()), Pace::default(), &mut from, &mut to, &stop) => panic!("{served:?}"),
            reply = second_reply => assert!(matches!(reply, Ok(Reply::Lanes(count)) if count == expected)),
        }
    }
}

#[tokio::test]
async fn frames_with_false_lengths_are_refused() {
    let mut compressed = frames::pack(|out| out.resize(10_000, 1), true).unwrap();
    compressed[4] ^= 1;
    for frame in [&compressed[..], &0x7fff_ffff_u32.to_le_bytes()] {
        let error = frames::receive(&mut frame.chain(tokio::io::repeat(0))).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}

#[test]
fn changes_that_a_lane_does_not_allow_are_refused() {
    let root = RelPath::root();
    let inner = path("a");
    let private = RelPath::private("key");
    let file = file("a");
    let directory = directory("a");
    let begin = || Change::BeginFile { path: &inner, size: 1 };
    for changes in [
        vec![Change::Write(b"1")],
        vec![Change::EndFile(&file)],
        vec![Change::Delete { path: &root }],
        vec![Change::Delete { path: &private }],
        vec![Change::Put { path: &inner, entry: &file }],
        vec![Change::Adopt { path: &inner, entry: &file, from: &private }],
        vec![Change::Adopt { path: &inner, entry: &directory, from: &inner }],
        vec![Change::BeginFile { path: &root, size: 1 }],
        vec![begin(), begin()],
        vec![begin(), Change::EndFile(&directory)],
        vec![begin(), Change::Zeros(1 << 62), Change::Zeros(1 << 62)],
    ] {
        let mut decoder = Decoder::default();
        let last = changes.len() - 1;
        for (number, change) in changes.into_iter().enumerate() {
            let mut bytes = Vec::new();
            let text = format!("{change:?}");
            change.encode(&mut bytes);
            assert_eq!(decoder.next(&mut Input(&bytes)).is_err(), number == last, "{text}");
        }
    }
}

#[test]
fn unsorted_listing_is_refused() {
    let mut bytes = Vec::new();
    Reply::Listing(vec![file("b"), file("a")]).encode(&mut bytes);
    assert!(Reply::decode(&bytes).is_err());
}

proptest! {
    #[test]
    fn random_messages_cause_no_panic(kind in 0..12u8, rest in proptest::collection::vec(0..8u8, 0..80)) {
        fuzzing::read_messages(&[&[kind], &rest[..]].concat());
    }
}
