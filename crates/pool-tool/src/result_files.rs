//! Implements `--results`, which stores the output of each job in files with the names that GNU parallel uses.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{self, Component, Path, PathBuf};
use std::sync::MutexGuard;

use anyhow::{Context, bail};
use netbelt_base::files;
use netbelt_cli::{Failure, OrFail};
use netbelt_os::lock::Mutex;
use netbelt_pool::capture::{Error, Outlet, Outlets};
use netbelt_pool::placeholders::Syntax;
use netbelt_pool::refusal::Refusal;
use netbelt_pool::runner::job::Finished;
use netbelt_pool::template::{Passing, Template};

use super::spelling::Spellings;
use super::text::TextFormat;

/// The length limit of a file name on Linux.
const MAX_NAME: usize = 255;
/// The endings of the three files of a job that has no directory of its own.
const ENDINGS: [&str; 3] = ["", ".err", ".seq"];

pub(super) struct ResultFiles {
    /// An absolute path, because `--workdir` changes the current directory later.
    base: PathBuf,
    /// The argument of `--results` as an absolute path. Its leading components are the same for all jobs, so their spelling is irrelevant.
    pattern: PathBuf,
    naming: Naming,
    spellings: Mutex<Spellings>,
    /// The places of the unfinished jobs that could not get the usual one, by job number.
    diverted: Mutex<BTreeMap<u64, Place>>,
    /// The stdout files that are written in place, each with the number of its job. Jobs with equal values have the same files.
    writers: Mutex<BTreeMap<PathBuf, u64>>,
}

enum Naming {
    /// `COLUMN/VALUE/COLUMN/VALUE/..`, where a column is a name from the header, or a number up to `row_width`.
    Tree {
        names: Vec<Vec<u8>>,
        row_width: usize,
    },
    Template(Template),
}

/// The directory of a job, or else its file for stdout.
#[derive(Clone)]
struct Place {
    path: PathBuf,
    is_directory: bool,
}

impl Place {
    /// Returns the files for stdout, stderr and the number of the job.
    fn files(&self) -> [PathBuf; 3] {
        if self.is_directory {
            return ["stdout", "stderr", "seq"].map(|name| self.path.join(name));
        }
        ENDINGS.map(|end| [self.path.as_os_str(), end.as_ref()].join("".as_ref()).into())
    }
}

impl ResultFiles {
    /// `row_width` is the maximum number of values in a row, or `None` if the values of a job cannot name its files.
    pub(super) fn new(
        name: &OsStr,
        syntax: &Syntax,
        passing: Passing,
        row_width: Option<usize>,
    ) -> anyhow::Result<Self> {
        if syntax.has_placeholder(name.as_bytes())? {
            let passing = if passing == Passing::Nothing { passing } else { Passing::List };
            let template = Template::new(&[name.to_owned()], None, syntax, passing);
            let base = path::absolute(".")?;
            return Ok(Self::with_naming(base.join(name), base, Naming::Template(template?)));
        }
        if name == "-" || [".csv", ".tsv", ".json"].iter().any(|end| name.as_bytes().ends_with(end.as_bytes())) {
            bail!("a table of results is not supported: use --json, or name a directory");
        }
        let row_width =
            row_width.context("with --pipe, -X and -m, the name needs the number of the job, as in out/{#}")?;
        let naming = Naming::Tree { names: syntax.names.clone(), row_width };
        let base = path::absolute(name)?;
        Ok(Self::with_naming(base.clone(), base, naming))
    }

    fn with_naming(pattern: PathBuf, base: PathBuf, naming: Naming) -> Self {
        Self {
            base,
            pattern,
            naming,
            spellings: Mutex::default(),
            diverted: Mutex::default(),
            writers: Mutex::default(),
        }
    }

    pub(super) const fn template(&self) -> Option<&Template> {
        if let Naming::Template(template) = &self.naming { Some(template) } else { None }
    }

    /// Creates the directory, so that a wrong path is reported before the first job.
    pub(super) fn prepare(&self) -> Result<(), Failure> {
        fs::create_dir_all(&self.base).or_local(|| cannot_write(&self.base))
    }

    /// Creates the files for the output of an attempt. Returns `None` if one of the job's files existed before its first attempt: the job
    /// may read that file, so only [`Self::finish`] replaces it.
    pub(super) fn open(&self, job: &Finished) -> Result<Option<Outlets>, Error> {
        let failed = |error| Error::Spill { dir: self.base.clone(), error };
        let usual = self.usual_place(job).map_err(io::Error::other).map_err(failed)?;
        let mut spellings = self.spellings.lock();
        let [stdout, stderr, seq] = self.choose_place(job, usual, &mut spellings).map_err(failed)?.files();
        // New files are created under the lock, so that the next job finds them. An existing one may be a named pipe, which blocks.
        let _creating = (!stdout.exists() && !stderr.exists()).then_some(spellings);
        if ![&stdout, &stderr, &seq].iter().any(|path| path.is_file()) {
            self.writers().entry(stdout.clone()).or_insert(job.number);
        }
        if self.writers().get(&stdout) != Some(&job.number) {
            return Ok(None);
        }
        Ok(Some([Outlet::create(stdout)?, Outlet::create(stderr)?]))
    }

    /// Releases the files of a job that has ended. If it `is_complete`, writes the output that had no outlet and then the number of the
    /// job, and returns the file with that number. A job with the same files that still writes them in place has precedence.
    pub(super) fn finish(&self, job: &Finished, is_complete: bool) -> Result<Option<PathBuf>, Failure> {
        let diverted = self.diverted.lock().remove(&job.number);
        let [stdout, stderr, seq] = match diverted.map_or_else(|| self.usual_place(job), Ok) {
            Err(_) if !is_complete => return Ok(None),
            place => place.or_local(|| "--results")?.files(),
        };
        if self.writers().get(&stdout).is_some_and(|writer| *writer != job.number) {
            return Ok(None);
        }
        self.writers().remove(&stdout);
        if !is_complete {
            return Ok(None);
        }
        let write = |path: &Path, fill: &dyn Fn(&mut File) -> io::Result<()>| {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fill(&mut files::opening(|| File::create(path))?)
        };
        let plain = TextFormat { tag: false, finish_lines: false };
        if let Some(output) = job.ending.output.as_ref().filter(|output| !output.0.has_outlet()) {
            remove_seq(&seq)?;
            for (path, capture) in [(stdout, &output.0), (stderr, &output.1)] {
                write(&path, &|file| plain.copy(b"", capture, file)).or_local(|| cannot_write(&path))?;
            }
        }
        write(&seq, &|file| write!(file, "{}", job.number)).or_local(|| cannot_write(&seq))?;
        Ok(Some(seq))
    }

    fn writers(&self) -> MutexGuard<'_, BTreeMap<PathBuf, u64>> {
        self.writers.lock()
    }

    /// Returns `usual`, unless the disk has a part of that path in another spelling.
    fn choose_place(&self, job: &Finished, usual: Place, spellings: &mut Spellings) -> io::Result<Place> {
        let fixed = self.fixed_components(job, &usual.path);
        let job = job.number;
        if let Some(place) = self.diverted.lock().get(&job) {
            return Ok(place.clone());
        }
        let parts: Vec<_> = usual.path.components().collect();
        let mut path = PathBuf::new();
        for (nth, part) in parts.iter().enumerate() {
            let endings: &[_] = if usual.is_directory || nth + 1 < parts.len() { &[""] } else { &ENDINGS };
            path = match part {
                Component::Normal(name) if nth >= fixed => spellings.join(&path, name, endings)?,
                part => path.join(part),
            };
        }
        if path == usual.path {
            return Ok(usual);
        }
        tracing::warn!(
            "the results of job {job} go to {path:?}, because the file system cannot distinguish their name from an existing one"
        );
        let place = Place { path, ..usual };
        self.diverted.lock().insert(job, place.clone());
        Ok(place)
    }

    /// Counts the leading components of `path` whose spelling is irrelevant: those of the option, or of the directory of an input file.
    fn fixed_components(&self, job: &Finished, path: &Path) -> usize {
        let shared =
            |other: &Path| other.components().zip(path.components()).take_while(|(one, two)| one == two).count();
        let values = job.values.iter().filter(|value| self.template().is_some() && value.contains(&b'/'));
        let inputs = values.map(|value| self.base.join(OsStr::from_bytes(value)));
        // A value within `path` may exist only as the result of another job.
        inputs
            .filter(|input| !path.starts_with(input) && input.is_file())
            .map(|input| shared(&input))
            .fold(shared(&self.pattern), usize::max)
    }

    fn usual_place(&self, job: &Finished) -> Result<Place, Refusal> {
        let dir = match &self.naming {
            Naming::Tree { names, row_width } => {
                let column = |nth: usize| match names.len() {
                    0 => (nth % row_width + 1).to_string().into_bytes(),
                    width => names[nth % width].clone(),
                };
                let mut columns: Vec<_> =
                    job.values.iter().enumerate().map(|(nth, value)| (column(nth), value)).collect();
                if !names.is_empty() {
                    columns.sort_by(|one, other| one.0.cmp(&other.0));
                }
                if columns.is_empty() {
                    self.base.join(job.number.to_string())
                } else {
                    columns
                        .iter()
                        .fold(self.base.clone(), |dir, (name, value)| dir.join(file_name(name)).join(file_name(value)))
                }
            }
            Naming::Template(template) => {
                let name = template.build(&job.values, job.number, job.worker)?.join(" ".as_ref());
                return Ok(Place { path: self.base.join(&name), is_directory: name.as_bytes().ends_with(b"/") });
            }
        };
        Ok(Place { path: dir, is_directory: true })
    }
}

/// Removes the file that marks the output of a job as complete.
pub(super) fn remove_seq(path: &Path) -> Result<(), Failure> {
    if path.is_file() { fs::remove_file(path).or_local(|| cannot_write(path)) } else { Ok(()) }
}

/// Encodes a value as one component of a path. Different values give different names.
fn file_name(value: &[u8]) -> OsString {
    let mut name = if matches!(value, b"" | b"." | b"..") { b"\\".to_vec() } else { Vec::new() };
    for byte in value {
        match byte {
            b'\\' => name.extend(br"\\"),
            b'/' => name.extend(br"\_"),
            _ => name.push(*byte),
        }
    }
    if name.len() > MAX_NAME {
        let hash = format!("\\#{}", &blake3::hash(value).to_hex()[..32]);
        name.splice(MAX_NAME - hash.len().., hash.into_bytes());
    }
    OsString::from_vec(name)
}

fn cannot_write(path: &Path) -> String {
    format!("--results: cannot write {}", path.display())
}
