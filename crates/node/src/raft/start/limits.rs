//! Gives a node's machine the limits of its cluster, and keeps space for its snapshots.

use std::path::Path;
use std::sync::Arc;

use netbelt_protocols::memory::Limits;
use netbelt_protocols::replicated::Replicated;

use super::config::Config;
use crate::disk::{self, Log};
use crate::limits::budget::Budget;
use crate::limits::quota::Quota;
use crate::limits::usage::Usage;
use crate::net::driver::Handle;
use crate::net::full_disk;
use crate::raft::api::{NodeInfo, RaftApi, usage};
use crate::raft::store::figures::Served;
use crate::runtime::site::{Site, Tasks};
use crate::runtime::upkeep;

pub(super) fn open_quota(site: &Site, config: &Config, dir: &Path, log: &Log) -> Quota {
    Quota::open(site.id, config.max_data, dir, log.volume())
        .with_max_history(config.max_history)
        .with_growing_history(site.is_etcd)
        .with_option(site.names.max_data)
}

/// Sets the limits with which `machine` starts. A user's service has no `quota`.
pub(super) fn set_first(machine: &mut Replicated<impl Served>, quota: Option<&Quota>, log: &Log) {
    if let Some(quota) = quota {
        let usage = usage(machine, quota);
        set_limits(machine, &usage, quota, log.space());
    } else {
        machine.set_limits(Budget::of_process().on_volume(log.volume().unwrap_or(u64::MAX)).limits(u64::MAX));
    }
}

/// Starts the tasks that compact the log on a full disk, and that update the limits.
pub(super) fn spawn<A: Served>(tasks: &Tasks, handle: &Handle<Replicated<A>>, info: &NodeInfo, api: &Arc<RaftApi<A>>) {
    let machine = handle.clone();
    let compacting = Arc::clone(api);
    let snapshot_bytes = async move || machine.inspect(|machine| machine.application().snapshot_bytes()).await;
    tasks.spawn(full_disk::compact(info.reserve.clone(), snapshot_bytes, async move || compacting.compact().await));
    let Some(quota) = info.quota.clone() else { return };
    let compacting = Arc::clone(api);
    let compact = async move || compacting.compact().await;
    let own = Arc::clone(&quota);
    let disk = info.disk.clone();
    let links = info.members.links().clone();
    tasks.spawn(upkeep::follow_volume(Arc::clone(&quota), disk.clone(), links.clone()));
    let update = move |machine: &mut Replicated<A>, usage: &Usage| {
        links.announce_spare_disk(set_limits(machine, usage, &own, disk.space()));
    };
    tasks.spawn(upkeep::run(handle.clone(), quota, usage_with_deleted, |_| 0, update, compact));
}

/// Adds the keys of a large delete, which stay in memory until the next write, and until the watchers have them.
fn usage_with_deleted(machine: &Replicated<impl Served>, quota: &Quota) -> Usage {
    let mut usage = usage(machine, quota);
    usage.data_bytes += machine.application().figures().history.map_or(0, |history| history.excess());
    usage
}

/// Adds the members' room for a longer history to the limits of `usage`. `space` is that of this node's disk. Returns its offered bytes.
fn set_limits(
    machine: &mut Replicated<impl Served>,
    usage: &Usage,
    quota: &Quota,
    space: Option<disk::Space>,
) -> Option<u64> {
    let spare_disk = space.map_or(u64::MAX, |space| space.spare_bytes(machine.application().snapshot_bytes()));
    let history_room = quota.offers().map(|offers| {
        offers.set_spare_disk(spare_disk);
        offers.room(usage.limits.data, usage.volume, machine.raft().configuration().members().keys().copied())
    });
    machine.set_limits(Limits { history_room, ..usage.limits });
    history_room.map(|_| spare_disk)
}
