//! The varints and keys of protobuf (<https://protobuf.dev/programming-guides/encoding/>).

use bytes::{Buf, Bytes, BytesMut};

/// The bit that marks each byte of a varint except the last one.
const MORE: u8 = 0x80;
/// The last of these bytes holds only the highest of 64 bits.
const MAX_BYTES: usize = 10;
const WIRE_TYPE_BITS: u32 = 3;

/// The deprecated groups, 3 and 4, are not supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WireType {
    Varint = 0,
    Fixed64 = 1,
    LengthDelimited = 2,
    Fixed32 = 5,
}

#[inline]
pub(super) const fn len(value: u64) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

#[inline]
pub(super) fn put(mut value: u64, out: &mut BytesMut) {
    while value >= u64::from(MORE) {
        out.extend_from_slice(&[value as u8 | MORE]); // unlike `put_u8`, this is inlined
        value >>= 7;
    }
    out.extend_from_slice(&[value as u8]);
}

/// Returns `None` if the varint is incomplete or exceeds 64 bits. It may be longer than necessary.
#[inline]
pub(super) fn take(input: &mut Bytes) -> Option<u64> {
    let first = *input.first()?;
    let (value, len) = if first < MORE { (first.into(), 1) } else { parse(input)? };
    input.advance(len);
    Some(value)
}

fn parse(input: &[u8]) -> Option<(u64, usize)> {
    let mut value = 0;
    for (place, &byte) in input.iter().take(MAX_BYTES).enumerate() {
        value |= u64::from(byte & !MORE) << (7 * place);
        if byte < MORE {
            return (place + 1 < MAX_BYTES || byte <= 1).then_some((value, place + 1));
        }
    }
    None
}

/// Returns the varint that precedes a value of the field `number`.
#[inline]
pub(super) const fn key(number: u32, wire_type: WireType) -> u64 {
    ((number as u64) << WIRE_TYPE_BITS) | wire_type as u64
}

/// Returns the number of a field, which is in `1..2^29`, and its wire type.
#[inline]
pub(super) fn take_key(input: &mut Bytes) -> Option<(u32, WireType)> {
    let key = u32::try_from(take(input)?).ok()?;
    let wire_type = match key % (1 << WIRE_TYPE_BITS) {
        0 => WireType::Varint,
        1 => WireType::Fixed64,
        2 => WireType::LengthDelimited,
        5 => WireType::Fixed32,
        _ => return None,
    };
    let number = key >> WIRE_TYPE_BITS;
    (number > 0).then_some((number, wire_type))
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha8Rng;
    use rand_chacha::rand_core::{Rng, SeedableRng};

    use super::*;

    fn encoded(value: u64) -> Bytes {
        let mut out = BytesMut::new();
        put(value, &mut out);
        assert_eq!(out.len(), len(value), "{value}");
        out.freeze()
    }

    #[test]
    fn examples_of_the_specification_match() {
        let minus_two = b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01";
        for (value, bytes) in [(1, &b"\x01"[..]), (150, b"\x96\x01"), ((-2_i64).cast_unsigned(), minus_two)] {
            assert_eq!((&encoded(value)[..], take(&mut bytes.into())), (bytes, Some(value)));
        }
        for (number, wire_type, byte) in [(1, WireType::Varint, 0x08), (2, WireType::LengthDelimited, 0x12)] {
            assert_eq!(encoded(key(number, wire_type)), [byte][..]);
            assert_eq!(take_key(&mut vec![byte].into()), Some((number, wire_type)));
        }
    }

    #[test]
    fn values_of_each_length_survive_a_round_trip() {
        let mut random = ChaCha8Rng::seed_from_u64(68);
        let edges = (0..64).flat_map(|bits| [(1 << bits) - 1, 1 << bits]).chain([u64::MAX]);
        let values: Vec<u64> = edges.chain((0..10_000).map(|round| random.next_u64() >> (round % 64))).collect();
        let mut input: Bytes = values.iter().copied().flat_map(encoded).collect();
        assert_eq!(std::iter::from_fn(|| take(&mut input)).collect::<Vec<_>>(), values);
    }

    #[test]
    fn varint_may_be_overlong_but_neither_incomplete_nor_too_large() {
        let padded = |count, end: &[u8]| take(&mut [&vec![MORE; count], end].concat().into());
        assert_eq!([padded(1, &[0]), padded(9, &[0]), padded(9, &[1])], [Some(0), Some(0), Some(1 << 63)]);
        assert_eq!([padded(9, &[2]), padded(9, &[0x7f, 0]), padded(10, &[0])], [None; 3]);
        assert!((0..12).all(|count| padded(count, &[]).is_none()));
    }

    #[test]
    fn key_needs_a_valid_number_and_wire_type() {
        let number = |key| take_key(&mut encoded(key)).map(|(number, _)| number);
        assert_eq!((0..16).filter(|key| number(*key).is_some()).collect::<Vec<_>>(), [8, 9, 10, 13]);
        assert_eq!([number((1 << 32) - 8), number(1 << 32), number((1 << 32) + 8)], [Some((1 << 29) - 1), None, None]);
    }
}
