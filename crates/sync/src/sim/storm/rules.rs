//! Users who change ignore rules, and who rely on them: no message may contain a file that a rule protects.

use std::collections::BTreeSet;
use std::time::Duration;

use rand_chacha::rand_core::Rng;

use super::{Secret, Storm};
use crate::folder::{FileSystem, IgnoreRules};
use crate::merge::RelPath;
use crate::sim::net::path;

const SHARED: &str = ".syncignore";
const NESTED: &str = "r/.syncignore";
/// Rules for the paths that users edit in other actions. They come and go, and protect nothing.
const PASSING: [&str; 4] = ["a", "/b", "d/", "d/b"];

impl Storm {
    /// Lets the user of `peer` change rules.
    pub(super) fn change_rules(&mut self, peer: usize) {
        let file = self.one_of(&[SHARED, SHARED, NESTED, ""]);
        let file = if file.is_empty() { RelPath::private("ignore") } else { path(file) };
        match self.random_below(8) {
            0 | 1 if file == path(NESTED) && self.is_new_directory(peer, &file) => self.copy_project(peer, &file),
            0 | 1 => {
                if let Some(at) = self.add_secret_rule(peer, &file) {
                    self.save_secret(peer, &at, false);
                }
            }
            2 => self.save_secret_while_apart(peer),
            3 | 4 => self.remove_rules_for_a_moment(peer, &file),
            5 if !self.secrets.is_empty() => {
                let nth = self.random_below(self.secrets.len());
                let name = self.secrets[nth].at.name().to_vec();
                self.release(|secret| secret.at.name() == name);
                self.toggle_rule(peer, &path(SHARED), &name);
            }
            _ => {
                let rule = self.one_of(&PASSING);
                let file = if file.is_private() { file } else { path(SHARED) };
                self.toggle_rule(peer, &file, rule.as_bytes());
            }
        }
    }

    /// Adds a rule for a new name, and returns the path that it protects.
    fn add_secret_rule(&mut self, peer: usize, file: &RelPath) -> Option<RelPath> {
        let at = self.new_secret_path(file);
        self.toggle_rule(peer, file, at.name()).then_some(at)
    }

    /// Returns an unused path to which the rules in `file` apply.
    fn new_secret_path(&mut self, file: &RelPath) -> RelPath {
        self.text_counter += 1;
        let directory = file.parent().filter(|parent| !parent.is_private()).unwrap_or_default();
        directory.join(format!("secret-{}", self.text_counter).as_bytes()).expect("the name is valid")
    }

    /// Returns true if neither the disk nor the log of `peer` has the directory of `file`.
    fn is_new_directory(&self, peer: usize, file: &RelPath) -> bool {
        let directory = file.parent().unwrap_or_default();
        let is_logged = |engine: &crate::engine::Engine<_>| engine.history().tree().at(&directory).is_some();
        self.net.kind(peer, &directory).is_none() && !self.net.peers[peer].engine.iter().any(is_logged)
    }

    /// Creates a directory as `cp -r` can: first an ignored file, and a moment later the `file` with its rule.
    fn copy_project(&mut self, peer: usize, file: &RelPath) {
        let at = self.new_secret_path(file);
        let text = self.new_text();
        if self.net.save_bytes(peer, &at, text.as_bytes()).is_ok() {
            self.protect(Secret { peer, at: at.clone(), text, relies_on_peers: false });
            self.net.run(Duration::from_millis(self.secrets_rng.next_u64() % 450));
            if !self.toggle_rule(peer, file, at.name()) {
                self.release(|secret| secret.at == at);
            }
        }
    }

    /// Saves an ignored file, often through a temporary name that exists for up to 2.5 s while the engines run.
    fn save_secret(&mut self, peer: usize, at: &RelPath, relies_on_peers: bool) {
        let text = self.new_text();
        let name = match self.secrets_rng.next_u64() % 4 {
            0 => format!("sed{:06}", self.text_counter).into_bytes(),
            1 => [at.name(), b".tmp"].concat(),
            _ => at.name().to_vec(),
        };
        let parent = at.parent().unwrap_or_default();
        let first = parent.join(&name).expect("the name is valid");
        if self.net.save_bytes(peer, &first, text.as_bytes()).is_err() {
            return;
        }
        self.protect(Secret { peer, at: at.clone(), text, relies_on_peers });
        if first != *at {
            self.net.run(Duration::from_millis(self.secrets_rng.next_u64() % 2500));
            let renamed = self.net.rename_over(peer, &first, at);
            if renamed.and_then(|()| self.net.peers[peer].disk.editor().sync_directory(&parent)).is_err() {
                self.release(|secret| secret.at == *at);
            }
        }
    }

    fn protect(&mut self, secret: Secret) {
        self.record_save(secret.peer, &secret.at, secret.text.clone());
        self.net.secrets.insert(secret.text.clone().into_bytes());
        self.secrets.push(secret);
    }

    /// Disconnects `peer`, gives all others a new rule, and saves a file for that rule on `peer`.
    fn save_secret_while_apart(&mut self, peer: usize) {
        let others: Vec<_> = (0..self.net.peers.len()).filter(|other| *other != peer).collect();
        let Some(author) = others.first().copied() else { return };
        for other in others.iter().copied() {
            self.net.cut(peer, other);
            self.net.connect(author, other);
        }
        let Some(at) = self.add_secret_rule(author, &path(SHARED)) else { return };
        self.net.run(Duration::from_secs(2));
        let has_rule = |other: &usize| {
            let is_idle = |engine: &crate::engine::Engine<_>| {
                engine.is_settled()
                    && engine.troubles().next().is_none()
                    && engine.ignore_rules().0.is_ignored(&at, false)
            };
            self.net.peers[*other].engine.as_ref().is_some_and(is_idle)
        };
        if others.iter().all(has_rule) {
            self.save_secret(peer, &at, true);
        }
    }

    /// Deletes or empties a file with rules, as an editor or git does, and puts the rules back after up to five seconds.
    fn remove_rules_for_a_moment(&mut self, peer: usize, file: &RelPath) {
        let one = &self.net.peers[peer];
        let text = one.disk.contents(file);
        let mut own = self.secrets.iter().filter(|secret| secret.peer == peer);
        let has_seen =
            |secret: &Secret| one.engine.iter().all(|engine| engine.ignore_rules().0.is_ignored(&secret.at, false));
        if text.is_empty() || !own.all(has_seen) {
            return;
        }
        if self.random_below(2) == 0 {
            self.write_rules(peer, file, b"");
        } else {
            self.remove_rules(peer, file);
        }
        let moment = Duration::from_millis(self.random_below(5000) as u64);
        self.net.run(moment);
        if !self.write_rules(peer, file, &[self.net.peers[peer].disk.contents(file), text].concat()) {
            self.release(|_| true);
        }
    }

    /// Removes the line `rule` from a file, or adds it if the file lacks it. Returns false if the file cannot be written.
    fn toggle_rule(&mut self, peer: usize, file: &RelPath, rule: &[u8]) -> bool {
        let text = self.net.peers[peer].disk.contents(file);
        let rule = [rule, b"\n"].concat();
        let others: Vec<_> = text.split_inclusive(|byte| *byte == b'\n').filter(|line| **line != rule).collect();
        let others = others.concat();
        self.write_rules(peer, file, &if others == text { [text, rule].concat() } else { others })
    }

    fn write_rules(&mut self, peer: usize, file: &RelPath, text: &[u8]) -> bool {
        if !file.is_private() {
            return self.net.save_bytes(peer, file, text).is_ok();
        }
        let disk = self.net.peers[peer].disk.editor();
        let temp = RelPath::private("ignore.new");
        let _ = disk.remove_file(&temp);
        let written = disk.create(&temp).and_then(|new| disk.write_at(&new, text, 0).and_then(|()| disk.sync(&new)));
        let saved = written.and_then(|()| disk.rename_over(&temp, file));
        self.net.peers[peer].engine.iter_mut().for_each(crate::engine::Engine::touch_rules);
        saved.and_then(|()| disk.sync_directory(&IgnoreRules::local_level())).is_ok()
    }

    fn remove_rules(&mut self, peer: usize, file: &RelPath) {
        if file.is_private() {
            let _ = self.net.peers[peer].disk.editor().remove_file(file);
            self.net.peers[peer].engine.iter_mut().for_each(crate::engine::Engine::touch_rules);
        } else {
            let _ = self.net.remove_all(peer, file);
        }
    }

    fn release(&mut self, is_released: impl Fn(&Secret) -> bool) {
        for secret in self.secrets.extract_if(.., |secret| is_released(secret)) {
            self.net.secrets.remove(secret.text.as_bytes());
        }
    }

    /// A restored peer may lack a rule on which another peer relies.
    pub(super) fn release_after_restore(&mut self) {
        self.release(|secret| secret.relies_on_peers);
    }

    /// Deletes all rules on all peers. Uses `forget` for rules that a power failure or a restore has destroyed. Returns false if no peer
    /// had any.
    pub(super) fn remove_all_rules(&mut self) -> bool {
        self.release(|_| true);
        let mut had_rules = false;
        for peer in 0..self.net.peers.len() {
            let local = Some(RelPath::private("ignore")).filter(|local| self.net.kind(peer, local).is_some());
            let shared = self.net.tree(peer).into_keys().map(|at| path(&at)).filter(IgnoreRules::are_at);
            for file in shared.chain(local) {
                self.remove_rules(peer, &file);
                had_rules = true;
            }
            let may_be_lost = self.may_have_lost_contents();
            let Some(engine) = &mut self.net.peers[peer].engine else { continue };
            let lost: BTreeSet<_> = engine.waiting().filter(|at| IgnoreRules::are_at(at)).cloned().collect();
            if may_be_lost {
                for file in &lost {
                    had_rules |= engine.forget(file).is_ok();
                }
            }
        }
        had_rules
    }
}
