//! The arguments of `udp-listen`, and the code that opens its socket and output files.

use std::fs::File;
use std::io::BufReader;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use netbelt_base::bind::may_try_next_address;
use netbelt_base::stdio;
use netbelt_cli::helpers::resolve;
use netbelt_cli::{Common, Failure, OrFail, append, args};
use netbelt_udp::capture;
use netbelt_udp::group::Group;
use netbelt_udp::listener::Writer;
use netbelt_udp::receiver::Details;
use netbelt_udp::socket::{self, Listen};
use netbelt_udp::stamp::STAMP_BYTES;
use netbelt_wire::defaults::{UDP_MAX_DATAGRAM, UDP_RCVBUF};
use tokio::net::UdpSocket;

use super::lines::LINE_STARTS;
use crate::common::udp_failure;

/// Largest receive buffer that a user may request. The kernel doubles the value and stores it in a signed 32-bit integer.
const UDP_MAX_RCVBUF: usize = 1 << 30;

/// Receive UDP datagrams, print them and count them
///
/// Prints one line for each datagram and a summary at the end. The summary also counts the datagrams that the kernel dropped
/// because this program, or the reader of its output, was too slow.
#[derive(Debug, Parser)]
#[command(
    name = "udp-listen",
    version,
    mut_arg("quiet", |quiet| quiet.help("Print no datagrams, only the summary, --stats and errors")),
    after_help = "Examples:\n  \
        udp-listen 9000\n  \
        udp-listen --listen 0.0.0.0:514 --json --out packets.jsonl\n  \
        udp-listen --json | jq 'select(.event == \"packet\").len'\n  \
        udp-listen --quiet --stats 1s       # counts received and dropped datagrams\n  \
        udp-listen --join 239.1.2.3%eth0    # receives a multicast group on port 9000\n  \
        udp-listen --listen '[::]:9000'     # receives IPv6 and IPv4\n  \
        udp-listen --reply echo             # returns each datagram to its sender\n  \
        udp-listen --quiet --pcap packets.pcap --sources\n\n\
        For datagrams from udp-send --stamp, --stats and the summary also report loss, reordering, duplicates, jitter and \
        latency. SIGUSR1 prints the totals so far.\n\n\
        Equivalents of other tools:\n  \
        tcpdump -w FILE -s BYTES -c N    --pcap FILE --size BYTES --count N\n  \
        nc -u -l -p PORT                 PORT, or 0.0.0.0:PORT for other machines\n  \
        iperf3 -s                        --quiet --stats 1s\n  \
        sockperf sr                      --quiet --reply echo --reply-rate 1000000\n\n\
        Exit codes: 0 success, or stopped by a signal, 2 wrong command line, 3 unknown host name, 6 problem on this machine, \
        such as a port in use, a multicast group that cannot be joined or a full disk"
)]
pub struct Args {
    /// Address to listen on; port 0 selects a free port [default: 127.0.0.1:9000, or port 9000 of all addresses with --join]
    #[arg(long, short, value_name = "[HOST:]PORT", value_parser = port_or_address)]
    listen: Option<String>,
    /// Stop after this many datagrams
    #[arg(long, short = 'n', value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) count: Option<u64>,
    /// Stop after this time
    #[arg(long, short, value_name = "DURATION", value_parser = args::duration)]
    pub(super) duration: Option<Duration>,
    /// Also receive this multicast group, through the interface with this name or address; can be repeated
    #[arg(long, value_name = "GROUP[%IFACE]")]
    join: Vec<Group>,
    /// Reply to each datagram with the same data (echo) or with a text, which is cut to the length of the datagram
    ///
    /// Datagrams from source ports below 1024, from this socket, and to multicast or broadcast addresses get no reply.
    #[arg(long, value_name = "echo|TEXT")]
    pub(super) reply: Option<String>,
    /// Maximum number of replies per second to each source address [default: 100; no limit on loopback]
    #[arg(long, value_name = "PPS", requires = "reply", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) reply_rate: Option<u32>,
    /// Print all data in hexadecimal, even if it is text
    #[arg(long)]
    pub(super) hex: bool,
    /// Keep only this many bytes of each datagram, and mark longer ones as truncated [default: all]
    #[arg(long, value_name = "BYTES", value_parser = args::size)]
    pub(super) size: Option<usize>,
    /// Print the totals at this interval, on stderr or, with --json, on stdout
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    pub(super) stats: Option<Duration>,
    /// Size of the kernel's receive buffer [default: 4MiB, or the limit net.core.rmem_max if that is lower]
    #[arg(long, value_name = "BYTES", value_parser = args::size)]
    rcvbuf: Option<usize>,
    /// Write the datagrams to this new or empty file instead of stdout; - is stdout
    #[arg(long, short, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Also write the datagrams to this new or empty file, as packets for tshark and Wireshark
    #[arg(long, value_name = "FILE")]
    pub(super) pcap: Option<PathBuf>,
    /// Append to the files of --out and --pcap if they are not empty; an incomplete last record is removed first
    #[arg(long)]
    append: bool,
    /// At the end, list how much each source sent, the busiest sources first
    #[arg(long)]
    pub(super) sources: bool,
    /// Also write the ready line to this file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(super) ready_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) common: Common,
}

impl Args {
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.common.quiet && self.out_file().is_some() {
            return Err(Failure::usage(
                "--quiet prints no datagrams, so the file of --out would stay empty: remove one of them",
            ));
        }
        if self.append && self.out_file().is_none() && self.pcap.is_none() {
            return Err(Failure::usage("--append requires a file: add --out FILE or --pcap FILE"));
        }
        if self.pcap.as_ref().is_some_and(|file| file.as_os_str() == "-") {
            return Err(Failure::usage(
                "--pcap - would mix packets with the text on stdout: use a file, or a named pipe (mkfifo) that Wireshark reads",
            ));
        }
        if let Some(size) = self.rcvbuf.filter(|size| *size > UDP_MAX_RCVBUF) {
            return Err(Failure::usage(format!("--rcvbuf {size} is too large: the maximum is 1GiB")));
        }
        Ok(())
    }

    /// Returns the per-datagram metadata to request from the kernel. Requests only what the command-line options need.
    pub(super) const fn details(&self) -> Details {
        match (&self.pcap, &self.reply, self.common.quiet) {
            (Some(_), ..) => Details::Header,
            (None, None, true) => Details::None,
            (None, ..) => Details::Destination,
        }
    }

    /// Returns the maximum number of bytes of each datagram that are printed, captured and echoed.
    pub(super) fn snap_len(&self) -> usize {
        self.size.map_or(UDP_MAX_DATAGRAM, |size| size.min(UDP_MAX_DATAGRAM))
    }

    /// Returns how many bytes of each datagram to read from the kernel. This is always enough for the header of `udp-send --stamp`.
    /// `--pcap` needs all bytes, to compute the checksum.
    pub(super) fn copy_len(&self) -> usize {
        match self.details() {
            Details::Header => UDP_MAX_DATAGRAM,
            Details::Destination => self.snap_len().max(STAMP_BYTES),
            Details::Time | Details::None => STAMP_BYTES,
        }
    }

    /// Binds the first address of --listen that can be bound.
    pub(super) async fn open(&self) -> Result<UdpSocket, Failure> {
        let options =
            Listen { buffer: self.rcvbuf.unwrap_or(UDP_RCVBUF), groups: self.join.clone(), details: self.details() };
        let host = match &self.join[..] {
            [] => "127.0.0.1",
            groups if groups.iter().all(|group| group.address.is_ipv4()) => "0.0.0.0",
            _ => "[::]",
        };
        let listen = self.listen.as_deref().unwrap_or("9000");
        let listen = if listen.contains(':') { listen.to_owned() } else { format!("{host}:{listen}") };
        let addrs = resolve(&listen).await?;
        for group in &self.join {
            if !addrs.iter().any(|addr| can_receive(addr.ip(), group.address)) {
                let wildcard = if group.address.is_ipv4() { "0.0.0.0" } else { "[::]" };
                return Err(Failure::usage(format!(
                    "a socket on {listen} cannot receive datagrams for {group}: use --listen {wildcard}:{}, or remove --listen",
                    addrs[0].port()
                )));
            }
        }
        let mut failed = None;
        for addr in addrs {
            match socket::listen(addr, &options) {
                Ok(socket) => {
                    self.warn(&socket, addr);
                    return Ok(socket);
                }
                Err(error) if matches!(&error, netbelt_udp::Error::Bind { reason, .. } if !may_try_next_address(reason)) =>
                {
                    return Err(udp_failure(error));
                }
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        Err(udp_failure(failed.expect("a name has an address")))
    }

    fn warn(&self, socket: &UdpSocket, addr: SocketAddr) {
        if !addr.ip().is_loopback() {
            tracing::warn!("{addr} is reachable from other machines, and UDP source addresses can be forged");
        }
        // Warn about a small buffer only if the user gave `--rcvbuf`. Without that option, the summary still warns about dropped datagrams.
        if let (Some(requested), Ok(granted)) = (self.rcvbuf, socket::granted_buffer(socket))
            && granted < requested
        {
            tracing::warn!(
                "the receive buffer has {granted} bytes, not {requested}: raise the limit with sysctl -w {}={requested}",
                netbelt_os::udp::BUFFER_LIMIT
            );
        }
    }

    /// Starts the writer for the datagram lines, which go to the `--out` file or to stdout.
    pub(super) fn writer(&self) -> Result<Writer, Failure> {
        started(match self.out_file() {
            Some(file) => {
                let is_ours = |line: &[u8]| LINE_STARTS.iter().any(|start| append::begins_like(line, start));
                let whole = |file: &File, length| append::whole_lines(file, length, is_ours);
                Writer::start(append::open("--out", file, self.append, whole)?)
            }
            None => Writer::start(stdio::Blocking(std::io::stdout())),
        })
    }

    /// Starts the writer for the `--pcap` file, if that option is given.
    pub(super) async fn pcap_writer(&self) -> Result<Option<Writer>, Failure> {
        let Some(path) = &self.pcap else { return Ok(None) };
        let whole = |file: &File, length| capture::whole_length(BufReader::with_capacity(64 << 10, file), length);
        let file = append::open("--pcap", path, self.append, whole)?;
        let has_header = file.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.len() > 0);
        let writer = started(Writer::start(file))?;
        if !has_header {
            writer.write(&mut capture::file_header()).await; // an empty capture also needs the header
        }
        Ok(Some(writer))
    }

    pub(super) fn out_file(&self) -> Option<&PathBuf> {
        self.out.as_ref().filter(|file| file.as_os_str() != "-")
    }
}

fn port_or_address(text: &str) -> Result<String, String> {
    args::port(text).map(|port| port.to_string()).or_else(|_| args::address(text))
}

fn started(writer: std::io::Result<Writer>) -> Result<Writer, Failure> {
    writer.or_local(|| "cannot start the thread that writes the output")
}

/// Returns true if a socket bound to `addr` can receive datagrams for `group`.
fn can_receive(addr: IpAddr, group: IpAddr) -> bool {
    addr == group || (addr.is_unspecified() && (addr.is_ipv6() || group.is_ipv4()))
}
