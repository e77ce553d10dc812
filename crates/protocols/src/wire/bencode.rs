//! Bencode (BEP 3): strings, integers, lists and dictionaries. Decoding takes one pass and copies nothing.
//!
//! [`Decoder`] is lenient, because old programs send unsorted keys, leading zeros and trailing bytes. [`check_canonical`] is strict,
//! because a value that is signed or addressed by its hash must have exactly one encoding.

use bytes::{BufMut, BytesMut};
use netbelt_wire::WireError;

/// Maximum nesting depth of lists and dictionaries.
const MAX_DEPTH: usize = 10;

/// Maximum total number of strings, integers, lists and dictionaries in one input.
const MAX_TOKENS: u16 = 500;

const LEADING_ZEROS: WireError = WireError::Bad("bencode: zeros in front");

/// Reads bencoded values in sequence. The returned slices borrow from the input.
#[derive(Clone, Debug)]
pub struct Decoder<'a> {
    rest: &'a [u8],
    depth: usize,
    tokens: u16,
}

/// A list or dictionary that is being skipped.
#[derive(Clone, Copy)]
enum Container<'a> {
    List,
    /// Holds the previous key, to check the order of keys.
    Dictionary(Option<&'a [u8]>),
}

impl<'a> Decoder<'a> {
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, depth: 0, tokens: 0 }
    }

    /// Returns the unread input.
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads the next value if it is a string. Otherwise skips the value and returns `None`.
    pub fn string(&mut self) -> Result<Option<&'a [u8]>, WireError> {
        if self.peek()?.is_ascii_digit() { self.take_string(false).map(Some) } else { self.raw().map(|_| None) }
    }

    /// Reads the next value if it is an integer that fits into `i64`. Otherwise skips the value and returns `None`.
    pub fn integer(&mut self) -> Result<Option<i64>, WireError> {
        if self.peek()? != b'i' {
            return self.raw().map(|_| None);
        }
        let digits = self.take_integer(false)?;
        Ok(std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()))
    }

    /// Reads the next value of any type, and returns its encoded bytes.
    pub fn raw(&mut self) -> Result<&'a [u8], WireError> {
        let from = self.rest;
        self.skip_value(false)?;
        Ok(&from[..from.len() - self.rest.len()])
    }

    /// Enters the next value if it is a dictionary. Call [`Self::key`] to read its keys. Skips any other value and returns false.
    pub fn dictionary(&mut self) -> Result<bool, WireError> {
        self.enter(b'd')
    }

    /// Enters the next value if it is a list. Call [`Self::another`] to iterate over it. Skips any other value and returns false.
    pub fn list(&mut self) -> Result<bool, WireError> {
        self.enter(b'l')
    }

    /// Reads the next key of the current dictionary. The caller must then read the value. After the last key, consumes the dictionary's end
    /// marker and returns `None`.
    pub fn key(&mut self) -> Result<Option<&'a [u8]>, WireError> {
        if self.another()? { self.take_string(false).map(Some) } else { Ok(None) }
    }

    /// Returns true if the current list has another value, which the caller must then read. Otherwise consumes the list's end marker.
    pub fn another(&mut self) -> Result<bool, WireError> {
        if self.peek()? != b'e' {
            return Ok(true);
        }
        self.rest = &self.rest[1..];
        self.depth = self.depth.saturating_sub(1);
        Ok(false)
    }

    fn enter(&mut self, kind: u8) -> Result<bool, WireError> {
        if self.peek()? != kind {
            return self.raw().map(|_| false);
        }
        self.open()?;
        Ok(true)
    }

    fn open(&mut self) -> Result<(), WireError> {
        if self.depth == MAX_DEPTH {
            return Err(WireError::Bad("bencode: too deep"));
        }
        self.count_token()?;
        self.rest = &self.rest[1..];
        self.depth += 1;
        Ok(())
    }

    fn count_token(&mut self) -> Result<(), WireError> {
        self.tokens += 1;
        if self.tokens > MAX_TOKENS { Err(WireError::Bad("bencode: too many values")) } else { Ok(()) }
    }

    fn peek(&self) -> Result<u8, WireError> {
        self.rest.first().copied().ok_or(WireError::Truncated)
    }

    /// Skips one value. Uses an explicit stack of open containers instead of recursion.
    fn skip_value(&mut self, strict: bool) -> Result<(), WireError> {
        let outside = self.depth;
        let mut open = [Container::List; MAX_DEPTH];
        loop {
            match self.peek()? {
                b'0'..=b'9' => {
                    self.take_string(strict)?;
                }
                b'i' => {
                    self.take_integer(strict)?;
                }
                kind @ (b'l' | b'd') => {
                    self.open()?;
                    open[self.depth - 1] = if kind == b'l' { Container::List } else { Container::Dictionary(None) };
                }
                _ => return Err(WireError::Bad("bencode: no value")),
            }
            loop {
                if self.depth == outside {
                    return Ok(());
                }
                if self.another()? {
                    break;
                }
            }
            if let Container::Dictionary(last) = &mut open[self.depth - 1] {
                let key = self.take_string(strict)?;
                if strict && last.is_some_and(|last| last >= key) {
                    return Err(WireError::Bad("bencode: order of keys"));
                }
                *last = Some(key);
            }
        }
    }

    #[inline]
    fn take_string(&mut self, strict: bool) -> Result<&'a [u8], WireError> {
        self.count_token()?;
        let (len, rest) = match self.rest {
            [len @ b'0'..=b'9', b':', rest @ ..] => (usize::from(len - b'0'), rest), // fast path: most lengths have one digit
            all => take_len(all, strict)?,
        };
        let (string, rest) = rest.split_at_checked(len).ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(string)
    }

    /// Reads an integer of any size, and returns its sign and digits as text.
    fn take_integer(&mut self, strict: bool) -> Result<&'a [u8], WireError> {
        self.count_token()?;
        let text = &self.rest[1..];
        let sign = usize::from(text.first() == Some(&b'-'));
        let digits = text[sign..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        match text.get(sign + digits) {
            None => return Err(WireError::Truncated),
            Some(b'e') if digits > 0 => {}
            Some(_) => return Err(WireError::Bad("bencode: no integer")),
        }
        if strict && text[sign] == b'0' && sign + digits > 1 {
            return Err(LEADING_ZEROS);
        }
        self.rest = &text[sign + digits + 1..];
        Ok(&text[..sign + digits])
    }
}

/// Parses the length prefix of a string. Returns the length and the input after the colon.
fn take_len(from: &[u8], strict: bool) -> Result<(usize, &[u8]), WireError> {
    let mut len = 0;
    for (at, byte) in from.iter().enumerate() {
        match byte {
            b'0'..=b'9' => len = 10 * len + usize::from(byte - b'0'),
            b':' if at > 0 => {
                let has_zeros = from[0] == b'0' && at > 1;
                return if strict && has_zeros { Err(LEADING_ZEROS) } else { Ok((len, &from[at + 1..])) };
            }
            _ => return Err(WireError::Bad("bencode: no string")),
        }
        if len > from.len() {
            break;
        }
    }
    Err(WireError::Truncated)
}

/// Checks that `value` is exactly one value in canonical form: keys are sorted and unique, and no number has leading zeros.
pub fn check_canonical(value: &[u8]) -> Result<(), WireError> {
    let mut decoder = Decoder::new(value);
    decoder.skip_value(true)?;
    if decoder.rest.is_empty() { Ok(()) } else { Err(WireError::TooLong(decoder.rest.len())) }
}

/// The output of an encoder.
pub trait Sink {
    fn put(&mut self, bytes: &[u8]);
}

impl Sink for BytesMut {
    fn put(&mut self, bytes: &[u8]) {
        self.put_slice(bytes);
    }
}

/// Writes the encoder's output into a preallocated slice. The slice must be large enough for the whole output.
#[derive(Debug)]
pub struct Room<'a>(pub &'a mut [u8]);

impl Sink for Room<'_> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        let (here, rest) = std::mem::take(&mut self.0).split_at_mut(bytes.len());
        here.copy_from_slice(bytes);
        self.0 = rest;
    }
}

/// Counts the bytes of the encoder's output without storing them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Length(pub usize);

impl Sink for Length {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }
}

pub fn put_string(out: &mut impl Sink, string: &[u8]) {
    put_length(out, string.len());
    out.put(string);
}

/// Appends the length prefix of a string, such as `12:`.
pub fn put_length(out: &mut impl Sink, len: usize) {
    put_digits(out, len as u64);
    out.put(b":");
}

pub fn put_integer(out: &mut impl Sink, integer: i64) {
    out.put(if integer < 0 { b"i-" } else { b"i" });
    put_digits(out, integer.unsigned_abs());
    out.put(b"e");
}

fn put_digits(out: &mut impl Sink, mut number: u64) {
    let mut digits = [0; 20];
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return out.put(&digits[at..]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoder_reads_dictionary_in_one_pass() {
        let text = b"d1:bi-7e1:ali1e3:xyze1:cd1:xleee rest";
        let mut from = Decoder::new(text);
        assert!(from.dictionary().unwrap());
        assert_eq!(from.key().unwrap(), Some(&b"b"[..]));
        assert_eq!(from.integer().unwrap(), Some(-7));
        assert_eq!(from.key().unwrap(), Some(&b"a"[..]));
        assert!(from.list().unwrap());
        assert!(from.another().unwrap());
        assert_eq!(from.string().unwrap(), None, "an integer is no string, and is passed over");
        assert!(from.another().unwrap());
        assert_eq!(from.string().unwrap(), Some(&b"xyz"[..]));
        assert!(!from.another().unwrap());
        assert_eq!(from.key().unwrap(), Some(&b"c"[..]));
        assert_eq!(from.raw().unwrap(), b"d1:xlee");
        assert_eq!(from.key().unwrap(), None);
        assert_eq!(from.rest(), b" rest");
    }

    #[test]
    fn non_canonical_value_decodes_but_fails_strict_check() {
        for good in ["0:", "12:Hello World!", "i0e", "i-1e", "i99999999999999999999e", "le", "d1:ai1e2:aale1:b0:e"] {
            assert_eq!(check_canonical(good.as_bytes()), Ok(()), "{good}");
        }
        for loose in ["01:a", "00:", "i01e", "i-0e", "i-01e", "d1:bi1e1:ai1ee", "d1:ai1e1:ai1ee", "ld1:b0:1:a0:ee"] {
            assert!(Decoder::new(loose.as_bytes()).raw().is_ok(), "{loose}");
            assert!(check_canonical(loose.as_bytes()).is_err(), "{loose}");
        }
        assert_eq!(check_canonical(b"i0e "), Err(WireError::TooLong(1)));
    }

    #[test]
    fn malformed_input_is_rejected() {
        for bad in [
            "",
            "x",
            "e",
            ":",
            "-1:a",
            "1",
            "1:",
            "1a",
            "i",
            "ie",
            "i-e",
            "i-",
            "i1",
            "i1.5e",
            "l",
            "li1e",
            "d",
            "di1ei1ee",
            "d1:ae",
            "d1:a",
            "99999999999999999999999999:",
            "18446744073709551616:",
        ] {
            assert!(Decoder::new(bad.as_bytes()).raw().is_err(), "{bad}");
            assert!(check_canonical(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn decoder_limits_nesting_depth_and_list_length() {
        let nested = |depth| ["l".repeat(depth), "e".repeat(depth)].concat();
        assert!(Decoder::new(nested(MAX_DEPTH).as_bytes()).raw().is_ok());
        assert!(Decoder::new(nested(MAX_DEPTH + 1).as_bytes()).raw().is_err());
        let many = |count| format!("l{}e", "0:".repeat(count));
        let most = usize::from(MAX_TOKENS);
        assert!(Decoder::new(many(most - 1).as_bytes()).raw().is_ok());
        assert!(Decoder::new(many(most).as_bytes()).raw().is_err());
    }

    #[test]
    fn integers_round_trip() {
        for integer in [0, 7, -7, 10, i64::MAX, i64::MIN] {
            let mut out = BytesMut::new();
            put_integer(&mut out, integer);
            assert_eq!(out, format!("i{integer}e"));
            assert_eq!(Decoder::new(&out).integer(), Ok(Some(integer)));
        }
        assert_eq!(Decoder::new(b"i9223372036854775808e").integer(), Ok(None), "more than 64 bits");
    }
}
