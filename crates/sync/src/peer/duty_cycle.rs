//! Limits the share of time for a repeated task whose cost grows with the directory.

use std::time::Duration;

use tokio::time::Instant;

/// A pause lasts this many times as long as the task.
const PAUSE_FACTOR: u32 = 30;
/// A shorter task needs no pause.
const CHEAP: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct DutyCycle {
    until: Option<Instant>,
}

impl DutyCycle {
    /// Runs `task`, or returns the end of the pause.
    pub(super) fn run<T>(&mut self, task: impl FnOnce() -> T) -> Result<T, Instant> {
        let began = Instant::now();
        if let Some(until) = self.until.filter(|until| began < *until) {
            return Err(until);
        }
        let result = task();
        self.until = Some(began + began.elapsed().saturating_sub(CHEAP) * PAUSE_FACTOR);
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the task must take time")]
    fn slow_task_is_not_repeated_at_once() {
        let mut duty_cycle = DutyCycle::default();
        let began = Instant::now();
        assert_eq!(duty_cycle.run(|| std::thread::sleep(Duration::from_millis(201))), Ok(()));
        assert!(duty_cycle.run(|| ()).unwrap_err() >= began + Duration::from_secs(6));
    }
}
