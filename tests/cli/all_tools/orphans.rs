//! Tests that a killed test program leaves no child processes running.

use std::process::Command;

use crate::common::Process;
use crate::pool::wait_until_all_exit;

#[test]
#[ignore = "killed_test_program_leaves_no_process runs it"]
fn child_outside_its_group_is_started() {
    let mut command = Command::new("sh");
    command.args(["-c", "setsid sleep 1000 & echo child $!; wait"]);
    let mut process = Process::start(command);
    eprintln!("{}", process.out.line_with("child "));
    process.wait_for_exit();
}

#[test]
fn killed_test_program_leaves_no_process() {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "all_tools::orphans::child_outside_its_group_is_started", "--nocapture"]);
    let mut program = Process::start(command);
    let line = program.err.line_with("child ");
    let pid = line.rsplit(' ').next().unwrap().to_owned();
    program.kill();
    wait_until_all_exit(&[pid]);
}
