//! Makes the `:authority` of gRPC clients acceptable to the crate h2, which resets a stream unless it is one host.
//!
//! gRPC's C core sends its whole list of endpoints, and etcd's client 3.5.0 sends `#initially=[...]`. The filter
//! follows the frames (RFC 9113 §4.1) and their fields (RFC 7541 §6), and overwrites such a value from its first
//! illegal character on. No value gets longer, so h2's table of fields keeps all entries of the client's.
//!
//! h2 0.4 has no option to relax this check, and resets the stream before hyper or tonic receives the request.
//! hyperium/h2#487 proposes to relax it for the paths of Unix sockets.

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
const NAME: &[u8] = b":authority";
const NAME_INDEX: usize = 1;
/// In Huffman's code, `#` is 0xffa, `+a` is 0xff63, and `X` is 0xfc.
const HUFFMAN_HASH: [u8; 2] = [0xff, 0xa0];
const HUFFMAN_PLUS_A: u8 = 0x63;
const HUFFMAN_X: u8 = 0xfc;

#[derive(Default)]
pub(crate) struct AuthorityFilter {
    head: [u8; HEAD_BYTES],
    head_read: usize,
    /// The rest of the current frame, in this order.
    has_pad_length: bool,
    skipped: usize,
    block: usize,
    padding: usize,
    field: Field,
    pub(crate) has_seen_request: bool,
}

impl AuthorityFilter {
    pub(crate) fn new() -> Self {
        Self { skipped: PREFACE_BYTES, ..Self::default() }
    }

    /// Takes the next bytes of the connection. It leaves malformed frames to h2.
    pub(crate) fn apply(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let mut take = |left: &mut usize| {
                let taken = bytes.split_off_mut(..bytes.len().min(*left)).unwrap_or_default();
                *left -= taken.len();
                taken
            };
            if std::mem::take(&mut self.has_pad_length) {
                self.padding = self.block.min(take(&mut 1)[0].into());
                self.block -= self.padding;
            } else if self.skipped > 0 {
                take(&mut self.skipped);
            } else if self.block > 0 {
                for byte in take(&mut self.block).iter_mut() {
                    self.field = self.field.after(byte);
                }
            } else if self.padding > 0 {
                take(&mut self.padding);
            } else {
                let part = take(&mut (HEAD_BYTES - self.head_read));
                self.head[self.head_read..][..part.len()].copy_from_slice(part);
                self.head_read = (self.head_read + part.len()) % HEAD_BYTES;
                if self.head_read == 0 {
                    self.begin_frame();
                }
            }
        }
    }

    fn begin_frame(&mut self) {
        let [high, middle, low, kind, flags, ..] = self.head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        match kind {
            HEADERS => {
                self.field = Field::Start;
                self.has_seen_request = true;
                self.has_pad_length = flags & PADDED != 0;
                self.skipped = if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES };
                self.block = length.saturating_sub(self.skipped + usize::from(self.has_pad_length));
            }
            CONTINUATION => self.block = length,
            _ => self.skipped = length,
        }
    }
}

/// The position in a field.
#[derive(Clone, Copy, Default)]
enum Field {
    #[default]
    Start,
    /// In the further bytes of an index, which a value may follow.
    Index {
        has_value: bool,
    },
    Before(Text),
    /// In the further bytes of a length.
    Length {
        text: Text,
        sum: usize,
        unit: usize,
    },
    In {
        text: Text,
        left: usize,
    },
}

/// What is known about a string.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Text {
    /// A name that begins with this many bytes of [`NAME`], or another one.
    Name(Option<u8>),
    Kept,
    Authority,
    /// An IPv6 address, whose zone has a `%`.
    InBrackets,
    HuffmanFirst,
    HuffmanSecond,
    Overwritten(u8),
}

impl Field {
    fn after(self, byte: &mut u8) -> Self {
        let has_high_bit = *byte >= 0x80;
        let low_bits = usize::from(*byte & 0x7f);
        match self {
            Self::Start => {
                let (mask, has_value) = match *byte {
                    0x80.. => (0x7f, false),
                    0x40.. => (0x3f, true),
                    0x20.. => (0x1f, false),
                    _ => (0x0f, true),
                };
                match low_bits & mask {
                    index if index == mask => Self::Index { has_value },
                    _ if !has_value => Self::Start,
                    0 => Self::Before(Text::Name(Some(0))),
                    NAME_INDEX => Self::Before(Text::Authority),
                    _ => Self::Before(Text::Kept),
                }
            }
            Self::Index { .. } if has_high_bit => self,
            Self::Index { has_value: true } => Self::Before(Text::Kept),
            Self::Index { has_value: false } => Self::Start,
            Self::Before(text) => {
                let text = match text {
                    Text::Authority if has_high_bit => Text::HuffmanFirst,
                    Text::Name(_) if has_high_bit => Text::Name(None),
                    _ => text,
                };
                if low_bits == 0x7f { Self::Length { text, sum: low_bits, unit: 1 } } else { text.with_rest(low_bits) }
            }
            Self::Length { text, sum, unit } => {
                let sum = sum.saturating_add(low_bits.saturating_mul(unit));
                if has_high_bit {
                    Self::Length { text, sum, unit: unit.saturating_mul(128) }
                } else {
                    text.with_rest(sum)
                }
            }
            Self::In { text, left } => text.after(byte).with_rest(left - 1),
        }
    }
}

impl Text {
    fn after(self, byte: &mut u8) -> Self {
        let (next, written) = match (self, *byte) {
            (Self::Name(Some(at)), same) => {
                (Self::Name((NAME.get(usize::from(at)) == Some(&same)).then_some(at + 1)), same)
            }
            (Self::Authority, b'[') => (Self::InBrackets, b'['),
            (Self::InBrackets, b']') => (Self::Authority, b']'),
            (Self::Authority, b',' | b'%' | b'#') => (Self::Overwritten(b'_'), b'_'),
            (Self::HuffmanFirst, same) if same == HUFFMAN_HASH[0] => (Self::HuffmanSecond, same),
            (Self::HuffmanSecond, old) if old & 0xf0 == HUFFMAN_HASH[1] => {
                (Self::Overwritten(HUFFMAN_X), HUFFMAN_PLUS_A)
            }
            (Self::HuffmanFirst | Self::HuffmanSecond, same) => (Self::Kept, same),
            (Self::Overwritten(filler), _) => (self, filler),
            (_, same) => (self, same),
        };
        *byte = written;
        next
    }

    fn with_rest(self, left: usize) -> Field {
        match self {
            text if left > 0 => Field::In { text, left },
            Self::Name(Some(length)) if usize::from(length) == NAME.len() => Field::Before(Self::Authority),
            Self::Name(_) => Field::Before(Self::Kept),
            _ => Field::Start,
        }
    }
}

/// Returns `frames` as h2 gets them if they arrive in parts of `size` bytes.
fn filtered(frames: &[u8], size: usize) -> Vec<u8> {
    let mut filter = AuthorityFilter::new();
    let mut bytes = [&[0; PREFACE_BYTES], frames].concat();
    for part in bytes.chunks_mut(size) {
        filter.apply(part);
    }
    bytes.split_off(PREFACE_BYTES)
}

/// For the fuzzer: panics if the result depends on how the bytes arrive.
pub(crate) fn fuzz(bytes: &[u8]) {
    assert_eq!(filtered(bytes, 1), filtered(bytes, usize::MAX));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Two requests in which all other parts look like an illegal authority. `cut` divides the fields between two frames.
    fn requests(name: &[u8], authority: &str, cut: usize) -> Vec<u8> {
        let decoy = b"\x41\x03a,b";
        let long = [&b"\x0f\x90\x01\x7f\xad\x01"[..], &decoy.repeat(60)].concat();
        let others = [&b"\x3f\xe1\x1f\x83\xff\x01\x00\x0b:authorityx\x05"[..], decoy, &long].concat();
        let block = [&others, name, &[authority.len() as u8], authority.as_bytes(), b"\x44\x05", decoy].concat();
        let (first, second) = block.split_at(cut % block.len());
        let headers = frame(HEADERS, PADDED | PRIORITY, &[&[5][..], decoy, first, decoy].concat());
        [headers, frame(CONTINUATION, 4, second), frame(0, 0, decoy)].concat().repeat(2)
    }

    proptest! {
        #[test]
        fn only_an_illegal_authority_changes(cut in 0..400usize, size in 1..500usize) {
            for name in [&b"\x41"[..], b"\x01", b"\x11", b"\x40\x0a:authority"] {
                for (sent, received) in [
                    ("a:1,b:2", "a:1____"),
                    ("[::1]:1%2C[::2]:1", "[::1]:1__________"),
                    ("#a=[b:1]", "________"),
                    ("[fe80::1%25eth0]:1", "[fe80::1%25eth0]:1"),
                    ("", ""),
                ] {
                    prop_assert_eq!(filtered(&requests(name, sent, cut), size), requests(name, received, cut));
                }
            }
        }
    }
}
