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
