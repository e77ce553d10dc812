//! The second half of the answer to a `Retrieve`: which of the caller's files the directory has too, and then the wanted contents.
//!
//! A content goes out in pieces with their lengths, and then an empty piece. A missing or damaged content ends early.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use netbelt_base::threads;
use tokio::io::{AsyncBufRead, AsyncWrite};
use tokio::sync::mpsc;

use super::compression::Sender;
use super::messages::{Form, QueryError, ZEROS, in_thread, receive_list, send_list};
use crate::backup::catalog;
use crate::backup::reader::Reader;
use crate::folder::{Contents, Disk};
use crate::merge::{ContentId, Entry, RelPath};
use crate::peer::error::Error;

/// A batch is passed on when it has this size.
const BATCH_BYTES: usize = 256 << 10;
/// Likewise after this many zeros, so that the receiver of a long hole does not time out.
const BATCH_ZEROS: usize = 16 << 20;
const BATCHES_AHEAD: usize = 16;

/// Encoded pieces.
#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    /// The number of zeros of which only the length is in `bytes`.
    zeros: usize,
}

impl Batch {
    fn add(&mut self, piece: &[u8]) {
        for (part, is_hole) in split_at_holes(piece) {
            if is_hole {
                self.zeros += part.len();
                self.bytes.extend_from_slice(&(part.len() as u32 | ZEROS).to_be_bytes());
            } else {
                self.bytes.extend_from_slice(&(part.len() as u32).to_be_bytes());
                self.bytes.extend_from_slice(part);
            }
        }
    }

    fn end_content(&mut self) {
        self.bytes.extend_from_slice(&[0; 4]);
    }

    fn take_if_full(&mut self) -> Option<Self> {
        if self.bytes.len() < BATCH_BYTES && self.zeros < BATCH_ZEROS {
            return None;
        }
        Some(std::mem::replace(self, Self { bytes: Vec::with_capacity(2 * BATCH_BYTES), zeros: 0 }))
    }

    async fn send(self, output: &mut Sender<impl AsyncWrite + Unpin>) -> io::Result<()> {
        output.count_omitted(self.zeros);
        output.write(&self.bytes).await
    }
}

/// Splits a piece at its blocks of zeros. Each part comes with true if it consists of such blocks.
pub(super) fn split_at_holes(mut piece: &[u8]) -> impl Iterator<Item = (&[u8], bool)> {
    static EMPTY: [u8; 4096] = [0; _];
    let is_hole = |block: &[u8]| EMPTY.starts_with(block);
    std::iter::from_fn(move || {
        let in_hole = is_hole(piece.chunks(EMPTY.len()).next()?);
        let alike = piece.chunks(EMPTY.len()).take_while(|block| is_hole(block) == in_hole);
        let length: usize = alike.map(<[u8]>::len).sum();
        Some((piece.split_off(..length)?, in_hole))
    })
}

pub(super) async fn serve_from_log(
    contents: &Contents<'_, Disk>,
    form: Form,
    input: &mut (impl AsyncBufRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let replaced: Vec<(ContentId, u64)> = receive_list(input).await?;
    let is_intact = |(content, size)| contents.copy(content, size, |_| Ok(())).unwrap_or(false);
    send_list(output, replaced.into_iter().map(is_intact)).await?;

    let wanted: Vec<(ContentId, u64)> = receive_list(input).await?;
    let mut output = Sender::new(output, form.compresses)?;
    let mut batch = Batch::default();
    for (content, size) in wanted {
        for piece in contents.pieces(content, size) {
            let Ok(Some(piece)) = piece.inspect_err(warn_of) else { break };
            batch.add(&piece);
            if let Some(full) = batch.take_if_full() {
                full.send(&mut output).await?;
            }
        }
        batch.end_content();
    }
    batch.send(&mut output).await?;
    output.flush().await
}

/// `versions` are those that the query has selected at `top`. The caller can also ask for any other content.
pub(super) async fn serve_from_trees(
    reader: Reader<Disk>,
    top: &RelPath,
    versions: Vec<(RelPath, Entry)>,
    form: Form,
    input: &mut (impl AsyncBufRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
) -> Result<(), QueryError> {
    let reader = Arc::new(reader);
    let replaced: Vec<(ContentId, u64)> = receive_list(input).await?;
    let are_intact = if replaced.is_empty() {
        Vec::new()
    } else {
        let reader = Arc::clone(&reader);
        let top = top.clone();
        in_thread(move || Ok(check_replaced(&reader, &top, &replaced))).await?
    };
    send_list(output, are_intact).await?;

    let wanted: Vec<(ContentId, u64)> = receive_list(input).await?;
    let mut output = Sender::new(output, form.compresses)?;
    if !wanted.is_empty() {
        // Another thread reads and hashes, while this one compresses and waits for the caller.
        let (sender, mut batches) = mpsc::channel(BATCHES_AHEAD);
        let read = move || read_ahead(&reader, versions, &wanted, &sender);
        let thread = threads::spawn("read", read).map_err(|error| Error::System("use a thread", error))?;
        while let Some(batch) = batches.recv().await {
            batch.send(&mut output).await?;
        }
        thread.join().map_err(|_| Error::System("read the files", io::Error::other("its thread has panicked")))??;
    }
    Ok(output.flush().await?)
}

/// Returns for each content whether the backup can restore it.
fn check_replaced(reader: &Reader<Disk>, top: &RelPath, replaced: &[(ContentId, u64)]) -> Vec<bool> {
    // A replaced file is mostly that of the last run. Its path saves a scan of the whole head.
    let mut paths: BTreeMap<_, _> = replaced.iter().map(|(content, _)| (*content, None)).collect();
    let mut note = |path: &RelPath, entry: &catalog::Entry| {
        if let Some(known) = entry.content().and_then(|content| paths.get_mut(&content)) {
            *known = Some(path.clone());
        }
        Ok(())
    };
    let trees = reader.trees();
    if let Ok(Some(entry)) = trees.find(reader.head.root, top) {
        let _ = trees.walk(top, &entry, &mut note); // the scan skips an unreadable listing
    }
    let is_intact = |(content, size): &(_, _)| reader.is_intact(paths[content].as_ref(), *content, *size);
    replaced.iter().map(|version| is_intact(version).unwrap_or(false)).collect()
}

/// Fails only if the receiver of the batches has gone.
fn read_ahead(
    reader: &Reader<Disk>,
    versions: Vec<(RelPath, Entry)>,
    wanted: &[(ContentId, u64)],
    sender: &mpsc::Sender<Batch>,
) -> io::Result<()> {
    let paths = versions.into_iter().filter_map(|(path, entry)| Some((entry.content()?.prefix(), path)));
    let mut paths: Vec<_> = paths.collect();
    paths.sort_unstable_by_key(|(prefix, _)| *prefix);
    let pass_on = |batch| sender.blocking_send(batch).map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe));
    let mut batch = Batch::default();
    for (content, size) in wanted {
        let path = paths.binary_search_by_key(&content.prefix(), |(prefix, _)| *prefix).ok().map(|at| &paths[at].1);
        let mut take = |piece: &[u8]| {
            batch.add(piece);
            batch.take_if_full().map_or(Ok(()), pass_on)
        };
        match reader.read_from_anywhere(path, *content, *size, &mut take) {
            Err(error) if sender.is_closed() => return Err(error),
            Err(error) => warn_of(&error),
            Ok(_) => {}
        }
        batch.end_content();
    }
    pass_on(batch)
}

fn warn_of(error: &io::Error) {
    tracing::warn!("cannot read a file: {error}");
}
