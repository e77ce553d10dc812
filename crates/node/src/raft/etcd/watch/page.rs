//! What a stream sends next, and the encoding of a response that is too large to be built at once.

use bytes::{BufMut, Bytes, BytesMut};

use crate::raft::etcd::framing::Encoding;
use crate::raft::etcd::messages::WatchResponse;
use crate::raft::etcd::wire::Message;

#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) responses: Vec<WatchResponse>,
    /// Follows the responses.
    pub(super) piece: Option<Piece>,
    /// True if the rest of a revision is lost after a part of it was sent. Nothing can follow that.
    pub(super) is_broken: bool,
}

impl Page {
    pub(super) const fn is_empty(&self) -> bool {
        self.responses.is_empty() && self.piece.is_none() && !self.is_broken
    }
}

/// Some events of one response. The client receives all pieces as one message.
#[derive(Debug)]
pub(super) struct Piece {
    /// Has at least one event. Only the first piece has a header and an id.
    pub(super) response: WatchResponse,
    /// The size of the later pieces in protobuf.
    pub(super) rest: usize,
}

impl Piece {
    /// The events are the last field of a response, so further ones can be appended in both encodings.
    pub(super) fn encode(&self, encoding: Encoding) -> Bytes {
        let is_first = self.response.header.is_some();
        if encoding == Encoding::Grpc {
            let size = self.response.encoded_len();
            let mut out = BytesMut::with_capacity(size + 5);
            if is_first {
                out.put_u8(0);
                out.put_u32(u32::try_from(size + self.rest).expect("a larger revision cancels its watcher"));
            }
            self.response.encode(&mut out);
            return out.freeze();
        }
        let json = self.response.to_json();
        let open = json.strip_suffix("]}").expect("a piece has events");
        let (start, body) = match open.strip_prefix("{\"events\":[") {
            Some(events) => (",", events),
            None => ("{\"result\":", open),
        };
        [start, body, if self.rest == 0 { "]}}\n" } else { "" }].concat().into()
    }
}
