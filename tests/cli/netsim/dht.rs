//! Tests the network measurements, random simulations and scripts of `netsim dht`.

use serde_json::{Value, json};

use super::{json_lines, sim};
use crate::common::{ProcessResult, eventually, netsim, run_with};
use crate::pool::terminal::Terminal;

fn script(text: &str) -> ProcessResult {
    let mut command = netsim();
    command.args(["dht", "--script", "-"]);
    run_with(command, text)
}

#[test]
fn simulated_lookups_give_same_figures_on_every_run() {
    let measure = || {
        let result = sim(&["dht", "--nodes", "60", "--dead", "0.3", "--lookups", "20", "--json"]).expect(0);
        let mut figures: Value = serde_json::from_str(&result.stdout).unwrap();
        for of_this_machine in ["join_seconds", "seconds", "memory_bytes"] {
            assert!(figures[of_this_machine].is_number(), "no {of_this_machine} in {figures}");
            figures.as_object_mut().unwrap().remove(of_this_machine);
        }
        figures
    };
    let figures = measure();
    assert_eq!((&figures["event"], &figures["gets"]), (&json!("network"), &json!(20)));
    assert!(figures["found"].as_u64().unwrap() >= 18, "{figures}");
    assert_eq!(figures, measure());
}

#[test]
fn long_measurement_draws_a_bar_on_a_terminal() {
    let terminal = Terminal::open(&std::env::temp_dir());
    terminal.send_keys("netsim dht --nodes 3000\n");
    eventually("a percentage above 0", || {
        terminal.wait_for("] joining nodes: ");
        Some(terminal.wait_for(" %")).filter(|percent| percent != "0 %").ok_or("0 %")
    });
    terminal.send_keys("\x03");
    terminal.wait_for("ready> ");
}

#[test]
#[ignore = "slow"]
fn long_measurement_logs_progress_to_a_pipe() {
    let terminal = Terminal::open(&std::env::temp_dir());
    terminal.send_keys("netsim dht --nodes 20 --idle 100000h 2>&1 >/dev/null | cat\n");
    assert!(!terminal.wait_for("measuring idle traffic: ").contains("[>"));
    terminal.send_keys("\x03");
    terminal.wait_for("ready> ");
}

#[test]
fn small_network_passes_all_checks_despite_faults() {
    let result = sim(&["dht", "--seeds", "0..2", "--nodes", "6", "--until", "20s"]).expect(0);
    assert!(
        result.stdout.starts_with("2 seeds: every property held") && result.stdout.contains("items stored"),
        "{}",
        result.stdout
    );
}

#[test]
fn unusable_node_count_is_rejected() {
    sim(&["dht", "--nodes", "4", "--dead", "0.9", "--liars", "0.9"])
        .expect(2)
        .expect_stderr(&["no working node is left"]);
    sim(&["dht", "--nodes", "1000", "--seeds", "0..3"])
        .expect(2)
        .expect_stderr(&["at most 99 nodes, not 1000", "--lookups"]);
}

#[test]
fn lookup_returns_latest_value_after_writer_crashes() {
    let text = "nodes 5 5:manner=read-only\nrun 5000\nput 2 fruit apple\nrun 2000\nput 3 fruit pear\nrun 2000\ncrash 3\n\
        get 5 fruit\nget 4 nothing\nrun 12000\nexpect 5 got=pear state=joined\nexpect 4 got=nothing keeps=fruit\nstate 3\n";
    let all = json_lines(&script(text).expect(0));
    let got = all.iter().find(|response| response["get"] == "fruit").unwrap();
    assert_eq!((&got["text"], &got["version"], &got["forged"]), (&json!("pear"), &json!(2), &json!(0)), "{got}");
    let none = all.iter().find(|response| response["get"] == "nothing").unwrap();
    assert_eq!((&none["ok"], &none["text"]), (&json!(false), &json!(null)), "{none}");
    assert_eq!(all.last().unwrap()["state"], "down");
}

#[test]
fn forged_value_is_detected() {
    let text = "nodes 6 2:manner=liar\nrun 5000\nput 3 a b\nrun 3000\nget 4 a\nrun 12000\nexpect 4 got=b\n";
    let all = json_lines(&script(text).expect(0));
    let got = all.iter().find(|response| response["get"] == "a").unwrap();
    assert_eq!(got["forged"], 1, "{got}");
}

#[test]
fn script_error_lists_valid_choices() {
    for (line, expected) in [
        ("restart 1 manner=odd", "unknown option 'manner=odd'. The options are manner=honest|read-only|liar"),
        ("put 1 name", "an argument is missing (usage: put N NAME TEXT)"),
        ("deliver 1 2 store", "The types are ping, find_node, "),
    ] {
        script(&format!("nodes 3\n{line}\n")).expect(2).expect_stderr(&["stdin, line 2", expected]);
    }
}
