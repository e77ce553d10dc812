//! Gives the fuzzers access to the index file, the checkpoint and the packets.

use bytes::{Bytes, BytesMut};
use netbelt_wire::Wire;

use super::connection::packet::{Bundle, Packet};
use super::connection::patch;
pub use super::index::fuzzing::{compact_index, paths_in_records};
use super::log::checkpoint::Checkpoint;

/// Returns true if `body` is a checkpoint without its header.
pub fn is_checkpoint(body: &[u8]) -> bool {
    Checkpoint::decode_body(body).is_ok()
}

/// Decodes a packet or a bundle, and uses its patches and signatures.
///
/// # Panics
/// Panics if a packet changes in a round trip, or if a patch gives a chunk of the wrong length.
pub fn check_packets(bytes: &[u8]) {
    let guesses = [1, 2].map(|byte| Bytes::from(vec![byte; 8200]));
    for packet in Bundle::decode(Bytes::copy_from_slice(bytes)).into_iter().flat_map(|bundle| bundle.0) {
        let mut encoded = BytesMut::new();
        packet.encode(&mut encoded);
        assert_eq!(Packet::decode(encoded.freeze()).as_ref(), Ok(&packet));
        match packet {
            Packet::Patch(bytes) => assert!(patch::apply(&bytes, &guesses).is_none_or(|chunk| chunk.len() == 8200)),
            Packet::GetPatch { signature, .. } => drop(patch::make(&guesses[0], &signature)),
            Packet::Plain(_) | Packet::Mark(_) | Packet::Offer | Packet::Note(_) => {}
        }
    }
}
