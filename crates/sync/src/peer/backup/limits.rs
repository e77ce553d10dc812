//! The limits for the old versions of a backup, in its `.sync/limits.json`. Only an explicit option changes them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::backup::expiry::{Periods, Retention};
use crate::engine::{Keep, MaxSize};
use crate::folder::Inventory;
use crate::merge::WallTime;
use crate::peer::clock::{ago, wall_time};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::{Home, read_json, write_json};

const FILE: &str = "limits.json";
pub const DEFAULT: Keep = Keep { age: Duration::from_hours(30 * 24), bytes: Keep::DEFAULT_BYTES };
const DAY: Duration = Duration::from_hours(24);
/// Minimum interval between two warnings of `sync-peer run` about the same limit.
pub(in crate::peer) const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

/// The values of `--keep`, `--max-size`, `--keep-weekly`, `--keep-monthly` and `--keep-yearly`, as far as they are known.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub keep: Option<Duration>,
    pub max_size: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_weekly: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_monthly: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_yearly: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    /// Its size has the form of [`MaxSize::encode`].
    limits: Limits,
    /// 0.4.0 stored no limits. An unknown age removes nothing, until the default age has passed since this time.
    since: WallTime,
}

impl Limits {
    pub fn or(self, keep: Keep) -> Keep {
        Keep { age: self.keep.unwrap_or(keep.age), bytes: self.bytes().unwrap_or(keep.bytes) }
    }

    fn bytes(self) -> Option<u64> {
        self.max_size.map(|bytes| MaxSize::Given(bytes).encode())
    }

    pub fn stored(home: &Home) -> Result<Self, Error> {
        let limits = read_json::<Stored>(&home.file(FILE))?.map_or_default(|stored| stored.limits);
        Ok(Self { max_size: limits.max_size.and_then(|bytes| MaxSize::decode(bytes).given()), ..limits })
    }

    /// Returns the limits that apply to a backup in a run with these options.
    pub fn in_force(self, home: &Home) -> Result<Keep, Error> {
        home.at_least_own(self.or(Self::stored(home)?.or(Keep { age: Duration::MAX, ..DEFAULT })))
    }

    /// Like [`Self::in_force`], with the periods.
    pub(in crate::peer) fn retention(self, home: &Home) -> Result<Retention, Error> {
        // A run may ask for its limits before it stores them.
        let stored = read_json::<Stored>(&home.file(FILE))?;
        let is_default_due =
            stored.is_some_and(|stored| stored.limits.keep.is_none() && stored.since < ago(DEFAULT.age));
        let options = Self { keep: self.keep.or(is_default_due.then_some(DEFAULT.age)), ..self };
        Ok(Retention { keep: options.in_force(home)?, periods: self.periods(Self::stored(home)?) })
    }

    /// Returns the periods that apply with these options, to a backup with the `stored` limits.
    pub(super) fn periods(self, stored: Self) -> Periods {
        Periods {
            weeks: self.keep_weekly.or(stored.keep_weekly).unwrap_or(0),
            months: self.keep_monthly.or(stored.keep_monthly).unwrap_or(0),
            years: self.keep_yearly.or(stored.keep_yearly).unwrap_or(0),
        }
    }

    pub const fn has_periods(self) -> bool {
        self.keep_weekly.is_some() || self.keep_monthly.is_some() || self.keep_yearly.is_some()
    }

    /// Stores the options of a run. An age or a size of zero frees space once, and is not stored. Zero periods are stored as none.
    pub(in crate::peer) fn store(self, home: &Home) -> Result<(), Error> {
        let before = read_json::<Stored>(&home.file(FILE))?;
        let Stored { limits, since } = before.unwrap_or(Stored { limits: Self::default(), since: wall_time() });
        let default = (home.source()?.is_none() || since < ago(DEFAULT.age)).then_some(DEFAULT.age);
        let limits = Self {
            keep: self.keep.filter(|age| !age.is_zero()).or(limits.keep).or(default),
            max_size: self.bytes().filter(|bytes| *bytes > 0).or(limits.max_size),
            keep_weekly: self.keep_weekly.or(limits.keep_weekly).filter(|count| *count > 0),
            keep_monthly: self.keep_monthly.or(limits.keep_monthly).filter(|count| *count > 0),
            keep_yearly: self.keep_yearly.or(limits.keep_yearly).filter(|count| *count > 0),
        };
        let after = Stored { limits, since };
        if before == Some(after) { Ok(()) } else { write_json(&home.file(FILE), &after) }
    }
}

/// A value of `--keep` whose `m` may be meant as months, as in restic.
#[derive(Clone, Copy, Debug)]
pub struct Months {
    /// The number before `m`.
    count: f64,
    /// The whole value, with `m` as minutes.
    age: Duration,
}

impl Months {
    /// Returns `None` unless `text`, which means `age`, has an `m` alone or beside years and days.
    pub fn of(text: &str, age: Duration) -> Option<Self> {
        let text = text.replace(char::is_whitespace, "");
        let mut units = text.split(|letter: char| !letter.is_alphabetic());
        let number = text.split_once('m')?.0.rsplit(char::is_alphabetic).next()?;
        let count = number.parse().ok().filter(|count| *count > 0.0)?;
        units.all(|unit| ["", "y", "m", "d"].contains(&unit)).then_some(Self { count, age })
    }

    /// Returns a warning if the value must not replace the `stored` limit of a backup, which is `None` if it is unknown.
    pub fn objection(self, stored: Option<Duration>) -> Option<String> {
        let is_harmful = stored.is_none_or(|stored| stored >= DAY && self.age < stored);
        is_harmful.then(|| self.warning("the backup keeps its limit"))
    }

    pub(in crate::peer) fn warning(self, effect: &str) -> String {
        let count = self.count;
        let days = self.count * 30.0;
        format!("in --keep, {count}m means minutes, so {effect}: write {count}min for minutes, or {days}d for months")
    }
}

/// Returns a warning if the default of an unknown age would remove versions.
pub(super) fn warning_of_defaults(home: &Home) -> Option<String> {
    let Stored { limits, since } = read_json(&home.file(FILE)).ok()??;
    if limits.keep.is_some() {
        return None;
    }
    let inventory = Inventory::of(&home.disk().ok()?).ok()?;
    let is_old = |(stored, is_manifest): (WallTime, bool)| !is_manifest && stored < ago(DEFAULT.age);
    let end = format_time(WallTime(since.0.saturating_add(DEFAULT.age.as_nanos() as i64)));
    let warning =
        format!("the backup has no stored --keep, and its versions beyond 30d expire after {end}: pass --keep once");
    inventory.times().any(is_old).then_some(warning)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_size_is_the_default_unless_this_release_has_got_the_option() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::init(dir.path(), None, false).unwrap();
        let limits = Limits { keep: Some(DEFAULT.age), max_size: Some(DEFAULT.bytes), ..Limits::default() };
        write_json(&home.file(FILE), &Stored { limits, since: wall_time() }).unwrap();
        for (options, named) in
            [(Limits::default(), None), (limits, limits.max_size), (Limits::default(), limits.max_size)]
        {
            options.store(&home).unwrap();
            assert_eq!(Limits::stored(&home).unwrap().max_size, named);
            assert_eq!(options.in_force(&home).unwrap() == DEFAULT, named.is_none());
        }
    }

    #[test]
    fn months_object_only_to_shortening_a_day_or_more() {
        let age = |text| netbelt_base::duration::parse(text);
        for (given, stored, advice) in [
            ("6m", "90d", Some("6min for minutes, or 180d")),
            ("6 m", "1d", Some("6min for minutes, or 180d")),
            ("1.5m", "unknown", Some("1.5min for minutes, or 45d")),
            ("1y6m2d", "2y", Some("6min for minutes, or 180d")),
            ("1y6m", "1y", None),
            ("6m", "23h", None),
            ("1440m", "1d", None),
            ("6min", "90d", None),
            ("6ms", "90d", None),
            ("6months", "1y", None),
            ("1h30m", "90d", None),
            ("0m", "90d", None),
            ("0s", "90d", None),
        ] {
            let warning = Months::of(given, age(given).unwrap()).and_then(|months| months.objection(age(stored)));
            let found = warning.as_deref().and_then(|text| text.split_once("write ")?.1.strip_suffix(" for months"));
            assert_eq!(found, advice, "{given} after {stored}");
        }
    }
}
