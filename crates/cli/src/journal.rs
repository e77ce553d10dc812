//! Gives warnings and errors their priority in systemd's journal, with the prefixes of sd-daemon(3).

use std::borrow::Cow;
use std::io::{self, Write};
use std::sync::LazyLock;

use rustix::fs::fstat;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use super::bar;

/// Returns true if stderr is the journal. The variable alone does not show that, because a process with a redirected stderr inherits it.
pub(super) fn is_stderr() -> bool {
    static IS_STDERR: LazyLock<bool> = LazyLock::new(|| {
        let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
        fstat(io::stderr()).is_ok_and(|stderr| stream == format!("{}:{}", stderr.st_dev, stderr.st_ino))
    });
    *IS_STDERR
}

/// Prepares a warning for stderr. Outside the journal, the text is unchanged.
pub fn warning(text: &str) -> Cow<'_, str> {
    mark(Level::WARN, text)
}

/// Prefixes each line, because the journal makes an entry of each. Lower levels keep the unit's `SyslogLevel`.
pub(super) fn mark(level: Level, text: &str) -> Cow<'_, str> {
    let prefix = match level {
        Level::ERROR if is_stderr() => "<3>",
        Level::WARN if is_stderr() => "<4>",
        _ => return text.into(),
    };
    text.split_inclusive('\n').flat_map(|line| [prefix, line]).collect()
}

/// Writer for the log events of one level. Each write is a whole event.
pub(super) struct Log(pub(super) Level);

impl MakeWriter<'_> for Log {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(self.0)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self(*event.level())
    }
}

impl Write for Log {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        bar::Log.write_all(mark(self.0, &String::from_utf8_lossy(event)).as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        bar::Log.flush()
    }
}
