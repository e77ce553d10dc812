//! Writes a log of latency histograms that the HdrHistogram tools can read and plot.
//!
//! The log has one line per interval, with its start, its length, its highest value and the histogram in Base64. The histogram uses
//! HdrHistogram's V2 encoding inside a zlib stream. The stream is not compressed, because compression would only shrink a histogram from 2
//! KB to 1 KB.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hdrhistogram::Histogram;
use netbelt_base::helpers::unix_time;

/// Magic number of a histogram in the V2 encoding, which has variable-length counts.
const COOKIE: u32 = 0x1c84_9313;
/// Magic number of a V2 histogram inside a zlib stream.
const STREAM_COOKIE: u32 = 0x1c84_9314;
/// The largest prime below 2^16, the modulus of Adler-32 (RFC 1950, 8.2).
const ADLER: u32 = 65521;

/// Returns true if `line` may be the start of a data line, which has a start time, followed by numbers and Base64.
pub(crate) fn is_data(line: &[u8]) -> bool {
    line[0].is_ascii_digit() && line.iter().all(|byte| byte.is_ascii_alphanumeric() || b".,+/=".contains(byte))
}

/// Returns the lines for the latencies of one interval, in nanoseconds. `since` and `until` are seconds since the start of the measurement.
pub(crate) fn lines(since: f64, until: f64, latency: &Histogram<u64>) -> String {
    let mut lines = String::new();
    if since == 0.0 {
        let began = unix_time().as_secs_f64() - until;
        lines = format!(
            "#[Latencies of tcp-echo bench, in nanoseconds]\n\
             #[StartTime: {began:.3} (seconds since epoch)]\n\
             #[BaseTime: {began:.3} (seconds since epoch)]\n"
        );
    }
    let length = until - since;
    let highest = latency.max() as f64;
    let stream = zlib_stream(&encoded(latency));
    let wrapped = [&STREAM_COOKIE.to_be_bytes(), &(stream.len() as u32).to_be_bytes(), &stream[..]].concat();
    lines + &format!("{since:.3},{length:.3},{highest:.3},{}\n", BASE64.encode(wrapped))
}

/// Returns the V2 encoding of the histogram: a header, then the count of each bucket up to the highest latency. A negative count `-n`
/// stands for `n` empty buckets.
fn encoded(latency: &Histogram<u64>) -> Vec<u8> {
    let counts: Vec<_> = latency.iter_all().map(|value| value.count_at_value()).collect();
    let last = counts.iter().rposition(|count| *count > 0).unwrap_or(0);
    let mut body = Vec::new();
    for run in counts[..=last].chunk_by(|count, next| (*count, *next) == (0, 0)) {
        match run {
            [count] => push_number(*count as i64, &mut body),
            zeros => push_number(-(zeros.len() as i64), &mut body),
        }
    }
    let mut out = Vec::with_capacity(40 + body.len());
    out.extend(COOKIE.to_be_bytes());
    out.extend((body.len() as u32).to_be_bytes());
    out.extend(0_u32.to_be_bytes()); // offset of the first count
    out.extend(u32::from(latency.sigfig()).to_be_bytes());
    out.extend(latency.low().to_be_bytes());
    out.extend(latency.high().to_be_bytes());
    out.extend(1_f64.to_be_bytes()); // conversion factor for the values
    out.extend(body);
    out
}

/// Appends a number in ZigZag and LEB128 encoding. The ninth byte holds eight bits, so a number needs at most nine bytes.
fn push_number(number: i64, out: &mut Vec<u8>) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    for _ in 0..8 {
        if rest < 0x80 {
            break;
        }
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Wraps `bytes` in a zlib stream (RFC 1950) without compressing them (stored blocks, RFC 1951, 3.2.4).
fn zlib_stream(bytes: &[u8]) -> Vec<u8> {
    let mut out = vec![0x78, 0x01];
    let mut blocks = bytes.chunks(usize::from(u16::MAX)).peekable();
    while let Some(block) = blocks.next() {
        let length = block.len() as u16;
        out.push(u8::from(blocks.peek().is_none())); // 1 marks the last block
        out.extend(length.to_le_bytes());
        out.extend((!length).to_le_bytes());
        out.extend(block);
    }
    let mut low = 1;
    let mut high = 0;
    for byte in bytes {
        low = (low + u32::from(*byte)) % ADLER;
        high = (high + low) % ADLER;
    }
    out.extend((high << 16 | low).to_be_bytes());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected bytes come from the serializer of the hdrhistogram crate.
    #[test]
    fn histogram_encoding_matches_hdrhistogram_crate() {
        let mut latency = Histogram::new_with_bounds(100, 1_000_000, 1).unwrap();
        for value in [100, 100, 150, 30_000, 999_999] {
            latency.record(value).unwrap();
        }
        let header =
            b"\x1c\x84\x93\x13\0\0\0\x09\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x64\0\0\0\0\0\x0f\x42\x40\x3f\xf0\0\0\0\0\0\0";
        assert_eq!(encoded(&latency), [&header[..], b"\0\x04\x02\xb3\x01\x02\x9f\x01\x02"].concat());
        assert_eq!(zlib_stream(b"abc"), b"\x78\x01\x01\x03\0\xfc\xffabc\x02\x4d\x01\x27");
    }
}
