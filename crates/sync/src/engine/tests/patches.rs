//! Tests of chunks that are sent as differences, and of pushed contents.

use std::assert_matches;

use super::LONG;
use crate::engine::{Message, Packet};
use crate::folder::testing::random;
use crate::sim::net::{Net, id, path};

fn with_large_file() -> (Net, Vec<u8>) {
    let mut net = Net::new(2);
    let bytes = random("", 1 << 20);
    net.save_bytes(0, &path("a"), &bytes).unwrap();
    net.run(LONG);
    (net, bytes)
}

#[test]
#[ignore = "slow"]
fn small_edit_sends_few_blocks() {
    let (mut net, mut bytes) = with_large_file();
    for (at, removed, added) in [(500_000, 1, 1), (0, 0, 3), (300_000, 0, 9), (700_000, 100, 0), (1_040_000, 5, 0)] {
        bytes.splice(at..at + removed, vec![b'!'; added]);
        net.bytes = 0;
        net.save_bytes(0, &path("a"), &bytes).unwrap();
        net.run(LONG);
        net.agreed();
        assert!(net.bytes < 9000, "{} bytes for an edit at {at}", net.bytes);
    }
}

#[test]
fn wrong_patch_leads_to_request_for_whole_chunk() {
    let (mut net, mut bytes) = with_large_file();
    bytes[500_000] ^= 1;
    net.save_bytes(0, &path("a"), &bytes).unwrap();
    assert!(net.run_until(LONG, |net| net.engine(1).state().contains("large [(true, 0, 0, 1, 1)]")));
    let engine = net.engine_mut(1);
    let blocks = engine.left().1.div_ceil(4096) as usize;
    engine.receive_packet(id(0), Packet::Patch(vec![0; blocks].into())).unwrap().unwrap();
    engine.work(engine.shared.clock).unwrap();
    assert_matches!(engine.next_packet(id(0)).unwrap(), Some(Packet::Plain(Message::GetChunk { .. })));
    assert!(engine.receive_packet(id(0), Packet::Patch(vec![0].into())).unwrap().is_err(), "it was not requested");
    net.start_and_sync(1, LONG);
    assert!(net.peers[1].disk.contents(&path("a")) == bytes);
}

#[test]
fn file_that_is_deleted_before_its_push_is_not_sent() {
    let mut net = Net::with_files(2, &[("other", "text")], LONG);
    net.save(0, "secret", "private");
    let engine = net.engine_mut(0);
    while engine.shared.index.get(&path("secret")).is_none() {
        engine.work(engine.shared.clock).unwrap();
    }
    engine.shared.index.remove(&path("secret"));
    let packets: Vec<_> = std::iter::from_fn(|| engine.next_packet(id(1)).unwrap()).collect();
    assert!(
        matches!(packets[..], [.., Packet::Plain(Message::Batch { .. }), Packet::Plain(Message::Followed)]),
        "{packets:?}"
    );
}
