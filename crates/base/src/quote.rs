//! Quotes commands for a shell, and normalises quoted commands for comparison.

use std::borrow::Cow;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

/// Quotes a command as one line of UTF-8 without control characters. A shell parses the line back into the same words, so different
/// commands give different lines.
pub fn line(words: &[OsString]) -> String {
    let words: Vec<_> = words.iter().map(|word| quote(word.as_bytes())).collect();
    words.join(" ")
}

/// Quotes one word for a shell, using single quotes if the word has special characters. Control characters and invalid UTF-8 are written as
/// `$'..'` with octal escapes (POSIX.1-2024, 2.2.4; also supported by bash and zsh).
pub fn quote(word: &[u8]) -> Cow<'_, str> {
    // A shell could read an unquoted `a=1` as a variable assignment. In an option such as `--level=9`, the `=` needs no quotes.
    let option = word.starts_with(b"-");
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_@%+:,./-".contains(&byte) || (option && byte == b'=');
    match std::str::from_utf8(word) {
        Ok(text) if !word.is_empty() && word.iter().copied().all(plain) => Cow::Borrowed(text),
        Ok(text) if !text.chars().any(char::is_control) => Cow::Owned(format!("'{}'", text.replace('\'', r"'\''"))),
        _ => Cow::Owned(escape(word)),
    }
}

fn escape(word: &[u8]) -> String {
    let mut escaped = String::from("$'");
    for byte in word {
        match byte {
            b'\n' => escaped.push_str(r"\n"),
            b'\r' => escaped.push_str(r"\r"),
            b'\t' => escaped.push_str(r"\t"),
            b'\\' => escaped.push_str(r"\\"),
            b'\'' => escaped.push_str(r"\'"),
            b' '..=b'~' => escaped.push(char::from(*byte)),
            _ => escaped.push_str(&format!(r"\{byte:03o}")),
        }
    }
    escaped.push('\'');
    escaped
}

/// Quotes a command in the format of GNU parallel's job log. Newlines become NUL bytes. Other control characters stay unchanged.
pub fn for_joblog(words: &[OsString]) -> Vec<u8> {
    let quote = |word: &[u8]| {
        if !word.is_empty() && word.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.+/".contains(byte)) {
            return word.to_vec();
        }
        let inside = word.split(|byte| *byte == b'\'').collect::<Vec<_>>().join(&br#"'"'"'"#[..]);
        let quoted = [b"'", &inside[..], b"'"].concat();
        let [start, end] = [word.first(), word.last()].map(|byte| if byte == Some(&b'\'') { 2 } else { 0 });
        quoted[start..quoted.len() - end].iter().map(|byte| if *byte == b'\n' { 0 } else { *byte }).collect()
    };
    words.iter().map(|word| quote(word.as_bytes())).collect::<Vec<_>>().join(&b' ')
}

/// Normalises a command line, so that different quoting styles give the same result.
///
/// Removes the quotes, and puts a NUL byte before each byte that the shell would interpret, such as a space between words.
pub fn normalise(line: &[u8]) -> Vec<u8> {
    let mut bytes = line.trim_ascii_start().iter().map(|byte| if *byte == 0 { b'\n' } else { *byte }).peekable();
    let mut meaning = Vec::with_capacity(line.len());
    let mut is_in_double = false;
    while let Some(byte) = bytes.next() {
        match (byte, is_in_double) {
            (b'"', _) => is_in_double = !is_in_double,
            (b'\\', true) => meaning.push(bytes.next_if(|next| b"$`\"\\".contains(next)).unwrap_or(byte)),
            (b'\\', false) => meaning.extend(bytes.next()),
            (b'\'', false) => meaning.extend(bytes.by_ref().take_while(|byte| *byte != b'\'')),
            (b'$', false) if bytes.next_if_eq(&b'\'').is_some() => unescape(&mut bytes, &mut meaning),
            (b' ' | b'\t', false) if bytes.peek().is_none_or(|next| b" \t".contains(next)) => {}
            (b' ' | b'\t', false) => meaning.extend([0, b' ']),
            (b'$' | b'`', _) => meaning.extend([0, byte]),
            (_, false) if b"\n|&;<>()*?[#~{".contains(&byte) => meaning.extend([0, byte]),
            _ => meaning.push(byte),
        }
    }
    meaning
}

/// Decodes a `$'..'` string that [`escape`] wrote, starting after the opening quote.
fn unescape(bytes: &mut impl Iterator<Item = u8>, word: &mut Vec<u8>) {
    while let Some(byte) = bytes.next().filter(|byte| *byte != b'\'') {
        word.push(match (byte == b'\\').then(|| bytes.next()).flatten() {
            None => byte,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(first @ b'0'..=b'3') => bytes.by_ref().take(2).fold(first & 7, |value, digit| value << 3 | digit & 7),
            Some(other) => other,
        });
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;
    use std::process::Command;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn words_are_quoted_only_when_necessary() {
        for (word, quoted) in [
            (&b"a-b_c/x.gz"[..], "a-b_c/x.gz"),
            (b"--level=9", "--level=9"),
            (b"a=b", "'a=b'"),
            (b"", "''"),
            (b"a b", "'a b'"),
            (b"it's", r"'it'\''s'"),
            (b"$(rm -rf ~)", "'$(rm -rf ~)'"),
            ("zoë".as_bytes(), "'zoë'"),
            (b"a\tb\nc", r"$'a\tb\nc'"),
            (b"\xff1'\\", r"$'\3771\'\\'"),
            ("\u{9b}".as_bytes(), r"$'\302\233'"),
        ] {
            assert_eq!(quote(word), quoted);
        }
    }

    #[test]
    fn joblog_quoting_matches_gnu_parallel() {
        let words = ["a+b/c.d", "http://a/b%20", "it's", "'q'", "'", "", "a\tb\nc"].map(OsString::from);
        let wanted = [r#"a+b/c.d 'http://a/b%20' 'it'"'"'s' "'"'q'"'" "'" '' "#, "'a\tb\0c'"].concat();
        assert_eq!(for_joblog(&words), wanted.as_bytes());
    }

    #[test]
    fn normalisation_ignores_only_quoting_style() {
        let same = |one: &str, other: &str| normalise(one.as_bytes()) == normalise(other.as_bytes());
        assert!(same("get  http://h/'a b'.png x\\,y ", r#"get 'http://h/a b.png' "x,y""#));
        for (one, other) in [("a b", "'a b'"), ("a|b", "'a|b'"), ("\"$a\"", "'$a'"), ("a ''", "a"), ("a '' b", "a b")] {
            assert!(!same(one, other), "{one} and {other}");
        }
    }

    /// Quotes `words` and lets the program `shell` parse the result. Returns the parsed words, each followed by a NUL byte.
    fn read_by(shell: &str, words: &[OsString]) -> Vec<u8> {
        let script = format!(r"printf '%s\0' {}", line(words));
        let output = Command::new(shell).arg("-c").arg(script).output();
        output.unwrap_or_else(|error| panic!("this test needs {shell}: {error}")).stdout
    }

    fn with_nuls(words: &[Vec<u8>]) -> Vec<u8> {
        words.iter().flat_map(|word| [word.as_slice(), b"\0"].concat()).collect()
    }

    fn word() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop_oneof![1_u8..=255, prop::sample::select(&b"'\"\\ \n$a"[..])], 0..8)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(60))]

        #[test]
        fn quoted_text_round_trips_through_sh(words in prop::collection::vec("[ -~é\u{2028}]{0,12}", 1..6)) {
            let words: Vec<_> = words.into_iter().map(String::into_bytes).collect();
            let quoted: Vec<_> = words.iter().cloned().map(OsString::from_vec).collect();
            prop_assert_eq!(read_by("sh", &quoted), with_nuls(&words));
        }

        #[test]
        fn quoted_binary_data_round_trips_through_bash(
            words in prop::collection::vec(prop::collection::vec(1_u8..=255, 0..12), 1..6)
        ) {
            let quoted: Vec<_> = words.iter().cloned().map(OsString::from_vec).collect();
            prop_assert_eq!(read_by("bash", &quoted), with_nuls(&words));
        }

        #[test]
        fn normalisation_undoes_quoting(words in prop::collection::vec(word(), 1..6), noise: Vec<u8>) {
            let wanted = words.join(&b"\0 "[..]);
            let words: Vec<_> = words.into_iter().map(OsString::from_vec).collect();
            prop_assert_eq!(&normalise(line(&words).as_bytes()), &wanted);
            prop_assert_eq!(&normalise(&for_joblog(&words)), &wanted);
            prop_assert!(normalise(&noise).len() <= 2 * noise.len());
        }

        #[test]
        fn quoted_command_has_no_control_characters(words in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..12), 1..6)) {
            let words: Vec<_> = words.into_iter().map(OsString::from_vec).collect();
            prop_assert!(!line(&words).chars().any(char::is_control));
        }
    }
}
