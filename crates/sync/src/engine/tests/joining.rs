//! Tests of a new peer that joins a folder with many files.

use std::time::Duration;

use super::{LONG, SHORT};
use crate::engine::{Message, Packet};
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, id};

/// Peer 1 joins the others, which have 60 files of 10 bytes in three batches.
fn joining(peers: usize) -> Net {
    let mut net = Net::new(peers);
    net.stop(1, true);
    for directory in 0..3 {
        for file in 10..30 {
            net.save(0, &format!("{directory}/{file}"), &format!("file {directory}, {file}"));
        }
        net.run(SHORT);
    }
    net.start(1);
    net.engine_mut(1).expect_peer();
    net.connect_all();
    net
}

#[test]
fn new_peer_gets_each_content_once_and_holds_few_in_memory() {
    let mut net = joining(2);
    assert!(net.run_until(LONG, |net| {
        assert!(net.bytes / 10 <= net.engine(1).files() + 12, "{} bytes are sent", net.bytes);
        net.engine(1).is_in_step(id(0))
    }));
    assert_eq!((net.agreed().len(), net.bytes), (63, 600));
}

#[test]
fn interrupted_join_ends_with_the_changed_files() {
    for is_killed in [false, true] {
        let mut net = joining(2);
        assert!(net.run_until(LONG, |net| net.engine(1).files() >= 10));
        if is_killed {
            net.stop(1, false);
        } else {
            net.cut(0, 1);
        }
        net.rename(0, "1", "moved");
        net.remove(0, "2/20");
        net.save(0, "2/21", "edit");
        net.run(LONG);
        let expected = net.tree(0);
        net.start_and_sync(1, LONG);
        assert_eq!(net.agreed(), expected);
    }
}

#[test]
fn silent_peer_delays_a_join_by_one_timeout() {
    for silent in [0, 2] {
        let mut net = joining(3);
        assert!(net.run_until(LONG, |net| net.engine(1).files() > 0));
        net.peers[silent].sleeps_until = Duration::from_secs(3600);
        net.run(Duration::from_secs(30));
        assert_eq!(net.engine(1).files(), 60);
    }
}

#[test]
fn only_empty_directory_installs_before_its_peer_has_scanned() {
    for own_files in [0, 1] {
        let mut net = Net::new(2);
        net.stop(1, true);
        net.save(0, "theirs", "text");
        for _ in 0..own_files {
            net.save(1, "ours", "secret");
        }
        net.run(SHORT);
        net.start(1);
        net.cut(0, 1);
        net.engine_mut(1).expect_peer();
        for peer in 0..2 {
            net.engine_mut(peer).join(id(1 - peer));
        }
        for from in [0, 1].repeat(5) {
            net.run(SHORT / 10);
            while let Some(packet) = net.engine_mut(from).next_packet(id(1 - from)).unwrap() {
                // A peer sends its summary at the end of its scan.
                if from == 1 || !matches!(packet, Packet::Plain(Message::Known(_))) {
                    net.engine_mut(1 - from).receive_packet(id(from), packet).unwrap().unwrap();
                }
            }
        }
        assert_eq!((net.tree(1).contains_key("theirs"), net.has_published(1)), (own_files == 0, false));
    }
}

#[test]
fn stop_after_first_download_shortens_the_index() {
    let mut net = joining(2);
    net.run(LONG);
    let size = |net: &Net| net.peers[1].disk.editor().stat(&RelPath::private("index")).unwrap().size;
    let before = size(&net);
    net.stop(1, true);
    assert!(size(&net) < before * 2 / 3, "{} of {before} bytes", size(&net));
    net.start_and_sync(1, LONG);
    assert_eq!((net.agreed().len(), net.has_published(1)), (63, false));
}
