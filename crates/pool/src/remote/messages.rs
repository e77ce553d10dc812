//! The messages between a pool and its agent (the process that runs jobs on a remote host). Each message is one line of JSON.
//!
//! The agent sends `ready`. The pool checks the version and sends `setup`, which the agent confirms. When all hosts are ready, the pool
//! sends its first heartbeat. Both sides then send one heartbeat per second, because a network partition cannot be detected otherwise.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::runner::ending::Status;

/// Protocol version, which must match on both sides. Increase the number after the `+` whenever the messages change.
pub(super) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "+2");
pub(super) const HEARTBEAT: Duration = Duration::from_secs(1);

/// A message from the pool to the agent.
#[derive(Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub(super) enum Request {
    Run { job: u64, worker: usize, argv_base64: Vec<Base64> },
    Order { order: Order },
    Setup { setup: Setup },
}

/// A control message that affects all jobs on the remote host.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Order {
    Heartbeat,
    Pause,
    Continue,
    End,
    Kill,
}

/// The settings that the pool sends to a remote host before the first job.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Setup {
    /// Maximum number of concurrent jobs.
    pub jobs: usize,
    pub timeout: Option<Duration>,
    pub grace: Duration,
    pub workdir_base64: Option<Base64>,
    /// The names and values of further environment variables.
    pub variables_base64: Vec<(Base64, Base64)>,
    /// If true, output is sent line by line while a job runs. If false, it is sent after the job finishes.
    pub is_live: bool,
    /// Number of missed heartbeats after which the remote host terminates its jobs.
    pub patience: u64,
}

/// A message from the agent to the pool.
#[derive(Debug, Deserialize, Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub(super) enum Event {
    Ready {
        version: String,
        processors: usize,
    },
    Accepted,
    Heartbeat,
    /// A chunk of a job's output. Its size is at most 1 MiB plus one read from the pipe.
    Output {
        job: u64,
        is_stderr: bool,
        base64: Base64,
    },
    /// The job has finished, and all its output was sent.
    Job {
        job: u64,
        status: Status,
        exit: Option<i32>,
        signal: Option<i32>,
        left_behind: bool,
        error: Option<String>,
        /// True if the host could not start the program.
        is_unstarted: bool,
    },
}

/// Bytes that are serialised as a Base64 string.
#[derive(Clone, Debug)]
pub struct Base64(pub Vec<u8>);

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

/// Serialises `message` as one line of JSON, including the newline.
pub(super) fn line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("messages have string keys");
    line.push(b'\n');
    line
}
