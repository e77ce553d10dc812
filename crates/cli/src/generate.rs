//! Generates shell completions and man pages from the argument definitions.

use std::fs;
use std::io;
use std::path::Path;

use clap::builder::PossibleValuesParser;
use clap::{Arg, Command, ValueHint};
use clap_complete::Shell;

use super::{Failure, OrFail, manual};

/// Writes the completions and man pages of a tool to their standard directories below `share`.
pub(super) fn run(command: Command, share: &Path) -> Result<(), Failure> {
    let name = command.get_name().to_owned();
    let shells = [
        (Shell::Bash, "bash-completion/completions", name.clone()),
        (Shell::Zsh, "zsh/site-functions", format!("_{name}")),
        (Shell::Fish, "fish/vendor_completions.d", format!("{name}.fish")),
    ];
    for (shell, dir, file) in shells {
        write_into(&share.join(dir), |dir| fs::write(dir.join(file), completion(shell, command.clone())))?;
    }
    write_into(&share.join("man/man1"), |dir| manual::write(command, dir))
}

/// Creates `dir` and calls `write` to create the files in it.
fn write_into(dir: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), Failure> {
    let written = fs::create_dir_all(dir).and_then(|()| write(dir));
    written.or_local(|| format!("cannot write {}", dir.display()))
}

/// Returns the completion script for `shell`.
fn completion(shell: Shell, command: Command) -> Vec<u8> {
    let name = command.get_name().to_owned();
    let mut command = with_each_arg(command, with_hint);
    if shell == Shell::Bash {
        command = with_each_arg(command, with_bash_words);
    } else if shell == Shell::Zsh {
        command = with_each_arg(command, with_zsh_name);
    }
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, &name, &mut script);
    if shell == Shell::Bash { fix_bash_script(&name, &script) } else { script }
}

/// Works around two bugs in the script that clap_complete generates for bash.
fn fix_bash_script(name: &str, script: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(script)
        // The generated script uses two spellings for one subcommand, `tcp__echo__subcmd__serve` and `tcp__subcmd__echo__subcmd__serve`.
        // This mismatch breaks completion after a subcommand: https://github.com/clap-rs/clap/issues/6421
        .replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__"))
        // Bash splits `--option=value` into three words, so the word before the value is `=`. Go back one more word to find the option.
        .replace(PREVIOUS, &format!("{PREVIOUS}    [[ $prev != = ]] || prev=${{COMP_WORDS[COMP_CWORD - 2]}}\n"))
        .into_bytes()
}

/// The line of the bash script that stores the previous word in `prev`.
const PREVIOUS: &str = "    prev=\"$3\"\n";

/// Applies `change` to each argument of a command and of its subcommands.
fn with_each_arg(command: Command, change: fn(Arg) -> Arg) -> Command {
    command.mut_args(change).mut_subcommands(|subcommand| with_each_arg(subcommand, change))
}

/// Returns the placeholder that `--help` shows for the value, or an empty string. The string is leaked, because clap accepts only static
/// strings. The leak is harmless, because the process exits soon.
fn value_name(arg: &Arg) -> &'static str {
    arg.get_value_names().and_then(<[_]>::first).map(ToString::to_string).unwrap_or_default().leak()
}

/// Adds a shell completion hint based on the argument's placeholder: FILE, DIR, HOST:PORT, CMD, or a list of words such as
/// `lowest|highest`. The hint does not affect parsing.
fn with_hint(arg: Arg) -> Arg {
    let name = value_name(&arg);
    if !arg.get_action().takes_values() || arg.get_value_parser().possible_values().is_some() {
        return arg;
    }
    let is_word = |word: &&str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let words: Vec<_> = name.split('|').filter(is_word).collect();
    if !words.is_empty() {
        return arg.value_parser(PossibleValuesParser::new(words));
    }
    arg.value_hint(match name {
        "FILE" | "N|FILE" | "TRACE" => ValueHint::FilePath,
        "DIR" | "DATA_DIR" => ValueHint::DirPath,
        "HOST:PORT" | "HOST:PORT,..." | "[ID=]HOST:PORT" => ValueHint::Hostname,
        "CMD" => ValueHint::CommandWithArguments,
        _ => ValueHint::Other,
    })
}

/// Makes bash complete host names and commands with `compgen`. clap_complete generates no bash completion for these kinds of value.
fn with_bash_words(arg: Arg) -> Arg {
    match arg.get_value_hint() {
        // With `ValueHint::Other`, bash adds no space after the completed host, so the user can go on to type the port.
        ValueHint::Hostname if !arg.is_positional() => {
            arg.default_value(None).value_parser(["$(compgen -A hostname -S :)"]).value_hint(ValueHint::Other)
        }
        ValueHint::CommandWithArguments => arg.value_parser([r#"${cur:+$(compgen -c -- "${cur}")}"#]),
        _ => arg,
    }
}

/// Escapes colons in the value name, because zsh interprets the text after a colon as a command.
fn with_zsh_name(arg: Arg) -> Arg {
    let name = value_name(&arg);
    if name.contains(':') { arg.value_name(&*name.replace(':', r"\:").leak()) } else { arg }
}
