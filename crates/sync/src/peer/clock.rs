//! The time of day.

use std::time::Duration;

use netbelt_base::helpers::unix_time;

use crate::merge::WallTime;

pub(super) fn wall_time() -> WallTime {
    WallTime(i64::try_from(unix_time().as_nanos()).unwrap_or(i64::MAX))
}

pub(super) fn ago(age: Duration) -> WallTime {
    WallTime(wall_time().0.saturating_sub(age.as_nanos().try_into().unwrap_or(i64::MAX)))
}
