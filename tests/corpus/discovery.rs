//! Properties of beacons and pairing that must hold for any input. The fuzzers in `fuzz/` call these checks too.
#![allow(dead_code, reason = "each fuzzer calls one of them")]

use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use ed25519_dalek::SigningKey;
use netbelt_sync::peer::beacon::{Beacon, MOST_PEERS};
use netbelt_sync::peer::noise::End;
use netbelt_sync::peer::pairing::{Announcement, Pairing, PairingMessage};
use netbelt_wire::Wire;

/// Length of the magic number, the nonce and the port of a beacon. Marks of 8 bytes follow.
const HEAD: usize = 14;

/// A sender and a receiver that trust each other, and a stranger that trusts the sender. The last field is the sender's key.
static DEVICES: LazyLock<(Beacon, Beacon, Beacon, [u8; 32])> = LazyLock::new(|| {
    let keys = [1, 2, 3].map(|seed| SigningKey::from_bytes(&[seed; 32]));
    let [sender, receiver, _] = keys.each_ref().map(SigningKey::verifying_key);
    let beacon = |own: usize, peer| Beacon::new(&keys[own], [peer]);
    (beacon(0, &receiver), beacon(1, &sender), beacon(2, &sender), sender.to_bytes())
});

/// Checks `bytes` as a packet. Then adds the sender's genuine mark to them, because a fuzzer cannot compute one.
pub(crate) fn beacon(bytes: &[u8]) {
    let (sender, receiver, stranger, key) = &*DEVICES;
    let recognised = receiver.recognise(bytes);
    let Some((head, marks)) = bytes.split_first_chunk::<HEAD>() else { return assert_eq!(recognised, None) };
    let port = u16::from_be_bytes([head[12], head[13]]);
    let genuine = sender.announce(port, u64::from_be_bytes(head[4..12].try_into().unwrap()));
    let fits = |packet: &[u8]| packet.len() <= HEAD + 8 * MOST_PEERS;
    let is_genuine = genuine.starts_with(head) && marks.chunks(8).any(|mark| *mark == genuine[HEAD..]);
    assert_eq!(recognised, (is_genuine && fits(bytes)).then_some((*key, port)));

    let (before, after) = marks.split_at(8 * usize::from(head[0]).min(marks.len() / 8));
    let crowded = [&genuine[..HEAD], before, &genuine[HEAD..], after].concat();
    assert_eq!(receiver.recognise(&crowded), fits(&crowded).then_some((*key, port)));
    assert_eq!(stranger.recognise(&genuine), None);
    assert_eq!(sender.recognise(&genuine), None, "a reflected packet");
    let mut changed = genuine.clone();
    changed[usize::from(head[1]) % genuine.len()] ^= head[2].max(1);
    assert_eq!(receiver.recognise(&changed), None);
}

/// Checks `bytes` as an announcement, as one message, and as a conversation with each end.
pub(crate) fn pairing(bytes: &[u8]) {
    if let Some(announcement) = Announcement::parse(bytes) {
        assert_eq!(announcement.to_packet(), bytes);
    }
    decode(bytes);
    converse(End::Dials, bytes);
    converse(End::Listens, bytes);
}

fn decode(bytes: &[u8]) -> Option<PairingMessage> {
    let message = PairingMessage::decode(Bytes::copy_from_slice(bytes)).ok()?;
    let mut encoded = BytesMut::new();
    message.encode(&mut encoded);
    // Every verdict other than "yes" means "no".
    assert!(encoded == bytes || (message == PairingMessage::Verdict(false) && bytes.len() == 2 && bytes[1] != 1));
    Some(message)
}

/// Sends the messages in `script` to one end. Each message follows its length in one byte. If the top bit of that byte is set, a nonce is
/// replaced by the commitment to it, because a fuzzer cannot compute one.
fn converse(end: End, mut script: &[u8]) {
    const BINDING: [u8; 32] = [7; 32];
    const OWN: [u8; 16] = [9; 16];
    let commitment = |nonce| Pairing::new(End::Dials, BINDING, nonce).1.unwrap();
    let (mut pairing, first) = Pairing::new(end, BINDING, OWN);
    let mut sent = Vec::from_iter(first);
    let mut accepted = Vec::new();
    let mut shown = None;
    while let Some((len, rest)) = script.split_first() {
        let Some((bytes, rest)) = rest.split_at_checked(usize::from(len & 0x7f)) else { return };
        script = rest;
        let message = match decode(bytes) {
            Some(PairingMessage::Nonce(nonce)) if len & 0x80 != 0 => commitment(nonce),
            Some(message) => message,
            None => continue,
        };
        let Ok((answer, code)) = pairing.receive(message) else { continue };
        accepted.push(message);
        sent.extend(answer);
        let Some(code) = code else { continue };
        assert!(code.0 < 1_000_000);
        assert_eq!(*shown.get_or_insert(code), code, "the other side had a second try");
        // An honest device with this nonce would have sent the same messages, and would show the same code.
        let PairingMessage::Nonce(nonce) = message else { panic!("{message:?} gave a code") };
        let other_end = if end == End::Dials { End::Listens } else { End::Dials };
        let (mut honest, first) = Pairing::new(other_end, BINDING, nonce);
        let steps: Vec<_> = sent.iter().map(|message| honest.receive(*message).unwrap()).collect();
        let expected: Vec<_> = first.into_iter().chain(steps.iter().filter_map(|(answer, _)| *answer)).collect();
        accepted.dedup();
        assert_eq!((&accepted, steps.last().unwrap().1), (&expected, Some(code)));
    }
}
