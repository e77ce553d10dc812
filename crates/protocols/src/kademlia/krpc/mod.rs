//! Encodes and decodes KRPC messages. Data that will be stored is checked strictly. In other data, quirks of older DHT nodes are tolerated.

use bytes::{Bytes, BytesMut};
use netbelt_wire::{Wire, WireError};

use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::item::{Item, MAX_SALT, Signed};
use super::message::{Body, Contact, Message, Method, Query, Refusal, Reply, Want};
use crate::wire::bencode::{Decoder, Length, Room, Sink, check_canonical, put_integer, put_length, put_string};

/// Maximum bencoded size of a value that this node stores (BEP 44).
const MAX_STORED: usize = 1000;

/// Maximum bencoded size of a value in a received reply. The limit is 1,000 bytes, but some implementations do not count the five bytes of
/// the length prefix `1000:`.
const MAX_READ: usize = 1005;

/// Encoded size of a node in `nodes` (IPv4) and in `nodes6` (IPv6).
const NODE_BYTES: [usize; 2] = [26, 38];

/// Encoded size of a peer in `values`, for IPv4 and for IPv6.
const PEER_BYTES: [usize; 2] = [8, 21];

impl Family {
    /// Returns the largest UDP payload that is not fragmented. Assumes an MTU of 1,500 for IPv4 (Ethernet) and 1,280 for IPv6 (the
    /// minimum).
    pub const fn room(self) -> usize {
        match self {
            Self::V4 => 1472,
            Self::V6 => 1232,
        }
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        let start = out.len();
        out.resize(start + self.encoded_len(), 0); // grow the buffer once instead of for each small piece
        self.write(&mut Room(&mut out[start..]));
    }

    fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let mut read = Envelope::default();
        read.read(&mut Decoder::new(&bytes))?;
        let body = match read.kind {
            Some(b"q") => read.query().map_or_else(Body::Bad, Body::Query),
            Some(b"r") => Body::Reply(read.arguments.reply()?),
            Some(b"e") => Body::Error(read.refusal),
            _ => return Err(WireError::Bad("kind of message")),
        };
        Ok(Self {
            transaction: bytes.slice_ref(read.transaction.ok_or(WireError::Bad("transaction"))?),
            client: read.client.and_then(|client| client.try_into().ok()),
            you_are: read.you_are.and_then(Endpoint::from_compact),
            size: u16::try_from(bytes.len()).unwrap_or(u16::MAX),
            body,
        })
    }
}

impl Message {
    pub fn encoded_len(&self) -> usize {
        let mut length = Length::default();
        self.write(&mut length);
        length.0
    }

    /// Shrinks a reply to at most `limit` bytes if possible, and returns the new size of the message.
    ///
    /// Removes nodes first, and then peers. The first nodes to go are the farthest ones in the address family that the receiver does not
    /// use. A stored item is never removed. The fields `v` and `ip` are removed only if the datagram would otherwise be fragmented.
    pub(super) fn shrink(&mut self, to: Family, limit: usize) -> usize {
        let bytes = self.encoded_len();
        let Body::Reply(reply) = &mut self.body else { return bytes };
        let mut over = bytes.saturating_sub(limit);
        if over == 0 {
            return bytes;
        }
        // If the reply lists peers, keep at least eight nodes. Dropping peers does less harm, because the peers are only a sample.
        let keeps_nodes = if reply.peers.is_empty() { 0 } else { 8 };
        for (family, least) in [(to.other(), 0), (to, keeps_nodes)] {
            let there = reply.nodes.iter().filter(|node| node.at.family() == family).count();
            let removed = there.saturating_sub(least).min(over.div_ceil(NODE_BYTES[family as usize]));
            over = over.saturating_sub(removed * NODE_BYTES[family as usize]);
            let mut stay = there - removed;
            reply.nodes.retain(|node| {
                let stays = node.at.family() != family || stay > 0;
                stay -= usize::from(stays && node.at.family() == family);
                stays
            });
        }
        while over > 0
            && let Some(peer) = reply.peers.pop()
        {
            over = over.saturating_sub(PEER_BYTES[peer.family() as usize]);
        }
        if over > 0 {
            reply.nodes.clear();
        }
        if self.encoded_len() > to.room() {
            self.client = None;
            self.you_are = None;
        }
        self.encoded_len()
    }

    /// Removes optional parts of an error message if the message is longer than `limit` bytes. Returns the new size of the message.
    pub(super) fn shrink_error(&mut self, limit: usize) -> usize {
        if self.encoded_len() > limit {
            self.client = None;
            self.you_are = None;
        }
        if self.encoded_len() > limit
            && let Body::Error(refusal) = &mut self.body
        {
            refusal.text.clear();
        }
        self.encoded_len()
    }

    /// Encodes the message with its keys in sorted order. A `Body::Bad` is encoded as an error.
    fn write(&self, out: &mut impl Sink) {
        match &self.body {
            Body::Query(query) => {
                out.put(b"d1:ad");
                query.method.write(query, out);
                out.put(b"e");
                self.write_you_are(out);
                out.put(b"1:q");
                put_string(out, query.method.name().as_bytes());
                if query.read_only {
                    out.put(b"2:roi1e");
                }
            }
            Body::Reply(reply) => {
                out.put(b"d");
                self.write_you_are(out);
                out.put(b"1:rd");
                reply.write(out);
                out.put(b"e");
            }
            Body::Error(refusal) | Body::Bad(refusal) => {
                out.put(b"d1:el");
                put_integer(out, refusal.code);
                put_string(out, refusal.text.as_bytes());
                out.put(b"e");
                self.write_you_are(out);
            }
        }
        out.put(b"1:t");
        put_string(out, &self.transaction);
        if let Some(client) = &self.client {
            out.put(b"1:v4:");
            out.put(client);
        }
        out.put(match self.body {
            Body::Query(_) => b"1:y1:qe",
            Body::Reply(_) => b"1:y1:re",
            Body::Error(_) | Body::Bad(_) => b"1:y1:ee",
        });
    }

    fn write_you_are(&self, out: &mut impl Sink) {
        if let Some(you_are) = self.you_are {
            out.put(b"2:ip");
            write_endpoint(you_are, out);
        }
    }
}

impl Method {
    /// Encodes the arguments of this method, and the arguments that all queries have.
    fn write(&self, query: &Query, out: &mut impl Sink) {
        if let Self::Put { cas: Some(cas), .. } = self {
            out.put(b"3:cas");
            put_integer(out, *cas);
        }
        out.put(b"2:id20:");
        out.put(&query.id.0);
        match self {
            Self::Ping | Self::Unknown { target: None } => {}
            Self::FindNode { target } | Self::Unknown { target: Some(target) } => write_target(target, out),
            Self::GetPeers { info_hash } => {
                out.put(b"9:info_hash20:");
                out.put(&info_hash.0);
            }
            Self::AnnouncePeer { info_hash, port, token } => {
                write_announcement(info_hash, port.unwrap_or(0), port.is_none(), token, out);
            }
            Self::AnnounceSourcePort { info_hash, port, token } => {
                write_announcement(info_hash, *port, true, token, out);
            }
            Self::Get { target, seq } => {
                if let Some(seq) = seq {
                    out.put(b"3:seq");
                    put_integer(out, *seq);
                }
                write_target(target, out);
            }
            Self::Put { token, item, .. } | Self::HandOver { token, item, .. } => {
                if let Some(signed) = &item.signed {
                    out.put(b"1:k32:");
                    out.put(&signed.key);
                    if !signed.salt.is_empty() {
                        out.put(b"4:salt");
                        put_string(out, &signed.salt);
                    }
                    signed.write(out);
                }
                write_target(&item.target(), out); // the `mainline` crate ignores a `put` without this field
                out.put(b"5:token");
                put_string(out, token);
                if let Self::HandOver { seconds, .. } = self {
                    out.put(b"3:ttl");
                    put_integer(out, (*seconds).into());
                }
                out.put(b"1:v");
                out.put(&item.value);
            }
        }
        match query.want {
            Want { v4: false, v6: false } => {}
            Want { v4: true, v6: false } => out.put(b"4:wantl2:n4e"),
            Want { v4: false, v6: true } => out.put(b"4:wantl2:n6e"),
            Want { v4: true, v6: true } => out.put(b"4:wantl2:n42:n6e"),
        }
    }
}

impl Signed {
    fn write(&self, out: &mut impl Sink) {
        out.put(b"3:seq");
        put_integer(out, self.seq);
        out.put(b"3:sig64:");
        out.put(&self.signature);
    }
}

impl Reply {
    fn write(&self, out: &mut impl Sink) {
        out.put(b"2:id20:");
        out.put(&self.id.0);
        let signed = self.item.as_ref().and_then(|item| item.signed.as_ref());
        if let Some(signed) = signed {
            out.put(b"1:k32:");
            out.put(&signed.key);
        }
        let v4 = self.nodes.iter().filter(|node| node.at.family() == Family::V4).count();
        if v4 > 0 {
            out.put(b"5:nodes");
            put_length(out, v4 * NODE_BYTES[0]);
            for (id, at) in self.nodes.iter().filter_map(|node| Some((node.id, node.at.compact_v4()?))) {
                out.put(&id.0);
                out.put(at);
            }
        }
        if v4 < self.nodes.len() {
            out.put(b"6:nodes6");
            put_length(out, (self.nodes.len() - v4) * NODE_BYTES[1]);
            for node in self.nodes.iter().filter(|node| node.at.family() == Family::V6) {
                out.put(&node.id.0);
                out.put(node.at.compact_v6());
            }
        }
        match (signed, self.seq) {
            (Some(signed), _) => signed.write(out),
            (None, Some(seq)) => {
                out.put(b"3:seq");
                put_integer(out, seq);
            }
            (None, None) => {}
        }
        if let Some(token) = &self.token {
            out.put(b"5:token");
            put_string(out, token);
        }
        if let Some(item) = &self.item {
            out.put(b"1:v");
            out.put(&item.value);
        }
        if !self.peers.is_empty() {
            out.put(b"6:valuesl");
            for peer in &self.peers {
                write_endpoint(*peer, out);
            }
            out.put(b"e");
        }
    }
}

fn write_announcement(info_hash: &Id, port: u16, is_implied: bool, token: &[u8], out: &mut impl Sink) {
    if is_implied {
        out.put(b"12:implied_porti1e");
    }
    out.put(b"9:info_hash20:");
    out.put(&info_hash.0);
    out.put(b"4:port");
    put_integer(out, port.into());
    out.put(b"5:token");
    put_string(out, token);
}

fn write_target(target: &Id, out: &mut impl Sink) {
    out.put(b"6:target20:");
    out.put(&target.0);
}

/// Encodes an endpoint as a string of 6 (IPv4) or 18 (IPv6) bytes.
fn write_endpoint(at: Endpoint, out: &mut impl Sink) {
    match at.compact_v4() {
        Some(v4) => {
            out.put(b"6:");
            out.put(v4);
        }
        None => {
            out.put(b"18:");
            out.put(at.compact_v6());
        }
    }
}

/// The top-level fields of a message, not yet validated.
#[derive(Default)]
struct Envelope<'a> {
    transaction: Option<&'a [u8]>,
    kind: Option<&'a [u8]>,
    method: Option<&'a [u8]>,
    client: Option<&'a [u8]>,
    you_are: Option<&'a [u8]>,
    read_only: bool,
    arguments: Arguments<'a>,
    refusal: Refusal,
}

/// The arguments of a query (`a`) or the fields of a reply (`r`). One type serves both, because they share most keys.
#[derive(Default)]
struct Arguments<'a> {
    id: Option<&'a [u8]>,
    target: Option<&'a [u8]>,
    info_hash: Option<&'a [u8]>,
    token: Option<&'a [u8]>,
    /// The value of the item (`v`), still bencoded.
    value: Option<&'a [u8]>,
    key: Option<&'a [u8]>,
    salt: Option<&'a [u8]>,
    signature: Option<&'a [u8]>,
    seq: Option<i64>,
    /// The compare-and-swap argument. `Some(None)` means that it is present but is not a number.
    cas: Option<Option<i64>>,
    ttl: Option<u32>,
    port: Option<i64>,
    implied_port: bool,
    want: Want,
    nodes: &'a [u8],
    nodes6: &'a [u8],
    peers: Vec<Endpoint>,
}

impl<'a> Envelope<'a> {
    fn read(&mut self, from: &mut Decoder<'a>) -> Result<(), WireError> {
        if !from.dictionary()? {
            return Err(WireError::Bad("message: no dictionary"));
        }
        while let Some(key) = from.key()? {
            match key {
                b"a" | b"r" => self.arguments.read(from)?,
                b"e" => self.refusal = read_refusal(from)?,
                b"ip" => self.you_are = from.string()?,
                b"q" => self.method = from.string()?,
                b"ro" => self.read_only = from.integer()?.is_some_and(|ro| ro != 0), // the `mainline` crate always sends `ro` = 0
                b"t" => self.transaction = from.string()?,
                b"v" => self.client = from.string()?,
                b"y" => self.kind = from.string()?,
                _ => {
                    from.raw()?;
                }
            }
        }
        Ok(())
    }

    fn query(&self) -> Result<Query, Refusal> {
        let arguments = &self.arguments;
        let id = id(arguments.id, "id")?;
        let method = match self.method.ok_or_else(|| bad_argument("q"))? {
            b"ping" => Method::Ping,
            b"find_node" => Method::FindNode { target: self::id(arguments.target, "target")? },
            b"get_peers" => Method::GetPeers { info_hash: self::id(arguments.info_hash, "info_hash")? },
            b"announce_peer" => Method::AnnouncePeer {
                info_hash: self::id(arguments.info_hash, "info_hash")?,
                port: if arguments.implied_port { None } else { Some(arguments.port()?) },
                token: arguments.token()?,
            },
            b"get" => Method::Get { target: self::id(arguments.target, "target")?, seq: arguments.seq },
            b"put" => arguments.put()?,
            _ => Method::Unknown { target: self::id(arguments.target.or(arguments.info_hash), "target").ok() },
        };
        Ok(Query { id, read_only: self.read_only, want: arguments.want, method })
    }
}

impl<'a> Arguments<'a> {
    fn read(&mut self, from: &mut Decoder<'a>) -> Result<(), WireError> {
        if !from.dictionary()? {
            return Ok(());
        }
        while let Some(key) = from.key()? {
            match key {
                b"id" => self.id = from.string()?,
                b"target" => self.target = from.string()?,
                b"info_hash" => self.info_hash = from.string()?,
                b"token" => self.token = from.string()?,
                b"v" => self.value = Some(from.raw()?),
                b"k" => self.key = Some(from.string()?.unwrap_or_default()),
                b"salt" => self.salt = from.string()?,
                b"sig" => self.signature = Some(from.string()?.unwrap_or_default()),
                b"seq" => self.seq = from.integer()?,
                b"cas" => self.cas = Some(from.integer()?),
                b"ttl" => self.ttl = from.integer()?.and_then(|seconds| seconds.try_into().ok()),
                b"port" => self.port = from.integer()?,
                b"implied_port" => self.implied_port = from.integer()?.is_some_and(|implied| implied != 0),
                b"want" => self.want = read_want(from)?,
                b"nodes" => self.nodes = from.string()?.unwrap_or_default(),
                b"nodes6" => self.nodes6 = from.string()?.unwrap_or_default(),
                b"values" => read_peers(from, &mut self.peers)?,
                _ => {
                    from.raw()?;
                }
            }
        }
        Ok(())
    }

    fn port(&self) -> Result<u16, Refusal> {
        self.port
            .and_then(|port| u16::try_from(port).ok())
            .filter(|port| *port != 0)
            .ok_or_else(|| bad_argument("port"))
    }

    fn token(&self) -> Result<Bytes, Refusal> {
        self.token.map(Bytes::copy_from_slice).ok_or_else(|| bad_argument("token"))
    }

    fn put(&self) -> Result<Method, Refusal> {
        let token = self.token()?;
        let item = self.validated_item()?;
        Ok(match (self.cas, self.ttl) {
            (Some(None), _) => return Err(bad_argument("cas")),
            (None, Some(seconds)) => Method::HandOver { token, item, seconds },
            (cas, _) => Method::Put { token, item, cas: cas.flatten() },
        })
    }

    /// Returns the item of a `put`. The checks are strict, because this node will serve the item to other nodes.
    fn validated_item(&self) -> Result<Item, Refusal> {
        let value = self.value.ok_or_else(|| bad_argument("v"))?;
        if value.len() > MAX_STORED {
            return Err(Refusal::new(Refusal::TOO_BIG, "v too big"));
        }
        if self.salt.is_some_and(|salt| salt.len() > MAX_SALT) {
            return Err(Refusal::new(Refusal::SALT_TOO_BIG, "salt too big"));
        }
        check_canonical(value).map_err(|_| bad_argument("v"))?;
        self.item(value).ok_or_else(|| bad_argument("k, sig or seq"))
    }

    /// Builds the item, or returns `None` if its signature fields are incomplete. The bytes are copied, because the item may be stored for
    /// hours and must not keep the larger datagram in memory.
    fn item(&self, value: &[u8]) -> Option<Item> {
        let value = Bytes::copy_from_slice(value);
        if self.key.is_none() && self.signature.is_none() {
            return Some(Item::immutable(value)); // some programs send a `seq` even with an immutable item
        }
        let signed = Signed {
            key: self.key?.try_into().ok()?,
            salt: Bytes::copy_from_slice(self.salt.unwrap_or_default()),
            seq: self.seq.filter(|seq| *seq >= 0)?,
            signature: self.signature?.try_into().ok()?,
        };
        Some(Item { value, signed: Some(signed) })
    }

    fn reply(&mut self) -> Result<Reply, WireError> {
        self.salt = None; // the querying node already knows the salt of the item
        let item = self.value.filter(|value| value.len() <= MAX_READ).and_then(|value| self.item(value));
        let (v4, _) = self.nodes.as_chunks::<{ NODE_BYTES[0] }>();
        let (v6, _) = self.nodes6.as_chunks::<{ NODE_BYTES[1] }>();
        let mut nodes = Vec::with_capacity(v4.len() + v6.len());
        nodes.extend(v4.iter().map(|[id @ .., a, b, c, d, high, low]| Contact {
            id: Id(*id),
            at: Endpoint::from_v4([*a, *b, *c, *d, *high, *low]),
        }));
        for node in v6 {
            if let (Some(id), Some(at)) = (node.first_chunk(), node.last_chunk()) {
                let at = Endpoint::from_v6(*at);
                if at.family() == Family::V6 {
                    nodes.push(Contact { id: Id(*id), at });
                }
            }
        }
        Ok(Reply {
            id: id(self.id, "id").map_err(|_| WireError::Bad("id"))?,
            nodes,
            token: self.token.map(Bytes::copy_from_slice),
            peers: std::mem::take(&mut self.peers),
            item,
            seq: self.seq,
        })
    }
}

/// Returns the error for a missing or invalid argument. The text is short, because an error must not be longer than its query.
fn bad_argument(what: &str) -> Refusal {
    Refusal::new(Refusal::PROTOCOL, format!("bad {what}"))
}

fn id(bytes: Option<&[u8]>, what: &str) -> Result<Id, Refusal> {
    bytes.and_then(|bytes| bytes.try_into().ok()).map(Id).ok_or_else(|| bad_argument(what))
}

/// Decodes a list with one string for each peer. Also accepts the oldest format, which has all IPv4 peers in a single string.
fn read_peers(from: &mut Decoder<'_>, peers: &mut Vec<Endpoint>) -> Result<(), WireError> {
    let mut add = |compact: &[u8]| match Endpoint::from_compact(compact) {
        Some(peer) => peers.push(peer),
        None => peers.extend(compact.as_chunks::<6>().0.iter().filter_map(|peer| Endpoint::from_compact(peer))),
    };
    if from.rest().first().is_some_and(u8::is_ascii_digit) {
        add(from.string()?.unwrap_or_default());
    } else if from.list()? {
        while from.another()? {
            add(from.string()?.unwrap_or_default());
        }
    }
    Ok(())
}

fn read_want(from: &mut Decoder<'_>) -> Result<Want, WireError> {
    let mut want = Want::default();
    if from.list()? {
        while from.another()? {
            match from.string()? {
                Some(b"n4") => want.v4 = true,
                Some(b"n6") => want.v6 = true,
                _ => {}
            }
        }
    }
    Ok(want)
}

/// Decodes the code and the text of an error. A missing part keeps its default value.
fn read_refusal(from: &mut Decoder<'_>) -> Result<Refusal, WireError> {
    let mut refusal = Refusal::default();
    if from.list()? {
        while from.another()? {
            if from.rest().first() == Some(&b'i') {
                refusal.code = from.integer()?.unwrap_or(Refusal::GENERIC);
            } else if let Some(text) = from.string()? {
                refusal.text = String::from_utf8_lossy(text).into_owned();
            }
        }
    }
    Ok(refusal)
}

#[cfg(test)]
mod tests;
