//! Tests remote jobs (`-S`) against two real sshd servers, `a` and `b`, each in its own network namespace.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;

use netbelt_os::SWITCH;
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::common::net::Net;
use crate::common::{Process, executable, inside, program_dir, run, signal, write_script};

const SSHD: &str = "/usr/sbin/sshd";
const HOSTS: [(u8, &str); 2] = [(2, "a"), (3, "b")];

/// A test network of three machines: one runs `worker-pool`, and two are SSH hosts. Jobs can read their host's name from `$WHERE`.
struct Farm {
    _servers: Vec<Process>,
    net: Net,
    dir: TempDir,
}

impl Farm {
    /// Starts the hosts, and adds `config` to the ssh client configuration. Returns `None` if the test must be skipped.
    fn start(config: &str) -> Option<Self> {
        if !Path::new(SSHD).exists() {
            crate::common::skip("openssh-server");
            return None;
        }
        let net = Net::of(3, &["pool", "a", "b"])?;
        let dir = program_dir();
        let at = dir.path().display();
        fs::create_dir_all("/run/sshd").unwrap();
        let mut keygen = Command::new("ssh-keygen");
        keygen.args(["-q", "-t", "ed25519", "-N", "", "-f", &format!("{at}/key")]);
        run(keygen).expect(0);
        let public = fs::read_to_string(format!("{at}/key.pub")).unwrap();
        fs::write(format!("{at}/known"), format!("a,b {public}")).unwrap();
        let client = format!(
            "{config}\nIdentityFile {at}/key\nUserKnownHostsFile {at}/known\nKexAlgorithms curve25519-sha256\n"
        );
        fs::write(format!("{at}/config"), client).unwrap();
        fs::create_dir(format!("{at}/bin")).unwrap();
        write_script(&dir.path().join("bin/ssh"), &format!("#!/bin/sh\nexec /usr/bin/ssh -F {at}/config \"$@\"\n"));
        let switch = u8::from(netbelt_os::is_portable());
        let server = |(number, host): (u8, &str)| {
            fs::create_dir(format!("{at}/{host}")).unwrap();
            symlink(executable("worker-pool"), format!("{at}/{host}/worker-pool")).unwrap();
            let settings = format!(
                "HostKey {at}/key\nAuthorizedKeysFile {at}/key.pub\nStrictModes no\nPidFile none\n\
                 SetEnv {SWITCH}={switch} WHERE={host} HOME={at}/{host} PATH={at}/{host}:/usr/bin:/bin\n"
            );
            fs::write(format!("{at}/{host}.config"), settings).unwrap();
            let mut sshd = Command::new(SSHD);
            sshd.args(["-D", "-e", "-f", &format!("{at}/{host}.config")]);
            let server = Process::start(net.on(number, &system::with_proc(sshd)));
            server.err.line_with("Server listening");
            server
        };
        Some(Self { _servers: HOSTS.map(server).into(), net, dir })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns a command that runs `worker-pool` on machine 1 of the test network. The jobs run in the test directory.
    fn pool(&self, arguments: &[&str]) -> Command {
        let mut command = pool(&[&["--workdir", "."], arguments].concat());
        command.current_dir(self.dir.path()).env("WHERE", "here");
        command.env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.path("bin").display()));
        self.net.on(1, &command)
    }

    fn run(&self, arguments: &[&str]) -> ProcessResult {
        run(self.pool(arguments))
    }

    /// Returns the PID of the sshd process that serves the pool on `host`. Works only after a job has run [`HANG`] on that host.
    fn session(&self, host: &str) -> u32 {
        let agent = &pids(&self.path(&format!("agent.{host}")), 1)[0];
        let sshd = system::parent_of(agent).unwrap();
        assert!(fs::read_to_string(system::proc(format!("{sshd}/comm"))).unwrap().starts_with("sshd"));
        sshd
    }

    /// Returns the job number, host and exit value of each line in the job log, sorted by job number.
    fn log(&self) -> Vec<(u32, String, String)> {
        let log = fs::read_to_string(self.path("log")).unwrap();
        let lines = log.lines().skip(1).map(|line| line.split('\t').collect::<Vec<_>>());
        let mut lines: Vec<_> =
            lines.map(|line| (line[0].parse().unwrap(), line[1].to_owned(), line[6].to_owned())).collect();
        lines.sort();
        lines
    }
}

/// A job script that hangs on the first attempt, after it has started a daemon. It appends three PIDs to the file `pids`: its own, the
/// daemon's, and that of the remote `worker-pool`.
const HANG: &str =
    "if mkdir first.{}; then echo $PPID > agent.$WHERE; setsid sleep 1000 & echo $$ $! $PPID >> pids; wait; fi 2>&-";

fn wait_for_exit(mut process: Process) -> ProcessResult {
    ProcessResult { code: process.wait_for_exit().code(), stdout: process.out.text(), stderr: process.err.text() }
}

#[test]
#[ignore = "slow"]
fn each_job_is_logged_once_despite_lost_connections() {
    let Some(farm) = Farm::start("ServerAliveInterval 2") else { return };
    let jobs = std::env::var("REMOTE_JOBS").map_or(1000, |jobs| jobs.parse().unwrap());
    fs::write(farm.path("jobs"), seq(jobs)).unwrap();
    let script = format!("case $((({{}} - 1) / 4)) in {}) {HANG};; esac; echo {{}}", jobs / 8);
    let arguments = ["-S", "a/2,b/2", "-a", "jobs", "--retries", "3", "--joblog", "log", "--json", "--shell", &script];
    let process = Process::start(farm.pool(&arguments));
    let hanging = pids(&farm.path("pids"), 12);
    signal(farm.session("a"), "KILL");
    let cut_off = farm.session("b");
    farm.net.cut(3);
    let result = wait_for_exit(process).expect(0).expect_stderr(&[
        "lost the connection to a",
        "connected to a again",
        "lost the connection to b",
    ]);
    wait_until_all_exit(&hanging);
    signal(cut_off, "KILL"); // this sshd would otherwise run until its TCP connection times out
    let (done, summary) = jobs_and_summary(&result);
    assert!(done.iter().all(|job| job["stdout"] == format!("{}\n", job["job"])));
    assert_eq!(
        (&summary["ok"], &summary["lost"], &summary["lost_hosts"]),
        (&jobs.into(), &0.into(), &json!(["a", "b"]))
    );
    let log = farm.log();
    assert!(log.iter().map(|(number, _, exit)| (*number, exit.as_str())).eq((1..=jobs).map(|number| (number, "0"))));
    assert_eq!(log.iter().map(|(_, host, _)| host.as_str()).collect::<BTreeSet<_>>(), ["a", "b"].into());
}

#[test]
#[ignore = "slow"]
fn interrupted_jobs_can_be_rerun_after_host_disconnects() {
    let Some(farm) = Farm::start("") else { return };
    let with = |option| ["-S", "a/2", option, "--joblog", "log", "--shell", HANG, ":::", "x", "y"];
    let process = Process::start(farm.pool(&with("--resume")));
    let hanging = pids(&farm.path("pids"), 6);
    signal(farm.session("a"), "KILL");
    wait_for_exit(process)
        .expect(1)
        .expect_stderr(&["job 2 (y) on a: lost", "0 of 2 jobs succeeded, 2 lost; lost jobs: 1, 2; lost hosts: a"]);
    wait_until_all_exit(&hanging);
    assert_eq!(farm.log(), [1, 2].map(|number| (number, "a".to_owned(), "255".to_owned())));
    farm.run(&with("--resume-failed")).expect(0);
    assert_eq!(farm.log().len(), 4);
}

#[test]
#[ignore = "slow"]
fn pool_fails_when_all_hosts_are_lost() {
    let Some(farm) = Farm::start("") else { return };
    let process = Process::start(farm.pool(&["-S", "a/1", "--json", "--shell", HANG, ":::", "x", "y"]));
    pids(&farm.path("pids"), 3);
    fs::remove_file(farm.path("a/worker-pool")).unwrap();
    signal(farm.session("a"), "KILL");
    let (jobs, summary) = jobs_and_summary(&wait_for_exit(process).expect(1));
    assert_eq!(
        (&jobs[0]["status"], &summary["lost_jobs"], &summary["not_started"]),
        (&"lost".into(), &json!([1]), &1.into())
    );
}

#[test]
#[ignore = "slow"]
fn options_behave_the_same_remotely_and_locally() {
    let Some(farm) = Farm::start("") else { return };
    fs::write(farm.path("a/.bashrc"), "printf 'welcome\\nno newline'").unwrap();
    let large = "head -c 3000000 /dev/zero | tr '\\0' {}; echo {} >&2";
    let cases: [&[&str]; 7] = [
        &["-k", "--tag", "printf", "<%s>", ":::", "$(touch pwned)", "a  'b\" \\", "", "*\n;"],
        &["-k", "--shell", large, ":::", "x", "y"],
        &["--line-buffer", "--tag", "--shell", "seq 100000; printf {}", ":::", "x"],
        &["-k", "--timeout", "300ms", "--shell", ":::", "sleep 1000"],
        &["--shell", ":::", "kill -9 $$"],
        &["no-such-command", ":::", "x"],
        &[
            "--halt",
            "now",
            "-k",
            "--shell",
            ":::",
            "touch up; sleep 1000",
            "until rm up 2>&-; do sleep .1; done; exit 3",
        ],
    ];
    for arguments in cases {
        let [here, there] = [["-j", "2"], ["-S", "a/2"]].map(|place| farm.run(&[&place, arguments].concat()));
        assert_eq!(
            (there.code, there.stderr.replace(") on a:", "):").replace("worker-pool: waiting for a\n", "")),
            (here.code, here.stderr),
            "{arguments:?}"
        );
        assert!(there.stdout == here.stdout, "{arguments:?}");
    }
}

#[test]
#[ignore = "slow"]
fn jobs_are_distributed_over_all_hosts() {
    let Some(farm) = Farm::start("") else { return };
    let together = "echo $WHERE >> all; until [ $(wc -l < all) = 5 ]; do sleep .1; done; echo $WHERE # {}";
    let (jobs, _) = jobs_and_summary(
        &run_with(farm.pool(&["-S", "a,b/1,:", "-j2", "--json", "--shell", together]), seq(5)).expect(0),
    );
    let mut places: Vec<_> =
        jobs.iter().map(|job| format!("{} {}", job["host"], job["stdout"]).replace('"', "")).collect();
    places.sort();
    assert_eq!(places, [r": here\n", r": here\n", r"a a\n", r"a a\n", r"b b\n"]);
    run_with(farm.pool(&["-S", "a/2,b/1", "--retries", "1", "--shell", "[ $WHERE = b ] # {}"]), seq(6)).expect(0);

    let mut bash = Command::new("bash");
    bash.args(["-c", r#"show() { echo "$WHERE $1"; }; export -f show; exec "$@""#, "bash"]);
    assert_eq!(run(inside(bash, &farm.pool(&["-S", "b", "show", ":::", "$x y"]))).expect(0).stdout, "b $x y\n");
}

#[test]
#[ignore = "slow"]
fn host_without_the_program_leaves_the_jobs_to_others() {
    let Some(farm) = Farm::start("") else { return };
    write_script(&farm.path("b/step"), "#!/bin/sh\nsleep 0.05\n");
    let direct = run_with(farm.pool(&["-S", "a/2,b/2", "--json", "step"]), seq(12)).expect(0);
    let (jobs, _) = jobs_and_summary(&direct.expect_stderr(&["a: cannot run step: command not found"]));
    assert!(jobs.len() == 12 && jobs.iter().all(|job| job["host"] == "b" && job["attempts"] == 1), "{jobs:?}");

    for command in [&["--shell", "step {}"][..], &["nice", "step"]] {
        let wrapped = run_with(farm.pool(&[&["-S", "a/2,b/2", "--json"], command].concat()), seq(40)).expect(1);
        let (jobs, _) = jobs_and_summary(&wrapped.expect_stderr(&["a: 3 jobs in a row exited with 126 or 127"]));
        let failed = jobs.iter().filter(|job| job["host"] == "a").count();
        assert!(jobs.len() == 40 && (3..=4).contains(&failed), "{jobs:?}");
    }

    let chosen = farm.run(&["-S", "a/1,b/1", "--json", "{}", ":::", "step", "nowhere", "step", "true"]).expect(1);
    let exits: Vec<_> = jobs_and_summary(&chosen).0.iter().map(|job| job["exit"].clone()).collect();
    assert_eq!(exits, [0, 127, 0, 0]);
    let nowhere = run_with(farm.pool(&["-S", "a/2,b/2", "--json", "nowhere"]), seq(9)).expect(1);
    assert_eq!(jobs_and_summary(&nowhere).1["failed"], 9);
}

#[test]
#[ignore = "slow"]
fn host_file_and_variables_reach_the_job_despite_remote_command() {
    let Some(farm) = Farm::start("RemoteCommand tmux attach\nRequestTTY force\nStdinNull yes") else { return };
    fs::write(farm.path("hosts"), "# the farm\r\n\r\n1/b # small\r\n").unwrap();
    let script = r#"echo "$WHERE $PARALLEL_SEQ $PARALLEL_JOBSLOT $SENT $KEPT" # {}"#;
    let mut env = Command::new("env");
    env.args(["SENT=$(a) 'b\n", "KEPT=secret"]);
    let command = farm.pool(&["--slf", "hosts", "--env", "SENT", "--shell", script, ":::", "x", "y"]);
    assert_eq!(run(inside(env, &command)).expect(0).stdout, "b 1 1 $(a) 'b\n \nb 2 1 $(a) 'b\n \n");

    farm.run(&["-S", "a", "--env", "UNSET", "true"]).expect(2).expect_stderr(&["--env UNSET", "not set"]);
    for (text, message) in [("# none\n", "names no host"), ("a\nssh -p 22 b\n", "hosts, line 2")] {
        fs::write(farm.path("hosts"), text).unwrap();
        farm.run(&["--sshloginfile", "hosts", "true"]).expect(2).expect_stderr(&[message]);
    }
}

/// Returns a `worker-pool` in `dir` whose `ssh` starts the agent on this machine, and appends the host to the file `dialled`.
fn pool_with_fake_ssh(dir: &Path, arguments: &[&str]) -> Command {
    let ssh =
        "#!/bin/sh\n[ \"$1\" = -G ] && exit\nshift $(($# - 2))\necho \"$1\" >>dialled\nexec \"$AGENT\" --remote\n";
    write_script(&dir.join("ssh"), ssh);
    let mut command = pool(arguments);
    command.current_dir(dir).env("AGENT", executable("worker-pool"));
    command.env("PATH", format!("{}:/usr/bin:/bin", dir.display()));
    command
}

#[test]
fn script_without_interpreter_line_runs_here_and_on_a_host() {
    let dir = program_dir();
    write_script(&dir.path().join("plain"), "[[ $1 ]] && echo lost &>/dev/null && echo \"$1\"\nexit 3\n");
    write_script(&dir.path().join("binary"), "\x7fELF\0\ntouch ran\n");
    for host in [":", "web"] {
        let go = |program| run(pool_with_fake_ssh(dir.path(), &["-S", host, program, ":::", "a  $b"])).expect(1);
        for program in ["./plain", "plain"] {
            assert_eq!(go(program).expect_stderr(&["exit code 3"]).stdout, "a  $b\n");
        }
        go("./binary").expect_stderr(&["cannot run ./binary: Exec format error"]);
    }
    assert!(!dir.path().join("ran").exists());
}

#[test]
fn interrupted_remote_job_runs_again() {
    for victim in [0, 1] {
        let dir = program_dir();
        fifo(&dir.path().join("gate"));
        let script = "trap 'exit 1' TERM; [ -e pids ] || { echo $$ $PPID > pids; read _ <> gate; }; echo {}";
        let arguments = ["-S", "web", "--joblog", "log", "--resume", "--shell", script, ":::", "x"];
        let process = Process::start(pool_with_fake_ssh(dir.path(), &arguments));
        let job_and_agent = pids(&dir.path().join("pids"), 2);
        process.signal("INT");
        process.err.line_with("no new jobs start");
        signal(job_and_agent[victim].parse().unwrap(), "TERM");
        wait_for_exit(process).expect(130);
        assert_eq!(run(pool_with_fake_ssh(dir.path(), &arguments)).expect(0).stdout, "x\n");
    }
}

#[test]
fn repeated_host_gets_one_connection_and_one_share_of_jobs() {
    let dir = program_dir();
    fs::write(dir.path().join("hosts"), "a\nb/9\n".repeat(500) + "b/2\nb\n").unwrap();
    let together = "echo >> all; until [ $(wc -l < all) -ge 3 ]; do sleep .01; done # {}";
    let command = pool_with_fake_ssh(dir.path(), &["-S", "a", "--slf", "hosts", "-j1", "--json", "--shell", together]);
    let (jobs, _) = jobs_and_summary(&run_with(command, seq(6)).expect(0));
    assert_eq!(jobs.iter().filter_map(|job| job["worker"].as_u64()).max(), Some(3));
    assert_eq!(sorted(&fs::read_to_string(dir.path().join("dialled")).unwrap()), ["a", "b"]);
}

#[test]
fn results_of_a_remote_job_arrive_while_it_runs() {
    let dir = program_dir();
    let script = "echo {}; until [ -s 1 ]; do sleep .01; done; printf end";
    run(pool_with_fake_ssh(dir.path(), &["-S", "web", "--results", "{#}", "--shell", script, ":::", "x"])).expect(0);
    assert_eq!(fs::read(dir.path().join("1")).unwrap(), b"x\nend");
}

#[test]
fn ungrouped_output_of_a_remote_job_arrives_while_it_runs() {
    let dir = program_dir();
    fifo(&dir.path().join("gate"));
    let arguments = ["-S", "web", "-u", "--shell", "echo {}; read _ < gate; printf end", ":::", "x"];
    let process = Process::start(pool_with_fake_ssh(dir.path(), &arguments));
    process.out.line_with("x");
    open_gate(&dir.path().join("gate"));
    assert_eq!(wait_for_exit(process).expect(0).stdout, "x\nend");
}

#[test]
fn tilde_in_workdir_is_the_home_on_the_host() {
    let dir = program_dir();
    let home = dir.path().canonicalize().unwrap().join("home");
    fs::create_dir_all(home.join("sub")).unwrap();
    let ssh = format!("#!/bin/sh\n[ \"$1\" = -G ] || HOME={} exec \"$AGENT\" --remote\n", home.display());
    write_script(&dir.path().join("ssh"), &ssh);
    for (workdir, expected) in [("~", home.clone()), ("~/sub", home.join("sub"))] {
        let mut command = pool(&["-S", "web", "--wd", workdir, "realpath", ":::", "."]);
        command.current_dir(&dir).env("AGENT", executable("worker-pool"));
        command.env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()));
        assert_eq!(run(command).expect(0).stdout, format!("{}\n", expected.display()));
    }
}

/// The stand-in for ssh behaves like a jump host: it drops the first login to each host, and notes how many logins are open.
#[test]
fn logins_at_a_jump_host_are_limited_and_repeated() {
    if !crate::common::has(&["setsid"]) {
        return;
    }
    let dir = program_dir();
    let ssh = r#"#!/bin/sh
[ "$1" = -G ] && exec echo proxyjump jump
shift $(($# - 2))
echo "$1" >>dialled
[ "$1" = locked ] && { printf 'Permission denied\nConnection closed by UNKNOWN\n' >&2; exit 255; }
mkdir "seen.$1" 2>&- && { echo 'kex_exchange_identification: Connection closed by remote host' >&2; exit 255; }
touch "open/$1"; sleep 0.2; ls open | wc -l >>counts; rm "open/$1"
exec "$AGENT" --remote
"#;
    write_script(&dir.path().join("ssh"), ssh);
    fs::create_dir(dir.path().join("open")).unwrap();
    let hosts: String = (1..=14).map(|number| format!("web{number}/1,")).collect();
    let mut command = pool(&["-S", &format!("{hosts}locked"), "--json", "true", ":::", "x"]);
    command.current_dir(&dir).env("AGENT", executable("worker-pool"));
    command.env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()));
    let mut detached = Command::new("setsid"); // with a terminal, a refused login is repeated with a prompt
    detached.arg("--wait");
    assert_eq!(jobs_and_summary(&run(inside(detached, &command)).expect(0)).1["lost_hosts"], json!(["locked"]));
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    assert!(read("counts").lines().all(|open| open.trim().parse::<u32>().unwrap() <= 6), "{}", read("counts"));
    assert_eq!(read("dialled").matches("locked").count(), 1);
}

#[test]
#[ignore = "slow"]
fn pool_can_copy_its_binary_to_remote_host() {
    let Some(farm) = Farm::start("") else { return };
    let echo = |options: &[&str]| farm.run(&[options, &["--joblog", "log", "--resume", "echo", ":::", "x"]].concat());
    fs::remove_file(farm.path("a/worker-pool")).unwrap();
    echo(&["-S", "a,b"]).expect(5).expect_stderr(&["a has no worker-pool", "--resume --bring echo ::: x"]);
    for other in ["exit 2", r#"echo '{"event":"ready","version":"9.9","processors":1}'"#] {
        write_script(&farm.path("a/worker-pool"), &format!("#!/bin/sh\n{other}\n"));
        echo(&["-S", "a"]).expect(5).expect_stderr(&["worker-pool on a is", "--bring"]);
    }
    echo(&["-S", "pool"]).expect(3).expect_stderr(&["cannot connect to pool", "Connection refused"]);
    echo(&["-S", "-oProxyCommand=x"]).expect(2).expect_stderr(&["cannot begin with -"]);
    assert!(!farm.path("log").exists());
    assert_eq!(
        echo(&["-S", "a,pool", "--bring"]).expect(0).expect_stderr(&["cannot connect to pool", "is not used"]).stdout,
        "x\n"
    );
    let copies: Vec<_> =
        fs::read_dir(farm.path("a/.cache/netbelt")).unwrap().map(|copy| copy.unwrap().path()).collect();
    assert_eq!(copies.len(), 1);
    write_script(&copies[0], "#!/bin/sh\nkill -SEGV $$\n");
    assert_eq!(farm.run(&["-S", "a", "--bring", "echo", ":::", "mended"]).expect(0).stdout, "mended\n");
}

#[test]
#[ignore = "slow"]
fn remote_jobs_react_to_signals_like_local_jobs() {
    let Some(farm) = Farm::start("") else { return };
    fifo(&farm.path("gate"));
    let mut command = farm.pool(&["-S", "a/1", "--shell", "echo $$ > begun; read _ < gate; echo {}", ":::", "x", "y"]);
    command.process_group(0);
    let process = Process::start(command);
    pids(&farm.path("begun"), 1);
    let group = rustix::process::Pid::from_raw(process.pid().cast_signed()).unwrap();
    rustix::process::kill_process_group(group, rustix::process::Signal::INT).unwrap();
    process.err.line_with("no new jobs start");
    open_gate(&farm.path("gate"));
    assert_eq!(wait_for_exit(process).expect(130).stdout, "x\n");

    let mut process = Process::start(farm.pool(&["-S", "a", "--shell", HANG, ":::", "x"]));
    let hanging = pids(&farm.path("pids"), 3);
    process.kill();
    wait_until_all_exit(&hanging);
}

#[test]
#[ignore = "slow"]
fn slow_ssh_login_does_not_disconnect_other_hosts() {
    let Some(farm) = Farm::start("ServerAliveInterval 2\nServerAliveCountMax 2") else { return };
    fs::write(farm.path("b/.bashrc"), "sleep 7").unwrap();
    let result =
        farm.run(&["-S", "a/1,b/1", "--json", "echo", ":::", "x", "y"]).expect(0).expect_stderr(&["waiting for "]);
    assert_eq!(jobs_and_summary(&result).1["lost_hosts"], json!([]));
}

#[test]
#[ignore = "slow"]
fn unstarted_job_is_not_reported_lost_if_host_disconnects() {
    let Some(farm) = Farm::start("") else { return };
    let script = format!("[ {{}} = y ] || {HANG}");
    let process =
        Process::start(farm.pool(&["-S", "a/2", "--delay", "4s", "--json", "--shell", &script, ":::", "x", "y"]));
    pids(&farm.path("pids"), 3);
    signal(farm.session("a"), "KILL");
    assert_eq!(jobs_and_summary(&wait_for_exit(process).expect(1)).1["lost_jobs"], json!([1]));
}

#[test]
fn start_up_file_of_the_login_is_not_read_again() {
    let Some(farm) = Farm::start("") else { return };
    fs::write(farm.path("a/.bashrc"), "export WHERE=login BASH_ENV=~/.bashrc SHELL=/bin/zsh; cd /; echo welcome")
        .unwrap();
    let result = farm.run(&["-S", "a", "--env", "WHERE", "ls {}; echo $WHERE", ":::", "known"]);
    assert_eq!(result.expect(0).stdout, "known\nhere\n");
    write_script(&farm.path("a/zsh"), "#!/bin/sh\necho $1 $2\n");
    assert_eq!(farm.run(&["-S", "a", "--shell=zsh", "true", ":::", "x"]).expect(0).stdout, "-f -c\n");
}

#[test]
fn started_job_never_moves_to_another_host() {
    let dir = program_dir();
    let arguments = ["-S", "a/1,b/1,c/1", "--workdir", ".", "echo {} >>ledger; misspelt-program", ":::", "x"];
    run(pool_with_fake_ssh(dir.path(), &arguments)).expect(1).expect_stderr(&["exit code 127"]);
    assert_eq!(fs::read_to_string(dir.path().join("ledger")).unwrap(), "x\n");
}
