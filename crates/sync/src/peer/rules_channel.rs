//! Passes the ignore rules from the engine to the watcher, which does not watch ignored directories.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::event::{EventfdFlags, eventfd};

use crate::folder::IgnoreRules;

pub(super) struct RulesSender(Sender<IgnoreRules>, Arc<OwnedFd>);
pub(super) struct RulesReceiver(Receiver<IgnoreRules>, Arc<OwnedFd>);

pub(super) fn rules_channel() -> io::Result<(RulesSender, RulesReceiver)> {
    let ((sender, receiver), bell) = (channel(), Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?));
    Ok((RulesSender(sender, Arc::clone(&bell)), RulesReceiver(receiver, bell)))
}

impl RulesSender {
    pub(super) fn send(&self, rules: &IgnoreRules) {
        if self.0.send(rules.clone()).is_ok() {
            let _ = rustix::io::write(&self.1, &1_u64.to_ne_bytes()); // a full counter wakes the watcher, too
        }
    }
}

impl RulesReceiver {
    /// Blocks until there are rules. Returns `None` if the engine has stopped.
    pub(super) fn first(&self) -> Option<IgnoreRules> {
        self.0.recv().ok()
    }

    /// Returns a descriptor that is readable while there are new rules.
    pub(super) fn bell(&self) -> &OwnedFd {
        &self.1
    }

    pub(super) fn latest(&self) -> Option<IgnoreRules> {
        let _ = rustix::io::read(&self.1, &mut [0; 8]); // fails if the counter is 0
        self.0.try_iter().last()
    }
}
