//! Checks that the first commands of a user need nothing that macOS lacks. shellcheck checks that the syntax is that of POSIX.

use std::fs;
use std::path::Path;

use regex::bytes::{Regex, RegexBuilder};

/// The scripts, by the start of their names, that are for Linux.
const LINUX_SCRIPTS: [&str; 15] = [
    "chaos",
    "check",
    "dht-nat",
    "docker-",
    "elsewhere",
    "fuzz",
    "macos",
    "mutants",
    "notices",
    "pgo",
    "play",
    "portable",
    "release",
    "seeds",
    "static",
];
const PAGES: [&str; 4] =
    ["README.md", "docs/dht-in-five-minutes.md", "docs/raft-in-five-minutes.md", "docs/bully-in-five-minutes.md"];
/// Ends a line that macOS does not reach, or whose failure the script handles.
const EXCUSE: &str = "# optional";

/// Patterns for what macOS lacks, each with an example.
const MISSING: [(&str, &str); 12] = [
    (
        r"\b(setsid|nproc|factor|flock|shuf|tac|stdbuf|taskset|unshare|setpriv|realpath|sha\d+sum|md5sum)\b",
        "-j $(nproc)",
    ),
    (r#"(^|[ ('])timeout ["$\d-]"#, "x=$(timeout 5 true)"),
    (r"/proc\b|/sys/|/dev/(shm|full)", "cat /proc/uptime"),
    (r"\bdate (\S*%\d?N|-d)", "date +%s%3N"),
    (r"\b(sed -[a-zE]*[iz]|xargs -[rd]|grep -\w*P|stat -c|readlink -f|du -\w*b|install -D|head -[nc] -)", "sed -i p x"),
    (r"\b(cp|cut|date|env|head|ln|ls|mktemp|mv|rm|sed|tail|wc) --[a-z]", "mktemp --directory"),
    (r"\bfind .* -(printf|executable)", "find . -printf %p"),
    (r#"\b(sed|grep)( -[a-z]+)* ('[^']*|"(\\"|[^"])*)\\[|+?tnsw]"#, r"sed 's/ /\t/'"),
    (r"\b127\.(0\.0\.([2-9$]|1\d)|0\.[1-9]|[1-9])", "--listen 127.0.0.2:1"),
    // BSD's wc pads its numbers.
    (r#"\bwc -[lcw][^)|]*\)" !?= "#, r#"[ "$(wc -l <x)" = 1 ]"#),
    // bash 3.2 ends the substitution at the first pattern.
    (r"\$\( *case ", "$(case x in x) ;; esac)"),
    (r"\becho -[ne] ", "echo -n x"),
];

fn compile((pattern, example): (&str, &str)) -> Regex {
    let regex = RegexBuilder::new(pattern).unicode(false).build().unwrap();
    assert!(regex.is_match(example.as_bytes()), "{pattern} misses {example}");
    regex
}

#[test]
fn scripts_and_first_pages_use_only_what_macos_has() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let patterns = MISSING.map(compile);
    let scripts = ["scripts", "scripts/checks", "scripts/generate"]
        .into_iter()
        .flat_map(|dir| fs::read_dir(root.join(dir)).unwrap().map(move |entry| (dir, entry.unwrap().file_name())))
        .map(|(dir, name)| (dir, name.into_string().unwrap()))
        .filter(|(_, name)| name.ends_with(".sh") && !LINUX_SCRIPTS.iter().any(|start| name.starts_with(start)))
        .map(|(dir, name)| format!("{dir}/{name}"));
    let mut found = Vec::new();
    for file in scripts.chain(PAGES.map(String::from)) {
        for (number, line) in (1..).zip(fs::read_to_string(root.join(&file)).unwrap().lines()) {
            let is_code = if file.ends_with(".md") { line.starts_with("    ") } else { !line.trim().starts_with('#') };
            if is_code && !line.ends_with(EXCUSE) && patterns.iter().any(|pattern| pattern.is_match(line.as_bytes())) {
                found.push(format!("{file}:{number}: {line}"));
            }
        }
    }
    assert!(
        found.is_empty(),
        "macOS lacks these. Replace them, or add a fallback and `{EXCUSE}`:\n{}",
        found.join("\n")
    );
}
