//! The settings with which a node guards its command.

use std::time::Duration;

use super::args::{Args, NAME};
use crate::guard::command::CommandSpec;

pub(super) fn command_spec(args: &Args) -> Option<CommandSpec> {
    let config = args.config();
    (!args.command.is_empty()).then(|| CommandSpec {
        tool: NAME,
        command: args.command.clone(),
        variables: ["NETBELT_ID", "NETBELT_LEADER"].map(|name| (name, args.id.0.to_string())).into(),
        // Send SIGKILL before the grace period ends, because killing takes time, especially on a busy machine.
        kill_after: config.grace - Duration::min(config.grace / 5, config.timeout / 20),
        ack_timeout: config.lease(),
        prints_on_stderr: args.common.json,
        reads_stdin: false,
        shares_group: false,
        restarts: args.restart,
    })
}
