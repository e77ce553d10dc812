//! Reduces the help of a tool to one screen, for `-h`. `--help`, man pages and completions use the whole definition.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, Command};

/// The options that `-h` shows, in this order, for each command that has too many for one screen. `--json` follows them.
const USUAL_OPTIONS: [(&str, &str); 21] = [
    ("bully-elect", "id listen peer address restart check key-file"),
    ("dht-get", "bootstrap out public trace timeout"),
    ("dht-put", "bootstrap public immutable key timeout"),
    ("netbelt cluster", "kind dir"),
    ("netsim bully", "seeds seed nodes faults quorum script trace"),
    ("netsim dht", "nodes lookups dead churn seeds seed script trace"),
    ("netsim raft", "seeds seed nodes faults until script trace"),
    ("netsim replica", "seeds seed nodes faults rule replication script trace"),
    ("raft-ctl", "nodes key-file"),
    ("raft-ctl lock", "no-wait wait ttl show value nodes"),
    ("raft-node", "id listen peer join data-dir key-file"),
    ("replica-node", "id listen peer rule data-dir key-file"),
    ("sync-peer once", "with send-only ignore gitignore receive-only dry-run peer timeout listen rate"),
    ("sync-peer run", "with ignore gitignore receive-only peer listen rate keep max-size"),
    ("tcp-echo bench", "conns size duration rate window frame interval"),
    ("tcp-echo send", "count frame check no-echo keep-open timeout retries"),
    ("tcp-echo serve", "listen forward out frame count max-conns greet delay jitter bandwidth reset-after stall-after"),
    ("udp-listen", "listen count duration reply hex stats out join"),
    ("udp-send", "file wait-reply replies hex count rate size duration stamp"),
    ("worker-pool", "workers keep-order timeout retries shell null dry-run"),
    ("worker-pool work", "workers timeout retries shell joblog creds"),
];
/// Options that `-h` omits for every command.
const WELL_KNOWN_OPTIONS: [&str; 3] = ["color", "help", "version"];
const EXAMPLES: usize = 3;
/// The lengths of descriptions that usually fit on one line of 100 columns.
const COMMAND_WIDTH: usize = 80;
const OPTION_WIDTH: usize = 66;

/// Returns the short help if `error` is the result of `-h` or of an empty command line, and otherwise `error`.
pub(super) fn replace(error: clap::Error, define: impl FnOnce() -> Command, words: &[OsString]) -> clap::Error {
    let is_short = |word: &OsString| word.to_str().is_some_and(|word| word.rfind('-') == Some(0) && word.contains('h'));
    let is_wanted = match error.kind() {
        ErrorKind::DisplayHelp => words.iter().any(is_short) && words.iter().all(|word| word != "--help"),
        kind => kind == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
    };
    if !is_wanted {
        return error;
    }
    let mut command = define();
    command.build(); // gives each subcommand its full name, and its own copy of the global options
    shorten(command).try_get_matches_from(words).err().unwrap_or(error)
}

fn shorten(command: Command) -> Command {
    let name = command.get_bin_name().unwrap_or(command.get_name()).to_owned();
    let usual = USUAL_OPTIONS.iter().find(|(known, _)| *known == name).map(|(_, options)| *options);
    let examples = first_examples(&command.get_after_help().map_or_default(ToString::to_string));
    let about = command.get_about().map_or_default(ToString::to_string);
    let is_help = command.get_name() == "help";
    let command = if is_help { command.hide(true) } else { command };
    command
        .about(first_clauses(&about, COMMAND_WIDTH).to_owned())
        .after_help(format!("{examples}See '{name} --help' for all options and details."))
        .mut_args(|arg| shorten_option(arg, usual))
        .mut_subcommands(shorten)
}

fn shorten_option(arg: Arg, usual: Option<&str>) -> Arg {
    let long = arg.get_long().unwrap_or_default();
    if arg.is_positional() {
        return arg;
    }
    let Some(usual) = usual else {
        return if WELL_KNOWN_OPTIONS.contains(&long) { arg.hide(true) } else { arg };
    };
    let Some(place) = usual.split(' ').chain(["json"]).position(|name| name == long) else { return arg.hide(true) };
    let help = arg.get_help().map_or_default(ToString::to_string);
    let (text, default) = help.split_at(help.find(" [default: ").unwrap_or(help.len()));
    let help = format!("{}{default}", first_clauses(text, OPTION_WIDTH));
    arg.help(help).hide_env(true).help_heading(None).display_order(place)
}

/// Returns as many whole clauses as fit in `width`, and at least one.
fn first_clauses(text: &str, width: usize) -> &str {
    let ends = text.match_indices(' ').filter(|(at, _)| text[..*at].ends_with([';', '.', ':'])).map(|(at, _)| at - 1);
    let end = ends.chain([text.len()]).reduce(|end, next| if next <= width { next } else { end });
    &text[..end.unwrap_or_default()]
}

/// Returns the heading and the first commands of the examples in `notes`, and an empty line.
fn first_examples(notes: &str) -> String {
    let Some(examples) = notes.split("\n\n").find(|paragraph| paragraph.starts_with("Example")) else {
        return String::new();
    };
    let mut text = String::new();
    let mut left = 1 + EXAMPLES;
    for line in examples.lines() {
        text.extend([line, "\n"]);
        left -= usize::from(!line.ends_with(['\\', '|']) && !line.trim_start().starts_with('#'));
        if left == 0 {
            break;
        }
    }
    text + "\n"
}
