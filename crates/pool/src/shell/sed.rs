//! Finds the placeholders in the regular expressions and replacements of sed's scripts (POSIX.1-2024, sed, and GNU's `e`).

use super::interpreters::{INSTEAD_OF_SED, is_name};
use super::scan::{EXPANSION, PLACEHOLDER, Word, until};
use crate::refusal::Refusal;

/// The delimiters that a refusal can advise, in order of preference.
const OTHER_DELIMITERS: &[u8] = b"|,#:@%~=";

/// A placeholder between two delimiters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delimited {
    /// The index in [`super::scan::Script::places`].
    pub(super) place: usize,
    pub(super) slot: Slot,
}

/// The surroundings of a delimited placeholder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    delimiter: u8,
    pub(super) field: Field,
    /// True in a replacement that sed certainly does not run.
    pub(super) is_text: bool,
}

impl Slot {
    /// Fails if `value` contains the delimiter, or another character of sed's own syntax.
    pub(super) fn check(self, value: &[u8]) -> Result<(), Refusal> {
        let special: &[u8] = if self.field == Field::Replacement { b"&\\\n" } else { b"\\\n" };
        if value.iter().any(|byte| special.contains(byte)) {
            return Err(Refusal::SedSyntax(self.field.in_perl()));
        }
        if !value.contains(&self.delimiter) {
            return Ok(());
        }
        // Another delimiter helps only if the value is then accepted.
        Err(match OTHER_DELIMITERS.iter().find(|other| !value.contains(other)) {
            Some(other) if self.is_text || is_name(value) => Refusal::SedDelimiter {
                delimiter: self.delimiter.into(),
                example: self.field.in_sed(char::from(*other)),
            },
            Some(_) | None => Refusal::SedSyntax(self.field.in_perl()),
        })
    }
}

/// Returns the delimited placeholders in `scripts`, which are the arguments of one `sed` that contain its code.
pub(super) fn delimited(scripts: &[&Word]) -> Vec<Delimited> {
    let mut found = Vec::new();
    let mut may_execute = false;
    for word in scripts {
        let mut parser = Parser { rest: without_option(&word.text), places: &word.direct, found: &mut found };
        let is_harmless = parser.script();
        // A substitution can print a value, and so change the meaning of the rest.
        may_execute |= !is_harmless || word.direct.len() != word.places.len();
    }
    if may_execute {
        for placeholder in &mut found {
            placeholder.slot.is_text = false;
        }
    }
    found
}

/// Returns the script in `--expression=SCRIPT` or `-neSCRIPT`.
fn without_option(word: &[u8]) -> &[u8] {
    let last = match word {
        [b'-', b'-', ..] => b'=',
        [b'-', ..] => b'e',
        _ => return word,
    };
    match word.get(until(word, &[last, PLACEHOLDER])..) {
        Some([first, script @ ..]) if *first == last => script,
        Some(_) | None => word,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    Address,
    /// The regular expression of `s`.
    Expression,
    Replacement,
    /// One half of the command `y`.
    Characters,
}

impl Field {
    /// Returns a command with the placeholder in this field.
    fn in_sed(self, delimiter: char) -> String {
        let example = match self {
            Self::Address => r"sed -n '\|{}|p'",
            Self::Expression => "sed 's|{}|new|'",
            Self::Replacement => "sed 's|old|{}|'",
            Self::Characters => "sed 'y|abc|{}|'",
        };
        example.replace('|', &delimiter.to_string())
    }

    /// Returns the same command for perl, where any value stays text.
    pub(super) const fn in_perl(self) -> &'static str {
        match self {
            Self::Address => r#"env TEXT={} perl -ne 'print if /\Q$ENV{"TEXT"}/'"#,
            Self::Expression => r#"env OLD={} perl -pe 's/\Q$ENV{"OLD"}/new/'"#,
            Self::Replacement => INSTEAD_OF_SED,
            Self::Characters => r#"env NEW={} perl -pe 's/[abc]/substr $ENV{"NEW"}, index("abc", $&), 1/ge'"#,
        }
    }
}

struct Parser<'a> {
    rest: &'a [u8],
    /// The placeholders in `rest`.
    places: &'a [usize],
    found: &'a mut Vec<Delimited>,
}

impl Parser<'_> {
    /// Returns true if all commands are known, and none of them runs its data.
    fn script(&mut self) -> bool {
        let mut is_harmless = true;
        while let Some(first) = self.next() {
            match self.command(first) {
                Some(harmless) => is_harmless &= harmless,
                None => return false,
            }
        }
        is_harmless
    }

    /// Reads the address or the command that begins with `first`. Returns false if it may run data, and `None` if its end is unknown.
    fn command(&mut self, first: u8) -> Option<bool> {
        match first {
            // A value can be any command. A variable of the user's own counts as an address.
            PLACEHOLDER => return Some(false),
            b'/' => self.field(b'/', Field::Address)?,
            b'\\' => {
                let delimiter = self.delimiter()?;
                self.field(delimiter, Field::Address)?;
            }
            b's' => {
                let delimiter = self.delimiter()?;
                self.field(delimiter, Field::Expression)?;
                self.field(delimiter, Field::Replacement)?;
                // The flag `w` is then read like the command.
                let flags = &self.rest[..until(self.rest, b";\n}#w")];
                let is_harmless = flags.iter().all(|flag| b"gpiImM0123456789 \t".contains(flag));
                self.skip(flags.len());
                return Some(is_harmless);
            }
            b'y' => {
                let delimiter = self.delimiter()?;
                self.field(delimiter, Field::Characters)?;
                self.field(delimiter, Field::Characters)?;
            }
            b'#' | b'r' | b'R' | b'w' | b'W' => self.skip(until(self.rest, b"\n")),
            b':' | b'b' | b't' | b'T' => {
                let label = &self.rest[..until(self.rest, b";\n")];
                self.skip(label.len());
                // GNU's label ends at a space, and a command can follow.
                return Some(
                    label.trim_ascii().iter().all(|byte| byte.is_ascii_alphanumeric() || b"_}".contains(byte)),
                );
            }
            b'a' | b'i' | b'c' => {
                while let Some(byte) = self.next()
                    && byte != b'\n'
                {
                    self.skip(usize::from(byte == b'\\'));
                }
            }
            EXPANSION | b'0'..=b'9' => {}
            _ if b" \t\n;,$!~+{}IM=dDFgGhHlnNpPqQxz".contains(&first) => {}
            _ => return None,
        }
        Some(true)
    }

    fn delimiter(&mut self) -> Option<u8> {
        self.next().filter(|byte| byte.is_ascii_graphic() && !b"\\[".contains(byte))
    }

    /// Reads up to the next delimiter. Returns `None` if there is none.
    fn field(&mut self, delimiter: u8, field: Field) -> Option<()> {
        loop {
            let place = self.places.first().copied();
            match self.next()? {
                byte if byte == delimiter => return Some(()),
                PLACEHOLDER => {
                    let slot = Slot { delimiter, field, is_text: field == Field::Replacement };
                    self.found.push(Delimited { place: place?, slot });
                }
                // An empty value would pass the backslash on to the delimiter.
                b'\\' if self.rest.first() == Some(&PLACEHOLDER) => return None,
                b'\\' => self.skip(1),
                b'[' if matches!(field, Field::Address | Field::Expression) => self.brackets()?,
                b'\n' => return None,
                _ => {}
            }
        }
    }

    /// Reads the rest of a bracket expression, in which the delimiter is text.
    fn brackets(&mut self) -> Option<()> {
        self.skip(usize::from(self.rest.starts_with(b"^")));
        self.skip(usize::from(self.rest.starts_with(b"]")));
        loop {
            match (self.next()?, self.rest) {
                (b']', _) => return Some(()),
                (PLACEHOLDER, _) => return None,
                (b'[', [kind @ (b':' | b'.' | b'='), name @ ..]) => {
                    self.skip(memchr::memmem::find(name, &[*kind, b']'])? + 3);
                }
                _ => {}
            }
        }
    }

    fn next(&mut self) -> Option<u8> {
        let byte = self.rest.split_off_first()?;
        if *byte == PLACEHOLDER {
            self.places.split_off_first();
        }
        Some(*byte)
    }

    fn skip(&mut self, length: usize) {
        for _ in 0..length {
            self.next();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::super::{Guard, analyse};
    use super::{Field, Slot};

    /// Returns the guards of the last `@`.
    fn guards_of(line: &str) -> Vec<Guard> {
        analyse(line.replace('@', "\0").as_bytes()).unwrap().usages.pop().unwrap().guards
    }

    #[test]
    fn replacement_is_text() {
        for line in [
            "sed 's,a,@,'",
            "sed -i -e 1d -e '/a/I,$ { s,a\\,b,x@\\1,2gw e\n}' f",
            "sed -ne's,[^],[:alpha:]],@,p'",
            "sed --expression='y/e/f/;:e;s,@,@,;te'",
            "sed \"${n}s,$old,@,\" f | grep a",
            "sudo sed '1a e\\\ne\n\\%e%s,a,@, # e'",
        ] {
            let slot = Slot { delimiter: b',', field: Field::Replacement, is_text: true };
            assert_eq!(guards_of(line), [Guard::Delimited(slot)], "{line}");
        }
    }

    #[test]
    fn other_place_needs_a_plain_value() {
        for line in [
            "sed 's,@,a,'",
            "sed '@p'",
            "sed '@s,a,@,'",
            "sed 's,a,@,e'",
            "sed 's,a,@,g e'",
            "sed 's,a,@,;e'",
            "sed -e 's,a,@,' -e 's,b,c,e'",
            "sed ':a e\ns,a,@,'",
            "sed \"s,a,@,$flags\"",
            "sed 's,a,b,@'",
            "sed 's,a,\\@,'",
            "sed 's,a,@'",
            "sed 's,[,]@,a,'",
            "sed 'y,a,@,'",
            "sed 'a s,a,@,'",
            "sed 'w s,a,@,'",
            "sed -f rules -e 's,a,@,'",
            "sed \"s,$(echo @),@,\"",
            "sed -f - <<<'s,a,@,'",
            "sed 's,a,@,' f | sh",
            "sed 's,a,@,' f >job; sh job",
            "eval \"$(sed 's,a,@,' f)\"",
            "perl -pe 's,a,@,'",
        ] {
            assert!(guards_of(line).iter().any(|guard| matches!(guard, Guard::Name(_) | Guard::Plain)), "{line}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn placeholder_in_random_script_is_guarded(script in r"(s,|s,a,|\[:|:\]|[-@,/\\\[\]^;\n eyaw#{}=]){1,14}") {
            let usages = analyse(format!("sed -e 'p;{script}'").replace('@', "\0").as_bytes()).unwrap().usages;
            for usage in usages {
                let is_replacement = matches!(usage.guards[..], [Guard::Delimited(Slot { is_text: true, .. })]);
                prop_assert!(is_replacement || matches!(usage.guards.last(), Some(Guard::Name(_))));
            }
        }
    }
}
