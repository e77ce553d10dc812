//! Implements `--results`, which stores the output of each job in files with the names that GNU parallel uses.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{self, Path, PathBuf};

use crate::command::Failure;
use crate::pool::capture::Capture;
use crate::pool::files;
use crate::pool::placeholders::Syntax;
use crate::pool::template::{Passing, Template};

use super::job::Finished;
use super::text::TextFormat;

/// The length limit of a file name on Linux.
const MAX_NAME: usize = 255;

pub(super) struct ResultFiles {
    /// An absolute path, because `--workdir` changes the current directory later.
    base: PathBuf,
    naming: Naming,
}

enum Naming {
    /// `COLUMN/VALUE/COLUMN/VALUE/..`, where a column is a name from the header, or a number up to `row_width`.
    Tree {
        names: Vec<Vec<u8>>,
        row_width: usize,
    },
    Template(Template),
}

impl ResultFiles {
    /// `row_width` is the maximum number of values in a row, or `None` if the values of a job cannot name its files.
    pub(super) fn new(
        name: &OsStr,
        syntax: &Syntax,
        passing: Passing,
        row_width: Option<usize>,
    ) -> Result<Self, String> {
        let absolute = |path: &OsStr| path::absolute(path).map_err(|error| error.to_string());
        if syntax.has_placeholder(name.as_bytes()).map_err(|refusal| refusal.to_string())? {
            let template = Template::new(
                &[name.to_owned()],
                None,
                syntax,
                if passing == Passing::Nothing { passing } else { Passing::List },
            );
            return Ok(Self {
                base: absolute(".".as_ref())?,
                naming: Naming::Template(template.map_err(|refusal| refusal.to_string())?),
            });
        }
        if name == "-" || [".csv", ".tsv", ".json"].iter().any(|end| name.as_bytes().ends_with(end.as_bytes())) {
            return Err("a table of results is not supported: use --json, or name a directory".to_owned());
        }
        let row_width =
            row_width.ok_or("with --pipe, -X and -m, the name needs the number of the job, as in out/{#}")?;
        Ok(Self { base: absolute(name)?, naming: Naming::Tree { names: syntax.names.clone(), row_width } })
    }

    pub(super) const fn template(&self) -> Option<&Template> {
        if let Naming::Template(template) = &self.naming { Some(template) } else { None }
    }

    /// Creates the directory, so that a wrong path is reported before the first job.
    pub(super) fn prepare(&self) -> Result<(), Failure> {
        fs::create_dir_all(&self.base).map_err(|error| failure(&self.base, &error))
    }

    pub(super) fn write(&self, job: &Finished, printed: Option<&(Capture, Capture)>) -> Result<(), Failure> {
        let [stdout, stderr, seq] = self.paths(job)?;
        let write = |path: &Path, fill: &dyn Fn(&mut File) -> io::Result<()>| {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fill(&mut files::opening(|| File::create(path))?)
        };
        let plain = TextFormat { tag: false, finish_lines: false };
        for (path, capture) in [(stdout, printed.map(|both| &both.0)), (stderr, printed.map(|both| &both.1))] {
            let copy = |file: &mut File| capture.map_or(Ok(()), |capture| plain.copy(b"", capture, file));
            write(&path, &copy).map_err(|error| failure(&path, &error))?;
        }
        write(&seq, &|file| write!(file, "{}", job.number)).map_err(|error| failure(&seq, &error))
    }

    /// Returns the files for stdout, stderr and the number of the job.
    fn paths(&self, job: &Finished) -> Result<[PathBuf; 3], Failure> {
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
                let words = template.build(&job.values, job.number, job.worker);
                let name = words.map_err(|refusal| Failure::local(format!("--results: {refusal}")))?.join(" ".as_ref());
                if !name.as_bytes().ends_with(b"/") {
                    return Ok(["", ".err", ".seq"].map(|end| self.base.join([&*name, end.as_ref()].join("".as_ref()))));
                }
                self.base.join(name)
            }
        };
        Ok(["stdout", "stderr", "seq"].map(|name| dir.join(name)))
    }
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

fn failure(path: &Path, error: &io::Error) -> Failure {
    Failure::local(format!("--results: cannot write {}: {error}", path.display()))
}
