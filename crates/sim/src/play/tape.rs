//! Winds a script to any position. Going back is a replay from the latest checkpoint.

use super::playable::Playable;
use super::run::Run;

/// Work between two checkpoints.
const CHECKPOINT_WORK: u64 = 2000;
const MAX_CHECKPOINTS: usize = 24;
/// Work after which winding returns, so that the page can draw and take clicks.
const MAX_WORK: u64 = 5000;

pub(super) struct Tape<S: Playable> {
    pub(super) lines: Vec<String>,
    pub(super) run: Run<S>,
    /// Sorted by position.
    checkpoints: Vec<Run<S>>,
}

impl<S: Playable> Tape<S> {
    pub(super) fn new() -> Self {
        Self { lines: Vec::new(), run: Run::new(), checkpoints: Vec::new() }
    }

    /// Replaces the script, and keeps the runs of its unchanged beginning.
    pub(super) fn load(&mut self, lines: Vec<String>) {
        let same = self.lines.iter().zip(&lines).take_while(|(old, new)| old == new).count();
        self.checkpoints.retain(|run| run.fits(&self.lines, &lines, same));
        if !self.run.fits(&self.lines, &lines, same) {
            self.restore(self.run.place.at);
        }
        self.lines = lines;
    }

    /// Winds towards the position `at`, or to the end if that comes first. Returns false if it must be called again.
    pub(super) fn seek(&mut self, at: u64) -> Result<bool, String> {
        let current = self.run.place.at;
        if at < current || self.checkpoint(at).is_some_and(|run| run.place.at > current) {
            self.restore(at);
        }
        self.wind(|run| at - run.place.at)
    }

    /// Winds to the next stop.
    pub(super) fn step(&mut self) -> Result<(), String> {
        let from = self.run.place.at;
        self.wind(|run| if run.place.stop > from { 0 } else { u64::MAX }).map(drop)
    }

    /// Ends the script at the first position that meets the condition, unless winding there takes too long.
    pub(super) fn end_when(&mut self, condition: impl Fn(&Run<S>) -> bool) -> Result<(), String> {
        if self.wind(|run| if condition(run) { 0 } else { u64::MAX })? {
            self.load(self.run.played(&self.lines));
        }
        Ok(())
    }

    fn wind(&mut self, ticks_left: impl Fn(&Run<S>) -> u64) -> Result<bool, String> {
        let limit = self.run.place.work + MAX_WORK;
        loop {
            self.run.skim(&self.lines).inspect_err(|_| self.run = Run::new())?;
            let ticks = ticks_left(&self.run);
            if ticks == 0 || self.run.is_at_end(&self.lines) {
                return Ok(true);
            }
            if self.run.place.work > limit {
                return Ok(false);
            }
            self.run.advance(&self.lines, ticks).inspect_err(|_| self.run = Run::new())?;
            self.keep_checkpoint();
        }
    }

    fn checkpoint(&self, at: u64) -> Option<&Run<S>> {
        self.checkpoints.iter().rfind(|run| run.place.at <= at)
    }

    fn restore(&mut self, at: u64) {
        self.run = self.checkpoint(at).map_or_else(Run::new, Run::fork);
    }

    /// Keeps the checkpoints dense near the current position, and sparse far from it.
    fn keep_checkpoint(&mut self) {
        let here = self.run.place;
        if here.work < self.checkpoint(here.at).map_or(0, |run| run.place.work) + CHECKPOINT_WORK {
            return;
        }
        let place = self.checkpoints.partition_point(|run| run.place.at <= here.at);
        self.checkpoints.insert(place, self.run.fork());
        if self.checkpoints.len() > MAX_CHECKPOINTS {
            let at = |place: usize| self.checkpoints[place].place.at;
            let worth = |place: &usize| 1000 * (at(place + 1) - at(place - 1)) / (1 + at(*place).abs_diff(here.at));
            self.checkpoints.remove((1..MAX_CHECKPOINTS).min_by_key(worth).unwrap_or(0));
        }
    }
}
