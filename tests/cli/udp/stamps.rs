//! Tests `udp-send --stamp`, which puts a sequence number and the send time into each datagram. From these, `udp-listen` calculates loss,
//! reordering and jitter.

use std::net::SocketAddr;
use std::process::Command;
use std::thread::JoinHandle;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use super::{client, events, listener, send, stop_listener, without_drops};
use crate::common::net::Net;
use crate::common::{Process, Server, WAIT_TIMEOUT, run, udp_listen, udp_send};

/// Number of times that `udp-send --stamp` sends its final datagram, which contains the total number of datagrams sent.
const END_REPORTS: usize = 6;

/// Returns the sequence number in a datagram from `udp-send --stamp`, or `None` for the final datagram with the total count.
fn number(datagram: &[u8]) -> Option<u64> {
    assert_eq!(&datagram[..7], b"NBSTAMP");
    (datagram[7] == 1).then(|| u64::from_be_bytes(datagram[16..24].try_into().unwrap()))
}

/// Builds the payload header of `udp-send --stamp` (see crates/udp/src/stamp.rs). The sender's machine id is 0, which means unknown.
fn stamp(run: u64, number: u64, since: Duration) -> Vec<u8> {
    let mut bytes = b"NBSTAMP\x01".to_vec();
    for field in [run, number, 0, since.as_nanos() as u64, 0] {
        bytes.extend(field.to_be_bytes());
    }
    bytes
}

/// Starts a relay between one `udp-send --stamp` process and the address `to`. Returns the relay's address and thread.
///
/// The relay calls `select` with each sequence number that it receives, and forwards the datagrams whose numbers `select` returns. The
/// sender repeats its final datagram, which holds the total count. `ends` is the number of these copies to forward.
fn relay(
    to: SocketAddr,
    ends: usize,
    mut select: impl FnMut(u64) -> Vec<u64> + Send + 'static,
) -> (String, JoinHandle<()>) {
    let inside = client("127.0.0.1:0");
    let outside = client("127.0.0.1:0");
    let addr = inside.local_addr().unwrap().to_string();
    let pass = move || {
        let mut datagrams = vec![Vec::new()];
        let mut left = END_REPORTS;
        while left > 0 {
            let datagram = super::next_datagram(&inside);
            match number(&datagram) {
                Some(number) => {
                    assert_eq!(number, datagrams.len() as u64);
                    datagrams.push(datagram);
                    for number in select(number) {
                        outside.send_to(&datagrams[number as usize], to).unwrap();
                    }
                }
                None => {
                    left -= 1;
                    if left < ends {
                        outside.send_to(&datagram, to).unwrap();
                    }
                }
            }
        }
    };
    (addr, std::thread::spawn(pass))
}

/// Simulates loss, duplication and reordering: returns the datagrams to forward when datagram `number` of 200 arrives.
fn faults(number: u64) -> Vec<u64> {
    match number {
        1 | 50..=54 | 70 | 80 | 200 => vec![],
        60 => vec![60, 60],
        61 => vec![61, 61, 61],
        71 => vec![71, 70],
        83 => vec![83, 80],
        other => vec![other],
    }
}

fn counts(run: &Value) -> [&Value; 5] {
    ["sent", "received", "lost", "reordered", "duplicates"].map(|field| &run[field])
}

#[test]
fn loss_reordering_and_duplicates_are_counted_exactly() {
    let mut server = listener(&["--quiet"]);
    let (addr, relay) = relay(server.addr, 1, faults);
    let sent = send(&["--json", &addr, "--stamp", "--count", "200", "--rate", "2000"]).expect(0).json();
    relay.join().unwrap();
    let summary = stop_listener(&mut server);
    let run = &summary["runs"][0];
    assert_eq!(counts(run), [200, 193, 7, 2, 3], "{summary}");
    assert_eq!((&summary["packets"], &summary["runs"].as_array().unwrap().len()), (&196.into(), &1));
    assert_eq!((&run["run"], run.get("first")), (&sent["run"], None));
    assert!(run["jitter_us"].as_f64().is_some_and(|jitter| jitter > 0.0), "{run}");
    if knows_machine() {
        let [p50, max] = ["latency_p50_us", "latency_max_us"].map(|field| run[field].as_f64().unwrap());
        assert!(0.0 < p50 && p50 <= max && max < WAIT_TIMEOUT.as_micros() as f64, "{run}");
    }
}

/// Without `/proc`, the listener cannot know that it shares the sender's clock, and reports no latency.
fn knows_machine() -> bool {
    !crate::common::system::is_proc_hidden()
}

/// Runs `udp-send --stamp` through the `tc` queueing discipline `queue`, and returns the listener's statistics for this sender.
/// Prints a skip message and returns `None` if the kernel does not support `queue`.
fn send_through_qdisc(net: &Net, queue: &str, arguments: &[&str]) -> Option<Value> {
    let mut command = udp_listen();
    command.args(["--json", "--quiet", "--listen", "10.99.0.2:0"]);
    let mut server = Server::start(net.on(2, &command));
    let send = |arguments: &[&str]| {
        let mut command = udp_send();
        command.arg(server.addr.to_string()).args(arguments);
        run(net.on(1, &command)).expect(0)
    };
    send(&["hello"]); // This first datagram resolves the link-layer addresses, before `tc` installs a queue that drops packets.
    let mut tc = Command::new("tc");
    tc.args(["qdisc", "replace", "dev", "eth0", "root"]).args(queue.split(' '));
    let made = net.on(1, &tc).output().unwrap();
    if !made.status.success() {
        let why = String::from_utf8_lossy(&made.stderr);
        crate::common::skip(format!("tc, and a kernel that knows '{queue}' ({})", why.trim()));
        return None;
    }
    let sent = send(&[&["--stamp", "--json"], arguments].concat()).json();
    let mut run = stop_listener(&mut server)["runs"][0].clone();
    run["sender"] = sent;
    Some(run)
}

#[test]
#[ignore = "slow"]
fn listener_counts_faults_injected_by_netem() {
    let Some(net) = Net::of(2, &[]) else { return };
    // The three cases: drop every second datagram, duplicate every datagram, and delay every second datagram so that others overtake it.
    for (fault, expected) in [
        ("netem loss state 100% 100%", [200, 100, 100, 0, 0]),
        ("netem duplicate 100%", [200, 200, 0, 0, 200]),
        ("netem delay 200ms reorder 100% gap 2", [200, 200, 0, 100, 0]),
    ] {
        let Some(run) = send_through_qdisc(&net, fault, &["--count", "200"]) else { return };
        assert_eq!(counts(&run), expected, "{fault}: {run}");
    }
    // Delay every second datagram by 10 ms, which is too short for reordering at this rate. The jitter is then about 10 ms, or more on a busy machine.
    let run =
        send_through_qdisc(&net, "netem delay 10ms reorder 100% gap 2", &["--count", "60", "--rate", "50"]).unwrap();
    assert!(run["jitter_us"].as_f64() > Some(5_000.0), "{run}");
    assert!(!knows_machine() || run["latency_p90_us"].as_f64() >= Some(10_000.0), "{run}");
}

#[test]
fn full_send_queue_causes_loss_but_no_error() {
    let Some(net) = Net::of(2, &[]) else { return };
    // The send rate is twice the rate of the queue, so the queue drops about half of the datagrams.
    let arguments = ["--size", "1000", "--rate", "2Mbit", "--count", "100"];
    let Some(run) = send_through_qdisc(&net, "tbf rate 1mbit burst 3k limit 5k", &arguments) else { return };
    assert!(run["sent"] == 100 && run["lost"].as_u64().is_some_and(|lost| (1..100).contains(&lost)), "{run}");
    assert!(netbelt_os::is_portable() || run["sender"]["dropped"] == run["lost"], "{run}");
}

#[test]
fn text_summary_shows_statistics_for_each_sender() {
    let mut command = udp_listen();
    command.args(["--listen", "127.0.0.1:0", "--quiet"]);
    let mut process = Process::start(command);
    let ready = process.out.line_with("udp-listen ready on ");
    let (addr, relay) = relay(ready.rsplit(' ').next().unwrap().parse().unwrap(), 1, faults);
    send(&[&addr, "--stamp", "--count", "200", "--rate", "2000"]).expect(0);
    relay.join().unwrap();
    process.signal("INT");
    assert_eq!(process.wait_for_exit().code(), Some(0));
    let text = process.out.text();
    let lines: Vec<_> = text.lines().collect();
    let expected = ": 193 of 200 received, 7 lost (3.50 %), 2 reordered, 3 duplicates; jitter ";
    assert!(
        lines.len() == 3 && lines[1].contains(expected) && lines[1].contains("  latency p50 ") == knows_machine(),
        "{text}"
    );
    assert!(lines[2].starts_with(&without_drops("196 packets, 12544 bytes")), "{text}");
}

#[test]
fn listener_needs_total_count_to_detect_trailing_loss() {
    let mut server = listener(&["--quiet"]);
    let (addr, relay) = relay(server.addr, 0, faults);
    send(&[&addr, "--stamp", "--count", "200", "--rate", "2000"]).expect(0);
    relay.join().unwrap();
    let summary = stop_listener(&mut server);
    assert_eq!(counts(&summary["runs"][0]), [&Value::Null, &193.into(), &6.into(), &2.into(), &3.into()], "{summary}");
}

#[test]
fn listener_reports_total_loss_if_all_data_is_dropped() {
    let mut server = listener(&["--quiet"]);
    let (addr, relay) = relay(server.addr, 1, |_| vec![]);
    send(&[&addr, "--stamp", "--count", "20"]).expect(0);
    relay.join().unwrap();
    let summary = stop_listener(&mut server);
    assert_eq!(counts(&summary["runs"][0]), [20, 0, 20, 0, 0], "{summary}");
    assert_eq!((&summary["packets"], &summary["runs"][0]["latency_p50_us"]), (&0.into(), &Value::Null));
}

#[test]
fn interrupted_sender_reports_datagram_count_to_listener() {
    let mut server = listener(&["--quiet", "--stats", "20ms"]);
    let start = || {
        let mut command = udp_send();
        command.args(["--json", &server.addr.to_string(), "--stamp", "--rate", "20", "--duration", "1m"]);
        Process::start(command)
    };
    let mut senders = [start(), start()];
    crate::common::eventually("an interval with both", || {
        let intervals = events(&server.process, "interval");
        let both = intervals.iter().any(|interval| interval["runs"].as_array().is_some_and(|runs| runs.len() == 2));
        if both { Ok(()) } else { Err(format!("{intervals:?}")) }
    });
    let mut expected = Vec::new();
    for sender in &mut senders {
        sender.signal("INT");
        assert_eq!(sender.wait_for_exit().code(), Some(130));
        let summary = sender.out.event("summary");
        expected.push((summary["run"].clone(), summary["sent"].clone()));
    }
    let summary = stop_listener(&mut server);
    let counts_per_run = summary["runs"].as_array().unwrap().iter().map(|run| {
        assert_eq!(counts(run)[1..], [&run["sent"], &json!(0), &json!(0), &json!(0)], "{run}");
        (run["run"].clone(), run["sent"].clone())
    });
    let mut counts_per_run: Vec<_> = counts_per_run.collect();
    for all in [&mut counts_per_run, &mut expected] {
        all.sort_by_key(|(run, _)| run.to_string());
    }
    assert_eq!(counts_per_run, expected);
}

/// A second signal ends the process during the final datagrams.
#[test]
fn summary_precedes_the_final_datagrams() {
    let receiver = client("127.0.0.1:0");
    let mut command = udp_send();
    command.args([
        "--json",
        &receiver.local_addr().unwrap().to_string(),
        "--stamp",
        "--rate",
        "20",
        "--duration",
        "1m",
    ]);
    let mut sender = Process::start(command);
    let next = || {
        let mut datagram = [0; 2048];
        let length = receiver.recv(&mut datagram).unwrap();
        number(&datagram[..length])
    };
    assert!(next().is_some());
    sender.signal("INT");
    while next().is_some() {}
    sender.kill();
    assert_eq!(sender.out.event("summary")["interrupted"], true);
}

#[test]
fn jitter_matches_rfc_3550_formula() {
    let mut server = listener(&[]);
    let client = client("127.0.0.1:0");
    let since = |number: u64| Duration::from_millis(7 * number * number % 40);
    for number in 1..=50 {
        client.send_to(&stamp(5, number, since(number)), server.addr).unwrap();
    }
    let summary = stop_listener(&mut server);
    let mut jitter = 0.0;
    let mut before = None;
    for packet in events(&server.process, "packet") {
        assert_eq!(packet["run"], "0000000000000005");
        let arrived = humantime::parse_rfc3339(packet["ts"].as_str().unwrap()).unwrap();
        let arrived = arrived.duration_since(UNIX_EPOCH).unwrap().as_nanos() as i128;
        let transit = arrived - since(packet["number"].as_u64().unwrap()).as_nanos() as i128;
        if let Some(before) = before.replace(transit) {
            jitter += ((transit - before).abs() as f64 - jitter) / 16.0;
        }
    }
    let run = &summary["runs"][0];
    let reported_jitter = run["jitter_us"].as_f64().unwrap();
    assert!(reported_jitter > 1000.0 && (reported_jitter - jitter / 1000.0).abs() < 0.2, "{reported_jitter} {jitter}");
    assert_eq!(run.get("latency_p50_us"), None, "a clock that nobody knows tells no latency");
}

#[test]
fn datagrams_sent_before_listener_starts_do_not_count_as_lost() {
    let mut server = listener(&["--quiet"]);
    let client = client("127.0.0.1:0");
    for number in [501, 502, 504] {
        client.send_to(&stamp(5, number, 2 * WAIT_TIMEOUT), server.addr).unwrap();
    }
    let summary = stop_listener(&mut server);
    let run = &summary["runs"][0];
    assert_eq!((&run["first"], &run["received"], &run["lost"]), (&501.into(), &3.into(), &1.into()), "{summary}");
}

#[test]
fn invalid_header_is_shown_as_ordinary_payload() {
    let mut command = udp_listen();
    command.args(["--listen", "127.0.0.1:0", "--count", "2"]);
    let mut process = Process::start(command);
    let ready = process.out.line_with("udp-listen ready on ");
    let client = client("127.0.0.1:0");
    client.connect(ready.rsplit(' ').next().unwrap()).unwrap();
    client.send(&stamp(5, 7, Duration::ZERO)).unwrap();
    let mut end_with_more = stamp(5, 7, Duration::ZERO);
    end_with_more[7] = 2;
    end_with_more.push(b'!');
    client.send(&end_with_more).unwrap();
    process.wait_for_exit();
    let [stamped, other] = ["48", "49"].map(|bytes| process.out.line_with(&format!("Received {bytes} bytes from ")));
    assert!(stamped.ends_with(": number 7 of run 0000000000000005"), "{stamped}");
    assert!(other.contains(": NBSTAMP\\x02"), "{other}");
}

#[test]
fn sender_measures_round_trip_time_of_each_echo() {
    let server = listener(&["--quiet", "--reply", "echo"]);
    let addr = server.addr.to_string();
    let result = send(&["--json", &addr, "--stamp", "--count", "20", "--wait-reply", "10s"]).expect(0);
    let lines: Vec<Value> = result.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let replies: Vec<_> = lines.iter().filter(|line| line["event"] == "reply").collect();
    assert_eq!(
        replies.iter().map(|reply| reply["number"].as_u64().unwrap()).collect::<Vec<_>>(),
        Vec::from_iter(1..=20)
    );
    assert!(replies.iter().all(|reply| reply["rtt_us"].is_number()), "{replies:?}");
    let summary = &lines[20];
    assert!(summary["rtt_p50_us"].as_f64().is_some_and(|rtt| rtt > 0.0) && summary["replies"] == 20, "{summary}");
    let text = send(&[&addr, "--stamp", "--wait-reply", "10s"]).expect(0).stdout;
    assert!(text.lines().count() == 1 && text.contains("; 1 reply, round trip p50 "), "{text}");
}

#[test]
fn sender_succeeds_if_listener_exits_after_last_datagram() {
    let mut server = listener(&["--quiet", "--count", "3"]);
    send(&[&server.addr.to_string(), "--stamp", "--count", "3"]).expect(0);
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
    assert_eq!(server.process.out.event("summary")["runs"][0]["received"], 3);
}
