//! The numbers and strings of listings, of the source's cache, and of the messages between both sides.

use std::io;

use crate::merge::RelPath;

pub(crate) fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid {what}"))
}

/// Appends seven bits in each byte, the lowest first. The highest bit is set in all bytes but the last.
pub(crate) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends the length, and then the bytes.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The bytes that are not decoded yet.
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk().ok_or_else(|| invalid("length"))?;
        self.0 = rest;
        Ok(*first)
    }

    pub(crate) fn byte(&mut self) -> io::Result<u8> {
        self.0.split_off_first().copied().ok_or_else(|| invalid("length"))
    }

    pub(crate) fn number<T: TryFrom<u64>>(&mut self) -> io::Result<T> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return T::try_from(number).map_err(|_| invalid("number"));
            }
        }
        Err(invalid("number"))
    }

    pub(crate) fn bytes(&mut self) -> io::Result<&'a [u8]> {
        let len: usize = self.number()?;
        self.0.split_off(..len).ok_or_else(|| invalid("length"))
    }

    /// Reads the root, or a valid path of a user's file.
    pub(crate) fn path(&mut self) -> io::Result<RelPath> {
        match self.bytes()? {
            b"" => Ok(RelPath::root()),
            bytes => RelPath::from_slice(bytes).map_err(|_| invalid("path")),
        }
    }
}
