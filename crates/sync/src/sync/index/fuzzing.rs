//! Gives the fuzzers access to the index file, the checkpoint and the packets.

use std::io;

use bytes::{Bytes, BytesMut};

use super::Index;
use super::record::{Record, take_record};
use crate::folder::FileSystem;
use crate::merge::{RelPath, Tree};
use crate::sync::log::checkpoint::Checkpoint;
use crate::sync::transfer::packet::{Bundle, Packet};
use crate::sync::transfer::patch;
use netbelt_protocols::wire::Wire;

/// Returns the path of each valid record at the start of `frame`, and the path of the record's temporary file if it has one.
pub fn paths_in_records(mut frame: Bytes) -> Vec<(RelPath, Option<RelPath>)> {
    let records = std::iter::from_fn(|| take_record(&mut frame).ok());
    let paths = records.map(|(path, record)| match record {
        Record::Placement(placement) => (path, Some(placement.temp)),
        _ => (path, None),
    });
    paths.collect()
}

/// Loads the index file of `disk`, and writes it again in its compact form. Returns a description of the loaded state.
///
/// # Errors
/// Returns disk errors.
pub fn compact_index(disk: &impl FileSystem) -> io::Result<String> {
    let mut index = Index::open(disk, &Tree::default())?;
    let origins: Vec<_> = index.origins.iter().map(|origin| (origin.inode, origin.event, &origin.path)).collect();
    let state = format!("{:?}", (&index.paths, &index.dormant, &index.unfinished, index.indexed_events, origins));
    index.rewrite(disk, index.indexed_events.map(|events| events as usize), true)?;
    Ok(state)
}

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
