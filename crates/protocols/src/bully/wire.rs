//! Binary encoding of the bully messages and of the vote record.
//!
//! A message consists of a tag, the term and the fields of its body, and has at most 18 bytes. A record consists of a term and an id.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{Wire, WireError, at_end};

use super::message::{Body, Message, Promise, Reason};
use super::types::{Id, Term};
use crate::wire::{put_time, take_time};

mod tag {
    //! The first byte of a message.
    pub(super) const ELECTION: u8 = 1;
    pub(super) const ANSWER: u8 = 2;
    pub(super) const WILLING: u8 = 3;
    pub(super) const CLAIM: u8 = 4;
    pub(super) const PROMISE: u8 = 5;
    pub(super) const COORDINATOR: u8 = 6;
    pub(super) const FOLLOWING: u8 = 7;
    pub(super) const ALIVE: u8 = 8;
    pub(super) const RELEASED: u8 = 9;
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        let (tag, sent, reason) = match self.body {
            Body::Election => (tag::ELECTION, None, None),
            Body::Answer => (tag::ANSWER, None, None),
            Body::Willing => (tag::WILLING, None, None),
            Body::Claim { sent } => (tag::CLAIM, Some(sent), None),
            Body::Promise { sent } => (tag::PROMISE, Some(sent), None),
            Body::Coordinator { sent, reason } => (tag::COORDINATOR, Some(sent), Some(reason)),
            Body::Following { sent } => (tag::FOLLOWING, Some(sent), None),
            Body::Alive => (tag::ALIVE, None, None),
            Body::Released { reason } => (tag::RELEASED, None, Some(reason)),
        };
        out.put_u8(tag);
        out.put_u64(self.term.0);
        if let Some(sent) = sent {
            put_time(out, sent);
        }
        if let Some(reason) = reason {
            out.put_u8(reason as u8);
        }
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let from = &mut bytes;
        let tag = from.try_get_u8()?;
        let term = Term(from.try_get_u64()?);
        let body = match tag {
            tag::ELECTION => Body::Election,
            tag::ANSWER => Body::Answer,
            tag::WILLING => Body::Willing,
            tag::CLAIM => Body::Claim { sent: take_time(from)? },
            tag::PROMISE => Body::Promise { sent: take_time(from)? },
            tag::COORDINATOR => Body::Coordinator { sent: take_time(from)?, reason: take_reason(from)? },
            tag::FOLLOWING => Body::Following { sent: take_time(from)? },
            tag::ALIVE => Body::Alive,
            tag::RELEASED => Body::Released { reason: take_reason(from)? },
            value => return Err(WireError::Unknown { what: "type of bully message", value }),
        };
        at_end(&bytes)?;
        Ok(Self { term, body })
    }
}

impl Wire for Promise {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.term.0);
        out.put_u64(self.to.0);
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let promise = Self { term: Term(bytes.try_get_u64()?), to: Id(bytes.try_get_u64()?) };
        at_end(&bytes)?;
        Ok(promise)
    }
}

fn take_reason(from: &mut Bytes) -> Result<Reason, WireError> {
    let value = from.try_get_u8()?;
    Reason::ALL.get(usize::from(value)).copied().ok_or(WireError::Unknown { what: "reason", value })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::testing::{encoded, time};

    fn message() -> impl Strategy<Value = Message> {
        let reason = || proptest::sample::select(&Reason::ALL[..]);
        let body = prop_oneof![
            Just(Body::Election),
            Just(Body::Answer),
            Just(Body::Willing),
            time().prop_map(|sent| Body::Claim { sent }),
            time().prop_map(|sent| Body::Promise { sent }),
            (time(), reason()).prop_map(|(sent, reason)| Body::Coordinator { sent, reason }),
            time().prop_map(|sent| Body::Following { sent }),
            Just(Body::Alive),
            reason().prop_map(|reason| Body::Released { reason }),
        ];
        (any::<u64>(), body).prop_map(|(term, body)| Message { term: Term(term), body })
    }

    proptest! {
        #[test]
        fn message_encoding_round_trips(message in message()) {
            let bytes = encoded(&message);
            prop_assert!(bytes.len() <= 18);
            prop_assert_eq!(Message::decode(bytes), Ok(message));
        }

        #[test]
        fn vote_record_encoding_round_trips(term: u64, to: u64) {
            let promise = Promise { term: Term(term), to: Id(to) };
            prop_assert_eq!(Promise::decode(encoded(&promise)), Ok(promise));
        }

        #[test]
        fn decoder_accepts_only_canonical_encodings(tag in 0u8..12, rest in proptest::collection::vec(any::<u8>(), 0..20)) {
            let bytes = Bytes::from([vec![tag], rest].concat());
            if let Ok(message) = Message::decode(bytes.clone()) {
                prop_assert_eq!(encoded(&message), bytes.clone());
            }
            if let Ok(promise) = Promise::decode(bytes.clone()) {
                prop_assert_eq!(encoded(&promise), bytes);
            }
        }

        #[test]
        fn truncated_message_is_rejected(message in message(), cut in any::<prop::sample::Index>()) {
            let whole = encoded(&message);
            prop_assert!(Message::decode(whole.slice(..cut.index(whole.len()))).is_err());
        }
    }

    #[test]
    fn election_reasons_are_sorted_by_wire_code() {
        assert!(Reason::ALL.iter().zip(0..).all(|(reason, place)| *reason as u8 == place));
    }
}
