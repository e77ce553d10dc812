//! Finds the code in a command of an interpreter that is not a shell. No quoting is right for all of these languages.

use super::programs::unwrapped;
use super::scan::{Script, Word};

/// sed itself has no variables.
pub(super) const INSTEAD_OF_SED: &str = r#"env NEW={} perl -pe 's/old/$ENV{"NEW"}/'"#;

/// Returns true if the ASCII of `value` is only letters, digits and `signs`.
pub(super) fn consists_of(value: &[u8], signs: &[u8]) -> bool {
    value.iter().all(|byte| byte.is_ascii_alphanumeric() || !byte.is_ascii() || signs.contains(byte))
}

/// Returns true if `value` is accepted in the code of an interpreter.
pub(super) fn is_name(value: &[u8]) -> bool {
    consists_of(value, b"_./-")
}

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
    // `awk -v` would interpret the backslashes of the value.
    let awk = r#"env name={} awk '{ print ENVIRON["name"] }'"#;
    let (code, valued, attached, runs_operand, example) = match &name[..name.len() - version] {
        b"python" | b"pypy" => ("c", "WXm", "", false, "python3 -c 'import sys; print(sys.argv[1])' {}"),
        b"perl" => ("eE", "I", "CDFMVdimx", false, "perl -e 'print $ARGV[0]' -- {}"),
        b"ruby" => ("e", "CEIr", "FWix", false, "ruby -e 'puts ARGV[0]' -- {}"),
        b"node" | b"nodejs" => ("ep", "r", "", false, "node -e 'console.log(process.argv[1])' -- {}"),
        b"Rscript" => ("e", "", "", false, "Rscript -e 'print(commandArgs(TRUE)[1])' {}"),
        b"php" => ("r", "cd", "", false, "php -r 'echo $argv[1];' -- {}"),
        // Unlike a POSIX shell, fish interprets backslashes in single quotes.
        b"fish" => ("cC", "Ddfop", "", false, "fish -c 'echo $argv[1]' -- {}"),
        b"sed" | b"gsed" => ("e", "fl", "i", true, INSTEAD_OF_SED),
        b"awk" | b"gawk" | b"mawk" | b"nawk" => ("e", "FWfilv", "", true, awk),
        b"jq" => ("", "Lf", "", true, "jq --arg name {} '.[$name]'"),
        _ => return None,
    };
    let [code, valued, attached] = [code, valued, attached].map(str::as_bytes);
    Some(Interpreter { code, valued, attached, runs_operand, example })
}

/// The places from which an interpreter takes its code.
pub(super) struct Code<'a> {
    pub(super) words: Vec<&'a Word>,
    /// The script or the module.
    pub(super) file: Option<&'a Word>,
    is_on_stdin: bool,
    pub(super) is_sed: bool,
    /// A command that passes the job as an argument.
    pub(super) example: &'static str,
}

/// Returns the code of the command's interpreter, or of those in the actions of `find`.
pub(super) fn code(words: &[Word]) -> Vec<Code<'_>> {
    let words = unwrapped(words);
    let is_find = words.first().is_some_and(|program| program.name() == b"find");
    let is_action = |word: &Word| is_find && (word.text.starts_with(b"-exec") || word.text.starts_with(b"-ok"));
    words.split(is_action).filter_map(|command| of_interpreter(unwrapped(command))).collect()
}

/// Like [`code`], for the script's command `nth`. The words include those that its pipeline passes as code on stdin.
pub(super) fn code_in(script: &Script, nth: usize) -> Vec<Code<'_>> {
    let command = &script.commands[nth];
    let mut all = code(&command.words);
    for code in all.iter_mut().filter(|code| code.is_on_stdin) {
        for stage in script.commands[..=nth].iter().filter(|stage| stage.pipeline == command.pipeline) {
            code.words.extend(&stage.inputs);
            if stage.is_echo() {
                code.words.extend(&stage.words);
            }
        }
    }
    all
}

/// Returns true for an interpreter that takes its code from stdin or a file.
pub(super) fn reads_code(words: &[Word]) -> bool {
    code(words).iter().any(|code| code.is_on_stdin || code.file.is_some())
}

fn is_stdin(file: &Word) -> bool {
    matches!(&file.text[..], b"-" | b"/dev/stdin")
}

fn of_interpreter(words: &[Word]) -> Option<Code<'_>> {
    let (program, arguments) = words.split_first()?;
    let Interpreter { code: for_code, valued, attached, runs_operand, example } = interpreter(program.name())?;
    let mut arguments = arguments.iter();
    let mut code = Vec::new();
    let mut operand = None;
    let mut file = None;
    let mut follows_long_option = false;
    while let Some(word) = arguments.next() {
        let may_be_value = std::mem::take(&mut follows_long_option);
        match &word.text[..] {
            [b'-', b'-', long @ ..] => {
                let name = long.split(|byte| *byte == b'=').next().unwrap_or_default();
                match name {
                    b"eval" | b"print" | b"expression" | b"source" | b"command" | b"init-command" => {
                        code.extend(if name == long { arguments.next() } else { Some(word) });
                    }
                    b"arg" | b"argjson" | b"rawfile" | b"slurpfile" => _ = arguments.nth(1),
                    b"indent" | b"assign" | b"field-separator" | b"require" if name == long => _ = arguments.next(),
                    b"file" | b"from-file" => file = if name == long { arguments.next() } else { Some(word) },
                    _ => follows_long_option = name == long && !long.is_empty(),
                }
            }
            [b'-', letters @ ..] if !letters.is_empty() => {
                let takes_value = |letter: &u8| [for_code, valued, attached].iter().any(|it| it.contains(letter));
                let Some(at) = letters.iter().position(takes_value) else { continue };
                let letter = letters[at];
                let rest = &letters[at + 1..];
                // The rest is empty also in node's `-pe`.
                let is_separate = rest.iter().all(|it| for_code.contains(it)) && !attached.contains(&letter);
                let value = if is_separate { arguments.next() } else { Some(word) };
                if for_code.contains(&letter) {
                    code.extend(value);
                }
                if runs_operand && letter == b'f' {
                    file = value.or(file);
                }
                if letter == b'm' && valued.contains(&letter) {
                    file = value;
                    break;
                }
            }
            [] => {} // BSD's `sed -i ''`
            _ if runs_operand => operand = operand.or(Some(word)),
            _ => {
                // The word after an unknown long option is more often the script than a value.
                file = if is_stdin(word) { Some(word) } else { file.or(Some(word)) };
                if !may_be_value {
                    break;
                }
            }
        }
    }
    let is_on_stdin = file.map_or(!runs_operand, is_stdin) && (runs_operand || code.is_empty());
    if code.is_empty() && file.is_none() {
        code.extend(operand);
    }
    let file = if runs_operand || code.is_empty() { file } else { None };
    let is_sed = matches!(program.name(), b"sed" | b"gsed");
    Some(Code { words: code, file, is_on_stdin, is_sed, example })
}

#[cfg(test)]
mod tests {
    use super::super::{Guard, analyse};

    fn has_value_in_code(line: &str) -> bool {
        let usages = analyse(line.replace('@', "\0").replace('!', "|").as_bytes()).unwrap().usages;
        usages.iter().any(|usage| matches!(usage.guards[..], [Guard::Name(_) | Guard::Delimited(_), ..]))
    }

    #[test]
    fn code_is_found_in_each_spelling() {
        let lines = "python3.13 -u -W ignore -c x@|sudo python -cx@|python3 <<E\n@\nE|python3 - a <<<x@|perl -MSome::Module -lne x@|\
            perl -pi.bake -e x@|ruby -r json -e x@|node -pe x@|node --eval=x@|Rscript -e 1 -e x@|php -r x@|sed -i '' x@|sed -nE x@ f|\
            sed f -e p --expression x@|sed -ex@|gawk -i inplace -F , -v a=b x@|awk -- x@|jq -er --indent 2 --arg a b x@|\
            sed x$(basename @)|echo x@ ! python3|sed -f - <<<x@|node --input-type module -e x@|find -exec perl -e x@ +|\
            fish -lc x@|fish --command=x@|fish -C x@ f|fish <<<x@";
        for line in lines.split('|') {
            assert!(has_value_in_code(line), "{line}");
        }
    }

    #[test]
    fn arguments_and_input_are_not_code() {
        let lines = "python3 -c x @|python3 tool -c @|python3 -m pip -c @|python3 tool <<<x@|perl -ne x <<<x@|perl -i@ -pe x|sed x @|\
            sed -i @ -e x|sed -f x @|sed --file=x @|awk -v a=@ x @|awk -F@ x <<<x@|jq --arg a @ x @|jq -f x @|grep -e x@|\
            echo x@ ! sed p|echo x@ ! python3 -mjson.tool|cat x@ ! python3|python3 -c @|sed x x@|fish -c x x@|fish f x@";
        for line in lines.split('|') {
            assert!(!has_value_in_code(line), "{line}");
        }
    }
}
