//! Compares two directories before their first synchronisation. Without a common history, only dates would decide between two versions,
//! and a fresh copy of old content has the newer date.

use std::io;
use std::path::Path;
use std::sync::Arc;

use netbelt_base::ssh::Ssh;

use super::messages::{Query, QueryError, in_thread, receive_list, send, send_list};
use crate::folder::{Disk, FileSystem, IgnoreRules};
use crate::merge::{ContentId, Entry, RelPath};
use crate::peer::add_rules::add_rules;
use crate::peer::clock::wall_time;
use crate::peer::compare::{Action, Role, Where, compare, undecided};
use crate::peer::device_names::format_time;
use crate::peer::error::{Error, cannot};
use crate::peer::home::{Home, entropy};
use crate::peer::paths::Name;
use crate::peer::survey::{Survey, Surveyor, Version};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preference {
    Side(Where),
    Newer,
}

impl Preference {
    pub(super) const fn side(self) -> Option<Where> {
        if let Self::Side(side) = self { Some(side) } else { None }
    }
}

pub(super) type Decide = dyn Fn(&Meeting) -> Result<Answer, String> + Send + Sync;

/// How a first meeting is decided.
pub struct Terms {
    pub preference: Option<Preference>,
    /// True if `decide` has a question even if one directory is empty.
    pub is_interactive: bool,
    /// May block. Its error is the reason for a refusal.
    pub decide: Arc<Decide>,
    /// Receives the work that the other side, or a restore, has left.
    pub progress: Option<crate::peer::status::Progress>,
}

#[derive(Clone, Copy, Default)]
pub struct Answer {
    pub leaves_out_git: bool,
    /// Set if the user has accepted the losses.
    pub preference: Option<Preference>,
}

pub struct Meeting {
    pub actions: Vec<Action>,
    /// False if a directory is a mirror.
    pub is_mutual: bool,
    /// The directories that have a `.git` on both sides, unless the logs have events in common.
    repositories: Vec<RelPath>,
    changed_rules: Option<RelPath>,
}

impl Meeting {
    pub(super) const fn of_backup(actions: Vec<Action>) -> Self {
        Self { actions, is_mutual: false, repositories: Vec::new(), changed_rules: None }
    }

    /// Returns the actions that need a decision. They replace or delete a version which only one directory has had, or add a file to
    /// a repository, which may have deleted it.
    pub fn differences(&self, leaves_out_git: bool) -> impl Iterator<Item = &Action> {
        self.actions.iter().filter(move |action| {
            if is_git(&action.path) {
                action.is_loss && !leaves_out_git
            } else {
                action.is_loss || self.is_one_sided(action)
            }
        })
    }

    fn is_one_sided(&self, action: &Action) -> bool {
        action.is_new && !action.is_directory && self.is_in_repository(action) && !IgnoreRules::may_be_at(&action.path)
    }

    fn is_in_repository(&self, action: &Action) -> bool {
        self.is_mutual && self.repositories.iter().any(|top| action.path.is_below(top))
    }

    /// Returns a file with rules that changes. The actions lack the files that only its present rules ignore.
    pub fn changed_rules(&self) -> Option<&RelPath> {
        self.changed_rules.as_ref()
    }

    /// Corrects the actions, which must come from a comparison with this preference, for the paths that are set aside or left out.
    pub(super) fn foresee(&mut self, preference: Preference) {
        let leaves_out_git = self.mixes_git();
        let mut replaced = None;
        for mut action in std::mem::take(&mut self.actions) {
            let is_replaced = replaced.as_ref().is_some_and(|directory| action.path.is_below(directory));
            if action.is_loss && !action.entry.as_ref().is_some_and(Entry::is_directory) {
                replaced = Some(action.path.clone());
            }
            if preference.side() == Some(action.at)
                && (is_replaced || (self.is_one_sided(&action) && !is_git(&action.path)))
            {
                action = Action { is_loss: true, ..Action::new(&action.path, action.at.other(), None) };
            }
            self.actions.extend(Some(action).filter(|action| !leaves_out_git || !is_git(&action.path)));
        }
    }

    pub fn copies_git(&self) -> bool {
        self.is_mutual && self.actions.iter().any(|action| is_git(&action.path))
    }

    /// Returns true if the files of two `.git` would be mixed.
    pub fn mixes_git(&self) -> bool {
        self.is_mutual && self.differences(false).any(|action| is_git(&action.path))
    }

    pub fn has_differing_repositories(&self) -> bool {
        self.differences(false).any(|action| self.is_in_repository(action))
    }

    /// Returns the paths that the directory `at` must set aside.
    pub(super) fn losers(&self, answer: Answer, at: Where) -> Vec<RelPath> {
        let loses = self.is_mutual && answer.preference.and_then(Preference::side).is_some_and(|winner| winner != at);
        self.differences(answer.leaves_out_git)
            .filter(|action| loses && (action.is_loss || action.at != at))
            .map(|action| action.path.clone())
            .collect()
    }
}

fn is_git(path: &RelPath) -> bool {
    path.as_bytes().split(|byte| *byte == b'/').any(|name| name == b".git")
}

/// Compares `root` with the agent's directory. Both sides read their disks at the same time.
pub(super) async fn meet(
    ssh: &mut Ssh,
    root: &Path,
    rules: Vec<String>,
    [own_role, other_role]: [Role; 2],
    preferred: Option<Where>,
) -> Result<Meeting, QueryError> {
    let to = &mut ssh.input;
    let from = &mut ssh.output.0;
    let root = root.to_owned();
    send(to, &Query::Compare { rules: rules.clone() }).await?;
    let (mut here, surveyor) = in_thread(move || {
        let surveyor = Surveyor::open(&root, &rules)?;
        Ok((surveyor.survey().map_err(cannot("read", &root))?, surveyor))
    })
    .await?;
    let mut there = Survey {
        paths: receive_list(from).await?.into_iter().map(|(Name(path), state)| (path, state)).collect(),
        tips: receive_list(from).await?.into_iter().collect(),
        repositories: receive_list(from).await?.into_iter().map(|Name(path)| path).collect(),
        ..Survey::default()
    };
    here.leave_out_unreadable(&mut there);

    let own_files = undecided(&here, &there);
    let other_files = undecided(&there, &here);
    send_list(to, other_files.iter().cloned().map(Name)).await?;
    let (here, own_rules) = in_thread(move || {
        set_contents(&mut here, &own_files, own_files.iter().map(|file| surveyor.content(file)));
        Ok((here, surveyor.rules))
    })
    .await?;
    set_contents(&mut there, &other_files, receive_list(from).await?);

    let mut actions = compare([(&here, own_role), (&there, other_role)], preferred);
    actions.retain(|action| !own_rules.is_ignored(&action.path, action.is_directory));
    send_list(to, actions.iter().map(|action| (Name(action.path.clone()), action.is_directory))).await?;
    let mut are_ignored = receive_list(from).await?.into_iter();
    actions.retain(|_| are_ignored.next() != Some(true));
    let has_rules = |action: &&Action| !action.is_new && !own_rules.levels_of(&action.path).is_empty();
    let changed_rules = actions.iter().find(has_rules).map(|action| action.path.clone());
    let are_strangers = here.tips.keys().all(|author| !there.tips.contains_key(author));
    let on_both_sides = here.repositories.intersection(&there.repositories).filter_map(RelPath::parent);
    let repositories = if are_strangers { on_both_sides.collect() } else { Vec::new() };
    let is_mutual = [own_role, other_role] == [Role::Peer; 2];
    Ok(Meeting { actions, is_mutual, repositories, changed_rules })
}

fn set_contents(survey: &mut Survey, files: &[RelPath], contents: impl IntoIterator<Item = ContentId>) {
    for (file, read) in files.iter().zip(contents) {
        if let Some(Version(Entry::File { content, .. })) =
            survey.paths.get_mut(file).and_then(|it| it.on_disk.as_mut())
        {
            *content = read;
        }
    }
}

/// Carries out the answer in one directory.
pub(super) fn apply(home: &Home, local_rules: &[String], losers: &[RelPath]) -> Result<(), Error> {
    add_rules(&home.root, local_rules, true)?;
    if losers.is_empty() {
        return Ok(());
    }
    let top = RelPath::private(&format!("replaced/{}", format_time(wall_time()).replace(':', "")));
    let disk = home.disk()?;
    let random = entropy()? as u32;
    for path in losers {
        // The rules of a conflict copy stay in force.
        let aside = if IgnoreRules::may_be_at(path) {
            path.with_suffix(format!(".sync-conflict-{random:08x}-{}", &home.id().to_string()[..7]).as_bytes())
        } else {
            top.with_suffix(&[b"/", path.as_bytes()].concat())
        };
        set_aside(&disk, path, &aside).map_err(cannot("move", &home.root.join(path.to_string())))?;
    }
    tracing::warn!("the replaced files stay in {}/{top} until you delete them", home.root.display());
    Ok(())
}

fn set_aside(disk: &Disk, path: &RelPath, aside: &RelPath) -> io::Result<()> {
    super::side::create_parents(disk, aside)?;
    disk.write_into(&path.parent().unwrap_or_default(), || disk.rename_new(path, aside))
}
