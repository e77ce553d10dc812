//! Tests of access rights and of the requests between peers.

use std::collections::BTreeMap;
use std::time::Duration;

use ed25519_dalek::SigningKey;

use super::rules::net_with_held_deletion;
use super::{LONG, SHORT, files};
use crate::engine::{Access, Message, Packet};
use crate::merge::{Author, Batch, Change, DeviceId, Entry, Known, WallTime};
use crate::sim::net::{Net, id, path};

/// If a read-only peer could relay events by unknown authors, it could bypass its restriction by signing its own changes with a new key.
#[test]
fn read_only_peer_cannot_relay_events_of_unknown_devices() {
    let mut net = Net::new(3);
    net.cut(0, 2);
    let access = |peer, access| BTreeMap::from([(id(peer), access)]);
    net.engine_mut(0).allow(access(1, Access::ReadOnly));
    net.save(2, "a", "a stranger's");
    net.save(0, "b", "text");
    net.run(SHORT);
    assert_eq!((net.tree(0), net.tree(1).len()), (files(&[("b", "text")]), 2));
    // Once the author has write access, its events are accepted from any peer.
    net.engine_mut(0)
        .allow([access(1, Access::ReadOnly), access(2, Access::ReadWrite)].into_iter().flatten().collect());
    net.connect(0, 1);
    net.run(SHORT);
    assert_eq!(net.agreed().len(), 2);
}

/// Regression: if a read-only peer had local edits, the other peers never finished, because they waited until all files were identical.
#[test]
fn sync_completes_even_if_read_only_peer_has_edits() {
    let mut net = Net::new(3);
    let access = [(1, Access::ReadOnly), (2, Access::ReadWrite)];
    let access = access.into_iter().map(|(peer, access)| (id(peer), access)).collect();
    net.engine_mut(0).allow(access);
    net.cut(1, 2);
    net.save(0, "a", "text");
    net.run(SHORT);
    for text in ["mine", "mine again"] {
        net.save(1, "b", text);
        net.run(SHORT);
        net.save(0, "c", text);
        net.run(SHORT);
        assert_eq!((net.tree(0).len(), net.tree(1).len(), net.tree(2).len()), (2, 3, 2));
        assert!(net.engine(0).is_in_step(id(1)) && net.engine(0).is_in_step(id(2)) && net.engine(2).is_in_step(id(0)));
        assert!(net.engine(1).is_lacking(id(0)) && !net.engine(1).is_in_step(id(0)), "what it writes is not taken");
        net.connect(0, 1); // peer 1 resends its events after reconnecting
        net.run(SHORT);
    }
}

/// Regression: rejected events were remembered without a limit.
#[test]
fn too_many_rejected_events_cause_protocol_error() {
    let mut net = Net::new(2);
    let engine = net.engine_mut(0);
    engine.allow(BTreeMap::from([(id(1), Access::ReadOnly)]));
    let key = SigningKey::from_bytes(&[7; 32]);
    let device = DeviceId(key.verifying_key().to_bytes());
    let entry = Some(Entry::Directory { mode: 0o755 });
    let change = Change::new(path("a"), entry, Vec::new());
    let accepted = (0..2000).take_while(|&incarnation| {
        let author = Author { device, incarnation };
        let (_, text) = Batch::write(&key, author, None, WallTime(1), vec![change.clone()]);
        engine.receive(id(1), Message::Batch { text: text.into(), contents_follow: false }).unwrap().is_ok()
    });
    assert_eq!(accepted.count(), 1000);
}

/// Regression: a read-write peer edited a file that a read-only peer had changed. After that, all changes by the read-write peer were
/// rejected.
#[test]
fn read_write_peer_can_edit_file_from_read_only_peer() {
    let mut net = Net::new(3);
    let access = BTreeMap::from([(id(1), Access::ReadOnly), (id(2), Access::ReadWrite)]);
    net.engine_mut(0).allow(access);
    net.save(0, "a", "1");
    net.run(LONG);
    net.save(1, "a", "2");
    net.save(1, "b", "2");
    net.run(LONG);
    assert_eq!((net.tree(0), net.tree(2).len()), (files(&[("a", "1")]), 2));
    net.save(2, "a", "3");
    net.run(LONG);
    net.save(2, "c", "3");
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("a", "3"), ("b", "2"), ("c", "3")]));
    // Peer 0 still rejects new changes by the read-only peer, until that peer gets write access.
    net.save(1, "d", "4");
    net.run(LONG);
    assert_eq!((net.tree(0).len(), net.tree(2).len()), (3, 4));
    net.engine_mut(0).allow(BTreeMap::from([(id(1), Access::ReadWrite), (id(2), Access::ReadWrite)]));
    net.run(LONG);
    assert_eq!(net.agreed().len(), 4);
}

/// Regression: a download waited forever if the first peer that was asked never responded.
#[test]
#[ignore = "slow"]
fn download_uses_another_peer_if_first_peer_fails() {
    let text: String = (0..100_000).map(|number| format!("{number} ")).collect();
    for is_damaged in [false, true] {
        for still in [0, 1] {
            let mut net = Net::new(3);
            net.isolate(2);
            net.save(0, "large", &text);
            net.save(0, "small", "text");
            net.run(LONG);
            assert_eq!(net.tree(1).len(), 2);
            if is_damaged {
                net.peers[still].disk.damage(&path("large"));
            } else {
                net.peers[still].sleeps_until = net.now + Duration::from_secs(600);
            }
            net.connect_all();
            net.run(Duration::from_secs(60));
            let fetched = net.tree(2);
            assert!(
                fetched.len() == 2 && fetched["large"] == net.tree(1 - still)["large"],
                "damaged: {is_damaged}, {still}: {fetched:?}"
            );
        }
    }
}

/// Regression: `sync-peer once` timed out without reporting a reason.
#[test]
fn peer_reports_error_if_file_content_is_unavailable() {
    let mut net = Net::new(3);
    net.isolate(2);
    net.save(0, "a", &"text".repeat(50_000));
    net.run_until(SHORT, |net| net.engine(1).history().events().count() == 1);
    net.stop(0, false);
    net.connect(1, 2);
    net.run(LONG);
    assert!(net.engine(1).is_settled() && net.engine(2).is_settled(), "{:?}", net.state());
    assert!(net.troubles().iter().all(|(message, _)| message.contains("no connected peer has its content")));
    assert_eq!(net.troubles().len(), 2);
    net.start(0);
    net.connect_all();
    net.run(SHORT);
    assert_eq!((net.agreed().len(), net.troubles().len()), (1, 0));
}

/// Regression: if a peer requested events again during a transfer, it never received the end marker (`Followed`) and kept waiting.
#[test]
fn sender_marks_end_of_files_even_if_transfer_is_cancelled() {
    let mut net = Net::new(2);
    for number in 0..10 {
        net.save(0, &format!("{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    let engine = net.engine_mut(0);
    engine.leave(id(1));
    engine.join(id(1));
    engine.receive(id(1), Message::Known(Known::default())).unwrap().unwrap();
    let is_promise = |packet: &Packet| matches!(packet, Packet::Plain(Message::Batch { contents_follow: true, .. }));
    while !is_promise(&engine.next_packet(id(1)).unwrap().expect("it sends events")) {}
    engine.receive(id(1), Message::Known(engine.history().known())).unwrap().unwrap();
    let rest: Vec<_> = std::iter::from_fn(|| engine.next_packet(id(1)).unwrap()).collect();
    assert!(rest.contains(&Packet::Plain(Message::Followed)), "{rest:?}");
}

#[test]
fn large_file_is_fetched_from_all_peers_that_have_it() {
    let mut net = Net::new(4);
    net.isolate(3);
    let text: String = (0..400_000).map(|number| format!("{number} ")).collect();
    net.save(0, "large", &text);
    net.run(SHORT);
    let before = [0, 1, 2].map(|peer| net.peers[peer].sent);
    net.connect_all();
    net.run(SHORT);
    assert!(net.agreed()["large"].starts_with(&format!("{} bytes", text.len())));
    for (peer, before) in before.into_iter().enumerate() {
        let sent = net.peers[peer].sent - before;
        assert!(sent > text.len() / 5 && sent < text.len() / 2, "peer {} sent {sent}", peer + 1);
    }
}

/// Regression: an idle peer was reported as in sync although it could not install a file.
#[test]
fn peer_is_not_in_sync_if_it_cannot_write_a_file() {
    let mut net = Net::new(2);
    net.peers[1].disk.set_error(path("a"), Some(rustix::io::Errno::ACCESS));
    net.save(0, "a", "text");
    net.run(LONG);
    let is_in_step = |net: &Net| net.engine(0).is_in_step(id(1));
    let is_lacking = |net: &Net| net.engine(0).is_lacking(id(1));
    assert!(!is_in_step(&net) && is_lacking(&net));
    // Pause peer 1. Until it has processed the new events, peer 0 must report it neither as in sync nor as unable to write a file.
    net.peers[1].sleeps_until = net.now + SHORT;
    net.save(0, "b", "text");
    net.run(SHORT / 2);
    assert!(!is_in_step(&net) && !is_lacking(&net));
    net.run(SHORT);
    assert!(is_lacking(&net));
    net.peers[1].disk.set_error(path("a"), None);
    assert!(net.run_until(LONG, is_in_step));
    assert_eq!(net.agreed().len(), 2);
    // Second case: peer 0 has a mass deletion that its user has not confirmed, so peer 1 must not report it as in sync.
    let net = net_with_held_deletion();
    assert!(!net.engine(1).is_in_step(id(0)));
}
