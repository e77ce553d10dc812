//! Gives the fuzzers access to the parsers of a backup's connection.

use super::changes::Decoder;
use super::frames::decompress;
use super::messages::{Reply, Request};
use crate::backup::catalog::encoding::Input;

/// Parses `bytes` as a request, as a reply, as the changes of a lane, and as a compressed frame.
///
/// # Panics
/// Panics if an accepted message cannot be encoded and parsed again.
pub fn read_messages(bytes: &[u8]) {
    if let Ok(request) = Request::decode(bytes) {
        let mut again = Vec::new();
        request.encode(&mut again);
        assert!(Request::decode(&again).is_ok());
    }
    if let Ok(reply) = Reply::decode(bytes) {
        let mut again = Vec::new();
        reply.encode(&mut again);
        assert!(Reply::decode(&again).is_ok());
    }
    let mut decoder = Decoder::default();
    let mut input = Input(bytes);
    while decoder.next(&mut input).is_ok() {}
    let _ = decompress(bytes);
}
