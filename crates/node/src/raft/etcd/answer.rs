//! Turns the result of a unary call into its response: a small one at once, and a large one in a task that sends it piece by piece.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::context::Context;
use super::framing::{Encoding, PREFIX_BYTES};
use super::pieces::{self, PIECE_BYTES, Pieces};
use super::range::Rest;
use super::streams::put_frame;
use super::wire::{Element, Message, Table, fields};
use crate::http::connection::share::{Charge, Kind};
use crate::http::grpc::meter::SENT;
use crate::http::grpc::status::{Code, Ending, Status};
use crate::reply;
use crate::reply::{Body, Reply};

/// A response up to this size counts as a part of its stream.
const SMALL_RESPONSE: usize = 1024;

pub(super) struct Answer {
    message: Box<dyn Message>,
    /// Further records for the only list of `message`.
    rest: Option<Box<Rest>>,
}

impl<M: Message> From<M> for Answer {
    fn from(message: M) -> Self {
        Self::new(message, None)
    }
}

impl Answer {
    pub(super) fn new(message: impl Message, rest: Option<Rest>) -> Self {
        Self { message: Box::new(message), rest: rest.map(Box::new) }
    }

    /// `room` is the memory for which the call has waited.
    pub(super) async fn into_reply(
        self,
        context: &Context,
        encoding: Encoding,
        room: Option<Charge>,
    ) -> Result<Reply, Status> {
        let size = self.message.encoded_len();
        // The memory for which a call has waited must last until the response is sent.
        if self.rest.is_none() && size <= if room.is_some() { SMALL_RESPONSE } else { PIECE_BYTES } {
            let bytes = match encoding {
                Encoding::Grpc => {
                    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + size);
                    put_frame(&*self.message, &mut bytes);
                    bytes.freeze()
                }
                Encoding::Json => Bytes::from(self.message.to_json()),
            };
            let whole = |bytes| Ok(reply::of_type(encoding.content_type(), Body::from(SENT.count(bytes))));
            if bytes.len() <= SMALL_RESPONSE {
                return whole(bytes);
            } else if let Ok(charge) = context.charge(bytes.len()) {
                return whole(charge.attach(bytes));
            }
        }
        let charge = room.unwrap_or_else(|| context.share.open(Kind::Message));
        Box::pin(self.into_pieces(context, encoding, charge, size)).await
    }

    async fn into_pieces(
        self,
        context: &Context,
        encoding: Encoding,
        mut charge: Charge,
        size: usize,
    ) -> Result<Reply, Status> {
        let Self { message, mut rest } = self;
        let has_written = context.has_written();
        let failure = move |status: Status| if has_written { status.after_write() } else { status };
        let length = size + rest.as_ref().map_or(0, |rest| rest.encoded_len());
        if encoding == Encoding::Grpc && u32::try_from(length).is_err() {
            let why = format!("the response has {length} bytes, and a gRPC message at most 4 GiB: set a limit");
            return Err(failure(Status::new(Code::ResourceExhausted, why)));
        }
        let buffers = pieces::memory(length);
        let own = memory_of_parts(&*message) + rest.as_ref().map_or(0, |rest| rest.memory());
        let bytes = size + own + buffers;
        if !charge.grow_to(bytes, context.may_overdraw()) {
            drop(charge);
            // A write cannot start again, so it waits with its results. No further writes with results start meanwhile.
            let _own =
                has_written.then(|| context.share.charge(Kind::Stream, own)).flatten().ok_or(Status::lacking(bytes))?;
            charge = context.share.wait(bytes).await.ok_or(Status::lacking(bytes))?;
        }
        let (mut pieces, parts) = Pieces::new(encoding, Arc::clone(&context.share), charge.split_off(buffers));
        let mut reply = reply::of_type(encoding.content_type(), Body::Stream(parts));
        let ending = Ending::default();
        reply.extensions_mut().insert(Arc::clone(&ending));
        tokio::spawn(async move {
            let sent = pieces.send(&*message, rest.as_deref_mut(), length as u32).await;
            drop((message, rest));
            match sent {
                Ok(()) => pieces.finish().await,
                Err(status) => {
                    drop(ending.set(failure(status)));
                    pieces.break_off();
                }
            }
            drop(charge);
        });
        Ok(reply)
    }
}

/// Returns the memory of the nested messages and the list elements of `table`, apart from their bytes.
fn memory_of_parts(table: &dyn Table) -> usize {
    let elements = fields(table).flat_map(|(.., field)| (0..).map_while(move |index| field.element(index)));
    let of_element = |element| match element {
        Element::Bytes(_) => size_of::<Bytes>(),
        Element::Message(table) => size_of_val(table) + memory_of_parts(table),
    };
    elements.map(of_element).sum()
}
