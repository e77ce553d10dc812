//! Logs finished commands in the format of GNU parallel's `--joblog`, and reads the log back to resume a run.
//!
//! A command is identified by a hash of its words, regardless of quoting and job number. Resuming therefore works even if the input was
//! edited or reordered. If a command occurs twice in the input, it must be logged twice for both jobs to be skipped.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use netbelt_base::file_lock::LockedFile;
use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::quote;
use rustix::fs::{FlockOperation, OFlags, fcntl_setfl, flock};
use rustix::io::Errno;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::shutdown::{Retractable, is_signalled};

/// Maximum length of a line in a job log. This is enough for the longest command that Linux accepts, once quoted, plus the other columns.
const MAX_JOBLOG_LINE: usize = 16 << 20;
const HEADER: &str = "Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand\n";

/// The value of the `Host` column for the local machine.
pub const LOCAL_HOST: &str = ":";

/// A job log that is open for writing. If the file system has locks, it is locked against other writers until it is dropped.
#[derive(Debug)]
pub struct Joblog {
    file: File,
    /// A second descriptor of `file`. Stdout has none, because its lock would be that of another program.
    lock: Option<LockedFile>,
    path: PathBuf,
    /// The places of the lines of recent failures.
    failures: Retractable<Range<u64>>,
}

/// One line of the job log.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry<C = String> {
    pub number: u64,
    /// Start time, measured from the Unix epoch.
    pub started: Duration,
    /// Run time, including all attempts.
    pub took: Duration,
    /// Number of bytes that the job wrote to stdout.
    pub received: u64,
    /// Exit code, or -1 if the job timed out.
    pub exit: i64,
    /// Signal that terminated the job, or 0.
    pub signal: i64,
    /// The shell-quoted command, which must not contain a newline.
    pub command: C,
}

/// Selects which of the logged commands `--resume` skips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    /// Skips all logged commands, including failed ones, unless a signal such as SIGTERM or SIGKILL has ended them.
    Finished,
    /// Skips only the commands that succeeded.
    Succeeded,
}

/// The logged commands that `--resume` skips, each with the number of times that it was logged.
#[derive(Debug, Default)]
pub struct Seen {
    remaining: BTreeMap<[u8; 16], RunCounts>,
    failed: u64,
    /// True if the last line has no newline, and is therefore ignored.
    is_torn: bool,
}

/// Numbers of successful and failed runs of one command.
#[derive(Debug, Default)]
struct RunCounts {
    ok: u64,
    failed: u64,
    /// True if a job of this run has this command.
    is_matched: bool,
}

/// The reason why a job log cannot be used. The file is left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    /// The file is not empty, and a new log would overwrite it.
    #[error("{} is not empty", path.display())]
    Exists { path: PathBuf },
    /// Another process has locked the log.
    #[error("{} is in use", path.display())]
    InUse { path: PathBuf },
    /// The log is not a regular file, so it cannot be read back.
    #[error("{} is not a regular file", path.display())]
    NoFile { path: PathBuf },
    #[error("{}: line {line} is invalid, because {what}", path.display())]
    Format {
        path: PathBuf,
        /// Line number, starting at 1.
        line: u64,
        what: &'static str,
    },
}

impl Joblog {
    /// Creates a new log. Fails if the file is not empty or is locked.
    pub fn create(path: &Path) -> Result<Self, Error> {
        let mut log = Self::open(path)?;
        if log.file.metadata().map_err(|error| Error::Io { path: path.to_owned(), error })?.len() > 0 {
            return Err(Error::Exists { path: log.path });
        }
        log.write(HEADER.as_bytes())?;
        Ok(log)
    }

    /// Opens a job log for appending, or creates it. Removes an incomplete last line, which a killed process can leave.
    pub fn resume(path: &Path, skip: Skip) -> Result<(Self, Seen), Error> {
        let mut log = Self::open(path)?;
        let failed = |error| Error::Io { path: path.to_owned(), error };
        if !log.file.metadata().map_err(failed)?.is_file() {
            return Err(Error::NoFile { path: log.path });
        }
        let (whole, seen) = read(BufReader::new(&log.file), path, skip)?;
        log.file.set_len(whole).map_err(failed)?;
        if whole == 0 {
            log.write(HEADER.as_bytes())?;
        }
        Ok((log, seen))
    }

    /// Starts a log on stdout.
    pub fn on_stdout() -> Result<Self, Error> {
        let path = PathBuf::from("-");
        let file =
            io::stdout().as_fd().try_clone_to_owned().map_err(|error| Error::Io { path: path.clone(), error })?;
        let mut log = Self { file: file.into(), lock: None, path, failures: Retractable::default() };
        log.write(HEADER.as_bytes())?;
        Ok(log)
    }

    fn open(path: &Path) -> Result<Self, Error> {
        let failed = |error| Error::Io { path: path.to_owned(), error };
        let is_special = fs::metadata(path).is_ok_and(|metadata| !metadata.is_file());
        let mut options = OpenOptions::new();
        options.append(true).read(!is_special).create(!is_special);
        let file = options.open(path).map_err(failed)?;
        // Other errors mean that the file system has no locks, as is common for Lustre and NFS.
        if !is_special && flock(&file, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK) {
            return Err(Error::InUse { path: path.to_owned() });
        }
        let lock = (!is_special).then(|| file.try_clone()).transpose().map_err(failed)?;
        Ok(Self { file, lock: lock.map(LockedFile), path: path.to_owned(), failures: Retractable::default() })
    }

    /// Appends a line for a job that ran on `host`. Uses a single write, so that killing this process does not leave half a line.
    pub fn append(&mut self, host: &str, entry: &Entry<impl AsRef<[u8]>>) -> Result<(), Error> {
        self.write(&entry.to_line(host))
    }

    /// Appends a line that [`Joblog::retract`] can remove, if the log is a regular file.
    pub fn append_failure(&mut self, host: &str, entry: &Entry<Vec<u8>>, ended: Instant) -> Result<(), Error> {
        let line = entry.to_line(host);
        self.write(&line)?;
        if self.lock.is_some() {
            let end = self.file.stream_position().map_err(|error| Error::Io { path: self.path.clone(), error })?;
            self.failures.push(ended, end.saturating_sub(line.len() as u64)..end);
        }
        Ok(())
    }

    /// Removes the failures of the jobs that may have received the signal before this process did at `signalled`.
    ///
    /// Delaying these lines instead would reorder the log, or lose the later lines in a crash.
    pub fn retract(&mut self, signalled: Instant) -> Result<(), Error> {
        let lines = self.failures.take(signalled);
        remove(&self.file, &lines).map_err(|error| Error::Io { path: self.path.clone(), error })
    }

    fn write(&mut self, line: &[u8]) -> Result<(), Error> {
        self.file.write_all(line).map_err(|error| Error::Io { path: self.path.clone(), error })
    }
}

/// Removes the ascending `ranges` from a file that is open for appending.
///
/// One write moves the later lines up and leaves blank lines behind them. The log is therefore complete if a kill prevents the truncation.
fn remove(mut file: &File, ranges: &[Range<u64>]) -> io::Result<()> {
    let Some(first) = ranges.first() else { return Ok(()) };
    let mut kept = Vec::new();
    for (range, end) in ranges.iter().zip(ranges[1..].iter().map(|next| next.start).chain([u64::MAX])) {
        file.seek(SeekFrom::Start(range.end))?;
        file.take(end.saturating_sub(range.end)).read_to_end(&mut kept)?;
    }
    let old_end = file.metadata()?.len();
    let start = first.start.min(old_end);
    let new_end = start + kept.len() as u64;
    io::repeat(b'\n').take(old_end.saturating_sub(new_end)).read_to_end(&mut kept)?;
    fcntl_setfl(file, OFlags::empty())?; // with O_APPEND, Linux ignores the offset
    let written = file.write_all_at(&kept, start);
    fcntl_setfl(file, OFlags::APPEND)?;
    written?;
    file.set_len(new_end)
}

impl<C: AsRef<[u8]>> Entry<C> {
    /// Returns true if the signal of a shutdown has ended the job, and no timeout.
    fn is_interrupted(&self) -> bool {
        self.exit != -1 && is_signalled(self.exit, self.signal)
    }

    fn to_line(&self, host: &str) -> Vec<u8> {
        let Self { number, started, took, received, exit, signal, command } = self;
        let started = started.as_secs_f64();
        let took = took.as_secs_f64();
        let columns = format!("{number}\t{host}\t{started:.3}\t{took:>10.3}\t0\t{received}\t{exit}\t{signal}\t");
        [columns.as_bytes(), command.as_ref(), b"\n"].concat()
    }
}

impl<'a> Entry<&'a [u8]> {
    /// Parses a line that has no trailing newline. The command can contain tabs and need not be UTF-8.
    fn parse(line: &'a [u8]) -> Result<Self, &'static str> {
        let columns: Vec<_> = line.splitn(9, |byte| *byte == b'\t').collect();
        let &[number, _host, started, took, _send, received, exit, signal, command] = columns.as_slice() else {
            return Err("it has fewer than nine columns");
        };
        let [number, started, took, received, exit, signal] =
            [number, started, took, received, exit, signal].map(|column| str::from_utf8(column).unwrap_or_default());
        let seconds = |text: &str| {
            let seconds = text.trim().parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            seconds.ok_or("its third and fourth column are not seconds")
        };
        Ok(Self {
            number: number.parse().map_err(|_| "its first column is not a number")?,
            started: seconds(started)?,
            took: seconds(took)?,
            received: received.parse().map_err(|_| "its sixth column is not a number")?,
            exit: exit.parse().map_err(|_| "its seventh column is not a number")?,
            signal: signal.parse().map_err(|_| "its eighth column is not a number")?,
            command,
        })
    }
}

impl Seen {
    /// Reads a log without changing it. A missing file counts as an empty log.
    pub fn read(path: &Path, skip: Skip) -> Result<Self, Error> {
        match File::open(path) {
            Ok(file) => Ok(read(BufReader::new(file), path, skip)?.1),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(Error::Io { path: path.to_owned(), error }),
        }
    }

    /// Returns true if `command` already ran and should be skipped. A command that was logged N times is skipped at most N times.
    pub fn take(&mut self, command: &str) -> bool {
        let mut left = self.remaining.get_mut(&key(command.as_bytes()));
        if let Some(left) = &mut left {
            left.is_matched = true;
        }
        match left {
            Some(left) if left.ok > 0 => left.ok -= 1,
            Some(left) if left.failed > 0 => {
                left.failed -= 1;
                self.failed += 1;
            }
            Some(_) | None => return false,
        }
        true
    }

    /// Returns true if the log has `command`, whatever its outcome was.
    pub fn contains(&self, command: &str) -> bool {
        self.remaining.contains_key(&key(command.as_bytes()))
    }

    /// Returns the number of logged commands that were never passed to [`Seen::take`].
    pub fn unmatched(&self) -> usize {
        self.remaining.values().filter(|counts| !counts.is_matched).count()
    }

    pub const fn is_torn(&self) -> bool {
        self.is_torn
    }

    /// Returns the number of skipped jobs that failed according to the log, and did not succeed in a later attempt.
    pub const fn failed(&self) -> u64 {
        self.failed
    }
}

/// Returns the first 128 bits of the command's SHA-256 hash. Even a deliberate collision would take 2^64 steps.
fn key(command: &[u8]) -> [u8; 16] {
    let hash: [u8; 32] = Sha256::digest(quote::normalise(command)).into();
    hash[..16].try_into().expect("half of it")
}

/// Parses a log. Returns the total length of its complete lines in bytes, and the commands to skip.
fn read(log: impl BufRead, path: &Path, skip: Skip) -> Result<(u64, Seen), Error> {
    let mut whole = 0;
    let mut seen = Seen::default();
    for (number, line) in (1..).zip(LineReader::new(log, MAX_JOBLOG_LINE - 2)) {
        let wrong = |what| Err(Error::Format { path: path.to_owned(), line: number, what });
        let line = match line.map_err(|error| Error::Io { path: path.to_owned(), error })? {
            Line::Whole(line) => line,
            Line::TooLong(_) => return wrong("it is too long"),
            // The header can be incomplete if `worker-pool` was killed while writing it.
            Line::Unterminated(line) if whole == 0 && !HEADER.as_bytes().starts_with(&line) => {
                return wrong(why_no_header(&line));
            }
            Line::Unterminated(line) => {
                seen.is_torn = whole > 0 && !line.trim_ascii().is_empty();
                break;
            }
        };
        // An editor may have added carriage returns, a byte-order mark and blank lines.
        let text = line.trim_suffix(b"\r");
        let text = text.trim_prefix("\u{feff}".as_bytes());
        match Entry::parse(text) {
            Ok(entry) if (entry.exit, entry.signal) == (0, 0) => {
                seen.remaining.entry(key(entry.command)).or_default().ok += 1;
            }
            Ok(entry) => {
                let is_skipped = skip == Skip::Finished && !entry.is_interrupted();
                seen.remaining.entry(key(entry.command)).or_default().failed += u64::from(is_skipped);
            }
            Err(_) if is_header(text) || (number > 1 && text.trim_ascii().is_empty()) => {}
            Err(_) if number == 1 => return wrong(why_no_header(text)),
            Err(what) => return wrong(what),
        }
        whole += line.len() as u64 + 1;
    }
    Ok((whole, seen))
}

fn is_header(line: &[u8]) -> bool {
    let names = line.trim_ascii().split(|byte| *byte == b'\t').map(|name| name.trim_ascii().to_ascii_lowercase());
    names.eq(HEADER.trim_end().split('\t').map(|name| name.to_ascii_lowercase().into_bytes()))
}

fn why_no_header(line: &[u8]) -> &'static str {
    match line {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the text is UTF-16",
        _ if line.trim_ascii().contains(&b'\r') => "the lines end with a carriage return alone",
        [b'"', ..] => "its columns have quotes",
        [b'S', b'e', b'q', b',' | b';' | b' ', ..] => "its columns are not separated by tabs",
        _ => "it is not the header of a job log, with the columns Seq to Command",
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn entry(command: &str, exit: i64) -> Entry {
        Entry {
            number: 3,
            started: Duration::from_millis(1_700_000_000_125),
            took: Duration::from_millis(1500),
            received: 12,
            exit,
            signal: 0,
            command: command.to_owned(),
        }
    }

    fn line(entry: &Entry) -> String {
        String::from_utf8(entry.to_line(LOCAL_HOST)).unwrap()
    }

    #[test]
    fn log_line_matches_gnu_parallel_format() {
        assert_eq!(line(&entry("echo 'a b'", 0)), "3\t:\t1700000000.125\t     1.500\t0\t12\t0\t0\techo 'a b'\n");
        let gnus = b"3\t:\t1795241327.958\t     1.144\t0\t0\t-1\t15\tsleep 5";
        let read = Entry::parse(gnus).unwrap();
        assert_eq!((read.exit, read.signal, read.command), (-1, 15, &b"sleep 5"[..]));
    }

    #[test]
    fn command_is_skipped_as_often_as_it_was_logged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut log = Joblog::create(&path).unwrap();
        for (command, exit) in [("a", 0), ("a", 1), ("b", 1)] {
            log.append(LOCAL_HOST, &entry(command, exit)).unwrap();
        }
        drop(log);
        let (_, mut seen) = Joblog::resume(&path, Skip::Finished).unwrap();
        assert_eq!(
            ["a", "a", "a", "b", "b", "c"].map(|command| seen.take(command)),
            [true, true, false, true, false, false]
        );
        assert_eq!(seen.failed(), 2);
        let (_, mut seen) = Joblog::resume(&path, Skip::Succeeded).unwrap();
        assert_eq!(["a", "a", "b"].map(|command| seen.take(command)), [true, false, false]);
    }

    #[test]
    fn signal_retracts_only_recent_failures() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut log = Joblog::create(&path).unwrap();
        let start = Instant::now();
        for (command, exit, ms) in [("old", 1, 0), ("a", 1, 900), ("ok", 0, 0), ("late", 1, 100), ("b", 1, 1400)] {
            let Entry { number, started, took, received, exit, signal, command } = entry(command, exit);
            let entry = Entry { number, started, took, received, exit, signal, command: command.into_bytes() };
            match exit {
                0 => log.append(LOCAL_HOST, &entry).unwrap(),
                _ => log.append_failure(LOCAL_HOST, &entry, start + Duration::from_millis(ms)).unwrap(),
            }
        }
        log.retract(start + Duration::from_millis(1500)).unwrap();
        log.append(LOCAL_HOST, &entry("next", 0)).unwrap();
        let kept = [("old", 1), ("ok", 0), ("late", 1), ("next", 0)].map(|(command, exit)| line(&entry(command, exit)));
        assert_eq!(fs::read_to_string(&path).unwrap(), HEADER.to_owned() + &kept.concat());
    }

    #[test]
    fn existing_job_log_is_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let log = Joblog::create(&path).unwrap();
        assert_matches!(Joblog::resume(&path, Skip::Finished), Err(Error::InUse { .. }));
        drop(log);
        assert_matches!(Joblog::create(&path), Err(Error::Exists { .. }));
        fs::write(&path, "dear diary\n").unwrap();
        assert_matches!(Joblog::resume(&path, Skip::Finished), Err(Error::Format { line: 1, .. }));
        assert_eq!(fs::read(&path).unwrap(), b"dear diary\n");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn parser_reads_all_complete_lines_of_truncated_log(commands in prop::collection::vec("[a-c]{1,3}", 0..6), cut in 0.0..1.0) {
            let lines: Vec<_> = commands.iter().map(|command| line(&entry(command, 0))).collect();
            let text = format!("{HEADER}{}", lines.concat());
            let cut = (cut * text.len() as f64) as usize;
            let (whole, seen) = read(&text.as_bytes()[..cut], Path::new("log"), Skip::Finished).unwrap();
            let wanted = text[..cut].rfind('\n').map_or(0, |end| end + 1);
            prop_assert_eq!(whole, wanted as u64);
            prop_assert_eq!(seen.remaining.values().map(|lines| lines.ok).sum::<u64>() as usize, text[..wanted].lines().count().saturating_sub(1));
        }

        #[test]
        fn parsing_random_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200), header: bool) {
            let text = if header { [HEADER.as_bytes(), &bytes].concat() } else { bytes };
            let _ = read(text.as_slice(), Path::new("log"), Skip::Finished);
        }

        #[test]
        fn parsing_random_columns_never_panics(text in "((1|-1|1e999|NaN| 0.5|\u{feff}|'|\\$'\\\\3|)\t){6,9}[\r\n]{0,2}") {
            let _ = read(text.as_bytes(), Path::new("log"), Skip::Finished);
        }

        #[test]
        fn log_entry_round_trips(number: u64, exit: i32, signal: u8, received: u64, command in "[ -~]{0,20}") {
            let entry = Entry { number, exit: exit.into(), signal: signal.into(), received, ..entry(&command, 0) };
            let line = line(&entry);
            let Entry { started, took, exit, signal, .. } = entry;
            let wanted = Entry { number, started, took, received, exit, signal, command: command.as_bytes() };
            prop_assert_eq!(Entry::parse(line.trim_end_matches('\n').as_bytes()), Ok(wanted));
        }
    }
}
