//! The limits for the old versions of a backup, in its `.sync/limits.json`. Only an explicit option changes them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::folder::Inventory;
use crate::merge::WallTime;
use crate::peer::clock::{ago, wall_time};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::{Home, read_json, write_json};
use crate::sync::Keep;

const FILE: &str = "limits.json";
pub const DEFAULT: Keep = Keep { age: Duration::from_secs(30 * 24 * 3600), bytes: 10 << 30 };
const DAY: Duration = Duration::from_secs(24 * 3600);
const UNLIMITED: Keep = Keep { age: Duration::MAX, bytes: u64::MAX };

/// The values of `--keep` and `--max-size`, as far as they are known.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub keep: Option<Duration>,
    pub max_size: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    limits: Limits,
    /// 0.4.0 stored no limits. An unknown one removes nothing, until the default age has passed since this time.
    since: WallTime,
}

impl Limits {
    pub fn or(self, keep: Keep) -> Keep {
        Keep { age: self.keep.unwrap_or(keep.age), bytes: self.max_size.unwrap_or(keep.bytes) }
    }

    pub fn stored(home: &Home) -> Result<Self, Error> {
        Ok(read_json::<Stored>(&home.file(FILE))?.map(|stored| stored.limits).unwrap_or_default())
    }

    /// Returns the limits that apply to a backup in a run with these options.
    pub fn in_force(self, home: &Home) -> Result<Keep, Error> {
        home.at_least_own(self.or(Self::stored(home)?.or(UNLIMITED)))
    }

    /// Stores the options of a run. A limit of zero frees space once, and is not stored.
    pub(in crate::peer) fn store(self, home: &Home) -> Result<(), Error> {
        let before = read_json::<Stored>(&home.file(FILE))?;
        let Stored { limits, since } = before.unwrap_or(Stored { limits: Self::default(), since: wall_time() });
        let default = (home.source()?.is_none() || since < ago(DEFAULT.age)).then_some(DEFAULT);
        let limits = Self {
            keep: self.keep.filter(|age| !age.is_zero()).or(limits.keep).or(default.map(|keep| keep.age)),
            max_size: self.max_size.filter(|bytes| *bytes > 0).or(limits.max_size).or(default.map(|keep| keep.bytes)),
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
        let (count, days) = (self.count, self.count * 30.0);
        format!("in --keep, {count}m means minutes, so {effect}: write {count}min for minutes, or {days}d for months")
    }
}

/// Returns a warning if the default of an unknown limit would remove versions.
pub(super) fn warning_of_defaults(home: &Home) -> Option<String> {
    let Stored { limits, since } = read_json(&home.file(FILE)).ok()??;
    if limits.keep.and(limits.max_size).is_some() {
        return None;
    }
    let inventory = Inventory::of(&home.disk().ok()?).ok()?;
    let is_old = |(stored, is_manifest): (WallTime, bool)| !is_manifest && stored < ago(DEFAULT.age);
    let (option, default) = match limits {
        Limits { keep: None, .. } if inventory.times().any(is_old) => ("--keep", "30d"),
        Limits { max_size: None, .. } if inventory.bytes() > DEFAULT.bytes => ("--max-size", "10GiB"),
        Limits { .. } => return None,
    };
    let end = format_time(WallTime(since.0.saturating_add(DEFAULT.age.as_nanos() as i64)));
    Some(format!(
        "the backup has no stored {option}, and its versions beyond {default} expire after {end}: pass {option} once"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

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
