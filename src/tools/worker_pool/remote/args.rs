//! The options that name the hosts and the environment of their jobs.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::hosts::HostOptions;
use super::login::Login;
use super::messages::Base64;
use crate::command::Failure;
use crate::pool::family::MARKS;
use crate::pool::process::Limits;
use crate::tools::worker_pool::workers::Concurrency;

const MAX_FILE_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct RemoteArgs {
    /// Run the jobs on these machines through ssh; the host : is this machine, and -j applies to each host without JOBS. A job
    /// whose host was lost may have run
    #[arg(long, short = 'S', visible_alias = "sshlogin", value_name = "HOST[/JOBS],..", value_delimiter = ',')]
    #[arg(value_parser = Login::parse, allow_hyphen_values = true, conflicts_with = "tty")]
    hosts: Vec<Login>,
    /// Read hosts for -S from this file, one per line; # starts a comment
    #[arg(long, visible_alias = "slf", value_name = "FILE", conflicts_with = "tty")]
    sshloginfile: Vec<PathBuf>,
    /// Give these environment variables or exported bash functions to the jobs on other machines too
    #[arg(long, value_name = "NAME,..", value_delimiter = ',', value_parser = variable_name)]
    env: Vec<String>,
    /// Copy this program to ~/.cache/netbelt on each host, and use it instead of an installed worker-pool
    #[arg(long)]
    bring: bool,
    /// The hosts of all options. The files are read only once, because they can be pipes.
    #[arg(skip)]
    logins: OnceLock<Vec<Login>>,
}

impl RemoteArgs {
    pub(crate) const fn is_used(&self) -> bool {
        !self.hosts.is_empty() || !self.sshloginfile.is_empty() || self.bring
    }

    pub(crate) fn has_local_jobs(&self) -> Result<bool, Failure> {
        Ok(!self.is_used() || self.logins()?.iter().any(Login::is_local))
    }

    pub(crate) fn host_options(
        &self,
        jobs: Concurrency,
        is_live: bool,
        workdir: Option<PathBuf>,
        limits: Limits,
    ) -> Result<HostOptions, Failure> {
        let variables = self.env.iter().map(|name| variable(name)).collect::<Result<_, _>>()?;
        Ok(HostOptions {
            logins: self.logins()?.to_vec(),
            jobs,
            bring: self.bring,
            is_live,
            workdir: workdir.map(keep_tilde),
            variables,
            limits,
        })
    }

    fn logins(&self) -> Result<&[Login], Failure> {
        if let Some(logins) = self.logins.get() {
            return Ok(logins);
        }
        let mut logins = self.hosts.clone();
        for path in &self.sshloginfile {
            logins.extend(read_hosts(path)?);
        }
        if logins.is_empty() {
            return Err(Failure::usage("--bring needs hosts. Name them with --hosts (-S) or --sshloginfile"));
        }
        Ok(self.logins.get_or_init(|| logins))
    }
}

/// Turns the absolute form of `~` or `~/DIR` back, so that each host can expand it. A directory that is really called `~` stays.
fn keep_tilde(dir: PathBuf) -> PathBuf {
    let tilde = std::path::absolute("~").ok().filter(|tilde| !tilde.exists());
    tilde.and_then(|tilde| Some(Path::new("~").join(dir.strip_prefix(tilde).ok()?))).unwrap_or(dir)
}

fn read_hosts(path: &Path) -> Result<Vec<Login>, Failure> {
    let (name, mut text) = (path.display(), String::new());
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text))
        .map_err(|error| Failure::local(format!("cannot read the hosts in {name}: {error}")))?;
    if text.len() as u64 > MAX_FILE_BYTES {
        return Err(Failure::usage(format!("{name} has more than {MAX_FILE_BYTES} bytes, so it is no list of hosts")));
    }
    let mut logins = Vec::new();
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
        let hosts = line.split_once('#').map_or(line, |(hosts, _comment)| hosts);
        for host in hosts.split(',').filter(|host| !host.trim().is_empty()) {
            logins.push(Login::parse(host).map_err(|why| Failure::usage(format!("{name}, line {number}: {why}")))?);
        }
    }
    if logins.is_empty() {
        return Err(Failure::usage(format!("{name} names no host. Write one HOST or HOST/JOBS per line")));
    }
    Ok(logins)
}

fn variable_name(name: &str) -> Result<String, String> {
    match name {
        "_" => Err("GNU parallel's _ for all variables is not supported: name each variable".to_owned()),
        MARKS => Err("worker-pool sets this variable itself".to_owned()),
        _ if name.is_empty() || name.contains('=') => Err("it must be the name of an exported variable".to_owned()),
        _ => Ok(name.to_owned()),
    }
}

/// Returns the name and the value of the variable `name`, or of the variable in which bash exports the function `name`.
fn variable(name: &str) -> Result<(Base64, Base64), Failure> {
    let encode = |text: OsString| Base64(text.into_vec());
    [name.to_owned(), format!("BASH_FUNC_{name}%%")]
        .into_iter()
        .find_map(|name| std::env::var_os(&name).map(|value| (encode(name.into()), encode(value))))
        .ok_or_else(|| Failure::usage(format!("--env {name}: the variable is not set. Export it first")))
}
