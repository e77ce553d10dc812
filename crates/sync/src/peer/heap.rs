//! Lets the allocator keep free memory while the engine works, and return it afterwards.

use std::time::Duration;

use tokio::time::Instant;

use super::duty_cycle::DutyCycle;

const TRIM_DELAY: Duration = Duration::from_millis(500);

pub(super) struct Heap {
    trim_at: Option<Instant>,
    duty_cycle: DutyCycle,
}

impl Heap {
    pub(super) fn new() -> Self {
        netbelt_heap::trim_thread();
        Self { trim_at: None, duty_cycle: DutyCycle::default() }
    }

    /// Returns when to call this again.
    pub(super) fn trim_if_due(&mut self, is_idle: bool) -> Option<Instant> {
        let now = Instant::now();
        if !is_idle || self.trim_at.is_none() {
            self.trim_at = Some(now + TRIM_DELAY);
        } else if self.trim_at.take_if(|at| now >= *at).is_some() {
            let trim = || {
                netbelt_heap::trim();
                netbelt_heap::trim_thread();
            };
            self.trim_at = self.duty_cycle.run(trim).err();
        }
        self.trim_at
    }
}
