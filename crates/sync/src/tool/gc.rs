//! `sync-peer gc`.

use std::time::Duration;

use netbelt_base::helpers::counted;
use netbelt_base::threads;
use netbelt_cli::{Failure, OrFail, Output};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::args::History;
use super::first_meeting::warn_always;
use super::remedies::of_sync;
use super::source::Keeper;
use super::temporary_engine::request_or_run;
use crate::engine::Keep;
use crate::peer::Error;
use crate::peer::backup::gc;
use crate::peer::backup::limits::Limits;
use crate::peer::backup::origin::Origin;
use crate::peer::home::Home;
use crate::peer::request::Request;

/// How long `gc` waits for a run to release the backup.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Gc {
    pub(super) limits: History,
    pub(super) is_dry: bool,
    pub(super) is_forced: bool,
}

struct Removed {
    contents: u64,
    bytes: u64,
    /// The size of the old versions that remain.
    left: u64,
}

impl Gc {
    pub(super) async fn run(self, origin: &Origin, output: &Output) -> Result<(), Failure> {
        let home = match &origin.own {
            Some(own) => own.clone(),
            None => Keeper::of(origin)?.local("gc", &[])?,
        };
        let Removed { contents, bytes, left } = match home.source().map_err(of_sync)? {
            Some(_) => self.clean_backup(&home).await?,
            None => self.clean_peer(&home).await?,
        };
        let json = json!({ "event": "gc", "contents": contents, "bytes": bytes, "left": left, "dry_run": self.is_dry });
        output.result(&json, || {
            let verb = if self.is_dry { "would remove" } else { "removed" };
            let files = counted(contents, "history file");
            format!("{verb} {files}, {}; {left} bytes of history remain", counted(bytes, "byte"))
        })
    }

    async fn clean_backup(&self, home: &Home) -> Result<Removed, Failure> {
        // The JSON of `gc` is one object, so warnings go only to stderr.
        let warn = |text: &str| warn_always(text, &Output::new(false));
        let mut named = Limits::from(self.limits);
        let stored = Limits::stored(home).map_err(of_sync)?;
        if let Some(objection) = self.limits.months().and_then(|months| months.objection(stored.keep)) {
            warn(&objection);
            named.keep = None;
        }
        let deadline = Instant::now() + LOCK_TIMEOUT;
        let cleaned = loop {
            let backup = home.clone();
            let is_dry = self.is_dry;
            let attempt = threads::blocking("gc", move || Ok(gc::clean(&backup, named, is_dry)));
            match attempt.await.or_local(|| "cannot remove old versions")? {
                Err(Error::Locked(_)) if Instant::now() < deadline => sleep(LOCK_RETRY_INTERVAL).await,
                cleaned => break cleaned.map_err(of_sync)?,
            }
        };
        for text in &cleaned.warnings {
            warn(text);
        }
        Ok(Removed { contents: cleaned.contents, bytes: cleaned.bytes, left: cleaned.left })
    }

    async fn clean_peer(&self, home: &Home) -> Result<Removed, Failure> {
        if Limits::from(self.limits).has_periods() {
            let dir = home.root.display();
            return Err(Failure::usage(format!(
                "{dir} is no backup, so it has no weekly, monthly or yearly runs: use --keep"
            )));
        }
        let keep = Keep::from(self.limits);
        let request =
            Request::Clean { keep: keep.age, bytes: keep.bytes, is_dry: self.is_dry, is_forced: self.is_forced };
        let done = request_or_run(home, request, keep).await.map_err(of_sync)?;
        let number = |key: &str| done[key].as_u64().unwrap_or_default();
        if done["finds_writers"] == false && !self.is_forced && number("left") > 0 {
            tracing::warn!(
                "all old versions are kept, because a replaced file may still be open. Close the programs that write to this \
                 directory, and add --force"
            );
        }
        Ok(Removed { contents: number("contents"), bytes: number("bytes"), left: number("left") })
    }
}
