//! Gives the fuzzers access to the index file.

use std::io;

use bytes::Bytes;

use super::Index;
use super::record::{Record, take_record};
use crate::folder::FileSystem;
use crate::merge::{RelPath, Tree};

/// Returns the path of each valid record at the start of `frame`, and the path of the record's temporary file if it has one.
pub fn paths_in_records(mut frame: Bytes) -> Vec<(RelPath, Option<RelPath>)> {
    let records = std::iter::from_fn(|| take_record(&mut frame).ok());
    let paths = records.map(|(path, record)| match record {
        Record::Placement(placement) => (path, Some(placement.temp)),
        _ => (path, None),
    });
    paths.collect()
}

/// Loads the index file of `disk`, and writes it again in its compact form. Returns a description of the loaded state.
///
/// # Errors
/// Returns disk errors.
pub fn compact_index(disk: &impl FileSystem) -> io::Result<String> {
    let mut index = Index::open(disk, &Tree::default())?;
    let origins: Vec<_> = index.origins.iter().map(|origin| (origin.inode, origin.event, &origin.path)).collect();
    let state = format!("{:?}", (&index.paths, &index.dormant, &index.unfinished, index.indexed_events, origins));
    index.rewrite(disk, index.indexed_events.map(|events| events as usize), true)?;
    Ok(state)
}
