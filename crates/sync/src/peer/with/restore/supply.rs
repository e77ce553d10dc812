//! Gets the contents of a restore, and verifies them.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use netbelt_base::threads;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::node::Node;
use super::plan::Job;
use crate::backup::reader::Reader;
use crate::folder::{Disk, Hasher, MAX_CHUNK};
use crate::peer::with::contents::{split_at_holes, warn_of};
use crate::peer::with::messages::{LONG_TIMEOUT, ZEROS};

/// A larger file of a local backup is read on another thread, while this one writes it and can react to a signal.
const MAX_DIRECT_BYTES: u64 = 1 << 20;
const PIECES_AHEAD: usize = 8;

pub(super) enum Supply<'a> {
    /// The agent sends the contents in the order of the jobs.
    Stream(&'a mut (dyn AsyncRead + Unpin)),
    /// Each thread reads from a backup on this machine, which spares a pipe and a second hash.
    Local(Arc<Reader<Disk>>),
}

impl Supply<'_> {
    /// Returns the contents of the next `jobs`, for use on another thread.
    pub(super) async fn share(&mut self, jobs: &[Job]) -> io::Result<Share> {
        let from = match self {
            Self::Stream(from) => from,
            Self::Local(reader) => {
                tokio::task::yield_now().await;
                return Ok(Share::Local(Arc::clone(reader)));
            }
        };
        let mut contents = Vec::with_capacity(jobs.len());
        for job in jobs {
            let mut content = Vec::new();
            if job.needs_content() {
                let size = job.node.size();
                content.reserve_exact(size as usize);
                while read_piece(from, size - content.len() as u64, &mut content).await? {}
            }
            contents.push(content);
        }
        Ok(Share::Received(contents))
    }

    /// Passes the content of the next job to `take`, with its holes as pieces of their own. Returns false if it is missing or damaged.
    pub(super) async fn read(&mut self, job: &Job, take: &mut dyn FnMut(&[u8])) -> io::Result<bool> {
        match self {
            Self::Stream(from) => receive(from, &job.node, take).await,
            Self::Local(reader) => {
                let mut take = |piece: &[u8]| split_at_holes(piece).for_each(|(part, _)| take(part));
                if job.node.size() > MAX_DIRECT_BYTES {
                    return read_ahead(reader, job, take).await;
                }
                tokio::task::coop::consume_budget().await;
                let is_intact = read_local(reader, job, &mut |piece| {
                    take(piece);
                    Ok(())
                });
                Ok(is_intact.inspect_err(warn_of).unwrap_or(false))
            }
        }
    }
}

/// The contents of successive jobs.
pub(super) enum Share {
    Received(Vec<Vec<u8>>),
    Local(Arc<Reader<Disk>>),
}

impl Share {
    /// Returns the content of `job`, which has this `position` in the share, unless it is missing or damaged.
    pub(super) fn content(&self, position: usize, job: &Job) -> io::Result<Option<Cow<'_, [u8]>>> {
        match self {
            Self::Received(contents) => {
                let bytes = &contents[position];
                let mut hasher = Hasher::new(job.node.size());
                hasher.update(bytes);
                Ok(is_content_of(&job.node, hasher).then_some(bytes.into()))
            }
            Self::Local(reader) => {
                let mut bytes = Vec::with_capacity(job.node.size() as usize);
                let is_intact = read_local(reader, job, &mut |piece| {
                    bytes.extend_from_slice(piece);
                    Ok(())
                })?;
                Ok(is_intact.then_some(bytes.into()))
            }
        }
    }
}

fn is_content_of(node: &Node, hasher: Hasher) -> bool {
    hasher.finish().map(|manifest| manifest.content()) == node.content()
}

fn read_local(reader: &Reader<Disk>, job: &Job, take: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<bool> {
    let content = job.node.content().expect("the job needs a content");
    reader.read(&job.path, content, job.node.size(), take)
}

async fn read_ahead(reader: &Arc<Reader<Disk>>, job: &Job, mut take: impl FnMut(&[u8])) -> io::Result<bool> {
    let (sender, mut pieces) = mpsc::channel(PIECES_AHEAD);
    let reader = Arc::clone(reader);
    let path = job.path.clone();
    let content = job.node.content().expect("the job needs a content");
    let size = job.node.size();
    let thread = threads::spawn("read", move || {
        let mut pass_on = |piece: &[u8]| sender.blocking_send(piece.to_vec()).map_err(io::Error::other);
        reader.read(&path, content, size, &mut pass_on)
    })?;
    while let Some(piece) = pieces.recv().await {
        take(&piece);
    }
    let is_intact = thread.join().map_err(|_| io::Error::other("its thread has panicked"))?;
    Ok(is_intact.inspect_err(warn_of).unwrap_or(false))
}

async fn receive(from: &mut (impl AsyncRead + Unpin), node: &Node, take: &mut dyn FnMut(&[u8])) -> io::Result<bool> {
    let mut left = node.size();
    let mut hasher = Hasher::new(left);
    let mut piece = Vec::new();
    while read_piece(from, left, &mut piece).await? {
        hasher.update(&piece);
        take(&piece);
        left -= piece.len() as u64;
        piece.clear();
    }
    Ok(is_content_of(node, hasher))
}

/// Appends the next piece of a content, of which `left` bytes remain, to `bytes`. Returns false at its end.
async fn read_piece(from: &mut (impl AsyncRead + Unpin), left: u64, bytes: &mut Vec<u8>) -> io::Result<bool> {
    let read = async {
        let head @ 1.. = from.read_u32().await? else { return Ok(false) };
        let length = head & !ZEROS;
        if !(1..=MAX_CHUNK).contains(&length) || u64::from(length) > left {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let start = bytes.len();
        bytes.resize(start + length as usize, 0);
        if head & ZEROS == 0 {
            from.read_exact(&mut bytes[start..]).await?;
        }
        Ok(true)
    };
    timeout(LONG_TIMEOUT, read).await?
}
