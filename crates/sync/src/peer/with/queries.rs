//! The agent's answers to [queries](super::messages::Query). They need no lock and no free space.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use tokio::io::{AsyncBufRead, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::mpsc;

use super::messages::{Name, QueryError, in_thread, receive_list, send_list};
use crate::folder::{Contents, Disk, FileSystem, IgnoreRules};
use crate::merge::{ContentId, Entry, History, Moment, RelPath, WallTime};
use crate::peer::error::{Error, cannot};
use crate::peer::home::Home;
use crate::peer::request::{parse_moment, past_versions};
use crate::peer::survey::{Surveyor, Version};
use crate::sync::{read_index, reverted_versions};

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

pub(super) async fn retrieve(
    root: &Path,
    (path, at, reverted): (&RelPath, Option<&str>, bool),
    input: &mut (impl AsyncBufRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
) -> Result<(), QueryError> {
    let home = Home::open(root)?;
    let (history, disk) = (home.read_log(false)?, home.disk()?);
    let (tree, held) = (history.tree(), held_files(&disk, &history).map_err(home.read_error())?);
    let mut versions = if reverted {
        reverted_files(&home, &history, path, at)?
    } else if at.is_none() && (tree.below(path).next().is_some() || !path.is_root() && tree.at(path).is_some()) {
        let nodes =
            tree.at(path).filter(|_| !path.is_root()).map(|node| (path, node)).into_iter().chain(tree.below(path));
        nodes.map(|(path, node)| (path.clone(), node.entry.clone())).collect()
    } else {
        past_versions(&history, path, at).map_err(Error::Rejected)?
    };
    let contents = Contents::new(&disk, held.iter().map(|(path, entry)| (path, entry))).map_err(home.read_error())?;
    let has = |content, size| contents.has(content, size).unwrap_or(false);
    let is_there = |entry: &Entry| !matches!(*entry, Entry::File { content, size, .. } if !has(content, size));
    let (rules, mut outdated) = (IgnoreRules::read(&disk).unwrap_or_default().0, Vec::new());
    let by_path: BTreeMap<_, _> = held.iter().map(|(path, entry)| (path, entry)).collect();
    versions.retain(|(path, entry)| is_there(entry) || !rules.is_ignored(path, false));
    // After an incomplete run, the log is ahead of the files.
    for (path, entry) in versions.iter_mut().filter(|(_, entry)| at.is_none() && !reverted && !is_there(entry)) {
        if let Some(older) = by_path.get(path).filter(|older| older.content().is_some() && is_there(older)) {
            entry.clone_from(older);
            outdated.push(Name(path.clone()));
        }
    }
    send_list(output, versions.into_iter().map(|(path, entry)| (Name(path), Version(entry)))).await?;
    send_list(output, outdated).await?;
    let replaced: Vec<(ContentId, u64)> = receive_list(input).await?;
    let is_intact = |(content, size)| contents.copy(content, size, |_| Ok(())).unwrap_or(false);
    send_list(output, replaced.into_iter().map(is_intact)).await?;
    send_contents(home, held, receive_list(input).await?, output).await
}

/// Returns the versions that the files may have. Those that they probably have come last, and take precedence.
fn held_files(disk: &Disk, history: &History) -> io::Result<Vec<(RelPath, Entry)>> {
    let index = read_index(disk)?;
    let logged = history.tree().iter().filter(|(path, _)| !index.contains_key(path));
    let mut held: Vec<_> = logged.map(|(path, node)| (path.clone(), node.entry.clone())).collect();
    let mut indexed = Vec::from_iter(index);
    indexed.sort_by_cached_key(|(path, indexed)| disk.stat(path).is_ok_and(|stat| indexed.has_attributes(&stat)));
    held.extend(indexed.into_iter().map(|(path, indexed)| (path, indexed.on_disk().entry.clone())));
    Ok(held)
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
    home: Home,
    held: Vec<(RelPath, Entry)>,
    wanted: Vec<(ContentId, u64)>,
    output: &mut (impl AsyncWrite + Unpin),
) -> Result<(), QueryError> {
    let (sender, mut pieces) = mpsc::channel(8);
    let read = in_thread(move || {
        let disk = home.disk()?;
        let contents =
            Contents::new(&disk, held.iter().map(|(path, entry)| (path, entry))).map_err(home.read_error())?;
        let send = |piece: &[u8]| sender.blocking_send(piece.to_vec()).map_err(io::Error::other);
        for (content, size) in wanted {
            if let Err(error) = contents.copy(content, size, send) {
                tracing::warn!("cannot read a file: {error}");
            }
            send(b"").map_err(home.read_error())?;
        }
        Ok(())
    });
    let write = async move {
        let mut output = BufWriter::new(output);
        while let Some(piece) = pieces.recv().await {
            output.write_u32(piece.len() as u32).await?;
            output.write_all(&piece).await?;
        }
        output.flush().await
    };
    let (read, written) = tokio::join!(read, write);
    written?;
    Ok(read?)
}
