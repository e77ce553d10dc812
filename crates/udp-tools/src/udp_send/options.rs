//! The arguments of `udp-send`, and the code that creates the socket and the payloads from them.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use netbelt_base::stdio;
use netbelt_cli::{Common, Failure, Kind, OrFail, args};
use netbelt_udp::payloads::{self, Feeder, Payloads};
use netbelt_udp::send_loop::Replies;
use netbelt_udp::sender::{Options, Pace, Sender};
use netbelt_udp::stamp::STAMP_BYTES;
use netbelt_wire::defaults::{UDP_MAX_DATAGRAM, UDP_SEND_BATCH};
use netbelt_wire::hex;

use super::values::{self, Rate};
use crate::common::udp_failure;

/// Default size of a datagram with `--stamp`.
const UDP_STAMPED_BYTES: usize = 64;

/// Send UDP datagrams, and optionally print the replies
///
/// All words of TEXT together are one datagram. Without TEXT, --file, --size and --stamp, each line of stdin is a datagram.
#[derive(Debug, Parser)]
#[command(
    name = "udp-send",
    version,
    after_help = "Examples:\n  \
        udp-send 127.0.0.1:9000 hello\n  \
        udp-send 127.0.0.1:9000 hello --wait-reply 1s    # prints the reply\n  \
        udp-send localhost 53 --file query.bin --wait-reply 1s > answer.bin\n  \
        udp-send 127.0.0.1:5060 --file invite.sip --wait-reply 2s --replies all\n  \
        udp-send 239.255.255.250:1900 --file - --wait-reply 2s --json < search.ssdp\n  \
        udp-send 127.0.0.1:9000 --hex 'de ad be ef'\n  \
        seq 100 | udp-send 127.0.0.1:9000 --rate 10      # sends one datagram per line\n  \
        udp-send 127.0.0.1:9000 --size 64 --count 1000000 --rate 500000\n  \
        udp-send 192.0.2.7:9000 --stamp --rate 10Mbit --size 1200 --duration 10s\n  \
        udp-send 239.1.2.3:9000 hello --interface eth0 --ttl 4\n  \
        udp-send 255.255.255.255:9000 hello --broadcast --wait-reply 2s\n\n\
        SIGUSR1 prints the totals so far.\n\n\
        Equivalents of other tools:\n  \
        nc -u -s ADDR -p PORT -w 1          --source ADDR:PORT --wait-reply 1s\n  \
        nc -u -w 1 < FILE                   -f FILE --wait-reply 1s --replies all\n  \
        iperf3 -u -b 10M -l 1200 -t 10      --stamp --rate 10Mbit --size 1200 -d 10s\n  \
        iperf3 -B ADDR                      --source ADDR:0\n  \
        sockperf under-load --mps 1000      --stamp --rate 1000 --wait-reply 1s\n\n\
        Exit codes: 0 success, 2 wrong command line, 3 cannot reach the receiver, even briefly (port closed, no route, address unused on the \
        link, unknown name), 6 problem on this machine, 124 a reply is missing after --wait-reply, 130 or 143 interrupted"
)]
pub struct Args {
    /// Address of the receiver
    #[arg(value_name = "HOST:PORT", value_parser = args::address)]
    pub(super) addr: String,
    /// Data to send; words are joined by spaces [default: stdin, one datagram per line]
    #[arg(conflicts_with = "size", allow_negative_numbers = true)]
    text: Vec<OsString>,
    /// Send this file as one datagram; - is all of stdin
    ///
    /// Replies then go to a pipe or file unchanged, without a newline after each.
    #[arg(long, short, value_name = "FILE", conflicts_with_all = ["text", "size", "stamp"])]
    pub(super) file: Option<PathBuf>,
    /// Maximum number of datagrams [default: 1; no limit for stdin or with --duration]
    #[arg(long, short = 'n', value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Datagrams per second, or bits of payload per second such as 10Mbit [default: as fast as possible]
    #[arg(long, value_name = "PPS|BITS", value_parser = values::rate)]
    rate: Option<Rate>,
    /// Send datagrams of this size, filled with their number and dots
    #[arg(long, value_name = "BYTES", value_parser = args::size)]
    size: Option<usize>,
    /// Add a number and the time to each datagram, so that udp-listen can report loss, reordering, duplicates and jitter
    ///
    /// Each datagram has --size bytes: 64 by default, and at least 48. With --wait-reply and a receiver that echoes, udp-send
    /// also reports the round-trip time.
    #[arg(long, conflicts_with_all = ["text", "hex"])]
    pub(super) stamp: bool,
    /// Stop sending after this time
    #[arg(long, short, value_name = "DURATION", value_parser = args::duration)]
    pub(super) duration: Option<Duration>,
    /// Read the data to send as hexadecimal, and print replies in hexadecimal
    #[arg(long, conflicts_with = "size")]
    pub(super) hex: bool,
    /// Allow sending to a broadcast address
    #[arg(long)]
    broadcast: bool,
    /// Send to a multicast group through the interface with this name or address
    #[arg(long, value_name = "IFACE")]
    interface: Option<String>,
    /// Maximum number of hops (TTL) [default: that of the system, or 1 for a multicast group]
    #[arg(long, value_name = "HOPS", value_parser = clap::value_parser!(u8).range(1..))]
    ttl: Option<u8>,
    /// Local address and port to send from; port 0 selects a free port
    #[arg(long, value_name = "HOST:PORT", value_parser = args::address)]
    pub(super) source: Option<String>,
    /// Traffic class (DSCP) for routers: a number from 0 to 63, or a name such as EF, AF41 or CS1
    #[arg(long, value_name = "CLASS", value_parser = values::dscp)]
    dscp: Option<u8>,
    /// Do not fragment datagrams; one that is too large for the path is an error
    #[arg(long)]
    df: bool,
    /// Print replies, and wait for them up to this time after the last datagram
    ///
    /// udp-send exits as soon as it has the number of --replies, or with code 124 if one is missing after this time.
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    pub(super) wait_reply: Option<Duration>,
    /// Number of replies to wait for [default: one per datagram; all for a group]
    ///
    /// With all, udp-send waits for the whole time of --wait-reply, and one reply is enough. A group is a multicast or broadcast
    /// address.
    #[arg(long, value_name = "N|all", requires = "wait_reply", value_parser = values::replies)]
    pub(super) replies: Option<Replies>,
    /// Also accept replies from other addresses and ports, as TFTP needs; always on for a group
    #[arg(long, requires = "wait_reply")]
    from_any: bool,
    /// Wait this long for an ICMP port unreachable, which takes a round trip [default: 20ms for another machine]
    ///
    /// A reply ends the wait early, and 0s turns it off.
    #[arg(long, value_name = "DURATION", conflicts_with = "wait_reply", value_parser = args::duration_or_zero)]
    pub(super) wait_error: Option<Duration>,
    #[command(flatten)]
    pub(super) common: Common,
}

impl Args {
    /// Opens a socket for the first reachable address in `addrs`. If `sources` is not empty, the socket is bound to the first source with
    /// the same IP version.
    pub(super) fn open(&self, addrs: &[SocketAddr], sources: &[SocketAddr]) -> Result<(Sender, SocketAddr), Failure> {
        let mut options = Options {
            broadcast: self.broadcast,
            interface: self.interface.clone(),
            ttl: self.ttl,
            source: None,
            dscp: self.dscp,
            whole: self.df,
            apart: self.stamp,
        };
        let mut failed = None;
        for addr in addrs {
            if addr.port() == 0 {
                return Err(Failure::usage(format!("cannot send to {addr}: port 0 is not a valid destination")));
            }
            options.source = sources.iter().find(|source| source.is_ipv4() == addr.is_ipv4()).copied();
            if let (None, Some(source)) = (options.source, sources.first()) {
                let [from, to] = [source, addr].map(|addr| if addr.is_ipv4() { "IPv4" } else { "IPv6" });
                failed = failed.or(Some(Failure::usage(format!("--source {source} is {from}, but {addr} is {to}"))));
                continue;
            }
            let open = if self.from_any { Sender::open_unconnected } else { Sender::open };
            match open(*addr, &options, UDP_SEND_BATCH) {
                Ok(sender) => return Ok((sender, *addr)),
                Err(error) => failed = failed.or(Some(udp_failure(error))),
            }
        }
        Err(failed.expect("a name has an address"))
    }

    /// Returns the datagram of `--file`.
    pub(super) fn read_file(&self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(path) = &self.file else { return Ok(None) };
        let name = format!("--file {}", path.display());
        let limit = 4 * UDP_MAX_DATAGRAM; // has room for hexadecimal digits with white space
        let mut bytes = Vec::new();
        let mut read = |from: &mut dyn Read| from.take(limit as u64).read_to_end(&mut bytes);
        let length = if path.as_os_str() == "-" {
            read(&mut stdio::stdin())
        } else {
            File::open(path).and_then(|mut file| read(&mut file))
        };
        match length.or_local(|| format!("cannot read {name}"))? {
            0 => Err(Failure::usage(format!("nothing to send, because {name} is empty"))),
            length if self.hex && length < limit => {
                hex::parse(&bytes).map(Some).map_err(|why| Failure::usage(format!("{name}: {why}")))
            }
            _ => Ok(Some(bytes)),
        }
    }

    /// Returns the payloads to send. If they come from stdin, also returns the channel that delivers the lines. Fails if a payload has more
    /// than `longest` bytes.
    pub(super) fn payloads(
        &self,
        file: Option<Vec<u8>>,
        longest: usize,
    ) -> Result<(Payloads, Option<Feeder>), Failure> {
        match file {
            Some(bytes) if bytes.len() > longest => return Err(too_long("--file", longest)),
            Some(bytes) => return Ok((Payloads::Same(bytes), None)),
            None => {}
        }
        let payloads = match self.filler_size() {
            Some(size) if self.stamp && size < STAMP_BYTES => {
                return Err(Failure::usage(format!(
                    "--size {size} is too small for --stamp: use at least {STAMP_BYTES} bytes"
                )));
            }
            Some(size) if size <= longest.min(UDP_MAX_DATAGRAM) => Payloads::filler(size),
            Some(size) => return Err(too_long(&format!("--size {size}"), longest)),
            None if self.text.is_empty() => {
                let feeder =
                    payloads::stdin_lines(longest, self.hex).or_local(|| "cannot start a thread to read stdin")?;
                return Ok((Payloads::Lines(VecDeque::new()), Some(feeder)));
            }
            None => {
                Payloads::words(&self.text, self.hex).map_err(|why| Failure::of(Kind::Usage, why).context("TEXT"))?
            }
        };
        match &payloads {
            Payloads::Same(bytes) if bytes.len() > longest => {
                Err(too_long(&format!("TEXT of {} bytes", bytes.len()), longest))
            }
            _ => Ok((payloads, None)),
        }
    }

    /// Returns the send schedule, or `None` without `--rate`.
    pub(super) fn pace(&self, payloads: &Payloads) -> Result<Option<Pace>, Failure> {
        let per_second = match (self.rate, payloads.size()) {
            (None, _) => return Ok(None),
            (Some(Rate::Datagrams(per_second)), _) => per_second,
            (Some(Rate::Bits(bits)), Some(size @ 1..)) => bits / (8 * size) as f64,
            (Some(Rate::Bits(_)), _) => {
                return Err(Failure::usage(
                    "a --rate in bits requires datagrams of one size: add --size or TEXT, or use a rate in datagrams per second",
                ));
            }
        };
        Ok(Some(Pace::new(per_second)))
    }

    /// Returns true if `--rate` was given in bits per second.
    pub(super) const fn is_rate_in_bits(&self) -> bool {
        matches!(self.rate, Some(Rate::Bits(_)))
    }

    /// Returns the size of the generated payloads, if `--size` or `--stamp` is given.
    fn filler_size(&self) -> Option<usize> {
        self.size.or(self.stamp.then_some(UDP_STAMPED_BYTES))
    }

    /// Returns the maximum number of datagrams to send.
    pub(super) fn limit(&self) -> u64 {
        let reads_stdin = self.text.is_empty() && self.file.is_none() && self.filler_size().is_none();
        self.count.unwrap_or(if reads_stdin || self.duration.is_some() { u64::MAX } else { 1 })
    }
}

fn too_long(what: &str, longest: usize) -> Failure {
    Failure::usage(format!("{what} is too long: a datagram to this address can have at most {longest} bytes"))
}
