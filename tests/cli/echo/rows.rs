//! Tests of `tcp-echo bench`: the periodic reports (`--interval`), the histogram export, and one-way traffic.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Buf;
use hdrhistogram::Histogram;
use serde_json::Value;

use super::running_bench::RunningBench;
use super::{LIGHT_LOAD, echo, serving};
use crate::common::system::has_linux;
use crate::common::{Process, ProcessResult, ReadMode, Server, eventually, tcp_echo};

/// Runs a short benchmark with two connections.
fn bench(server: &Server, arguments: &[&str]) -> ProcessResult {
    let addr = server.addr.to_string();
    echo(&[&["bench", &addr, "--conns", "2"], &LIGHT_LOAD[..], arguments].concat())
}

fn events(result: &ProcessResult) -> Vec<Value> {
    result.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Decodes one histogram from an `--export` file. The format is HdrHistogram's V2 encoding inside an uncompressed zlib stream.
fn decode_histogram(text: &str) -> Histogram<u64> {
    let bytes = BASE64_STANDARD.decode(text).unwrap();
    let mut stream = &bytes[..];
    assert_eq!((stream.get_u32(), stream.get_u32() as usize), (0x1c84_9314, bytes.len() - 8));
    assert_eq!(stream.get_u16() % 31, 0, "the header of a zlib stream");
    let mut encoded = Vec::new();
    let mut is_last = false;
    while !is_last {
        is_last = stream.get_u8() == 1;
        let length = stream.get_u16_le();
        let complement = stream.get_u16_le();
        assert_eq!(length, !complement);
        encoded.extend(stream.copy_to_bytes(length.into()));
    }
    let mut encoded = &encoded[..];
    assert_eq!((encoded.get_u32(), encoded.get_u32() as usize), (0x1c84_9313, encoded.len() - 32));
    assert_eq!(encoded.get_u32(), 0, "the offset of the counts");
    let digits = encoded.get_u32() as u8;
    let low = encoded.get_u64();
    let high = encoded.get_u64();
    assert_eq!(encoded.get_f64(), 1.0);
    let mut latency = Histogram::new_with_bounds(low, high, digits).unwrap();
    let values: Vec<_> = latency.iter_all().map(|value| value.value_iterated_to()).collect();
    let mut at = 0;
    while encoded.has_remaining() {
        let mut number = 0;
        for position in 0..9 {
            let byte = u64::from(encoded.get_u8());
            number |= if position < 8 { byte & 0x7f } else { byte } << (7 * position);
            if byte < 0x80 {
                break;
            }
        }
        match (number >> 1) as i64 ^ -((number & 1) as i64) {
            zeros @ ..0 => at += zeros.unsigned_abs() as usize,
            count => {
                latency.record_n(values[at], count as u64).unwrap();
                at += 1;
            }
        }
    }
    latency
}

#[test]
fn periodic_reports_add_up_to_summary() {
    let server = serving(&[]);
    let mut events = events(&bench(&server, &["--interval", "400ms", "--json"]).expect(0));
    let summary = events.pop().unwrap();
    assert_eq!(summary["event"], "summary");
    assert!((2..=6).contains(&events.len()), "{events:?}");
    let mut ops = 0.0;
    let mut seconds = 0.0;
    for row in &events {
        let number = |key: &str| row[key].as_f64().unwrap_or_else(|| panic!("no {key} in {row}"));
        assert_eq!((&row["event"], &row["errors"]), (&"interval".into(), &0.into()), "{row}");
        let passed = number("seconds") - seconds;
        let per_s = (number("ops") - ops) / passed;
        assert!(passed < 0.05 || (number("ops_per_s") - per_s).abs() < 1.0 + per_s / 10.0, "{per_s}: {row}");
        assert!(["p50_us", "p99_us", "max_us"].map(|key| row[key].as_f64()).is_sorted(), "{row}");
        ops = number("ops");
        seconds = number("seconds");
    }
    assert_eq!((ops, seconds), (summary["messages"].as_f64().unwrap(), summary["seconds"].as_f64().unwrap()));
    let before_last = events[events.len() - 2]["seconds"].as_f64().unwrap();
    assert!(seconds - before_last > 0.03, "the last interval is only a moment: {events:?}");
    let text = bench(&server, &["-i", "400ms"]).expect(0).stdout;
    let rows = text.lines().filter(|line| line.contains(" messages/s ") && line.contains("errors  ")).count();
    assert!((2..=6).contains(&rows) && text.matches("p99 ").count() > 1, "{text}");
}

#[test]
fn periodic_reports_stop_quietly_when_stdout_is_closed() {
    let server = serving(&[]);
    let mut command = tcp_echo();
    command.args(["bench", &server.addr.to_string(), "--duration", "1h", "--interval", "50ms"]);
    let mut bench = Process::start_with_read_mode(command, ReadMode::OneLine);
    assert_eq!(bench.wait_for_exit().code(), Some(141));
    assert_eq!(bench.err.text(), "");
}

#[test]
fn exported_histograms_match_periodic_reports() {
    let server = serving(&[]);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("latency.hlog");
    let export = ["--export", file.to_str().unwrap(), "--interval", "400ms", "--json"];
    let events = events(&bench(&server, &export).expect(0));
    let log = std::fs::read_to_string(&file).unwrap();
    let mut before = 0;
    let mut starts = 0;
    let mut next = 0.0;
    let mut rows = events.iter();
    for line in log.lines() {
        if let Some(comment) = line.strip_prefix('#') {
            starts += usize::from(comment.starts_with("[StartTime: ") || comment.starts_with("[BaseTime: "));
            continue;
        }
        let fields: Vec<_> = line.split(',').collect();
        let [start, length, highest, encoded] = fields[..] else { panic!("{line}") };
        let [start, length, highest] = [start, length, highest].map(|number| number.parse::<f64>().unwrap());
        let latency = decode_histogram(encoded);
        let row = rows.next().unwrap();
        assert_eq!(before + latency.len(), row["ops"], "{row}");
        assert!((start - next).abs() < 0.002, "{row}");
        assert!((start + length - row["seconds"].as_f64().unwrap()).abs() < 0.002, "{row}");
        assert_eq!(highest, latency.max() as f64, "{row}");
        next = row["seconds"].as_f64().unwrap();
        let p50 = latency.value_at_quantile(0.5) as f64 / 1000.0;
        assert!((p50 - row["p50_us"].as_f64().unwrap_or_default()).abs() <= 0.1, "{p50}: {row}");
        before += latency.len();
    }
    assert_eq!((starts, rows.len()), (2, 1), "one row an interval, then the summary");
    let nowhere = bench(&server, &["--export", "/no/such/latency.hlog"]).expect(6);
    nowhere.expect_stderr(&["--export", "/no/such/latency.hlog"]);
}

#[test]
fn one_way_benchmark_reports_tcp_statistics() {
    if !has_linux("TCP_INFO") {
        return;
    }
    let server = serving(&["--discard"]);
    let events = events(&bench(&server, &["--one-way", "--interval", "200ms", "--json"]).expect(0));
    // The last report and the summary cover open connections.
    for event in &events[events.len() - 2..] {
        let number = |key: &str| event[key].as_f64().unwrap_or_else(|| panic!("no {key} in {event}"));
        assert!(number("mb_per_s") >= 0.0 && number("cwnd") >= 1.0 && number("rtt_us") > 0.0, "{event}");
        assert!(number("retransmits") >= 0.0 && event["p50_us"].is_null(), "{event}");
    }
    let summary = events.last().unwrap();
    assert_eq!((&summary["size"], &summary["one_way"]), (&(128 << 10).into(), &true.into()), "{summary}");
    assert!(summary["mb_per_s"].as_f64() > Some(0.0), "{summary}");
    let sent = summary["messages"].as_u64().unwrap() * (128 << 10);
    let received = eventually("both ends", || {
        let ends = server.process.out.events().into_iter().filter(|event| event["event"] == "disconnect");
        let ends: Vec<_> = ends.map(|end| (end["received_bytes"].as_u64().unwrap(), end["bytes"].clone())).collect();
        assert!(ends.iter().all(|(_, bytes)| *bytes == 0), "it answers: {ends:?}");
        // Expect three connections: two for the load, and one with which the benchmark first checks that the server is reachable.
        if ends.len() == 3 { Ok(ends.iter().map(|(received, _)| received).sum::<u64>()) } else { Err(ends.len()) }
    });
    assert!(received >= sent, "{received} of {sent}");
    let text = bench(&server, &["--one-way"]).expect(0).stdout;
    for part in ["MB/s sent", " retransmits  rtt ", "cwnd "] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
    let text = echo(&["bench", &server.addr.to_string(), "--one-way", "--warmup", "0s", "--duration", "10ms"]).stdout;
    assert!(text.contains("messages of 131072 bytes, one way"), "{text}");
}

#[test]
fn benchmark_reports_error_if_server_is_in_wrong_mode() {
    let server = serving(&[]);
    bench(&server, &["--one-way"]).expect_stderr(&["the server sent a reply", "tcp-echo serve --discard"]);
    let mute = serving(&["--discard"]);
    bench(&mute, &["--timeout", "100ms"]).expect(5).expect_stderr(&["echoed no message", "no reply within 100ms"]);
}

#[test]
fn export_never_overwrites_existing_file() {
    let server = serving(&[]);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("latency.hlog");
    let earlier = "#[StartTime: 1.000]\n0.000,1.000,5.000,HIST\n";
    std::fs::write(&file, format!("{earlier}1.000,1.0")).unwrap();
    bench(&server, &["--export", file.to_str().unwrap()]).expect(6).expect_stderr(&["already contains", "--append"]);
    bench(&server, &["--export", file.to_str().unwrap(), "--append"])
        .expect(0)
        .expect_stderr(&["incomplete record of 9 bytes"]);
    let log = std::fs::read_to_string(&file).unwrap();
    assert!(log.starts_with(&format!("{earlier}#[Latencies")), "{log}");
}

/// Waits until the server has closed all connections of a benchmark, and returns the sum of `field` over their `disconnect` events.
fn server_total(server: &Server, field: &str) -> u64 {
    eventually("the end of the probe and of both connections", || {
        let ends: Vec<_> =
            server.process.out.events().into_iter().filter(|event| event["event"] == "disconnect").collect();
        assert!(ends.iter().all(|end| end["reason"] == "closed"), "{ends:?}");
        if ends.len() == 3 { Ok(ends.iter().map(|end| end[field].as_u64().unwrap()).sum()) } else { Err(ends.len()) }
    })
}

#[test]
fn download_benchmark_counts_bytes_from_server() {
    let server = serving(&["--discard"]);
    let summary = RunningBench::start(server.addr, &["--conns", "2", "-R"]).stop_after(1);
    let received = summary["messages"].as_u64().unwrap() * (128 << 10);
    assert!(summary["reverse"] == true && (1..=server_total(&server, "bytes")).contains(&received), "{summary}");
    assert!(server_total(&server, "received_bytes") < 100);
    let echoing = serving(&[]);
    echo(&["bench", &echoing.addr.to_string(), "--conns", "2", "--warmup", "0s", "--duration", "200ms", "--reverse"])
        .expect(5)
        .expect_stderr(&["sent no message", "serve --discard"]);
}

#[test]
fn summary_can_show_how_many_bytes_server_received() {
    let server = serving(&["--discard"]);
    let summary = bench(&server, &["--one-way", "--server-result", "--json"]).expect(0).json();
    let reported = summary["server_bytes"].as_u64().unwrap();
    assert!((1..=server_total(&server, "received_bytes")).contains(&reported), "{summary}");
    let per_s = reported as f64 / 1e6 / summary["seconds"].as_f64().unwrap();
    assert!((summary["server_mb_per_s"].as_f64().unwrap() - per_s).abs() < 0.01 + per_s / 100.0, "{summary}");
    bench(&serving(&[]), &["--one-way", "--server-result"]).expect(5).expect_stderr(&["serve --discard"]);
}
