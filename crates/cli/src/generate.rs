//! Generates shell completions and man pages from the argument definitions.

use std::path::Path;
use std::{fs, io};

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
fn completion(shell: Shell, command: Command) -> String {
    let name = command.get_name().to_owned();
    let mut command = with_each_arg(command, with_hint);
    if shell == Shell::Bash {
        command = with_each_arg(command, with_bash_words);
    } else if shell == Shell::Zsh {
        command = with_each_arg(command, with_zsh_name);
    }
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, &name, &mut script);
    let script = String::from_utf8_lossy(&script);
    let prefixes = path_prefixes(&command);
    match shell {
        Shell::Bash => fix_bash_script(&name, &script),
        Shell::Zsh => fix_zsh_script(&command, &script, &prefixes),
        _ => fix_fish_script(&name, &script, &prefixes),
    }
}

/// Returns the prefixes of paths that the help of `command` mentions.
fn path_prefixes(command: &Command) -> Vec<&'static str> {
    fn mentions(command: &Command, form: &str) -> bool {
        command.get_arguments().filter_map(Arg::get_help).any(|help| help.to_string().contains(form))
            || command.get_subcommands().any(|inner| mentions(inner, form))
    }
    let forms = ["unix:PATH", "@FILE"].into_iter().filter(|form| mentions(command, form));
    forms.map(|form| form.trim_end_matches(char::is_uppercase)).collect()
}

/// Completes paths after `prefixes`, and in a CMD. clap_complete expects a subcommand after the first word of a CMD, and not in its place.
fn fix_zsh_script(command: &Command, script: &str, prefixes: &[&str]) -> String {
    let mut fixed = String::new();
    let mut lines = script.split_inclusive('\n');
    while let Some(line) = lines.next() {
        if line.starts_with("'::") && line.contains(":_cmdambivalent'") {
            for line in lines.by_ref() {
                fixed += &line
                    .replace("$line[2]", "$line[1]")
                    .replace("\":: :_", "\":: :{_command_names -e; _")
                    .replace("_commands\"", "_commands}\"");
                if line.contains("case $line") {
                    break;
                }
            }
            fixed += &format!("(^({})) _files && ret=0 ;;\n", subcommands_beside_cmd(command).join("|"));
            continue;
        }
        // clap_complete omits a CMD that follows a list of addresses.
        fixed += &line.replace(":_hosts'", r#":{[[ $LBUFFER == *" -- "* ]] && _files || _hosts}'"#);
        if line.trim() == "local ret=1" {
            fixed.extend(
                prefixes.iter().map(|prefix| format!("    compset -P '(--*=|){prefix}' && {{ _files; return }}\n")),
            );
        }
    }
    fixed
}

fn subcommands_beside_cmd(command: &Command) -> Vec<&str> {
    if command.get_positionals().any(|arg| arg.get_value_hint() == ValueHint::CommandWithArguments) {
        return command.get_subcommands().map(Command::get_name).collect();
    }
    command.get_subcommands().flat_map(subcommands_beside_cmd).collect()
}

const FISH_PATHS: &str = r#"function __netbelt_paths -a prefix
    set -l path (commandline -ct | string replace -rf -- "^(--[a-z-]+=)?$prefix" '')
    and string join \n $prefix(__fish_complete_path "$path")
end
"#;

/// Completes paths after `prefixes`, and a program such as `./run` in the place of a subcommand.
fn fix_fish_script(name: &str, script: &str, prefixes: &[&str]) -> String {
    let paths = prefixes.iter().map(|prefix| format!("(__netbelt_paths {prefix})")).collect::<Vec<_>>().join(" ");
    let script = script.replace("(__fish_print_hostnames)", &format!("(__fish_print_hostnames) {paths}"));
    let positional = if paths.is_empty() { paths } else { format!("complete -c {name} -a '{paths}'\n") };
    format!(
        "{FISH_PATHS}{script}{positional}complete -c {name} -n 'string match -qr -- \"^[.~]*/\" (commandline -ct)' -F\n"
    )
}

/// Offers `@FILE`, or the words in `opts`. bash completes a path only if there are none,
/// so options require a dash, and files precede programs.
const BASH_WORDS: &str = r#"_netbelt_words() {
    if [[ $cur == @* ]]; then
        local IFS=$'\n' path
        COMPREPLY=($(compgen -f -- "${cur#@}" | while read -r path; do printf @%q "$path"; [[ -d $path ]] && echo / || echo ' '; done))
        compopt -o nospace 2>/dev/null
        return 0
    fi
    if [[ $opts == *@CMD* && $cur != -* ]]; then
        [[ $prev == -- || $prev == "${COMP_WORDS[0]}" || -z $(compgen -f -- "$cur") ]] && [[ $cur != */* ]] || return 0
        opts+=" ${cur:+$(compgen -c -- "$cur")}"
    fi
    local hidden=
    [[ $cur ]] || hidden='-*'
    COMPREPLY=($(compgen -W "${opts/@CMD}" -X "$hidden" -- "$cur"))
}
"#;

/// Works around the bugs in the script that clap_complete generates for bash.
fn fix_bash_script(name: &str, script: &str) -> String {
    let script = script
        .replace(r#"COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )"#, "_netbelt_words")
        // The generated script uses two spellings for one subcommand, `tcp__echo__subcmd__serve` and `tcp__subcmd__echo__subcmd__serve`.
        // This mismatch breaks completion after a subcommand: https://github.com/clap-rs/clap/issues/6421
        .replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__"))
        // Bash splits `--option=value` into three words, so the word before the value is `=`. Go back one more word to find the option.
        .replace(PREVIOUS, &format!("{PREVIOUS}    [[ $prev != = ]] || prev=${{COMP_WORDS[COMP_CWORD - 2]}}\n"));
    BASH_WORDS.to_owned() + &script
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
    arg.get_value_names().and_then(<[_]>::first).map_or_default(ToString::to_string).leak()
}

/// Adds a shell completion hint based on the argument's type or placeholder: a path, HOST:PORT, CMD, or a list of words such as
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
    let names_path = |word| matches!(word, "FILE" | "PATH" | "DIR" | "TRACE" | "PROGRAM" | "SHELL" | "JOB");
    let is_path =
        arg.get_value_hint() == ValueHint::AnyPath || name.split(|c: char| !c.is_alphabetic()).any(names_path);
    let is_option = !arg.is_positional();
    arg.value_hint(match name {
        // A positional DIR may be omitted before a file.
        "DIR" | "DATA_DIR" if is_option => ValueHint::DirPath,
        _ if is_path => ValueHint::FilePath,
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
        ValueHint::CommandWithArguments => arg.value_parser(["@CMD"]),
        _ => arg,
    }
}

/// Escapes colons in the value name, because zsh interprets the text after a colon as a command.
fn with_zsh_name(arg: Arg) -> Arg {
    let name = value_name(&arg);
    if name.contains(':') { arg.value_name(&*name.replace(':', r"\:").leak()) } else { arg }
}
