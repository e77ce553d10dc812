//! Finds dependency cycles between source files.
//!
//! A file depends on another file if it refers to an item that is defined there. Re-exported names are traced to their definition. A glob
//! import always counts as a dependency on the imported module. A `pub use` is not a dependency. Neither is a child module's `impl` of its
//! parent's type (`use super::Raft; impl Raft`), so that the methods of one type can be split across files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use crate::source::{File, PathRef, tokens, without_tests};

/// The source files of a crate, keyed by module path. Each file is stored with the Rust paths that its code refers to.
pub(crate) struct Crate<'a> {
    files: BTreeMap<&'a [String], (&'a File, Vec<PathRef>)>,
}

/// Maps a pair of modules (A, B) to the items of B that A uses, each with the line of one use.
type Uses<'a> = BTreeMap<(&'a [String], &'a [String]), BTreeMap<String, usize>>;

impl<'a> Crate<'a> {
    pub(crate) fn new(files: &'a [File]) -> Self {
        let modules = files.iter().map(|file| file.module.clone()).collect();
        let files = files.iter().map(|file| (file.module.as_slice(), (file, file.paths(&modules))));
        Self { files: files.collect() }
    }

    /// Returns the module that defines `path`, and the rest of the path within this module.
    pub(crate) fn defining_module<'p>(&self, path: &'p [String], depth: usize) -> Option<(&'a [String], &'p [String])> {
        let path = path.strip_prefix(&["crate".to_owned()])?;
        let len = (0..=path.len()).rev().find(|len| self.files.contains_key(&path[..*len]))?;
        let (module, (_, names)) = self.files.get_key_value(&path[..len])?;
        let rest = &path[len..];
        let Some(name) = rest.first().filter(|name| *name != "*") else { return Some((module, rest)) };
        let import = names.iter().find(|named| named.alias.as_ref() == Some(name));
        match import {
            Some(import) if depth < 9 && import.path[0] == "crate" => {
                let (module, left) = self.defining_module(&import.path, depth + 1)?;
                // Return the part of the path that lies within `module`. If `name` is that module itself, this part starts after `name`. If
                // `name` is an item in the module, this part includes `name`.
                Some((module, if left.is_empty() { &rest[1..] } else { rest }))
            }
            Some(_) => None,
            None if depth < 9 && !self.files[module].0.defines(name) => {
                let globs = names.iter().filter_map(|named| named.path.strip_suffix(&["*".to_owned()]));
                let mut homes = globs.filter_map(|glob| {
                    self.defining_module(&[glob, &rest[..1]].concat(), depth + 1).map(|home| home.0)
                });
                Some((homes.find(|home| self.files[home].0.defines(name)).unwrap_or(*module), rest))
            }
            None => Some((module, rest)),
        }
    }

    /// Returns all direct dependencies between files.
    fn uses(&self) -> Uses<'a> {
        let mut uses = Uses::new();
        let macros: BTreeMap<_, _> = self
            .files
            .values()
            .flat_map(|(file, _)| file.macros().map(move |name| (name, file.module.as_slice())))
            .collect();
        for (&module, (file, names)) in &self.files {
            for two in file.tokens.windows(2).filter(|two| two[1].text == "!") {
                if let Some(&home) = macros.get(two[0].text.as_str()).filter(|home| **home != module) {
                    let lines = uses.entry((module, home)).or_default();
                    lines.entry(format!("{}!", two[0].text)).or_insert(two[0].line);
                }
            }
            let extended = file.impl_types();
            for named in names {
                let Some((home, rest)) = self.defining_module(&named.path, 0) else { continue };
                let Some(item) = rest.first() else { continue };
                let parent = module.split_last().map(|(_, parent)| parent);
                let is_part = parent == Some(home) && extended.contains(item.as_str());
                let is_only_reexport =
                    named.is_reexport && !named.alias.as_ref().is_some_and(|alias| file.mentions(alias));
                if home != module && !is_part && !is_only_reexport {
                    let lines = uses.entry((module, home)).or_default();
                    lines.entry(item.clone()).or_insert(named.line);
                }
            }
        }
        uses
    }

    /// Returns the groups of files that form a dependency cycle, each with the source lines that cause the cycle.
    pub(crate) fn cycles(&self) -> Vec<Cycle<'a>> {
        let uses = self.uses();
        let reached: BTreeMap<_, _> = self.files.keys().map(|from| (*from, reach(from, &uses))).collect();
        let mut circles = Vec::new();
        let mut seen = BTreeSet::new();
        for (&from, reached_from) in &reached {
            let round: BTreeSet<_> = reached_from.iter().copied().filter(|to| reached[to].contains(from)).collect();
            if round.is_empty() || !seen.insert(round.clone()) {
                continue;
            }
            let inside = |(from, to): &(_, _)| round.contains(from) && round.contains(to);
            let lines = uses.iter().filter(|(two, _)| inside(two)).map(|((from, to), lines)| {
                let lines: Vec<_> = lines.iter().map(|(item, line)| format!("{item} (line {line})")).collect();
                format!("{} uses {}: {}", self.path(from).display(), self.path(to).display(), lines.join(", "))
            });
            let lines = lines.collect();
            circles.push(Cycle { files: round.into_iter().map(|module| self.path(module)).collect(), lines });
        }
        circles
    }

    fn path(&self, module: &[String]) -> &'a Path {
        &self.files[module].0.path
    }
}

/// A group of files that depend on each other.
pub(crate) struct Cycle<'a> {
    pub(crate) files: Vec<&'a Path>,
    /// One line of text for each dependency within the group. Each line lists the items used.
    lines: Vec<String>,
}

impl fmt::Display for Cycle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} files in a circle:", self.files.len())?;
        self.lines.iter().try_for_each(|line| writeln!(f, "    {line}"))
    }
}

/// Returns the modules on which `from` depends, directly or indirectly.
fn reach<'a>(from: &'a [String], uses: &Uses<'a>) -> BTreeSet<&'a [String]> {
    let mut reached = BTreeSet::new();
    let mut next = vec![from];
    while let Some(from) = next.pop() {
        next.extend(uses.keys().filter(|(user, to)| *user == from && reached.insert(*to)).map(|(_, to)| *to));
    }
    reached
}

/// Returns the cycles in a test crate that is given as pairs of module path and source text.
fn cycles_of(files: &[(&str, &str)]) -> Vec<String> {
    let files: Vec<_> = files
        .iter()
        .map(|(module, text)| File {
            path: format!("{module}.rs").into(),
            module: module.split("::").filter(|part| !part.is_empty()).map(str::to_owned).collect(),
            tokens: without_tests(&tokens(text)),
        })
        .collect();
    Crate::new(&files).cycles().iter().map(Cycle::to_string).collect()
}

#[test]
fn cycle_of_two_files_is_reported_with_line_numbers() {
    let cycles = cycles_of(&[
        ("", "mod room;"),
        ("room", "mod desk; mod lamp; pub use lamp::Lamp;"),
        ("room::desk", "use super::{Lamp, chair::Leg};\n\nfn on(lamp: &Lamp) {}"),
        ("room::lamp", "// A lamp.\npub struct Lamp;\nfn under() { crate::room::desk::on(&Lamp) }"),
    ]);
    let expected = "2 files in a circle:\n    room::desk.rs uses room::lamp.rs: Lamp (line 1)\n    \
                room::lamp.rs uses room::desk.rs: on (line 3)\n";
    assert_eq!(cycles, [expected], "a name that the parent hands on belongs to the file that defines it");
}

#[test]
fn child_module_may_add_methods_to_type_of_parent() {
    let parent = "mod child;\nuse child::Toy;\npub struct Home { toy: Toy }\npub struct Street;";
    let circle = cycles_of(&[("", ""), ("home", parent), ("home::child", "use super::Street;\npub struct Toy;")]);
    assert_eq!(circle.len(), 1, "{circle:?}");
    let part = "use super::Home;\npub struct Toy;\nimpl<'a> Home {\n fn play(&self) -> Home { Home::new() }\n}";
    assert_eq!(cycles_of(&[("", ""), ("home", parent), ("home::child", part)]), [""; 0], "one type in two files");
    let cousin = [("", ""), ("home", "mod a;\nuse a::b::Toy;\npub struct Home;"), ("home::a", "mod b;")];
    let cousin: Vec<_> = cousin.into_iter().chain([("home::a::b", "use super::super::Home; impl Home {}")]).collect();
    assert_eq!(cycles_of(&cousin).len(), 1, "only a child is part of its parent");
}

#[test]
fn indirect_cycle_through_three_files_is_detected() {
    let files = [
        ("", "mod a; mod b; mod c;"),
        ("a", "use crate::b as bee; fn a() { bee::b(); }"),
        ("b", "mod hive { pub fn c() { super::super::c::c(); } }\npub fn b() { hive::c() }"),
        ("c", "pub fn c() -> crate::a::A {}"),
    ];
    let circles = cycles_of(&files);
    assert!(circles.len() == 1 && circles[0].starts_with("3 files in a circle:\n"), "{circles:?}");
}

#[test]
fn comments_strings_and_tests_do_not_count_as_dependencies() {
    let files = [
        ("", "mod room; use std::fmt;"),
        ("room", "mod a; pub use a::A; mod b; pub use b::{B, c};\n#[cfg(test)]\nmod tests { use super::a::A; }"),
        ("room::a", "/// Unlike `super::B`.\npub struct A(char);\n#[cfg(test)]\nuse super::B;\nconst C: A = A('\\'');"),
        ("room::b", "use super::A;\npub struct B<'a>(&'a A);\npub fn c() -> &'static str { r#\"super::B \"q\" \"# }"),
    ];
    assert_eq!(cycles_of(&files), [""; 0]);
}

#[test]
fn dependencies_are_found_in_unusual_syntax() {
    let back = "pub const N: u8 = 1;\nfn b() { crate::a::f() }";
    let there = [
        "fn f() { for _ in 0..crate::b::N {} }",
        "fn f() { A { ..crate::b::N } }",
        "fn f() { x.0..=crate::b::N }",
        "use crate::b::*;",
        "use crate::c::N;",
    ];
    for a in there {
        let files = [("", "mod a; mod b;"), ("a", a), ("b", back), ("c", "pub use crate::b::*;")];
        assert_eq!(cycles_of(&files).len(), 1, "{a}");
    }
    let globs = [("", "mod a; mod b;"), ("a", "use crate::b::*;"), ("b", "use crate::a::*;")];
    assert_eq!(cycles_of(&globs).len(), 1, "each takes what the other has");
    let definition = "macro_rules! told { () => { crate::b::N } }";
    let macros = [("", "#[macro_use] mod a; mod b;"), ("a", definition), ("b", "const N: u8 = told!();")];
    assert_eq!(cycles_of(&macros).len(), 1, "a macro uses what it writes, and is used where it is called");
    let field = [("", ""), ("a", "fn f(x: X) { x.b::<N>() }\nuse crate::b;"), ("b", "fn g(x: X) { x.a.f() }")];
    assert_eq!(cycles_of(&field), [""; 0], "behind one dot stands what belongs to a value");
}
