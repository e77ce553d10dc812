//! The error of an import.

use std::path::PathBuf;

use bytes::Bytes;
use netbelt_client::Error;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};

use crate::net::x509::FileError;
use crate::raft::admin::upload::Refused;

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error(transparent)]
    Cluster(#[from] Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("cannot use {}: {}", .0.display(), .1)]
    Spool(PathBuf, std::io::Error),
    #[error("cannot verify etcd at {0} with --cacert: {1}")]
    Untrusted(String, String),
    #[error("{0} is an https endpoint, and no CA certificate is given")]
    NoAuthority(String),
    /// The cause may pass by itself.
    #[error("no answer from etcd at {0}: {1}")]
    Unreachable(String, String),
    /// Has gRPC's status code.
    #[error("etcd at {0} rejected the request: {2}")]
    Rejected(String, u8, String),
    #[error("{0} is not an etcd: {1}")]
    Foreign(String, String),
    #[error("a response of etcd has {0} bytes, which is too large")]
    ResponseSize(usize),
    #[error("the endpoints belong to different clusters")]
    OtherCluster,
    #[error("the source and the target are the same cluster")]
    SameCluster,
    #[error("etcd has compacted revision {0}, which the import still needs")]
    Compacted(i64),
    #[error("the cluster is not empty")]
    NotEmpty,
    #[error("a client of the cluster has the lock key {}, which the import would delete", shown(.0))]
    Locked(Bytes),
    #[error("the key {} has {} bytes, and the limit is {MAX_KEY_BYTES}", shown(.0), .0.len())]
    KeySize(Bytes),
    #[error("the value of {} has {} bytes, and the limit is {MAX_STORED_VALUE_BYTES}", shown(.0), .1)]
    ValueSize(Bytes, usize),
    #[error("the keys and leases of etcd need {needed} bytes, and the cluster allows {limit}")]
    TooLarge { needed: u64, limit: u64 },
    #[error("lease {0:016x} has ended in the cluster while it lived in etcd")]
    LeaseEnded(i64),
}

impl From<Refused> for ImportError {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::NotEmpty => Self::NotEmpty,
            Refused::TooLarge { needed, limit } => Self::TooLarge { needed, limit },
            Refused::Client(error) => error.into(),
        }
    }
}

fn shown(key: &[u8]) -> String {
    const MOST: usize = 100;
    format!("{}{}", key[..key.len().min(MOST)].escape_ascii(), if key.len() > MOST { "..." } else { "" })
}
