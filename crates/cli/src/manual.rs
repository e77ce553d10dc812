//! Generates man pages from the argument definitions.

use std::path::Path;
use std::{fs, io};

use clap::{Arg, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

/// Environment variables that every tool reads and that have no matching option.
const COMMON_VARIABLES: [(&str, &str); 2] = [
    ("NO_COLOR", "If it is set and not empty, the output has no colours without --color always."),
    ("RUST_LOG", "Filter for the log on stderr, such as debug or netbelt=trace. It overrides -v and -q."),
];

/// Writes one man page for the tool and one for each of its subcommands.
pub(super) fn write(command: Command, dir: &Path) -> io::Result<()> {
    // The `help` subcommand gets no man page, because it only prints what the other pages show.
    let mut command = command.disable_help_subcommand(true);
    command.build();
    write_pages(&command, dir)
}

fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    // The tools inside `netbelt` write their own pages.
    let is_tool = |subcommand: &Command| {
        command.get_name() == "netbelt" && !matches!(subcommand.get_name(), "cluster" | "etcd" | "etcdutl")
    };
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set() && !is_tool(subcommand)) {
        write_pages(subcommand, dir)?;
    }
    // Work around two faults of clap_mangen. It joins the lines of `after_help`, and it omits the description of any option that has
    // `hide_short_help` set.
    let described = command.clone().mut_args(|arg| arg.hide_short_help(false)).after_help(None).after_long_help(None);
    let page = Man::new(described).source(concat!("netbelt ", env!("CARGO_PKG_VERSION")));
    let mut text = Vec::new();
    page.render(&mut text)?;
    // clap_mangen refers to a page `netbelt-TOOL` for each tool.
    for tool in command.get_subcommands().filter(|subcommand| is_tool(subcommand)) {
        let page = format!("{}(1)", tool.get_name().replace('-', r"\-"));
        text = String::from_utf8_lossy(&text).replace(&format!(r"netbelt\-{page}"), &page).into_bytes();
    }
    let mut more = Roff::new();
    let notes = command.get_after_long_help().or_else(|| command.get_after_help());
    let notes = notes.map_or_default(ToString::to_string);
    add_section(&mut more, "EXIT STATUS", &notes);
    add_environment(&mut more, command);
    add_section(&mut more, "NOTES", &notes);
    add_section(&mut more, "EXAMPLES", &notes);
    more.to_writer(&mut text)?;
    fs::write(dir.join(page.get_filename()), text)
}

/// Chooses the man page section for a paragraph of `--help`. Also returns the paragraph, with a prefix such as "Examples:" removed.
fn section(paragraph: &str) -> (&'static str, &str) {
    if let Some(examples) = paragraph.strip_prefix("Examples:\n") {
        ("EXAMPLES", examples)
    } else if let Some(codes) = paragraph.strip_prefix("Exit codes: ") {
        ("EXIT STATUS", codes)
    } else {
        ("NOTES", paragraph)
    }
}

/// Adds the section `heading` to the man page, with the matching paragraphs of `notes`. Indented lines keep their formatting.
fn add_section(page: &mut Roff, heading: &str, notes: &str) {
    let paragraphs = notes.split("\n\n").filter(|paragraph| !paragraph.is_empty()).map(section);
    let paragraphs: Vec<_> = paragraphs.filter(|(of, _)| *of == heading).collect();
    if paragraphs.is_empty() {
        return;
    }
    page.control("SH", [heading]);
    for (_, paragraph) in paragraphs {
        page.control("PP", []);
        let mut is_verbatim = false;
        for line in paragraph.lines() {
            if line.starts_with(' ') != is_verbatim {
                is_verbatim = !is_verbatim;
                page.control(if is_verbatim { "nf" } else { "fi" }, []);
            }
            page.text([roman(line)]);
        }
        if is_verbatim {
            page.control("fi", []);
        }
    }
}

/// Lists the environment variables that the command reads.
fn add_environment(page: &mut Roff, command: &Command) {
    page.control("SH", ["ENVIRONMENT"]);
    let of_options = command.get_arguments().filter_map(|arg| {
        let name = arg.get_env()?.to_string_lossy().into_owned();
        Some((name, meaning(arg)))
    });
    let common = COMMON_VARIABLES.map(|(name, meaning)| (name.to_owned(), meaning.to_owned()));
    for (name, meaning) in of_options.chain(common) {
        page.control("TP", []).text([bold(name)]).text([roman(meaning)]);
    }
}

/// Describes the environment variable of option `arg` for the man page. Normally the description just refers to the option. The man page
/// omits hidden options, so for those the description is the option's help text.
fn meaning(arg: &Arg) -> String {
    match arg.get_help() {
        Some(help) if arg.is_hide_set() => format!("{help}."),
        _ => format!("Value of {arg} if the command line does not have this option."),
    }
}
