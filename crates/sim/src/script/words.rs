//! Parses the arguments of a script command.

use std::time::Duration;

use bytes::Bytes;

/// Maximum time by which one command may advance a clock.
pub(crate) const LONGEST_ELAPSE: Duration = Duration::from_secs(3600);

pub const MOST_NODES: usize = 99;

/// A one-way network link between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    pub from: usize,
    pub to: usize,
}

/// A parser for the arguments of a command. Its error messages include the usage text of the command.
pub struct Words<'a> {
    pub(super) usage: String,
    rest: &'a str,
}

impl<'a> Words<'a> {
    pub(super) const fn new(usage: String, rest: &'a str) -> Self {
        Self { usage, rest }
    }

    /// Returns the error message for the missing argument `what`.
    pub fn expected(&self, what: &str) -> String {
        format!("{what} is missing (usage: {})", self.usage)
    }

    /// Returns the error message for an invalid argument. `what` names the expected value with its article, such as "a timer".
    pub fn wrong(&self, word: &str, what: &str) -> String {
        format!("'{word}' is not {what} (usage: {})", self.usage)
    }

    /// Returns the next word without consuming it.
    pub fn peek(&self) -> Option<&'a str> {
        self.rest.split_whitespace().next()
    }

    /// Consumes and returns the next word.
    pub fn word(&mut self) -> Result<&'a str, String> {
        let word = self.peek().ok_or_else(|| self.expected("an argument"))?;
        self.rest = &self.rest.trim_start()[word.len()..];
        Ok(word)
    }

    pub(crate) fn bytes(&mut self) -> Result<Bytes, String> {
        self.word().map(|word| Bytes::copy_from_slice(word.as_bytes()))
    }

    /// Parses an optional argument by calling `take`. Returns `None` at the end of the line.
    pub fn optional<T>(&mut self, take: impl FnOnce(&mut Self) -> Result<T, String>) -> Result<Option<T>, String> {
        if self.peek().is_none() { Ok(None) } else { take(self).map(Some) }
    }

    /// Parses a node number followed by free text up to the end of the line. Error messages call the text `what`.
    pub fn node_and_text(&mut self, what: &str) -> Result<(usize, String), String> {
        let (node, text) = self.rest.trim_start().split_once(char::is_whitespace).ok_or_else(|| self.expected(what))?;
        self.rest = "";
        Ok((self.number(node)?, text.trim_start().to_owned()))
    }

    /// If the rest of the line is exactly `all`, consumes it and returns true.
    pub(super) fn take_all_keyword(&mut self) -> bool {
        let all = self.rest.trim() == "all";
        if all {
            self.rest = "";
        }
        all
    }

    /// Parses a node, written as `3` or `n3`.
    pub fn node(&mut self) -> Result<usize, String> {
        let word = self.word()?;
        self.number(word)
    }

    pub(super) fn nodes(&mut self) -> Result<Vec<usize>, String> {
        let mut nodes = vec![self.node()?];
        while let Some(node) = self.optional(Self::node)? {
            nodes.push(node);
        }
        Ok(nodes)
    }

    pub(super) fn number(&self, word: &str) -> Result<usize, String> {
        let number = word.trim_prefix('n').parse().ok();
        let node = number.filter(|number| (1..=MOST_NODES).contains(number));
        node.ok_or_else(|| self.wrong(word, &format!("a node from n1 to n{MOST_NODES}")))
    }

    pub(super) fn link(&mut self) -> Result<Link, String> {
        let link = Link { from: self.node()?, to: self.node()? };
        if link.from == link.to {
            return Err(format!("node {} has no link to itself (usage: {})", link.from, self.usage));
        }
        Ok(link)
    }

    pub(super) fn count(&mut self, what: &str) -> Result<usize, String> {
        let word = self.word()?;
        word.parse().ok().filter(|count| *count > 0).ok_or_else(|| self.wrong(word, what))
    }

    /// Parses a duration of up to one hour, written as `1500` or `1500ms`.
    pub fn milliseconds(&mut self) -> Result<Duration, String> {
        let word = self.word()?;
        milliseconds(word).ok_or_else(|| self.wrong(word, "a number of milliseconds up to an hour"))
    }

    pub(super) fn end(&self) -> Result<(), String> {
        match self.peek() {
            Some(word) => Err(format!("unexpected argument '{word}' (usage: {})", self.usage)),
            None => Ok(()),
        }
    }
}

pub(crate) fn milliseconds(word: &str) -> Option<Duration> {
    let number = word.trim_suffix("ms").parse::<u64>().ok();
    number.map(Duration::from_millis).filter(|time| *time <= LONGEST_ELAPSE)
}

/// Parses the value of an option that is either `yes` or `no`.
pub(crate) fn switch(value: &str, yes: &str, no: &str) -> Option<bool> {
    (value == yes || value == no).then_some(value == yes)
}
