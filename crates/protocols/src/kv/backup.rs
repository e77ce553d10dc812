//! The backup file format: a [snapshot](crate::kv::snapshot) with checksums that detect truncation and corruption. The header is:
//!
//! | bytes | meaning |
//! |---|---|
//! | 8 | [`MAGIC`] |
//! | 1 | format, [`FORMAT`] |
//! | 1, 8 | whether the cluster has an id, and the id or 0 |
//! | 8 | version of the store |
//! | 4 | CRC-32C of the preceding bytes |
//!
//! Each chunk is stored as:
//!
//! | bytes | meaning |
//! |---|---|
//! | 4 | length of the chunk, at least 1 |
//! | 4 | CRC-32C of the chunk |
//! | n | the chunk |
//!
//! The file ends with a trailer:
//!
//! | bytes | meaning |
//! |---|---|
//! | 4 | 0 |
//! | 8 | number of chunks |
//! | 4 | CRC-32C of the checksums of all chunks, followed by the number of chunks |
//!
//! Numbers are big-endian. A backup from etcd's API continues with zeros up to a multiple of 512 bytes, and a SHA-256 that only etcd's
//! clients check.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thiserror::Error;

use crate::defaults::{CHUNK_BYTES, MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};

pub const MAGIC: [u8; 8] = *b"netbelt\x1a";

/// The backup format that this version of netbelt writes.
pub const FORMAT: u8 = 1;

const HEADER_BYTES: usize = 30;
const ETCD_DIGEST_BYTES: usize = 32;

/// Returns the number of zeros that follow a backup of `len` bytes in etcd's API.
#[doc(hidden)]
pub const fn etcd_padding(len: u64) -> usize {
    (len.next_multiple_of(512) - len) as usize
}

/// Maximum length of a chunk. A chunk can exceed `CHUNK_BYTES` by one key-value pair, because pairs are never split.
const MAX_CHUNK: usize = CHUNK_BYTES + MAX_KEY_BYTES + MAX_STORED_VALUE_BYTES + 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster id, or `None` if the cluster was not initialised.
    pub cluster: Option<u64>,
    /// Version of the store at the time of the backup.
    pub version: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BackupError {
    #[error("it is not a backup of netbelt")]
    Magic,
    /// The file was written by another version of netbelt.
    #[error(
        "it is a backup of format {0}, and this netbelt reads format {FORMAT}. Use the netbelt that wrote it, or a newer one"
    )]
    Format(u8),
    /// The file ends before the end of the trailer.
    #[error("it is incomplete: it ends after {0} bytes")]
    Truncated(u64),
    /// A checksum or a length is wrong.
    #[error("it is damaged before byte {0}")]
    Damaged(u64),
    /// Data follows the trailer.
    #[error("it has further data after its end, at byte {0}")]
    TooLong(u64),
}

/// Encodes a backup. The caller must write the returned bytes to the file in the order in which they were returned.
#[derive(Debug)]
pub struct Writer {
    chunks: u64,
    checksum: u32,
}

impl Writer {
    /// Starts a backup. Returns the writer and the encoded header.
    pub fn begin(header: Header) -> (Self, Bytes) {
        let mut out = BytesMut::with_capacity(HEADER_BYTES);
        out.put_slice(&MAGIC);
        out.put_u8(FORMAT);
        out.put_u8(u8::from(header.cluster.is_some()));
        out.put_u64(header.cluster.unwrap_or_default());
        out.put_u64(header.version);
        out.put_u32(crc32c::crc32c(&out));
        (Self { chunks: 0, checksum: 0 }, out.freeze())
    }

    /// Returns the length and checksum that must be written before `chunk`.
    pub fn chunk(&mut self, chunk: &[u8]) -> Bytes {
        let checksum = crc32c::crc32c(chunk);
        self.chunks += 1;
        self.checksum = crc32c::crc32c_append(self.checksum, &checksum.to_be_bytes());
        let mut out = BytesMut::with_capacity(8);
        out.put_u32(u32::try_from(chunk.len()).expect("chunks are far below 4 GiB"));
        out.put_u32(checksum);
        out.freeze()
    }

    pub fn end(self) -> Bytes {
        let mut out = BytesMut::with_capacity(16);
        out.put_u32(0);
        out.put_u64(self.chunks);
        out.put_u32(crc32c::crc32c_append(self.checksum, &self.chunks.to_be_bytes()));
        out.freeze()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// The header, which is always the first part of a backup.
    Header(Header),
    Chunk(Bytes),
    /// The trailer, which is always the last part.
    End,
}

/// Decodes a backup incrementally.
#[derive(Debug, Default)]
pub struct Reader {
    buffer: BytesMut,
    /// File offset of the start of `buffer`.
    offset: u64,
    chunks: u64,
    checksum: u32,
    section: Section,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Section {
    #[default]
    Header,
    Chunks,
    End,
}

impl Reader {
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.put_slice(bytes);
    }

    /// Returns the next header, chunk or trailer, or `None` if more input is needed. The reader must not be used after an error.
    pub fn next_part(&mut self) -> Result<Option<Part>, BackupError> {
        match self.section {
            Section::Header => self.header(),
            Section::Chunks => self.chunk(),
            Section::End if self.has_etcd_suffix_so_far() => Ok(None),
            Section::End => Err(BackupError::TooLong(self.offset)),
        }
    }

    /// Fails if the trailer has not been read. Call this at the end of the input.
    pub fn finish(&self) -> Result<(), BackupError> {
        match self.section {
            Section::Header | Section::Chunks => Err(BackupError::Truncated(self.offset + self.buffer.len() as u64)),
            Section::End if [0, etcd_padding(self.offset) + ETCD_DIGEST_BYTES].contains(&self.buffer.len()) => Ok(()),
            Section::End => Err(BackupError::TooLong(self.offset)),
        }
    }

    fn has_etcd_suffix_so_far(&self) -> bool {
        let padding = etcd_padding(self.offset);
        self.buffer.len() <= padding + ETCD_DIGEST_BYTES && self.buffer.iter().take(padding).all(|byte| *byte == 0)
    }

    fn header(&mut self) -> Result<Option<Part>, BackupError> {
        let known = self.buffer.len().min(MAGIC.len());
        if self.buffer[..known] != MAGIC[..known] {
            return Err(BackupError::Magic);
        }
        match self.buffer.get(MAGIC.len()) {
            Some(&format) if format != FORMAT => return Err(BackupError::Format(format)),
            Some(_) | None => {}
        }
        if self.buffer.len() < HEADER_BYTES {
            return Ok(None);
        }
        let mut header = self.take(HEADER_BYTES);
        let checksum = crc32c::crc32c(&header[..HEADER_BYTES - 4]);
        header.advance(MAGIC.len() + 1);
        let (has_cluster, cluster, version) = (header.get_u8(), header.get_u64(), header.get_u64());
        if header.get_u32() != checksum || has_cluster > 1 {
            return Err(BackupError::Damaged(self.offset));
        }
        self.section = Section::Chunks;
        Ok(Some(Part::Header(Header { cluster: (has_cluster == 1).then_some(cluster), version })))
    }

    fn chunk(&mut self) -> Result<Option<Part>, BackupError> {
        let Some(len) = self.buffer.first_chunk::<4>().map(|len| u32::from_be_bytes(*len) as usize) else {
            return Ok(None);
        };
        if len > MAX_CHUNK {
            return Err(BackupError::Damaged(self.offset + 4));
        }
        let part_len = if len == 0 { 16 } else { 8 + len };
        if self.buffer.len() < part_len {
            return Ok(None);
        }
        let mut part = self.take(part_len);
        part.advance(4);
        if len == 0 {
            let chunks = part.get_u64();
            let checksum = crc32c::crc32c_append(self.checksum, &chunks.to_be_bytes());
            if chunks != self.chunks || part.get_u32() != checksum {
                return Err(BackupError::Damaged(self.offset));
            }
            self.section = Section::End;
            return Ok(Some(Part::End));
        }
        let checksum = part.get_u32();
        if crc32c::crc32c(&part) != checksum {
            return Err(BackupError::Damaged(self.offset));
        }
        self.chunks += 1;
        self.checksum = crc32c::crc32c_append(self.checksum, &checksum.to_be_bytes());
        Ok(Some(Part::Chunk(part)))
    }

    fn take(&mut self, len: usize) -> Bytes {
        self.offset += len as u64;
        self.buffer.split_to(len).freeze()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn backup(header: Header, chunks: &[Vec<u8>]) -> Vec<u8> {
        let (mut writer, begin) = Writer::begin(header);
        let mut all = begin.to_vec();
        for chunk in chunks {
            all.extend_from_slice(&writer.chunk(chunk));
            all.extend_from_slice(chunk);
        }
        all.extend_from_slice(&writer.end());
        all
    }

    fn read(bytes: &[u8], split: usize) -> Result<Vec<Part>, BackupError> {
        let (mut reader, mut parts) = (Reader::default(), Vec::new());
        for piece in bytes.chunks(split) {
            reader.push(piece);
            while let Some(part) = reader.next_part()? {
                parts.push(part);
            }
        }
        reader.finish().map(|()| parts)
    }

    fn header() -> impl Strategy<Value = Header> {
        (proptest::option::of(any::<u64>()), any::<u64>()).prop_map(|(cluster, version)| Header { cluster, version })
    }

    fn chunks() -> impl Strategy<Value = Vec<Vec<u8>>> {
        proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..50), 0..6)
    }

    proptest! {
        #[test]
        fn backup_is_decoded_correctly_with_any_read_size(header in header(), chunks in chunks(), split in 1usize..100) {
            let mut expected = vec![Part::Header(header)];
            expected.extend(chunks.iter().map(|chunk| Part::Chunk(Bytes::from(chunk.clone()))));
            expected.push(Part::End);
            prop_assert_eq!(read(&backup(header, &chunks), split), Ok(expected));
        }

        #[test]
        fn truncation_and_bit_flips_are_detected(header in header(), chunks in chunks()) {
            let file = backup(header, &chunks);
            for cut in 0..file.len() {
                prop_assert_eq!(read(&file[..cut], 64), Err(BackupError::Truncated(cut as u64)));
                let mut flipped = file.clone();
                flipped[cut] ^= 1 << (cut % 8);
                prop_assert!(read(&flipped, 64).is_err(), "byte {}", cut);
            }
            let longer = [&file[..], &[0]].concat();
            prop_assert_eq!(read(&longer, longer.len()), Err(BackupError::TooLong(file.len() as u64)));
            let from_etcd = [&file[..], &vec![0; etcd_padding(file.len() as u64)], &[7; ETCD_DIGEST_BYTES]].concat();
            prop_assert_eq!(read(&from_etcd, 64), read(&file, 64));
        }
    }

    #[test]
    fn missing_chunk_is_detected() {
        let header = Header { cluster: None, version: 1 };
        let [first, both] = [&[vec![1u8]][..], &[vec![1], vec![2]]].map(|chunks| backup(header, chunks));
        let without = [&first[..HEADER_BYTES + 9], &both[HEADER_BYTES + 18..]].concat();
        assert_eq!(read(&without, 64), Err(BackupError::Damaged(without.len() as u64)));
    }

    #[test]
    fn backup_reader_rejects_unknown_file_formats() {
        let mut bytes = backup(Header { cluster: None, version: 1 }, &[]);
        bytes[8] = 2;
        let error = read(&bytes, 64).unwrap_err();
        assert!(error.to_string().contains("format 2") && error.to_string().contains("format 1"), "{error}");
        assert_eq!(read(b"PK\x03\x04", 64), Err(BackupError::Magic));
        assert_eq!(read(b"", 64), Err(BackupError::Truncated(0)));
    }
}
