//! Ends `once` in both directions without an engine, if neither directory has changed since their last run.

use std::time::Duration;

use netbelt_base::ssh::Ssh;
use tokio::time::Instant;

use super::Partner;
use crate::merge::DeviceId;
use crate::peer::at_rest;
use crate::peer::compare::Direction;
use crate::peer::home::Home;
use crate::peer::with::messages::{self, LONG_TIMEOUT, Query, QueryError};
use crate::peer::with::side::Sides;

#[derive(Clone, Copy)]
pub struct Unchanged {
    pub peer: DeviceId,
    pub files: usize,
    pub paths: usize,
    pub took: Duration,
}

impl Partner {
    /// Returns the id of the other directory, if this is a run of `once` that repeats an earlier one in both directions.
    pub(super) fn routine_peer(&self, Sides { here, there, .. }: &Sides, home: &Home) -> Option<DeviceId> {
        let peer = there.id()?.parse().ok()?;
        let is_routine = self.options.settings.is_once
            && !self.has_started
            && self.direction() == Direction::Both
            && there.compares_at_rest
            && !(here.is_mirror || there.is_mirror || here.is_backup() || there.is_backup())
            && here.has_met(there, Direction::Both)
            && there.has_met(here, Direction::Both)
            && home.peers().ok()?.get(&peer)?.route.as_ref() == Some(&self.route);
        is_routine.then_some(peer)
    }

    /// Lets both sides compare their files with the record of their last run, at the same time.
    pub(super) async fn compare_peers(
        &mut self,
        ssh: &mut Ssh,
        home: &Home,
        peer: DeviceId,
    ) -> Result<Option<Unchanged>, QueryError> {
        let began = Instant::now();
        let settings = self.options.settings.clone();
        let own = home.clone();
        let query = Query::PeerAtRest { settings: settings.clone(), id: home.id().to_string() };
        messages::send(&mut ssh.input, &query).await?;
        let check = move || at_rest::check_two_way(&own, (settings.keep(), settings.copies()), &settings.rules, peer);
        let (walk, record) = messages::in_thread(check).await?;
        let digest: Option<[u8; 32]> = messages::receive_within(LONG_TIMEOUT, &mut ssh.output.0).await?;
        let Some(record) = record.filter(|record| Some(record.digest) == digest) else {
            self.findings.walk = Some(walk);
            return Ok(None);
        };
        messages::send(&mut ssh.input, &Query::PeerUnchanged).await?;
        at_rest::end_two_way(home)?;
        messages::receive_within::<()>(LONG_TIMEOUT, &mut ssh.output.0).await?;
        Ok(Some(Unchanged { peer, files: record.files, paths: record.indexed.paths, took: began.elapsed() }))
    }
}
