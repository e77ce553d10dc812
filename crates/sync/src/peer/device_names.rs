//! Formats device names, event ids and times for display.

use std::collections::BTreeMap;

use netbelt_wire::hex;

use super::error::Error;
use super::home::Home;
use crate::merge::{DeviceId, Event, EventId, WallTime};

/// The names that the user has given to peers, and the id of the local device.
pub struct DeviceNames {
    own: DeviceId,
    names: BTreeMap<DeviceId, String>,
}

impl DeviceNames {
    pub fn of(home: &Home) -> Result<Self, Error> {
        let names = home.peers()?.into_iter().filter_map(|(id, peer)| Some((id, peer.name?)));
        Ok(Self { own: home.id(), names: names.collect() })
    }

    /// Returns the name that the user has given to `device`. The local device is always named "here".
    pub fn given_name(&self, device: &DeviceId) -> Option<&str> {
        if *device == self.own { Some("here") } else { self.names.get(device).map(String::as_str) }
    }

    /// Returns the name of `device`, or the first 8 digits of its id if it has no name.
    pub fn name(&self, device: &DeviceId) -> String {
        self.given_name(device).map_or_else(|| hex::of(&device.0[..4]), str::to_owned)
    }

    /// Formats the author, the time and the short id of an event.
    pub fn author_and_time(&self, event: &Event) -> String {
        self.describe(&event.author.device, event.time, &event.id)
    }

    /// Like [`Self::author_and_time`], also for the change of a backup's run.
    pub fn describe(&self, device: &DeviceId, time: WallTime, id: &EventId) -> String {
        format!("{}, {} ({})", self.name(device), format_time(time), short_id(id))
    }
}

/// Returns the first 8 digits of an event id.
pub fn short_id(event: &EventId) -> String {
    hex::of(&event.0[..4])
}

/// Formats a time without the fraction of a second.
pub fn format_time(time: WallTime) -> String {
    let text = time.to_string();
    text.split_once('.').map_or(text.clone(), |(seconds, _)| format!("{seconds}Z"))
}
