//! `sync-peer restore --with`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use netbelt_base::helpers::counted;
use netbelt_cli::batch::Batch;
use netbelt_cli::{Failure, Kind, Output};
use netbelt_os::folder::is_root;
use serde_json::json;

use super::args::RemoteProgram;
use super::progress::Bar;
use super::setup::{self, KEEP_ALL};
use super::with;
use crate::merge::RelPath;
use crate::peer::backup::limits::Limits;
use crate::peer::compare::Direction;
use crate::peer::home::Home;
use crate::peer::paths::{path_event, put_path};
use crate::peer::with::{
    Answer, Omitted, Outcome, Partner, PartnerOptions, RestoreOptions, Selection, Settings, Target, Terms,
};

impl RemoteProgram {
    /// Returns a partner for a command that only reads `target`.
    pub(super) async fn reader(
        &self,
        dir: &Path,
        target: &Target,
        bar: &Bar,
        output: &Output,
    ) -> Result<Partner, Failure> {
        let settings =
            Settings::of(&setup::config(KEEP_ALL), true, Direction::ReceiveOnly, Vec::new(), Limits::default());
        let decide = Arc::new(|_: &_| Ok(Answer::default()));
        let terms = Terms { preference: None, is_interactive: false, decide, progress: bar.for_partner() };
        let options = PartnerOptions { settings, terms, months: None, resets_rules: false, rules_for: None };
        self.partner(dir, target, options, output).await
    }
}

pub(super) struct Restore<'a> {
    pub(super) selections: Vec<Selection>,
    pub(super) options: RestoreOptions,
    pub(super) bar: &'a Bar,
    pub(super) output: &'a Output,
}

#[derive(Default)]
struct Counts {
    restored: u64,
    failed: u64,
    /// The first path that lacks it, and the number of such paths.
    omitted: BTreeMap<Omitted, (RelPath, u64)>,
}

/// Prints the lines that are ready at once with one write. A closed stdout must not leave the restore half done, so it ignores errors.
struct Lines<'a> {
    batch: Batch<'a>,
    bar: &'a Bar,
    /// A bar must leave the screen for each write, so no line waits then.
    has_bar: bool,
}

impl Lines<'_> {
    fn push(&self, line: String) {
        self.bar.hidden(|| {
            let _ = self.batch.line(line);
            if self.has_bar {
                self.flush();
            }
        });
    }

    fn flush(&self) {
        let _ = self.batch.flush();
    }

    /// Runs `work`, and flushes whenever it waits.
    async fn around<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let result = work.as_mut().poll(context);
            self.flush();
            result
        })
        .await
    }
}

/// An interrupted restore reports its last files while it is dropped.
impl Drop for Lines<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}

impl Restore<'_> {
    pub(super) async fn run(self, dir: &Path, target: &Target, remote: &RemoteProgram) -> Result<(), Failure> {
        let names = |quote: &str| {
            Vec::from_iter(self.selections.iter().map(|it| format!("{quote}{}{quote}", it.path))).join(" ")
        };
        if Home::open(dir).and_then(|home| home.is_mirror()).unwrap_or(false) {
            let dir = dir.display();
            let option = if self.selections[0].reverted { " --reverted" } else { "" };
            return Err(Failure::usage(format!(
                "{dir} is a mirror, which would revert the files: run sync-peer restore OTHER-DIR {} --with {dir}{option}",
                names("")
            )));
        }
        let mut counts = Counts::default();
        let mut partner = remote.reader(dir, target, self.bar, self.output).await?;
        let lines = Lines { batch: Batch::new(self.output), bar: self.bar, has_bar: self.bar.for_partner().is_some() };
        let report = |path: &RelPath, outcome| self.report(&mut counts, &lines, path, outcome);
        let restored = lines.around(partner.restore(&self.selections, self.options, report)).await;
        self.bar.clear();
        for (what, (first, count)) in &counts.omitted {
            let others = if *count > 1 { format!(" and {}", counted(count - 1, "more path")) } else { String::new() };
            let of = if is_whole_path(*what) { "" } else { " of" };
            let (what, why) = describe(*what);
            tracing::warn!("left out {what}{of} {first}{others}: {why}");
        }
        restored.map_err(|error| with::failure(error, dir))?;
        if counts.failed > 0 {
            return Err(Failure::new(Kind::No, format!("{} could not be restored", counted(counts.failed, "file"))));
        }
        let lacks_paths = counts.omitted.keys().copied().any(is_whole_path);
        if !counts.omitted.is_empty() && is_root() && !self.options.is_dry {
            let what = if lacks_paths { "special files" } else { "attributes" };
            return Err(Failure::new(Kind::No, format!("all contents are restored, but not all {what}")));
        }
        if counts.restored == 0 && !lacks_paths {
            tracing::info!("{} already has this version: --at selects an earlier one", names("'"));
        }
        Ok(())
    }

    fn report(&self, counts: &mut Counts, lines: &Lines<'_>, path: &RelPath, outcome: Outcome) {
        let mut count = |omitted: &BTreeSet<Omitted>| {
            for what in omitted {
                counts.omitted.entry(*what).or_insert_with(|| (path.clone(), 0)).1 += 1;
            }
        };
        let line = match outcome {
            Outcome::Omitted(omitted) => return count(&omitted),
            Outcome::LeftOut(what) => {
                count(&[what].into());
                if !self.output.is_json() {
                    return;
                }
                path_event("skip", path, json!({ "why": describe(what).1 })).to_string()
            }
            Outcome::Restored { kept, omitted } => {
                count(&omitted);
                counts.restored += 1;
                if let Some(kept) = &kept {
                    lines.flush();
                    tracing::warn!("the replaced version of {path} stays as {kept}");
                }
                if self.output.is_json() { self.event(path, kept.as_ref(), &omitted) } else { path.to_string() }
            }
            Outcome::Failed(why) => {
                counts.failed += 1;
                lines.flush();
                tracing::error!("{path}: {why}");
                if !self.output.is_json() {
                    return;
                }
                path_event("skip", path, json!({ "why": why })).to_string()
            }
        };
        lines.push(line);
    }

    fn event(&self, path: &RelPath, kept: Option<&RelPath>, omitted: &BTreeSet<Omitted>) -> String {
        let mut json = path_event("restore", path, json!({}));
        if let Some(kept) = kept {
            put_path(&mut json, "kept", kept);
        }
        if !omitted.is_empty() {
            json["left_out"] = json!(omitted);
        }
        if self.options.is_dry {
            json["dry_run"] = true.into();
        }
        json.to_string()
    }
}

const fn is_whole_path(what: Omitted) -> bool {
    matches!(what, Omitted::Device | Omitted::SpecialFile)
}

fn describe(what: Omitted) -> (&'static str, &'static str) {
    let refused = if is_root() { "this machine lacks it, or the disk rejects it" } else { "restore as root to get it" };
    match what {
        Omitted::Attributes => ("the owner and the attributes", "no intact run of the backup has them"),
        Omitted::Owner => ("the owner", refused),
        Omitted::Group => ("the group and its rights", refused),
        Omitted::Acl => ("the ACL and its rights", "it needs the right group, and a disk with this kind of ACL"),
        Omitted::UnreadAttributes => ("the ACL and extended attributes", "the backup could not read them"),
        Omitted::ExtendedAttributes => ("extended attributes", "the disk rejects them"),
        Omitted::Privileges => (
            "setuid, setgid or capabilities",
            "if you trust the backup, add --allow-setuid. Capabilities also need root, and a disk that keeps them",
        ),
        Omitted::HardLink => ("the hard link", "the disk rejects it, so this is a copy"),
        Omitted::Time => ("the time", "it needs the owner's rights, and a disk that keeps it"),
        Omitted::Device if is_root() => ("the device file", "if you trust the backup, add --allow-setuid"),
        Omitted::Device => ("the device file", "restore as root to get it"),
        Omitted::SpecialFile => ("the special file", "this system or the disk rejects it"),
    }
}
