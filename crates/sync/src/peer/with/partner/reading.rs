//! The commands that only read the other directory: `restore`, `ls`, `runs` and `verify`.

use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use netbelt_base::ssh::Ssh;

use super::Partner;
use crate::merge::RelPath;
use crate::peer::backup::runs::Run;
use crate::peer::changes::Item;
use crate::peer::error::Error;
use crate::peer::paths::Name;
use crate::peer::status::Amount;
use crate::peer::with::error::PartnerError;
use crate::peer::with::messages::{Form, LONG_TIMEOUT, Query, QueryError, receive_list, receive_within, send};
use crate::peer::with::restore::{self, Outcome, Restore, RestoreOptions, Selection};
use crate::peer::with::side::{self, Mismatch, Sides};
use crate::peer::with::target;

/// The result of `verify` in the other directory.
pub struct Verified {
    pub differences: Vec<(RelPath, String)>,
    pub amount: Amount,
    pub is_damaged: bool,
    pub is_backup: bool,
}

impl Partner {
    /// Copies versions from the other directory.
    pub async fn restore(
        &mut self,
        selections: &[Selection],
        mut options: RestoreOptions,
        report: impl FnMut(&RelPath, Outcome),
    ) -> Result<(), PartnerError> {
        let (mut ssh, sides) = self.greet().await?;
        let [ours, theirs] = sides.located();
        let mut backup_inside = None;
        if let Err(nested) = side::check_apart(ours, theirs) {
            // A backup may lie in its source, as a disk does below `/`.
            let inside = path_below(&self.dir, Path::new(&sides.there.path));
            if inside.is_none() || !sides.there.is_backup() {
                return Err(nested.into());
            }
            backup_inside = inside;
        }
        self.check_prepared(&sides)?;
        // The owner of a backup can change its files and its lists.
        options.allows_privileges |= self.target.host.is_none() && is_roots(Path::new(&sides.there.path));
        let local = self.target.host.is_none().then(|| target::resolve(&self.target.path)).transpose();
        let local = local.map_err(|error| Error::System("resolve the path", error))?;
        let restore = Restore {
            root: &self.dir,
            backup_inside,
            local: local.as_deref(),
            mode: sides.there.source_mode.or(sides.there.mode),
            is_backup: sides.there.is_backup() && !selections.iter().any(|selection| selection.reverted),
            form: Form { with_attributes: true, compresses: options.compresses && self.target.host.is_some() },
            options,
            progress: self.options.terms.progress.clone(),
        };
        let done = restore.run(&mut ssh, selections, report).await;
        self.finish(ssh, done).await
    }

    /// Returns the entries that a restore would use.
    pub async fn list(&mut self, selection: &Selection) -> Result<Vec<(RelPath, Item)>, PartnerError> {
        let (mut ssh, sides) = self.greet().await?;
        self.check_prepared(&sides)?;
        let versions = restore::list(&mut ssh, selection).await;
        self.finish(ssh, versions).await
    }

    /// Returns the runs of the backup, each with true if all its versions are still there.
    pub async fn runs(&mut self) -> Result<Vec<(Run, bool)>, PartnerError> {
        let (mut ssh, sides) = self.greet().await?;
        self.check_prepared(&sides)?;
        if !sides.there.is_backup() {
            return Err(Error::Rejected(format!("{} is no backup, so it has no runs", self.target)).into());
        }
        let runs = async {
            send(&mut ssh.input, &Query::Runs).await?;
            Ok(receive_list(&mut ssh.output.0).await?)
        };
        let runs = runs.await;
        self.finish(ssh, runs).await
    }

    pub async fn verify(&mut self) -> Result<Verified, PartnerError> {
        let (mut ssh, sides) = self.greet().await?;
        self.check_prepared(&sides)?;
        let verified = async {
            send(&mut ssh.input, &Query::Verify { reports_progress: self.options.settings.reports_progress }).await?;
            let differences = receive_list(&mut ssh.output.0).await?.into_iter().map(|(Name(path), what)| (path, what));
            let (amount, is_damaged) = receive_within(LONG_TIMEOUT, &mut ssh.output.0).await?;
            Ok(Verified { differences: differences.collect(), amount, is_damaged, is_backup: sides.there.is_backup() })
        };
        let verified = verified.await;
        self.finish(ssh, verified).await
    }

    fn check_prepared(&self, sides: &Sides) -> Result<(), Mismatch> {
        let why = "it has no .sync, so the path is wrong or its disk is not mounted".to_owned();
        sides.there.id().map(drop).ok_or_else(|| Mismatch::Unusable {
            place: self.target.to_string(),
            why,
            is_here: false,
        })
    }

    async fn finish<T>(&mut self, ssh: Ssh, result: Result<T, QueryError>) -> Result<T, PartnerError> {
        let (ssh, answer) = self.answered(ssh, result).await?;
        ssh.close().await;
        Ok(answer)
    }
}

/// Returns the path of `inner` in `outer`, unless they are the same.
fn path_below(outer: &Path, inner: &Path) -> Option<RelPath> {
    let inner = inner.canonicalize().ok()?;
    let rest = inner.strip_prefix(outer.canonicalize().ok()?).ok()?;
    RelPath::from_slice(rest.as_os_str().as_bytes()).ok()
}

/// Returns true if only root can change the backup, or put another one in its place.
fn is_roots(backup: &Path) -> bool {
    let Ok(real) = backup.canonicalize() else { return false };
    let is_closed = |path: &Path, may_be_sticky: bool| {
        let is_closed = |mode: u32| mode & 0o022 == 0 || (may_be_sticky && mode & 0o1000 != 0);
        path.symlink_metadata()
            .is_ok_and(|found| found.uid() == 0 && ((found.is_symlink() && may_be_sticky) || is_closed(found.mode())))
    };
    is_closed(&real, false)
        && is_closed(&real.join(".sync"), false)
        && backup.ancestors().chain(real.ancestors()).all(|above| is_closed(above, true))
}
