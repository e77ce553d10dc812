use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::*;

const SCRIPT: &str = "echo; read line; exit 3";

/// Returns a running shell, which exits when its stdin closes.
fn shell() -> Child {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", SCRIPT]).env_clear().env("A", "b").current_dir("/usr").process_group(0);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    child
}

#[test]
fn repeated_list_of_younger_processes_has_each_new_child() {
    if has_list() {
        for _ in 0..3 {
            let mut child = shell();
            let all = list_younger(|entry, variables| (entry.pid, variables.to_vec())).unwrap();
            assert!(
                has_children()
                    && all
                        .iter()
                        .any(|(pid, its)| *pid == Pid::from_child(&child) && (its == b"A=b\0" || !crate::IS_LINUX))
            );
            child.kill().and_then(|()| child.wait()).unwrap();
        }
    }
}

#[test]
fn portable_list_describes_a_child_and_omits_its_zombie() {
    if !has_list() {
        return assert_eq!(list(|entry, _| entry), None);
    }
    let mut child = shell();
    let pid = Pid::from_child(&child);
    let (entry, variables) = portable::read(pid).unwrap();
    assert_eq!((entry.parent.cast_unsigned(), entry.group), (std::process::id(), pid.as_raw_pid()));
    assert!(variables == b"A=b\0" || !crate::IS_LINUX);
    assert!(portable::list(|entry, _| entry).unwrap().contains(&entry));
    let line = format!("/bin/sh\0-c\0{SCRIPT}\0").into_bytes();
    assert!(portable::command_lines(None, Owner::ThisUser).contains(&(pid, line)));
    assert_eq!(portable::working_directory(pid), Some("/usr".into()));
    assert!(portable::tasks().is_some_and(|tasks| tasks.of_user > tasks.of_this_process));

    Entry { start_time: u64::MAX, ..entry }.signal(Signal::KILL).unwrap(); // another process with this ID
    drop(child.stdin.take());
    waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).unwrap();
    assert_eq!((portable::read(pid), peek_exit(pid).unwrap()), (None, Some(Exit::Code(3))));
    child.wait().unwrap();
}

#[test]
fn shell_reports_the_ignored_signals() {
    for shell in ["/bin/sh", "/bin/bash"].into_iter().filter(|shell| Path::new(shell).exists()) {
        let mut outer = Command::new("/bin/sh");
        outer.args(["-c", r#"trap '' HUP QUIT TSTP USR1; exec "$@""#, "sh", shell]);
        let mut ignored = portable::ignored_by(outer);
        ignored.retain(|signal| *signal != Signal::INT); // depends on how the tests were started
        assert_eq!(ignored, [Signal::HUP, Signal::QUIT, Signal::TSTP, Signal::USR1], "{shell}");
    }
}

#[test]
fn received_descriptor_is_closed_on_exec() {
    let (sender, receiver) = UnixStream::pair().unwrap();
    send_descriptor(sender.as_fd(), File::open("/dev/null").unwrap().as_fd()).unwrap();
    assert_eq!(rustix::io::fcntl_getfd(receive_descriptor(receiver.as_fd()).unwrap()), Ok(FdFlags::CLOEXEC));
    drop(sender);
    assert!(receive_descriptor(receiver.as_fd()).is_none());
}
