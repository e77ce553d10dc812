//! Replays the command lines of `released.txt`, which earlier releases accepted.

use super::*;
use crate::common::{program_dir, write_script};

/// `serve OPTIONS` starts a `tcp-echo serve` at `$addr`, which ends with the line.
const SERVE: &str = r#"serve() {
    mkfifo ready; tcp-echo serve -q --listen 127.0.0.1:0 "$@" >ready 2>/dev/null &
    trap "kill $!" EXIT; exec 3<ready; read -r _ _ _ addr <&3
}"#;

#[test]
fn command_line_of_a_release_keeps_its_result() {
    let lines: Vec<_> =
        include_str!("released.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    // The system's echo may choose its function by its name, so a link to it would not work.
    let programs = program_dir();
    let echo = programs.path().join("echo");
    write_script(&echo, "#!/bin/sh\necho \"$@\"\n");
    let prelude = format!("{SERVE}\necho='{}'", echo.display());
    let mut reports = Vec::new();
    let mut all = 0;
    let mut wrong_results = 0;
    for entry in lines.chunk_by(|_, next| !next.starts_with("$ ")) {
        let marked = |mark| entry.iter().find_map(|line| line.strip_prefix(mark));
        let printed = entry[1..].iter().filter(|line| !line.starts_with("! ") && !line.starts_with("? "));
        let stdout: String = printed.flat_map(|line| [line, "\n"]).collect();
        let code = marked("? ").map_or(0, |code| code.parse().unwrap());
        let result = run_line(tempfile::tempdir().unwrap().path(), &format!("{prelude}\n{}", marked("$ ").unwrap()));
        let stderr = without_warning(&result.stderr);
        let messages = || entry.iter().filter_map(|line| line.strip_prefix("! "));
        let has_messages = messages().all(|text| stderr.contains(text))
            && stderr.lines().all(|line| line.starts_with("  ") || messages().any(|text| line.contains(text)));
        let has_result = result.stdout == stdout && result.code == Some(code);
        all += 1;
        wrong_results += usize::from(!has_result);
        if !has_result || !has_messages {
            reports.push(format!("{}\n{result:?}", entry.join("\n")));
        }
    }
    eprintln!(
        "{all} lines: {wrong_results} with another result, {} with only another stderr",
        reports.len() - wrong_results
    );
    assert!(reports.is_empty(), "{}", reports.join("\n\n"));
}
