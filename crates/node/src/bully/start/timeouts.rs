//! Keeps the longest timeout of all nodes, for which a voter must wait, also after its restart.
//!
//! A longer one is stored before its peer is admitted. A shorter one applies only after the stored time, when no lease rests on that.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::{duration, threads};
use netbelt_os::lock::Mutex;
use netbelt_protocols::bully::{Bully, Command};
use netbelt_wire::node_id::NodeId;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::identity::files::{DataDirError, read_json, write_durably};
use crate::net::driver::Handle;
use crate::peering::roster::SettingsListener;

/// A file of its own, because 0.8.0 rejects a longer record in the log of votes.
const FILE: &str = "timeout.json";
const FORMAT: u32 = 1;

#[derive(Deserialize, Serialize)]
struct Stored {
    format: u32,
    longest_ms: u64,
}

pub(super) struct TimeoutFile {
    dir: PathBuf,
    longest: Duration,
}

impl TimeoutFile {
    /// Raises the stored timeout to this node's `own`.
    pub(super) fn open(dir: &Path, own: Duration) -> Result<Self, DataDirError> {
        let stored = read_json::<Stored>(&dir.join(FILE), FORMAT)?;
        let longest = Duration::from_millis(stored.map_or(0, |stored| stored.longest_ms));
        let mut file = Self { dir: dir.to_owned(), longest };
        if own > longest {
            file.store(own)?;
        }
        Ok(file)
    }

    pub(super) const fn longest(&self) -> Duration {
        self.longest
    }

    fn store(&mut self, longest: Duration) -> Result<(), DataDirError> {
        let longest_ms = longest.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX);
        let json = serde_json::to_vec(&Stored { format: FORMAT, longest_ms }).expect("numbers are JSON");
        write_durably(&self.dir, FILE, |_| json)?;
        self.longest = longest;
        Ok(())
    }
}

pub(super) struct Timeouts {
    file: Mutex<TimeoutFile>,
    /// Those of this node, and of each peer that has connected since the start. They change only under the lock of `file`.
    announced: watch::Sender<BTreeMap<NodeId, Duration>>,
    machine: Handle<Bully>,
}

impl Timeouts {
    pub(super) fn new(file: TimeoutFile, id: NodeId, own: Duration, machine: Handle<Bully>) -> Self {
        Self { file: Mutex::new(file), announced: watch::Sender::new([(id, own)].into()), machine }
    }

    /// Lowers the stored timeout whenever no node has announced it for that long. Never returns.
    pub(super) async fn keep_lowering(self: Arc<Self>) {
        let mut announced = self.announced.subscribe();
        loop {
            let needed = announced.borrow_and_update().values().copied().max().unwrap_or_default();
            let stored = self.file.lock().longest;
            let wait = if needed < stored { stored + stored / 4 } else { Duration::MAX };
            if tokio::time::timeout(wait, announced.changed()).await.is_ok() {
                continue;
            }
            let this = Arc::clone(&self);
            let announced = announced.clone();
            let lower = move || {
                let mut file = this.file.lock();
                if announced.has_changed().is_ok_and(|has_changed| !has_changed) {
                    file.store(needed).map_err(std::io::Error::other)?;
                    this.tell_machine(needed); // after a failure it keeps the longer one, which is safe
                }
                Ok(())
            };
            if let Err(error) = threads::blocking("timeout", lower).await {
                tracing::debug!("cannot store the shorter timeout: {error}");
            }
        }
    }

    /// Returns false if the machine's queue is full.
    fn tell_machine(&self, longest_timeout: Duration) -> bool {
        self.machine.try_request(Command::Wait { longest_timeout }).is_none()
    }
}

impl SettingsListener for Timeouts {
    fn on_peer(&self, peer: NodeId, settings: &BTreeMap<&str, &str>) -> Result<(), String> {
        let timeout = settings.get("timeout").and_then(|text| duration::parse(text));
        let timeout = timeout.ok_or("the timeout of the caller is invalid")?;
        let mut file = self.file.lock();
        if timeout > file.longest {
            file.store(timeout).map_err(|error| format!("the timeout of the caller cannot be stored: {error}"))?;
        }
        self.announced.send_if_modified(|all| all.insert(peer, timeout) != Some(timeout));
        if self.tell_machine(file.longest) { Ok(()) } else { Err("this node is busy".to_owned()) }
    }
}
