//! Finds the newest write of each key, by an external merge sort of the keys. The result needs one byte of memory for each write.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};

use tempfile::SpooledTempFile;

/// The entries are sorted in runs that need this much memory.
const RUN_BYTES: usize = 8 << 20;
/// Larger runs wait in a temporary file. A dump whose lines fit into memory needs none here.
const SPOOL_MEMORY: usize = 12 << 20;
/// The merge reads this much of a run at once.
const READ_BYTES: usize = 16 << 10;

/// The place of a write in its cluster's log. Both numbers are zero in a dump.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) term: u64,
    pub(super) offset: u64,
}

/// The newest write of a key sorts last. The lines alone cannot decide that: a shell sorts 10-5.jsonl before 9-3.jsonl.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    key: Vec<u8>,
    position: Position,
    line: u64,
}

impl Entry {
    fn stored_len(&self) -> u64 {
        (size_of::<u16>() + self.key.len() + 3 * size_of::<u64>()) as u64
    }

    fn write(&self, to: &mut impl Write) -> io::Result<()> {
        to.write_all(&u16::try_from(self.key.len()).map_err(io::Error::other)?.to_ne_bytes())?;
        to.write_all(&self.key)?;
        to.write_all([self.position.term, self.position.offset, self.line].map(u64::to_ne_bytes).as_flattened())
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut len = [0; size_of::<u16>()];
        from.read_exact(&mut len)?;
        let mut key = vec![0; u16::from_ne_bytes(len).into()];
        from.read_exact(&mut key)?;
        let mut numbers = [[0; size_of::<u64>()]; 3];
        from.read_exact(numbers.as_flattened_mut())?;
        let [term, offset, line] = numbers.map(u64::from_ne_bytes);
        Ok(Self { key, position: Position { term, offset }, line })
    }
}

/// Sorted entries in the spool.
struct Run {
    /// The place of the first entry that has not been read.
    start: u64,
    end: u64,
    read: VecDeque<Entry>,
}

impl Run {
    fn next(&mut self, spool: &mut SpooledTempFile) -> io::Result<Option<Entry>> {
        if self.read.is_empty() {
            spool.seek(SeekFrom::Start(self.start))?;
            let mut reader = BufReader::with_capacity(READ_BYTES, spool);
            let stop = self.end.min(self.start + READ_BYTES as u64);
            while self.start < stop {
                let entry = Entry::read(&mut reader)?;
                self.start += entry.stored_len();
                self.read.push_back(entry);
            }
        }
        Ok(self.read.pop_front())
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selection {
    /// For each line, whether it has the newest write of its key.
    pub(super) is_newest: Vec<bool>,
    pub(super) keys: usize,
    /// True if a selected write comes from a dump, and so perhaps from another cluster.
    pub(super) has_unnumbered_line: bool,
}

pub(super) struct Index {
    lines: u64,
    unsorted: Vec<Entry>,
    unsorted_bytes: usize,
    spool: SpooledTempFile,
    runs: Vec<Run>,
}

impl Index {
    pub(super) fn new() -> Self {
        let spool = tempfile::spooled_tempfile(SPOOL_MEMORY);
        Self { lines: 0, unsorted: Vec::new(), unsorted_bytes: 0, spool, runs: Vec::new() }
    }

    /// Adds the write of the next line.
    pub(super) fn add(&mut self, key: &[u8], position: Position) -> io::Result<()> {
        self.unsorted.push(Entry { key: key.to_vec(), position, line: self.lines });
        self.unsorted_bytes += size_of::<Entry>() + key.len();
        self.lines += 1;
        if self.unsorted_bytes >= RUN_BYTES { self.end_run() } else { Ok(()) }
    }

    fn end_run(&mut self) -> io::Result<()> {
        self.unsorted.sort_unstable();
        self.unsorted_bytes = 0;
        let start = self.spool.stream_position()?;
        let mut writer = BufWriter::new(&mut self.spool);
        for entry in self.unsorted.drain(..) {
            entry.write(&mut writer)?;
        }
        writer.flush()?;
        self.runs.push(Run { start, end: writer.stream_position()?, read: VecDeque::new() });
        Ok(())
    }

    pub(super) fn select(mut self) -> io::Result<Selection> {
        self.end_run()?;
        // The first entry of each run, with the number of that run.
        let mut heads = BinaryHeap::new();
        for (number, run) in self.runs.iter_mut().enumerate() {
            heads.extend(run.next(&mut self.spool)?.map(|entry| Reverse((entry, number))));
        }
        let mut selection =
            Selection { is_newest: vec![false; self.lines as usize], keys: 0, has_unnumbered_line: false };
        while let Some(Reverse((entry, number))) = heads.pop() {
            heads.extend(self.runs[number].next(&mut self.spool)?.map(|entry| Reverse((entry, number))));
            if heads.peek().is_none_or(|Reverse((next, _))| next.key != entry.key) {
                selection.is_newest[entry.line as usize] = true;
                selection.keys += 1;
                selection.has_unnumbered_line |= entry.position == Position::default();
            }
        }
        Ok(selection)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// The keys are long, so that a run needs several reads.
        #[test]
        fn newest_write_is_found_across_runs(
            writes in prop::collection::vec((1..30_usize, 0..3_u64, 0..3_u64), 0..200),
            run_len in 1..100_usize,
        ) {
            let mut index = Index::new();
            for run in writes.chunks(run_len) {
                for &(key, term, offset) in run {
                    index.add(&vec![b'k'; 35 * key], Position { term, offset }).unwrap();
                }
                index.end_run().unwrap();
            }
            let newest = |key| (0..writes.len()).filter(|line| writes[*line].0 == key).max_by_key(|line| writes[*line]);
            let lines: Vec<_> = (1..30).filter_map(newest).collect();
            let expected = Selection {
                is_newest: (0..writes.len()).map(|line| lines.contains(&line)).collect(),
                keys: lines.len(),
                has_unnumbered_line: lines.iter().any(|line| matches!(writes[*line], (_, 0, 0))),
            };
            prop_assert_eq!(index.select().unwrap(), expected);
        }
    }
}
