//! Helpers for the tests of encodings.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netbelt_wire::Wire;
use netbelt_wire::time::Time;
use proptest::prelude::*;

pub(crate) fn encoded(wire: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    wire.encode(&mut out);
    out.freeze()
}

pub(crate) fn bytes(len: std::ops::Range<usize>) -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), len).prop_map(Bytes::from)
}

pub(crate) fn time() -> impl Strategy<Value = Time> {
    any::<u64>().prop_map(|nanos| Time::after_epoch(Duration::from_nanos(nanos)))
}
