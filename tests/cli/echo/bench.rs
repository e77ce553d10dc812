//! Tests that `tcp-echo bench` reports correct figures and errors.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use serde_json::Value;

use super::{echo, peak_memory, serving, with_file_limit};
use crate::common::{Process, ProcessResult, ReadMode, Server, eventually, run, tcp_echo};

const NO_WARM_UP: [&str; 2] = ["--warm-up", "0s"];

fn bench_command(addr: SocketAddr, arguments: &[&str]) -> Command {
    let mut command = tcp_echo();
    command.args(["bench", &addr.to_string()]).args(NO_WARM_UP).args(arguments);
    command
}

/// Runs a short benchmark and returns its JSON summary.
#[track_caller]
fn bench(server: &Server, arguments: &[&str]) -> Value {
    let command = || {
        let mut command = bench_command(server.addr, arguments);
        command.arg("--json");
        if !arguments.contains(&"--duration") {
            command.args(["--duration", "150ms"]);
        }
        command
    };
    let result = run_until_reply(command).expect(0);
    assert_eq!(result.stderr, "");
    result.json()
}

/// Runs a benchmark. Repeats the run if no reply arrived during the measurement, which can happen on a busy machine.
#[track_caller]
fn run_until_reply(bench: impl Fn() -> Command) -> ProcessResult {
    eventually("a bench with a reply", || {
        let result = run(bench());
        if result.stderr.contains("no reply arrived in the measured time") { Err(result.stderr) } else { Ok(result) }
    })
}

/// Sends SIGUSR1 to request a progress report. If `bench` has no signal handler yet, the signal would kill it, so returns an error instead.
fn request_progress(bench: &Process) -> Result<(), String> {
    const USR1: u64 = 1 << 9;
    let status = std::fs::read_to_string(format!("/proc/{}/status", bench.pid())).map_err(|error| error.to_string())?;
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).expect("Linux says so");
    if u64::from_str_radix(caught.trim(), 16).expect("a mask") & USR1 == 0 {
        return Err("it takes no signals yet".to_owned());
    }
    bench.signal("USR1");
    Ok(())
}

/// Waits until `bench` has measured for at least `seconds`, and returns its latest `interval` event.
#[track_caller]
fn wait_for_seconds(bench: &Process, seconds: f64) -> Value {
    eventually("an interval", || {
        request_progress(bench)?;
        let interval = bench.out.events().into_iter().rfind(|event| event["event"] == "interval");
        let interval = interval.ok_or_else(|| "none yet".to_owned())?;
        if interval["seconds"].as_f64().unwrap() >= seconds { Ok(interval) } else { Err(interval.to_string()) }
    })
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
            let summary = eventually("more than five messages", || {
                let summary = bench(&server, &[&["--frame", framing, "--conns", "5"], load_flags].concat());
                if summary["messages"].as_u64() > Some(5) { Ok(summary) } else { Err(summary) }
            });
            let what = format!("{framing} {load_flags:?}: {summary}");
            let number = |key: &str| summary[key].as_f64().unwrap_or_else(|| panic!("no {key} in {what}"));
            assert!(number("messages") > 5.0 && number("msgs_per_s") > 5.0 && number("mb_per_s") >= 0.0, "{what}");
            let quantiles = ["p50_us", "p90_us", "p99_us", "p999_us", "max_us"].map(number);
            assert!(quantiles[0] > 1.0 && quantiles.is_sorted(), "{what}");
            assert_eq!((&summary["errors"], &summary["interrupted"]), (&0.into(), &false.into()), "{what}");
            assert!(summary.get("first_error").is_none(), "{what}");
            assert!((0.15..5.0).contains(&number("seconds")), "{what}");
        }
        eventually("all connections to end", || {
            let text = server.process.out.text();
            let count = |name: &str| text.matches(&format!(r#""event":"{name}""#)).count();
            if count("connect") == count("disconnect") { Ok(()) } else { Err(count("disconnect")) }
        });
    }
}

#[test]
fn rate_option_limits_message_count() {
    let server = serving(&[]);
    eventually("a run for which the machine was fast enough", || {
        let summary = bench(&server, &["--rate", "1000", "--conns", "4", "--duration", "500ms"]);
        assert_eq!(summary["rate"], 1000.0);
        let (messages, seconds) = (summary["messages"].as_f64().unwrap(), summary["seconds"].as_f64().unwrap());
        // The count may include messages that were scheduled before the measurement began. Allow for them by adding the maximum latency.
        let due_before = summary["max_us"].as_f64().unwrap() / 1e6;
        assert!(messages <= (seconds + due_before) * 1000.0 + 5.0, "{summary}");
        if messages > 300.0 { Ok(()) } else { Err(summary) }
    });
}

#[test]
fn measured_latency_includes_server_stall() {
    let server = serving(&[]);
    let mut bench = bench_command(server.addr, &["--conns", "2", "--rate", "1000", "--duration", "2s"]);
    bench.arg("--json");
    let mut bench = Process::start(bench);
    wait_for_seconds(&bench, 0.3);
    server.process.signal("STOP");
    let stopped = wait_for_seconds(&bench, 0.0)["seconds"].as_f64().unwrap();
    wait_for_seconds(&bench, stopped + 1.0);
    server.process.signal("CONT");
    assert_eq!(bench.wait_for_exit().code(), Some(0));
    let summary = bench.out.event("summary");
    let number = |key: &str| summary[key].as_f64().unwrap();
    // Half of the 2000 messages were scheduled during the stall. The first waited one second, and each later message waited less.
    assert!(number("max_us") > 950_000.0 && number("p99_us") > 700_000.0, "{summary}");
    assert!(number("p90_us") > 300_000.0, "all that were due count, not one a connection: {summary}");
    assert_eq!(summary["errors"], 0, "{summary}");
}

#[test]
fn summary_reports_waiting_time_if_server_hangs() {
    for load_flags in [&["--rate", "1000"] as &[_], &[], &["--reconnect"]] {
        let server = serving(&[]);
        let mut bench =
            bench_command(server.addr, &[&["--conns", "2", "--duration", "900ms", "--json"], load_flags].concat());
        bench.args(["--timeout", "20s"]);
        let mut bench = Process::start(bench);
        wait_for_seconds(&bench, 0.1);
        server.process.signal("STOP");
        let stopped = wait_for_seconds(&bench, 0.0)["seconds"].as_f64().unwrap();
        assert_eq!(bench.wait_for_exit().code(), Some(0));
        server.process.signal("CONT");
        let summary = bench.out.event("summary");
        let measured = summary["seconds"].as_f64().unwrap();
        let unanswered = summary["unanswered_us"].as_f64().unwrap();
        assert!(unanswered > (measured - stopped) * 1e6 * 0.9, "stopped at {stopped} s: {summary}");
    }
}

#[test]
fn wrong_reply_counts_as_error() {
    let addr = fake_server(|bytes| bytes.fill(b'z'));
    let mut command = bench_command(addr, &["--json", "--conns", "3", "--duration", "200ms"]);
    command.args(["--workers", "1"]);
    let result =
        run(command).expect(5).expect_stderr(&["echoed no message", "the reply differs from the message", "zzzz"]);
    let events: Vec<Value> = result.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((&events[0]["event"], &events[0]["messages"]), (&"summary".into(), &0.into()));
    assert!(events[0]["errors"].as_u64().is_some_and(|errors| errors >= 3), "{}", events[0]);
    assert!(events[0]["first_error"].as_str().is_some_and(|error| error.contains("zzz")), "{}", events[0]);
    assert_eq!((events.len(), &events[1]["kind"]), (2, &"peer".into()));
    // A reply with one extra byte is also an error.
    let addr = fake_server(|bytes| bytes.push(b'a'));
    let result = run(bench_command(addr, &["--conns", "1", "--duration", "200ms", "--json"])).expect(1);
    let summary: Value =
        serde_json::from_str(result.expect_stderr(&["; the first was: "]).stdout.lines().next().unwrap()).unwrap();
    assert!(summary["errors"].as_u64().is_some_and(|errors| errors >= 1), "{summary}");
    assert!(summary["first_error"].as_str().is_some_and(|error| error.contains("the reply differs")), "{summary}");
}

#[test]
fn benchmark_counts_errors_if_server_crashes() {
    let mut server = serving(&[]);
    let mut bench = bench_command(server.addr, &["--conns", "3", "--duration", "700ms", "--json"]);
    bench.args(["--rate", "300"]);
    let mut bench = Process::start(bench);
    wait_for_seconds(&bench, 0.2);
    server.process.kill();
    bench.wait_for_exit();
    let summary = bench.out.event("summary");
    assert!(summary["errors"].as_u64().is_some_and(|errors| errors >= 3), "{summary}");
    assert!(summary["messages"].as_u64().is_some_and(|messages| messages > 10), "{summary}");
    assert!(summary["first_error"].is_string(), "{summary}");
}

#[test]
fn summary_shows_time_of_last_reply_if_server_crashes() {
    for load_flags in [&["--rate", "300"] as &[_], &[], &["--reconnect"]] {
        let mut server = serving(&[]);
        let bench =
            bench_command(server.addr, &[&["--conns", "3", "--duration", "1500ms", "--json"], load_flags].concat());
        let mut bench = Process::start(bench);
        wait_for_seconds(&bench, 0.2);
        server.process.kill();
        // Skip one progress report (`interval` event), because that report may have been requested before the server was killed.
        let intervals = || bench.out.events().into_iter().filter(|event| event["event"] == "interval");
        let before = intervals().count();
        let killed = eventually("an interval after the end", || {
            request_progress(&bench)?;
            let second = intervals().nth(before + 1).and_then(|interval| interval["seconds"].as_f64());
            second.ok_or_else(|| "not yet".to_owned())
        });
        assert_eq!(bench.wait_for_exit().code(), Some(1));
        let summary = bench.out.event("summary");
        let number = |key: &str| summary[key].as_f64().unwrap_or_else(|| panic!("no {key} in {summary}"));
        assert!(
            number("last_reply_s") > 0.1 && number("last_reply_s") <= killed + 0.001,
            "killed before {killed} s: {summary}"
        );
        // The waiting time of an unanswered message runs until the end of the benchmark.
        assert!(
            number("unanswered_us") > (number("seconds") - killed) * 1e6 * 0.9,
            "at {killed} s, {load_flags:?}: {summary}"
        );
    }
    let server = serving(&[]);
    let summary = bench(&server, &["--conns", "2"]);
    assert!(summary.get("last_reply_s").is_none(), "{summary}");
}

#[test]
fn summary_shows_whether_target_rate_was_reached() {
    let server = serving(&[]);
    // A busy machine may miss even this low rate, so retry until the rate is reached.
    let kept = eventually("a rate that is kept", || {
        let summary = bench(&server, &["--conns", "2", "--rate", "100", "--duration", "500ms"]);
        if summary["rate_kept"] == true { Ok(summary) } else { Err(summary) }
    });
    assert!(kept["due"].as_u64() >= Some(50), "{kept}");
    let missed = bench(&server, &["--conns", "1", "--rate", "100000000"]);
    assert_eq!(missed["rate_kept"], false, "{missed}");
    assert!(missed["due"].as_u64() > missed["messages"].as_u64(), "{missed}");
    let text_output =
        run(bench_command(server.addr, &["--conns", "1", "--rate", "100000000", "--duration", "150ms"])).expect(0);
    assert!(text_output.stdout.contains("the rate was not reached: "), "{}", text_output.stdout);
}

#[test]
fn missing_measurements_are_not_reported_as_zero() {
    let server = serving(&[]);
    let mut command = tcp_echo();
    command.args(["bench", &server.addr.to_string(), "--warm-up", "1h", "--json"]);
    let mut warming = Process::start(command);
    eventually("a bench that can be asked", || request_progress(&warming));
    warming.signal("INT");
    assert_eq!(warming.wait_for_exit().code(), Some(130));
    let summary = warming.out.event("summary");
    for key in ["msgs_per_s", "mb_per_s", "p50_us", "max_us"] {
        assert!(summary[key].is_null(), "{key} in {summary}");
    }
    let addr = fake_server(|bytes| bytes.fill(b'z'));
    let stdout = run(bench_command(addr, &["--conns", "1", "--duration", "100ms"])).expect(5).stdout;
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
        let mut command = bench_command(server.addr, &["--conns", "2", "--duration", "1h"]);
        command.arg("--json");
        let mut bench = Process::start(command);
        let interval = wait_for_seconds(&bench, 0.1);
        assert!(interval["ops"].as_u64().is_some_and(|count| count > 0), "{interval}");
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
    let process_result = run(bench_command(server.addr, &["--conns", "2", "--duration", "150ms"])).expect(0);
    for part in ["2 connections, messages of 64 bytes", "messages/s", "0 errors", "p50 ", "p999 ", "max ", " %  █"] {
        assert!(process_result.stdout.contains(part), "no {part:?} in:\n{}", process_result.stdout);
    }
    assert_eq!(process_result.stderr, "", "no live line without a terminal");

    // The `script` command runs the benchmark in a pseudo-terminal.
    let mut terminal = Command::new("script");
    let tool = tcp_echo();
    let tool = tool.get_program().display().to_string();
    let bench = format!("{tool} bench {} --warm-up 100ms --duration 1300ms --conns 2", server.addr);
    terminal.args(["-q", "-e", "-c", &bench, "/dev/null"]);
    let shown = run(terminal).expect(0).stdout;
    assert!(shown.contains("warming up") && shown.contains("\r\x1b[K    1 of 1 s"), "{shown:?}");
    let (live, result) = shown.rsplit_once("\r\x1b[K").unwrap();
    assert!(live.contains("messages/s") && result.starts_with("2 connections"), "{shown:?}");
}

#[test]
fn benchmark_exits_quietly_when_stdout_is_closed() {
    let server = serving(&[]);
    let mut command = bench_command(server.addr, &["--conns", "2", "--duration", "400ms"]);
    command.arg("--json");
    let mut bench = Process::start_with_read_mode(command, ReadMode::OneLine);
    eventually("an interval", || {
        request_progress(&bench)?;
        if bench.out.text().is_empty() { Err("none yet".to_owned()) } else { Ok(()) }
    });
    assert_eq!(bench.wait_for_exit().code(), Some(0));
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
    let server = serving(&[]);
    let ages = "500000000000y";
    let mut command = bench_command(server.addr, &["--conns", "1", "--json", "--duration", ages, "--timeout", ages]);
    command.arg("--frame").arg("raw");
    let mut bench = Process::start(command);
    wait_for_seconds(&bench, 0.0);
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
    let server = serving(&[]);
    let addr = server.addr.to_string();
    let bench = |conns: &str, more: &[&str]| {
        run_until_reply(|| {
            let mut command = with_file_limit(200);
            command
                .args(["bench", &addr, "--json", "--duration", "100ms", "--conns", conns])
                .args(NO_WARM_UP)
                .args(more);
            command
        })
    };
    bench("137", &[]).expect(2).expect_stderr(&["--conns 137", "(136)", "ulimit -n"]);
    let fits = |conns, more: &[&str]| {
        eventually("a run for which the machine was fast enough", || match bench(conns, more) {
            result if result.stderr.contains("no reply arrived in the measured time") => Err(result.stderr),
            result => {
                assert!(result.expect(0).json().get("first_error").is_none());
                Ok(())
            }
        });
    };
    fits("136", &[]);
    bench("69", &["--rate", "1000"]).expect(2).expect_stderr(&["--conns 69", "(68)", "ulimit -n"]);
    fits("68", &["--rate", "1000"]);
}

#[test]
fn connections_share_one_copy_of_large_message() {
    let server = serving(&[]);
    let mut command =
        bench_command(server.addr, &["--conns", "40", "--size", "8MiB", "--window", "2", "--duration", "1h"]);
    command.arg("--json");
    let bench = Process::start(command);
    eventually("messages", || {
        let interval = wait_for_seconds(&bench, 0.0);
        if interval["ops"].as_u64() >= Some(1) { Ok(()) } else { Err(interval) }
    });
    let peak = peak_memory(&bench);
    assert!(peak < 100 << 20, "{peak} bytes");
}
