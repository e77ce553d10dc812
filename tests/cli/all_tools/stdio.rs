//! Tests with standard streams in non-blocking mode, which Node.js and CI runners often set.

use std::io::{self, Read, Write};
use std::process::{Child, Command, Stdio};
use std::{fs, thread};

use rustix::io::ioctl_fionbio;

use crate::common::system::{proc, process_state};
use crate::common::{Server, eventually, netsim, raft_ctl, run, tcp_echo, udp_listen, udp_send, worker_pool};

fn with(mut command: Command, arguments: &[&str]) -> Command {
    command.args(arguments);
    command
}

/// Waits until the child has exited or has a thread in `poll`. Where the kernel does not show that, waits until the child sleeps.
fn wait_until_blocked(child: &Child) {
    eventually("a read or write that blocks", || {
        let was_asleep = matches!(process_state(child.id()), Some('S' | 'I'));
        let threads = fs::read_dir(proc(format!("{}/task", child.id()))).into_iter().flatten().flatten();
        let calls = threads.filter_map(|thread| fs::read_to_string(thread.path().join("wchan")).ok());
        let calls: Vec<_> = calls.filter(|call| call != "0").collect();
        let polls =
            calls.iter().any(|call| call.contains("poll") && !call.contains("ep_poll") && !call.contains("epoll"));
        let is_blocked = polls || (calls.is_empty() && was_asleep);
        if is_blocked || process_state(child.id()) == Some('Z') { Ok(()) } else { Err(calls.join(" ")) }
    });
}

/// Runs a command with its output going to a non-blocking pipe that is initially full. Returns the output and the exit code.
fn through_full_pipe(mut command: Command) -> (String, Option<i32>) {
    let (mut reader, mut writer) = io::pipe().unwrap();
    ioctl_fionbio(&writer, true).unwrap();
    while writer.write(&[0; 4096]).is_ok() {}
    let mut child = command.stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer).spawn().unwrap();
    drop(command);
    wait_until_blocked(&child);
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    (text.trim_start_matches('\0').to_owned(), child.wait().unwrap().code())
}

#[test]
fn no_output_is_lost_if_non_blocking_pipe_is_full() {
    let commands: [fn() -> Command; 7] = [
        || with(worker_pool(), &["-k", "seq", ":::", "30000", "5"]),
        || with(worker_pool(), &["-k", "--shell", "seq {} >&2; false", ":::", "30000", "5"]),
        || with(worker_pool(), &["--line-buffer", "seq", ":::", "30000"]),
        || with(netsim(), &["raft", "--seed", "1", "--until", "2s", "--trace", "-", "--quiet"]),
        || with(tcp_echo(), &["--help"]),
        || with(raft_ctl(), &["--no-such-option"]),
        || with(udp_listen(), &["--append"]),
    ];
    thread::scope(|scope| {
        for command in commands {
            scope.spawn(move || {
                let wanted = run(command());
                let (text, code) = through_full_pipe(command());
                assert_eq!(
                    (text.len(), code),
                    (wanted.stdout.len() + wanted.stderr.len(), wanted.code),
                    "{:?}",
                    command()
                );
            });
        }
    });
}

#[test]
fn tools_wait_for_input_on_non_blocking_stdin() {
    let echo = Server::start(with(tcp_echo(), &["serve", "--json", "--listen", "127.0.0.1:0"]));
    let udp = Server::start(with(udp_listen(), &["--json", "--listen", "127.0.0.1:0"]));
    let commands = [
        (with(worker_pool(), &["echo"]), "late\n"),
        (with(tcp_echo(), &["send", &echo.addr.to_string()]), "late\n"),
        (with(udp_send(), &[&udp.addr.to_string(), "--json"]), r#""bytes":4"#),
    ];
    thread::scope(|scope| {
        for (mut command, wanted) in commands {
            scope.spawn(move || {
                let (reader, mut writer) = io::pipe().unwrap();
                ioctl_fionbio(&reader, true).unwrap();
                let child = command.stdin(reader).stdout(Stdio::piped()).spawn().unwrap();
                wait_until_blocked(&child);
                writer.write_all(b"late\n").unwrap();
                drop(writer);
                let child_output = child.wait_with_output().unwrap();
                assert!(
                    child_output.status.success() && String::from_utf8_lossy(&child_output.stdout).contains(wanted),
                    "{command:?}: {child_output:?}"
                );
            });
        }
    });
}
