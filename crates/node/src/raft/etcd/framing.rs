//! Splits a request body into messages: by gRPC's length prefixes, or after each JSON object.
//!
//! tonic 0.14 cannot keep to the node's memory budget. It allocates a whole request as soon as it reads the prefix,
//! whereas `streams` waits for room. It also encodes a whole response into one buffer, whereas `pieces` keeps pace with
//! the client.

use std::io::Read;

use bytes::{Buf, Bytes};
use flate2::bufread::MultiGzDecoder;

use crate::http::exchange::json_scan::{JsonScan, MAX_JSON_VALUES};
use crate::http::grpc::status::{Code, GRPC, Status};

/// A flag for compression, and the length in four bytes.
pub(super) const PREFIX_BYTES: usize = 5;
/// etcd's limit: a request of 1.5 MiB, and 512 KiB around it.
pub(super) const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// The same in base64.
const MAX_JSON_BYTES: usize = MAX_MESSAGE_BYTES / 3 * 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Grpc,
    Json,
}

impl Encoding {
    pub(super) const fn content_type(self) -> &'static str {
        match self {
            Self::Grpc => GRPC,
            Self::Json => "application/json",
        }
    }
}

#[derive(Debug)]
pub(super) struct Splitter {
    encoding: Encoding,
    /// The received part of the current message. It is a copy, because a slice would keep the connection's whole buffer alive.
    partial: Vec<u8>,
    json: JsonScan,
    /// The limit of an inflated message, if the client has announced gzip.
    max_inflated: Option<usize>,
}

impl Splitter {
    pub(super) fn new(encoding: Encoding, max_inflated: Option<usize>) -> Self {
        Self { encoding, partial: Vec::new(), json: JsonScan::default(), max_inflated }
    }

    pub(super) const fn is_between_messages(&self) -> bool {
        self.partial.is_empty()
    }

    pub(super) const fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Returns the size of the received part of the current message.
    pub(super) const fn received(&self) -> usize {
        self.partial.len()
    }

    /// Returns the size that the current message can reach. `rest` is the unread length of the body, if it is known.
    pub(super) fn expected(&self, rest: Option<u64>) -> usize {
        match (self.encoding, self.partial.get(1..PREFIX_BYTES)) {
            (Encoding::Grpc, Some(mut length)) => PREFIX_BYTES + length.get_u32() as usize,
            _ => rest.unwrap_or(u64::MAX).saturating_add(self.partial.len() as u64).min(MAX_JSON_BYTES as u64) as usize,
        }
    }

    /// Consumes `input` up to the end of the next message, and returns that message. Returns `None` if it has consumed all of `input`.
    pub(super) fn next(&mut self, input: &mut &[u8]) -> Result<Option<Bytes>, Status> {
        match self.encoding {
            Encoding::Grpc => self.next_grpc(input),
            Encoding::Json => self.next_json(input),
        }
    }

    /// Moves bytes from `input` until the message has `size` bytes. Returns false if `input` ends before that.
    fn fill(&mut self, input: &mut &[u8], size: usize) -> bool {
        let count = size.saturating_sub(self.partial.len()).min(input.len());
        self.partial.extend_from_slice(&input[..count]);
        input.advance(count);
        self.partial.len() >= size
    }

    fn next_grpc(&mut self, input: &mut &[u8]) -> Result<Option<Bytes>, Status> {
        let is_at_prefix = self.partial.is_empty() && input.len() >= PREFIX_BYTES;
        if !is_at_prefix && !self.fill(input, PREFIX_BYTES) {
            return Ok(None);
        }
        let mut prefix = if is_at_prefix { *input } else { &self.partial[..] };
        let is_compressed = prefix.get_u8() != 0;
        let length = prefix.get_u32() as usize;
        if is_compressed && self.max_inflated.is_none() {
            return Err(Status::new(Code::Unimplemented, "grpc: the only supported compression is gzip"));
        }
        if length > MAX_MESSAGE_BYTES {
            let message = format!("grpc: received message larger than max ({length} vs. {MAX_MESSAGE_BYTES})");
            return Err(Status::new(Code::ResourceExhausted, message));
        }
        if !self.fill(input, PREFIX_BYTES + length) {
            return Ok(None);
        }
        let mut message = Bytes::from(std::mem::take(&mut self.partial));
        message.advance(PREFIX_BYTES);
        match self.max_inflated {
            Some(limit) if is_compressed => inflate(&message, limit).map(Some),
            Some(_) | None => Ok(Some(message)),
        }
    }

    fn next_json(&mut self, input: &mut &[u8]) -> Result<Option<Bytes>, Status> {
        if self.partial.is_empty() {
            *input = input.trim_ascii_start();
            if input.first().is_some_and(|byte| *byte != b'{') {
                return Err(Status::new(Code::InvalidArgument, "bad JSON: expected an object"));
            }
        }
        let end = self.json.find_end(input);
        let size = self.partial.len() + end.map_or(input.len(), |end| end + 1);
        if size > MAX_JSON_BYTES || self.json.has_too_many_values() {
            let message = format!("the message has more than {MAX_JSON_BYTES} bytes or {MAX_JSON_VALUES} values");
            return Err(Status::new(Code::ResourceExhausted, message));
        }
        self.fill(input, size);
        Ok(end.map(|_| {
            self.json = JsonScan::default();
            std::mem::take(&mut self.partial).into()
        }))
    }
}

fn inflate(packed: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut message = Vec::new();
    match MultiGzDecoder::new(packed).take(limit as u64 + 1).read_to_end(&mut message) {
        Ok(size) if size <= limit => Ok(message.into_boxed_slice().into()),
        Ok(_) => Err(Status::new(Code::ResourceExhausted, format!("grpc: the inflated message exceeds {limit} bytes"))),
        Err(error) => Err(Status::new(Code::Internal, format!("grpc: cannot inflate the message: {error}"))),
    }
}

/// Returns the messages in `parts`, and the error after them.
fn split<'a>(encoding: Encoding, parts: impl IntoIterator<Item = &'a [u8]>) -> (Vec<Bytes>, Option<Code>) {
    let mut splitter = Splitter::new(encoding, None);
    let mut messages = Vec::new();
    for mut part in parts {
        while !part.is_empty() {
            match splitter.next(&mut part) {
                Ok(message) => messages.extend(message),
                Err(status) => return (messages, Some(status.code)),
            }
        }
    }
    (messages, None)
}

/// For the fuzzer: panics if the messages in `bytes` depend on how the bytes arrive.
pub(super) fn fuzz(bytes: &[u8]) {
    let Some((size, body)) = bytes.split_first() else { return };
    for encoding in [Encoding::Grpc, Encoding::Json] {
        let whole = split(encoding, [body]);
        assert!(whole.0.iter().map(Bytes::len).sum::<usize>() <= body.len());
        assert_eq!(split(encoding, body.chunks(usize::from(*size) + 1)), whole);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn messages_survive_any_division(messages in vec("[a\"\\\\{}\\[,]{0,9}", 0..5), size in 1..20usize) {
            let grpc: Vec<_> = messages.iter().flat_map(|text| [&[0, 0, 0, 0, text.len() as u8], text.as_bytes()].concat()).collect();
            prop_assert_eq!(split(Encoding::Grpc, grpc.chunks(size)), (messages.iter().cloned().map(Bytes::from).collect(), None));
            let objects: Vec<_> = messages.iter().map(|text| serde_json::json!({ text: [{}, text] }).to_string()).collect();
            let json = objects.join(" \n");
            prop_assert_eq!(split(Encoding::Json, json.as_bytes().chunks(size)), (objects.into_iter().map(Bytes::from).collect(), None));
        }
    }

    #[test]
    fn gzip_is_inflated_up_to_the_limit() {
        let read = |size, cut| {
            let mut packed = Vec::new();
            flate2::read::GzEncoder::new(&vec![7; size][..], Default::default()).read_to_end(&mut packed).unwrap();
            packed.truncate(packed.len() - cut);
            let framed = [&[1, 0, 0, 0, packed.len() as u8][..], &packed].concat();
            Splitter::new(Encoding::Grpc, Some(1000)).next(&mut &framed[..]).map_err(|status| status.code)
        };
        assert_eq!(read(1000, 0), Ok(Some(vec![7; 1000].into())));
        assert_eq!([read(1001, 0), read(1000, 1)], [Code::ResourceExhausted, Code::Internal].map(Err));
    }

    #[test]
    fn bad_message_is_rejected_before_its_end() {
        let many = format!("{{\"a\":[{}", "0,".repeat(MAX_JSON_VALUES));
        let long = format!("{{\"a\":\"{}", "a".repeat(MAX_JSON_BYTES));
        for (encoding, start, code) in [
            (Encoding::Grpc, &[0, 0, 32, 0, 1][..], Code::ResourceExhausted),
            (Encoding::Grpc, &[1, 0, 0, 0, 1], Code::Unimplemented),
            (Encoding::Json, b" ]", Code::InvalidArgument),
            (Encoding::Json, many.as_bytes(), Code::ResourceExhausted),
            (Encoding::Json, long.as_bytes(), Code::ResourceExhausted),
        ] {
            assert_eq!(split(encoding, start.chunks(999)), (vec![], Some(code)));
        }
    }
}
