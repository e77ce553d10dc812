//! Implements `--halt`, which stops the pool after jobs fail.

/// The value of `--halt`, which has the same syntax as in GNU parallel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Halt {
    /// Runs all jobs regardless of failures.
    Never,
    /// Stops the pool when the number of failed jobs reaches `failures`.
    After {
        failures: Failures,
        /// If true, running jobs are terminated. If false, they can finish.
        now: bool,
    },
}

/// The number of failed jobs that stops the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failures {
    Count(u64),
    /// A percentage of all jobs.
    Percent(u64),
}

impl Halt {
    /// Parses values such as `never`, `soon`, `now`, `soon,fail=3` and `now,fail=10%`. GNU parallel's old values 0, 1 and 2 mean `never`,
    /// `soon` and `now`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let wrong =
            || "it must be never, soon or now, or name the failures, as in soon,fail=3 or now,fail=10%".to_owned();
        let (when, why) = text.split_once(',').unwrap_or((text, "fail=1"));
        let now = match when {
            "never" | "0" if when == text => return Ok(Self::Never),
            "soon" => false,
            "now" => true,
            "1" | "2" if when == text => text == "2",
            _ => return Err(wrong()),
        };
        let Some(failures) = why.strip_prefix("fail=") else {
            let other = ["success=", "done="].iter().any(|other| why.starts_with(other));
            return Err(if other {
                "it can only count failures: use --first to stop after a success".to_owned()
            } else {
                wrong()
            });
        };
        let number = |text: &str| text.parse().ok().filter(|number| *number > 0).ok_or_else(wrong);
        let failures = match failures.strip_suffix('%') {
            Some(percent) => Failures::Percent(number(percent)?),
            None => Failures::Count(number(failures)?),
        };
        Ok(Self::After { failures, now })
    }

    /// Returns true if the threshold is a percentage, which requires the total number of jobs.
    pub(super) const fn is_percentage(self) -> bool {
        matches!(self, Self::After { failures: Failures::Percent(_), .. })
    }
}

impl Failures {
    /// Returns true if `failed` reaches the threshold. A percentage is never reached while the total (`all`) is unknown.
    pub(super) fn are_reached(self, failed: u64, all: Option<u64>) -> bool {
        match self {
            Self::Count(count) => failed >= count,
            Self::Percent(percent) => all.is_some_and(|all| failed * 100 >= all.saturating_mul(percent)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halt_option_accepts_gnu_parallel_syntax() {
        let after = |failures, now| Ok(Halt::After { failures, now });
        for (text, halt) in [
            ("never", Ok(Halt::Never)),
            ("0", Ok(Halt::Never)),
            ("soon", after(Failures::Count(1), false)),
            ("1", after(Failures::Count(1), false)),
            ("now", after(Failures::Count(1), true)),
            ("2", after(Failures::Count(1), true)),
            ("soon,fail=3", after(Failures::Count(3), false)),
            ("now,fail=10%", after(Failures::Percent(10), true)),
        ] {
            assert_eq!(Halt::parse(text), halt, "{text}");
        }
        for bad in ["", "3", "1,fail=2", "never,fail=1", "soon,", "soon,fail=0", "soon,fail=x", "now,fail=%", "maybe"] {
            assert!(Halt::parse(bad).unwrap_err().contains("soon,fail=3"), "{bad}");
        }
        assert!(Halt::parse("now,success=1").unwrap_err().contains("--first"));
    }

    #[test]
    fn percent_limit_is_ignored_until_job_count_is_known() {
        let tenth = Failures::Percent(10);
        assert!(tenth.are_reached(2, Some(20)) && !tenth.are_reached(1, Some(20)) && !tenth.are_reached(9, None));
    }
}
