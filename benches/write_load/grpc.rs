//! etcd's API over gRPC: the part of HTTP/2 (RFC 9113) and HPACK (RFC 7541) that calls with small requests need.
//!
//! Response headers are not decoded. A unary call has succeeded if the server sends a message, because an error has only headers.

use std::collections::HashSet;

use crate::{Message, Protocol, Result};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(crate) const PREFIX_LEN: usize = 5;
const FRAME_HEADER_LEN: usize = 9;
const MAX_FRAME_LEN: usize = 16_384;
const INITIAL_WINDOW: u32 = 65_535;
const MAX_WINDOW: u32 = (1 << 31) - 1;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// The id of a setting.
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];

const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The six headers of the first request, as references to the entries that it added to HPACK's dynamic table (62 is the newest).
const INDEXED_HEADERS: [u8; 6] = [0x80 | 67, 0x80 | 66, 0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62];

pub(crate) const PUT: &str = "KV/Put";
pub(crate) const RANGE: &str = "KV/Range";

/// A connection whose calls all have one method.
pub(crate) struct Etcd {
    scheme: &'static str,
    authority: String,
    method: &'static str,
    next_stream: u32,
    /// Bytes that the server's flow control allows on this connection.
    window: usize,
    /// Received bytes that have not been returned to the server's window.
    received: u32,
    /// Streams whose response message has arrived, and whose trailers have not.
    succeeded: HashSet<u32>,
}

impl Etcd {
    pub(crate) fn new(scheme: &'static str, authority: &str, method: &'static str) -> Self {
        let authority = authority.to_owned();
        let window = INITIAL_WINDOW as usize;
        Self { scheme, authority, method, next_stream: 1, window, received: 0, succeeded: HashSet::new() }
    }

    /// Appends a call with the requests in `body` to `out`, and returns its stream. Returns `None` if flow control blocks the call.
    pub(crate) fn call(&mut self, body: &[u8], out: &mut Vec<u8>) -> Result<Option<u32>> {
        if body.len() > MAX_FRAME_LEN {
            return Err(format!("a call to etcd must fit into {MAX_FRAME_LEN} bytes").into());
        }
        let Some(window) = self.window.checked_sub(body.len()) else { return Ok(None) };
        let stream = self.next_stream;
        self.window = window;
        self.next_stream = stream + 2;
        if stream == 1 {
            out.extend_from_slice(PREFACE);
            frame(SETTINGS, 0, 0, &[&INITIAL_WINDOW_SIZE[..], &MAX_WINDOW.to_be_bytes()].concat(), out);
            frame(WINDOW_UPDATE, 0, 0, &(MAX_WINDOW - INITIAL_WINDOW).to_be_bytes(), out);
            frame(HEADERS, END_HEADERS, stream, &self.literal_headers(), out);
        } else {
            frame(HEADERS, END_HEADERS, stream, &INDEXED_HEADERS, out);
        }
        frame(DATA, END_STREAM, stream, body, out);
        Ok(Some(stream))
    }

    /// Encodes the headers as literals that enter the dynamic table. Each string must be shorter than 127 bytes.
    fn literal_headers(&self) -> Vec<u8> {
        let headers = [
            (":method", "POST"),
            (":scheme", self.scheme),
            (":path", &format!("/etcdserverpb.{}", self.method)),
            (":authority", &self.authority),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        let literal = |(name, value): (&str, &str)| {
            [&[0x40, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
        };
        headers.map(literal).concat()
    }

    /// Like [`Protocol::parse`], and also returns the bytes of responses in the frame.
    pub(crate) fn parse_frame<'a>(
        &mut self,
        input: &'a [u8],
        out: &mut Vec<u8>,
    ) -> Result<Option<(Message, &'a [u8])>> {
        let Some(&[l0, l1, l2, kind, flags, s0, s1, s2, s3]) = input.first_chunk() else { return Ok(None) };
        let len = FRAME_HEADER_LEN + u32::from_be_bytes([0, l0, l1, l2]) as usize;
        let Some(payload) = input.get(FRAME_HEADER_LEN..len) else { return Ok(None) };
        let stream = u32::from_be_bytes([s0, s1, s2, s3]);
        let mut acknowledges = None;
        match kind {
            DATA => {
                self.succeeded.insert(stream);
                self.received += payload.len() as u32;
                if self.received > MAX_WINDOW / 2 {
                    frame(WINDOW_UPDATE, 0, 0, &std::mem::take(&mut self.received).to_be_bytes(), out);
                }
            }
            HEADERS if flags & END_STREAM != 0 => {
                self.succeeded.take(&stream).ok_or_else(|| format!("the server rejected {}", self.method))?;
                acknowledges = Some(stream);
            }
            SETTINGS if flags & ACK == 0 => frame(SETTINGS, ACK, 0, &[], out),
            PING if flags & ACK == 0 => frame(PING, ACK, 0, payload, out),
            WINDOW_UPDATE if stream == 0 => self.window += u32::from_be_bytes(payload.try_into()?) as usize,
            RST_STREAM | GOAWAY => return Err(format!("the server aborted with frame type {kind}: {payload:?}").into()),
            _ => {}
        }
        Ok(Some((Message { len, acknowledges }, if kind == DATA { payload } else { &[] })))
    }
}

impl Protocol for Etcd {
    fn request(&mut self, key: &str, value: &str, out: &mut Vec<u8>) -> Result<Option<u32>> {
        let fields = [(1, key.as_bytes()), (2, value.as_bytes())];
        self.call(&message(if self.method == RANGE { &fields[..1] } else { &fields }), out)
    }

    fn parse(&mut self, input: &[u8], out: &mut Vec<u8>) -> Result<Option<Message>> {
        Ok(self.parse_frame(input, out)?.map(|(message, _)| message))
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend_from_slice(&[kind, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
    out.extend_from_slice(payload);
}

/// Encodes fields of bytes in protobuf, after gRPC's prefix: a byte for "not compressed", and the length.
pub(crate) fn message(fields: &[(u8, &[u8])]) -> Vec<u8> {
    let mut body = Vec::with_capacity(PREFIX_LEN + fields.iter().map(|(_, bytes)| 4 + bytes.len()).sum::<usize>());
    body.resize(PREFIX_LEN, 0);
    for (number, bytes) in fields {
        body.push(number << 3 | 2);
        let mut len = bytes.len();
        while len >= 0x80 {
            body.push(len as u8 | 0x80);
            len >>= 7;
        }
        body.push(len as u8);
        body.extend_from_slice(bytes);
    }
    let len = (body.len() - PREFIX_LEN) as u32;
    body[1..PREFIX_LEN].copy_from_slice(&len.to_be_bytes());
    body
}
