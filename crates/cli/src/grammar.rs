//! Translates the address forms of other programs: `PORT`, `HOST PORT`, `-p PORT`, `--nodes` and `--endpoints`.
//!
//! Only a command line that clap has rejected is translated, so a valid one never changes its meaning. An argument is an address if its
//! value name has `HOST:PORT`. With `[HOST:]PORT`, the tool chooses the host for a bare port itself.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command};

use super::address::{is_ipv6, node_address};

/// Stands for a port that only the user knows. It parses as a number, and is shown as `:PORT`.
const UNKNOWN_PORT: &str = ":000001";

#[derive(Default)]
pub(super) struct Translation {
    pub(super) words: Vec<OsString>,
    /// True if the user may have meant something else, so that the words must only be suggested.
    pub(super) is_guess: bool,
    /// Position in `words` of a host without a port.
    bare_host: Option<usize>,
}

/// Returns `None` if there is nothing to translate. `command` must be built.
pub(super) fn translate(mut command: &Command, words: &[OsString]) -> Option<Translation> {
    let text = |at: usize| words.get(at).and_then(|word| word.to_str()).unwrap_or_default();
    let mut new = Translation { words: vec![words.first()?.clone()], ..Translation::default() };
    // The values of options that the command lacks.
    let mut nodes = Vec::new();
    let mut port = None;
    let names_nodes = (1..words.len()).map(text).take_while(|word| *word != "--").any(is_nodes_option);
    let mut at = 1;
    let mut start = 1;
    let mut positionals = 0;
    let mut has_endpoints = false;
    while at < words.len() {
        let word = text(at);
        let first = at;
        at += 1;
        if word.len() > 1 && word.starts_with('-') {
            let (name, attached) = split_option(command, word);
            has_endpoints |= name == "--endpoints";
            let name = if is_nodes_option(name) { "--nodes" } else { name };
            let option = find_option(command, name);
            let value = attached.unwrap_or(text(at));
            at += usize::from(attached.is_none() && option.is_none_or(needs_value));
            match (option, name) {
                (Some(option), _) if is_address(option) && !value.is_empty() => {
                    new.words.push(name.into());
                    at += new.push_address(option, value, text(at));
                }
                (Some(_), _) => new.words.extend_from_slice(words.get(first..at)?),
                (None, "--nodes") => nodes.extend(value.split(',')),
                (None, "-p" | "--port") if is_port(value) && port.is_none() => port = Some(value),
                (None, _) => {
                    new.words.extend_from_slice(&words[first..]);
                    break;
                }
            }
        } else if let Some(inner) = command.find_subcommand(word)
            && positionals == 0
        {
            new.words.push(word.into());
            command = inner;
            start = new.words.len();
        } else if let Some(inner) = command.find_subcommand("send")
            && (word == "localhost" || word.contains(['.', ':']))
        {
            new.words.push("send".into());
            command = inner;
            start = new.words.len();
            at = first;
            new.is_guess = true;
        } else {
            let has_port = is_host(word) && is_port(text(at));
            // `--nodes` fills the first position, unless the command has that option.
            let index = positionals + usize::from(names_nodes && find_option(command, "--nodes").is_none());
            match (positional(command, index), main_address(command)) {
                (Some(place), _) if is_address(place) && !word.is_empty() => {
                    let is_program = positionals > 0 && !word.contains(':') && !is_number(word) && !is_number(text(at));
                    if is_program && command.get_positionals().any(Arg::is_last_set) && !words.contains(&"--".into()) {
                        new.words.push("--".into());
                        new.words.extend_from_slice(&words[first..]);
                        new.is_guess = true;
                        break;
                    }
                    at += new.push_address(place, word, text(at));
                }
                (None, Some((place, Some(name))))
                    if has_port
                        || port_alone(word).is_some()
                        || word.split(',').all(|node| node_address(node).is_ok()) =>
                {
                    // The word may be a surplus value, a misspelt subcommand, a peer, or a number as in `--quorum 2`.
                    new.is_guess |= positionals > 0
                        || (has_port && command.has_subcommands())
                        || if is_port(word) {
                            word.len() < 4 && text(first - 1).starts_with("--")
                        } else {
                            command.get_arguments().any(|other| is_address(other) && is_list(other) && !is_list(place))
                        };
                    new.words.push(name.into());
                    at += new.push_address(place, word, text(at));
                    continue;
                }
                _ => new.words.push(words[first].clone()),
            }
            positionals += 1;
        }
    }
    // With two clusters, as in `raft-ctl import`, `--endpoints` could mean either.
    let takes_cluster = command.get_positionals().any(|place| is_address(place) && is_list(place));
    if has_endpoints && takes_cluster && find_option(command, "--nodes").is_some() {
        return None;
    }
    new.insert_addresses(command, start, &nodes, port, positionals > 0)?;
    (new.words != words).then_some(new)
}

/// Returns true if the `translated` error names a wrong value of the user, and the `original` one only the form.
pub(super) fn is_clearer(translated: &clap::Error, original: &clap::Error) -> bool {
    (original.kind(), translated.kind()) == (ErrorKind::UnknownArgument, ErrorKind::ValueValidation)
        && !translated.to_string().contains(UNKNOWN_PORT)
}

impl Translation {
    /// Appends `word` as the address for `place`. Returns 1 if `next` is its port, and otherwise 0.
    fn push_address(&mut self, place: &Arg, word: &str, next: &str) -> usize {
        let has_port = is_host(word) && is_number(next);
        let mut address = if is_ipv6(word) && has_port { format!("[{word}]") } else { word.to_owned() };
        if has_port {
            address = format!("{address}:{next}");
        } else if let Some(port) = port_alone(word) {
            // Elsewhere, `:PORT` means all addresses.
            self.is_guess |= port != word || !is_listener(place);
            let previous = if place.is_positional() { self.words.last().map(OsString::as_os_str) } else { None };
            let model = previous.or(place.get_default_values().first().map(AsRef::as_ref));
            let host = model.and_then(|model| model.to_str()?.rsplit_once(':')).map_or("127.0.0.1", |(host, _)| host);
            address = if value_name(place) == "[HOST:]PORT" { port.to_owned() } else { format!("{host}:{port}") };
        } else if is_host(word) {
            self.bare_host = Some(self.words.len());
        }
        self.words.push(address.into());
        usize::from(has_port)
    }

    /// Puts the values of `--nodes` and `--port` where `command`, whose arguments begin at `start`, takes them.
    fn insert_addresses(
        &mut self,
        command: &Command,
        start: usize,
        nodes: &[&str],
        mut port: Option<&str>,
        has_positionals: bool,
    ) -> Option<()> {
        if let Some(host) = self.bare_host {
            self.words[host].push(port.take().map_or(UNKNOWN_PORT.to_owned(), |port| format!(":{port}")));
            self.is_guess = true;
        }
        let rest = self.words.split_off(start);
        let option = |name| Some((find_option(command, name)?, Some(name)));
        if let Some(port) = port {
            // For a client of the DHT, `--listen` is only the source address.
            let bootstrap = if has_positionals { option("--bootstrap") } else { None };
            let own = bootstrap.or(option("--port")).or(option("--listen"));
            let (place, name) = own.or(main_address(command)).filter(|(_, name)| name.is_some() || !has_positionals)?;
            self.words.extend(name.map(OsString::from));
            if is_address(place) {
                self.push_address(place, port, "");
            } else {
                self.words.push(port.into());
            }
        }
        for (index, node) in nodes.iter().enumerate() {
            if option("--bootstrap").is_some() {
                self.words.extend(["--bootstrap", node].map(OsString::from));
                self.is_guess = true;
                continue;
            }
            let place = positional(command, 0).filter(|place| is_address(place))?;
            if index == 0 || is_list(place) {
                self.push_address(place, node, "");
            } else {
                self.is_guess = true;
            }
        }
        self.words.extend(rest);
        Some(())
    }

    /// Returns the command line of the tool `name`, quoted for a shell.
    pub(super) fn line(&self, name: &str) -> String {
        let mut line = name.to_owned();
        for word in &self.words[1..] {
            let word = word.to_string_lossy().replace(UNKNOWN_PORT, ":PORT");
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"%+,-./:=@_".contains(&byte);
            let quote = if !word.is_empty() && word.bytes().all(is_plain) { "" } else { "'" };
            line = format!("{line} {quote}{}{quote}", word.replace('\'', r"'\''"));
        }
        line
    }
}

/// Splits `--name=value` and `-vnvalue` into the names and the value.
fn split_option<'a>(command: &Command, word: &'a str) -> (&'a str, Option<&'a str>) {
    if word.starts_with("--") {
        return word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
    }
    let mut splits = (2..word.len()).filter_map(|end| word.split_at_checked(end));
    let split = splits.find(|(name, _)| find_option(command, name).is_none_or(needs_value));
    split.map_or((word, None), |(name, value)| (name, Some(value.trim_prefix('='))))
}

/// Returns the option `--name`, or the last one of `-abc`.
fn find_option<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|option| match name.strip_prefix("--") {
        Some(long) => {
            option.get_long() == Some(long) || option.get_all_aliases().is_some_and(|all| all.contains(&long))
        }
        None => option.get_short() == name.chars().next_back(),
    })
}

/// Returns the argument that takes the positional word with this index.
fn positional(command: &Command, index: usize) -> Option<&Arg> {
    let mut places = command.get_positionals().filter(|place| !place.is_last_set()).enumerate();
    places.find(|(at, place)| *at == index || is_list(place)).map(|(_, place)| place)
}

/// Returns the argument for the address that the command is about, and its name if it is an option.
fn main_address(command: &Command) -> Option<(&Arg, Option<&'static str>)> {
    [None, Some("--listen"), Some("--nodes")].into_iter().find_map(|name| {
        let place = name.map_or(positional(command, 0), |name| find_option(command, name))?;
        is_address(place).then_some((place, name))
    })
}

fn is_nodes_option(word: &str) -> bool {
    matches!(word.split('=').next(), Some("--nodes" | "--endpoints"))
}

fn value_name(place: &Arg) -> &str {
    place.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str())
}

fn is_address(place: &Arg) -> bool {
    let name = value_name(place);
    name == "[HOST:]PORT" || (name.contains("HOST:PORT") && !name.starts_with("http"))
}

fn is_listener(place: &Arg) -> bool {
    place.get_long().is_some_and(|name| name.starts_with("listen"))
}

fn is_list(place: &Arg) -> bool {
    matches!(place.get_action(), ArgAction::Append)
}

fn needs_value(option: &Arg) -> bool {
    option.get_num_args().is_some_and(|count| count.min_values() > 0)
}

fn is_host(word: &str) -> bool {
    let is_name = !word.bytes().all(|byte| byte.is_ascii_digit()) && !word.bytes().any(|byte| b":/ ".contains(&byte));
    (is_name && !word.starts_with('-')) || word.ends_with(']') || is_ipv6(word)
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_port(word: &str) -> bool {
    !word.starts_with('+') && word.parse::<u16>().is_ok()
}

/// Returns the port of `PORT` or `:PORT`.
fn port_alone(word: &str) -> Option<&str> {
    Some(word.trim_prefix(':')).filter(|port| is_port(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_line_keeps_the_words_after_two_dashes() {
        let address = |name| Arg::new(name).value_name("HOST:PORT");
        let client = Command::new("ask").arg(address("to").action(ArgAction::Append));
        let mut command = Command::new("tool").arg(address("listen").short('l').long("listen")).subcommand(client);
        command.build();
        let known =
            ["ask", "", "-", "-l", "-p", "-é7", "--listen=", "--nodes", "--endpoints=a,", "a", "7", ":7", "::1"];
        let tail = ["x", "--", "a", "7", "-p", "7"].map(OsString::from);
        let mut translated = 0;
        for number in 0..known.len().pow(4) {
            let line = (0..4).map(|digit| known[number / known.len().pow(digit) % known.len()]);
            let words: Vec<_> = ["tool"].into_iter().chain(line).map(OsString::from).collect();
            translated += usize::from(translate(&command, &words).is_some());
            let longer = translate(&command, &[&words[..], &tail].concat());
            assert!(longer.is_none_or(|new| new.words.ends_with(&tail[1..])), "{words:?}");
        }
        assert!(translated > 1000, "{translated}");
    }
}
