//! Tests of the socket through which commands reach `sync-peer run`.

use std::fs::{self, File, Permissions};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use socket2::{Domain, SockAddr, Socket, Type};

use super::{Folder, save, sync};
use crate::common::mount::Mount;
use crate::common::{Server, copy_program, inside, run, skip, sync_peer};

fn status(dir: &Path) -> Value {
    sync(&["status", dir.to_str().unwrap(), "--json"]).expect(0).json()
}

/// Starts peer 0 with a directory in the place of its socket file, which has the same effect as a disk without sockets.
fn start_without_socket_file(folder: &Folder) -> Server {
    fs::create_dir(folder.dir(0).join(".sync/control")).unwrap();
    folder.start(0, &[])
}

fn socket_name(dir: &Path) -> String {
    let record: Value = serde_json::from_slice(&fs::read(dir.join(".sync/control.json")).unwrap()).unwrap();
    record["name"].as_str().unwrap().to_owned()
}

fn socket_address(dir: &Path) -> String {
    format!("{}{}", if netbelt_os::has_linux_calls() { "\0" } else { "/tmp/" }, socket_name(dir))
}

#[test]
fn commands_reach_process_on_exfat() {
    let folder = Folder::of(2);
    let Some(mount) = Mount::exfat(&folder.home.path().join("disk")) else { return };
    folder.move_to(1, &mount);
    save(&folder.dir(0), &[("a", "1")]);
    let b = folder.dir(1);
    let first = folder.start(0, &[]);
    for _ in 0..2 {
        let mut second = folder.start(1, &[&first]);
        sync(&["wait", b.to_str().unwrap()]).expect(0);
        assert_eq!(status(&b)["trusts"][0]["connected"], true);
        second.process.kill();
        assert_eq!(status(&b)["running"], false);
    }
}

#[test]
fn commands_reach_process_in_directory_with_long_path() {
    let home = tempfile::tempdir().unwrap();
    let deep = home.path().join("d".repeat(200)).join("e".repeat(200));
    fs::create_dir_all(&deep).unwrap();
    for has_socket_file in [true, false] {
        let folder = Folder::in_directory(1, &deep);
        let _peer = if has_socket_file { folder.start(0, &[]) } else { start_without_socket_file(&folder) };
        let link = folder.home.path().join("link");
        symlink(folder.dir(0), &link).unwrap();
        assert!([folder.dir(0), link].iter().all(|dir| status(dir)["settled"].is_boolean()));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn commands_and_peers_are_accepted_after_shortage_of_descriptors() {
    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

    let folder = Folder::of(2);
    let a = folder.dir(0);
    let first = folder.start(0, &[]);
    first.process.out.event("scan");
    assert_eq!(status(&a)["running"], true); // the listeners read the limit when they start
    let pid = Pid::from_raw(first.process.pid() as i32);
    let normal = getrlimit(Resource::Nofile);
    prlimit(pid, Resource::Nofile, Rlimit { current: Some(3), ..normal }).unwrap();
    let mut wait = sync_peer();
    wait.arg("wait").arg(&a).args(["--timeout", "3m"]);
    let mut wait = crate::common::Process::start(wait);
    first.process.err.line_with("cannot accept connections");
    let _second = folder.start(1, &[&first]);
    crate::common::eventually("both listeners to fail", || {
        let log = first.process.err.text();
        if log.matches("cannot accept connections").count() >= 2 { Ok(()) } else { Err(log) }
    });
    prlimit(pid, Resource::Nofile, normal).unwrap();
    assert!(wait.wait_for_exit().success(), "{}", wait.err.text());
    assert_eq!(status(&a)["trusts"][0]["connected"], true);
}

#[test]
fn unreachable_process_is_not_reported_as_stopped() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let mut first = folder.start(0, &[]);
    fs::remove_file(a.join(".sync/control")).unwrap();
    let dir = a.to_str().unwrap();
    let why = "but cannot be reached";
    let text = sync(&["status", dir]).expect(0).stdout;
    assert!(text.contains(why) && !text.contains("not running"), "{text}");
    let now = status(&a);
    assert!(now["running"] == true && now["unreachable"].is_string(), "{now}");
    sync(&["wait", dir]).expect(3).expect_stderr(&[why]);
    sync(&["wait", dir, "--timeout", "100ms"]).expect(3).expect_stderr(&[why]);
    sync(&["top", dir]).expect(3).expect_stderr(&[why]);
    sync(&["untrust", dir, &folder.ids[1]]).expect(3).expect_stderr(&[why, "the change is saved"]);
    sync(&["gc", dir]).expect(6).expect_stderr(&["another sync-peer process uses"]);
    first.process.kill();
    assert_eq!(status(&a)["running"], false);
}

#[test]
fn other_user_cannot_command_process_without_socket_file() {
    let has_tools = ["setpriv", "python3"].iter().all(|tool| Command::new(tool).arg("--version").output().is_ok());
    if !rustix::process::geteuid().is_root() || !has_tools {
        return skip("root, util-linux and python3");
    }
    let folder = Folder::of(1);
    let a = folder.dir(0);
    let _first = start_without_socket_file(&folder);
    let as_user = |uid: u32, inner: &Command| {
        let mut command = Command::new("setpriv");
        command.args([format!("--reuid={uid}"), format!("--regid={uid}")]).arg("--clear-groups");
        run(inside(command, inner))
    };
    let script = r#"
import socket, sys
s = socket.socket(socket.AF_UNIX)
try:
    s.connect(sys.argv[1].replace("@", "\0"))
    s.sendall(b'{"ask":"status"}\n')
    print("answered" if s.recv(1) else "closed")
except (ConnectionError, PermissionError):
    print("closed")
"#;
    let mut ask = Command::new("python3");
    ask.args(["-c", script, &socket_address(&a).replace('\0', "@")]).env("PATH", "/usr/local/bin:/usr/bin:/bin");
    assert_eq!([0, 65534].map(|uid| as_user(uid, &ask).expect(0).stdout), ["answered\n", "closed\n"]);

    // On a disk without permissions, the other user can read .sync.
    if !crate::common::can_run_temporary_programs() {
        return;
    }
    assert!(Command::new("chmod").args(["-R", "a+rX"]).arg(folder.home.path()).status().unwrap().success());
    let program = folder.home.path().join("sync-peer");
    copy_program(Path::new(sync_peer().get_program()), &program);
    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    as_user(65534, Command::new(program).arg("top").arg(&a)).expect(3).expect_stderr(&["belongs to user 0"]);
}

#[test]
fn command_sends_nothing_to_program_that_took_the_socket_name() {
    let folder = Folder::of(1);
    let a = folder.dir(0);
    start_without_socket_file(&folder).process.kill();
    let name = socket_name(&a);
    let _ = fs::remove_file(socket_address(&a)); // an abstract name has no file
    let impostor = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
    impostor.bind(&SockAddr::unix(socket_address(&a)).unwrap()).unwrap();
    impostor.listen(128).unwrap();
    let impostor = UnixListener::from(OwnedFd::from(impostor));
    impostor.set_nonblocking(true).unwrap();
    assert_eq!(status(&a)["running"], false);
    assert!(impostor.accept().is_err());

    // The directory is locked, and the listener is not the recorded user.
    let other_user = rustix::process::geteuid().as_raw() + 1;
    let record = json!({ "name": name, "uid": other_user, "is_file": !netbelt_os::has_linux_calls() });
    fs::write(a.join(".sync/control.json"), record.to_string()).unwrap();
    let lock = File::open(a.join(".sync/lock")).unwrap();
    lock.lock().unwrap();
    assert!(status(&a)["unreachable"].is_string());
    let (mut connection, _) = impostor.accept().unwrap();
    assert_eq!(std::io::read_to_string(&mut connection).unwrap(), "");
    lock.unlock().unwrap();
    let _second = folder.start(0, &[]);
    assert!(status(&a)["settled"].is_boolean(), "the taken name does not block the next process");
}
