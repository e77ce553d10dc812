//! The peers of a backup: its source, and the earlier sources, which name the authors of its old runs.

use std::collections::BTreeSet;

use super::runs;
use crate::merge::DeviceId;
use crate::peer::error::Error;
use crate::peer::home::{Home, MAX_REMEMBERED, Peer};

/// Makes `id` the source of a backup that has a catalog. The caller has the lock.
pub(super) fn set(home: &Home, id: DeviceId, name: &str, place: &str) -> Result<(), Error> {
    home.repair()?;
    let mut peers = home.peers()?;
    let previous = home.source()?.and_then(|previous| previous.parse().ok());
    if let Some(previous) = previous
        && previous != id
        && peers.len() > MAX_REMEMBERED
    {
        peers.remove(&previous);
        home.set_peers(&peers)?;
    }
    home.set_stores_trees(id.to_string())?;
    home.trust_at(id, name, place, Some(false))
}

/// Fails if a directory of format 1 has other peers than the `source` at `place` and earlier sources. They would stop getting its changes.
pub(super) fn check_alone(home: &Home, source: DeviceId, place: &str) -> Result<(), Error> {
    let stored = home.source()?;
    let mut others = home.peers()?;
    let mut known_places = vec![place.to_owned()];
    others.retain(|id, peer| {
        let is_source = *id == source || stored == Some(id.to_string()) || peer.places.iter().any(|it| it == place);
        if is_source {
            known_places.extend_from_slice(&peer.places);
        }
        !is_source
    });
    if stored.is_some() && !others.is_empty() {
        // An earlier source and a mirror have equal records. Only a source has left runs or events.
        known_places.extend(runs::all(home)?.into_iter().map(|run| run.source));
        let paths: BTreeSet<_> = known_places.iter().map(|place| path_of(place)).collect();
        others.retain(|_, peer| !(has_only_called(peer) && peer.places.iter().any(|it| paths.contains(path_of(it)))));
        if !others.is_empty() {
            let authors: BTreeSet<_> = home.read_log(false)?.events_from(0).map(|event| event.author.device).collect();
            others.retain(|id, peer| !(has_only_called(peer) && authors.contains(id)));
        }
    }
    match others.into_keys().next() {
        Some(id) => Err(Error::SharedBackup { root: home.root.clone(), peer: id }),
        None => Ok(()),
    }
}

/// Returns true if the peer has reached this directory with `--with`, and was neither paired nor called from here.
const fn has_only_called(peer: &Peer) -> bool {
    !peer.places.is_empty() && peer.addr.is_none() && peer.route.is_none() && !peer.backup
}

/// Removes the machine from `MACHINE:PATH`. A container has another name in each run.
fn path_of(place: &str) -> &str {
    place.find(":/").map_or(place, |colon| &place[colon + 1..])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sim::net::id;

    #[test]
    fn backup_remembers_a_limited_number_of_sources_and_places() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::init(dir.path(), None, false).unwrap();
        let places = Vec::from_iter((0..=MAX_REMEMBERED).map(|number| format!("host{number}:/src")));
        let line =
            |number| json!({ "id": id(number).to_string(), "read_only": false, "places": places }).to_string() + "\n";
        std::fs::write(home.file("peers.jsonl"), String::from_iter((1..=MAX_REMEMBERED + 1).map(line))).unwrap();
        for source in [id(1), id(0)] {
            set(&home, source, "", "new:/src").unwrap();
            let peers = home.peers().unwrap();
            assert_eq!(peers.len(), MAX_REMEMBERED + 1);
            assert!(peers[&source].places.len() <= MAX_REMEMBERED + 1);
        }
    }

    #[test]
    fn only_sources_are_no_obstacle_to_a_conversion() {
        for (is_backup, place, is_accepted) in [
            (false, "laptop:/src", true),
            (false, "container:/src", false),
            (true, "container:/src", true),
            (true, "mirror:/copy", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let home = Home::init(dir.path(), None, false).unwrap();
            home.trust_at(id(1), "other", place, None).unwrap();
            if is_backup {
                let mut folder: serde_json::Value =
                    serde_json::from_slice(&std::fs::read(home.file("folder.json")).unwrap()).unwrap();
                folder["source"] = id(2).to_string().into();
                std::fs::write(home.file("folder.json"), folder.to_string()).unwrap();
            }
            assert_eq!(check_alone(&home, id(0), "laptop:/src").is_ok(), is_accepted, "{place}");
        }
    }
}
