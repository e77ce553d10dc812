//! Translates the keys of etcd's configuration file into its flags.
//!
//! etcd skips every key that it does not know. Here, a key that seems to ask for a protection either takes effect or is refused.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;

use netbelt_base::escape::escaped;
use netbelt_cli::{Failure, OrFail, args};

use super::flags::{self, Effect};

mod yaml;

use yaml::{Entry, Value};

pub(super) const FLAG: &str = "config-file";
const MAX_FILE_BYTES: usize = 1 << 20;

const SECURITY_SECTIONS: [&str; 2] = ["client-transport-security", "peer-transport-security"];
/// Each key of those sections, and its flag in either one.
const SECURITY_KEYS: [(&str, [&str; 2]); 11] = [
    ("cert-file", ["cert-file", "peer-cert-file"]),
    ("key-file", ["key-file", "peer-key-file"]),
    ("trusted-ca-file", ["trusted-ca-file", "peer-trusted-ca-file"]),
    ("client-cert-auth", ["client-cert-auth", "peer-client-cert-auth"]),
    ("auto-tls", ["auto-tls", "peer-auto-tls"]),
    ("allowed-cn", ["client-cert-allowed-cn", "peer-cert-allowed-cn"]),
    ("allowed-hostname", ["client-cert-allowed-hostname", "peer-cert-allowed-hostname"]),
    ("client-cert-file", ["client-cert-file", "peer-client-cert-file"]),
    ("client-key-file", ["client-key-file", "peer-client-key-file"]),
    ("ca-file", ["ca-file", "peer-ca-file"]),
    (
        "skip-client-san-verification",
        ["experimental-skip-client-san-verification", "peer-skip-client-san-verification"],
    ),
];
/// Many files have this key in the section for peers, because etcd's sample once had it.
const OLD_PEER_KEY: &str = "peer-client-cert-auth";
/// The other sections, and the start of their flags.
const SECTIONS: [(&str, &str); 2] = [("socket-options", "socket-"), ("discovery-config", "discovery-")];
/// The start of a key that only defines anchors, as in Compose.
const ANCHORS: &str = "x-";
/// A key is about security if its letters contain one of these.
const SECURITY_WORDS: &str = "allowed auth cafile cert cipher crl keyfile passw secur ssl tls trusted whitelist";
/// The flags whose numbers matter.
const NUMBERS: [&str; 5] =
    ["heartbeat-interval", "election-timeout", "quota-backend-bytes", "max-txn-ops", "max-request-bytes"];

pub(super) struct Setting {
    /// The key, with its section.
    pub(super) key: String,
    pub(super) line: usize,
    pub(super) value: String,
}

#[derive(Default)]
pub(super) struct ConfigFile {
    /// The path, escaped for messages.
    pub(super) name: String,
    /// The settings by their flags.
    pub(super) settings: BTreeMap<String, Setting>,
    pub(super) warnings: Vec<String>,
}

impl ConfigFile {
    pub(super) fn read(path: &str) -> Result<Self, Failure> {
        let name = escaped(path);
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes));
        read.or_local(|| format!("cannot read the configuration file {name}"))?;
        Self::parse(&name, &bytes).map_err(Failure::usage)
    }

    fn parse(name: &str, bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() > MAX_FILE_BYTES {
            return Err(format!("{name} is too large for a configuration file, which has at most 1 MiB"));
        }
        let text = netbelt_base::text::decode(bytes).map_err(|why| format!("{name}: {why}. Save the file as UTF-8"))?;
        let entries = yaml::parse(&text).map_err(|why| format!("{name}, {why}"))?;
        let mut file = Self { name: name.to_owned(), ..Self::default() };
        if entries.is_empty() {
            file.warnings.push(format!("{name} has no settings"));
        }
        let mut misplaced = Vec::new();
        for (key, entry) in file.distinct("", &entries)? {
            if key.starts_with(ANCHORS) {
                // Its value is checked where it is used.
            } else if let Some(side) = SECURITY_SECTIONS.iter().position(|section| *section == key) {
                file.add_security(side, entry)?;
            } else if let Some((section, start)) = SECTIONS.iter().find(|(section, _)| *section == key) {
                for (key, entry) in file.section(section, entry)? {
                    file.add(&format!("{start}{key}"), format!("{section}.{key}"), entry)?;
                }
            } else if section_keys().any(|(flag, _)| flag == key) {
                misplaced.push((key, entry));
            } else {
                file.add(&key, key.clone(), entry)?;
            }
        }
        for (flag, entry) in &misplaced {
            file.skip_misplaced(flag, entry)?;
        }
        Ok(file)
    }

    /// Names a key in a message.
    pub(super) fn source(&self, key: &str, line: usize) -> String {
        format!("{} ({}:{line})", escaped(key), self.name)
    }

    fn refusal(&self, key: &str, entry: &Entry, why: &str) -> String {
        format!("cannot apply {}: {why}", self.source(key, entry.line))
    }

    /// As in etcd, the case of a key does not matter, and the last of two equal keys applies.
    fn distinct<'a>(&mut self, section: &str, entries: &'a [Entry]) -> Result<BTreeMap<String, &'a Entry>, String> {
        let mut distinct = BTreeMap::new();
        for entry in entries {
            let mut key = entry.key.to_ascii_lowercase();
            if section == SECURITY_SECTIONS[1] && key == OLD_PEER_KEY {
                key.drain(.."peer-".len());
            }
            let path = if section.is_empty() { key.clone() } else { format!("{section}.{key}") };
            let is_lost = |earlier: &&Entry| !earlier.is_merged && earlier.value != entry.value;
            let Some(earlier) = distinct.insert(key, entry).filter(is_lost) else { continue };
            if is_about_security(&path) && is_set(&earlier.value) {
                return Err(self.refusal(&path, earlier, &format!("line {} replaces it. Keep only one", entry.line)));
            }
            let source = self.source(&path, earlier.line);
            self.warnings.push(format!("ignoring {source}, because line {} replaces it", entry.line));
        }
        Ok(distinct)
    }

    fn section<'a>(&mut self, section: &str, entry: &'a Entry) -> Result<BTreeMap<String, &'a Entry>, String> {
        match &entry.value {
            Value::Null => Ok(BTreeMap::new()),
            Value::Mapping(entries) => self.distinct(section, entries),
            Value::Text(_) | Value::List(_) => {
                Err(self.refusal(section, entry, "it is a section. Write indented lines KEY: VALUE below it"))
            }
        }
    }

    fn add_security(&mut self, side: usize, section_entry: &Entry) -> Result<(), String> {
        let section = SECURITY_SECTIONS[side];
        for (key, entry) in self.section(section, section_entry)? {
            let path = format!("{section}.{key}");
            let Some((_, flags)) = SECURITY_KEYS.iter().find(|(known, _)| *known == key) else {
                let usual: Vec<_> = SECURITY_KEYS[..[5, 7][side]].iter().map(|(key, _)| *key).collect();
                let why = if flags::find(&key).is_some() && section_keys().all(|(flag, _)| flag != key) {
                    "this section has no such key. Move it to the top level".to_owned()
                } else {
                    format!("this section has no such key. Its usual keys are {}", usual.join(", "))
                };
                return Err(self.refusal(&path, entry, &why));
            };
            self.add(flags[side], path, entry)?;
        }
        Ok(())
    }

    fn add(&mut self, flag: &str, key: String, entry: &Entry) -> Result<(), String> {
        let effect = match flags::find(flag) {
            Some(row) if flag != FLAG => row.effect,
            _ => return self.skip_unknown(&key, entry),
        };
        let value = match (&entry.value, effect) {
            (Value::Null, _) => return Ok(()),
            (Value::Text(text), Effect::Switch(_) | Effect::Refused { .. })
                if matches!(&**text, "y" | "Y" | "n" | "N") =>
            {
                Ok(text.eq_ignore_ascii_case("y").to_string())
            }
            (Value::Mapping(_), Effect::Ignored) => return self.skip_unknown(&key, entry),
            (Value::List(_), Effect::Value { kind: "DIR" | "FILE" | "TOKEN", .. } | Effect::Switch(_)) => {
                Err("it takes one value, not a list")
            }
            (value, _) => flag_value(flag, value),
        };
        let value = value.map_err(|why| self.refusal(&key, entry, why))?;
        self.settings.insert(flag.to_owned(), Setting { key, line: entry.line, value });
        Ok(())
    }

    fn skip_unknown(&mut self, key: &str, entry: &Entry) -> Result<(), String> {
        if let Some(inner) = security_key_in(&entry.value) {
            let [clients, peers] = SECURITY_SECTIONS;
            let inner = escaped(inner);
            let why = format!(
                "there is no such section, so {inner} would protect nothing. Keys belong at the top level, in {clients} or in {peers}, \
                 and anchors in a section that starts with {ANCHORS}"
            );
            return Err(self.refusal(key, entry, &why));
        } else if is_about_security(key) && is_set(&entry.value) {
            let why = "there is no such key, so it would protect nothing. Correct or remove it";
            return Err(self.refusal(key, entry, why));
        }
        self.warnings.push(format!("ignoring the unknown key {}", self.source(key, entry.line)));
        Ok(())
    }

    /// etcd skips a flag of the security sections at the top level. To apply it could lock out clients that work with etcd.
    fn skip_misplaced(&mut self, flag: &str, entry: &Entry) -> Result<(), String> {
        let (_, key) = section_keys().find(|(known, _)| *known == flag).expect("the flag has a section");
        let applied = self.settings.get(flag).map(|setting| &setting.value);
        if is_set(&entry.value) && applied.is_none_or(|value| flag_value(flag, &entry.value).as_ref() != Ok(value)) {
            let why = match flags::find(flag).map(|row| row.effect) {
                Some(Effect::Refused { why, .. }) => why.to_owned(),
                _ => format!("it would protect nothing at the top level, as in etcd. Move it to {key}"),
            };
            return Err(self.refusal(flag, entry, &why));
        }
        self.warnings.push(format!("ignoring {}, which belongs in {key}", self.source(flag, entry.line)));
        Ok(())
    }
}

/// Returns each flag of the security sections, and its key.
fn section_keys() -> impl Iterator<Item = (&'static str, String)> {
    SECURITY_KEYS.iter().flat_map(|(key, flags)| {
        flags.iter().zip(SECURITY_SECTIONS).map(move |(flag, section)| (*flag, format!("{section}.{key}")))
    })
}

/// Replaces the flags in `message` whose keys have another name.
pub(super) fn with_keys(message: String) -> String {
    section_keys().fold(message, |message, (flag, key)| message.replace(&format!("--{flag}"), &key))
}

fn security_key_in(value: &Value) -> Option<&str> {
    match value {
        Value::Null | Value::Text(_) => None,
        Value::List(items) => items.iter().find_map(security_key_in),
        Value::Mapping(entries) => entries.iter().find_map(|entry| {
            if is_about_security(&entry.key) { Some(&*entry.key) } else { security_key_in(&entry.value) }
        }),
    }
}

pub(super) fn is_about_security(key: &str) -> bool {
    let letters = key.replace(|character: char| !character.is_alphabetic(), "").to_ascii_lowercase();
    SECURITY_WORDS.split(' ').any(|word| letters.contains(word))
}

/// Returns false if all of `value` is empty or false.
fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Text(text) => args::switch(text) != Ok(false),
        Value::List(items) => items.iter().any(is_set),
        Value::Mapping(entries) => entries.iter().any(|entry| is_set(&entry.value)),
    }
}

/// Spells `value` as on the command line.
fn flag_value(flag: &str, value: &Value) -> Result<String, &'static str> {
    // To split or to drop an allowed name would admit certificates that etcd rejects.
    let is_exact = flag.contains("-allowed-");
    match value {
        Value::Null => Ok(String::new()),
        Value::Text(text) if NUMBERS.contains(&flag) => {
            Ok(yaml::integer(text).map_or_else(|| text.clone(), |number| number.to_string()))
        }
        Value::Text(text) if is_exact && text.contains(',') => Err("a name cannot have a comma. Write a list: [A, B]"),
        Value::Text(text) => Ok(text.clone()),
        Value::List(items) => {
            let item = |item| match flag_value(flag, item)? {
                text if is_exact && text.trim().is_empty() => Err("a name is empty. Remove it"),
                text => Ok(text),
            };
            Ok(items.iter().map(item).collect::<Result<Vec<_>, _>>()?.join(","))
        }
        Value::Mapping(_) => Err("it takes a value, not a section. Check the indentation and the quotes"),
    }
}

#[cfg(test)]
mod tests;
