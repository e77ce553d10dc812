//! Finds peers by name, and formats device names, event ids and times for display.

use std::collections::BTreeMap;

use super::home::Home;
use crate::command::Failure;
use crate::merge::{DeviceId, Event, EventId, WallTime};
use crate::wire::hex;

/// The names that the user has given to peers, and the id of the local device.
pub(super) struct DeviceNames {
    own: DeviceId,
    names: BTreeMap<DeviceId, String>,
}

impl DeviceNames {
    pub(super) fn of(home: &Home) -> Result<Self, Failure> {
        Ok(Self { own: home.id(), names: home.names()? })
    }

    /// Returns the name that the user has given to `device`. The local device is always named "here".
    pub(super) fn given_name(&self, device: &DeviceId) -> Option<&str> {
        if *device == self.own { Some("here") } else { self.names.get(device).map(String::as_str) }
    }

    /// Returns the name of `device`, or the first 8 digits of its id if it has no name.
    pub(super) fn name(&self, device: &DeviceId) -> String {
        self.given_name(device).map_or_else(|| hex::of(&device.0[..4]), str::to_owned)
    }

    /// Formats the author, the time and the short id of an event.
    pub(super) fn author_and_time(&self, event: &Event) -> String {
        format!("{}, {} ({})", self.name(&event.author.device), format_time(event.time), short_id(&event.id))
    }
}

/// Returns the device that a command's argument names: by its id, or, if it is trusted, by its name or by at least 8 digits of its id.
pub(super) fn find_peer(home: &Home, given: &str) -> Result<DeviceId, Failure> {
    let not_an_id = match given.parse() {
        Ok(id) => return Ok(id),
        Err(error) => error,
    };
    let mut found: Vec<_> = home.names()?.into_iter().filter(|(_, name)| name == given).map(|(id, _)| id).collect();
    if found.is_empty() && given.len() >= 8 {
        found.extend(home.trusted()?.into_keys().filter(|id| id.to_string().starts_with(given)));
    }
    let dir = home.root.display();
    match found[..] {
        [id] => Ok(id),
        [] => Err(Failure::usage(format!(
            "{not_an_id}. No peer has this name either: sync-peer status {dir} lists the peers"
        ))),
        _ => Err(Failure::usage(format!(
            "'{}' matches {} peers: pass one of the ids that sync-peer status {dir} lists",
            given.escape_debug(),
            found.len()
        ))),
    }
}

/// Returns the first 8 digits of an event id.
pub(super) fn short_id(event: &EventId) -> String {
    hex::of(&event.0[..4])
}

/// Formats a time without the fraction of a second.
pub(super) fn format_time(time: WallTime) -> String {
    let text = time.to_string();
    text.split_once('.').map_or(text.clone(), |(seconds, _)| format!("{seconds}Z"))
}
