//! The JSON lines between a pool and its agent.
//!
//! The agent sends `ready`. The pool checks the version and sends a `setup`, which the agent confirms. When all hosts are ready, the
//! pool sends its first heartbeat. From then on, both sides send one each second, because a link that is cut gives no other sign.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::tools::worker_pool::ending::Status;

/// Both sides must have the same. The number at its end changes whenever the messages change.
pub(super) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "+1");
pub(super) const HEARTBEAT: Duration = Duration::from_secs(1);
/// Longest line: the longest command that Linux can start (6 MiB), in Base64.
pub(super) const MAX_LINE: usize = 16 << 20;

/// From the pool to the agent.
#[derive(Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub(super) enum Request {
    Run { job: u64, argv_base64: Vec<Base64> },
    Order { order: Order },
    Setup { setup: Setup },
}

/// Applies to all jobs of the agent.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Order {
    Heartbeat,
    Pause,
    Continue,
    End,
    Kill,
}

/// The options that the agent applies itself.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Setup {
    /// Most jobs at the same time.
    pub(super) jobs: usize,
    pub(super) timeout: Option<Duration>,
    pub(super) grace: Duration,
    pub(super) workdir_base64: Option<Base64>,
    /// Sends lines as they come, instead of all output after the end of a job.
    pub(super) is_live: bool,
    /// Number of missed heartbeats after which the agent ends its jobs.
    pub(super) patience: u64,
}

/// From the agent to the pool.
#[derive(Debug, Deserialize, Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub(super) enum Event {
    Ready {
        version: String,
        processors: usize,
    },
    Accepted,
    Heartbeat,
    /// A part of a job's output, of at most 1 MiB and one read.
    Output {
        job: u64,
        is_stderr: bool,
        base64: Base64,
    },
    /// The job has ended, and all its output was sent.
    Job {
        job: u64,
        status: Status,
        exit: Option<i32>,
        signal: Option<i32>,
        left_behind: bool,
        error: Option<String>,
    },
}

/// Bytes that are a string in JSON.
#[derive(Clone, Debug)]
pub(super) struct Base64(pub(super) Vec<u8>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BASE64.decode(String::deserialize(deserializer)?).map(Self).map_err(de::Error::custom)
    }
}

/// Returns a message with its newline.
pub(super) fn line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("messages have string keys");
    line.push(b'\n');
    line
}
