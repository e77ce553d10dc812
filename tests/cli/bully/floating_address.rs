//! Tests of `scripts/floating-address.sh`, with stand-ins for `ip` and `arping` that log their arguments.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::common::{Server, bully_elect, eventually, program_dir, run, write_script};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/floating-address.sh");
const RENEWAL: &str = "ip address replace 192.0.2.100/32 dev eth7 valid_lft 1 preferred_lft 1\n";
const DELETION: &str = "ip address del 192.0.2.100/32 dev eth7\n";

fn with_stand_ins(mut command: Command, dir: &Path) -> Command {
    for program in ["ip", "arping"] {
        write_script(&dir.join(program), &format!("#!/bin/sh\necho {program} \"$@\" >>{program}.log\n"));
    }
    command.env("PATH", format!("{}:{}", dir.display(), std::env::var("PATH").unwrap())).current_dir(dir);
    command
}

#[test]
fn address_is_renewed_until_service_has_finished() {
    let dir = program_dir();
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap_or_default();
    let service =
        "trap 'until [ -e finish ]; do sleep 0.05; done; exit 9' TERM; echo >up; while :; do sleep 0.05; done";
    let mut command = bully_elect();
    command.args([
        "--id",
        "1",
        "--listen",
        "127.0.0.1:0",
        "--json",
        "--",
        SCRIPT,
        "eth7",
        "192.0.2.100",
        "sh",
        "-c",
        service,
    ]);
    let mut node = Server::start(with_stand_ins(command, dir.path()));
    eventually("the service", || {
        let is_up = !read("up").is_empty() && read("arping.log").contains("-I eth7 192.0.2.100");
        if is_up { Ok(()) } else { Err(node.process.err.text()) }
    });
    node.process.signal("TERM");
    node.process.out.event("command_stopping");
    let wanted = read("ip.log").matches(RENEWAL).count() + 3;
    eventually("renewals after SIGTERM", || {
        if read("ip.log").matches(RENEWAL).count() >= wanted { Ok(()) } else { Err(read("ip.log")) }
    });
    fs::write(dir.path().join("finish"), "").unwrap();
    assert_eq!(node.process.out.event("command_ended")["exit"], 9);
    assert_eq!(node.process.wait_for_exit().code(), Some(0));
    assert!(read("ip.log").ends_with(DELETION), "{}", read("ip.log"));
}

#[test]
fn script_rejects_wrong_arguments() {
    let dir = program_dir();
    for arguments in
        [&["eth7", "192.0.2.100"][..], &["eth7", "192.0.2.100/24", "true"], &["eth7", "2001:db8::1", "true"]]
    {
        let mut command = Command::new(SCRIPT);
        command.args(arguments);
        run(with_stand_ins(command, dir.path())).expect(2).expect_stderr(&["floating-address.sh"]);
    }
    assert!(!dir.path().join("ip.log").exists());
}
