//! Writes datagrams to a pcap file with nanosecond timestamps, which tcpdump, tshark and Wireshark can read.
//!
//! A UDP socket does not receive the packet headers. They are rebuilt from the addresses, ports, hop limit and traffic class that the
//! kernel reports. The link-layer header, fragments and IP options are missing.

use std::io::{self, BufReader, Read, Seek};
use std::net::{IpAddr, Ipv6Addr};

use crate::receiver::Datagram;

const UDP: u8 = 17;
const UDP_HEADER_BYTES: usize = 8;

pub fn file_header() -> Vec<u8> {
    const NANOSECONDS: u32 = 0xa1b2_3c4d;
    const VERSION: [u16; 2] = [2, 4];
    const LONGEST: u32 = 1 << 18;
    const IP: u32 = 101; // LINKTYPE_RAW: each packet begins with its IP header
    let mut header = NANOSECONDS.to_le_bytes().to_vec();
    header.extend(VERSION.iter().flat_map(|number| number.to_le_bytes()));
    header.extend([0; 8]); // times are in UTC
    header.extend([LONGEST, IP].iter().flat_map(|number| number.to_le_bytes()));
    header
}

/// Returns the length of the valid part of a capture file: the header and all complete packets. `length` is the size of the file.
///
/// # Errors
/// Fails if the file cannot be read, was not written by this module, or is damaged before its last packet.
pub fn whole_length(mut file: BufReader<impl Read + Seek>, length: u64) -> io::Result<u64> {
    /// The packet sizes that [`append`] can write, from an empty IPv4 datagram to the largest IPv6 datagram.
    const SIZES: std::ops::RangeInclusive<u32> = 28..=40 + 65_535;
    let invalid = |why: String| Err(io::Error::new(io::ErrorKind::InvalidData, format!("{why} (choose another file)")));
    let header = file_header();
    let mut found = Vec::new();
    file.by_ref().take(header.len() as u64).read_to_end(&mut found)?;
    if !header.starts_with(&found) {
        return invalid("it is not a capture that udp-listen has written".to_owned());
    }
    let mut valid_len = if found == header { header.len() as u64 } else { return Ok(0) };
    let mut record = [[0; 4]; 4];
    while length - valid_len >= size_of_val(&record) as u64 {
        file.read_exact(record.as_flattened_mut())?;
        let [_, nanoseconds, kept, size] = record.map(u32::from_le_bytes);
        if nanoseconds >= 1_000_000_000 || kept > size || !SIZES.contains(&kept) || !SIZES.contains(&size) {
            return invalid(format!("it is damaged at byte {valid_len}"));
        }
        let end = valid_len + size_of_val(&record) as u64 + u64::from(kept);
        if end > length {
            break;
        }
        file.seek_relative(kept.into())?;
        valid_len = end;
    }
    Ok(valid_len)
}

/// Appends a datagram to `out` as a pcap record, with at most `kept` bytes of its payload. `port` is the local port. The caller must still
/// pass the complete datagram, because the UDP checksum covers the whole payload.
pub fn append(datagram: &Datagram<'_>, port: u16, kept: usize, out: &mut Vec<u8>) {
    let from = datagram.from;
    let to = datagram.to.map_or(IpAddr::V6(Ipv6Addr::UNSPECIFIED), |to| to.ip);
    let udp_bytes = (UDP_HEADER_BYTES + datagram.len) as u16; // at most 65,535
    let mut udp = Vec::with_capacity(UDP_HEADER_BYTES);
    for field in [from.port(), port, udp_bytes, 0] {
        udp.extend(field.to_be_bytes());
    }
    let ip = match (from.ip().to_canonical(), to.to_canonical()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => ipv4(datagram, udp_bytes, from.octets(), to.octets()),
        (from, to) => ipv6(datagram, udp_bytes, as_v6(from), as_v6(to)),
    };
    let addresses = if ip[0] >> 4 == 4 { &ip[12..20] } else { &ip[8..40] };
    let sums = [addresses, &[0, UDP], &udp_bytes.to_be_bytes(), &udp, datagram.bytes].map(sum);
    // A checksum of 0 means "no checksum", so a computed 0 is written as 0xffff (RFC 768).
    let checksum = match complement(sums.iter().sum()) {
        0 => u16::MAX,
        checksum => checksum,
    };
    udp[6..8].copy_from_slice(&checksum.to_be_bytes());

    let at = datagram.at.unwrap_or_default();
    let content = &datagram.bytes[..datagram.bytes.len().min(kept)];
    let headers = ip.len() + UDP_HEADER_BYTES;
    let sizes = [headers + content.len(), headers + datagram.len].map(|size| size as u32);
    for field in [at.as_secs() as u32, at.subsec_nanos(), sizes[0], sizes[1]] {
        out.extend(field.to_le_bytes());
    }
    for part in [&ip, &udp, content] {
        out.extend_from_slice(part);
    }
}

/// Builds an IPv4 header (RFC 791, 3.1).
fn ipv4(datagram: &Datagram<'_>, udp_bytes: u16, from: [u8; 4], to: [u8; 4]) -> Vec<u8> {
    let mut header = vec![0x45, datagram.class.unwrap_or(0)];
    header.extend((udp_bytes + 20).to_be_bytes());
    header.extend([0; 4]); // identification, flags and fragment offset
    header.extend([datagram.hops.unwrap_or(64), UDP, 0, 0]);
    header.extend(from);
    header.extend(to);
    let checksum = complement(sum(&header));
    header[10..12].copy_from_slice(&checksum.to_be_bytes());
    header
}

/// Builds an IPv6 header (RFC 8200, 3).
fn ipv6(datagram: &Datagram<'_>, udp_bytes: u16, from: Ipv6Addr, to: Ipv6Addr) -> Vec<u8> {
    let mut header = (6 << 28 | u32::from(datagram.class.unwrap_or(0)) << 20).to_be_bytes().to_vec();
    header.extend(udp_bytes.to_be_bytes());
    header.extend([UDP, datagram.hops.unwrap_or(64)]);
    header.extend(from.octets());
    header.extend(to.octets());
    header
}

fn as_v6(ip: IpAddr) -> Ipv6Addr {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    }
}

/// Adds up big-endian 16-bit words (RFC 1071), padding an odd last byte with zero. Sums of separate buffers can be added together.
fn sum(bytes: &[u8]) -> u64 {
    bytes.chunks(2).map(|word| u64::from(word[0]) << 8 | u64::from(*word.get(1).unwrap_or(&0))).sum()
}

/// Folds the carries into 16 bits and returns the one's complement.
fn complement(mut sum: u64) -> u16 {
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::receiver::Destination;

    fn packet(from: &str, to: &str, content: &[u8], kept: usize) -> Vec<u8> {
        let ip = to.parse().unwrap();
        let datagram = Datagram {
            bytes: content,
            len: content.len(),
            from: from.parse().unwrap(),
            to: Some(Destination { ip, local: ip, interface: 1 }),
            at: Some(Duration::new(5, 7)),
            hops: Some(63),
            class: Some(0xb8),
        };
        let mut out = Vec::new();
        append(&datagram, 9000, kept, &mut out);
        out
    }

    #[test]
    fn ipv4_packet_has_correct_headers_and_checksums() {
        let packet = packet("192.0.2.1:40000", "192.0.2.2", b"hello", 100);
        let fields: Vec<_> = packet[..16].chunks(4).map(|field| field[0]).collect();
        assert_eq!(fields, [5, 7, 33, 33]); // seconds, nanoseconds, captured length, original length
        let ip = &packet[16..36];
        assert_eq!(ip[..10], [0x45, 0xb8, 0, 33, 0, 0, 0, 0, 63, 17]);
        assert_eq!(ip[12..], [192, 0, 2, 1, 192, 0, 2, 2]);
        assert_eq!(complement(sum(ip)), 0, "with its sum, all is 0");
        let udp = &packet[36..];
        assert_eq!(udp[..6], [0x9c, 0x40, 0x23, 0x28, 0, 13]);
        assert_eq!(complement(sum(udp) + sum(&ip[12..]) + 17 + 13), 0);
        assert_eq!(udp[8..], *b"hello");
    }

    #[test]
    fn ip_header_matches_address_family() {
        let six = packet("[2001:db8::1]:40000", "2001:db8::2", b"hi", 100);
        assert_eq!(six[16..24], [0x6b, 0x80, 0, 0, 0, 10, 17, 63]);
        assert_eq!(complement(sum(&six[56..]) + sum(&six[24..56]) + 17 + 10), 0);
        let four = packet("[::ffff:192.0.2.1]:40000", "192.0.2.2", b"hello", 100);
        assert_eq!(four, packet("192.0.2.1:40000", "192.0.2.2", b"hello", 100));
    }

    #[test]
    fn complete_packets_are_kept_if_file_is_truncated() {
        let whole = |bytes: &[u8]| whole_length(BufReader::new(io::Cursor::new(bytes)), bytes.len() as u64);
        let first = packet("192.0.2.1:1", "192.0.2.2", b"", 9);
        let second = packet("[::1]:1", "::1", b"hello", 2);
        let file = [&file_header()[..], &first, &second].concat();
        let ends = [0, 24, 24 + first.len(), file.len()];
        for cut in 0..=file.len() {
            assert_eq!(whole(&file[..cut]).unwrap() as usize, *ends.iter().rfind(|end| **end <= cut).unwrap());
        }
        let appended_to_half = [&file[..30], &second, &second].concat();
        assert!(whole(&appended_to_half).unwrap_err().to_string().contains("damaged at byte 24"));
        assert!(whole(b"dear diary").unwrap_err().to_string().contains("not a capture"));
    }

    #[test]
    fn truncated_packet_keeps_its_original_length_field() {
        let cut = packet("192.0.2.1:40000", "192.0.2.2", b"hello", 2);
        let whole = packet("192.0.2.1:40000", "192.0.2.2", b"hello", 5);
        assert_eq!((cut[8], cut[12], cut.len()), (30, 33, whole.len() - 3));
        assert_eq!(cut[16..], whole[16..whole.len() - 3]);
    }
}
