//! Tests that `tcp-echo bench` reports correct figures and errors.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};

use serde_json::Value;

use super::running_bench::RunningBench;
use super::{LIGHT_LOAD, echo, peak_memory, serving, serving_at, with_file_limit};
use crate::common::cluster::reserve_port;
use crate::common::system::{has_proc, proc};
use crate::common::{Process, ProcessResult, ReadMode, eventually, run, tcp_echo};
use crate::pool::terminal::Terminal;

fn light_bench(addr: SocketAddr, arguments: &[&str]) -> ProcessResult {
    echo(&[&["bench", &addr.to_string()], &LIGHT_LOAD[..], arguments].concat())
}

/// Starts a benchmark, and waits until it handles SIGINT and SIGUSR1, which would otherwise kill it.
fn start_with_handlers(addr: SocketAddr, arguments: &[&str], reader: ReadMode) -> Process {
    const INT_AND_USR1: u64 = 1 << 1 | 1 << 9;
    let mut command = tcp_echo();
    command.args(["bench", &addr.to_string(), "--json"]).args(arguments);
    let bench = Process::start_with_read_mode(command, reader);
    eventually("the signal handlers", || {
        let status = std::fs::read_to_string(proc(format!("{}/status", bench.pid()))).unwrap();
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).expect("Linux says so");
        let caught = u64::from_str_radix(caught.trim(), 16).expect("a mask");
        if caught & INT_AND_USR1 == INT_AND_USR1 { Ok(()) } else { Err(bench.err.text()) }
    });
    bench
}

/// Starts a server that changes the received bytes with `transform` and sends the result back. The server never stops.
fn fake_server(transform: impl Fn(&mut Vec<u8>) + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        while let Ok((mut stream, _)) = listener.accept() {
            let transform = transform.clone();
            std::thread::spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(read @ 1..) = stream.read(&mut buffer) {
                    let mut bytes = buffer[..read].to_vec();
                    transform(&mut bytes);
                    if stream.write_all(&bytes).is_err() {
                        break;
                    }
                }
            });
        }
    });
    addr
}

#[test]
fn benchmark_succeeds_in_every_mode() {
    for framing in ["raw", "lines", "length"] {
        let server = serving(&["--frame", framing]);
        for load_flags in [
            &["--window", "1"] as &[_],
            &["--window", "16", "--size", "1000"],
            &["--size", "70000", "--window", "3", "--workers", "3"],
            &["--rate", "5000", "--size", "1"],
            &["--reconnect"],
            &["--reconnect", "--rate", "500"],
        ] {
            let arguments = [&["--frame", framing, "--conns", "5"], load_flags].concat();
            let summary = RunningBench::start(server.addr, &arguments).stop_after(6);
            let what = format!("{framing} {load_flags:?}: {summary}");
            let number = |key: &str| summary[key].as_f64().unwrap_or_else(|| panic!("no {key} in {what}"));
            let per_s = number("messages") / number("seconds");
            assert!((number("msgs_per_s") - per_s).abs() < 1.0 + per_s / 50.0 && number("mb_per_s") >= 0.0, "{what}");
            let quantiles = ["p50_us", "p90_us", "p99_us", "p999_us", "max_us"].map(number);
            assert!(quantiles[0] > 1.0 && quantiles.is_sorted(), "{what}");
            assert!(summary["errors"] == 0 && summary.get("first_error").is_none(), "{what}");
        }
        eventually("all connections to end", || {
            let text = server.process.out.text();
            let count = |name: &str| text.matches(&format!(r#""event":"{name}""#)).count();
            if count("connect") == count("disconnect") { Ok(()) } else { Err(count("disconnect")) }
        });
    }
}

#[test]
fn benchmark_ends_after_its_duration() {
    let server = serving(&[]);
    let summary = light_bench(server.addr, &["--conns", "2", "--json"]).expect(0).json();
    assert!(summary["seconds"].as_f64() >= Some(2.0) && summary["interrupted"] == false, "{summary}");
}

#[test]
fn rate_option_limits_message_count() {
    let server = serving(&[]);
    let summary = RunningBench::start(server.addr, &["--rate", "1000", "--conns", "4"]).stop_after(300);
    assert_eq!(summary["rate"], 1000.0);
    let messages = summary["messages"].as_f64().unwrap();
    let seconds = summary["seconds"].as_f64().unwrap();
    // The count may include messages that were scheduled before the measurement began. Allow for them by adding the maximum latency.
    let due_before = summary["max_us"].as_f64().unwrap() / 1e6;
    assert!(messages <= (seconds + due_before) * 1100.0, "{summary}");
}

#[test]
fn measured_latency_includes_server_stall() {
    let server = serving(&[]);
    let bench = RunningBench::start(server.addr, &["--conns", "1", "--rate", "200"]);
    bench.wait_for("ops", 1.0);
    server.process.signal("STOP");
    let resumed = bench.seconds() + 1.0;
    bench.wait_for("seconds", resumed);
    server.process.signal("CONT");
    let summary = bench.stop_after((resumed * 200.0) as u32);
    // 200 messages were due during the stall. If only the one in flight counted, it would be less than 1 % of all.
    assert!(summary["p99_us"].as_f64() > Some(500_000.0) && summary["errors"] == 0, "{summary}");
}

#[test]
fn summary_reports_waiting_time_if_server_hangs() {
    for load_flags in [&["--rate", "1000"] as &[_], &[], &["--reconnect"]] {
        let server = serving(&[]);
        let bench = RunningBench::start(server.addr, &[&["--conns", "2"], load_flags].concat());
        bench.wait_for("ops", 1.0);
        server.process.signal("STOP");
        bench.wait_for("seconds", bench.seconds() + 1.5);
        let summary = bench.stop_after(1);
        assert!(summary["unanswered_us"].as_f64() > Some(500_000.0), "{load_flags:?}: {summary}");
    }
}

#[test]
fn wrong_reply_counts_as_error() {
    let addr = fake_server(|bytes| bytes.fill(b'z'));
    let result = light_bench(addr, &["--json", "--conns", "3", "--workers", "1"]).expect(5).expect_stderr(&[
        "echoed no message",
        "the reply differs from the message",
        "zzzz",
    ]);
    let events: Vec<Value> = result.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((&events[0]["event"], &events[0]["messages"]), (&"summary".into(), &0.into()));
    assert!(events[0]["errors"].as_u64().is_some_and(|errors| errors >= 3), "{}", events[0]);
    assert!(events[0]["first_error"].as_str().is_some_and(|error| error.contains("zzz")), "{}", events[0]);
    assert_eq!((events.len(), &events[1]["kind"]), (2, &"peer".into()));
    // A reply with one extra byte is also an error.
    let addr = fake_server(|bytes| bytes.push(b'a'));
    let result = light_bench(addr, &["--conns", "1", "--json"]).expect(1);
    let summary: Value =
        serde_json::from_str(result.expect_stderr(&["; the first was: "]).stdout.lines().next().unwrap()).unwrap();
    assert!(summary["errors"].as_u64().is_some_and(|errors| errors >= 1), "{summary}");
    assert!(summary["first_error"].as_str().is_some_and(|error| error.contains("the reply differs")), "{summary}");
}

#[test]
fn benchmark_counts_errors_if_server_crashes() {
    let mut server = serving(&[]);
    let bench = RunningBench::start(server.addr, &["--conns", "3", "--rate", "300"]);
    bench.wait_for("ops", 10.0);
    server.process.kill();
    bench.wait_for("errors", 1.0);
    let summary = bench.stop_after(10);
    assert!(summary["errors"].as_u64() >= Some(1) && summary["messages"].as_u64() >= Some(10), "{summary}");
    assert!(summary["first_error"].is_string(), "{summary}");
}

#[test]
fn summary_shows_time_of_last_reply_if_server_crashes() {
    for load_flags in [&["--rate", "300"] as &[_], &[], &["--reconnect"]] {
        // Another test could take an ephemeral port after the crash, and accept the reconnect.
        let mut server = serving_at(&format!("127.0.0.1:{}", reserve_port()), &[]);
        let bench = RunningBench::start(server.addr, &[&["--conns", "1"], load_flags].concat());
        bench.wait_for("ops", 1.0);
        server.process.kill();
        bench.wait_for("errors", 1.0);
        let failed = bench.seconds();
        // Only a gap that is longer than every latency counts as a stall.
        bench.wait_for("seconds", 2.0 * failed + 1.0);
        let summary = bench.stop_after(1);
        let number = |key: &str| summary[key].as_f64().unwrap_or_else(|| panic!("no {key} in {summary}"));
        let what = format!("failed before {failed} s, {load_flags:?}: {summary}");
        assert!(number("last_reply_s") < failed + 0.5, "{what}");
        // The waiting time of an unanswered message runs until the end of the benchmark.
        assert!(number("unanswered_us") > (number("seconds") - failed) * 1e6 * 0.9, "{what}");
    }
}

#[test]
fn summary_shows_whether_target_rate_was_reached() {
    let server = serving(&[]);
    // The tolerance of two messages is several seconds at this rate.
    let kept = RunningBench::start(server.addr, &["--conns", "1", "--rate", "0.5"]).stop_after(1);
    assert!(kept["rate_kept"] == true && kept["due"].as_u64() >= Some(1), "{kept}");
    assert!(kept.get("last_reply_s").is_none(), "{kept}");

    let too_much = ["--conns", "1", "--rate", "100000000"];
    let missed = RunningBench::start(server.addr, &too_much).stop_after(1);
    assert_eq!(missed["rate_kept"], false, "{missed}");
    assert!(missed["due"].as_u64() > missed["messages"].as_u64(), "{missed}");
    let short = ["bench", &server.addr.to_string(), "--warm-up", "0s", "--duration", "100ms"];
    let text = echo(&[&short[..], &too_much].concat()).stdout;
    assert!(text.contains("the rate was not reached: "), "{text}");
}

#[test]
fn missing_measurements_are_not_reported_as_zero() {
    if !has_proc() {
        return;
    }
    let server = serving(&[]);
    let mut warming = start_with_handlers(server.addr, &["--warm-up", "1h"], ReadMode::ToTheEnd);
    warming.signal("INT");
    assert_eq!(warming.wait_for_exit().code(), Some(130));
    let summary = warming.out.event("summary");
    for key in ["msgs_per_s", "mb_per_s", "p50_us", "max_us"] {
        assert!(summary[key].is_null(), "{key} in {summary}");
    }
    let addr = fake_server(|bytes| bytes.fill(b'z'));
    let stdout =
        echo(&["bench", &addr.to_string(), "--conns", "1", "--warm-up", "0s", "--duration", "100ms"]).expect(5).stdout;
    assert!(stdout.contains("no latency was measured") && !stdout.contains("p50"), "{stdout}");
}

#[test]
fn benchmark_fails_if_server_is_unreachable() {
    let refused = echo(&["bench", "127.0.0.1:1", "--json"]).expect(3).expect_stderr(&["connection refused"]);
    assert_eq!(refused.json()["kind"], "refused");
    let unknown = echo(&["bench", "nosuchhost.invalid:1", "--json"]).expect(3);
    assert_eq!(unknown.json()["kind"], "name_not_found");
}

#[test]
fn interrupted_benchmark_prints_partial_summary() {
    let server = serving(&[]);
    for (name, code) in [("INT", 130), ("TERM", 143)] {
        let bench = RunningBench::start(server.addr, &["--conns", "2"]);
        bench.wait_for("ops", 1.0);
        let RunningBench(mut bench) = bench;
        bench.signal(name);
        assert_eq!(bench.wait_for_exit().code(), Some(code));
        let summary = bench.out.event("summary");
        assert_eq!(summary["interrupted"], true, "{summary}");
        assert!(summary["messages"].as_u64().is_some_and(|count| count > 0), "{summary}");
        assert_eq!(bench.out.text().matches(r#""event":"summary""#).count(), 1);
    }
}

#[test]
fn progress_line_appears_only_on_terminal() {
    let server = serving(&[]);
    let process_result = light_bench(server.addr, &["--conns", "2"]).expect(0);
    for part in ["2 connections, messages of 64 bytes", "messages/s", "0 errors", "p50 ", "p999 ", "max ", " %  █"] {
        assert!(process_result.stdout.contains(part), "no {part:?} in:\n{}", process_result.stdout);
    }
    assert_eq!(process_result.stderr, "", "no live line without a terminal");

    let terminal = Terminal::open(&std::env::temp_dir());
    terminal.send_keys(&format!("tcp-echo bench {} --warm-up 100ms --duration 1h --rate 100 --conns 2\n", server.addr));
    for part in ["warming up", "\r\x1b[K", " of 3600 s", "messages/s"] {
        terminal.wait_for(part);
    }
    terminal.send_keys("\x03");
    terminal.wait_for("\r\x1b[K2 connections");
}

#[test]
fn benchmark_exits_quietly_when_stdout_is_closed() {
    if !has_proc() {
        return;
    }
    let server = serving(&[]);
    let arguments = ["--conns", "2", "--rate", "100", "--warm-up", "0s", "--duration", "1h"];
    let mut bench = start_with_handlers(server.addr, &arguments, ReadMode::OneLine);
    eventually("a report that meets the closed pipe", || {
        bench.signal("USR1");
        if bench.has_exited() { Ok(()) } else { Err("it runs") }
    });
    assert_eq!(bench.wait_for_exit().code(), Some(141));
    assert_eq!(bench.err.text(), "");
}

#[test]
fn usage_error_names_invalid_option() {
    for (arguments, words) in [
        (&["--conns", "0"] as &[_], &["--conns", "at least 1"] as &[_]),
        (&["--size", "0"], &["--size", "from 1 to 64MiB"]),
        (&["--size", "65MiB"], &["--size", "from 1 to 64MiB"]),
        (&["--size", "1MiB", "--window", "65"], &["--window", "--size", "64MiB"]),
        (&["--window", "0"], &["--window"]),
        (&["--rate", "0"], &["--rate", "such as 1000"]),
        (&["--rate", "nan"], &["--rate"]),
        (&["--duration", "0s"], &["--duration", "above zero"]),
        (&["--duration", "ten"], &["--duration", "500ms"]),
        (&["--warm-up", "ten"], &["--warm-up", "500ms"]),
        (&["--frame", "foo"], &["--frame", "length"]),
        (&["--reconnect", "--window", "2"], &["--reconnect", "--window"]),
    ] {
        echo(&[&["bench", "127.0.0.1:1"], arguments].concat()).expect(2).expect_stderr(words);
    }
    echo(&["bench"]).expect(2).expect_stderr(&["<HOST:PORT>"]);
}

#[test]
fn huge_durations_do_not_panic() {
    if !has_proc() {
        return;
    }
    let server = serving(&[]);
    let ages = "500000000000y";
    let arguments = ["--conns", "1", "--warm-up", "0s", "--interval", "50ms", "--duration", ages, "--timeout", ages];
    let mut bench = start_with_handlers(server.addr, &arguments, ReadMode::ToTheEnd);
    bench.out.event("interval");
    bench.signal("INT");
    assert_eq!(bench.wait_for_exit().code(), Some(130));
    assert_eq!(bench.err.text(), "tcp-echo: interrupted\n");
    let server = serving(&["--idle-timeout", ages]);
    let address = server.addr.to_string();
    echo(&["send", &address, "x", "--timeout", ages, "--connect-timeout", ages]).expect(0);
}

/// With `--rate`, each connection also needs a file descriptor for its timer, so only half as many connections fit.
#[test]
fn connection_count_must_fit_open_file_limit() {
    for (most, more) in [(336, &[][..]), (168, &["--rate", "1000"])] {
        let too_many = (most + 1).to_string();
        let mut command = with_file_limit(400);
        command.args(["bench", "127.0.0.1:1", "--conns", &too_many]).args(more);
        run(command).expect(2).expect_stderr(&[&format!("--conns {too_many}"), &format!("({most})"), "ulimit -n"]);
        assert_connects_with_400_files(most, more);
    }
}

#[test]
fn worker_count_must_fit_open_file_limit() {
    let mut command = with_file_limit(400);
    command.args(["bench", "127.0.0.1:1", "--conns", "336", "--workers", "16"]);
    let refused = run(command).expect(2).expect_stderr(&["--workers 16", "--conns 336", "ulimit -n"]);
    let most = refused.stderr.split(' ').skip_while(|word| *word != "most").nth(1).unwrap();
    assert_connects_with_400_files(336, &["--workers", most]);
    assert_connects_with_400_files(16, &["--workers", "1000"]);
}

fn assert_connects_with_400_files(connections: usize, more: &[&str]) {
    let server = serving(&[]);
    let conns = ["--conns", &connections.to_string()];
    let bench = RunningBench::start_with(with_file_limit(400), server.addr, &[&conns, more].concat());
    eventually("the probe and all connections", || {
        let count = server.process.out.text().matches(r#""event":"connect""#).count();
        if count > connections { Ok(()) } else { Err(count) }
    });
    assert_eq!(bench.stop_after(1).get("first_error"), None);
}

#[test]
#[ignore = "slow"]
fn connections_share_one_copy_of_large_message() {
    let server = serving(&[]);
    let bench = RunningBench::start(server.addr, &["--conns", "40", "--size", "8MiB", "--window", "2"]);
    bench.wait_for("ops", 1.0);
    let peak = peak_memory(&bench.0);
    assert!(peak < 100 << 20, "{peak} bytes");
}
