//! Processes each received datagram: counts, measures, captures and prints it, and sends the reply.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use tokio::net::UdpSocket;
use tokio::time::Instant;

use super::lines::Lines;
use super::sources::Sources;
use super::writer::Chunk;
use crate::command::Failure;
use crate::datagram::reply::{self, RateLimit};
use crate::datagram::runs::Runs;
use crate::datagram::stamp::{STAMP_BYTES, Stamp};
use crate::datagram::{capture, socket};
use crate::net::receiver::Datagram;
use crate::tools::entropy;
use crate::tools::udp_failure;

/// Number of hash buckets in the per-source rate limiter for replies.
const UDP_REPLY_BUCKETS: usize = 4096;

/// Counters for the datagrams received so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) packets: u64,
    pub(super) bytes: u64,
    pub(super) truncated: u64,
    pub(super) replies: u64,
    pub(super) withheld: u64,
}

#[derive(Debug)]
pub(super) struct Sink {
    pub(super) totals: Totals,
    pub(super) runs: Runs,
    /// Output that the main loop has not collected yet.
    pub(super) chunk: Chunk,
    pub(super) sources: Option<Sources>,
    /// Maximum number of bytes of each datagram that are printed, captured and echoed.
    pub(super) snap_len: usize,
    /// The local port for the headers of captured packets. `None` without `--pcap`.
    pub(super) capture_port: Option<u16>,
    pub(super) formatter: Option<Lines>,
    pub(super) replier: Option<Replier>,
}

impl Sink {
    pub(super) fn handle(&mut self, socket: &UdpSocket, datagram: &Datagram<'_>) {
        if let Some(port) = self.capture_port {
            capture::append(datagram, port, self.snap_len, &mut self.chunk.packets);
        }
        // The final datagram of `udp-send --stamp` is only a header with the end flag. A longer datagram with that flag is ordinary data.
        let stamp = Stamp::read(datagram.bytes).filter(|stamp| !stamp.is_end || datagram.len == STAMP_BYTES);
        if let Some(stamp) = &stamp {
            // Kernel timestamps are enabled only after the first datagram from `udp-send --stamp` has arrived. For a datagram without a
            // kernel timestamp, use the current time.
            self.runs.take(stamp, datagram.from, datagram.at.or_else(|| Some(now())));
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
            form.append(datagram, stamp.as_ref(), &mut self.chunk.lines);
        }
        if let Some(replier) = &mut self.replier {
            let counted =
                if replier.answer(socket, datagram) { &mut self.totals.replies } else { &mut self.totals.withheld };
            *counted += 1;
        }
    }
}

#[derive(Debug)]
pub(super) struct Replier {
    /// Payload of each reply. `None` echoes the datagram.
    text: Option<Vec<u8>>,
    limit: RateLimit,
    own: Vec<IpAddr>,
    port: u16,
    started: Instant,
    has_warned: bool,
}

impl Replier {
    /// Replies with `text`, or with the received datagram if `text` is the word "echo". Each source gets at most `rate` replies per second.
    pub(super) fn new(text: &str, rate: u32, addr: SocketAddr) -> Result<Self, Failure> {
        Ok(Self {
            text: (text != "echo").then(|| text.as_bytes().to_vec()),
            limit: RateLimit::new(rate, UDP_REPLY_BUCKETS, entropy()?),
            own: socket::own_addresses().map_err(|error| udp_failure(&error))?,
            port: addr.port(),
            started: Instant::now(),
            has_warned: false,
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
            if !std::mem::replace(&mut self.has_warned, true) {
                tracing::warn!(
                    "{} exceeds --reply-rate, so some of its datagrams get no reply",
                    datagram.from.ip().to_canonical()
                );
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

/// Returns the time since the Unix epoch, from the same clock as the kernel's receive timestamps.
#[expect(clippy::disallowed_methods, reason = "compared with the kernel's times of arrival")]
pub(super) fn now() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}
