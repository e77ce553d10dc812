//! Explains why changes have not been sent or installed yet.

use super::Engine;
use super::todo::Check;
use crate::folder::FileSystem;
use crate::merge::RelPath;

pub(super) const BUSY: &str = "it changes during each read, and is sent when its program pauses";

impl<F: FileSystem> Engine<F> {
    /// Returns the paths that wait, each with the reason. Local changes come first. [`Self::troubles`] has those that cannot go on.
    pub(crate) fn delays(&self) -> impl Iterator<Item = (&RelPath, &'static str)> {
        let shared = &self.shared;
        let hashing = &self.scanner.hashing;
        let is_read = |path: &RelPath| hashing.iter().any(|hashing| hashing.path() == path);
        let checks = shared.todo.checks().iter().filter(move |(path, _)| !is_read(path));
        let local = checks.filter_map(|(path, check)| Some((path, self.delay_of(path, check)?)));
        let read = hashing.iter().map(|hashing| (hashing.path(), "it is being read"));
        let is_remote =
            move |path: &&RelPath| !shared.todo.has_check(path) && !is_read(path) && !self.cannot_install(path);
        let download =
            if shared.peers.is_empty() { "no peer is connected to send it" } else { "it is being downloaded" };
        let remote = shared.todo.wanted().waiting().iter().filter(is_remote).map(move |path| (path, download));
        local.chain(read).chain(remote)
    }

    /// Returns `None` for a check that is about to run.
    fn delay_of(&self, path: &RelPath, check: &Check) -> Option<&'static str> {
        let shared = &self.shared;
        let now = self.shared.clock.now;
        Some(match check {
            Check { tries: 1.., .. } => BUSY,
            Check { deadline: Some(_), .. } => "a program is writing it",
            Check { is_second: true, .. } => "it was just deleted or renamed",
            _ if check.due <= now => return None,
            _ if shared.rules.holds_back(path, now) => "its removed rules still apply for a few seconds",
            _ if shared.todo.is_throttled(path) => "it changes often, and is sent every 1 to 10 s",
            _ => "it has just changed",
        })
    }
}
