//! Captures of `udp-listen`, and scripts and traces of `netsim`.

use std::fs;
use std::net::UdpSocket;

use super::{copy, in_dir, json_lines, sample_path, sample_text};
use crate::common::{Server, netsim, run, udp_listen};

#[test]
fn udp_listen_appends_to_its_files() {
    assert_capture_grows("0.2.0/capture");
    assert_capture_grows("0.3.0/capture");
}

fn assert_capture_grows(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    let files = ["packets.jsonl", "packets.pcap"];
    copy(sample, &files, dir.path());
    let options =
        ["--listen", "127.0.0.1:0", "--json", "--count", "1", "--append", "--out", files[0], "--pcap", files[1]];
    let mut listener = Server::start(in_dir(udp_listen(), dir.path(), &options));
    UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"third", listener.addr).unwrap();
    assert!(listener.process.wait_for_exit().success());
    for (file, end) in files.into_iter().zip(["\"third\"}\n", "third"]) {
        let [before, after] = [sample_path(sample, file), dir.path().join(file)].map(|path| fs::read(path).unwrap());
        assert!(after.starts_with(&before) && after.ends_with(end.as_bytes()), "{file}");
    }
}

#[test]
fn netsim_runs_script_and_draws_trace() {
    assert_trace_opens("0.2.0/trace");
    assert_trace_opens("0.3.0/trace");
}

fn assert_trace_opens(sample: &str) {
    let netsim = |arguments: &[&str]| run(in_dir(netsim(), &sample_path(sample, ""), arguments)).expect(0).stdout;
    netsim(&["raft", "--script", "script.netsim"]); // its last line is an `expect`
    let picture = netsim(&["draw", "trace.jsonl"]);
    let sent = json_lines(&sample_text(sample, "trace.jsonl")).into_iter().filter(|line| line["event"] == "send");
    assert_eq!(picture.matches(" from n").count(), sent.count());
    for text in ["n1: leader, term 1", "n3: down", "2 tea: the receiver is down", "n1: committed up to 2"] {
        assert!(picture.contains(text), "{text}");
    }
}
