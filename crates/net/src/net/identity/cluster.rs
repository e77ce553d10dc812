//! Which cluster a data directory is of, where nodes that nobody votes for take what their leader has: so that two clusters that
//! somebody has pointed at each other do not become one, and one of them empty.
//!
//! ```text
//! DIR/cluster.json   {"format":1,"cluster":"5e.."}
//! ```
//!
//! The leader that gets the first write draws the id. A node without an id or without data adopts the id of the first peer with data
//! that it meets. Two nodes that both have data and different ids reject each other. A node of an earlier release can have an id and no
//! data; no other node adopts such an id.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use super::files::{self, CLUSTER, DataDirError};
use super::random_id::{InvalidRandomId, RandomId};

/// The format of the file.
const FORMAT: u32 = 1;

/// What follows the number of a node that has no data.
const EMPTY: &str = "; empty";

/// The cluster of a data directory.
#[derive(Debug)]
pub struct Cluster {
    dir: PathBuf,
    is: Mutex<State>,
}

#[derive(Clone, Copy, Debug)]
struct State {
    id: Option<RandomId>,
    has_data: bool,
}

/// What a node says of its cluster: `5e..`, or `5e..; empty`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Word {
    /// The cluster.
    pub id: RandomId,
    /// Whether the node has any of its data.
    pub has_data: bool,
}

#[derive(Deserialize, Serialize)]
struct File {
    format: u32,
    cluster: RandomId,
}

impl Cluster {
    /// That of `dir`, in which there is data, or none yet.
    ///
    /// # Errors
    /// When the file is damaged or of a newer format, or the disk refuses.
    pub fn open(dir: &Path, has_data: bool) -> Result<Self, DataDirError> {
        let file: Option<File> = files::read_json(&dir.join(CLUSTER), FORMAT)?;
        let is = Mutex::new(State { id: file.map(|file| file.cluster), has_data });
        Ok(Self { dir: dir.to_owned(), is })
    }

    /// What this node says of it, if it knows.
    pub fn word(&self) -> Option<Word> {
        let State { id, has_data } = *self.is();
        id.map(|id| Word { id, has_data })
    }

    /// Whether there is data.
    pub fn has_data(&self) -> bool {
        self.is().has_data
    }

    /// There is data from now on.
    pub fn gets_data(&self) {
        self.is().has_data = true;
    }

    /// Whether `me`, this node, may speak to `peer`, which says this.
    ///
    /// # Errors
    /// What is to be said to both, where it may not.
    pub fn check(&self, me: &str, peer: &str, theirs: Option<Word>) -> Result<(), String> {
        match (self.word(), theirs) {
            (Some(ours), Some(theirs)) if ours.id != theirs.id && ours.has_data && theirs.has_data => Err(format!(
                "{peer} has data of cluster {}, and {me} has data of cluster {} in {}. Check --peer and --data-dir of both nodes; \
                 see docs/nodes.md, 'Two clusters'",
                theirs.id,
                ours.id,
                self.dir.display()
            )),
            _ => Ok(()),
        }
    }

    /// A peer that says this was met.
    ///
    /// # Errors
    /// When the disk refuses: then nothing has changed.
    pub fn meets(&self, theirs: Word) -> Result<(), DataDirError> {
        let State { id, has_data } = *self.is();
        if theirs.has_data && (id.is_none() || !has_data) {
            self.is_of(theirs.id)?;
            self.gets_data();
        }
        Ok(())
    }

    /// It is of this one. It is durable when this returns.
    ///
    /// # Errors
    /// When the disk refuses: then nothing has changed.
    pub fn is_of(&self, cluster: RandomId) -> Result<(), DataDirError> {
        let mut is = self.is();
        if is.id != Some(cluster) {
            let json = serde_json::to_vec(&File { format: FORMAT, cluster }).expect("a number is a string");
            files::write_durably(&self.dir, CLUSTER, |_| json)?;
            is.id = Some(cluster);
        }
        Ok(())
    }

    fn is(&self) -> MutexGuard<'_, State> {
        self.is.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.id, if self.has_data { "" } else { EMPTY })
    }
}

impl FromStr for Word {
    type Err = InvalidRandomId;

    fn from_str(text: &str) -> Result<Self, InvalidRandomId> {
        let (id, has_data) = text.strip_suffix(EMPTY).map_or((text, true), |id| (id, false));
        Ok(Self { id: id.parse()?, has_data })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn word(id: u64, has_data: bool) -> Word {
        Word { id: RandomId(id), has_data }
    }

    #[test]
    fn who_has_nothing_takes_the_others_and_two_that_have_data_are_kept_apart() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::open(dir.path(), false).unwrap();
        assert!(cluster.word().is_none() && cluster.check("n1", "n2", Some(word(7, true))).is_ok());
        cluster.meets(word(7, false)).unwrap();
        assert_eq!(cluster.word(), None, "the id of a peer without data is not adopted");
        cluster.is_of(RandomId(8)).unwrap();
        assert!(cluster.check("n1", "n2", Some(word(9, true))).is_ok());
        cluster.meets(word(9, true)).unwrap();
        assert!(cluster.has_data(), "it gets what the other has");
        cluster.meets(word(10, true)).unwrap();
        cluster.meets(word(10, false)).unwrap();
        let again = Cluster::open(dir.path(), true).unwrap();
        assert_eq!((cluster.word(), again.word()), (Some(word(9, true)), Some(word(9, true))));
        assert!(again.check("n1", "n2", None).is_ok() && again.check("n1", "n2", Some(word(10, false))).is_ok());
        let refused = again.check("n1", "n2", Some(word(10, true))).unwrap_err();
        assert!(refused.contains(dir.path().to_str().unwrap()) && refused.contains("000000000000000a"), "{refused}");
        std::fs::write(dir.path().join(CLUSTER), "{").unwrap();
        assert!(matches!(Cluster::open(dir.path(), true), Err(DataDirError::Damaged { .. })));
    }

    #[test]
    fn a_word_is_read_back() {
        for word in [word(7, true), word(u64::MAX, false)] {
            assert_eq!(word.to_string().parse::<Word>().unwrap(), word);
        }
        assert!("; empty".parse::<Word>().is_err() && "7".parse::<Word>().is_err());
    }
}
