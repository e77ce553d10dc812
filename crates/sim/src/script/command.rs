//! Parses the commands of a script.

use std::time::Duration;

use netbelt_protocols::protocol::Protocol;

use super::live::Live;
use super::nodes::{Alarm, Field, Scripted};
use super::words::{Link, MOST_NODES, Words};

/// A parsed line of a script.
pub enum Command<S: Scripted> {
    /// Creates a cluster of `count` nodes.
    Nodes {
        count: usize,
        /// Node options as `(node number, option)`. An option without a node number applies to all nodes.
        settings: Vec<(Option<usize>, S::Setting)>,
    },
    /// Fires a node's timer immediately.
    Fire(usize, Alarm<<S::Machine as Protocol>::Timer>),
    /// Advances the clock of one node, or of all nodes.
    Elapse(Duration, Option<usize>),
    /// Delivers the given number of a link's messages, oldest first. If a message type is given, delivers only messages of that type.
    Deliver(Link, Option<&'static str>, usize),
    /// Delivers messages, oldest first, until no message is in flight.
    DeliverAll,
    /// Drops the given number of a link's messages, oldest first. If a message type is given, drops only messages of that type.
    Drop(Link, Option<&'static str>, usize),
    DropAll,
    /// Duplicates the oldest message on a link.
    Dup(Link),
    /// Reverses the order of the messages on a link.
    Reorder(Link),
    /// Disconnects a link.
    Cut(Link),
    /// Restores a disconnected link.
    Join(Link),
    /// Disconnects all links between the given nodes and the other nodes.
    Isolate(Vec<usize>),
    /// Restores all links.
    Heal,
    /// Blocks all writes to a node's disk until the next `sync` command.
    HoldDisk(usize),
    /// Unblocks a node's disk after a `hold-disk` command, and completes the pending writes.
    Sync(usize),
    /// Crashes a node, which loses all state that is not durable.
    Crash(usize),
    /// Restarts a node from its disk. The given options override its previous settings.
    Restart(usize, Vec<S::Setting>),
    /// Erases the disk of a node and restarts the node.
    Wipe(usize),
    /// Shows the state of one node, or of all nodes.
    State(Option<usize>),
    Pending,
    /// Checks that fields of a node have the given values.
    Expect(usize, Vec<(Field, String)>),
    Live(Live),
    /// A protocol-specific command.
    Own(S::Own),
}

impl<S: Scripted> Command<S> {
    /// Parses a line. Returns `None` for a blank line or a comment. An error describes the mistake and shows the correct usage.
    pub fn parse(line: &str) -> Result<Option<Self>, String> {
        let Some((name, rest)) = split(line) else { return Ok(None) };
        let mut words = Words::new(usage::<S>(name), rest);
        let command = match name {
            "nodes" => nodes(&mut words)?,
            "fire" => Self::Fire(words.node()?, alarm::<S>(&mut words)?),
            "elapse" => Self::Elapse(words.milliseconds()?, words.optional(Words::node)?),
            "deliver" if words.take_all_keyword() => Self::DeliverAll,
            "deliver" => Self::Deliver(words.link()?, kind::<S>(&mut words), count_of_messages::<S>(&mut words)?),
            "drop" if words.take_all_keyword() => Self::DropAll,
            "drop" => Self::Drop(words.link()?, kind::<S>(&mut words), count_of_messages::<S>(&mut words)?),
            "dup" => Self::Dup(words.link()?),
            "reorder" => Self::Reorder(words.link()?),
            "cut" => Self::Cut(words.link()?),
            "join" => Self::Join(words.link()?),
            "isolate" => Self::Isolate(words.nodes()?),
            "heal" => Self::Heal,
            "hold-disk" => Self::HoldDisk(words.node()?),
            "sync" => Self::Sync(words.node()?),
            "crash" => Self::Crash(words.node()?),
            "restart" => Self::Restart(words.node()?, settings::<S>(&mut words)?),
            "wipe" => Self::Wipe(words.node()?),
            "state" => Self::State(words.optional(Words::node)?),
            "pending" => Self::Pending,
            "expect" => Self::Expect(words.node()?, expectations::<S>(&mut words)?),
            _ if let Some(live) = Live::parse(name, &mut words)? => Self::Live(live),
            _ => Self::Own(S::command(name, &mut words)?.ok_or_else(|| no_command::<S>(name))?),
        };
        words.end()?;
        Ok(Some(command))
    }
}

/// Returns the name and the arguments of the command in a line, or `None` for a blank line or a comment.
pub(crate) fn split(line: &str) -> Option<(&str, &str)> {
    let comment = line.match_indices('#').find(|(at, _)| line[..*at].ends_with(char::is_whitespace) || *at == 0);
    let line = comment.map_or(line, |(at, _)| &line[..at]).trim();
    (!line.is_empty()).then(|| line.split_once(char::is_whitespace).unwrap_or((line, "")))
}

/// The script commands that all protocols share, with their descriptions.
pub const SHARED_COMMANDS: &[(&str, &str)] = &[
    ("elapse MS [N]", "Let MS milliseconds pass for all nodes, or for N only. Timers expire, and messages wait"),
    ("pass MS", "Let MS milliseconds pass. Timers expire, and messages arrive after a fixed latency"),
    (
        "deliver A B [TYPE] [COUNT]",
        "Deliver the oldest message from A to B, or the COUNT oldest; with TYPE, only this type",
    ),
    ("deliver all", "Deliver messages, the oldest first, until none is in flight"),
    ("next COUNT", "Deliver the COUNT oldest messages"),
    ("drop A B [TYPE] [COUNT]", "Drop the messages that `deliver` would deliver"),
    ("drop all", "Drop all messages in flight"),
    ("lose ID", "Drop one message. ID is its `msg` in `pending`"),
    ("delay ID MS", "Let `pass` deliver this message MS milliseconds later"),
    ("dup A B", "Duplicate the oldest message from A to B"),
    ("reorder A B", "Reverse the order of the messages from A to B"),
    ("cut A B", "Drop messages from A to B: new ones at once, those in flight when they are delivered"),
    ("join A B", "Restore the link from A to B"),
    ("isolate N [M..]", "Cut all links between these nodes and the others"),
    ("heal", "Restore all links"),
    ("hold-disk N", "Stall the disk writes of N until `sync`"),
    ("sync N", "Complete the stalled disk writes of N"),
    ("pause N", "Freeze N. Its clock runs on, and its timers and messages wait"),
    ("resume N", "End the pause of N"),
    ("crash N", "Stop N, which loses its unsynced writes"),
    ("restart N [OPTION..]", "Restart N. Each OPTION overrides its previous value"),
    ("wipe N", "Delete the disk of N, and start N as a new node"),
    ("state [N]", "Show N, or all nodes"),
    ("pending", "Show the messages in flight"),
    ("expect N FIELD=VALUE..", "End the script with exit code 1 unless N has these values. `none` means no value"),
    ("hash [HASH]", "Show the hash of the trace so far. Exit with 1 if the hash is not HASH"),
];

fn usages<S: Scripted>() -> impl Iterator<Item = &'static str> {
    // The help text abbreviates the options of `restart`.
    let shared = SHARED_COMMANDS
        .iter()
        .map(|(usage, _)| if name_of(usage) == "restart" { "restart N [OPTION=..]" } else { usage });
    [S::NODES, S::FIRE].into_iter().chain(shared).chain(S::OWN.iter().copied())
}

fn name_of(usage: &str) -> &str {
    usage.split(' ').next().unwrap_or_default()
}

pub(super) fn usage<S: Scripted>(name: &str) -> String {
    usages::<S>().filter(|usage| name_of(usage) == name).collect::<Vec<_>>().join(" | ")
}

fn no_command<S: Scripted>(name: &str) -> String {
    let mut names: Vec<_> = usages::<S>().map(name_of).collect();
    names.dedup();
    format!("unknown command '{name}'. The commands are {}", names.join(", "))
}

/// Parses the arguments of the `nodes` command, such as `3 prevote=off n2:maxappend=1`.
fn nodes<S: Scripted>(words: &mut Words<'_>) -> Result<Command<S>, String> {
    let count = words.count("a number of nodes from 1")?;
    if count > MOST_NODES {
        return Err(format!("a script can have at most {MOST_NODES} nodes, not {count} (usage: {})", words.usage));
    }
    let mut settings = Vec::new();
    while let Some(option) = words.optional(Words::word)? {
        let (node, option) = match option.split_once(':') {
            Some((node, option)) => (Some(words.number(node)?), option),
            None => (None, option),
        };
        if let Some(node) = node.filter(|node| *node > count) {
            return Err(format!("there is no node {node} among {count} nodes (usage: {})", words.usage));
        }
        settings.push((node, setting::<S>(words, option)?));
    }
    Ok(Command::Nodes { count, settings })
}

/// Parses all remaining words as node options.
pub fn settings<S: Scripted>(words: &mut Words<'_>) -> Result<Vec<S::Setting>, String> {
    let mut settings = Vec::new();
    while let Some(option) = words.optional(Words::word)? {
        settings.push(setting::<S>(words, option)?);
    }
    Ok(settings)
}

fn setting<S: Scripted>(words: &Words<'_>, option: &str) -> Result<S::Setting, String> {
    let setting = option.split_once('=').and_then(|(name, value)| S::setting(name, value));
    setting.ok_or_else(|| format!("unknown option '{option}'. The options are {} (usage: {})", S::OPTIONS, words.usage))
}

/// Consumes and returns the next word if it is a message type.
fn kind<S: Scripted>(words: &mut Words<'_>) -> Option<&'static str> {
    let word = words.peek()?;
    let kind = S::MESSAGE_TYPES.iter().find(|kind| **kind == word)?;
    words.word().ok()?;
    Some(kind)
}

fn count_of_messages<S: Scripted>(words: &mut Words<'_>) -> Result<usize, String> {
    let kinds = S::MESSAGE_TYPES.join(", ");
    let what = format!("a type of message or a number from 1. The types are {kinds}");
    Ok(words.optional(|words| words.count(&what))?.unwrap_or(1))
}

fn alarm<S: Scripted>(words: &mut Words<'_>) -> Result<Alarm<<S::Machine as Protocol>::Timer>, String> {
    let word = words.word()?;
    S::alarm(word).ok_or_else(|| words.wrong(word, "a timer"))
}

/// Parses the arguments of `expect`, such as `term=2 data=a b,c`. The value of a text field may contain spaces.
fn expectations<S: Scripted>(words: &mut Words<'_>) -> Result<Vec<(Field, String)>, String> {
    let mut fields: Vec<(Field, String)> = Vec::new();
    let known = |name: &str| S::FIELDS.iter().find(|field| field.name == name).copied();
    while let Some(word) = words.optional(Words::word)? {
        let field = word.split_once('=').and_then(|(name, value)| Some((known(name)?, value)));
        match (field, fields.last_mut()) {
            (Some((field, value)), _) => fields.push((field, value.to_owned())),
            (None, Some((Field { is_text: true, .. }, value))) => *value += &format!(" {word}"),
            (None, _) => {
                let names: Vec<_> = S::FIELDS.iter().map(|field| field.name).collect();
                let names = names.join(", ");
                return Err(format!("'{word}' is not FIELD=VALUE. The fields are {names} (usage: {})", words.usage));
            }
        }
    }
    if fields.is_empty() { Err(words.expected("FIELD=VALUE")) } else { Ok(fields) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::script::RaftScript;

    type Line = Command<RaftScript>;

    #[test]
    fn blank_lines_and_comments_are_skipped() {
        for line in ["", "   ", "# nodes 3", "  # fire"] {
            assert!(matches!(Line::parse(line), Ok(None)));
        }
    }

    #[test]
    fn parser_accepts_every_documented_command_form() {
        for usage in usages::<RaftScript>() {
            for form in usage.split(" | ") {
                let line = form
                    .replace("[M..]", "n3 4")
                    .replace("[TYPE] [COUNT]", "heartbeat 2")
                    .replace(" [N:OPTION=..]", " n2:prevote=on")
                    .replace("[OPTION=..]", "prevote=off checkquorum=on")
                    .replace("FIELD=VALUE..", "term=1 state=leader")
                    .replace("COUNT", "3")
                    .replace("MS", "10")
                    .replace("ID", "7")
                    .replace("TEXT", "a b")
                    .replace("BYTES", "1");
                let line = line
                    .replace("A B", "1 2")
                    .replace(" M", " 3")
                    .replace("election|", "")
                    .replace("[N]", "2")
                    .replace('N', "1");
                let line = line.replace(['[', ']'], "");
                let read = Line::parse(&line);
                assert!(matches!(read, Ok(Some(_))), "{line}: {:?}", read.err());
            }
        }
    }

    #[test]
    fn parser_keeps_spaces_inside_proposed_text() {
        let Ok(Some(Command::Own(proposal))) = Line::parse(" propose 2  set x#1  to 1  # a comment") else {
            panic!("it is one");
        };
        let repeated = serde_json::to_string(&RaftScript::repeats(&proposal)).unwrap();
        assert_eq!(repeated, r#"{"id":2,"propose":"set x#1  to 1"}"#);
    }

    #[test]
    fn parser_accepts_spaces_in_expected_value() {
        let Ok(Some(Command::Expect(2, fields))) = Line::parse("expect n2 data=set x 1,y term=1") else {
            panic!("it is expected of n2");
        };
        let fields: Vec<_> = fields.iter().map(|(field, value)| (field.name, value.as_str())).collect();
        assert_eq!(fields, [("data", "set x 1,y"), ("term", "1")]);
        assert!(matches!(Line::parse("cut n1 2"), Ok(Some(Command::Cut(Link { from: 1, to: 2 })))));
        assert!(matches!(Line::parse("cut 1 n2"), Ok(Some(Command::Cut(Link { from: 1, to: 2 })))));
    }

    #[test]
    fn parse_error_describes_the_mistake() {
        for (line, expected) in [
            ("frie 1", "unknown command 'frie'"),
            ("fire 1 lunch", "'lunch' is not a timer (usage: fire N election|heartbeat)"),
            ("fire 0 election", "'0' is not a node from n1 to n99"),
            ("nodes n3", "'n3' is not a number of nodes"),
            ("nodes 100", "at most 99 nodes, not 100"),
            ("nodes 3 n4:prevote=off", "no node 4 among 3 nodes"),
            ("deliver 1", "is missing (usage: deliver A B [TYPE] [COUNT]"),
            ("deliver 1 2 vote", "'vote' is not a type of message or a number from 1. The types are pre_vote, "),
            ("expect 1", "FIELD=VALUE is missing"),
            ("expect 1 mood=good", "'mood=good' is not FIELD=VALUE. The fields are up, state"),
            ("expect 1 term=1 2", "'2' is not FIELD=VALUE"),
            ("restart 1 maxappend=0", "unknown option 'maxappend=0'. The options are prevote=on|off"),
            ("cut 1 1", "no link to itself"),
            ("nodes 3 prevote=maybe", "unknown option 'prevote=maybe'"),
            ("crash 1 2", "unexpected argument '2' (usage: crash N)"),
            ("propose 1", "TEXT is missing"),
            ("elapse soon", "'soon' is not a number of milliseconds"),
        ] {
            let error = Line::parse(line).err().unwrap();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
