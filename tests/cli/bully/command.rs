//! Tests that `bully-elect` runs the user's command only on the leader, even if a node or the process that supervises the command fails.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use netbelt_os::lock::Mutex;
use serde_json::Value;
use tempfile::TempDir;

use crate::common::electors::{self, Electors};
use crate::common::system::{parent_of, proc};
use crate::common::{Process, Server, bully_elect, data_dir, eventually, has, program_dir, run, signal, write_script};
use crate::pool::{finds_daemons, without_warning};

/// Timing options with enough slack for a busy machine.
const TIMES: [&str; 6] = ["--heartbeat", "150ms", "--timeout", "3s", "--grace", "600ms"];

/// Timing options for a single node, whose guard must respond within the timeout.
const LONG_TIMES: [&str; 6] = ["--heartbeat", "100ms", "--timeout", "5s", "--grace", "200ms"];
/// The `--timeout` value in [`TIMES`].
const TIMEOUT: Duration = Duration::from_secs(3);

/// The programs that [`write_command`] uses.
const COMMAND_NEEDS: [&str; 3] = ["bash", "flock", "setsid"];

/// Writes the test command into `dir` and returns its path.
///
/// Each run of the command appends a `begin` line with its node id and term to the file `log`. If another run or one of its children is
/// still alive, the new run also appends a `clash` line. In even terms, a run starts a child that leaves the process group and ignores
/// SIGTERM.
fn write_command(dir: &Path) -> (TempDir, PathBuf) {
    let programs = program_dir();
    let path = programs.path().join("command.sh");
    let text = format!(
        r#"#!/bin/bash
exec 9>>{dir}/lock
flock -n 9 || echo "clash $NETBELT_ID $NETBELT_TERM" >>{dir}/log
echo "begin $NETBELT_ID $NETBELT_TERM $NETBELT_LEADER" >>{dir}/log
if [ $((NETBELT_TERM % 2)) = 0 ]; then
    (setsid bash -c 'trap "" TERM HUP; while :; do sleep 0.1; done' &)
fi
while :; do sleep 0.1; done
"#,
        dir = dir.display()
    );
    write_script(&path, &text);
    (programs, path)
}

/// Returns the node id and term of each instance of the command that has started.
fn started_instances(dir: &Path) -> Vec<(u64, u64)> {
    let log = fs::read_to_string(dir.join("log")).unwrap_or_default();
    let number = |word: Option<&str>| word.and_then(|word| word.parse().ok()).unwrap_or_else(|| panic!("{log}"));
    let line = |line: &str| {
        let mut words = line.split(' ').skip(1);
        let id = number(words.next());
        let term = number(words.next());
        let leader = number(words.next());
        assert_eq!(id, leader);
        (id, term)
    };
    log.lines().filter(|line| line.starts_with("begin")).map(line).collect()
}

/// Counts the instances of the command that started while another instance was running.
fn clashes(dir: &Path) -> usize {
    let log = fs::read_to_string(dir.join("log")).unwrap_or_default();
    log.lines().filter(|line| line.starts_with("clash")).count()
}

/// Measures the longest time for which the operating system did not run this process.
struct StallMeter {
    longest: Arc<Mutex<Duration>>,
    /// Dropping this sender stops the measuring thread.
    _keep_alive: mpsc::Sender<()>,
}

impl StallMeter {
    fn start() -> Self {
        let (runs, ends) = mpsc::channel::<()>();
        let longest = Arc::new(Mutex::new(Duration::ZERO));
        let found = Arc::clone(&longest);
        #[expect(clippy::disallowed_methods, reason = "how long this process stood still")]
        std::thread::spawn(move || {
            let mut before = Instant::now();
            while ends.recv_timeout(Duration::from_millis(10)) == Err(mpsc::RecvTimeoutError::Timeout) {
                let now = Instant::now();
                let mut longest = found.lock();
                *longest = longest.max(now - before);
                before = now;
            }
        });
        Self { longest, _keep_alive: runs }
    }

    /// Returns the longest stall since the previous call.
    fn take_longest_stall(&self) -> Duration {
        std::mem::take(&mut *self.longest.lock())
    }
}

/// Returns the live processes whose environment or command line contains `dir`. Excludes the test process itself.
fn processes_of(dir: &Path) -> Vec<String> {
    let needle = dir.to_str().unwrap();
    let all = fs::read_dir(proc("")).unwrap().flatten().filter_map(|entry| {
        let pid: u32 = entry.file_name().to_str()?.parse().ok()?;
        let read = |what: &str| fs::read(entry.path().join(what)).ok();
        let process_text = String::from_utf8_lossy(&[read("cmdline")?, read("environ")?].concat()).replace('\0', " ");
        let stat = String::from_utf8_lossy(&read("stat")?).into_owned();
        let is_zombie = stat.rsplit_once(')').is_some_and(|(_, rest)| rest.trim_start().starts_with('Z'));
        (process_text.contains(needle) && pid != std::process::id() && !is_zombie)
            .then(|| format!("{pid}: {}", process_text.chars().take(200).collect::<String>()))
    });
    all.collect()
}

/// A seeded random number generator that chooses the fault of each round.
struct Dice(u64);

impl Dice {
    fn below(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }

    /// Returns `count` items from repeated shuffles of the given slice, so that all items occur about equally often.
    fn shuffled_cycles<T: Copy>(&mut self, of: &[T], count: usize) -> Vec<T> {
        let mut all = Vec::new();
        while all.len() < count {
            let mut bag = of.to_vec();
            while !bag.is_empty() {
                let drawn = usize::try_from(self.below(bag.len() as u64)).unwrap();
                all.push(bag.swap_remove(drawn));
            }
        }
        all.truncate(count);
        all
    }
}

/// Waits until a new instance of the command runs on the leader. `before` is the number of instances that started earlier.
#[track_caller]
fn wait_for_next_command(electors: &Electors, before: usize, what: &str) {
    eventually(&format!("a command after: {what}"), || {
        let instances = started_instances(electors.dir());
        let Some((id, term)) = instances.get(before..).and_then(<[_]>::last).copied() else {
            return Err(format!("{instances:?}"));
        };
        let status = electors.status(id).map_err(|error| error.to_string())?;
        let command = &status["command"];
        match command["pid"].as_u64() {
            Some(_) if command["term"] == term && status["role"] == "leader" => Ok(()),
            Some(_) | None => Err(format!("{instances:?}: {status}")),
        }
    });
}

/// A fault to inject at the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Stop,
    KillGuard,
    StopGuard,
    End,
    KillCommand,
    Cut,
}

/// Injects one fault per round and checks that two commands never run at once.
///
/// `NETBELT_ROUNDS` sets the number of rounds; the default is one round per fault. With leases (a quorum), two commands at once always
/// fail the test. Without leases, they are tolerated in a round during which the test computer stalled.
fn never_two_at_once(flags: &[&str], faults: &[Fault], check: fn(&[(u64, u64)])) {
    if !finds_daemons() || !has(&COMMAND_NEEDS) {
        return;
    }
    let seed = std::env::var("NETBELT_SEED").ok().map_or(1, |seed| seed.parse().expect("a number"));
    let rounds = std::env::var("NETBELT_ROUNDS").ok().map_or(faults.len(), |rounds| rounds.parse().expect("a number"));
    let has_leases = !flags.contains(&"--no-quorum");
    let electors = Electors::of(3, &[&TIMES[..], &["--take-over", "--stop-timeout", "1s"], flags].concat());
    let (_programs, command) = write_command(electors.dir());
    let mut electors = electors.with_command(&[command.to_str().unwrap()]).started();
    let stall_meter = StallMeter::start();
    let mut clashed = 0;
    let mut skipped = 0;
    let best = electors.ids().into_iter().max().unwrap();
    let mut dice = Dice(seed);
    wait_for_next_command(&electors, 0, "the start");
    let schedule = dice.shuffled_cycles(faults, rounds);
    let is_scheduled = |fault| schedule.contains(fault);
    assert!(rounds < faults.len() || faults.iter().all(is_scheduled), "each has its round: {schedule:?}");
    for (round, fault) in schedule.into_iter().enumerate() {
        // The node with the highest id takes over after every fault.
        let pid = eventually(&format!("{best} to take over, round {round}"), || {
            let instances = started_instances(electors.dir());
            let status = electors.status(best).map_err(|error| error.to_string())?;
            let pid = status["command"]["pid"].as_u64().ok_or_else(|| status.to_string())?;
            let last = instances.last().copied().unwrap_or_default();
            if last.0 == best && status["command"]["term"] == last.1 { Ok(pid) } else { Err(format!("{instances:?}")) }
        });
        let before = started_instances(electors.dir()).len();
        let others: Vec<_> = electors.ids().into_iter().filter(|id| *id != best).collect();
        let guard = parent_of(pid).expect("the guard is its parent");
        let name = format!("round {round}, {fault:?}");
        match fault {
            Fault::Kill => electors.kill(best),
            Fault::Stop => electors.node(best).process.signal("STOP"),
            Fault::KillGuard => signal(guard, "KILL"),
            Fault::StopGuard => signal(guard, "STOP"),
            Fault::Cut => electors.cut(best, &others),
            Fault::End => assert_eq!(electors.stop(best), Some(0), "{name}"),
            Fault::KillCommand => {
                // `bully-elect` exits with the exit status of its command.
                signal(u32::try_from(pid).unwrap(), "KILL");
                assert_eq!(electors.node_mut(best).process.wait_for_exit().code(), Some(128 + 9), "{name}");
                electors.kill(best);
                // After a failed run, the node would not take over.
                let _ = fs::remove_file(electors.dir().join(format!("{best}.bully/failed-runs")));
            }
        }
        wait_for_next_command(&electors, before, &name);
        check(&started_instances(electors.dir()));
        match fault {
            Fault::Stop => electors.node(best).process.signal("CONT"),
            Fault::Cut => electors.cut(best, &[]),
            Fault::Kill | Fault::End | Fault::KillCommand => electors.start(best),
            // After a failed run, the node would not take over.
            Fault::KillGuard | Fault::StopGuard => {
                assert_eq!(electors.stop(best), Some(0), "{name}");
                electors.start(best);
            }
        }
        let longest_stall = stall_meter.take_longest_stall();
        let is_slow = !has_leases && longest_stall > TIMEOUT / 2;
        skipped += usize::from(is_slow);
        let all = clashes(electors.dir());
        assert!(
            all == clashed || is_slow,
            "two at once, {name}; the machine stood still for {longest_stall:?} at most"
        );
        clashed = all;
    }
    eprintln!("{rounds} rounds, seed {seed}; {skipped} do not count, since the machine stood still");
    for id in electors.ids() {
        assert_eq!(electors.stop(id), Some(0));
    }
    let left = processes_of(electors.dir());
    assert!(left.is_empty(), "{left:#?}");
    let instances = started_instances(electors.dir());
    assert!(instances.len() > rounds, "{instances:?}");
    check(&instances);
}

fn assert_tokens_grow(instances: &[(u64, u64)]) {
    assert!(instances.windows(2).all(|pair| pair[0].1 < pair[1].1), "tokens grow: {instances:?}");
}

#[test]
#[ignore = "slow"]
fn commands_never_overlap_in_quorum_mode() {
    use Fault::{Cut, End, Kill, KillCommand, KillGuard, Stop, StopGuard};
    let faults = [Kill, Stop, KillGuard, StopGuard, Cut, End, KillCommand];
    never_two_at_once(&[], &faults, assert_tokens_grow);
}

/// This test injects no partitions, because they allow two leaders with `--no-quorum`. Terms are not checked: they may repeat after a kill.
#[test]
#[ignore = "slow"]
fn commands_never_overlap_in_classic_mode() {
    use Fault::{End, Kill, KillCommand, KillGuard, Stop, StopGuard};
    let faults = [Kill, Stop, KillGuard, StopGuard, End, KillCommand];
    never_two_at_once(&["--no-quorum"], &faults, |_| {});
}

#[test]
fn all_command_processes_exit_if_node_is_killed() {
    if !finds_daemons() || !has(&COMMAND_NEEDS) {
        return;
    }
    let electors = Electors::of(1, &[&electors::TIMES[..], &["--quorum"]].concat());
    let (_programs, command) = write_command(electors.dir());
    let mut electors = electors.with_command(&[command.to_str().unwrap()]).started();
    for round in 0..2 {
        wait_for_next_command(&electors, round, "a start");
        electors.kill(1);
        assert_eq!(clashes(electors.dir()), 0);
        eventually("the end of all", || {
            let left = processes_of(electors.dir());
            if left.is_empty() { Ok(()) } else { Err(format!("{left:#?}")) }
        });
        electors.start(1);
    }
}

pub(super) fn single_elector(command: &[&str]) -> std::process::Command {
    let mut elect = bully_elect();
    elect.args(["--id", "7", "--listen", "127.0.0.1:0"]).args(LONG_TIMES).arg("--").args(command);
    elect
}

#[test]
fn node_forwards_exit_code_and_output_of_command() {
    let script = "echo \"$NETBELT_ID $NETBELT_LEADER $NETBELT_TERM\"; exit 42";
    let result = run(single_elector(&["sh", "-c", script])).expect(42);
    let term: u64 = result.stdout.strip_prefix("7 7 ").unwrap().trim_end().parse().unwrap();
    result.expect_stderr(&[
        "bully-elect 7 ready on 127.0.0.1:",
        &format!("7 leads, term {term}"),
        "command started",
        &format!("ended by itself, term {term}: exit code 42"),
    ]);
    assert_eq!(run(single_elector(&["true"])).expect(0).stdout, "");
    let mut quiet = bully_elect();
    quiet.args(["--id", "7", "--listen", "127.0.0.1:0", "--quiet", "--", "sh", "-c", "echo out; echo err >&2"]);
    let quiet = run(quiet).expect(0);
    assert_eq!((quiet.stdout.as_str(), without_warning(&quiet.stderr).as_str()), ("out\n", "err\n"));
    run(single_elector(&["sh", "-c", "kill -9 $$"])).expect(128 + 9).expect_stderr(&["signal 9"]);
    run(single_elector(&["no-such-command-here"]))
        .expect(127)
        .expect_stderr(&["cannot run no-such-command-here: command not found"]);
    run(single_elector(&["/etc/passwd"])).expect(126).expect_stderr(&["cannot run /etc/passwd: it is not executable"]);
}

#[test]
fn node_kills_orphaned_processes_before_it_exits() {
    if !finds_daemons() || !has(&["bash", "setsid"]) {
        return;
    }
    let dir = data_dir();
    let marker = dir.path().join("marker");
    let script = format!("(setsid sh -c 'trap \"\" TERM; sleep 1000 # {}' &) ; exit 3", marker.display());
    run(single_elector(&["bash", "-c", &script])).expect(3);
    assert_eq!(processes_of(dir.path()), Vec::<String>::new());
}

#[test]
fn option_restart_reruns_command_after_it_exits() {
    let dir = data_dir();
    let mut command = bully_elect();
    command.args(["--id", "7", "--listen", "127.0.0.1:0", "--json", "--restart"]).args(LONG_TIMES);
    // The script has no children. With a pending SIGCHLD, a shell dies of SIGTERM only when it runs, and SIGKILL can come first.
    let script = r#"cd "$0"; for run in 1 2; do [ -e $run ] || { : >$run; exit; }; done; : >3; exec sleep 1000"#;
    command.args(["--", "sh", "-c", script]).arg(dir.path());
    let mut process = Process::start(command);
    let is = |event: &Value, name: &str| event["event"] == name;
    eventually("the third start", || {
        let starts = process.out.events().iter().filter(|event| is(event, "command_started")).count();
        if starts == 3 && dir.path().join("3").exists() { Ok(()) } else { Err(process.out.text()) }
    });
    process.signal("TERM");
    assert_eq!(process.wait_for_exit().code(), Some(0));
    let events = process.out.events();
    let ends: Vec<_> = events.iter().filter(|event| is(event, "command_ended")).collect();
    let by: Vec<_> = ends.iter().map(|end| end["by"].as_str().unwrap()).collect();
    assert_eq!(by, ["itself", "itself", "elector"], "{events:?}");
    assert_eq!((&ends[0]["exit"], &ends[2]["signal"]), (&0.into(), &15.into()));
}

#[test]
fn command_fails_to_start_if_interpreter_is_missing() {
    let dir = program_dir();
    let script = dir.path().join("service");
    write_script(&script, "#!/no/such/interpreter\n");
    let script = script.to_str().unwrap();
    let result = run(single_elector(&[script])).expect(126);
    let result =
        result.expect_stderr(&["cannot run", script, "the file exists, but the interpreter in its #! line does not"]);
    assert!(!result.stderr.contains("command started"), "{}", result.stderr);
}

#[test]
fn leader_steps_down_if_its_command_cannot_start() {
    let electors = Electors::of(2, &[&TIMES[..], &["--restart", "--no-quorum", "--take-over"]].concat());
    let programs = program_dir();
    let service = programs.path().join("service");
    let mut electors = electors.with_command(&[service.to_str().unwrap()]);
    let write = |interpreter: &str| write_script(&service, &format!("#!{interpreter}\nexec sleep 1000\n"));
    write("/bin/sh");
    electors.start(1);
    electors.node(1).process.out.event("command_started");
    // Node 2 has the higher id and takes over, but the interpreter is missing when it starts the command.
    write("/no/such/interpreter");
    electors.start(2);
    electors.node(2).process.err.line_with("cannot run");
    let down = eventually("2 to make way", || {
        let events = electors.node(2).process.out.events();
        let lost = events.iter().find(|event| event["event"] == "step_down").cloned();
        lost.ok_or_else(|| format!("{events:?}"))
    });
    assert_eq!(down["reason"], "command-lost");
    write("/bin/sh");
    eventually("1 to run it again", || {
        let status = electors.status(1).map_err(|error| error.to_string())?;
        if status["command"]["pid"].is_u64() { Ok(()) } else { Err(status.to_string()) }
    });
}

#[test]
fn json_option_redirects_command_output_to_stderr() {
    let mut command = bully_elect();
    command.args(["--id", "7", "--listen", "127.0.0.1:0", "--json", "--", "sh", "-c", "printf out; printf err >&2"]);
    let result = run(command).expect(0);
    let events: Vec<Value> =
        result.stdout.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}"))).collect();
    assert!(events.iter().all(|event| event["event"].is_string()), "{events:?}");
    assert_eq!(events.last().unwrap()["event"], "step_down");
    result.expect_stderr(&["out", "err"]);
}

#[test]
fn leader_steps_down_if_command_supervisor_is_killed() {
    let mut command = bully_elect();
    command.args(["--id", "7", "--listen", "127.0.0.1:0", "--json"]).args(LONG_TIMES).args(["--", "sleep", "1000"]);
    let mut process = Process::start(command);
    let started = process.out.event("command_started");
    signal(parent_of(started["pid"].as_u64().unwrap()).expect("the guard"), "KILL");
    assert_eq!(process.out.event("step_down")["reason"], "command-lost");
    process.signal("TERM");
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

/// Behind a firewall, a node may be able to open connections but unable to accept any. If the leader yielded to such a node, the leader's
/// command would start and stop endlessly.
#[test]
fn leader_does_not_yield_to_unreachable_node() {
    let command = ["sh", "-c", "echo $NETBELT_ID >>log; exec sleep 1000"];
    let mut electors = Electors::of(3, &electors::TIMES).with_flag("--take-over").with_command(&command).started();
    electors.wait_for(3);
    electors.kill(3);
    electors.wait_for(2);
    let log = || fs::read_to_string(electors.dir().join("log")).unwrap_or_default();
    eventually("the command of 2", || if log().ends_with("2\n") { Ok(()) } else { Err(log()) });
    let before = log();
    let anywhere = ([127, 0, 0, 1], 0).into();
    let _unreachable = Server::start(electors.invocation_at(3, anywhere));
    // Node 3 requests the leadership in its heartbeats, but no peer can connect to it. Wait until the leader logs that it ignores node 3.
    eventually("that the leader ignores the node", || {
        let log = electors.node(2).process.err.text();
        if log.contains("so it ignores the messages of 3") { Ok(()) } else { Err(log) }
    });
    assert_eq!(log(), before, "2 leads all the time");
}
