//! Files that keep changing, and large files, do not hold up the others.

use std::collections::VecDeque;
use std::time::Duration;

use rustix::io::Errno;

use super::{LONG, SHORT};
use crate::engine::connection::agreement::Mark;
use crate::engine::{Copies, EarlierChanges, Notice, Packet};
use crate::folder::testing::random;
use crate::folder::{FileSystem, copied};
use crate::merge::EventId;
use crate::sim::net::{Net, id, path};

const TICK: Duration = Duration::from_millis(100);

/// Two peers on a link that carries `bytes_per_tick` in each direction. Programs append to `logs` in each tick.
struct Busy {
    net: Net,
    logs: Vec<(usize, &'static str)>,
    bytes_per_tick: usize,
    /// The number of packets that the link buffers.
    buffer: usize,
    /// For each sender, its packets with the bytes that have yet to pass.
    queues: [VecDeque<(usize, Packet)>; 2],
    /// True if peer 1 takes the marks of a barrier for digests.
    has_earlier_release: bool,
}

impl Busy {
    fn new(logs: &[(usize, &'static str)]) -> Self {
        let mut net = Net::new(2);
        for (peer, log) in logs {
            net.save(*peer, log, "start\n");
        }
        net.run(LONG);
        net.cut(0, 1);
        for peer in 0..2 {
            net.engine_mut(peer).join(id(1 - peer));
        }
        let queues = Default::default();
        let mut busy = Self {
            net,
            logs: logs.to_vec(),
            bytes_per_tick: 10_000,
            buffer: usize::MAX,
            queues,
            has_earlier_release: false,
        };
        busy.run(30);
        busy
    }

    fn run(&mut self, ticks: usize) {
        self.run_until(ticks, |_| false);
    }

    fn run_until(&mut self, ticks: usize, mut holds: impl FnMut(&mut Net) -> bool) -> bool {
        (0..ticks).any(|_| {
            for (peer, log) in &self.logs {
                self.net.append_unclosed(*peer, &path(log), b"line\n").unwrap();
            }
            self.net.run(TICK);
            for from in 0..2 {
                self.transmit(from);
            }
            holds(&mut self.net)
        })
    }

    fn transmit(&mut self, from: usize) {
        let queue = &mut self.queues[from];
        let mut budget = self.bytes_per_tick;
        loop {
            while queue.len() < self.buffer
                && let Some(packet) = self.net.engine_mut(from).next_packet(id(1 - from)).unwrap()
            {
                queue.push_back((packet.size(), packet));
            }
            let Some((left, mut packet)) = queue.pop_front() else { return };
            if left > budget {
                return queue.push_front((left - budget, packet));
            }
            budget -= left;
            if self.has_earlier_release && matches!(packet, Packet::Mark(Mark::Barrier(_) | Mark::Overtaken(_))) {
                packet = Packet::Mark(Mark::Digest(EventId([0; 32])));
            }
            self.net.engine_mut(1 - from).receive_packet(id(from), packet).unwrap().unwrap();
        }
    }

    /// Starts to wait on peer 0, and returns the number of the call.
    fn call(&mut self) -> u64 {
        let engine = self.net.engine_mut(0);
        let call = engine.next_call();
        engine.scan_all();
        engine.ask_to_scan(id(1));
        call
    }

    /// Waits on peer 0, and checks that each of `files` then starts, on both peers, with what its author had at the call.
    #[track_caller]
    fn wait(&mut self, ticks: usize, files: &[(usize, &str)]) {
        let files: Vec<_> = files.iter().chain(&self.logs).map(|(peer, name)| (*peer, path(name))).collect();
        let before: Vec<_> = files.iter().map(|(peer, at)| self.net.peers[*peer].disk.contents(at)).collect();
        let call = self.call();
        assert!(self.run_until(ticks, |net| net.engine(0).has_caught_up(id(1), call)), "{:?}", self.net.state());
        for ((author, at), before) in files.iter().zip(before) {
            let disk = &self.net.peers[1 - author].disk;
            assert!(disk.editor().find(at).unwrap().is_some() && disk.contents(at).starts_with(&before), "{at}");
        }
        assert!(!self.net.engine(0).is_in_step(id(1)) && !self.net.engine(1).is_in_step(id(0)));
        self.net.engine_mut(0).end_calls();
    }
}

#[test]
fn wait_ends_when_the_earlier_writes_have_arrived() {
    for logs in [&[(0, "a"), (0, "b")][..], &[(1, "a"), (1, "b")], &[(0, "a"), (1, "b")]] {
        let mut busy = Busy::new(logs);
        for (round, author) in [0, 1, 0, 1].into_iter().enumerate() {
            let name = format!("new{round}");
            busy.run(7 * round);
            busy.net.save_bytes(author, &path(&name), &random(&name, if round < 2 { 10 } else { 400_000 })).unwrap();
            busy.wait(150, &[(author, &name)]);
        }
    }
}

#[test]
fn wait_covers_a_long_queue_of_events_and_a_change_without_report() {
    for author in 0..2 {
        let mut busy = Busy::new(&[(0, "a"), (1, "b")]);
        busy.bytes_per_tick = 300;
        busy.buffer = 1;
        for number in 0..20 {
            busy.net.save(author, &number.to_string(), &format!("text {number}"));
            busy.net.run(Duration::ZERO);
        }
        let disk = busy.net.peers[author].disk.editor();
        disk.write_at(&disk.create(&path("unreported")).unwrap(), b"text", 0).unwrap();
        busy.wait(600, &[(author, "19"), (author, "unreported")]);
    }
}

#[test]
fn wait_accepts_the_digest_of_an_earlier_release() {
    let mut busy = Busy::new(&[(0, "a"), (0, "b")]);
    busy.has_earlier_release = true;
    busy.net.save(1, "new", "text");
    busy.wait(150, &[(1, "new")]);
    busy.logs.clear();
    assert!(busy.run_until(150, |net| (0..2).all(|peer| net.engine(peer).is_in_step(id(1 - peer)))));
}

#[test]
fn wait_without_later_writes_needs_equal_directories() {
    let mut busy = Busy::new(&[]);
    for author in 0..2 {
        busy.net.save(author, "a", &author.to_string());
        let call = busy.call();
        busy.run(50);
        assert!(busy.net.engine(0).is_in_step(id(1)) && !busy.net.engine(0).has_caught_up(id(1), call));
        busy.net.engine_mut(0).end_calls();
    }
}

#[test]
fn file_that_cannot_be_read_or_written_fails_the_barrier_until_it_arrives() {
    for (author, faulty) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let mut busy = Busy::new(&[(0, "a"), (1, "b")]);
        busy.net.peers[faulty].disk.set_error(path("new"), Some(Errno::IO));
        busy.net.save(author, "new", "text");
        let call = busy.call();
        assert!(!busy.run_until(80, |net| net.engine(0).has_caught_up(id(1), call)));
        assert!(busy.net.engine(0).has_failed_barrier(id(1)), "{author} {faulty}");
        busy.net.peers[faulty].disk.heal();
        assert!(busy.run_until(300, |net| net.engine(0).has_caught_up(id(1), call)));
        assert_eq!(busy.net.tree(1 - author)["new"], "text");
    }
}

#[test]
fn full_log_fails_the_barrier_until_there_is_room() {
    for full in 0..2 {
        let mut busy = Busy::new(&[]);
        busy.net.peers[full].disk.set_space(0);
        busy.net.save(1 - full, "new", "text");
        busy.run(30);
        busy.call();
        assert!(busy.run_until(30, |net| net.engine(0).has_failed_barrier(id(1))), "{full}");
        busy.net.peers[full].disk.heal();
        assert!(busy.run_until(30, |net| net.engine(0).is_in_step(id(1))), "{full}");
    }
}

#[test]
fn file_that_changes_before_each_download_fails_the_barrier_and_is_named() {
    let mut busy = Busy::new(&[]);
    busy.net.save_bytes(1, &path("db"), &random("", 70_000)).unwrap();
    busy.net.save(1, "note", "text");
    busy.call();
    let mut writes = 0_u32;
    assert!(busy.run_until(40, |net| {
        writes += 1;
        net.write_bytes(1, &path("db"), &writes.to_be_bytes(), 0).unwrap();
        net.engine(0).has_failed_barrier(id(1))
    }));
    assert_eq!(Vec::from_iter(busy.net.engine(0).troubles().map(|(path, _)| path.to_string())), ["db"]);
    assert_eq!(busy.net.tree(0)["note"], "text");
    assert!(busy.run_until(200, |net| net.engine(0).is_in_step(id(1))));
    assert_eq!(busy.net.engine(0).troubles().count(), 0);
}

#[test]
fn restore_waits_only_for_the_earlier_changes() {
    let mut busy = Busy::new(&[(0, "a"), (0, "b")]);
    let mut earlier = EarlierChanges::default();
    let size = busy.net.peers[0].disk.contents(&path("a")).len() as u64;
    assert!(busy.run_until(10, |net| net.engine_mut(0).has_looked_at(&mut earlier)));
    let published = &busy.net.engine(0).history().tree().at(&path("a")).unwrap().entry;
    assert!(crate::peer::past::size_of(published) >= Some(size));
}

#[test]
fn delayed_files_are_named_with_their_reasons() {
    let mut busy = Busy::new(&[(0, "log")]);
    busy.net.save_bytes(1, &path("video"), &random("", 400_000)).unwrap();
    busy.run(5);
    let delays = |net: &Net| Vec::from_iter(net.engine(0).delays().map(|(path, why)| format!("{path}: {why}")));
    assert_eq!(delays(&busy.net), ["log: a program is writing it", "video: it is being downloaded"]);

    let mut net = Net::with_files(2, &[("db", &"x".repeat(5 << 20))], LONG);
    for round in 0..10 {
        net.write_bytes(0, &path("db"), &[round], 0).unwrap();
        net.step(); // finds the write
        net.step(); // reads a part of the file
    }
    assert_eq!(delays(&net), ["db: it changes during each read, and is sent when its program pauses"]);
    net.run(SHORT + LONG);
    assert!(delays(&net).is_empty());
}

/// A sender with a rate limit buffers little. If the receiver has the limit, the sockets buffer all that it has requested.
#[test]
fn small_save_does_not_wait_behind_large_file_on_slow_link() {
    for buffer in [1, usize::MAX] {
        let mut busy = Busy::new(&[]);
        busy.buffer = buffer;
        busy.net.save_bytes(0, &path("video"), &random("video", 4 << 20)).unwrap();
        busy.run(30);
        for (name, size) in [("note", 10), ("letter", 100_000), ("table", 150_000)] {
            busy.net.save_bytes(0, &path(name), &random(name, size)).unwrap();
            let has_arrived = |net: &mut Net| net.peers[1].disk.editor().find(&path(name)).unwrap().is_some();
            assert!(busy.run_until(90, has_arrived), "{name} with a buffer of {buffer}");
        }
        assert!(busy.run_until(400, |net| net.engine(0).is_in_step(id(1))), "the link must stay full");
    }
}

#[test]
fn live_logs_do_not_prevent_copies_and_compaction() {
    let mut busy = Busy::new(&[(0, "a")]);
    busy.run(205);
    busy.net.save(0, "b", "");
    busy.logs.push((0, "b")); // the logs are not published at the same time
    busy.run(200);
    busy.net.peers[0].told.clear();
    busy.net.engine_mut(0).keep_copies(Copies::Always);
    for number in 0..60 {
        busy.net.save(0, "note", &format!("version {number}"));
        busy.run(20);
    }
    busy.run(200);
    assert!(!busy.net.peers[0].told.iter().any(|notice| matches!(notice, Notice::Idle { .. })));
    assert_eq!(copied(&busy.net.peers[0].disk.editor()).unwrap().len(), 1, "the logs are not copied");
    let history = busy.net.engine(0).history();
    assert!(history.count() > 60 && history.loaded() < 30, "{} of {} events", history.loaded(), history.count());
}
