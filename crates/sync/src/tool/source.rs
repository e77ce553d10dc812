//! The commands on the source of a backup. Only the backup has its history.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use netbelt_base::quote::quote;
use netbelt_cli::{Failure, Kind, Output};

use super::advice::operand;
use super::args::RemoteProgram;
use super::progress::Bar;
use super::remedies::of_sync;
use super::restore_with::Restore;
use super::with;
use crate::folder::FileSystem;
use crate::merge::{Entry, RelPath};
use crate::peer::backup::link::Link;
use crate::peer::backup::origin::Origin;
use crate::peer::backup::{BEFORE_LAST_CHANGE, origin};
use crate::peer::changes::Item;
use crate::peer::home::Home;
use crate::peer::with::{PartnerError, Selection, Target};

/// The directory that has the history of the one that a command names.
pub(super) enum Keeper {
    Local(Home),
    Remote(Place),
}

/// The way to a backup, or to the directory of `--with`.
pub(super) struct Place {
    pub(super) target: Target,
    pub(super) program: RemoteProgram,
}

impl Keeper {
    /// Prefers a backup that needs no login.
    pub(super) fn of(origin: &Origin) -> Result<Self, Failure> {
        let Some(leading) = origin.leading_link() else { return Ok(Self::Local(origin.home().clone())) };
        let mut links = origin.links.iter();
        Self::of_link(links.find(|link| origin::local_backup(link).is_some()).unwrap_or(leading))
    }

    pub(super) fn of_link(link: &Link) -> Result<Self, Failure> {
        let backup = Place::of(link)?;
        if backup.target.remote().is_some() {
            return Ok(Self::Remote(backup));
        }
        let source = link.home.root.display();
        let target = backup.target;
        let Some(home) = origin::local_backup(link) else {
            return Err(Failure::local(format!("the backup of {source} is not in {target}: mount its disk")));
        };
        tracing::info!("using the backup in {target}");
        Ok(Self::Local(home))
    }

    /// For a remote backup, fails with the command that runs `subcommand` on its host.
    pub(super) fn local(self, subcommand: &str, arguments: &[String]) -> Result<Home, Failure> {
        match self {
            Self::Local(home) => Ok(home),
            Self::Remote(backup) => Err(backup.is_remote(&backup.over_ssh(subcommand, arguments))),
        }
    }
}

impl Place {
    fn of(link: &Link) -> Result<Self, Failure> {
        let route = link.record.route.clone();
        let target = Target::parse(route.with).map_err(Failure::local)?;
        Ok(Self { target, program: RemoteProgram { bring: route.bring, remote_path: route.remote_path } })
    }

    fn is_remote(&self, command: &str) -> Failure {
        Failure::usage(format!(
            "the history is in the backup {}. Run this, with your other options:\n  {command}",
            self.target
        ))
    }

    /// The `arguments` are quoted for the remote shell.
    fn over_ssh(&self, subcommand: &str, arguments: &[String]) -> String {
        let (host, path) = self.target.remote().unwrap_or(("", Path::new("")));
        // The command starts in the home directory.
        let path = path.trim_prefix("~");
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        let program = self.program.remote_path.as_deref().unwrap_or("sync-peer");
        let mut words = vec![program.to_owned(), subcommand.to_owned(), operand(path)];
        words.extend_from_slice(arguments);
        format!("ssh {} {}", quote(host.as_bytes()), quote(words.join(" ").as_bytes()))
    }

    /// Returns the error of `checkout`, which names the same work as a restore.
    pub(super) fn instead_of_checkout(&self, out: &Path, at: Option<&str>) -> Failure {
        let mut command =
            format!("sync-peer restore {} . --with {}", operand(out), quote(self.target.to_string().as_bytes()));
        if let Some(at) = at {
            command += &format!(" --at {}", quote(at.as_bytes()));
        }
        if let Some(path) = &self.program.remote_path {
            command += &format!(" --remote-path {}", quote(path.as_bytes()));
        } else if self.program.bring {
            command += " --bring";
        }
        self.is_remote(&command)
    }
}

/// Quotes `path` as an argument of [`Keeper::local`].
pub(super) fn argument(path: &RelPath) -> String {
    if path.is_root() { ".".to_owned() } else { operand(OsStr::from_bytes(path.as_bytes()).as_ref()) }
}

/// Returns the last versions that the backup of `link` has at and below `path`, without special files, or `None` if it has never had that path.
pub(super) async fn last_versions(
    link: &Link,
    path: &RelPath,
    output: &Output,
) -> Result<Option<Vec<(RelPath, Entry)>>, Failure> {
    let Place { target, program } = Place::of(link)?;
    let mut partner = program.reader(&link.home.root, &target, &Bar::default(), output).await?;
    match partner.list(&Selection { path: path.clone(), at: None, reverted: false }).await {
        Ok(items) => {
            let plain = |(path, item)| if let Item::Plain(entry) = item { Some((path, entry)) } else { None };
            Ok(Some(items.into_iter().filter_map(plain).collect()))
        }
        Err(PartnerError::Failed { code: Some(code), .. }) if code == i32::from(Kind::No.code()) => Ok(None),
        Err(error) => Err(with::failure(error, &link.home.root)),
    }
}

/// `restore` without `--with`. Without `--at`, it undoes the last change of each path, whether or not the backup has that change.
pub(super) async fn restore(link: &Link, mut restore: Restore<'_>) -> Result<(), Failure> {
    let Place { target, program } = Place::of(link)?;
    tracing::info!("restoring from {target}");
    for selection in &mut restore.selections {
        if selection.at.is_none() {
            selection.at = undo_point(link, &selection.path, restore.output).await?;
        }
    }
    restore.run(&link.home.root, &target, &program).await
}

/// Returns `None` if the last version in the backup undoes the change.
async fn undo_point(link: &Link, path: &RelPath, output: &Output) -> Result<Option<String>, Failure> {
    if origin::has_log(&link.home) {
        return origin::before_last_logged_change(&link.home, path).map_err(of_sync);
    }
    // A deleted path needs no question, and so no second login.
    if !link.home.disk().is_ok_and(|disk| disk.stat(path).is_ok()) {
        return Ok(None);
    }
    let Some(versions) = last_versions(link, path, output).await? else { return Ok(None) };
    let is_backed_up = origin::are_on_disk(&link.home, versions.iter().map(|(path, entry)| (path, entry)));
    Ok(is_backed_up.then(|| BEFORE_LAST_CHANGE.to_owned()))
}
