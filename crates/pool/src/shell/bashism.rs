//! The kinds of syntax that bash has and `sh` may lack, each with a sample that tests `sh`.

use std::process::{Command, Stdio};

use super::scan::scan;

/// A script with one of these cannot work in a shell that lacks it.
const FATAL: [Bashism; 7] = [
    Bashism { name: "&>", probe: r#"[ -z "$(echo a &>/dev/null)" ]"# },
    Bashism { name: ">& FILE", probe: ": >&/dev/null" },
    Bashism { name: "|&", probe: ": |& :" },
    Bashism { name: "<<<", probe: ": <<< a" },
    Bashism { name: "<(..)", probe: ": <(:)" },
    Bashism { name: "function NAME", probe: "function f { :; }; f" },
    Bashism { name: "[[", probe: "[[ a ]]" },
];
/// These can be meant as text, or be guarded.
const DOUBTFUL: [Bashism; 12] = [
    Bashism { name: "an array", probe: "a=(b)" },
    Bashism { name: "${NAME/..} or ${NAME:N}", probe: "a=b; : ${a/b/c} ${a:1}" },
    Bashism { name: "((..))", probe: "((1))" },
    Bashism { name: "{a,b} or {1..3}", probe: "set -- {a,b}; [ $# = 2 ]" },
    Bashism { name: "$'..'", probe: "[ $'a' = a ]" },
    Bashism { name: "source", probe: "source /dev/null" },
    Bashism { name: "let", probe: "let 1" },
    Bashism { name: "declare, shopt, pushd or mapfile", probe: "declare a" },
    Bashism { name: "pipefail", probe: "set -o pipefail" },
    Bashism { name: "echo -e", probe: r#"[ "$(echo -e a)" = a ]"# },
    Bashism { name: "==", probe: "[ a == a ]" },
    Bashism { name: "$RANDOM", probe: r#"[ "$RANDOM" ]"# },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bashism {
    pub name: &'static str,
    probe: &'static str,
}

impl Bashism {
    /// Returns each kind that occurs in `script`, once.
    pub fn find(script: &[u8]) -> Vec<Self> {
        let script = scan(script);
        let mut names = script.bashisms;
        for command in &script.commands {
            names.push(match command.words.iter().map(|word| &word.text[..]).collect::<Vec<_>>()[..] {
                [b"[[", ..] => "[[",
                [b"source", ..] => "source",
                [b"let", ..] => "let",
                [b"declare" | b"shopt" | b"pushd" | b"mapfile", ..] => "declare, shopt, pushd or mapfile",
                [b"set", .., b"pipefail"] => "pipefail",
                [b"echo", b"-e" | b"-ne" | b"-en", ..] => "echo -e",
                [b"[" | b"test", _, b"==", ..] => "==",
                _ => continue,
            });
        }
        names.extend(script.variables.iter().any(|name| name == b"RANDOM").then_some("$RANDOM"));
        FATAL.into_iter().chain(DOUBTFUL).filter(|kind| names.contains(&kind.name)).collect()
    }

    pub fn is_fatal(self) -> bool {
        FATAL.contains(&self)
    }

    /// Runs a harmless example in the local `sh`, which can be dash, BusyBox or bash. Returns true if `sh` cannot be started.
    pub fn works_in_sh(self) -> bool {
        let mut sh = Command::new("sh");
        sh.args(["-c", self.probe]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        sh.status().map_or(true, |status| status.success())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_probe_is_recognised_and_works_in_bash() {
        for bashism @ Bashism { name, probe } in FATAL.into_iter().chain(DOUBTFUL) {
            assert_eq!(Bashism::find(probe.as_bytes()), [bashism]);
            let works = Command::new("bash").args(["-c", probe]).status().unwrap().success();
            assert!(works || (name == "|&" && !netbelt_os::IS_LINUX), "{probe}"); // macOS has bash 3.2
        }
    }

    #[test]
    fn quoted_and_portable_syntax_is_not_reported() {
        for script in [
            r#"echo '&>' "[[ <(" \&\> 2>&1 >&- # <<<"#,
            "a & > b; grep [[:alpha:]] ${x:-y} ${x%/*} $((1 << 2)); ((a) | b)",
            "cat <<E\na &> b {1,2}\nE\nawk '{print a,b}'; bash -c 'a |& b'",
        ] {
            assert_eq!(Bashism::find(script.as_bytes()), [], "{script}");
        }
    }
}
