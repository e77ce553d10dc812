//! Tests of usage errors, `--help` and `--version`.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use crate::common::{
    ProcessResult, Server, TestNode, belt_view, bully_elect, data_dir, dht_get, dht_node, dht_put, eventually, http,
    netbelt, netsim, node_in, raft_ctl, raft_node, replica_node, run, sync_peer, tcp_echo, udp_listen, udp_send,
    worker_pool,
};

fn node(arguments: &[&str]) -> ProcessResult {
    let mut command = raft_node();
    command.args(["--id", "n1"]).args(arguments);
    run(command)
}

fn ctl(arguments: &[&str]) -> ProcessResult {
    let mut command = raft_ctl();
    command.args(arguments);
    run(command)
}

/// Returns every netbelt tool as a pair of its `Command` and its name.
pub(super) fn every_tool() -> Vec<(Command, String)> {
    let tools = [
        raft_node(),
        raft_ctl(),
        netsim(),
        tcp_echo(),
        udp_listen(),
        udp_send(),
        worker_pool(),
        bully_elect(),
        replica_node(),
        dht_node(),
        dht_put(),
        dht_get(),
        sync_peer(),
        belt_view(),
    ];
    let with_name = |tool: Command| {
        let name = Path::new(tool.get_program()).file_name().unwrap().to_str().unwrap().to_owned();
        (tool, name)
    };
    tools.map(with_name).into()
}

#[test]
fn every_tool_prints_help_and_version_to_stdout() {
    for (mut tool, name) in every_tool() {
        tool.arg("--help");
        let help = run(tool).expect(0);
        for expected in ["Usage:", "Examples:", "Exit codes:", "--json"] {
            assert!(help.stdout.contains(expected), "{name} has no {expected} in:\n{}", help.stdout);
        }
        assert_eq!(help.stderr, "");
    }
    for (mut tool, name) in every_tool() {
        tool.arg("--version");
        assert_eq!(run(tool).expect(0).stdout, format!("{name} {}\n", env!("CARGO_PKG_VERSION")));
    }
}

#[test]
fn help_of_admin_subcommands_has_examples() {
    for words in ["snapshot", "restore", "watch", "members", "members add", "members remove", "transfer"] {
        let help = ctl(&words.split(' ').chain(["--help"]).collect::<Vec<_>>()).expect(0).stdout;
        let examples = help.split("Examples:\n").nth(1).unwrap_or_else(|| panic!("no examples in:\n{help}"));
        let shown = examples.lines().filter(|line| line.contains(&format!("raft-ctl {words}"))).count();
        assert!(shown >= 1 && examples.lines().count() >= 2, "{help}");
    }
}

#[test]
fn every_tool_writes_its_completions_and_man_pages() {
    for (mut tool, name) in every_tool() {
        let dir = tempfile::tempdir().unwrap();
        tool.arg("--generate").arg(dir.path());
        run(tool).expect(0);
        for file in [
            format!("bash-completion/completions/{name}"),
            format!("zsh/site-functions/_{name}"),
            format!("fish/vendor_completions.d/{name}.fish"),
            format!("man/man1/{name}.1"),
        ] {
            let text =
                std::fs::read_to_string(dir.path().join(&file)).unwrap_or_else(|error| panic!("{file}: {error}"));
            assert!(text.contains("json"), "{file} knows the options");
        }
        let pages = std::fs::read_dir(dir.path().join("man/man1")).unwrap();
        let pages: Vec<_> = pages.map(|page| page.unwrap().file_name().into_string().unwrap()).collect();
        assert!(!pages.iter().any(|page| page.contains("-help")), "`help` has no page of its own: {pages:?}");
        assert!(name != "raft-ctl" || pages.contains(&"raft-ctl-members-add.1".to_owned()), "{pages:?}");
    }
    let mut beside = raft_ctl();
    beside.args(["--generate", "/tmp", "status"]);
    run(beside).expect(2).expect_stderr(&["--generate", "other arguments"]);
    let mut nowhere = tcp_echo();
    nowhere.args(["--generate", "/dev/null/x"]);
    run(nowhere).expect(6).expect_stderr(&["/dev/null/x"]);
}

#[test]
fn unknown_option_is_rejected_with_pointer_to_help() {
    for result in [node(&["--frob"]), ctl(&["--frob", "status"])] {
        let result = result.expect(2).expect_stderr(&["--frob", "--help"]);
        assert_eq!(result.stdout, "");
    }
    node(&["--electon-timeout", "1s..2s"]).expect(2).expect_stderr(&["--election-timeout"]);
}

#[test]
fn unknown_subcommand_lists_valid_ones() {
    let listed = |words: &str| {
        let mut command = netbelt();
        command.args(words.split(' '));
        let stderr = run(command).expect(2).stderr;
        stderr.lines().find_map(|line| Some(line.split_once("the subcommands are ")?.1.to_owned()))
    };
    for (words, valid) in [
        ("frob", "raft-node"),
        ("tcp-echo -v frob", "serve, send, probe, bench"),
        ("raft-ctl members frob", "add"),
        ("raft-ctl help frob", "members"),
        ("raft-node --json frob", "keygen"),
        ("replica-node frob", "keygen"),
        ("bully-elect frob", "keygen"),
        ("netsim frob", "raft"),
        ("sync-peer frob", "init"),
    ] {
        assert!(listed(words).is_some_and(|list| list.contains(valid) && !list.contains("agent")), "{words}");
    }
    for words in ["tcp-echo --frob", "tcp-echo serve frob", "udp-listen frob"] {
        assert_eq!(listed(words), None, "{words}");
    }
}

/// Returns the command `netbelt WORDS` for a node that runs in `dir`, on a free port.
fn node_on_free_port(words: &str, dir: &Path) -> Command {
    let mut command = netbelt();
    command.args(words.split(' ')).arg("--json").env("PORT", "0").current_dir(dir);
    command
}

#[test]
fn bare_node_leads_on_loopback_and_keeps_its_data() {
    for (kind, method, write, read) in [("raft", "POST", "/kv", "/kv/a"), ("replica", "PUT", "/key/a", "/key/a")] {
        let dir = data_dir();
        let start = || {
            let node = Server::start(node_on_free_port(&format!("{kind}-node"), dir.path()));
            eventually("that the node leads", || match http::get(node.addr, "/leader").unwrap().status {
                200 => Ok(()),
                status => Err(status),
            });
            node
        };
        let mut node = start();
        assert!(node.addr.ip().is_loopback() && node.ready["id"] == "default", "{}", node.ready);
        http::send_request(node.addr, method, write, r#"{"key":"a","value":"kept"}"#).unwrap().expect(200);
        assert!(node.stop().success());
        assert!(dir.path().join(format!("default.{kind}")).is_dir());
        let node = start();
        assert!(http::get(node.addr, read).unwrap().expect(200).text().contains("kept"));
    }
}

/// The image and the systemd units set `DATA_DIR`, so this happens to a member that has lost its other settings.
#[test]
fn bare_node_rejects_directory_of_named_node() {
    for tool in ["node", "replica-node"] {
        let dir = data_dir();
        Server::start(node_on_free_port(&format!("{tool} --id n1 --data-dir data"), dir.path())).stop();
        let mut bare = node_on_free_port(tool, dir.path());
        bare.env("DATA_DIR", "data");
        run(bare).expect(6).expect_stderr(&["start the node as n1"]);
    }
}

#[test]
fn bare_replica_node_rejects_its_directory_after_it_has_had_a_peer() {
    let dir = data_dir();
    Server::start(node_on_free_port("replica-node", dir.path())).stop();
    let member =
        "replica-node --id default --rule lowest --peer other=127.0.0.1:1 --heartbeat 20ms --election-timeout 100ms";
    let mut member = Server::start(node_on_free_port(member, dir.path()));
    eventually("that the node leads", || (http::get(member.addr, "/leader").unwrap().status == 200).ok_or("no"));
    member.stop();
    let refusal = Server::try_start(node_on_free_port("replica-node", dir.path())).unwrap_err();
    assert!(refusal.contains("default.replica belongs to a member"), "{refusal}");
}

#[test]
fn node_with_peers_or_beyond_loopback_requires_id() {
    let dir = data_dir();
    for (tool, option, variable) in
        [("raft-node", "--peer", "PEER_IDS"), ("raft-node", "--join", "JOIN"), ("replica-node", "--peer", "PEERS")]
    {
        let with_option = node_on_free_port(&format!("{tool} {option} 127.0.0.1:1"), dir.path());
        run(with_option).expect(2).expect_stderr(&[option, "Pass --id"]);
        run(node_on_free_port(&format!("{tool} --insecure"), dir.path()))
            .expect(2)
            .expect_stderr(&["other machines", "Pass --id"]);
        let mut with_variable = node_on_free_port("node", dir.path());
        with_variable.env(variable, "127.0.0.1:1");
        run(with_variable).expect(2).expect_stderr(&[tool, variable, "Pass --id"]);
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn invalid_node_id_is_usage_error() {
    let mut empty = raft_node();
    empty.args(["--id", ""]);
    run(empty).expect(2).expect_stderr(&["cannot name a node"]);
    let mut spaced = raft_node();
    spaced.args(["--id", "a b"]);
    run(spaced).expect(2).expect_stderr(&["'a b' cannot name a node", "without spaces"]);
}

#[test]
fn invalid_address_is_rejected_with_valid_example() {
    for bad in [&["--peer", "n2"], &["--peer", "n2=localhost"], &["--peer", "n2=127.0.0.1:99999"], &["--peer", "n2=:1"]]
    {
        node(bad).expect(2).expect_stderr(&["--peer", bad[1].trim_start_matches("n2="), "HOST:PORT"]);
    }
    node(&["--peer", "a/b=127.0.0.1:7002"]).expect(2).expect_stderr(&["--peer", "'a/b' cannot name a node"]);
    for (bad, good) in [
        (":7001", "127.0.0.1:7001"),
        ("localhost", "localhost:PORT"),
        ("::1:7001", "[::1]:7001"),
        ("127.0.0.1:seven", "from 0 to 65535"),
        ("https://n1:7001", "http://n1:7001"),
        ("http://n1:7001/kv", "http://n1:7001"),
    ] {
        node(&["--listen", bad]).expect(2).expect_stderr(&["--listen", bad, good]);
    }
    for option in ["--join", "--advertise"] {
        node(&[option, "nowhere"]).expect(2).expect_stderr(&[option, "nowhere", "nowhere:PORT"]);
    }
    node(&["--snapshot-every", "1KiB"]).expect(2).expect_stderr(&["--snapshot-every", "at least 4096 bytes"]);
    node(&["--peer", "n2=127.0.0.1:1", "--peer", "n2=127.0.0.1:2"]).expect(2).expect_stderr(&[
        "n2 twice",
        "127.0.0.1:1",
        "127.0.0.1:2",
    ]);
}

#[test]
fn invalid_durations_are_rejected_with_reason() {
    node(&["--heartbeat", "50"]).expect(2).expect_stderr(&["--heartbeat", "'50'", "500ms"]);
    node(&["--heartbeat", "0s"]).expect(2).expect_stderr(&["--heartbeat", "above zero"]);
    node(&["--heartbeat", "100ms"]).expect(2).expect_stderr(&[
        "heartbeat (100ms)",
        "150ms",
        "raise --election-timeout",
    ]);
    node(&["--election-timeout", "150ms"]).expect(2).expect_stderr(&["--election-timeout", "150ms..300ms"]);
    node(&["--election-timeout", "300ms..150ms"])
        .expect(2)
        .expect_stderr(&["300ms..150ms", "shorter duration comes first"]);
    node(&["--election-timeout", "200ms..200ms"]).expect(2).expect_stderr(&["must be a range", "150ms..300ms"]);
    node(&["--busy-poll", "often"]).expect(2).expect_stderr(&["--busy-poll"]);
}

#[test]
fn json_output_includes_usage_errors() {
    // clap rejects the first value, which has no unit. The node's own validation rejects the second value.
    for (arguments, word) in [(["--json", "--heartbeat", "50"], "'50'"), (["--json", "--heartbeat", "1s"], "heartbeat")]
    {
        let event = node(&arguments).expect(2).expect_stderr(&[word]).json();
        assert_eq!((&event["event"], &event["kind"]), (&"error".into(), &"usage".into()), "{event}");
        assert!(event["message"].as_str().is_some_and(|message| message.contains(word)), "{event}");
    }
}

#[test]
fn non_loopback_address_requires_insecure_flag() {
    let refused = node(&["--listen", "0.0.0.0:0"]).expect(2).expect_stderr(&["0.0.0.0:0", "--insecure"]);
    assert_eq!(refused.stdout, "");
    let dir = tempfile::tempdir().unwrap();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--insecure"]).env("PORT", "1");
    assert!(TestNode::start(command).addr.ip().is_loopback());
    let mut anywhere = raft_node();
    anywhere
        .args(["--id", "n1", "--json", "--listen", "0.0.0.0:0", "--insecure", "--data-dir"])
        .arg(dir.path().join("x"));
    assert!(TestNode::start(anywhere).addr.ip().is_unspecified());
}

#[test]
fn node_creates_no_data_directory_if_port_is_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let mut command = raft_node();
    command.args(["--id", "n1", "--json", "--listen", &addr]).current_dir(dir.path());
    let event = run(command).expect(6).expect_stderr(&[&addr, "--listen"]).json();
    assert_eq!(event["kind"], "local", "{event}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 0, "a node that cannot serve makes no data directory");
}

#[test]
fn raft_ctl_rejects_invalid_arguments() {
    ctl(&[]).expect(2).expect_stderr(&["Usage:", "set", "get"]);
    ctl(&["get"]).expect(2).expect_stderr(&["<KEY>"]);
    ctl(&["set", "k"]).expect(2).expect_stderr(&["<VALUE>"]);
    ctl(&["--nodes", "localhost", "get", "k"]).expect(2).expect_stderr(&["--nodes", "HOST:PORT"]);
    ctl(&["--timeout", "2h", "get", "k"]).expect(2).expect_stderr(&["--timeout", "at most 60s"]);
    ctl(&["bench", "--reads", "2"]).expect(2).expect_stderr(&["--reads", "from 0 to 1"]);
    ctl(&["bench", "--clients", "0"]).expect(2).expect_stderr(&["--clients"]);
    ctl(&["set", "k", "v", "--if-absent", "--if-version", "1"]).expect(2).expect_stderr(&["--if-version"]);
    let event = ctl(&["--json", "get"]).expect(2).json();
    assert_eq!(event["kind"], "usage");
}

#[test]
fn raft_ctl_accepts_options_before_or_after_subcommand() {
    for arguments in [["--nodes", "127.0.0.1:1", "get", "k"], ["get", "k", "--nodes", "127.0.0.1:1"]] {
        ctl(&arguments).expect(3).expect_stderr(&["127.0.0.1:1"]);
    }
}

#[test]
fn raft_ctl_accepts_put_as_alias_for_set() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::alone(dir.path());
    ctl(&["--nodes", &node.addr.to_string(), "put", "a", "1"]).expect(0);
    assert_eq!(node.value("a").as_deref(), Some("1"));
}

#[test]
fn duration_of_two_to_the_64_seconds_is_rejected() {
    let huge = "18446744073709551615s1000000000ns";
    let range = format!("1s..{huge}");
    let calls: [&[&str]; 5] = [
        &["worker-pool", "--timeout", huge, "true", ":::", "a"],
        &["raft-node", "--id", "n1", "--busy-poll", huge],
        &["raft-node", "--id", "n1", "--election-timeout", &range],
        &["replica-node", "--id", "n1", "--busy-poll", huge],
        &["netsim", "draw", "-", "--from", huge],
    ];
    for words in calls {
        let mut command = netbelt();
        command.args(words);
        run(command).expect(2).expect_stderr(&[huge]);
    }
    let dir = tempfile::tempdir().unwrap();
    TestNode::alone(dir.path()).get(&format!("/kv/a?timeout={huge}")).expect(400);
}

#[test]
fn longest_duration_does_not_overflow_a_deadline() {
    let longest = "18446744073709551615s";
    let mut simulator = netsim();
    simulator.args(["dht", "--nodes", "3", "--lookups", "1", "--session", longest, "--churn", "1s"]);
    run(simulator).expect(0);
    let mut sender = udp_send();
    let receiver = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    sender.arg(receiver.local_addr().unwrap().to_string()).args(["x", "--count", "1", "--duration", longest]);
    run(sender).expect(0);
}

#[test]
fn control_characters_of_an_invalid_word_are_escaped() {
    let cases = [
        (tcp_echo(), ["probe", "a\x1b[2Jb"], r"'a\x1b[2Jb' has one bracket"),
        (udp_send(), ["a\rb:1", "x"], r"'a\rb:1' has a blank"),
        (udp_listen(), ["--listen", "a\nb\u{9b}"], r"'a\nb\u{9b}'"),
        (raft_ctl(), ["get\x07", "x"], r"'get\x07'"),
        (worker_pool(), ["--timeout", "1\x08"], r"'1\x08'"),
        (raft_ctl(), ["--x\r", "leader"], r"'--x\r'"),
    ];
    for (mut tool, arguments, quoted) in cases {
        // clap then passes escape sequences on, as it does on a terminal.
        tool.args(arguments).env("CLICOLOR_FORCE", "1");
        let stderr = run(tool).expect(2).expect_stderr(&[quoted]).stderr;
        let message = stderr.split_once(' ').unwrap().1; // only the word `error` has a colour
        assert!(!message.contains(|character: char| character.is_control() && character != '\n'), "{stderr:?}");
    }
}
