//! Tests `netsim draw`, which turns traces into pictures.

use std::fs;
use std::path::Path;

use super::sim;
use crate::common::{netsim, run_with};

/// Runs the script `text`, writes its trace into `dir`, and returns the path of the trace.
fn trace(dir: &Path, text: &str) -> String {
    let path = dir.join("trace.jsonl").to_str().unwrap().to_owned();
    let mut command = netsim();
    command.args(["raft", "--script", "-", "--trace", &path]);
    run_with(command, text).expect(0);
    path
}

#[test]
fn picture_shows_script_lines_roles_and_messages() {
    let dir = tempfile::tempdir().unwrap();
    let path = trace(dir.path(), "nodes 3\nfire 1 election\ndeliver all\ncrash 2\npropose 1 <x>&\ndeliver all\n");
    let svg = sim(&["draw", &path, "--title", "A & B"]).expect(0).stdout;
    assert!(svg.starts_with("<svg xmlns=") && svg.ends_with("</svg>\n"));
    for part in [
        "A &amp; B",
        "leader, term 1",
        "fire 1 election",
        "append_entries from n1 to n3, term 1: 2 &lt;x&gt;&amp;",
        "the receiver is down",
        "n3: committed up to 1",
        ">crash<",
    ] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert!(!svg.contains("<script"));
}

#[test]
fn picture_can_start_at_given_script_line() {
    let dir = tempfile::tempdir().unwrap();
    let path = trace(dir.path(), "nodes 3\nfire 1 election\ndeliver all\npropose 1 x\ndeliver all\n");
    let svg = sim(&["draw", &path, "--from", "4"]).expect(0).stdout;
    assert!(svg.contains("propose 1 x") && !svg.contains("fire 1 election"), "{svg}");
    sim(&["draw", &path, "--from", "9"]).expect(2).expect_stderr(&["no line 9"]);
    sim(&["draw", &path, "--from", "1s"]).expect(2).expect_stderr(&["lines of it"]);
}

#[test]
fn picture_says_if_part_of_trace_is_left_out() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run.jsonl").to_str().unwrap().to_owned();
    sim(&["raft", "--seed", "5", "--until", "3s", "--trace", &path]).expect(0);
    let svg = sim(&["draw", &path, "--from", "0s"]).expect(0).stdout;
    assert!(svg.contains("Left out: ") && svg.len() < 300_000, "{} bytes", svg.len());
    let part = sim(&["draw", &path, "--from", "160ms", "--to", "260ms"]).expect(0).stdout;
    assert!(!part.contains("Left out: ") && part.contains("200 ms"), "{part}");
}

/// Runs the script `text` and returns the picture of its trace.
fn picture(text: &str, arguments: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let path = trace(dir.path(), text);
    sim(&[&["draw", &path], arguments].concat()).expect(0).stdout
}

const SPLIT: &str = "nodes 4 prevote=off\nfire 1 election\nfire 4 election\ndeliver 1 2\ndeliver 4 3\ndeliver all\n";

#[test]
fn picture_distinguishes_granted_and_rejected_votes() {
    let svg = picture(SPLIT, &[]);
    for part in ["url(#Vote)", "url(#Voteno)", ">yes</text>", ">no</text>", ">2/4<", ">granted<", ">refused<"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert_eq!(svg.matches("n1: 2 votes of 4").count(), 1, "{svg}");
    assert!(!svg.contains("3/4"), "a vote that was refused is not counted: {svg}");
}

#[test]
fn picture_distinguishes_pre_vote_from_election() {
    let svg = picture("nodes 3\nfire 1 election\ndeliver 1 2\ndeliver 2 1\ndeliver all\n", &[]);
    for part in ["n1: asks for pre-votes, term 0", "n1: candidate: asks for votes, term 1", "n1: 2 pre-votes of 3"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
}

#[test]
fn raft_log_is_drawn_only_if_it_is_short() {
    let repaired = "nodes 3 prevote=off checkquorum=off\nfire 1 election\ndeliver all\npropose 1 lost\ndrop all\ncrash 1\n\
        fire 2 election\ndeliver all\npropose 2 kept\ndeliver all\nrestart 1\nfire 2 heartbeat\ndeliver all\n";
    let svg = picture(repaired, &[]);
    for part in ["n1: entry 2 of term 1 lost", "n1: entry 2 of term 2 ", "n1: entry 3 of term 2 kept", ">log</text>"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    let compacted = "nodes 1\nfire 1 election\npropose 1 a\nsnapshot 1\npropose 1 b\n";
    let svg = picture(compacted, &[]);
    assert!(svg.contains("a snapshot in place of the entries up to 2") && svg.contains("entry 3 of term 1 b"), "{svg}");
    let many = format!("nodes 1\nfire 1 election\n{}", "propose 1 x\n".repeat(12));
    assert!(!picture(&many, &[]).contains(">log</text>"), "a long log would be a smear");
}

#[test]
fn wiped_node_is_drawn_as_follower_in_term_0() {
    let svg = picture("nodes 3 prevote=off\nfire 1 election\ndeliver all\nwipe 2\nelapse 1\n", &[]);
    for part in [">wiped<", "n2: follower, term 0</title></rect>\n<rect", "n2 loses its disk"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert!(!svg.contains(">crash<") && !svg.contains(">down<"), "one sign is enough: {svg}");
}

#[test]
fn legend_explains_symbols_in_picture() {
    let svg = picture("nodes 3 prevote=off\nfire 1 election\ndeliver all\npropose 1 x\ndeliver all\n", &[]);
    for part in [
        "votes it has, with its own",
        "committed up to this index",
        "entries, with their index<tspan class=\"f-soft\"> ×4<",
        "entry of that term, committed",
        "vote<tspan class=\"f-soft\"> ×4</tspan>",
    ] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
}

#[test]
fn picture_widens_to_fit_long_labels() {
    let width = |svg: &str| -> f64 {
        let from = svg.find(" width=\"").unwrap() + 8;
        svg[from..].split('"').next().unwrap().parse().unwrap()
    };
    let election = "nodes 3\nfire 1 election\ndeliver all\n";
    let short = picture(&format!("{election}propose 1 x\n"), &[]);
    let line = "propose 1 a command of some forty letters it is";
    let svg = picture(&format!("{election}{line}\n"), &[]);
    assert!(svg.contains(&format!(">{line}<title>")), "{svg}");
    assert!(width(&svg) > width(&short) + 100.0, "{} beside {}", width(&svg), width(&short));
}

#[test]
fn broadcast_arrows_end_in_same_column() {
    let svg = picture("nodes 3 prevote=off\nfire 1 election\ndeliver all\n", &[]);
    let arrives = |message: &str| {
        let arrow = svg.lines().find(|line| line.contains(&format!("<title>{message}, "))).unwrap();
        let end = arrow.split('L').nth(1).unwrap();
        end.split(' ').next().unwrap().parse::<f64>().unwrap()
    };
    assert_eq!(arrives("request_vote from n1 to n2"), arrives("request_vote from n1 to n3"));
    assert!(arrives("request_vote_reply from n2 to n1") > arrives("request_vote from n1 to n2"));
    assert!(arrives("request_vote_reply from n3 to n1") > arrives("request_vote_reply from n2 to n1"));
}

#[test]
fn colour_theme_follows_browser_setting_by_default() {
    let light = ".f-paper{fill:#ffffff}";
    let dark = ".f-paper{fill:#0d1117}";
    let both = picture(SPLIT, &[]);
    assert!(both.contains(light) && both.contains(dark) && both.contains("prefers-color-scheme:dark"), "{both}");
    let only = picture(SPLIT, &["--theme", "light"]);
    assert!(only.contains(light) && !only.contains(dark) && !only.contains("prefers-color-scheme"), "{only}");
    let only = picture(SPLIT, &["--theme", "dark"]);
    assert!(only.contains(dark) && !only.contains(light), "{only}");
}

#[test]
fn isolated_nodes_are_drawn_in_one_box() {
    let svg = picture("nodes 5\nisolate 1 2\nfire 1 election\nheal\nisolate 4\nelapse 1\n", &[]);
    for part in ["cut off: n1, n2<", "cut off: n4<"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert!(!svg.contains("from n1 to n3 is cut<"), "the frame says it");
    assert!(picture("nodes 3\ncut 1 2\nelapse 1\n", &[]).contains("the link from n1 to n2 is cut<"));
}

#[test]
fn picture_shows_busiest_period_if_trace_has_no_faults() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run.jsonl").to_str().unwrap().to_owned();
    sim(&["raft", "--seed", "4", "--until", "3s", "--faults", "none", "--trace", &path]).expect(0);
    let svg = sim(&["draw", &path]).expect(0).stdout;
    for part in ["most happens here", "leader, t", "votes it has"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    let arrows = svg.matches("clip-path=").count();
    assert!((10..=150).contains(&arrows), "{arrows} arrows");
}

#[test]
fn picture_uses_names_from_trace_if_protocol_is_unknown() {
    let svg = picture_of_trace(
        r#"{"event":"start","id":1,"time_us":0}
{"event":"start","id":2,"time_us":0}
{"event":"role","id":1,"state":"coordinator","round":4,"time_us":5000}
{"event":"send","msg":1,"from":1,"to":2,"type":"victory","round":4,"time_us":8000}
{"event":"deliver","msg":1,"time_us":9000}
{"event":"view","id":2,"seen":"<a>","time_us":9500}
{"event":"heal","time_us":20000}
"#,
    );
    for part in [
        "n1: coordinator, round 4",
        ">coordinator<tspan",
        "n2: up<",
        "victory from n1 to n2: round 4",
        ">victory<tspan",
        "n2: view: seen &lt;a&gt;",
    ] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert!(!svg.contains("term 0") && !svg.contains(">follower<"), "Raft's words are Raft's: {svg}");
}

/// Returns the picture of a two-node trace that consists of a header and `lines`.
fn picture_of_trace(lines: &str) -> String {
    let mut command = netsim();
    command.args(["draw", "-", "--heartbeats"]);
    let header = r#"{"event":"trace","nodes":2,"axis":"time_us"}"#;
    run_with(command, format!("{header}\n{lines}")).expect(0).stdout
}

#[test]
fn node_is_drawn_as_running_if_its_role_is_unknown() {
    let svg = picture_of_trace(
        r#"{"event":"start","id":1,"time_us":0}
{"event":"start","id":2,"time_us":0}
{"event":"table","id":1,"peers":3,"time_us":5000}
{"event":"crash","id":2,"time_us":8000}
{"event":"start","id":2,"time_us":9000}
{"event":"heal","time_us":20000}
"#,
    );
    for part in ["n1: up<", "n2: up<", "n2: down<", "n1: table: peers 3"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert!(!svg.contains("term 0") && !svg.contains("follower<"), "nobody told a term: {svg}");
}

#[test]
fn picture_does_not_apply_raft_labels_to_other_protocols() {
    let svg = picture_of_trace(
        r#"{"event":"role","id":1,"state":"primary","term":4,"time_us":0}
{"event":"state","id":1,"largest":7,"time_us":1000}
{"event":"commit","id":1,"of":"x","time_us":2000}
{"event":"log","id":2,"bytes":9,"time_us":3000}
{"event":"send","msg":1,"from":1,"to":2,"type":"heartbeat","term":4,"round":2,"time_us":4000}
{"event":"deliver","msg":1,"term":4,"time_us":5000}
{"event":"heal","time_us":20000}
"#,
    );
    for part in [
        "n1: primary, term 4",
        "n1: state: largest 7",
        "n1: commit: of x",
        "n2: log: bytes 9",
        "heartbeat from n1 to n2: ",
        "round 2",
        ">heartbeat<tspan",
    ] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert!(!svg.contains("forwarded write"), "{svg}");
}

#[test]
fn legend_counts_heartbeat_replies_as_heartbeats() {
    let svg = picture_of_trace(
        r#"{"event":"role","id":1,"state":"leader","term":1,"voters":2,"time_us":0}
{"event":"role","id":2,"state":"follower","term":1,"voters":2,"time_us":0}
{"event":"send","msg":1,"from":1,"to":2,"type":"heartbeat","term":1,"time_us":1000}
{"event":"deliver","msg":1,"term":1,"time_us":2000}
{"event":"send","msg":2,"from":2,"to":1,"type":"heartbeat_reply","term":1,"time_us":2000}
{"event":"deliver","msg":2,"term":1,"time_us":3000}
{"event":"heal","time_us":20000}
"#,
    );
    assert!(svg.contains(">heartbeat<tspan class=\"f-soft\"> ×2<"), "{svg}");
    assert!(!svg.contains("forwarded"), "{svg}");
}

/// Without a range check, node id 0 would cause a panic, and an id of one million would need gigabytes of memory.
#[test]
fn node_id_out_of_range_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for bad in [
        r#""event":"role","id":0,"state":"up""#,
        r#""event":"start","id":1000000"#,
        r#""event":"send","msg":1,"from":1,"to":10001,"type":"x""#,
    ] {
        let header = r#"{"event":"trace","nodes":2,"axis":"time_us"}"#;
        let trace = format!("{header}\n{{\"time_us\":0,\"step\":0,{bad}}}\n");
        let path = dir.path().join("bad.jsonl");
        fs::write(&path, trace).unwrap();
        sim(&["draw", path.to_str().unwrap()]).expect(2).expect_stderr(&["line 2", "1 to 10000"]);
    }
}

#[test]
fn invalid_trace_file_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for (text, expected) in
        [("", "nothing happens"), ("hello\n", "line 1"), ("{\"event\":\"send\"}\n", "the first line is neither")]
    {
        let path = dir.path().join("bad.jsonl");
        fs::write(&path, text).unwrap();
        sim(&["draw", path.to_str().unwrap()]).expect(2).expect_stderr(&["not a trace", expected]);
    }
    sim(&["draw", "/nonexistent.jsonl"]).expect(2).expect_stderr(&["/nonexistent.jsonl"]);
}

#[test]
fn routine_heartbeats_are_hidden_by_default() {
    let beats = "nodes 3 prevote=off\nfire 1 election\ndeliver all\npropose 1 x\ndeliver all\nfire 1 heartbeat\ndeliver all\n\
        fire 1 heartbeat\ndeliver all\n";
    let few = picture(beats, &[]);
    let all = picture(beats, &["--heartbeats"]);
    let count = |svg: &str| svg.matches("<title>append_entries from n1 to n2, term 1</title>").count();
    assert_eq!((count(&few), count(&all)), (1, 2), "the first one tells what is committed: {few}");
    assert!(few.contains("Not shown: 2 heartbeats") && !all.contains("Not shown"), "{few}");
}

#[test]
fn only_committed_write_is_drawn_as_acknowledged() {
    let cut = "nodes 3 prevote=off checkquorum=off\nfire 1 election\ndeliver all\npropose 1 kept\ndeliver all\nisolate 1\n\
        propose 1 lost\nfire 2 election\ndeliver all\nheal\nfire 2 heartbeat\ndeliver all\n";
    let svg = picture(cut, &[]);
    for part in ["n1: kept is to be written<", "n1: kept is written<", "n1: lost is to be written<"] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    assert!(!svg.contains("n1: lost is written<"), "{svg}");
}

#[test]
fn example_picture_is_at_most_900_pixels_wide() {
    let script = |name: &str| {
        fs::read_to_string(format!("{}/docs/scenarios/{name}.netsim", env!("CARGO_MANIFEST_DIR"))).unwrap()
    };
    let svg = picture(&script("raft-repair"), &[]);
    let width = svg.split(" width=\"").nth(1).and_then(|rest| rest.split('"').next()).unwrap();
    assert!(width.parse::<f64>().unwrap() <= 900.0, "{width}");
}

#[test]
fn html_output_has_no_markup_from_the_trace() {
    let page = picture("nodes 1\npropose 1 <!--<script>\n", &["--html"]);
    assert!(page.contains("\\u003c!--\\u003cscript>") && !page.contains("<!--<"), "{page}");
}

#[test]
fn html_output_lists_events_of_each_step() {
    let page =
        picture("nodes 3 prevote=off\nfire 1 election\ndeliver all\npropose 1 </script>\ndeliver all\n", &["--html"]);
    assert!(page.starts_with("<!doctype html>") && page.contains("<svg ") && !page.contains("{data}"), "{page}");
    assert_eq!(page.matches("</script>").count(), 1, "what a script writes does not end the page's own: {page}");
    let data = page.lines().find_map(|line| line.strip_prefix("const data = ")).unwrap();
    let data: serde_json::Value = serde_json::from_str(data.trim_end_matches(';')).unwrap();
    let steps = data["steps"].as_array().unwrap();
    let all = |field: &str| steps.iter().map(|step| step[field].to_string()).collect::<String>();
    for part in
        ["Script: fire 1 election", "Sent: request_vote from n1 to n2", "n1 has 2 votes of 3", "A client asks n1"]
    {
        assert!(all("events").contains(part), "no {part} in {data}");
    }
    let last = &steps.last().unwrap()["nodes"][0];
    assert_eq!((&last["role"], &last["committed"]), (&"leader, term 1".into(), &2.into()), "{last}");
}

#[test]
fn picture_shows_commits_from_before_its_time_range() {
    let script =
        "nodes 3 prevote=off\nfire 1 election\ndeliver all\npropose 1 x\ndeliver all\ncrash 1\nfire 2 election\n";
    let svg = picture(script, &["--from", "6"]);
    let is_dashed = |title| svg.split("<g>").find(|part| part.contains(title)).unwrap().contains("stroke-dasharray");
    assert!(!is_dashed("n1: entry 2 of term 1 x") && !is_dashed("n2: entry 1 of term 1"), "{svg}");
    assert!(is_dashed("n2: entry 2 of term 1 x"), "{svg}");
}
