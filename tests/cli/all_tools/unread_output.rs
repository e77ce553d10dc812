//! A server keeps serving while its log is not read, and a node also while its stdout is not.

use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Write};
use std::process::{Child, Command, Stdio};

use rustix::fs::{OFlags, fcntl_setfl};

use crate::common::{eventually, executable, http, run, signal};

/// Returns a pipe that has no room, and whose writer blocks.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = std::io::pipe().unwrap();
    fcntl_setfl(&writer, OFlags::NONBLOCK).unwrap();
    for size in [4096, 1] {
        while writer.write(&vec![b'x'; size]).is_ok() {}
    }
    fcntl_setfl(&writer, OFlags::empty()).unwrap();
    (reader, writer)
}

#[test]
fn node_with_full_pipes_starts_serves_and_stops() {
    for (tool, id) in [("raft-node", "n1"), ("replica-node", "n1"), ("bully-elect", "1")] {
        let dir = tempfile::tempdir().unwrap();
        let (_reader, writer) = full_pipe();
        let mut command = Command::new(executable(tool));
        command.args(["--id", id, "--listen", "127.0.0.1:0", "--ready-file", "ready", "--json", "-v"]);
        command.current_dir(&dir).stdout(writer.try_clone().unwrap()).stderr(writer);
        let mut node = Guard(command.spawn().unwrap());
        let ready = eventually("the ready file", || std::fs::read(dir.path().join("ready")));
        let addr =
            serde_json::from_slice::<serde_json::Value>(&ready).unwrap()["addr"].as_str().unwrap().parse().unwrap();
        eventually("a leader", || match http::get(addr, "/leader") {
            Ok(response) if response.status == 200 => Ok(()),
            other => Err(format!("{other:?}")),
        });
        signal(node.0.id(), "TERM");
        let status = eventually("the end", || node.0.try_wait().unwrap().ok_or("it runs"));
        assert_eq!(status.code(), Some(0), "{tool}");
    }
}

#[test]
fn server_with_a_full_log_serves_and_stops() {
    let dir = tempfile::tempdir().unwrap();
    let mut init = Command::new(executable("sync-peer"));
    init.arg("init").arg(dir.path());
    run(init).expect(0);
    for (tool, start) in [("tcp-echo", &["serve"][..]), ("sync-peer", &["run", ".", "--no-discovery"])] {
        let (_reader, writer) = full_pipe();
        let mut command = Command::new(executable(tool));
        command.args(start).args(["--listen", "127.0.0.1:0", "--json", "-vv"]);
        let mut server = Guard(command.current_dir(&dir).stdout(Stdio::piped()).stderr(writer).spawn().unwrap());
        let mut lines = BufReader::new(server.0.stdout.take().unwrap()).lines().map(Result::unwrap);
        let ready = lines.find(|line| line.contains(r#""event":"ready""#)).unwrap();
        let addr =
            serde_json::from_str::<serde_json::Value>(&ready).unwrap()["addr"].as_str().unwrap().parse().unwrap();
        let mut client = http::Http::connect(addr).unwrap();
        client.send("no greeting of a peer\n").unwrap();
        client.finish_sending().unwrap();
        drop(client.until_closed());
        signal(server.0.id(), "TERM");
        let status = eventually("the end", || server.0.try_wait().unwrap().ok_or("it runs"));
        assert_eq!(status.code(), Some(0), "{tool}");
    }
}

struct Guard(Child);

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
