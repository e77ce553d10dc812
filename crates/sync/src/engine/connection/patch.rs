//! Sends a chunk as its difference from bytes that the receiver has.
//!
//! The receiver makes two guesses at the chunk, and sends a short hash of each of their blocks. For each block, the patch has either the
//! number of a guess that is right, or the bytes. The receiver checks the result against the id of the chunk.

use bytes::Bytes;

const BLOCK: usize = 4096;
const HASH: usize = 8;
const GUESSES: usize = 2;
const LITERAL: u8 = GUESSES as u8;

/// Each guess is as long as the chunk.
pub(in crate::engine) type Guesses = [Bytes; GUESSES];

pub(in crate::engine) const fn signature_len(chunk_len: u32) -> usize {
    (chunk_len as usize).div_ceil(BLOCK) * GUESSES * HASH
}

pub(in crate::engine) fn signature([first, second]: &Guesses) -> Bytes {
    first
        .chunks(BLOCK)
        .zip(second.chunks(BLOCK))
        .flat_map(|(a, b)| if a == b { [hash(a); 2] } else { [hash(a), hash(b)] })
        .flatten()
        .collect()
}

pub(in crate::engine) fn make(chunk: &[u8], signature: &[u8]) -> Bytes {
    let mut patch = Vec::new();
    for (block, hashes) in chunk.chunks(BLOCK).zip(signature.chunks(GUESSES * HASH)) {
        let own = hash(block);
        let guess = hashes.chunks(HASH).position(|other| other == own);
        patch.push(guess.map_or(LITERAL, |guess| guess as u8));
        if guess.is_none() {
            patch.extend_from_slice(block);
        }
    }
    patch.into()
}

/// Returns `None` if the patch is malformed.
pub(in crate::engine) fn apply(mut patch: &[u8], guesses: &Guesses) -> Option<Vec<u8>> {
    let len = guesses[0].len();
    let mut chunk = Vec::with_capacity(len);
    while chunk.len() < len {
        let block = chunk.len()..len.min(chunk.len() + BLOCK);
        chunk.extend_from_slice(match *patch.split_off_first()? {
            LITERAL => patch.split_off(..block.len())?,
            guess => &guesses.get(usize::from(guess))?[block],
        });
    }
    patch.is_empty().then_some(chunk)
}

fn hash(block: &[u8]) -> [u8; HASH] {
    *blake3::hash(block).as_bytes().first_chunk().expect("it has 32 bytes")
}
