//! The files that editors leave beside a document.
//!
//! `.sync/ignore` begins with default rules for them. These match no directory, and a backup keeps only those for nameless files. They are
//! recognised when the file is read, because a backup must not change the directories in its source. The same lines further down in the
//! file are the user's.

use crate::merge::original_name;

/// Temporary files whose name does not show whether they hold the text of an ignored file.
pub(super) const NAMELESS: [&str; 2] = [".goutputstream-*", ".sync-peer-restore*"];
/// A copy of a copy is still covered, such as the swap file of `.env.bak`.
const MAX_GENERATIONS: usize = 3;

/// The local rules of a new directory.
pub(super) const DEFAULTS: &str = "\
# Rules for this peer only, in the syntax of .gitignore. These are the temporary files of editors.
*~
.*.sw[a-p]
.*.swx
.#*
\\#*#
.~lock.*#
~$*
.goutputstream-*
*.kate-swp
*___jb_tmp___
*___jb_old___
.DS_Store
";

/// Splits the text of a `.sync/ignore` after the default rules that its user has not deleted.
pub(super) fn split_defaults(text: &[u8]) -> (&[u8], &[u8]) {
    let mut defaults = DEFAULTS.lines().map(str::as_bytes);
    let has_heading = defaults.clone().next().is_some_and(|heading| text.starts_with(heading));
    let is_default = |line: &&[u8]| has_heading && defaults.any(|default| default == line.trim_ascii_end());
    text.split_at(text.split_inclusive(|byte| *byte == b'\n').take_while(is_default).map(<[u8]>::len).sum())
}

/// Returns the text of a `.sync/ignore` as it applies to a backup.
pub(super) fn for_backup(text: &[u8]) -> Vec<u8> {
    match split_defaults(text) {
        ([], own) => own.to_vec(),
        (_, own) => [NAMELESS.join("\n").as_bytes(), b"\n", own].concat(),
    }
}

/// Returns the names of which `name` can be a conflict copy, or an editor's backup, swap, lock or temporary file. Such a file has the
/// content of the original, so the rules for the original apply to it.
pub(super) fn originals(name: &[u8], is_directory: bool) -> Vec<Vec<u8>> {
    if is_directory {
        return Vec::from_iter(without_tilde(name).map(<[u8]>::to_vec));
    }
    let mut all = originals_of_file(name);
    let mut done = 0;
    for _ in 1..MAX_GENERATIONS {
        let older: Vec<_> = all[done..].iter().flat_map(|name| originals_of_file(name)).collect();
        done = all.len();
        all.extend(older);
    }
    all
}

/// Returns true for the name of a copy that people make to keep. The other copies come and go.
pub(super) fn is_lasting(name: &[u8]) -> bool {
    name.ends_with(b".bak") || name.ends_with(b".orig")
}

/// If `path` is in a copy of a directory, returns the offset of that directory's name, and the path in the original.
pub(super) fn in_original_directory(path: &[u8]) -> Option<(usize, Vec<u8>)> {
    if !path.contains(&b'~') {
        return None;
    }
    let (parent, name) = path.split_at(memchr::memrchr(b'/', path)?);
    let names = || parent.split(|byte| *byte == b'/');
    let first = names().position(|name| without_tilde(name).is_some())?;
    let originals: Vec<_> = names().map(|name| without_tilde(name).unwrap_or(name)).collect();
    Some((names().take(first).map(|name| name.len() + 1).sum(), [&originals.join(&b'/'), name].concat()))
}

/// Returns `NAME` for `NAME~` and `NAME.~VERSION~`, which `cp --backup` and `mv --backup` also make of directories.
fn without_tilde(name: &[u8]) -> Option<&[u8]> {
    let rest = name.strip_suffix(b"~")?;
    Some(memchr::memmem::rfind(rest, b".~").filter(|at| *at > 0).map_or(rest, |at| &rest[..at]))
        .filter(|name| !name.is_empty())
}

fn originals_of_file(name: &[u8]) -> Vec<Vec<u8>> {
    let between = |start: &[u8], end: &[u8]| name.strip_prefix(start)?.strip_suffix(end);
    let swapped = match name {
        [rest @ .., b'.', b's', b'w', b'a'..=b'p' | b'x'] => Some(rest),
        _ => name.strip_suffix(b".un~"),
    };
    let swapped = swapped.filter(|rest| rest.starts_with(b".")).or(name.strip_suffix(b".kate-swp"));
    let ends = [&b".bak"[..], b".orig", b"___jb_tmp___", b"___jb_old___"];
    let backup = without_tilde(name).or_else(|| ends.iter().find_map(|end| name.strip_suffix(*end)));
    let lock = between(b".#", b"").or(between(b".~lock.", b"#")).or(between(b"~$", b""));
    let temporary = name.strip_suffix(b".tmp");
    let unhidden = swapped.or(temporary).and_then(|hidden| hidden.strip_prefix(b"."));
    let all = [backup, between(b"#", b"#"), lock, swapped, temporary, unhidden].into_iter().flatten();
    all.filter(|name| !name.is_empty()).map(<[u8]>::to_vec).chain(original_name(name)).collect()
}
