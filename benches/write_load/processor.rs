//! Measures the processor time of processes, in user mode and in the kernel.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::Result;

/// The unit of times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Returns the time that the processes in the space-separated list `pids` use during `period`.
pub(crate) async fn time_during(pids: &str, period: &Range<Instant>) -> Result<Duration> {
    let total = || pids.split_whitespace().map(time_of).sum::<Result<Duration>>();
    tokio::time::sleep_until(period.start.into()).await;
    let before = total()?;
    tokio::time::sleep_until(period.end.into()).await;
    Ok(total()? - before)
}

fn time_of(pid: &str) -> Result<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').ok_or("a process has no name in /proc")?;
    let utime_and_stime = fields.split_whitespace().skip(11).take(2);
    utime_and_stime.map(|ticks| Ok(TICK * ticks.parse::<u32>()?)).sum()
}
