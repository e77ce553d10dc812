//! Tests of `-h`, for all tools and subcommands.

use super::call;
use crate::common::{netbelt, run};

/// Returns what `netbelt WORDS FLAG` prints to a pipe, whose width is 100 columns.
fn help(words: &[String], flag: &str) -> String {
    let mut command = netbelt();
    command.args(words).arg(flag).env_remove("COLUMNS");
    run(command).expect(0).stdout
}

fn subcommands(help: &str) -> Vec<&str> {
    let rows = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names = rows.filter_map(|row| row.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !["", "help"].contains(name)).collect()
}

fn long_options(help: &str) -> Vec<&str> {
    let rows = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    rows.filter_map(|row| row.split([' ', '[', '.']).find(|word| word.starts_with("--"))).collect()
}

#[test]
fn every_command_fits_on_a_screen_and_points_to_the_long_help() {
    let mut pending = vec![Vec::new()];
    let mut count = 0;
    while let Some(words) = pending.pop() {
        let short = help(&words, "-h");
        let long = help(&words, "--help");
        assert!(short.lines().count() <= 40 && short.lines().all(|line| line.chars().count() <= 100), "{short}");
        assert!(short.ends_with(&format!("{} --help' for all options and details.\n", words.join(" "))), "{short}");
        assert_eq!(subcommands(&short), subcommands(&long));
        assert!(long_options(&short).contains(&"--json") && long_options(&long).contains(&"--color"), "{short}{long}");
        assert_eq!(short.contains("\nExample"), long.contains("\nExample"), "{short}");
        pending.extend(subcommands(&long).into_iter().map(|name| [&words[..], &[name.to_owned()]].concat()));
        count += 1;
    }
    assert!(count > 100, "only {count} commands were found");
}

#[test]
fn usual_options_come_first_and_long_help_has_the_others() {
    let short = call(&["worker-pool", "-k", "-h"]).expect(0).stdout;
    assert_eq!(long_options(&short)[..3], ["--workers", "--keep-order", "--timeout"]);
    assert!(!short.contains("--sshloginfile"), "{short}");
    for words in [&["worker-pool", "--help", "ls", "-h"][..], &["help", "worker-pool"]] {
        assert!(call(words).expect(0).stdout.contains("--sshloginfile"), "{words:?}");
    }
    assert_eq!(call(&["worker-pool", "echo", "-h", ":::", "a"]).expect(0).stdout, "-h a\n");
    assert_eq!(call(&["raft-ctl"]).expect(2).stderr, call(&["raft-ctl", "-h"]).stdout);
}
