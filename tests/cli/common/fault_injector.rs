//! Uses strace to make system calls fail or to delay them.

use std::process::{Command, Stdio};

use super::{Process, TestNode};

/// An strace process that injects faults into the system calls of a node until this value is dropped.
pub(crate) struct FaultInjector(pub(crate) Process);

impl FaultInjector {
    /// Attaches strace to every thread of the node, with `-e inject=<injection>`. Returns `None` if strace is missing or cannot attach.
    pub(crate) fn attach(node: &TestNode, injection: &str) -> Option<Self> {
        if !Command::new("strace").arg("--version").stdout(Stdio::null()).status().is_ok_and(|status| status.success())
        {
            crate::common::skip("strace");
            return None;
        }
        let mut command = Command::new("strace");
        command.args([
            "-f",
            "-o",
            "/dev/null",
            "-e",
            &format!("inject={injection}"),
            "-p",
            &node.process.pid().to_string(),
        ]);
        let process = Process::start(command);
        let first_line = process.err.line_with("strace");
        if !first_line.contains("attached") {
            crate::common::skip(format!("permission to use ptrace ({first_line})"));
            return None;
        }
        Some(Self(process))
    }
}
