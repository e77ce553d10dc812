//! Passes the ignore rules from the engine to the watcher, which does not watch ignored directories.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use netbelt_os::folder::Bell;

use crate::folder::IgnoreRules;

pub(super) struct RulesSender(Sender<IgnoreRules>, Arc<Bell>);
pub(super) struct RulesReceiver(Receiver<IgnoreRules>, Arc<Bell>);

pub(super) fn rules_channel() -> io::Result<(RulesSender, RulesReceiver)> {
    let (sender, receiver) = channel();
    let bell = Arc::new(Bell::new()?);
    Ok((RulesSender(sender, Arc::clone(&bell)), RulesReceiver(receiver, bell)))
}

impl RulesSender {
    pub(super) fn send(&self, rules: &IgnoreRules) {
        if self.0.send(rules.clone()).is_ok() {
            self.1.ring();
        }
    }
}

impl RulesReceiver {
    /// Blocks until there are rules. Returns `None` if the engine has stopped.
    pub(super) fn first(&self) -> Option<IgnoreRules> {
        self.0.recv().ok()
    }

    /// Returns a descriptor that is readable while there are new rules.
    pub(super) fn bell(&self) -> &Bell {
        &self.1
    }

    pub(super) fn latest(&self) -> Option<IgnoreRules> {
        self.1.reset();
        self.0.try_iter().last()
    }
}
