use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::IgnoreRules;
use crate::folder::testing::skip;
use crate::folder::{Disk, FileSystem};
use crate::merge::RelPath;
use crate::sim::disk::{Quirks, SimDisk};
use crate::sim::net::path;

fn disk_with(files: &[(&str, &[u8])]) -> SimDisk {
    let disk = SimDisk::new(Quirks::default());
    disk.make_directory(&IgnoreRules::local_level(), 0o700).unwrap();
    disk.make_directory(&path("d"), 0o755).unwrap();
    for (name, text) in files {
        let at = name.strip_prefix(".sync/").map_or_else(|| path(name), RelPath::private);
        match text.strip_prefix(b"-> ") {
            Some(target) => disk.make_symlink(&at, target).unwrap(),
            None => disk.write_at(&disk.create(&at).unwrap(), text, 0).unwrap(),
        }
    }
    disk
}

/// Returns those of the space-separated file `names` that are ignored.
fn ignored(files: &[(&str, &[u8])], names: &str) -> String {
    let (rules, _) = IgnoreRules::read(&disk_with(files)).unwrap();
    names.split(' ').filter(|name| rules.is_ignored(&path(name), false)).collect::<Vec<_>>().join(" ")
}

#[test]
fn local_rules_override_shared_rules_and_are_named() {
    let disk = disk_with(&[(".syncignore", b"*.o\n.*\n!a.iso"), (".sync/ignore", b"*.iso\n!important.o")]);
    let (rules, _) = IgnoreRules::read(&disk).unwrap();
    assert_eq!(rules.why(&path("a.iso"), false), Some(("*.iso", Path::new(".sync/ignore"))));
    assert_eq!(rules.why(&path("d/a.o"), false), Some(("*.o", Path::new(".syncignore"))));
    assert!(["important.o", ".syncignore", "d/.syncignore"].iter().all(|name| !rules.is_ignored(&path(name), false)));
}

#[test]
fn rules_apply_in_every_encoding_and_line_end() {
    let text = "*.o\r\n.env\r\nschlüssel\r\n";
    let wide = |bom: &str, unit: fn(u16) -> [u8; 2]| format!("{bom}{text}").encode_utf16().flat_map(unit).collect();
    let forms: [Vec<u8>; _] = [
        text.into(),
        format!("\u{feff}{text}").into(),
        text.replace('\n', "").into(),
        "*.o \t\n\u{feff}.env\r\u{feff}schlüssel".into(),
        [b"# caf\xe9\n", text.as_bytes()].concat(),
        wide("\u{feff}", u16::to_le_bytes),
        wide("\u{feff}", u16::to_be_bytes),
    ];
    for doubtful in [wide("", u16::to_le_bytes), text.chars().map(|char| char as u8).collect()] {
        assert!(super::text::decode(&doubtful).is_err(), "{doubtful:?}");
    }
    for form in forms {
        assert_eq!(ignored(&[(".syncignore", &form)], "a.o a .env schlüssel"), "a.o .env schlüssel", "{form:?}");
    }
    assert_eq!(ignored(&[(".syncignore", b"Icon\r\r\nBild[\r]\n")], "Icon Icon\r Bild\r"), "Icon\r Bild\r");
    assert_eq!(ignored(&[(".syncignore", b"*.{o,a}\nb[")], "x.o x.a x.c b["), "x.o x.a b[");
}

#[test]
fn braces_are_literal_unless_they_contain_a_comma() {
    for (rule, expected) in [
        ("*.py{}", "a.py{}"),
        ("{*}", "{a} {a,b}"),
        ("{a}", "{a}"),
        ("{a,b}", "a b {a,b}"),
        ("{b,{a}}", "b {a}"),
        ("{{a,b}}", "{a}"),
        ("{a,b}.py{}", "a.py{}"),
        ("a.py{,c}", "a.py a.pyc"),
        (r"\{a,b}", "{a,b}"),
        (r"{a\,b}", "{a,b}"),
    ] {
        assert_eq!(ignored(&[(".syncignore", rule.as_bytes())], "a b a.py a.pyc a.py{} {a} {a,b}"), expected, "{rule}");
    }
}

#[test]
fn links_and_conflict_copies_provide_rules() {
    let files: [(&str, &[u8]); 5] = [
        (".syncignore", b"-> .gitignore"),
        (".gitignore", b".*\n!b"),
        (".gitignore.sync-conflict-1a2b3c4d-5e6f7a8", b"b"),
        ("d/.syncignore", b"/c"),
        ("d/.syncignore.sync-conflict-1a2b3c4d-5e6f7a8", b"e"),
    ];
    assert_eq!(ignored(&files, ".env .gitignore b c d/c d/e e"), ".env b d/c d/e");
}

#[test]
fn rules_of_git_apply_in_a_repository_only_if_they_name_it() {
    let rules = b"*.idx\ntags\n.git/hooks\n";
    let names = "a.idx tags/a .git/a.idx .git/refs/tags/v1 d/.git/a.idx .git/hooks/a";
    let linked: [(&str, &[u8]); 2] = [(".syncignore", b"-> .gitignore"), (".gitignore", rules)];
    assert_eq!(ignored(&linked, names), "a.idx tags/a .git/hooks/a");
    assert_eq!(ignored(&[(".syncignore", rules)], names), names);
}

#[test]
fn included_files_of_git_apply_at_every_depth_and_yield_to_own_rules() {
    let names = "a.o dist d/a.o d/keep.o d/key key .git/a.o .gitignore d/.gitignore";
    let with = |own: (&str, &[u8])| {
        ignored(&[own, (".gitignore", b"*.o\ndist"), ("d/.gitignore", b".*\nkey\n!keep.o")], names)
    };
    assert_eq!(with((".syncignore", b"#include .gitignore\r\n!dist")), "a.o d/a.o d/key");
    assert_eq!(with((".sync/ignore", b"#include .gitignore")), "a.o dist d/a.o d/key");
    assert_eq!(with(("d/.syncignore", b"#include .gitignore")), "d/key");
    assert_eq!(with((".syncignore", b"# include .gitignore")), "");
}

#[test]
fn addition_keeps_the_order_of_negations_unless_the_user_has_edited_the_end() {
    let addition = |text: &str, lines: &str| {
        let lines = Vec::from_iter(lines.split(' ').map(str::to_owned));
        let disk = disk_with(&[(".syncignore", text.as_bytes())]);
        IgnoreRules::addition(&disk, &path(".syncignore"), &lines).map(|bytes| String::from_utf8(bytes).unwrap())
    };
    assert_eq!(addition("a\n!b\nc\n", "a new !b c").unwrap(), "new\n!b\nc\n");
    assert_eq!(addition("a\n!b\nc\nsecret\n", "a new !b c").unwrap(), "new\n");
    assert_eq!(addition("!a\na\n", "!a a").unwrap(), "");
    assert!(addition(&"#".repeat(256 << 10), "a").unwrap_err().to_string().contains("256 KiB"));
}

#[test]
fn addition_has_the_lines_that_are_not_in_force() {
    let addition = |text: &[u8]| {
        let addition = IgnoreRules::addition(
            &disk_with(&[(".syncignore", text)]),
            &path(".syncignore"),
            &["a".into(), "b".into()],
        );
        addition.map_or_else(|error| error.to_string(), |bytes| String::from_utf8(bytes).unwrap())
    };
    assert_eq!([&b""[..], b"b\r\na", b"a", b"a\nb\n!a\n"].map(addition), ["a\nb\n", "", "\nb\n", "a\n"]);
    assert!(addition(b"\xff\xfec\0").contains("UTF-8"));
    assert!(addition(b"-> .gitignore").contains("#include .gitignore"));
}

#[test]
fn copies_of_ignored_file_are_ignored() {
    let copies = "key.sync-conflict-1a2b3c4d-5e6f7a8.pem key.pem~ .env.bak .key.pem.swp #key.pem# d/.env.swp .env.tmp .key.pem.tmp";
    assert_eq!(ignored(&[(".syncignore", b"key.pem\n.env")], &format!("{copies} other~")), copies);
}

#[test]
fn backup_omits_the_copies_of_a_secret_but_no_document() {
    let secrets = ".env~ .env.swn .env.swx .env.~1~ .env.~12~ .env.~HEAD~ ..env.un~ ..env.kate-swp #.env# .#.env .env___jb_old___ \
                   .env.bak~ .env.bak.swp secrets~/a secrets.~2~/a d/conf~/key d/key~ d/.key.swp .goutputstream-A1B2C3 \
                   .sync-peer-restore.tmp~";
    let documents = "a~ Live~/a ~$a #1# .a.swp .DS_Store d/conf~/a d/key.bak";
    let files: [(&str, &[u8]); 3] = [
        (".sync/ignore", IgnoreRules::DEFAULTS.as_bytes()),
        (".sync/pinned", IgnoreRules::BACKUP.as_bytes()),
        (".syncignore", b"!d/*\n.env\nsecrets/\n/d/conf/key\nkey\n!key.bak\n!/d/conf~/a"),
    ];
    assert_eq!(ignored(&files, &format!("{secrets} {documents}")), secrets);
    let copies = "d/conf~/key~ d/conf~/.key.swp";
    assert_eq!(ignored(&[files[0], files[1], (".syncignore", b"/d/conf/key")], copies), copies);
    assert_eq!(ignored(&[files[0], (".syncignore", b"/d/conf/key")], "d/conf~/key d/conf~/a"), "d/conf~/key");
}

#[test]
fn default_rules_match_only_files_but_the_same_rule_of_a_user_stays() {
    let names = "a~ Live~/a #1#/a .a.swp key";
    let with = |text: &str, pinned: &str| {
        ignored(&[(".sync/ignore", text.as_bytes()), (".sync/pinned", pinned.as_bytes())], names)
    };
    let edited = IgnoreRules::DEFAULTS.replace(".#*\n", "") + "key\n";
    assert_eq!([with(&edited, ""), with(&edited, IgnoreRules::BACKUP)], ["a~ .a.swp key", "key"]);
    for own in [format!("{}*~\n", IgnoreRules::DEFAULTS), "*~\n".to_owned()] {
        assert_eq!(with(&own, IgnoreRules::BACKUP), "a~ Live~/a");
    }
}

#[test]
fn unreadable_rules_are_an_error_that_names_the_file() {
    for (text, why) in [
        (&vec![b'a'; 256 * 1024 + 1][..], "at most 262144"),
        (b"*.o\n.\0e\0n\0v\0\r\0\n\0", "not text"),
        (b"\xff\xfea\0\n\0x.env\n", "not text"),
        (b"\xff\xfe\0\0a\0\0\0", "not text"),
        (b"-> missing", "links to d/missing"),
        (b"-> ../../outside", "relative link"),
        (b"-> /etc/ignore", "relative link"),
        (b"-> .syncignore", "chain"),
    ] {
        let error = IgnoreRules::read(&disk_with(&[("d/.syncignore", text)])).unwrap_err().to_string();
        assert!(error.starts_with("d/.syncignore: ") && error.contains(why), "{error}");
    }
}

fn rules() -> impl Strategy<Value = Vec<u8>> {
    let parts: Vec<&[u8]> = [
        "a",
        "b",
        "ab",
        "d",
        "d/",
        "/",
        "*",
        "*",
        "**",
        "**/",
        "/**",
        "?",
        "[ab]",
        "[!a]",
        "[^b]",
        "[a-c]",
        "[]a]",
        "[z-a]",
        "[[:digit:]]",
        ".c",
        "1",
        "\\*",
        "\\ ",
        " ",
        "\\!",
        "\\#",
        "#",
        "!",
        "ä",
        "{",
        "}",
        "{}",
        "{a}",
        "{*}",
        "\\{a,b\\}",
    ]
    .map(str::as_bytes)
    .into_iter()
    .collect();
    let line = (select(vec![&b""[..], b"", b"", b"!"]), prop::collection::vec(select(parts), 1..4));
    let line = line.prop_map(|(start, parts)| [start, &parts.concat(), b"\n"].concat());
    prop::collection::vec(line, 0..5).prop_map(|lines| lines.concat())
}

/// `NETBELT_SEEDS` sets the number of generated sets of rules.
#[test]
#[ignore = "slow"]
fn generated_rules_match_as_in_git() {
    let place = tempfile::tempdir().unwrap();
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.arg("-C").arg(place.path()).args(["-c", "core.excludesFile=/dev/null"]).args(arguments);
        git.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
    };
    let Ok(mut init) = git(&["init", "-q"]) else {
        return skip("git");
    };
    assert!(init.wait().unwrap().success());
    let disk = Disk::open(place.path()).unwrap();
    let mut paths = Vec::new();
    for directory in ["", "d", "d/d", "d/ab", "ab", "ab/d"] {
        let directory = if directory.is_empty() { RelPath::root() } else { path(directory) };
        if !directory.is_root() {
            disk.make_directory(&directory, 0o755).unwrap();
            paths.push((directory.clone(), true));
        }
        for name in ["a", "b", "z", "a.c", "a1", "*", "a ", " a", "!a", "#", "]", "ä", "{a}", "a{}", "{a,b}"]
            .map(str::as_bytes)
            .into_iter()
            .chain([&b"\xff"[..]])
        {
            drop(disk.create(&directory.join(name).unwrap()).unwrap());
            paths.push((directory.join(name).unwrap(), false));
        }
    }
    let cases = std::env::var("NETBELT_SEEDS").map_or(300, |text| text.parse().unwrap());
    let config =
        ProptestConfig { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() };
    proptest!(config, |(top in rules(), nested in rules())| {
        for name in [".gitignore", ".syncignore"] {
            std::fs::write(place.path().join(name), &top).unwrap();
            std::fs::write(place.path().join("d").join(name), &nested).unwrap();
        }
        let mut check = git(&["check-ignore", "--stdin", "-z"]).unwrap();
        let input: Vec<u8> = paths.iter().flat_map(|(path, _)| [b"./", path.as_bytes(), b"\0"].concat()).collect();
        check.stdin.take().unwrap().write_all(&input).unwrap();
        let output = check.wait_with_output().unwrap().stdout;
        let theirs: BTreeSet<_> = output.split(|byte| *byte == 0).filter_map(|path| path.strip_prefix(b"./")).collect();
        let (rules, _) = IgnoreRules::read(&disk).unwrap();
        for (path, is_directory) in &paths {
            let top = top.escape_ascii();
            let nested = nested.escape_ascii();
            prop_assert_eq!(rules.is_ignored(path, *is_directory), theirs.contains(path.as_bytes()), "{} with {} and {}", path, top, nested);
        }
    });
}

#[test]
fn earlier_defaults_of_a_backup_cover_directories() {
    let was_default = |path: &str| IgnoreRules::was_default(&RelPath::new(path.to_owned()).unwrap());
    assert_eq!(["a~", "Album ~Live~/song", "Album/song"].map(was_default), [true, true, false]);
}
