//! Distinguishes a data directory from an outdated or diverged copy of it.
//!
//! A cloned or restored data directory has the same random id and even the same inodes as the original, but lacks the original's later
//! votes and writes. Each start of a node (a *boot*) therefore generates a random *boot id*. The node adds this id durably to `starts.json`
//! before it sends any message:
//!
//! ```text
//! {"format":1,"number":3,"marks":["9f..","3c..","70.."]}     the boot ids, the latest first
//! ```
//!
//! Each peer remembers the node's latest boot. If a directory's history lacks that boot, the directory is a copy made before that boot. On
//! connecting, a node sends its latest 256 boot ids. If the peer remembers an even older boot, the node also sends that boot's id. Old ids
//! are deleted once every member has reported that it remembers a later boot.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::files::{DataDirError, STARTS, read_json, write_durably};
use super::random_id::RandomId;

/// Maximum number of boot ids (one per start of a node) that are sent to a peer. They take 4 KiB of the 16 KiB allowed for request headers.
/// A peer can request an older id separately.
const MAX_BOOTS: usize = 256;
/// The newest format of the file.
const FORMAT: u32 = 1;

/// One start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Boot {
    /// Sequence number of this start in its data directory, starting at 1.
    pub number: u64,
    #[serde(rename = "mark")]
    pub id: RandomId,
}

impl fmt::Display for Boot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.number, self.id)
    }
}

impl FromStr for Boot {
    type Err = InvalidBootHistory;

    fn from_str(text: &str) -> Result<Self, InvalidBootHistory> {
        let (number, id) = text.split_once(' ').ok_or(InvalidBootHistory)?;
        let number = number.parse().map_err(|_| InvalidBootHistory)?;
        Ok(Self { number, id: id.parse().map_err(|_| InvalidBootHistory)? })
    }
}

/// The random ids that a node generated, one for each of its starts. The text form, such as `3 9f..,3c..,70..`, is the start count followed
/// by the latest ids (at most `MAX_BOOTS`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootHistory {
    number: u64,
    /// Boot ids, latest first. Never empty.
    ids: Vec<RandomId>,
}

#[derive(Clone, Copy, Debug, Error)]
#[error("not a valid boot history")]
pub struct InvalidBootHistory;

#[derive(Serialize, Deserialize)]
struct HistoryFile {
    format: u32,
    number: u64,
    #[serde(rename = "marks")]
    ids: Vec<RandomId>,
}

impl BootHistory {
    /// Records in `dir` that the node has started again, and returns the history. `fresh` is the random id of this start. If the disk is
    /// full and a history already exists, returns that history without this start, so that the node can still serve reads.
    pub fn begin(dir: &Path, fresh: RandomId) -> Result<Self, DataDirError> {
        let file = dir.join(STARTS);
        let damaged = |why: String| DataDirError::Damaged { path: file.clone(), why };
        // The file is missing at the first start, and after an upgrade from a version without a boot history.
        let before = read_json(&file, FORMAT)?.unwrap_or(HistoryFile { format: FORMAT, number: 0, ids: Vec::new() });
        let last = Self::new(before.number, before.ids.clone());
        let number =
            before.number.checked_add(1).ok_or_else(|| damaged("the boot counter is out of range".to_owned()))?;
        let ids: Vec<_> = [fresh].into_iter().chain(before.ids).collect();
        let starts = Self::new(number, ids).map_err(|why| damaged(why.to_string()))?;
        match (starts.write(dir), last) {
            (Ok(()), _) => Ok(starts),
            (Err(error), Ok(last)) if error.is_full() => {
                tracing::warn!("cannot record this start: {error}");
                Ok(last)
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Returns `None` if `dir` has no valid history.
    pub(super) fn read(dir: &Path) -> Option<Self> {
        let file: HistoryFile = read_json(&dir.join(STARTS), FORMAT).ok()??;
        Self::new(file.number, file.ids).ok()
    }

    fn write(&self, dir: &Path) -> Result<(), DataDirError> {
        write_durably(dir, STARTS, |_| {
            let written = HistoryFile { format: FORMAT, number: self.number, ids: self.ids.clone() };
            serde_json::to_vec(&written).expect("starts are JSON")
        })
    }

    fn new(number: u64, ids: Vec<RandomId>) -> Result<Self, InvalidBootHistory> {
        let is_possible = !ids.is_empty() && ids.len() as u64 <= number;
        if is_possible { Ok(Self { number, ids }) } else { Err(InvalidBootHistory) }
    }

    pub fn latest(&self) -> Boot {
        Boot { number: self.number, id: self.ids[0] }
    }

    /// Returns the most recent part of the history (at most `MAX_BOOTS` ids), which a node sends when it connects to a peer.
    #[must_use]
    pub fn recent(&self) -> Self {
        Self { number: self.number, ids: self.ids.iter().take(MAX_BOOTS).copied().collect() }
    }

    /// Looks up a start of the node by its sequence number. Returns `None` if the history lacks that start.
    pub fn of(&self, number: u64) -> Option<Boot> {
        let back = usize::try_from(self.number.checked_sub(number)?).ok()?;
        self.ids.get(back).map(|id| Boot { number, id: *id })
    }

    /// Returns true if the boot with sequence number `number` is older than all boots in this history.
    pub fn is_before_oldest(&self, number: u64) -> bool {
        number + self.ids.len() as u64 <= self.number
    }

    /// Returns true if this history contains the given boot. Old boots whose ids have been deleted do not count.
    pub fn contains(&self, start: Boot) -> bool {
        self.of(start.number) == Some(start)
    }

    /// Deletes the ids of the boots before boot `number`, unless this would remove less than half of the history. The caller must ensure
    /// that no member still needs these ids. The latest `MAX_BOOTS` ids are always kept, because each handshake sends them.
    ///
    /// # Errors
    /// If the write fails. The history is then unchanged.
    pub(super) fn forget_before(&mut self, number: u64, dir: &Path) -> Result<(), DataDirError> {
        let wanted = usize::try_from(self.number.saturating_sub(number)).unwrap_or(usize::MAX).saturating_add(1);
        let wanted = wanted.max(MAX_BOOTS);
        if self.ids.len() < wanted.saturating_mul(2) {
            return Ok(());
        }
        let rest = Self { number: self.number, ids: self.ids[..wanted].to_vec() };
        rest.write(dir)?;
        *self = rest;
        Ok(())
    }
}

impl fmt::Display for BootHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.number, self.ids[0])?;
        self.ids[1..].iter().try_for_each(|id| write!(f, ",{id}"))
    }
}

impl FromStr for BootHistory {
    type Err = InvalidBootHistory;

    fn from_str(text: &str) -> Result<Self, InvalidBootHistory> {
        let (number, ids) = text.split_once(' ').ok_or(InvalidBootHistory)?;
        let ids: Result<Vec<_>, _> = ids.split(',').take(MAX_BOOTS + 1).map(str::parse).collect();
        let ids = ids.ok().filter(|ids| ids.len() <= MAX_BOOTS).ok_or(InvalidBootHistory)?;
        Self::new(number.parse().map_err(|_| InvalidBootHistory)?, ids)
    }
}

#[cfg(test)]
mod tests {
    use std::{assert_matches, fs};

    use super::*;

    fn start(number: u64, mark: u64) -> Boot {
        Boot { number, id: RandomId(mark) }
    }

    #[test]
    fn boot_histories_diverge_after_directory_is_copied() {
        let dir = tempfile::tempdir().unwrap();
        let copy = tempfile::tempdir().unwrap();
        BootHistory::begin(dir.path(), RandomId(11)).unwrap();
        BootHistory::begin(dir.path(), RandomId(12)).unwrap();
        fs::copy(dir.path().join(STARTS), copy.path().join(STARTS)).unwrap();
        let original = BootHistory::begin(dir.path(), RandomId(13)).unwrap();
        assert_eq!(original.latest(), start(3, 13));
        assert!((11..=13).zip(1..).all(|(mark, number)| original.contains(start(number, mark))));
        assert!(!original.contains(start(4, 14)) && !original.contains(start(0, 0)));
        for mark in 23..33 {
            // The node in the copied directory may restart any number of times. Its history never gains the original node's latest boot.
            let copied = BootHistory::begin(copy.path(), RandomId(mark)).unwrap();
            assert!(copied.contains(start(2, 12)) && !copied.contains(original.latest()), "{copied}");
            assert!(!original.contains(copied.latest()));
        }
    }

    /// Creates a history in `dir` for a node that has started `times` times. The ids are 1, 2, 3 and so on.
    fn history_with_boots(dir: &Path, times: usize) -> BootHistory {
        let marks = (1..times as u64).rev().map(RandomId).collect();
        BootHistory { number: times as u64 - 1, ids: marks }.write(dir).unwrap();
        BootHistory::begin(dir, RandomId(times as u64)).unwrap()
    }

    #[test]
    fn only_recent_boot_ids_are_sent_to_peers() {
        let dir = tempfile::tempdir().unwrap();
        let times = 3 * MAX_BOOTS;
        let starts = history_with_boots(dir.path(), times);
        assert!((1..=times as u64).all(|number| starts.of(number) == Some(start(number, number))));
        let sent: BootHistory = starts.recent().to_string().parse().unwrap();
        let oldest = (times - MAX_BOOTS + 1) as u64;
        assert!(sent.contains(start(oldest, oldest)) && !sent.contains(start(oldest - 1, oldest - 1)));
        let text = starts.of(1).unwrap().to_string();
        assert_eq!(text.parse::<Boot>().unwrap(), start(1, 1));
        for text in ["", "1", "1 2", "x 00000000000000aa", "1 00000000000000aa,00000000000000bb"] {
            assert!(text.parse::<Boot>().is_err(), "{text}");
        }
    }

    #[test]
    fn pruning_boot_history_keeps_recent_ids() {
        let dir = tempfile::tempdir().unwrap();
        let times = 4 * MAX_BOOTS;
        let mut starts = history_with_boots(dir.path(), times);
        for (known, kept) in [(1, times), (times / 3, times), (times, MAX_BOOTS)] {
            starts.forget_before(known as u64, dir.path()).unwrap();
            assert_eq!(starts.ids.len(), kept, "{known} is known");
        }
        let starts = BootHistory::begin(dir.path(), RandomId(0)).unwrap();
        assert_eq!(starts.latest(), start(times as u64 + 1, 0));
        let oldest = (times - MAX_BOOTS + 1) as u64;
        assert!(starts.contains(start(oldest, oldest)) && !starts.contains(start(oldest - 1, oldest - 1)));
    }

    #[test]
    fn boot_history_round_trips_through_text() {
        for text in ["1 00000000000000aa", "7 00000000000000aa,00000000000000bb"] {
            assert_eq!(text.parse::<BootHistory>().unwrap().to_string(), text);
        }
        let many = format!("9999 {}", vec!["00000000000000aa"; MAX_BOOTS + 1].join(","));
        for text in
            ["", "1", "1 ", "0 00000000000000aa", "1 00000000000000aa,00000000000000bb", "x 00000000000000aa", &many]
        {
            assert!(text.parse::<BootHistory>().is_err(), "{text}");
        }
    }

    #[test]
    fn newer_or_damaged_history_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(STARTS);
        fs::write(&file, r#"{"format":2,"whatever":"it holds"}"#).unwrap();
        let result = BootHistory::begin(dir.path(), RandomId(1));
        assert_matches!(result, Err(DataDirError::Newer { path, format: 2, .. }) if path == file);
        for damaged in ["", "{", r#"{"format":1,"number":0,"marks":["00000000000000aa"]}"#] {
            fs::write(&file, damaged).unwrap();
            assert!(
                matches!(BootHistory::begin(dir.path(), RandomId(1)), Err(DataDirError::Damaged { .. })),
                "{damaged}"
            );
        }
    }
}
