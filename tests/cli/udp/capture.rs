//! Tests the `--pcap` and `--sources` options of `udp-listen`.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use serde_json::json;

use super::{client, events, listen_command, listener, send, stop_listener};
use crate::common::cluster::reserve_port;
use crate::common::system::{has_ipv6, has_linux_kernel, has_proc, proc};
use crate::common::{Process, Server, eventually, udp_listen};

/// Parses a pcap file. Returns the seconds, the nanoseconds and the IP packet of each record.
fn packets(capture: &[u8]) -> Vec<(u32, u32, Vec<u8>)> {
    let field = |at: usize| u32::from_le_bytes(capture[at..at + 4].try_into().unwrap());
    assert_eq!((field(0), field(20)), (0xa1b2_3c4d, 101), "nanoseconds, and packets that begin with IP");
    let mut packets = Vec::new();
    let mut at = 24;
    while at < capture.len() {
        let end = at + 16 + field(at + 8) as usize;
        packets.push((field(at), field(at + 4), capture[at + 16..end].to_vec()));
        at = end;
    }
    packets
}

#[test]
fn capture_contains_ip_packets_with_kernel_timestamps() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("packets.pcap");
    let is_dual = has_ipv6();
    let mut command = udp_listen();
    command.args([
        "--listen",
        if is_dual { "[::]:0" } else { "0.0.0.0:0" },
        "--json",
        "--pcap",
        file.to_str().unwrap(),
    ]);
    let mut server = Server::start(command);
    let port = server.addr.port();
    send(&[&format!("127.0.0.1:{port}"), "--dscp", "EF", "--ttl", "9", "hello"]).expect(0);
    if is_dual {
        send(&[&format!("[::1]:{port}"), "--dscp", "AF41", "--ttl", "8", "six"]).expect(0);
    }
    let count = 1 + usize::from(is_dual);
    assert_eq!(stop_listener(&mut server)["packets"], count);
    let packets = packets(&fs::read(&file).unwrap());
    assert_eq!(packets.len(), count);
    let (seconds, nanoseconds, four) = &packets[0];
    assert_eq!((four[0], four[9]), (0x45, 17));
    if netbelt_os::has_linux_calls() || !is_dual {
        assert_eq!((four[1], four[8]), (46 << 2, 9));
    } else {
        server.process.err.line_with("cannot record the whole header of IPv4");
    }
    assert_eq!(four[12..20], [127, 0, 0, 1, 127, 0, 0, 1]);
    assert_eq!((&four[22..24], &four[28..]), (&port.to_be_bytes()[..], &b"hello"[..]));
    if let Some((.., six)) = packets.get(1) {
        let class = u16::from_be_bytes([six[0], six[1]]) >> 4;
        assert_eq!((class, six[6], six[7]), (6 << 8 | 34 << 2, 17, 8));
        assert_eq!(six[48..], *b"six");
    }
    let ts = events(&server.process, "packet")[0]["ts"].clone();
    let time = std::time::UNIX_EPOCH + std::time::Duration::new(u64::from(*seconds), *nanoseconds);
    assert_eq!(ts, humantime::format_rfc3339_nanos(time).to_string());
}

#[test]
fn capture_of_ipv4_socket_has_ttl_and_dscp() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("packets.pcap");
    let mut server = listener(&["--pcap", file.to_str().unwrap()]);
    send(&[&server.addr.to_string(), "--dscp", "EF", "--ttl", "9", "hello"]).expect(0);
    stop_listener(&mut server);
    let (.., packet) = &packets(&fs::read(&file).unwrap())[0];
    assert_eq!((packet[1], packet[8]), (46 << 2, 9));
}

#[test]
#[ignore = "slow"]
fn tshark_reads_capture_without_errors() {
    if !has_ipv6() {
        return;
    }
    if !Command::new("tshark").arg("--version").output().is_ok_and(|output| output.status.success()) {
        return crate::common::skip("tshark");
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("packets.pcap");
    let mut command = udp_listen();
    command.args(["--listen", "[::]:0", "--json", "--quiet", "--size", "3", "--pcap", file.to_str().unwrap()]);
    let mut server = Server::start(command);
    let port = server.addr.port();
    for to in ["127.0.0.1", "[::1]"] {
        for text in ["hello", "", "hello world!"] {
            send(&[&format!("{to}:{port}"), "--source", &format!("{to}:0"), text]).expect(0);
        }
        send(&[&format!("{to}:{port}"), "--size", "65507"]).expect(0);
    }
    assert_eq!(stop_listener(&mut server)["truncated"], 6);
    let mut tshark = Command::new("tshark");
    tshark.args(["-o", "udp.check_checksum:TRUE", "-o", "ip.check_checksum:TRUE", "-T", "fields", "-r"]).arg(&file);
    // The ports are random, and tshark would take some of them for other protocols, or for traceroute.
    tshark.args(["-d", "udp.port==1-65535,data"]);
    for field in ["udp.dstport", "udp.length", "frame.cap_len", "ip.checksum.status", "_ws.malformed", "_ws.expert"] {
        tshark.args(["-e", field]);
    }
    let read = tshark.output().unwrap();
    assert!(read.status.success(), "{}", String::from_utf8_lossy(&read.stderr));
    let text = String::from_utf8(read.stdout).unwrap();
    let rows: Vec<Vec<_>> = text.lines().map(|line| line.split('\t').collect()).collect();
    assert_eq!(rows.len(), 8, "{text}");
    for (row, (header, good, bytes)) in rows.iter().zip(
        [(28, "1"), (48, "")]
            .into_iter()
            .flat_map(|(header, good)| [5, 0, 12, 65_507].map(|bytes| (header, good, bytes))),
    ) {
        let kept = header + bytes.min(3);
        let expected = [port.to_string(), (bytes + 8).to_string(), kept.to_string(), good.to_owned()];
        assert_eq!(row[..4], expected, "{text}");
        let remarks = row[4..].concat();
        assert!(remarks.split("Expert Info").all(|it| it.is_empty() || it.contains("Possible traceroute")), "{text}");
    }
}

#[test]
fn listener_exits_with_error_if_pcap_file_is_unwritable() {
    if has_linux_kernel("/dev/full") {
        let mut server = listener(&["--pcap", "/dev/full"]);
        client("127.0.0.1:0").send_to(b"x", server.addr).unwrap();
        assert_eq!(server.process.wait_for_exit().code(), Some(6));
        let error = server.process.out.event("error");
        let message = error["message"].as_str().unwrap();
        assert!(message.contains("--pcap /dev/full") && message.contains("No space"), "{error}");
        assert_eq!(events(&server.process, "summary").len(), 1);
    }

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("packets.pcap");
    fs::write(&file, "of an earlier run").unwrap();
    for (arguments, words) in [(&[][..], "already contains 17 bytes"), (&["--append"], "is not a capture")] {
        let failure = Server::try_start(listen_command(&[&["--pcap", file.to_str().unwrap()], arguments].concat()));
        let failure = failure.unwrap_err();
        assert!(failure.contains("--pcap") && failure.contains(words), "{failure}");
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), "of an earlier run");
}

#[test]
fn packets_can_be_appended_to_existing_pcap_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("packets.pcap");
    for text in ["one", "two"] {
        let mut server = listener(&["--pcap", file.to_str().unwrap(), "--append"]);
        send(&[&server.addr.to_string(), text]).expect(0);
        stop_listener(&mut server);
    }
    let packets = packets(&fs::read(&file).unwrap());
    let contents: Vec<_> = packets.iter().map(|(.., packet)| &packet[28..]).collect();
    assert_eq!(contents, [b"one", b"two"]);
}

#[test]
fn incomplete_pcap_record_is_removed_before_appending() {
    let dir = tempfile::tempdir().unwrap();
    let pcap = dir.path().join("packets.pcap");
    let out = dir.path().join("lines");
    let receive = |text: &str| {
        let mut server = listener(&["--pcap", pcap.to_str().unwrap(), "--out", out.to_str().unwrap(), "--append"]);
        send(&[&server.addr.to_string(), text]).expect(0);
        stop_listener(&mut server);
        server.process.err.text()
    };
    fs::write(&out, "a note without a newline").unwrap();
    assert_eq!(receive("one") + &receive("torn"), "");
    for file in [&pcap, &out] {
        let file = fs::File::options().write(true).open(file).unwrap();
        file.set_len(file.metadata().unwrap().len() - 3).unwrap();
    }
    assert_eq!(receive("two").matches("removed an incomplete record").count(), 2);
    let packets = packets(&fs::read(&pcap).unwrap());
    assert_eq!(packets.iter().map(|(.., packet)| &packet[28..]).collect::<Vec<_>>(), [b"one", b"two"]);
    let lines = fs::read_to_string(&out).unwrap();
    let events = lines.strip_prefix("a note without a newline\n").unwrap().lines();
    let texts: Vec<_> =
        events.map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["text"].clone()).collect();
    assert_eq!(texts, ["one", "two"]);
}

#[test]
fn sigint_stops_listener_that_is_blocked_on_fifo() {
    if !has_proc() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let addr = std::net::SocketAddr::from(([127, 0, 0, 1], reserve_port()));
    let mut command = udp_listen();
    command.args(["--listen", &addr.to_string(), "--pcap", pipe.to_str().unwrap()]);
    let mut process = Process::start(command);
    let bound = format!("0100007F:{:04X} ", addr.port());
    eventually("it has its port", || {
        let all = fs::read_to_string(proc("net/udp")).unwrap();
        if all.contains(&bound) { Ok(()) } else { Err(all) }
    });
    process.signal("INT");
    assert_eq!(process.wait_for_exit().signal(), Some(2));
}

#[test]
fn summary_lists_busiest_source_first() {
    let mut server = listener(&["--quiet", "--sources"]);
    let clients = [client("127.0.0.1:0"), client("127.0.0.1:0")];
    for (client, times) in clients.iter().zip([1, 3]) {
        for _ in 0..times {
            client.send_to(b"four", server.addr).unwrap();
        }
    }
    let [one, three] = clients.map(|client| client.local_addr().unwrap());
    let expected = json!([{ "from": three, "packets": 3, "bytes": 12 }, { "from": one, "packets": 1, "bytes": 4 }]);
    assert_eq!(stop_listener(&mut server)["sources"], expected);
}
