//! Gets the contents of a restore, and verifies them.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use netbelt_base::threads;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::node::Node;
use super::plan::Job;
use crate::backup::reader::Reader;
use crate::folder::{Disk, Hasher, MAX_CHUNK};
use crate::peer::with::contents::split_at_holes;
use crate::peer::with::messages::{LONG_TIMEOUT, ZEROS};

const LACKING: &str =
    "this version has expired in the other directory, or never arrived, or is damaged: try another --at";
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

    /// Passes the content of the next job to `take`, with its holes as pieces of their own. The outer error is that of the connection.
    /// After the inner one, the caller must discard the pieces.
    pub(super) async fn read(&mut self, job: &Job, take: &mut dyn FnMut(&[u8])) -> io::Result<io::Result<()>> {
        let reader = match self {
            Self::Stream(from) => return receive(from, &job.node, take).await,
            Self::Local(reader) => reader,
        };
        let take = |piece: &[u8]| {
            for (part, _) in split_at_holes(piece) {
                take(part);
            }
        };
        // The workers may have taken all threads that the system allows.
        if job.node.size() > MAX_DIRECT_BYTES
            && let Ok(ahead) = ReadAhead::start(reader, job)
        {
            return Ok(ahead.pass_on(take).await);
        }
        tokio::task::coop::consume_budget().await;
        Ok(read_local(reader, job, take))
    }
}

/// The contents of successive jobs.
pub(super) enum Share {
    Received(Vec<Vec<u8>>),
    Local(Arc<Reader<Disk>>),
}

impl Share {
    /// Returns the content of `job`, which has this `position` in the share.
    pub(super) fn content(&self, position: usize, job: &Job) -> io::Result<Cow<'_, [u8]>> {
        match self {
            Self::Received(contents) => {
                let bytes = &contents[position];
                let mut hasher = Hasher::new(job.node.size());
                hasher.update(bytes);
                verify(&job.node, hasher).map(|()| bytes.into())
            }
            Self::Local(reader) => {
                let mut bytes = Vec::with_capacity(job.node.size() as usize);
                read_local(reader, job, |piece| bytes.extend_from_slice(piece))?;
                Ok(bytes.into())
            }
        }
    }
}

/// A thread that reads one content of a local backup. It ends when this is dropped.
struct ReadAhead {
    pieces: mpsc::Receiver<Vec<u8>>,
    thread: JoinHandle<io::Result<bool>>,
}

impl ReadAhead {
    fn start(reader: &Arc<Reader<Disk>>, job: &Job) -> io::Result<Self> {
        let (sender, pieces) = mpsc::channel(PIECES_AHEAD);
        let reader = Arc::clone(reader);
        let path = job.path.clone();
        let content = job.node.content().expect("the job needs a content");
        let size = job.node.size();
        let thread = threads::spawn("read", move || {
            let mut pass_on = |piece: &[u8]| sender.blocking_send(piece.to_vec()).map_err(io::Error::other);
            reader.read(&path, content, size, &mut pass_on)
        })?;
        Ok(Self { pieces, thread })
    }

    async fn pass_on(mut self, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        while let Some(piece) = self.pieces.recv().await {
            take(&piece);
        }
        require_intact(self.thread.join().map_err(|_| io::Error::other("its thread has panicked"))??)
    }
}

fn read_local(reader: &Reader<Disk>, job: &Job, mut take: impl FnMut(&[u8])) -> io::Result<()> {
    let content = job.node.content().expect("the job needs a content");
    let mut take = |piece: &[u8]| {
        take(piece);
        Ok(())
    };
    require_intact(reader.read(&job.path, content, job.node.size(), &mut take)?)
}

fn verify(node: &Node, hasher: Hasher) -> io::Result<()> {
    require_intact(hasher.finish().map(|manifest| manifest.content()) == node.content())
}

fn require_intact(is_intact: bool) -> io::Result<()> {
    if is_intact { Ok(()) } else { Err(io::Error::other(LACKING)) }
}

async fn receive(
    from: &mut (impl AsyncRead + Unpin),
    node: &Node,
    take: &mut dyn FnMut(&[u8]),
) -> io::Result<io::Result<()>> {
    let mut left = node.size();
    let mut hasher = Hasher::new(left);
    let mut piece = Vec::new();
    while read_piece(from, left, &mut piece).await? {
        hasher.update(&piece);
        take(&piece);
        left -= piece.len() as u64;
        piece.clear();
    }
    Ok(verify(node, hasher))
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
