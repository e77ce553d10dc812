//! The `--ignore` rules of the mirrors that are connected to this directory.
//!
//! Such a rule withholds contents from its mirror. It hides no file that the log has, because other peers would miss the changes of that
//! file. While the engine serves only that mirror, it also leaves the new files that match to a later scan.

use std::collections::BTreeMap;

use crate::folder::LinkRules;
use crate::merge::DeviceId;

#[derive(Default)]
pub(in crate::engine) struct MirrorRules {
    /// The rules for the next connection of each peer.
    announced: BTreeMap<DeviceId, Vec<String>>,
    in_force: BTreeMap<DeviceId, LinkRules>,
    /// The mirror for which the engine was started, until another connection begins.
    sole: Option<DeviceId>,
}

impl MirrorRules {
    pub(in crate::engine) fn announce(&mut self, mirror: DeviceId, lines: Vec<String>, is_sole: bool) {
        if is_sole {
            self.sole = Some(mirror);
            self.in_force.insert(mirror, LinkRules::new(&lines));
        }
        self.announced.insert(mirror, lines);
    }

    /// Returns true if a scan must find the files that were left out.
    pub(in crate::engine) fn on_join(&mut self, peer: DeviceId) -> bool {
        self.in_force.remove(&peer);
        self.in_force.extend(self.announced.remove(&peer).map(|lines| (peer, LinkRules::new(&lines))));
        self.sole.take_if(|sole| *sole != peer || !self.in_force.contains_key(&peer)).is_some()
    }

    /// Notes that a `.gitignore` may have changed.
    pub(in crate::engine) fn touch(&mut self) {
        self.in_force.values_mut().for_each(LinkRules::touch);
    }

    pub(in crate::engine) fn of(&mut self, peer: DeviceId) -> Option<&mut LinkRules> {
        self.in_force.get_mut(&peer)
    }

    pub(in crate::engine) fn of_sole(&mut self) -> Option<&mut LinkRules> {
        self.of(self.sole?)
    }
}
