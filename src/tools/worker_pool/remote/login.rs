//! Parses the host arguments of the `-S` option.

use std::num::NonZeroUsize;

use crate::defaults::MAX_WORKERS;
use crate::pool::joblog::LOCAL_HOST;

/// A host name, and optionally the number of concurrent jobs on that host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Login {
    pub(super) name: String,
    pub(super) jobs: Option<NonZeroUsize>,
}

impl Login {
    /// Parses `HOST`, `HOST/JOBS`, or GNU parallel's `JOBS/HOST`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let (name, jobs) = match (text.rsplit_once('/'), text.split_once('/')) {
            (Some((name, jobs)), _) if is_number(jobs) => (name, Some(jobs)),
            (_, Some((jobs, name))) if is_number(jobs) => (name, Some(jobs)),
            _ => (text, None),
        };
        if name.starts_with('-') || name.contains(|letter: char| letter.is_whitespace() || letter.is_control()) {
            return Err(
                "a host cannot begin with - or contain blanks: put options for ssh into ~/.ssh/config".to_owned()
            );
        }
        let bare = name.strip_prefix("ssh://").unwrap_or(name);
        if bare.is_empty() || bare.contains('/') {
            return Err("it must be HOST or HOST/JOBS, such as web1 or ada@web1/8".to_owned());
        }
        let number = |jobs: &str| jobs.parse().ok().filter(|jobs: &NonZeroUsize| jobs.get() <= MAX_WORKERS);
        let jobs =
            jobs.map(|jobs| number(jobs).ok_or_else(|| format!("the number of jobs must be from 1 to {MAX_WORKERS}")));
        Ok(Self { name: name.to_owned(), jobs: jobs.transpose()? })
    }

    /// Returns true if the host is the local machine (`:`).
    pub(crate) fn is_local(&self) -> bool {
        self.name == LOCAL_HOST
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parser_accepts_only_valid_host_arguments() {
        for (text, name, jobs) in [
            ("web1", "web1", 0),
            ("a@b/8", "a@b", 8),
            ("8/b", "b", 8),
            (":/2", ":", 2),
            ("ssh://b:22/3", "ssh://b:22", 3),
        ] {
            assert_eq!(Login::parse(text), Ok(Login { name: name.to_owned(), jobs: NonZeroUsize::new(jobs) }));
        }
        for bad in ["", "/2", "a/", "a/0", "a/x", "a/99999", "-oProxyCommand=x", "2/-F", "ssh -p 22 a", "a\tb"] {
            assert!(Login::parse(bad).is_err(), "{bad}");
        }
    }
}
