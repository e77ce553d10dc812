"""The same configuration files on etcd and on raft-node. tests/cli/raft/etcd_config_file.rs has the cases that need neither TLS nor etcd."""

import contextlib
import json
import re
from pathlib import Path

import pytest
from servers import Process, run
from test_certificates import authority, issue  # noqa: F401 (a fixture)
from test_command import OURS, RANGE, addrs, client, etcdctl, on_both, status, wait  # noqa: F401 (a fixture)

# The keys and values of etcd's sample file.
SAMPLE = """\
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-v2: true
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"""
# What each tool writes beside the members, the URLs and the certificates, and what it adds to the sections for clients and for peers.
TOOLS = {
    "k3s": (
        "heartbeat-interval: 500\nelection-timeout: 5000\nexperimental-initial-corrupt-check: true\n"
        "experimental-watch-progress-notify-interval: 5000000000\nlog-outputs:\n- stderr\nlogger: zap\nsnapshot-count: 10000\n"
        "socket-options:\n  reuse-address: true\n  reuse-port: true\n",
        ["client-cert-auth: true"],
        ["client-cert-auth: true"],
    ),
    "ansible": (
        "# Ansible managed\ncors:\ndiscovery:\nproxy: 'off'\ndebug: False\nlog-package-levels:\nlog-outputs: [default]\n"
        "force-new-cluster: no\ninitial-cluster-token: 'k8s'\n",
        ["client-cert-auth: True", "auto-tls: true"],
        ["peer-client-cert-auth: true", "auto-tls: true"],
    ),
    "bitnami": (
        'quota-backend-bytes: 1.048576e+08\nauto-compaction-retention: "1"\ninitial-cluster-state: "new"\n',
        ["client-cert-auth: true"],
        [],
    ),
}


def start(program, name, *flags):
    return Process("env", "-u", "ETCD_TOOLS", program, f"--config-file={name}/config", *flags, log=Path(f"{name}.log"))


def write(name, text, encoding="utf-8"):
    """As in k3s, the file is in the data directory."""
    Path(name).mkdir(exist_ok=True)
    Path(name, "config").write_bytes(text.encode(encoding))


def member(name, url, peer, members):
    return (
        f"name: {name}\ndata-dir: {name}\nlisten-client-urls: {url}\nadvertise-client-urls: {url}\n"
        f"listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\ninitial-cluster: {members}\n"
    )


def section(side, stem, *lines):
    lines = [f"cert-file: {stem}.crt", f"key-file: {stem}.key", "trusted-ca-file: ca.crt", *lines]
    return f"{side}-transport-security:\n" + "".join(f"  {line}\n" for line in lines)


@on_both
@pytest.mark.parametrize(("newline", "encoding"), [("\n", "utf-8"), ("\r\n", "utf-8-sig"), ("\r\n", "utf-16")])
def test_sample_starts_and_replaces_the_flags(program, newline, encoding):
    write("n0", SAMPLE.replace("\n", newline), encoding)
    with start(program, "n0", "--name=other", "--listen-client-urls=http://localhost:1"):
        wait()
        (found,) = json.loads(run("etcdctl", "member", "list", "-wjson"))["members"]
        assert (found["name"], found["clientURLs"]) == ("default", ["http://localhost:2379"])
    assert Path("default.etcd").is_dir()
    assert "unknown key" not in Path("n0.log").read_text()


@on_both
@pytest.mark.parametrize("tool", TOOLS)
def test_files_of_tools_start_a_protected_cluster(program, tool):
    rest, of_clients, of_peers = TOOLS[tool]
    issue("peer", "ca", "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth")
    urls, peers = ([f"https://{addr}" for addr in addrs(2)] for _ in range(2))
    members = ",".join(f"n{n}={peer}" for n, peer in enumerate(peers))
    security = section("client", "server", *of_clients) + section("peer", "peer", *of_peers)
    for value in ("first", "restarted"):
        with contextlib.ExitStack() as stack:
            for n in (0, 1):
                Path(f"n{n}.log").unlink(missing_ok=True)
                write(f"n{n}", member(f"n{n}", urls[n], peers[n], members) + rest + security)
                stack.enter_context(start(program, f"n{n}"))
            wait("n0")
            wait("n1")
            etcdctl(urls[0], "put", "k", value)
            assert etcdctl(urls[1], "get", "k") == f"k\n{value}\n"
            assert status(urls[0], *RANGE) == 0
            assert status(peers[0], "/members") in (0, 401, 403)
        assert "unknown key" not in Path("n0.log").read_text()


@on_both
def test_file_in_json_limits_the_versions_of_tls(program):
    addr, peer = addrs(2)
    url, peer = f"https://{addr}", f"http://{peer}"
    settings = dict(line.split(": ") for line in member("n0", url, peer, f"n0={peer}").splitlines())
    settings |= {"TLS-Min-Version": "TLS1.3", "client-transport-security": {"cert-file": "server.crt", "key-file": "server.key"}}
    write("n0", json.dumps(settings, indent="\t"))
    with start(program, "n0"):
        wait()
        assert [status(url, "/version", "--tls-max", version) for version in ("1.2", "1.3")] == [0, 200]


@pytest.mark.parametrize(
    "mistake",
    [
        "  trusted-ca-flie: ca.crt\n",
        "trusted-ca-file: ca.crt\n",
        "client-security:\n  trusted-ca-file: ca.crt\n",
        "  trusted-ca-file: ca.crt\n  trusted-ca-file:\n",
        "---\nclient-transport-security:\n  trusted-ca-file: ca.crt\n",
    ],
    ids=["misspelt", "top_level", "other_section", "repeated", "second_document"],
)
def test_mistake_that_leaves_etcd_open_is_refused(mistake):
    addr, peer = addrs(2)
    url, peer = f"https://{addr}", f"http://{peer}"
    certificates = "client-transport-security:\n  cert-file: server.crt\n  key-file: server.key\n"
    write("n0", member("n0", url, peer, f"n0={peer}") + certificates + mistake)
    assert re.search(r"n0/config(:|, line )1[12]", run(OURS, "--config-file=n0/config", status=2))
    with start("etcd", "n0"):
        wait()
        assert status(url, "/version") == 200
