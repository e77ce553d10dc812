//! Crashes a node before each call that changes a file. After each crash, the node must start, and have all acknowledged writes.
//!
//! Each sweep runs in both layouts, with a kill and with a power cut. `crash_at.c` counts the calls.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::etcd_command::{ANY, etcd, tool};
use crate::common::mount::Mount;
use crate::common::system::{can_show_proc, has_linux_kernel, with_proc};
use crate::common::{Process, TestNode, data_dir, eventually, has, http, inside, program_dir, run, skip};

const CRASHED: i32 = 99;

/// A node with the `--data-dir` `data` in the directory `disk`.
struct Bench {
    /// Set for power cuts.
    mount: Option<Mount>,
    home: TempDir,
    crash_at: PathBuf,
    is_etcd: bool,
    flags: &'static str,
    point: usize,
    acknowledged: Vec<String>,
}

impl Bench {
    fn disk(&self) -> PathBuf {
        self.home.path().join("disk")
    }

    fn server(&self) -> Command {
        let disk = self.disk();
        let flags = self.flags;
        if self.is_etcd {
            etcd(
                &disk,
                &format!("--name n1 --data-dir data --listen-client-urls {ANY} --listen-peer-urls {ANY} {flags}"),
            )
        } else {
            tool("raft-node", &disk, &format!("--id n1 --data-dir data --listen 127.0.0.1:0 {flags}"))
        }
    }

    fn restore(&self) -> Command {
        let (name, line) =
            if self.is_etcd { ("etcdutl", "snapshot restore --name") } else { ("raft-node", "restore --id") };
        tool(name, &self.disk(), &format!("{line} n1 --data-dir data {}", self.home.path().join("backup").display()))
    }

    /// Runs `script` on the disk, and makes the result durable.
    fn prepare(&self, script: &str) {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("{script}; sync -f ."), env!("CARGO_MANIFEST_DIR")]).current_dir(self.disk());
        run(command).expect(0);
    }

    fn start_doomed(&self, command: &Command) -> Process {
        let mut outer = Command::new(&self.crash_at);
        outer.arg(self.point.to_string()).arg(self.mount.as_ref().map_or(Path::new(""), |mount| &mount.0));
        Process::start(with_proc(inside(outer, command)))
    }

    /// Returns true if the process has crashed. Otherwise it must have succeeded.
    fn has_crashed(&self, mut process: Process) -> bool {
        let code = process.wait_for_exit().code();
        assert!([Some(0), Some(CRASHED)].contains(&code), "{code:?} at point {}: {}", self.point, process.err.text());
        self.mount.iter().for_each(Mount::mount_again);
        code == Some(CRASHED)
    }

    /// Starts the node, sends it the `requests`, and stops it. Returns true if it has crashed on the way.
    fn serve_doomed(&mut self, requests: &[&str]) -> bool {
        let mut process = self.start_doomed(&self.server());
        let ready = eventually("a ready line or a crash", || {
            let ready = process.out.events().into_iter().find(|event| event["event"] == "ready");
            if ready.is_some() || process.has_exited() { Ok(ready) } else { Err(process.err.text()) }
        });
        if let Some(ready) = ready {
            let addr = ready["addr"].as_str().unwrap().parse().unwrap();
            for (number, path) in requests.iter().enumerate() {
                let key = format!("{}-{number}", self.point);
                let body = if *path == "/kv" { http::set_body(&key, "kept") } else { String::new() };
                let Ok(response) = http::send_request(addr, "POST", &format!("{path}?timeout=60s"), &body) else {
                    break;
                };
                response.expect(200);
                self.acknowledged.extend((*path == "/kv").then_some(key));
            }
            let pid = rustix::process::Pid::from_raw(ready["pid"].as_i64().unwrap() as i32).unwrap();
            if !process.has_exited() {
                let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM); // it may just have crashed
            }
        }
        self.has_crashed(process)
    }

    fn check(&self) {
        let started = TestNode::try_start(self.server());
        let mut node = started.unwrap_or_else(|why| panic!("no start after point {}: {why}", self.point));
        node.set("later", "1");
        let keys = http::listing(node.addr, "").unwrap();
        let lost: Vec<_> = self.acknowledged.iter().filter(|key| !keys.contains_key(*key)).collect();
        assert!(lost.is_empty(), "point {} has lost {lost:?}", self.point);
        assert_eq!(self.disk().join("data/member/snap").is_file(), self.is_etcd);
        assert!(node.stop().success());
    }
}

/// Raises the point of the crash until `work` ends without one, which it reports by returning false.
fn sweep(flags: &'static str, work: fn(&mut Bench) -> bool) {
    if !has_linux_kernel("ptrace") || !can_show_proc() || !has(&["cc"]) {
        return;
    }
    let programs = program_dir();
    let crash_at = programs.path().join("crash_at");
    let mut cc = Command::new("cc");
    cc.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/raft/crash_at.c")).arg("-o").arg(&crash_at);
    run(cc).expect(0);
    if !Command::new(&crash_at).args(["1", "", "true"]).status().unwrap().success() {
        return skip("permission to use ptrace");
    }
    for (cuts_power, is_etcd) in [(false, false), (false, true), (true, false), (true, true)] {
        let home = data_dir();
        fs::create_dir(home.path().join("disk")).unwrap();
        let mount = if cuts_power { Mount::ext4(&home.path().join("disk")) } else { None };
        if cuts_power && mount.is_none() {
            return;
        }
        let crash_at = crash_at.clone();
        let mut bench = Bench { mount, home, crash_at, is_etcd, flags, point: 0, acknowledged: Vec::new() };
        loop {
            bench.point += 1;
            let has_crashed = work(&mut bench);
            bench.check();
            if !has_crashed {
                break;
            }
        }
        eprintln!("{} points (power cut: {cuts_power}, etcd: {is_etcd})", bench.point - 1);
        assert!(bench.point > 5, "the calls are counted");
    }
}

#[test]
#[ignore = "slow"]
fn first_start_survives_a_crash_at_each_point() {
    sweep("", |bench| {
        bench.prepare("rm -rf data");
        bench.acknowledged.clear();
        bench.serve_doomed(&["/kv", "/kv"])
    });
}

#[test]
#[ignore = "slow"]
fn restart_and_clean_stop_survive_a_crash_at_each_point() {
    sweep("", |bench| {
        if bench.point == 1 {
            bench.check();
        }
        bench.serve_doomed(&["/kv", "/kv"])
    });
}

#[test]
#[ignore = "slow"]
fn compaction_survives_a_crash_at_each_point() {
    sweep("", |bench| {
        if bench.point == 1 {
            bench.check();
        }
        bench.serve_doomed(&["/kv", "/snapshot", "/kv", "/snapshot", "/kv"])
    });
}

#[test]
#[ignore = "slow"]
fn upgrade_survives_a_crash_at_each_point() {
    sweep("--moved", |bench| {
        let place = if bench.is_etcd { "mkdir data; mv n1 data/member" } else { "mv n1 data" };
        bench.prepare(&format!(
            r#"rm -rf data; tar --no-same-owner -xzf "$0/tests/data/raft-node-1/data.tar.gz"; {place}"#
        ));
        bench.acknowledged = ["colour", "order", "tail"].map(str::to_owned).into();
        bench.serve_doomed(&["/kv", "/kv", "/snapshot", "/kv"])
    });
}

#[test]
#[ignore = "slow"]
fn restore_and_its_first_start_survive_a_crash_at_each_point() {
    fn prepare(bench: &mut Bench) {
        let backup = bench.home.path().join("backup");
        fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/raft-node-2/whole.backup"), backup).unwrap();
        bench.prepare("rm -rf data");
        bench.acknowledged = ["colour", "order", "tail"].map(str::to_owned).into();
    }
    sweep("", |bench| {
        prepare(bench);
        let has_crashed = bench.has_crashed(bench.start_doomed(&bench.restore()));
        if has_crashed {
            // A directory that counts as not empty must be complete.
            let again = run(bench.restore());
            assert!(again.code == Some(0) || again.stderr.contains("not empty"), "{again:?}");
        }
        has_crashed
    });
    sweep("", |bench| {
        prepare(bench);
        run(bench.restore()).expect(0);
        bench.serve_doomed(&["/kv"])
    });
}
