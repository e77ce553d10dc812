//! Encodes a message piece by piece, as fast as the client takes it. The bytes are those of the encoders in `wire`.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use netbelt_wire::defaults::CLIENT_STALL;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::framing::Encoding;
use super::range::Rest;
use super::streams::Part;
use super::varint::{self, WireType};
use super::wire::{Element, Field, Table, fields, put_table_json};
use crate::http::connection::share::{Charge, Share};
use crate::http::grpc::meter::SENT;
use crate::http::grpc::status::{Code, Status};
use crate::reply::BrokenOff;

/// A piece is sent when it has this size.
pub(super) const PIECE_BYTES: usize = 64 << 10;
/// A message up to this size is encoded in one step, and so is each such part of a value. It is a multiple of 3 for base64.
const STEP_BYTES: usize = 6 << 10;
const PIECE_CAPACITY: usize = PIECE_BYTES + 2 * STEP_BYTES;
/// Maximum number of pieces that the connection has not sent yet.
const MAX_UNSENT: usize = 2;

/// Returns the memory of the pieces of a message that has `length` bytes in protobuf.
pub(super) fn memory(length: usize) -> usize {
    ((MAX_UNSENT + 1) * PIECE_CAPACITY).min(4 * length)
}

pub(super) struct Pieces {
    encoding: Encoding,
    /// The current piece, in one of the encodings.
    protobuf: BytesMut,
    json: String,
    parts: mpsc::Sender<Part>,
    window: Window,
}

/// Limits the unsent pieces.
struct Window {
    free: Arc<Semaphore>,
    share: Arc<Share>,
    charge: Arc<Charge>,
}

impl Window {
    /// Waits until `count` more pieces may be unsent. Fails if the client takes nothing while others need its memory.
    async fn wait(&self, count: usize) -> Result<OwnedSemaphorePermit, Status> {
        loop {
            match tokio::time::timeout(CLIENT_STALL, Arc::clone(&self.free).acquire_many_owned(count as u32)).await {
                Ok(permit) => return Ok(permit.expect("it is never closed")),
                Err(_) if self.share.is_short() => {
                    return Err(Status::unavailable(&format!("the client has read nothing for {CLIENT_STALL:?}")));
                }
                Err(_) => {}
            }
        }
    }
}

struct Piece {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
    _charge: Arc<Charge>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Pieces {
    /// `charge` lasts as long as any piece. Also returns the body of the response.
    pub(super) fn new(encoding: Encoding, share: Arc<Share>, charge: Charge) -> (Self, mpsc::Receiver<Part>) {
        let (parts, body) = mpsc::channel(MAX_UNSENT + 1);
        let window = Window { free: Arc::new(Semaphore::new(MAX_UNSENT)), share, charge: Arc::new(charge) };
        (Self { encoding, protobuf: BytesMut::new(), json: String::new(), parts, window }, body)
    }

    /// Sends `message`, with `rest` at the end of its list. Together, they have `length` bytes in protobuf.
    pub(super) async fn send(
        &mut self,
        message: &dyn Table,
        rest: Option<&mut Rest>,
        length: u32,
    ) -> Result<(), Status> {
        if self.encoding == Encoding::Grpc {
            self.protobuf.put_u8(0);
            self.protobuf.put_u32(length);
        }
        self.put_message(message, rest).await?;
        self.send_piece().await
    }

    /// Ends the body, and waits until it is sent.
    pub(super) async fn finish(self) {
        drop(self.parts);
        drop(self.window.wait(MAX_UNSENT).await);
    }

    /// Ends the body early. In gRPC, the status follows.
    pub(super) fn break_off(self) {
        if self.encoding == Encoding::Json {
            drop(self.parts.try_send(Err(BrokenOff)));
        }
    }

    fn put_message<'a>(
        &'a mut self,
        table: &'a dyn Table,
        mut rest: Option<&'a mut Rest>,
    ) -> BoxFuture<'a, Result<(), Status>> {
        Box::pin(async move {
            self.put_json(&["{"]);
            let present: Vec<_> = fields(table).filter(|(.., field)| !field.is_left_out()).collect();
            for (index, (number, name, field)) in present.into_iter().enumerate() {
                self.put_json(&[if index == 0 { "\"" } else { ",\"" }, name, "\":"]);
                match (field.element(0), self.encoding) {
                    (Some(_), _) if field.is_list() => {
                        self.put_elements(number, field, "[").await?;
                        while let Some(rest) = &mut rest
                            && let Some(batch) = rest.next().await?
                        {
                            self.put_elements(number, &batch, ",").await?;
                        }
                        self.put_json(&["]"]);
                    }
                    (Some(_), _) => self.put_elements(number, field, "").await?,
                    (None, Encoding::Grpc) => field.put(number, &mut self.protobuf),
                    (None, Encoding::Json) => field.put_json(&mut self.json),
                }
            }
            self.put_json(&["}"]);
            Ok(())
        })
    }

    /// `before` precedes the first element in JSON.
    async fn put_elements(&mut self, number: u32, field: &dyn Field, before: &'static str) -> Result<(), Status> {
        for index in 0.. {
            let Some(element) = field.element(index) else { break };
            let size = match element {
                Element::Bytes(bytes) => bytes.len(),
                Element::Message(table) => table.fields_size(),
            };
            self.put_json(&[if index == 0 { before } else { "," }]);
            if self.encoding == Encoding::Grpc {
                varint::put(varint::key(number, WireType::LengthDelimited), &mut self.protobuf);
                varint::put(size as u64, &mut self.protobuf);
            }
            match (element, self.encoding) {
                (Element::Bytes(bytes), _) => self.put_bytes(bytes).await?,
                (Element::Message(table), _) if size > STEP_BYTES => self.put_message(table, None).await?,
                (Element::Message(table), Encoding::Grpc) => table.put_fields(&mut self.protobuf),
                (Element::Message(table), Encoding::Json) => put_table_json(table, &mut self.json),
            }
            self.send_if_full().await?;
        }
        Ok(())
    }

    async fn put_bytes(&mut self, bytes: &[u8]) -> Result<(), Status> {
        self.put_json(&["\""]);
        for part in bytes.chunks(STEP_BYTES) {
            match self.encoding {
                Encoding::Grpc => self.protobuf.extend_from_slice(part),
                Encoding::Json => STANDARD.encode_string(part, &mut self.json),
            }
            self.send_if_full().await?;
        }
        self.put_json(&["\""]);
        Ok(())
    }

    fn put_json(&mut self, texts: &[&str]) {
        if self.encoding == Encoding::Json {
            self.json.extend(texts.iter().copied());
        }
    }

    async fn send_if_full(&mut self) -> Result<(), Status> {
        if self.protobuf.len() + self.json.len() >= PIECE_BYTES {
            self.send_piece().await?;
            match self.encoding {
                Encoding::Grpc => self.protobuf.reserve(PIECE_CAPACITY),
                Encoding::Json => self.json.reserve(PIECE_CAPACITY),
            }
        }
        Ok(())
    }

    async fn send_piece(&mut self) -> Result<(), Status> {
        let permit = self.window.wait(1).await?;
        let bytes = match self.encoding {
            Encoding::Grpc => std::mem::take(&mut self.protobuf).freeze(),
            Encoding::Json => std::mem::take(&mut self.json).into(),
        };
        let piece = Bytes::from_owner(Piece { bytes, _permit: permit, _charge: Arc::clone(&self.window.charge) });
        self.parts.try_send(Ok(SENT.count(piece))).map_err(|_| Status::new(Code::Cancelled, "the client has left"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::{KeyValue, PutResponse, RangeResponse, ResponseHeader, ResponseOp, TxnResponse};
    use super::super::streams::frame;
    use super::super::wire::Message;
    use super::*;
    use crate::http::connection::share::Kind;

    #[tokio::test]
    async fn small_pieces_add_up_to_the_whole_encoding() {
        let kv = |size| KeyValue { key: "k".into(), value: vec![7; size].into(), lease: -1, ..KeyValue::default() };
        let kvs = [0, 1, STEP_BYTES, 200_000].into_iter().chain([1000; 200]).map(kv).collect();
        let range = RangeResponse { header: Some(ResponseHeader::default()), kvs, more: true, count: 3 };
        let put = PutResponse { header: None, prev_kv: Some(kv(100_001)) };
        let responses = vec![
            ResponseOp { response_range: Some(range), ..ResponseOp::default() },
            ResponseOp::default(),
            ResponseOp { response_put: Some(put), ..ResponseOp::default() },
        ];
        let message = TxnResponse { header: None, succeeded: true, responses };
        let wholes =
            [(Encoding::Grpc, frame(std::slice::from_ref(&message))), (Encoding::Json, message.to_json().into())];
        for (encoding, whole) in wholes {
            let share = Share::new(Arc::default(), false);
            let (mut pieces, mut body) = Pieces::new(encoding, Arc::clone(&share), share.open(Kind::Message));
            let sending = async {
                pieces.send(&message, None, message.encoded_len() as u32).await.unwrap();
                pieces.finish().await;
            };
            let receiving = async {
                let mut all = Vec::new();
                while let Some(Ok(piece)) = body.recv().await {
                    assert!(piece.len() <= PIECE_CAPACITY);
                    all.extend_from_slice(&piece);
                }
                all
            };
            assert!(tokio::join!(sending, receiving).1 == whole, "{encoding:?}");
        }
    }
}
