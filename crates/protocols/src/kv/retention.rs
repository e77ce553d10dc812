//! Chooses the limit of the history that a leader logs. With a [`HistoryRoom`], it grows in whole multiples of [`Limits::history`].

use std::collections::VecDeque;
use std::time::Duration;

use netbelt_wire::time::Time;

use super::store::Store;
use crate::memory::{HistoryRoom, Limits};

/// Number of samples in a window.
const SAMPLES: u32 = 32;
/// The history grows only if the disk has this many spare bytes for each added byte. The reserve, two snapshots and the log take about
/// five, so the growth does not undo its own condition.
const DISK_PER_BYTE: u64 = 8;

/// Measures how much of the history is recent. Followers do so too, so that a new leader continues where the old one stopped.
#[derive(Debug, Default)]
pub(super) struct Retention {
    /// Ascending times, each with the memory that the history had received by then. Only the first can be older than the window.
    samples: VecDeque<(Time, u64)>,
}

impl Retention {
    /// Must run after each input. `current` is the latest limit in the log.
    pub(super) fn limit(&mut self, now: Time, store: &Store, current: u64, limits: &Limits) -> u64 {
        let Some(room) = &limits.history_room else { return limits.history };
        let recent = self.added_within(room.window, now, store.changes.added_memory()).min(store.changes.memory());
        judge(limits.history, room, Load { current, recent, data: store.memory() })
    }

    /// The log has no times, so the changes from a restart or a snapshot count as recent for one window.
    fn added_within(&mut self, window: Duration, now: Time, added: u64) -> u64 {
        if self.samples.back().is_none_or(|(at, _)| now >= *at + window / SAMPLES) {
            self.samples.push_back((now, added));
        }
        let is_old = |(at, _): &&(Time, u64)| now >= *at + window;
        while self.samples.get(1).filter(is_old).is_some() {
            self.samples.pop_front();
        }
        added - self.samples.front().filter(is_old).map_or(0, |(_, before)| *before)
    }
}

#[derive(Clone, Copy, Debug)]
struct Load {
    /// The limit of the history.
    current: u64,
    /// The memory of the changes within the window.
    recent: u64,
    data: u64,
}

/// Returns the limit that covers the recent changes, as far as there is room, and at least `base`.
///
/// The writes in flight are applied before a new limit, so each bound has a margin. A bound has two thresholds, and between them the limit
/// stays.
fn judge(base: u64, room: &HistoryRoom, Load { current, recent, data }: Load) -> u64 {
    let round_down = |bytes: u64| bytes - bytes.checked_rem(base).unwrap_or(bytes);
    let needed = |margin| round_down(recent + margin + base);
    let fitting = |margin, disk: u64| {
        round_down(room.total.saturating_sub(data + margin).min(room.most).min(base.saturating_add(disk)))
    };
    let wanted = current.clamp(needed(base / 2), needed(base - base / 4));
    let limit = if wanted > current && room.knows_all_members {
        wanted.min(fitting(base / 2, room.disk / DISK_PER_BYTE).max(current))
    } else {
        wanted.min(current)
    };
    limit.min(fitting(base / 4, room.disk)).max(base)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const ROOM: HistoryRoom = HistoryRoom {
        window: Duration::from_secs(320),
        most: 400,
        total: 500,
        disk: u64::MAX,
        knows_all_members: true,
    };

    #[test]
    fn limit_follows_the_recent_changes_within_the_room() {
        let unknown = HistoryRoom { knows_all_members: false, ..ROOM };
        let disk = |disk| HistoryRoom { disk, ..ROOM };
        for (case, room, [current, recent, data], expected) in [
            ("a light load", ROOM, [100, 49, 0], 100),
            ("grows before it is full", ROOM, [100, 50, 0], 200),
            ("skips steps", ROOM, [100, 250, 0], 400),
            ("at most four times", ROOM, [400, 400, 0], 400),
            ("a slightly lighter load", ROOM, [200, 25, 0], 200),
            ("a much lighter load", ROOM, [400, 124, 0], 200),
            ("the load has ended", ROOM, [400, 0, 0], 100),
            ("room for a step", ROOM, [300, 300, 50], 400),
            ("no room for a step", ROOM, [300, 300, 51], 300),
            ("slightly more data", ROOM, [400, 400, 75], 400),
            ("data displaces a step", ROOM, [400, 400, 76], 300),
            ("a full store", ROOM, [400, 400, 400], 100),
            ("data beyond its limit", ROOM, [400, 400, 900], 100),
            ("a smaller member", HistoryRoom { most: 299, ..ROOM }, [400, 400, 0], 200),
            ("a member without room", HistoryRoom { most: 0, ..ROOM }, [400, 400, 0], 100),
            ("an unknown member prevents growth", unknown, [200, 200, 0], 200),
            ("an unknown member and more data", unknown, [400, 400, 76], 300),
            ("an unknown member and no load", unknown, [400, 0, 0], 100),
            ("disk for a step", disk(800), [100, 400, 0], 200),
            ("no disk for a step", disk(799), [100, 400, 0], 100),
            ("the step has taken its disk space", disk(100), [200, 400, 0], 200),
            ("a nearly full disk", disk(99), [200, 400, 0], 100),
            ("a smaller limit of another leader", unknown, [30, 0, 0], 100),
            ("a larger limit of another leader", ROOM, [9000, 9000, 0], 400),
        ] {
            let limit = judge(100, &room, Load { current, recent, data });
            assert_eq!(limit, expected, "{case}");
            assert_eq!(judge(100, &room, Load { current: limit, recent, data }), limit, "{case}: the limit is stable");
        }
    }

    #[test]
    fn changes_count_for_one_window_and_loaded_ones_from_the_start() {
        let mut retention = Retention::default();
        let mut store = Store::default();
        store.switch();
        let room = HistoryRoom { most: 40_000, total: u64::MAX, ..ROOM };
        let limits = Limits { history: 10_000, history_room: Some(room), ..Limits::default() };
        let mut limit = 30_000;
        let mut steps = Vec::new();
        for second in 0..2000 {
            if [0, 100, 1000].contains(&second) {
                store.put(store.version() + 1, format!("{second}").as_bytes(), Bytes::from(vec![0; 16_000]), None);
            }
            let before = limit;
            limit = retention.limit(Time::ZERO + Duration::from_secs(second), &store, limit, &limits);
            steps.extend((limit != before).then_some((second, limit / 10_000)));
        }
        assert_eq!(steps, [(100, 4), (320, 3), (420, 1), (1000, 3), (1320, 1)]);
        assert!(retention.samples.len() <= SAMPLES as usize + 2);
    }
}
