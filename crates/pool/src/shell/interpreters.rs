//! Finds the code in a command of an interpreter that is not a shell. No quoting is right for all of these languages.

use super::programs::unwrapped;
use super::scan::{Command, Word};

/// The command line of an interpreter. Each string lists the letters of short options.
struct Interpreter {
    /// The value is code.
    code: &'static [u8],
    /// The value follows in the same word, or in the next.
    valued: &'static [u8],
    /// The value is the rest of the word.
    attached: &'static [u8],
    /// True if the first operand is code, unless an option provides it. Otherwise that operand is a file, and stdin is the default.
    runs_operand: bool,
    /// A command that passes the job as an argument.
    example: &'static str,
}

fn interpreter(name: &[u8]) -> Option<Interpreter> {
    let version = name.iter().rev().take_while(|byte| byte.is_ascii_digit() || **byte == b'.').count();
    let perl = "env NEW={} perl -pe 's/old/$ENV{NEW}/'";
    let (code, valued, attached, runs_operand, example) = match &name[..name.len() - version] {
        b"python" | b"pypy" => ("c", "WX", "m", false, "python3 -c 'import sys; print(sys.argv[1])' {}"),
        b"perl" => ("eE", "I", "CDFMVdimx", false, "perl -e 'print $ARGV[0]' -- {}"),
        b"ruby" => ("e", "CEIr", "FWix", false, "ruby -e 'puts ARGV[0]' -- {}"),
        b"node" | b"nodejs" => ("ep", "r", "", false, "node -e 'console.log(process.argv[1])' -- {}"),
        b"Rscript" => ("e", "", "", false, "Rscript -e 'print(commandArgs(TRUE)[1])' {}"),
        b"php" => ("r", "cd", "", false, "php -r 'echo $argv[1];' -- {}"),
        b"sed" | b"gsed" => ("e", "fl", "i", true, perl),
        b"awk" | b"gawk" | b"mawk" | b"nawk" => ("e", "FWfilv", "", true, "awk -v name={} '{ print name }'"),
        b"jq" => ("", "Lf", "", true, "jq --arg name {} '.[$name]'"),
        _ => return None,
    };
    let [code, valued, attached] = [code, valued, attached].map(str::as_bytes);
    Some(Interpreter { code, valued, attached, runs_operand, example })
}

/// Returns the words of `command` that are such code, and an example that passes an argument to the interpreter.
pub(super) fn code(command: &Command) -> Option<(Vec<&Word>, &'static str)> {
    let (program, arguments) = unwrapped(&command.words).split_first()?;
    let Interpreter { code: for_code, valued, attached, runs_operand, example } = interpreter(program.name())?;
    let mut arguments = arguments.iter();
    let mut code = Vec::new();
    let mut operand = None;
    let mut has_file = false;
    while let Some(word) = arguments.next() {
        match &word.text[..] {
            [b'-', b'-', long @ ..] => {
                let name = long.split(|byte| *byte == b'=').next().unwrap_or_default();
                match name {
                    b"eval" | b"print" | b"expression" | b"source" if name == long => code.extend(arguments.next()),
                    b"eval" | b"print" | b"expression" | b"source" => code.push(word),
                    b"arg" | b"argjson" | b"rawfile" | b"slurpfile" => _ = arguments.nth(1),
                    b"indent" | b"assign" | b"field-separator" | b"require" if name == long => _ = arguments.next(),
                    _ => has_file |= matches!(name, b"file" | b"from-file"),
                }
            }
            [b'-', letters @ ..] if !letters.is_empty() => {
                let takes_value = |letter: &u8| [for_code, valued, attached].iter().any(|it| it.contains(letter));
                let Some(at) = letters.iter().position(takes_value) else { continue };
                let (letter, rest) = (letters[at], &letters[at + 1..]);
                // The rest is empty also in node's `-pe`.
                let is_separate = rest.iter().all(|it| for_code.contains(it)) && !attached.contains(&letter);
                let value = if is_separate { arguments.next() } else { Some(word) };
                code.extend(value.filter(|_| for_code.contains(&letter)));
                has_file |= runs_operand && letter == b'f';
            }
            [] => {} // BSD's `sed -i ''`
            _ if runs_operand => operand = operand.or(Some(word)),
            file => {
                has_file = file != b"-";
                break;
            }
        }
    }
    if code.is_empty() && !has_file {
        code.extend(operand.into_iter().chain(command.inputs.iter().filter(|_| !runs_operand)));
    }
    Some((code, example))
}

#[cfg(test)]
mod tests {
    use super::super::scan::scan;
    use super::*;

    fn has_value_in_code(line: &str) -> bool {
        let script = scan(line.replace('@', "\0").as_bytes());
        code(&script.commands[0]).is_some_and(|(code, _)| code.iter().any(|word| !word.direct.is_empty()))
    }

    #[test]
    fn code_is_found_in_each_spelling() {
        let lines = "python3.13 -u -W ignore -c x@|sudo python -cx@|python3 <<E\n@\nE|python3 - a <<<@|perl -MSome::Module -lne x@|\
            perl -pi.bake -e x@|ruby -r json -e x@|node -pe x@|node --eval=x@|Rscript -e 1 -e x@|php -r x@|sed -i '' x@|sed -nE x@ f|\
            sed f -e p --expression x@|sed -ex@|gawk -i inplace -F , -v a=b x@|awk -- x@|jq -er --indent 2 --arg a b x@";
        for line in lines.split('|') {
            assert!(has_value_in_code(line), "{line}");
        }
    }

    #[test]
    fn arguments_and_input_are_not_code() {
        let lines = "python3 -c x @|python3 tool -c @|python3 -m pip -c @|python3 tool <<<@|perl -ne x <<<@|perl -i@ -pe x|sed x @|\
            sed -i @ -e x|sed -f x @|sed --file=x @|awk -v a=@ x @|awk -F@ x <<<@|jq --arg a @ x @|jq -f x @|grep -e x@";
        for line in lines.split('|') {
            assert!(!has_value_in_code(line), "{line}");
        }
    }
}
