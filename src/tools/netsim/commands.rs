//! Formats the list of script commands for `--help`.

use crate::sim::script::Scripted;

/// Maximum line length, so that a terminal with 80 columns does not wrap the help text.
const WIDTH: usize = 80;
/// Column in which the descriptions start.
const DESCRIPTION: usize = 30;

/// The script commands that all protocols share, with their descriptions.
const SHARED: &[(&str, &str)] = &[
    ("elapse MS [N]", "Let MS milliseconds pass for all nodes, or for N only. Timers expire, and messages wait"),
    (
        "deliver A B [TYPE] [COUNT]",
        "Deliver the oldest message from A to B, or the COUNT oldest; with TYPE, only this type",
    ),
    ("deliver all", "Deliver messages, the oldest first, until none is in flight"),
    ("drop A B [TYPE] [COUNT]", "Lose the messages that `deliver` would deliver"),
    ("drop all", "Lose all messages in flight"),
    ("dup A B", "Send the oldest message from A to B a second time"),
    ("reorder A B", "Reverse the order of the messages from A to B"),
    ("cut A B", "Lose messages from A to B: new ones at once, those in flight when they are delivered"),
    ("join A B", "End the cut from A to B"),
    ("isolate N [M..]", "Cut all links between these nodes and the others"),
    ("heal", "End all cuts"),
    ("hold-disk N", "Make nothing durable on the disk of N until `sync`"),
    ("sync N", "Make durable what the disk of N holds back"),
    ("crash N", "Stop N, which loses what is not durable"),
    ("restart N [OPTION..]", "Start N again, with the same options except these"),
    ("wipe N", "Delete the disk of N, and start N as a new node"),
    ("state [N]", "Show N, or all nodes"),
    ("pending", "Show the messages in flight"),
    ("expect N FIELD=VALUE..", "End the script with exit code 1 unless N has these values. `none` means no value"),
];

/// Returns the last part of a protocol's `--help`: the examples, the protocol's specific script commands (`own`), and the shared ones.
pub(super) fn help<S: Scripted>(examples: &[&str], own: &[(&str, &str)]) -> String {
    let examples: String = examples.iter().map(|example| format!("  {example}\n")).collect();
    let fields: Vec<_> = S::FIELDS.iter().map(|field| field.name).collect();
    let (types, fields) = (S::MESSAGE_TYPES.join(", "), fields.join(", "));
    let commands = table(own.iter().chain(SHARED).copied().chain([("TYPE", &*types), ("FIELD", &*fields)]));
    format!(
        "Examples:\n{examples}\n\
         Scripts have one command per line, and # starts a comment. A node is 2 or n2.\n\
         docs/netsim.md explains the answers. The commands are:\n{commands}"
    )
}

/// Formats commands and descriptions in two columns. A command that is too long for the first column gets its own line.
fn table<'a>(rows: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut lines = Vec::new();
    for (command, description) in rows {
        let mut line = format!("  {command}");
        if line.len() + 2 > DESCRIPTION {
            lines.push(std::mem::take(&mut line));
        }
        line = format!("{line:<DESCRIPTION$}");
        for word in description.split(' ') {
            if line.len() + word.len() > WIDTH {
                lines.push(line.trim_end().to_owned());
                line = " ".repeat(DESCRIPTION);
            }
            line += word;
            line.push(' ');
        }
        lines.push(line.trim_end().to_owned());
    }
    lines.join("\n")
}
