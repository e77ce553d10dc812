//! The binary encoding of the messages between replicated nodes. Raft's own messages are encoded by the `raft` module.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::{Wire, WireError, at_end, put_sized, take_sized};

use super::message::{Administration, Forwarding, Message, RequestId};
use crate::raft::wire::{node_id, refusal_byte, take_refusal};
use crate::raft::{self, Change, Term};

/// Version of the protocol between nodes. Increment it when an older netbelt would reject or misinterpret a message.
pub const PROTOCOL: u32 = 2;

mod tag {
    //! Type tags, which are the first byte of a message. The tags of Raft's own messages are not listed here.
    pub(super) const FORWARD: u8 = 7;
    pub(super) const FORWARDED: u8 = 8;
    pub(super) const ADMINISTER: u8 = 12;
}

impl<R: Wire> Wire for Message<R> {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Raft(message) => message.encode(out),
            Self::Forward { id, term, request } => {
                out.put_u8(tag::FORWARD);
                out.put_u64(id.0);
                out.put_u64(term.0);
                out.put_slice(request);
            }
            Self::Administer { id, term, what } => {
                out.put_u8(tag::ADMINISTER);
                out.put_u64(id.0);
                out.put_u64(term.0);
                encode_administration(what, out);
            }
            Self::Forwarded { id, term, result } => {
                out.put_u8(tag::FORWARDED);
                out.put_u64(id.0);
                out.put_u64(term.0);
                encode_forwarding(result, out);
            }
        }
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let whole = bytes.clone();
        match bytes.try_get_u8()? {
            tag::FORWARD => {
                let id = RequestId(bytes.try_get_u64()?);
                let term = Term(bytes.try_get_u64()?);
                Ok(Self::Forward { id, term, request: bytes })
            }
            tag::ADMINISTER => {
                let id = RequestId(bytes.try_get_u64()?);
                let term = Term(bytes.try_get_u64()?);
                Ok(Self::Administer { id, term, what: decode_administration(bytes)? })
            }
            tag::FORWARDED => {
                let id = RequestId(bytes.try_get_u64()?);
                let term = Term(bytes.try_get_u64()?);
                Ok(Self::Forwarded { id, term, result: decode_forwarding(bytes)? })
            }
            _ => raft::Message::decode(whole).map(Self::Raft),
        }
    }
}

fn encode_administration(administration: &Administration, out: &mut BytesMut) {
    let (kind, node, addr) = match administration {
        Administration::Change(Change::Add { node, addr }) => (0, Some(node), addr.as_str()),
        Administration::Change(Change::Remove { node }) => (1, Some(node), ""),
        Administration::Transfer(to) => (2, to.as_ref(), ""),
    };
    out.put_u8(kind);
    put_sized(out, node.map_or("", NodeId::as_str).as_bytes());
    out.put_slice(addr.as_bytes());
}

fn decode_administration(mut bytes: Bytes) -> Result<Administration, WireError> {
    let kind = bytes.try_get_u8()?;
    let name = take_sized(&mut bytes)?;
    let node = || node_id(&name);
    if kind != 0 {
        at_end(&bytes)?;
    }
    Ok(match kind {
        0 => {
            let addr = String::from_utf8(bytes.into()).map_err(|_| WireError::Bad("address"))?;
            Administration::Change(Change::Add { node: node()?, addr })
        }
        1 => Administration::Change(Change::Remove { node: node()? }),
        2 => Administration::Transfer(if name.is_empty() { None } else { Some(node()?) }),
        value => return Err(WireError::Unknown { what: "administration", value }),
    })
}

fn encode_forwarding(result: &Forwarding<impl Wire>, out: &mut BytesMut) {
    match result {
        Forwarding::NotLeader => out.put_u8(0),
        Forwarding::Overloaded => out.put_u8(1),
        Forwarding::Done => out.put_u8(10),
        Forwarding::Refused(why) => out.put_slice(&[11, refusal_byte(*why)]),
        Forwarding::Applied(reply) => reply.encode(out),
    }
}

fn decode_forwarding<R: Wire>(bytes: Bytes) -> Result<Forwarding<R>, WireError> {
    let mut rest = bytes.clone();
    let result = match rest.try_get_u8()? {
        0 => Forwarding::NotLeader,
        1 => Forwarding::Overloaded,
        10 => Forwarding::Done,
        11 => Forwarding::Refused(take_refusal(&mut rest)?),
        _ => return R::decode(bytes).map(Forwarding::Applied),
    };
    at_end(&rest).map(|()| result)
}
