//! Runs nginx, HAProxy and Prometheus in front of a cluster with a key. Their settings come from docs/operation.md.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use serde_json::Value;

use super::{Keys, has};
use crate::common::cluster::reserve_port;
use crate::common::{Process, Server, bully_elect, eventually, http, raft_node, replica_node};

const NAME: &str = "kv.example.com";

fn free_addr() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], reserve_port()))
}

/// Three nodes, and the programs in front of them.
struct Site {
    nodes: [Server; 3],
    nginx: SocketAddr,
    haproxy: SocketAddr,
    prometheus: SocketAddr,
    _programs: [Process; 3],
    keys: Keys,
}

impl Site {
    /// The ids of the nodes are `prefix` and a number.
    fn start(tool: fn() -> Command, prefix: &str, flags: &[&str]) -> Option<Self> {
        if !has(&["curl", "nginx", "haproxy", "prometheus"]) {
            return None;
        }
        let keys = Keys::new();
        let addrs = [(); 3].map(|()| free_addr());
        let [nginx, haproxy, prometheus] = [(); 3].map(|()| free_addr());
        keys.keygen(&["--read-only", "a"], "monitor.key");
        keys.keygen(&["--token", "monitor.key"], "monitor.token");
        let settings = |file: &str| {
            let (_, rest) = include_str!("../../../docs/operation.md").split_once(&format!("    # {file}\n")).unwrap();
            let lines: Vec<_> = rest.lines().map_while(|line| line.strip_prefix("    ")).collect();
            let mut text = lines.join("\n") + "\n";
            for (number, addr) in addrs.iter().enumerate() {
                text = text.replace(&format!("10.0.0.{}:7001", number + 1), &addr.to_string());
            }
            text.replace("/etc/netbelt", keys.0.path().to_str().unwrap()).replace("TOKEN", &keys.token("monitor"))
        };
        let temporary =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;"));
        let site = settings("nginx").replace("127.0.0.1:8080", &nginx.to_string());
        let process = "daemon off; master_process off; pid nginx.pid; events {}";
        keys.write("nginx.conf", &format!("{process} http {{ access_log off; {} {site} }}", temporary.concat()));
        keys.write("haproxy.cfg", &settings("HAProxy").replace(" :7000", &format!(" {haproxy}")));
        keys.write("prometheus.yml", &format!("global: {{ scrape_interval: 2s }}\n{}", settings("Prometheus")));
        let start = |program: &str, arguments: &[&str]| {
            let mut command = Command::new(program);
            command.args(arguments).current_dir(&keys.0);
            Process::start(command)
        };
        let programs = [
            start("nginx", &["-p", keys.0.path().to_str().unwrap(), "-c", "nginx.conf", "-e", "stderr"]),
            start("haproxy", &["-db", "-n", "100", "-f", "haproxy.cfg"]),
            start(
                "prometheus",
                &[
                    "--config.file=prometheus.yml",
                    "--storage.tsdb.path=tsdb",
                    &format!("--web.listen-address={prometheus}"),
                ],
            ),
        ];
        let nodes = [0, 1, 2].map(|own| {
            let mut command = keys.on(tool(), &["a"]);
            command.args(["--json", "--id", &format!("{prefix}{}", own + 1), "--listen", &addrs[own].to_string()]);
            for other in (0..3).filter(|other| *other != own) {
                command.args(["--peer", &format!("{prefix}{}={}", other + 1, addrs[other])]);
            }
            command.args(["--server-name", NAME]).args(flags).current_dir(&keys.0);
            Server::start(command)
        });
        Some(Self { nodes, nginx, haproxy, prometheus, _programs: programs, keys })
    }

    /// Sends a request through HAProxy until it succeeds, and returns the body.
    fn through_haproxy(&self, path: &str, flags: &[&str]) -> String {
        let port = self.haproxy.port();
        let token = self.keys.token("client");
        let resolve = format!("{NAME}:{port}:127.0.0.1");
        let url = format!("https://{NAME}:{port}{path}");
        let arguments =
            [&["--cacert", "client", "--oauth2-bearer", &token, "--resolve", &resolve, &url], flags].concat();
        eventually(path, || {
            let result = self.keys.curl(&arguments);
            result.stdout.strip_suffix("200").map(str::to_owned).ok_or_else(|| format!("{result:?}"))
        })
    }

    /// Returns the index of the node to which HAProxy connects. That node answers `/leader` with 200.
    fn leader(&self) -> usize {
        let leader = serde_json::from_str::<Value>(&self.through_haproxy("/leader", &[])).unwrap()["leaderId"].take();
        self.nodes.iter().position(|node| node.ready["id"] == leader).unwrap()
    }

    fn fail_over(&mut self) {
        let first = self.leader();
        self.nodes[first].process.kill();
        assert_ne!(self.leader(), first);
    }

    /// Opens a stream through nginx, and waits for its headers.
    fn stream_through_nginx(&self, path: &str) -> Process {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sSN", "--noproxy", "*", "--verbose", "--retry-connrefused", "--retry", "9"]);
        curl.args(["--oauth2-bearer", &self.keys.token("monitor"), &format!("http://{}{path}", self.nginx)]);
        let stream = Process::start(curl);
        stream.err.line_with("200 OK");
        stream
    }

    fn wait_for_metric(&self, query: &str, value: &str) {
        eventually(query, || {
            let answer = http::get(self.prometheus, &format!("/api/v1/query?query={}", http::encoded(query)));
            let answer = answer.map_err(|error| error.to_string())?;
            let is_there = answer.status == 200 && answer.json()["data"]["result"][0]["value"][1] == value;
            if is_there { Ok(()) } else { Err(answer.text()) }
        });
    }
}

/// Without `X-Accel-Buffering`, nginx would hold an event back until the stream ends.
#[track_caller]
fn wait_for_event(stream: &Process, text: &str) {
    eventually(text, || if stream.out.text().contains(text) { Ok(()) } else { Err(stream.out.text()) });
}

#[test]
#[ignore = "slow"]
fn raft_node_is_watched_failed_over_and_scraped() {
    let Some(mut site) = Site::start(raft_node, "n", &[]) else { return };
    let set = |site: &Site, value| site.through_haproxy("/kv", &["-d", &http::set_body("colour", value)]);
    set(&site, "green");
    let watch = site.stream_through_nginx("/watch?after=0");
    wait_for_event(&watch, "green");
    set(&site, "red");
    wait_for_event(&watch, "red");
    site.fail_over();
    set(&site, "blue");
    // nginx takes the nodes in turn, so one of these watches meets the dead node first.
    for _ in 0..3 {
        wait_for_event(&site.stream_through_nginx("/watch?after=2"), "blue");
    }
    site.wait_for_metric("sum(netbelt_raft_has_leader)", "2");
}

#[test]
#[ignore = "slow"]
fn replica_node_is_failed_over_and_scraped() {
    let flags = ["--rule", "vote", "--heartbeat", "100ms", "--election-timeout", "1s..2s"];
    let Some(mut site) = Site::start(replica_node, "n", &flags) else { return };
    site.fail_over();
    site.through_haproxy("/key/colour", &["-X", "PUT", "-d", "1"]);
    // nginx takes the nodes in turn, and must not repeat the write that meets the dead one.
    let token = format!("authorization: Bearer {}", site.keys.token("client"));
    let mut statuses = [(); 3].map(|()| {
        let mut connection = eventually("nginx", || http::Http::connect(site.nginx));
        connection.request("PUT", "/key/colour", &[&token], b"2").unwrap().status
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 502, 503]);
    // nginx must be able to tell the end of a dump from the death of the node.
    let large = site.keys.path("large");
    fs::write(&large, format!("\"{}\"", "x".repeat(500_000))).unwrap();
    site.through_haproxy("/key/large", &["-T", large.to_str().unwrap()]);
    eventually("a complete dump", || {
        let mut dump = site.stream_through_nginx("/keys");
        assert!(dump.wait_for_exit().success(), "{}", dump.err.text());
        if dump.out.text().len() > 500_000 { Ok(()) } else { Err("a follower lags") }
    });
    site.wait_for_metric("sum(netbelt_replica_has_leader)", "2");
}

#[test]
#[ignore = "slow"]
fn bully_elect_is_followed_failed_over_and_scraped() {
    let Some(mut site) = Site::start(bully_elect, "", &[]) else { return };
    site.leader();
    let streams = [(); 2].map(|()| site.stream_through_nginx("/events"));
    site.nodes[2].process.kill();
    assert_ne!(site.leader(), 2);
    eventually("an event", || streams.iter().find(|stream| stream.out.text().contains("event: ")).ok_or("none"));
    site.wait_for_metric("sum(netbelt_bully_is_leader)", "1");
}
