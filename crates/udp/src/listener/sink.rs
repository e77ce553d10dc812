//! Processes each received datagram: counts, measures, captures and prints it, and sends the reply.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};

use netbelt_base::helpers::unix_time;
use netbelt_wire::defaults::UDP_REPLY_RATE;
use tokio::net::UdpSocket;
use tokio::time::Instant;

use super::sources::Sources;
use super::writer::Chunk;
use crate::error::Error;
use crate::receiver::Datagram;
use crate::reply::{self, RateLimit, Withheld};
use crate::runs::Runs;
use crate::stamp::{STAMP_BYTES, Stamp};
use crate::{capture, socket};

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
    /// The part of `withheld` that exceeded the rate.
    pub rate_limited: u64,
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
            let shortfall = replier.answer(socket, datagram).err();
            let is_sent = matches!(shortfall, None | Some(Shortfall::Cut));
            self.totals.replies += u64::from(is_sent);
            self.totals.withheld += u64::from(!is_sent);
            self.totals.rate_limited += u64::from(shortfall == Some(Shortfall::Rate));
            if let Some(new) = shortfall.filter(|shortfall| !replier.reported.contains(shortfall)) {
                replier.reported.push(new);
                (replier.report)(datagram.from.ip().to_canonical(), new);
            }
        }
    }
}

/// Why a datagram did not get the whole reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    Unsafe(Withheld),
    Rate,
    Unsent(ErrorKind),
    /// The reply was sent, but cut to the length of the datagram.
    Cut,
}

#[derive(Debug)]
pub struct Replier {
    /// Payload of each reply. `None` echoes the datagram.
    text: Option<Vec<u8>>,
    limit: RateLimit,
    own: Vec<IpAddr>,
    port: u16,
    started: Instant,
    limits_loopback: bool,
    /// Called once for each kind of shortfall.
    report: fn(IpAddr, Shortfall),
    reported: Vec<Shortfall>,
}

impl Replier {
    /// Replies with `text`, or with the received datagram if `text` is the word "echo". Each source gets at most `rate` replies per second.
    /// The default rate spares loopback addresses, which another machine cannot forge.
    pub fn new(
        text: &str,
        rate: Option<u32>,
        addr: SocketAddr,
        seed: u64,
        report: fn(IpAddr, Shortfall),
    ) -> Result<Self, Error> {
        Ok(Self {
            text: (text != "echo").then(|| text.as_bytes().to_vec()),
            limit: RateLimit::new(rate.unwrap_or(UDP_REPLY_RATE), UDP_REPLY_BUCKETS, seed),
            own: socket::own_addresses()?,
            port: addr.port(),
            started: Instant::now(),
            limits_loopback: rate.is_some(),
            report,
            reported: Vec::new(),
        })
    }

    fn answer(&mut self, socket: &UdpSocket, datagram: &Datagram<'_>) -> Result<(), Shortfall> {
        let local_addr =
            reply::may_answer(datagram.from, datagram.to, &self.own, self.port).map_err(Shortfall::Unsafe)?;
        // A mapped address such as ::ffff:127.0.0.1 can be forged in an IPv6 packet, so the destination must be loopback too.
        let is_loopback = [datagram.from.ip(), local_addr.ip].iter().all(|ip| ip.to_canonical().is_loopback());
        if (self.limits_loopback || !is_loopback) && !self.limit.allows(datagram.from.ip(), self.started.elapsed()) {
            return Err(Shortfall::Rate);
        }
        let answer = reply::answer(self.text.as_deref(), datagram);
        reply::send(socket, answer, datagram.from, local_addr).map_err(|error| Shortfall::Unsent(error.kind()))?;
        if self.text.as_ref().is_some_and(|text| text.len() > answer.len()) { Err(Shortfall::Cut) } else { Ok(()) }
    }
}
