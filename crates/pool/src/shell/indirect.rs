//! Finds text that reaches a shell through a pipe, a file or a variable. The right quoting for such text is unknown.

use super::interpreters;
use super::programs::{Code, MAX_LEVELS, Reader, code, reader, scan_words, unwrapped};
use super::scan::{Command, Context, PLACEHOLDER, Script, Word, is_assignment, until};

/// Returns the placeholders whose values can become shell code in this way. sed prints the values of `replacements`.
pub(super) fn places(script: &Script, replacements: &[usize]) -> Vec<usize> {
    let mut places = Vec::new();
    let mut code_words = Vec::new();
    for (at, command) in script.commands.iter().enumerate() {
        let reads_code = reader(&command.words, 0) != Reader::Data;
        if command.is_echo() && (is_piped_to_shell(script, at) || is_saved_and_run(script, at)) {
            code_words.extend(&command.words);
            if !prints_code_on_purpose(command) {
                places.extend(command.words.iter().flat_map(|word| word.places.clone()));
            }
        }
        let mut own =
            command.words.iter().flat_map(|word| &word.direct).filter(|at| replacements.contains(at)).peekable();
        if own.peek().is_some() && may_run_output_of_sed(script, at) {
            places.extend(own);
        }
        // In `$(sed ..)` as a command, the output is the program.
        let substituted = unwrapped(&command.words).iter().take(1).flat_map(|program| program.places.clone());
        places.extend(substituted.filter(|at| replacements.contains(at)));
        let mut files = Vec::new();
        if reads_code {
            files.extend(&command.sources);
            code_words.extend(&command.inputs);
        }
        match code(&command.words) {
            Code::Words(words) => code_words.extend(words),
            Code::File(file) => files.push(file),
            Code::None | Code::Stdin | Code::Unknown => {}
        }
        places.extend(files.iter().filter(|file| file.is_process).flat_map(|file| file.places.clone()));
        // `find` replaces a `{}` inside a value, and can have several scripts.
        if unwrapped(&command.words).first().is_some_and(|program| program.name() == b"find") {
            let scripts =
                command.words.windows(3).filter(|three| super::is_shell(three[0].name()) && three[1].has_flag(b'c'));
            places.extend(scripts.flat_map(|three| three[2].places.clone()));
        }
    }
    // A here-document in `eval "$(cat <<E ..)"`, or in `x=$(cat <<E ..); sh -c "$x"`.
    let variables: Vec<_> = code_words.iter().flat_map(|word| &script.variables[word.variables.clone()]).collect();
    let is_run = |word: &&Word| {
        is_assignment(&word.text) && variables.iter().any(|name| **name == word.text[..until(&word.text, b"=+")])
    };
    let words = script.commands.iter().flat_map(|command| command.assignments.iter().chain(&command.words));
    for word in words.filter(is_run).chain(code_words) {
        let substituted = word.places.clone().filter(|at| !word.direct.contains(at));
        places.extend(
            substituted.filter(|at| script.places[*at].context == Context::Document || replacements.contains(at)),
        );
    }
    places
}

/// Returns true if the output of the sed with index `at`, or a file that it edits in place, may become code.
fn may_run_output_of_sed(script: &Script, at: usize) -> bool {
    let is_interpreter = |other: usize| other != at && interpreters::reads_code(&script.commands[other].words);
    is_piped_to_shell(script, at)
        || is_saved_and_run(script, at)
        || script.commands[at].words[1..].iter().any(|file| runs(script, file.name(), 0))
        || (0..script.commands.len()).any(is_interpreter)
}

/// Returns true for `echo {}`, where the job is the code, and for `printf %q`, which quotes it.
fn prints_code_on_purpose(echo: &Command) -> bool {
    let is_bare = |word: &Word| matches!(&word.text[..], [PLACEHOLDER] | b"-n" | b"-e" | b"%s" | br"%s\n");
    echo.words[1..].iter().all(is_bare)
        || echo.words[1..].iter().any(|word| word.text.windows(2).any(|two| two == b"%q"))
}

/// Returns the command with index `at`, and the later commands of its pipeline.
fn stages(script: &Script, at: usize) -> impl Iterator<Item = &Command> {
    script.commands[at..].iter().filter(move |command| command.pipeline == script.commands[at].pipeline)
}

/// Returns the commands that can get the output of the command with index `at`. These include the pipelines of compound commands, whose
/// extent the scanner does not record.
fn receivers(script: &Script, at: usize) -> impl Iterator<Item = &Command> {
    let compounds = (0..script.commands.len()).filter(move |other| {
        let command = &script.commands[*other];
        *other != at && command.is_compound && command.words.is_empty()
    });
    [at].into_iter().chain(compounds).flat_map(|start| stages(script, start))
}

fn is_piped_to_shell(script: &Script, at: usize) -> bool {
    receivers(script, at).any(|command| reader(&command.words, 0) == Reader::Shell)
}

/// Returns true if the output of the command with index `at` goes to a file that the script runs.
pub(super) fn is_saved_and_run(script: &Script, at: usize) -> bool {
    receivers(script, at).any(|command| {
        let copies = match unwrapped(&command.words) {
            [program, files @ ..] if program.name() == b"tee" => files,
            _ => &[],
        };
        let mut files = command.targets.iter().chain(copies).filter(|file| !file.text.starts_with(b"/dev/"));
        files.any(|file| runs(script, file.name(), 0))
    })
}

/// Returns true if `script` runs a file with this name, or passes it to a shell.
fn runs(script: &Script, name: &[u8], level: usize) -> bool {
    let is_file = |word: &Word| word.name() == name;
    script.commands.iter().enumerate().any(|(at, command)| {
        // The shell searches only `PATH` for a name without a slash.
        let is_program = |word: &Word| is_file(word) && (word.text.contains(&b'/') || word.is_dynamic());
        unwrapped(&command.words).first().is_some_and(is_program)
            || (command.words.iter().skip(1).chain(&command.sources).any(is_file)
                && stages(script, at).any(|stage| reader(&stage.words, 0) == Reader::Shell))
            || match code(&command.words) {
                Code::File(file) => is_file(file),
                Code::Words(words) => level == MAX_LEVELS || runs(&scan_words(words), name, level + 1),
                Code::None | Code::Stdin | Code::Unknown => false,
            }
    })
}
