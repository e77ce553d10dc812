//! Checks that the documentation mentions only files, links, headings and Rust paths that exist.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use crate::source::{File, PathRef, Token, is_word};
use crate::{exported_library, files, root};

/// A word in the documentation that starts with one of these folders is a path relative to the repository's root.
const FOLDERS: &[&str] = &["benches/", "crates/", "docs/", "scripts/", "src/", "tests/"];

/// The folders whose README lists their entries.
const LISTED: [&str; 3] = ["crates", "scripts", "tests"];

/// Splits `text` into words, and strips Markdown syntax and punctuation.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|char: char| char.is_whitespace() || "`()[]<>{}\"'|,;".contains(char));
    words.map(|word| word.trim_start_matches("./").trim_end_matches(['.', ':', '/']))
}

/// Returns the inline code spans of a page. Fenced code blocks are skipped.
fn quoted(page: &str) -> impl Iterator<Item = &str> {
    let outside = page.split("\n```").step_by(2);
    outside.flat_map(|text| text.split('`').skip(1).step_by(2)).filter(|text| !text.contains('\n'))
}

/// Returns the targets of the page's links, except external URLs.
fn links(page: &str) -> impl Iterator<Item = &str> {
    page.split("](").skip(1).filter_map(|rest| rest.split(')').next()).filter(|target| !target.contains("://"))
}

/// Returns the anchor that GitHub generates for each heading.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    let kept = |char: &char| char.is_alphanumeric() || "-_ ".contains(*char);
    headings
        .map(|line| line.trim_start_matches('#').trim().to_lowercase().chars().filter(kept).collect::<String>())
        .map(|heading| heading.replace(' ', "-"))
        .collect()
}

/// Returns the paths of all files and folders in the repository, except `.git*` and `target`.
fn tree() -> Vec<String> {
    let mut found = Vec::new();
    let mut dirs = vec![root().to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let inside = path.strip_prefix(root()).unwrap().to_str().unwrap().to_owned();
            if inside.starts_with(".git") || inside == "target" {
                continue;
            }
            if path.is_dir() {
                dirs.push(path);
            }
            found.push(inside);
        }
    }
    found
}

fn pages() -> Vec<PathBuf> {
    let mut pages = files(&root().join("docs"), "md");
    let top = ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "benches/README.md"];
    pages.extend(top.map(|page| root().join(page)));
    pages.extend(LISTED.map(|folder| root().join(folder).join("README.md")));
    pages
}

/// Returns the names of external crates: the dependencies in `Cargo.toml`, plus `core` and `std`.
fn external_crates() -> BTreeSet<String> {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let tables = manifest.split("\n[").filter(|table| table.split(']').next().unwrap().ends_with("dependencies"));
    let crates = tables.flat_map(str::lines).filter_map(|line| line.split_once(" = "));
    crates.map(|(name, _)| name.replace('-', "_")).chain(["core", "std"].map(str::to_owned)).collect()
}

/// Splits a Rust path such as `net::driver` into its segments. Returns `None` for other words, including IPv6 addresses.
fn path(word: &str) -> Option<Vec<&str>> {
    let parts: Vec<_> = word.split("::").collect();
    let is_name = |part: &&str| is_word(part) && part.chars().all(|char| char.is_alphanumeric() || char == '_');
    (parts.len() > 1 && parts.iter().all(is_name) && word.parse::<Ipv6Addr>().is_err()).then_some(parts)
}

/// Returns true if `file` defines or re-exports `name`.
fn exports(file: &File, name: &str) -> bool {
    let is_reexport = |named: &PathRef| named.is_reexport && named.alias.as_deref() == Some(name);
    file.defines(name)
        || (file.tokens.iter().any(|token| token.text == name) && file.paths(&BTreeSet::new()).iter().any(is_reexport))
}

/// Returns true if `item` appears to be a member of the type named in `of`. Searches only files that define or implement that type.
fn has_member(of: &str, item: &str, library: &[File]) -> bool {
    let homes = library.iter().filter(|file| file.defines(of) || file.impl_types().contains(of));
    let is_declaration = |two: &[Token]| two[1].text == item && !matches!(two[0].text.as_str(), "." | "::");
    homes.into_iter().any(|file| file.tokens.windows(2).any(is_declaration))
}

/// Returns true if the Rust path `path` names an existing module, item or member of an item. The path need not start at the crate root.
fn resolves(path: &[&str], library: &[File], foreign: &BTreeSet<String>) -> bool {
    if foreign.contains(path[0]) {
        return true;
    }
    let path = path.trim_prefix(&["netbelt"]);
    let starts = library.iter().filter(|file| file.module.last().is_some_and(|last| last == path[0]));
    let ends = starts.flat_map(|start| {
        library.iter().filter_map(|file| {
            let below = file.module.strip_prefix(start.module.as_slice())?;
            path[1..]
                .starts_with(&below.iter().map(String::as_str).collect::<Vec<_>>())
                .then_some((1 + below.len(), file))
        })
    });
    let mut ends: Vec<_> = ends.collect();
    let long = ends.iter().map(|(long, _)| *long).max().unwrap_or(0);
    ends.retain(|(of, _)| *of == long);
    let item = path.get(long);
    let is_there = item.is_none_or(|item| match ends.as_slice() {
        [] => library.iter().any(|file| exports(file, item)),
        ends => ends.iter().any(|(_, file)| exports(file, item)),
    });
    is_there && path[long..].windows(2).all(|two| has_member(two[0], two[1], library))
}

#[test]
fn documentation_has_no_broken_links_or_paths() {
    let tree = tree();
    let library = exported_library();
    let foreign = external_crates();
    let mut wrong = Vec::new();
    for at in pages() {
        let page = fs::read_to_string(&at).unwrap();
        let name = at.strip_prefix(root()).unwrap().to_str().unwrap();
        let mut missing = BTreeSet::new();
        for word in words(&page).filter(|word| FOLDERS.iter().any(|folder| word.starts_with(folder))) {
            let named = word.split(['#', '*']).next().unwrap().trim_end_matches('/');
            if !tree.iter().any(|file| file == named || (word.contains('*') && file.starts_with(named))) {
                missing.insert(word.to_owned());
            }
        }
        for word in quoted(&page).flat_map(words) {
            let is_source = [".rs", ".sh"].iter().any(|end| word.len() > end.len() && word.ends_with(end));
            if is_source && !tree.iter().any(|file| Path::new(file).ends_with(word)) {
                missing.insert(word.to_owned());
            }
            if path(word).is_some_and(|path| !resolves(&path, &library, &foreign)) {
                missing.insert(word.to_owned());
            }
        }
        for link in links(&page) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { at.clone() } else { at.parent().unwrap().join(file) };
            let is_there = match fs::read_to_string(&target) {
                Ok(text) => anchor.is_empty() || anchors(&text).contains(anchor),
                Err(_) => target.exists(), // a directory, or a file that is not text
            };
            if !is_there {
                missing.insert(format!("link to {link}"));
            }
        }
        if !missing.is_empty() {
            wrong.push((name.to_owned(), missing));
        }
    }
    assert!(wrong.is_empty(), "named and not there: {wrong:#?}");
}

#[test]
fn readme_of_a_folder_names_each_entry() {
    for folder in LISTED {
        let page = fs::read_to_string(root().join(folder).join("README.md")).unwrap();
        let named: BTreeSet<_> = quoted(&page).flat_map(words).collect();
        let mut entries = crate::checkout::listed(&[folder]);
        entries.retain(|file| {
            let entry = file.split('/').nth(1).unwrap();
            entry != "README.md" && !named.contains(entry) && !named.contains(format!("{folder}/{entry}").as_str())
        });
        assert_eq!(entries, [""; 0], "{folder}/README.md lacks these");
    }
}

#[test]
fn unresolvable_rust_path_is_detected() {
    let library = exported_library();
    let foreign = external_crates();
    let is_resolved = |word: &str| resolves(&path(word).unwrap(), &library, &foreign);
    let existing = ["net::driver", "disk::Log", "driver::Handle", "raft::Raft::step", "Log::append", "tokio::net::Any"];
    for word in existing {
        assert!(is_resolved(word), "{word} is there");
    }
    let missing = [
        "wire::raft",
        "disk::beginning",
        "story::Band",
        "replicated::nowhere",
        "disk::ANYTHING",
        "net::nowhere::Log",
        "Raft::gathers",
        "raft::Raft::gathers",
        "Nobody::step",
        "disk::Log::gathers",
    ];
    for word in missing {
        assert!(!is_resolved(word), "{word} is not there");
    }
    let no_paths = ["ff02::fb", "fe80::1", "::1", "net", "a::b-c"];
    assert!(no_paths.iter().all(|word| path(word).is_none()));
}
