//! Keeps the pages of the first pass in a temporary file without a name, so that they cross the network once.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::vec;

use bytes::BytesMut;

use crate::raft::etcd::messages::{KeyValue, RangeResponse};
use crate::raft::etcd::wire::Message;

pub(super) struct Spool {
    file: File,
    lengths: Vec<usize>,
}

impl Spool {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self { file: tempfile::tempfile()?, lengths: Vec::new() })
    }

    pub(super) fn with(mut self, kvs: Vec<KeyValue>) -> io::Result<Self> {
        let mut bytes = BytesMut::new();
        RangeResponse { kvs, ..RangeResponse::default() }.encode(&mut bytes);
        self.lengths.push(bytes.len());
        self.file.write_all(&bytes).map(|()| self)
    }

    pub(super) fn into_pages(mut self) -> io::Result<Spooled> {
        self.file.rewind().map(|()| Spooled { file: self.file, lengths: self.lengths.into_iter() })
    }
}

pub(super) struct Spooled {
    file: File,
    lengths: vec::IntoIter<usize>,
}

impl Spooled {
    pub(super) fn next_page(&mut self) -> io::Result<Option<Vec<KeyValue>>> {
        let Some(length) = self.lengths.next() else { return Ok(None) };
        let mut bytes = vec![0; length];
        self.file.read_exact(&mut bytes)?;
        Ok(Some(RangeResponse::decode(bytes.into()).map_err(io::Error::other)?.kvs))
    }
}
