//! The options that name the hosts and the environment of their jobs, and the remedies for the errors of both sides.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use netbelt_base::escape::harmless;
use netbelt_base::ssh::{Error, Program};
use netbelt_base::text;
use netbelt_cli::{Failure, Kind, OrFail};
use netbelt_pool::cure::{Curable, Cure};
use netbelt_pool::family::MARKS;
use netbelt_pool::remote::agent;
use netbelt_pool::remote::hosts::{HostOptions, Login};
use netbelt_pool::remote::messages::{Base64, Setup};
use netbelt_pool::runner::workers::Concurrency;
use netbelt_wire::defaults::MAX_WORKERS;

use super::console::Console;

const MAX_FILE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(super) struct RemoteArgs {
    /// Run the jobs on these machines through ssh; the host : is this machine, and -j applies to each host without JOBS. A job
    /// whose host was lost may have run
    #[arg(long, short = 'S', visible_alias = "sshlogin", value_name = "HOST[/JOBS],..", value_delimiter = ',')]
    #[arg(value_parser = login, allow_hyphen_values = true, conflicts_with = "tty")]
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
    /// Path of worker-pool on the hosts [default: search PATH, ~/.local/bin, ~/.cargo/bin and /usr/local/bin]
    #[arg(long, value_name = "PROGRAM", value_parser = Program::parse_path, conflicts_with = "bring")]
    remote_path: Option<String>,
    /// The hosts of all options. The files are read only once, because they can be pipes.
    #[arg(skip)]
    logins: OnceLock<Vec<Login>>,
}

impl RemoteArgs {
    pub(super) const fn is_used(&self) -> bool {
        !self.hosts.is_empty() || !self.sshloginfile.is_empty() || self.bring || self.remote_path.is_some()
    }

    pub(super) fn has_local_jobs(&self) -> Result<bool, Failure> {
        Ok(!self.is_used() || self.logins()?.iter().any(Login::is_local))
    }

    pub(super) fn host_options(
        &self,
        jobs: Concurrency,
        mut setup: Setup,
        workdir: Option<PathBuf>,
        console: &Arc<Console>,
    ) -> Result<HostOptions, Failure> {
        setup.workdir_base64 = workdir.map(|dir| Base64(keep_tilde(dir).into_os_string().into_vec()));
        setup.variables_base64 = self.env.iter().map(|name| variable(name)).collect::<Result<_, _>>()?;
        let logins = self.logins()?.to_vec();
        let program = Program::new("worker-pool", self.bring, self.remote_path.clone());
        let program = program.or_local(|| "--bring cannot read this program")?;
        let describe = |error| harmless(&host_failure(error).to_string()).into_owned();
        Ok(HostOptions { logins, jobs, program, setup, notify: Arc::new(console.notifier()), describe })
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
            let option = if self.bring { "--bring" } else { "--remote-path" };
            return Err(Failure::usage(format!("{option} needs hosts. Name them with --hosts (-S) or --sshloginfile")));
        }
        Ok(self.logins.get_or_init(|| merge_repeated(logins)))
    }
}

/// Keeps one login for each host, with the last number of jobs. A batch scheduler's host file repeats a host for each processor.
fn merge_repeated(logins: Vec<Login>) -> Vec<Login> {
    let mut places = BTreeMap::new();
    let mut merged: Vec<Login> = Vec::new();
    for login in logins {
        let place = *places.entry(login.name.clone()).or_insert(merged.len());
        match merged.get_mut(place) {
            Some(first) => first.jobs = login.jobs.or(first.jobs),
            None => merged.push(login),
        }
    }
    merged
}

fn lacks_agent(error: &Error, remedy: &str) -> Failure {
    Failure::of(Kind::Peer, Curable::new(format!("{error}: {remedy}"), &[Cure::new("to copy this one", &["--bring"])]))
}

pub(super) fn host_failure(error: Error) -> Failure {
    let (kind, remedy) = match error {
        Error::NoSsh => return Failure::local("-S requires the command ssh: install the OpenSSH client"),
        Error::Start(_) => (Kind::Local, ""),
        Error::Unreachable { .. } => (Kind::Unreachable, ""),
        Error::NoAgent { .. } => return lacks_agent(&error, "install it there, or add --bring or --remote-path"),
        Error::Version { .. } => return lacks_agent(&error, "add --bring"),
        Error::Failed { is_copy: true, .. } => {
            (Kind::Peer, " (its C library may be too old: install worker-pool there)")
        }
        Error::Failed { .. } => (Kind::Peer, ""),
    };
    Failure::of(kind, error).remedy(remedy)
}

pub(super) fn agent_failure(error: agent::Error) -> Failure {
    use agent::Error::{Foreign, NoCommand, Signal, Silence, Thread, Workdir};
    match error {
        Foreign => Failure::usage("--remote is for worker-pool -S, and stdin has a line that is not from it"),
        Workdir(dir, error) => Failure::of(Kind::Local, error).context(format!("--workdir {}", dir.display())),
        Thread(_) => Failure::of(Kind::Local, error),
        NoCommand => Failure::of(Kind::Usage, error),
        Silence => Failure::of(Kind::Deadline, error),
        Signal(signal) => Failure::of(Kind::Interrupted { signal }, error),
    }
}

/// Parses `HOST`, `HOST/JOBS`, or GNU parallel's `JOBS/HOST`.
fn login(text: &str) -> Result<Login, String> {
    let text = text.trim();
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (name, jobs) = match (text.rsplit_once('/'), text.split_once('/')) {
        (Some((name, jobs)), _) if is_number(jobs) => (name, Some(jobs)),
        (_, Some((jobs, name))) if is_number(jobs) => (name, Some(jobs)),
        _ => (text, None),
    };
    if name.starts_with('-') || name.contains(|letter: char| letter.is_whitespace() || letter.is_control()) {
        return Err("a host cannot begin with - or contain blanks: put options for ssh into ~/.ssh/config".to_owned());
    }
    let bare = name.trim_prefix("ssh://");
    if bare.is_empty() || bare.contains('/') {
        return Err("it must be HOST or HOST/JOBS, such as web1 or ada@web1/8".to_owned());
    }
    let number = |jobs: &str| jobs.parse().ok().filter(|jobs: &NonZeroUsize| jobs.get() <= MAX_WORKERS);
    let jobs =
        jobs.map(|jobs| number(jobs).ok_or_else(|| format!("the number of jobs must be from 1 to {MAX_WORKERS}")));
    Ok(Login { name: name.to_owned(), jobs: jobs.transpose()? })
}

/// Turns the absolute form of `~` or `~/DIR` back, so that each host can expand it. A directory that is really called `~` stays.
fn keep_tilde(dir: PathBuf) -> PathBuf {
    let tilde = std::path::absolute("~").ok().filter(|tilde| !tilde.exists());
    tilde.and_then(|tilde| Some(Path::new("~").join(dir.strip_prefix(tilde).ok()?))).unwrap_or(dir)
}

fn read_hosts(path: &Path) -> Result<Vec<Login>, Failure> {
    let name = path.display();
    let unreadable = || format!("cannot read the hosts in {name}");
    let text = text::read_file(path, MAX_FILE_BYTES).or_local(unreadable)?;
    let mut logins = Vec::new();
    for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
        let mut line = line.to_vec();
        text::trim_returns(&mut line, number).or_local(unreadable)?;
        let line = &*String::from_utf8_lossy(&line);
        let hosts = line.split_once('#').map_or(line, |(hosts, _comment)| hosts);
        for host in hosts.split(',').filter(|host| !host.trim().is_empty()) {
            logins.push(login(host).map_err(|why| Failure::usage(format!("{name}, line {number}: {why}")))?);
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
            assert_eq!(login(text), Ok(Login { name: name.to_owned(), jobs: NonZeroUsize::new(jobs) }));
        }
        for bad in ["", "/2", "a/", "a/0", "a/x", "a/99999", "-oProxyCommand=x", "2/-F", "ssh -p 22 a", "a\tb"] {
            assert!(login(bad).is_err(), "{bad}");
        }
    }
}
