//! The agent's answers to [queries](super::messages::Query). A restore needs no lock and no free space.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use tokio::io::{AsyncBufRead, AsyncWrite, AsyncWriteExt, BufWriter};

use super::messages::{QueryError, Settings, in_thread, receive_list, send_list};
use super::retrieve::Selection;
use crate::folder::{Contents, Disk, FileSystem, IgnoreRules};
use crate::merge::{ContentId, Entry, History, Moment, RelPath, WallTime};
use crate::peer::at_rest::{self, Record};
use crate::peer::backup::kept::Present;
use crate::peer::backup::omissions::Census;
use crate::peer::backup::recorder;
use crate::peer::backup::runs::{self, Ledger, Run, State};
use crate::peer::error::{Error, cannot};
use crate::peer::home::{self, Home};
use crate::peer::paths::Name;
use crate::peer::request::{parse_moment, past_versions};
use crate::peer::survey::{Surveyor, Version};
use crate::sync::reverted_versions;

pub(super) async fn compare(
    root: &Path,
    rules: &[String],
    input: &mut (impl AsyncBufRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
) -> Result<(), QueryError> {
    let surveyor = Surveyor::open(root, rules)?;
    let survey = surveyor.survey().map_err(cannot("read", root))?;
    send_list(output, survey.paths.into_iter().map(|(path, state)| (Name(path), state))).await?;
    send_list(output, survey.tips).await?;
    send_list(output, survey.repositories.into_iter().map(Name)).await?;
    let files: Vec<Name> = receive_list(input).await?;
    send_list(output, files.iter().map(|file| surveyor.content(&file.0))).await?;
    let paths: Vec<(Name, bool)> = receive_list(input).await?;
    Ok(send_list(output, paths.iter().map(|(path, is_directory)| surveyor.rules.is_ignored(&path.0, *is_directory)))
        .await?)
}

pub(super) async fn at_rest(home: Home, settings: Settings) -> Result<(Census, Option<Record>), Error> {
    settings.named_limits().store(&home)?;
    in_thread(move || at_rest::check(&home, settings.keep_of_backup(&home)?, settings.copies(), &settings.rules)).await
}

/// Records a run that has found the backup as `record` describes it. Returns the warnings for the user.
pub(super) fn record_unchanged(home: &Home, run: &Run, record: &Record) -> Result<Vec<String>, Error> {
    let _lock = home::lock(&home.root)?;
    recorder::store(home, &mut Ledger::read(home)?, run, record.events, Vec::new())
}

pub(super) async fn retrieve(
    root: &Path,
    selection: &Selection,
    with_parents: bool,
    input: &mut (impl AsyncBufRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
) -> Result<(), QueryError> {
    let home = Home::open(root)?;
    let disk = home.disk()?;
    let present = Present::read(&disk).map_err(home.read_error())?;
    let history = home.read_log(false)?;
    let (mut versions, may_lack_ignored) = select(&home, &history, selection, with_parents)?;
    let unindexed = present.unindexed(&history);
    drop(history);
    let contents = present.contents(&disk, &unindexed).map_err(home.read_error())?;
    let has = |content, size| contents.has(content, size).unwrap_or(false);
    let is_there = |entry: &Entry| !matches!(*entry, Entry::File { content, size, .. } if !has(content, size));
    let rules = LazyCell::new(|| IgnoreRules::read(&disk).unwrap_or_default().0);
    let mut outdated = Vec::new();
    versions.retain_mut(|(path, entry)| {
        if is_there(entry) {
            return true;
        }
        if may_lack_ignored && rules.is_ignored(path, false) {
            return false;
        }
        // After an incomplete run, the log is ahead of the files.
        if let Some(older) =
            present.at(path).filter(|older| selection.at.is_none() && !selection.reverted && is_there(older))
        {
            entry.clone_from(older);
            outdated.push(Name(path.clone()));
        }
        true
    });
    drop(present);
    send_list(output, versions.into_iter().map(|(path, entry)| (Name(path), Version(entry)))).await?;
    send_list(output, outdated).await?;
    let replaced: Vec<(ContentId, u64)> = receive_list(input).await?;
    let is_intact = |(content, size)| contents.copy(content, size, |_| Ok(())).unwrap_or(false);
    send_list(output, replaced.into_iter().map(is_intact)).await?;
    Ok(send_contents(&contents, receive_list(input).await?, output).await?)
}

/// Returns the selected versions, each directory before its entries. Also returns true if ignored ones may never have arrived.
fn select(
    home: &Home,
    history: &History,
    Selection { path, at, reverted }: &Selection,
    with_parents: bool,
) -> Result<(Vec<(RelPath, Entry)>, bool), Error> {
    let (tree, at) = (history.tree(), at.as_deref());
    let (mut moment, mut may_lack_ignored) = (None, true);
    let mut versions = match at {
        _ if *reverted => reverted_files(home, history, path, at)?,
        None if tree.below(path).next().is_some() || !path.is_root() && tree.at(path).is_some() => {
            let top = tree.at(path).filter(|_| !path.is_root()).map(|node| (path, node));
            top.into_iter().chain(tree.below(path)).map(|(path, node)| (path.clone(), node.entry.clone())).collect()
        }
        None => past_versions(history, path, None).map_err(Error::Rejected)?,
        Some(at) => {
            let (end, run) = runs::select(home, history, parse_moment(history, at).map_err(Error::Rejected)?)?;
            moment = Some(end);
            may_lack_ignored = run.as_ref().is_none_or(|run| run.lacks_ignored);
            let mut versions = past_versions(history, path, moment).map_err(Error::Rejected)?;
            run.into_iter().for_each(|run| keep_received(&mut versions, run));
            if versions.is_empty() {
                return Err(Error::Rejected(format!(
                    "the backup had not received '{path}' at this time: try another --at"
                )));
            }
            versions
        }
    };
    let past = LazyCell::new(|| moment.and_then(|moment| history.past(moment)));
    let mut parents: Vec<_> = path.ancestors().filter(|at| with_parents && !at.is_root()).collect();
    parents.reverse();
    let with_entry = |parent: RelPath| {
        let then = past.as_ref().and_then(|past| past.at(&parent)).map(|node| node.entry.clone());
        let entries = history.events_of(&parent).filter_map(|event| event.change.entry).chain(then);
        let entry = entries.filter(Entry::is_directory).last()?;
        Some((parent, entry))
    };
    versions.splice(..0, parents.into_iter().filter_map(with_entry));
    Ok((versions, may_lack_ignored))
}

/// Replaces the versions that had not arrived at the end of `run` by those that the backup had.
fn keep_received(versions: &mut Vec<(RelPath, Entry)>, run: Run) {
    let State::Stored { held, .. } = run.state else { return };
    let mut held: BTreeMap<_, _> = held.into_iter().map(|(Name(path), older)| (path, older)).collect();
    versions.retain_mut(|(path, entry)| {
        held.remove(path).is_none_or(|older| older.map(|older| *entry = older.0).is_some())
    });
}

/// Returns the last version that a mirror has reverted at each path in `top`.
fn reverted_files(
    home: &Home,
    history: &History,
    top: &RelPath,
    at: Option<&str>,
) -> Result<Vec<(RelPath, Entry)>, Error> {
    let until = match at.map(|at| parse_moment(history, at)).transpose().map_err(Error::Rejected)? {
        None => WallTime(i64::MAX),
        Some(Moment::At(time)) => time,
        Some(_) => return Err(Error::Rejected("reverted files have no events: pass a time to --at".to_owned())),
    };
    let (disk, mut files) = (home.disk()?, BTreeMap::new());
    for line in reverted_versions(&disk).map_err(home.read_error())? {
        if let Ok(path) = RelPath::new(line.path)
            && line.time <= until
            && (path == *top || path.is_below(top))
            && let Some(Ok(stat)) = line.kept.strip_prefix(".sync/").map(|kept| disk.stat(&RelPath::private(kept)))
        {
            files.insert(
                path,
                Entry::File { content: line.content, size: stat.size, mode: stat.mode, mtime: stat.mtime },
            );
        }
    }
    if files.is_empty() {
        return Err(Error::Rejected(format!("no reverted version of '{top}' is kept")));
    }
    Ok(files.into_iter().collect())
}

/// Sends each content in pieces with their lengths, and then an empty piece. A missing or damaged content ends early.
async fn send_contents(
    contents: &Contents<'_, Disk>,
    wanted: Vec<(ContentId, u64)>,
    output: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut output = BufWriter::with_capacity(256 << 10, output);
    for (content, size) in wanted {
        for piece in contents.pieces(content, size) {
            let Ok(Some(piece)) = piece.inspect_err(|error| tracing::warn!("cannot read a file: {error}")) else {
                break;
            };
            output.write_u32(piece.len() as u32).await?;
            output.write_all(&piece).await?;
        }
        output.write_u32(0).await?;
    }
    output.flush().await
}
