//! Features on top of [`kademlia`](crate::kademlia) items: named values, large values made of several items, and files for republishing.

pub mod large;
pub mod link;
pub mod name;
pub mod record;

use bytes::{Bytes, BytesMut};
use netbelt_wire::{WireError, hex};
use serde_json::{Map, Value, json};

use crate::wire::bencode::{self, Decoder};

/// Maximum length of a string in one DHT item. With its bencode length prefix, the string fits the 1,000-byte limit of BEP 44.
pub const MAX_STRING: usize = 995;

/// Encodes bytes as a bencoded string, for use as the value of an item.
pub fn string(bytes: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(bytes.len() + 8);
    bencode::put_string(&mut out, bytes);
    out.freeze()
}

/// Returns the content of a bencoded string, or `None` if `value` is not a string.
pub fn unquoted(value: &Bytes) -> Option<Bytes> {
    let mut decoder = Decoder::new(value);
    let string = decoder.string().ok()??;
    decoder.rest().is_empty().then(|| value.slice_ref(string))
}

/// Converts a bencoded value to JSON. Strings that are not UTF-8 become `{"hex":".."}`. Integers beyond 64 bits become strings.
pub fn json(value: &[u8]) -> Result<Value, WireError> {
    next_json(&mut Decoder::new(value))
}

/// Converts the next value. The decoder's depth limit bounds the recursion.
fn next_json(from: &mut Decoder<'_>) -> Result<Value, WireError> {
    let text =
        |bytes: &[u8]| std::str::from_utf8(bytes).map_or_else(|_| json!({ "hex": hex::of(bytes) }), |text| json!(text));
    match from.rest().first() {
        Some(b'i') => {
            let digits = from.rest();
            Ok(from
                .integer()?
                .map_or_else(|| text(&digits[1..digits.len() - from.rest().len() - 1]), |integer| json!(integer)))
        }
        Some(b'l') => {
            let mut list = Vec::new();
            from.list()?;
            while from.another()? {
                list.push(next_json(from)?);
            }
            Ok(Value::Array(list))
        }
        Some(b'd') => {
            let mut dictionary = Map::new();
            from.dictionary()?;
            while let Some(key) = from.key()? {
                dictionary.insert(String::from_utf8_lossy(key).into_owned(), next_json(from)?);
            }
            Ok(Value::Object(dictionary))
        }
        Some(_) | None => Ok(from.string()?.map_or(Value::Null, text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_decoder_accepts_only_bencoded_strings() {
        for bytes in [&b""[..], b"hello", &[0xff; MAX_STRING]] {
            assert_eq!(unquoted(&string(bytes)).as_deref(), Some(bytes));
        }
        assert_eq!(string(&[0; MAX_STRING]).len(), 999);
        for other in ["", "i7e", "le", "de", "3:ab", "3:abcd", "+2:ab", ":", "x"] {
            assert_eq!(unquoted(&Bytes::from(other)), None, "{other}");
        }
    }

    #[test]
    fn bencode_converts_to_json() {
        let value = b"d4:listli-7ei18446744073709551616ee4:text5:helloe";
        assert_eq!(json(value).unwrap().to_string(), r#"{"list":[-7,"18446744073709551616"],"text":"hello"}"#);
        assert_eq!(json(b"2:\xff\x00").unwrap().to_string(), r#"{"hex":"ff00"}"#);
        for bad in [&b""[..], b"x", b"li7e", b"d1:ae", &[b'l'; 100_000]] {
            assert!(json(bad).is_err());
        }
    }
}
