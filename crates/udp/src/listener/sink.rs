//! Processes each received datagram: counts, measures, captures and prints it, and sends the reply.

use std::net::{IpAddr, SocketAddr};

use tokio::net::UdpSocket;
use tokio::time::Instant;

use super::sources::Sources;
use super::writer::Chunk;
use crate::error::Error;
use crate::receiver::Datagram;
use crate::reply::{self, RateLimit};
use crate::runs::Runs;
use crate::stamp::{STAMP_BYTES, Stamp};
use crate::{capture, socket};
use netbelt_base::helpers::unix_time;

/// Number of hash buckets in the per-source rate limiter for replies.
const UDP_REPLY_BUCKETS: usize = 4096;

/// Counters for the datagrams received so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub packets: u64,
    pub bytes: u64,
    pub truncated: u64,
    pub replies: u64,
    pub withheld: u64,
}

#[derive(Debug)]
pub struct Sink<F> {
    pub totals: Totals,
    pub runs: Runs,
    pub sources: Option<Sources>,
    /// Maximum number of bytes of each datagram that are printed, captured and echoed.
    pub snap_len: usize,
    /// The local port for the headers of captured packets. `None` if nothing is captured.
    pub capture_port: Option<u16>,
    /// Appends the line for a datagram.
    pub formatter: Option<F>,
    pub replier: Option<Replier>,
}

impl<F: FnMut(&Datagram<'_>, Option<&Stamp>, &mut Vec<u8>)> Sink<F> {
    pub(super) fn handle(&mut self, socket: &UdpSocket, datagram: &Datagram<'_>, out: &mut Chunk) {
        if let Some(port) = self.capture_port {
            capture::append(datagram, port, self.snap_len, &mut out.packets);
        }
        // The final datagram of `udp-send --stamp` is only a header with the end flag. A longer datagram with that flag is ordinary data.
        let stamp = Stamp::read(datagram.bytes).filter(|stamp| !stamp.is_end || datagram.len == STAMP_BYTES);
        if let Some(stamp) = &stamp {
            // Kernel timestamps are enabled only after the first datagram from `udp-send --stamp` has arrived. For a datagram without a
            // kernel timestamp, use the current time.
            self.runs.take(stamp, datagram.from, datagram.at.or_else(|| Some(unix_time())));
            if stamp.is_end {
                return;
            }
        }
        let datagram = &Datagram { bytes: &datagram.bytes[..datagram.bytes.len().min(self.snap_len)], ..*datagram };
        self.totals.packets += 1;
        self.totals.bytes += datagram.len as u64;
        self.totals.truncated += u64::from(datagram.len > self.snap_len);
        if let Some(sources) = &mut self.sources {
            sources.record(datagram.from, datagram.len);
        }
        if let Some(form) = &mut self.formatter {
            form(datagram, stamp.as_ref(), &mut out.lines);
        }
        if let Some(replier) = &mut self.replier {
            let counted =
                if replier.answer(socket, datagram) { &mut self.totals.replies } else { &mut self.totals.withheld };
            *counted += 1;
        }
    }
}

#[derive(Debug)]
pub struct Replier {
    /// Payload of each reply. `None` echoes the datagram.
    text: Option<Vec<u8>>,
    limit: RateLimit,
    own: Vec<IpAddr>,
    port: u16,
    started: Instant,
    /// Called for the first source that exceeds the rate.
    on_limit: Option<fn(IpAddr)>,
}

impl Replier {
    /// Replies with `text`, or with the received datagram if `text` is the word "echo". Each source gets at most `rate` replies per second.
    pub fn new(text: &str, rate: u32, addr: SocketAddr, seed: u64, on_limit: fn(IpAddr)) -> Result<Self, Error> {
        Ok(Self {
            text: (text != "echo").then(|| text.as_bytes().to_vec()),
            limit: RateLimit::new(rate, UDP_REPLY_BUCKETS, seed),
            own: socket::own_addresses()?,
            port: addr.port(),
            started: Instant::now(),
            on_limit: Some(on_limit),
        })
    }

    /// Replies to `datagram` if that is allowed. Returns true if a reply was sent.
    fn answer(&mut self, socket: &UdpSocket, datagram: &Datagram<'_>) -> bool {
        let local_addr = match reply::may_answer(datagram.from, datagram.to, &self.own, self.port) {
            Ok(local_addr) => local_addr,
            Err(why) => {
                tracing::debug!("no reply to {}: {why}", datagram.from);
                return false;
            }
        };
        if !self.limit.allows(datagram.from.ip(), self.started.elapsed()) {
            if let Some(on_limit) = self.on_limit.take() {
                on_limit(datagram.from.ip().to_canonical());
            }
            return false;
        }
        let answer = reply::answer(self.text.as_deref(), datagram);
        let sent = reply::send(socket, answer, datagram.from, local_addr);
        if let Err(error) = &sent {
            tracing::debug!("cannot reply to {}: {error}", datagram.from);
        }
        sent.is_ok()
    }
}
