//! Makes room for a conversion on a full disk.

use std::collections::BTreeSet;
use std::io;

use netbelt_base::helpers::counted;

use super::items;
use crate::backup::catalog::Records;
use crate::backup::expiry::{Hold, Occasion, REMOVED_FOR_SPACE};
use crate::backup::old_items::{Key, OldItem, Role, note_expiry};
use crate::folder::store::{item_path, remove};
use crate::folder::{Disk, reserve};
use crate::merge::{ContentId, WallTime};
use crate::peer::backup::limits::Limits;
use crate::peer::clock::wall_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::trusted_clock;

/// The first removal before the end of `--keep` frees this much, and each further one twice as much as the last.
const FIRST_STEP: u64 = 1 << 20;

pub(super) struct Room<'a> {
    home: &'a Home,
    disk: &'a Disk,
    present: &'a BTreeSet<ContentId>,
    /// The versions from before this time have reached the end of `--keep`, and no period keeps them.
    oldest_kept: WallTime,
    step: u64,
}

impl<'a> Room<'a> {
    pub(super) fn new(home: &'a Home, disk: &'a Disk, present: &'a BTreeSet<ContentId>) -> Result<Self, Error> {
        let age = Limits::default().in_force(home)?.age;
        let trusted = trusted_clock::trusted_time(disk).min(wall_time());
        let oldest_kept = WallTime(trusted.0.saturating_sub(i64::try_from(age.as_nanos()).unwrap_or(i64::MAX)));
        let periods = Limits::default().periods(Limits::stored(home)?);
        let hold = Hold::read(disk, &Records::default(), periods, Occasion::Gc, trusted).map_err(home.read_error())?;
        let oldest_kept = hold.map_or(oldest_kept, |hold| hold.since.min(oldest_kept));
        Ok(Self { home, disk, present, oldest_kept, step: FIRST_STEP })
    }

    /// Frees the space that costs least: expired versions, then the reserve, then the oldest versions. Returns false if none is left.
    pub(super) fn make(&mut self) -> io::Result<bool> {
        let mut items = Vec::from_iter(items::list(self.home, self.disk, self.present)?.items);
        items.retain(|(_, item)| item.role < Role::Last);
        items.sort_by_key(|(_, item)| item.since);

        let expired = items.partition_point(|(_, item)| item.since < self.oldest_kept);
        if expired > 0 {
            self.remove(&items[..expired])?;
            return Ok(true);
        }
        if reserve::release(self.disk) {
            return Ok(true);
        }

        let mut bytes = 0;
        let mut count = 0;
        while count < items.len() && bytes < self.step {
            bytes += items[count].1.bytes;
            count += 1;
        }
        if count > 0 {
            self.remove(&items[..count])?;
            self.step = self.step.saturating_mul(2);
            tracing::warn!("in the backup, {} {REMOVED_FOR_SPACE}", counted(bytes, "byte"));
        }
        Ok(count > 0)
    }

    /// `items` is sorted by age.
    fn remove(&self, items: &[(Key, OldItem)]) -> io::Result<()> {
        if let Some((_, newest)) = items.last() {
            note_expiry(self.disk, newest.since)?;
        }
        for (key, _) in items {
            remove(self.disk, &item_path(key.kind, key.content))?;
        }
        Ok(())
    }
}
