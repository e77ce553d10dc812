//! What happens between two disk calls of a run: time passes, the user works, and faults strike.

use std::sync::Arc;
use std::time::Duration;

use netbelt_os::lock::Mutex;
use rustix::io::Errno;

use super::dice::Dice;
use super::user::User;
use crate::folder::BackupDisk;
use crate::merge::RelPath;
use crate::sim::disk::SimDisk;

/// A run with more disk calls is taken for a livelock.
const MAX_CALLS: usize = 500_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Target,
}

/// A fault at one disk call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strike {
    /// This call and all later ones fail on both disks.
    Kill,
    /// The same, but only on this disk, as if the other side ran on another machine.
    Stop,
    /// Only this call fails.
    Error,
    /// The disk has this many bytes left.
    Fill(u64),
}

/// The plan for one run. It counts the calls of each disk from 0.
#[derive(Clone, Debug, Default)]
pub(super) struct Schedule {
    /// The calls of the source before which the user works.
    pub(super) actions: Vec<usize>,
    pub(super) strike: Option<(Side, usize, Strike)>,
    /// True if the calls until the strike count from the next record, so that it hits the expiry.
    pub(super) waits_for_record: bool,
    /// The time of a disk call.
    pub(super) call_time: Duration,
}

/// The state of the hooks of both disks.
pub(super) struct Events {
    schedule: Schedule,
    source: SimDisk,
    target: SimDisk,
    user: Arc<Mutex<User>>,
    dice: Dice,
    /// The size of the records at the start.
    records_bytes: u64,
    pub(super) source_calls: usize,
    pub(super) target_calls: usize,
    pub(super) actions: usize,
    pub(super) has_struck: bool,
}

impl Events {
    /// Follows the schedule while `work` runs.
    pub(super) fn during<T>(
        source: &SimDisk,
        target: &SimDisk,
        user: &Arc<Mutex<User>>,
        schedule: Schedule,
        dice: Dice,
        work: impl FnOnce() -> T,
    ) -> (T, Self) {
        let events = Arc::new(Mutex::new(Self {
            schedule,
            source: source.editor(),
            target: target.editor(),
            user: Arc::clone(user),
            dice,
            records_bytes: records_bytes(target),
            source_calls: 0,
            target_calls: 0,
            actions: 0,
            has_struck: false,
        }));
        let hooks = Hooks([source, target]);
        for (disk, side) in [(source, Side::Source), (target, Side::Target)] {
            let events = Arc::clone(&events);
            disk.set_hook(move || events.lock().before_call(side));
        }
        let result = work();
        drop(hooks);
        let events = Arc::into_inner(events).expect("the hooks are removed");
        (result, events.into_inner())
    }

    fn before_call(&mut self, side: Side) -> Result<(), Errno> {
        assert!(self.source_calls + self.target_calls < MAX_CALLS, "liveness: the run does not end");
        let time = self.schedule.call_time * self.dice.below(3) as u32;
        self.source.pause(time);
        self.target.pause(time);
        let (calls, disk) = match side {
            Side::Source => (&mut self.source_calls, &self.source),
            Side::Target => (&mut self.target_calls, &self.target),
        };
        let call = *calls;
        *calls += 1;
        if side == Side::Source {
            for _ in self.schedule.actions.iter().filter(|due| **due == call) {
                self.user.lock().work();
                self.actions += 1;
            }
        }
        if self.schedule.waits_for_record {
            if side == Side::Target && records_bytes(&self.target) != self.records_bytes {
                self.schedule.waits_for_record = false;
                if let Some((_, due, _)) = &mut self.schedule.strike {
                    *due += call;
                }
            } else {
                return Ok(());
            }
        }
        let Some((_, _, strike)) = self.schedule.strike.take_if(|(at, due, _)| *at == side && *due == call) else {
            return Ok(());
        };
        self.has_struck = true;
        match strike {
            Strike::Kill => {
                self.source.stop_after(0);
                self.target.stop_after(0);
            }
            Strike::Stop => disk.stop_after(0),
            Strike::Error => return Err(Errno::IO),
            Strike::Fill(bytes) => disk.set_space(bytes),
        }
        Ok(())
    }
}

fn records_bytes(target: &SimDisk) -> u64 {
    target.editor().status(&RelPath::private("catalog/runs.jsonl")).map_or(0, |status| status.size)
}

/// Removes the hooks when it is dropped, also after a panic. They hold their disks, which would otherwise never be freed.
struct Hooks<'a>([&'a SimDisk; 2]);

impl Drop for Hooks<'_> {
    fn drop(&mut self) {
        for disk in self.0 {
            disk.remove_hook();
        }
    }
}
