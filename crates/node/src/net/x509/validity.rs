//! The period in which a certificate is valid.

use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;

const MAX_NOTICE: Duration = Duration::from_hours(30 * 24);
/// Automatic renewal is usual when a third of the lifetime remains. The warning must come later.
const NOTICE_DIVISOR: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Validity {
    pub(super) start: SystemTime,
    pub(super) end: SystemTime,
}

impl Validity {
    /// Returns the predicate of a warning about the certificate.
    pub(super) fn problem(self, now: SystemTime) -> Option<String> {
        let start = format_rfc3339_seconds(self.start);
        let end = format_rfc3339_seconds(self.end);
        let notice = MAX_NOTICE.min(self.end.duration_since(self.start).unwrap_or_default() / NOTICE_DIVISOR);
        match self.end.duration_since(now) {
            Err(_) => Some(format!("has expired at {end}. Renew it")),
            Ok(_) if now < self.start => Some(format!("is not valid before {start}. Check the clocks")),
            Ok(left) => (left < notice).then(|| format!("expires at {end}. Renew it")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notice_is_a_sixth_of_the_lifetime_and_at_most_30_days() {
        let day = |number: u64| SystemTime::UNIX_EPOCH + Duration::from_hours(24 * number);
        let problem = |end, now| Validity { start: day(1), end: day(end) }.problem(day(now)).unwrap_or_default();
        assert_eq!([problem(91, 1), problem(91, 76), problem(365, 335)], [""; 3]);
        assert_eq!(problem(91, 77), "expires at 1970-04-02T00:00:00Z. Renew it");
        assert!(problem(365, 336).starts_with("expires"));
        assert!(problem(91, 92).starts_with("has expired"));
        assert!(problem(91, 0).starts_with("is not valid before 1970-01-02"));
    }
}
