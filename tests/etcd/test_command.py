"""raft-node under the name etcd, with certificates. tests/cli/raft/etcd_command.rs has the cases that need neither TLS nor etcd."""

import contextlib
import itertools
import json
import re
import shutil
from pathlib import Path

import pytest
from servers import PORTS, Etcd, Process, as_etcd, run, until
from test_certificates import CA, authority, issue  # noqa: F401 (a fixture)

OURS = as_etcd() / "etcd"
TLS = ["--cert-file=server.crt", "--key-file=server.key"]
MUTUAL = [*TLS, "--trusted-ca-file=ca.crt"]
CLIENT = ["--cert", "client.crt", "--key", "client.key"]
RANGE = ["/v3/kv/range", "-d", '{"key":"aw=="}']
LINK = ["/peer", "-H", "connection: upgrade", "-H", "upgrade: netbelt-raft/1"]
JOIN = ["/members", "-d", '{"id":"n9","addr":"127.0.0.1:9"}']
on_both = pytest.mark.parametrize("program", ["etcd", OURS], ids=["on_etcd", "on_netbelt"])


@pytest.fixture(autouse=True)
def client(authority):  # noqa: F811
    issue("client", "ca")


def addrs(count):
    return [f"127.0.0.1:{next(PORTS)}" for _ in range(count)]


def start(program, clients, peers, *flags, name="n0"):
    urls = [f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}", f"--listen-peer-urls={peers}"]
    return Process("env", "-u", "ETCD_TOOLS", program, f"--name={name}", *urls, *flags, log=Path(f"{name}.log"))


def wait(name="n0", text="ready to serve client requests"):
    until(lambda: text in Path(f"{name}.log").read_text())


def status(url, path, *options):
    """Returns 0 without a response."""
    return int(run("curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", url + path, *options, status=None))


def etcdctl(url, *arguments):
    return run("etcdctl", "--endpoints", url, "--cacert=ca.crt", *CLIENT, *arguments)


def assert_locked(peer):
    for route in (RANGE, LINK, JOIN, ["/kv"], ["/snapshot"], ["/status"], ["/metrics"]):
        assert status(f"http://{peer}", *route) == 400
        assert status(f"https://{peer}", *route, "--http1.1") in (400, 401, 403)
        assert status(f"https://{peer}", *route, *CLIENT) == 0
    assert status(f"http://{peer}", *RANGE, "--http2-prior-knowledge") in (0, 400)


@on_both
@pytest.mark.parametrize("flags", [TLS, MUTUAL, [*MUTUAL, "--client-cert-auth=false"]], ids=["tls", "ca", "ca_despite_false"])
def test_authorities_alone_demand_a_certificate(program, flags):
    issue("other", None, CA)
    cert, key = issue("stranger", "other")
    addr, peer, metrics = addrs(3)
    with start(program, f"https://{addr}", f"http://{peer}", *flags, f"--listen-metrics-urls=https://{metrics}"):
        wait()
        etcdctl(f"https://{addr}", "put", "k", "v")
        for at, route in ((addr, RANGE), (addr, ["/health"]), (metrics, ["/metrics"])):
            assert status(f"https://{at}", *route, *CLIENT) == 200
            for options in ([], ["--tls-max", "1.2"], ["--cert", cert, "--key", key]):
                assert status(f"https://{at}", *route, *options) == (200 if flags == TLS else 0)
            for options in ([], ["--http2-prior-knowledge"]):
                assert status(f"http://{at}", *route, *options) in (0, 400)
        assert status(f"https://{metrics}", *RANGE, *CLIENT) == 404
        assert "Status: false" in etcdctl(f"https://{addr}", "auth", "status")


@on_both
def test_each_url_has_its_own_scheme(program):
    secure, plain, both, peer = addrs(4)
    urls = [f"http://{plain}", f"http://{both}", f"https://{secure}", f"https://{both}"]
    with start(program, ",".join(urls), f"http://{peer}", *MUTUAL):
        wait()
        assert [status(url, "/version", *CLIENT) for url in urls] == [200] * 4
        assert all(status(url, "/version") in (0, 400) for url in (f"http://{secure}", f"https://{plain}", f"https://{both}"))
        assert json.loads(etcdctl(urls[2], "member", "list", "-wjson"))["members"][0]["clientURLs"] == urls


def test_no_port_of_a_single_node_bypasses_certificates(monkeypatch):
    monkeypatch.setenv("INSECURE", "1")
    addr, metrics, *peers = addrs(4)
    with start(OURS, f"https://{addr}", ",".join(f"http://{peer}" for peer in peers), *MUTUAL, f"--listen-metrics-urls=http://{metrics}"):
        wait()
        assert status(f"https://{addr}", *RANGE) == 0
        wait(text="it has sent no certificate")
        assert "use the client URL" in run("etcdctl", "--endpoints", peers[0], "get", "k", status=1)
        for peer in peers:
            assert_locked(peer)
        assert status(f"https://{addr}", *LINK, *CLIENT, "--http1.1") == 403
        assert [status(f"http://{metrics}", *route) for route in (RANGE, LINK, JOIN)] == [404] * 3
        run("raft-node", "keygen", "--out", "foreign.key")
        for at in (addr, peers[0]):
            run("raft-ctl", "--nodes", at, "--key-file=foreign.key", "--timeout=2s", "list", status=5)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_key_protects_the_peer_ports_of_a_cluster(monkeypatch, scheme):
    run("raft-node", "keygen", "--out", "belt.key")
    monkeypatch.setenv("NETBELT_KEY_FILE", "belt.key")
    monkeypatch.setenv("INSECURE", "1")
    urls, peers = [f"https://{addr}" for addr in addrs(3)], addrs(3)
    members = ",".join(f"n{n}={scheme}://{peer}" for n, peer in enumerate(peers))
    with contextlib.ExitStack() as stack:
        for n, url, peer in zip(itertools.count(), urls, peers):
            stack.enter_context(start(OURS, url, f"{scheme}://{peer}", *MUTUAL, "--initial-cluster", members, name=f"n{n}"))
        for n, url in enumerate(urls):
            wait(f"n{n}")
            etcdctl(url, "put", "k", n)
        assert_locked(peers[0])
        assert status(urls[0], *RANGE) == 0
        assert run("raft-ctl", "--nodes", peers[0], "get", "k").strip() == "2"


def test_advice_names_flags_that_work():
    urls, peers = ([f"http://{addr}" for addr in addrs(3)] for _ in range(2))
    members = ",".join(f"n{n}={peer}" for n, peer in enumerate(peers))
    ctl = ["etcdctl", "--endpoints", urls[0]]

    def member(n, *flags):
        return start(OURS, urls[n], peers[n], "--initial-cluster", members, *flags, name=f"n{n}")

    with member(0), member(1):
        wait(text="once with --peers-have-no-data")
        wait(text=f"n2 at {peers[2].removeprefix('http://')}: Connection refused")
        with member(2):
            until(lambda: status(urls[2], *RANGE) == 200)
            lost = re.search(r"(\w+), started, n2", run(*ctl, "member", "list"))[1]
        shutil.rmtree("n2.etcd")
        with member(2):
            wait("n2", "etcdctl member remove")
        until(lambda: status(urls[0], *RANGE) == 200)
        run(*ctl, "member", "remove", lost)
        shutil.rmtree("n2.etcd")
        with member(2, "--initial-cluster-state=existing"):
            until(lambda: status(urls[2], *RANGE) == 200)
        assert "Peer URLs already exists" in run(*ctl, "member", "add", "n3", "--peer-urls", peers[2], status=1)


def test_each_flag_of_etcd_is_known():
    flags = set(re.findall(r"(?m)^ +(--[\w-]+)", run("sh", "-c", "etcd --help 2>&1")))
    assert len(flags) > 100
    assert "cannot apply" in run(OURS, *(f"{flag}=info" for flag in flags), status=2)
    assert run(OURS, "--version").split(".")[:2] == run("etcd", "--version").split(".")[:2]


def test_data_of_etcd_stays_and_can_be_imported():
    addr, peer = addrs(2)
    with Etcd() as etcd, start(OURS, f"http://{addr}", f"http://{peer}"):
        wait()
        run("etcdctl", "--endpoints", etcd.addr, "put", "k", "v")
        run("raft-ctl", "--nodes", addr, "import", etcd.addr)
        assert run("etcdctl", "--endpoints", addr, "get", "k") == "k\nv\n"
    listing = ["find", etcd.dir / "n1", "-printf", "%p %m %s %C@\n"]
    before = run(*listing)
    assert "raft-ctl import" in run(OURS, "--data-dir", etcd.dir / "n1", status=6)
    assert run(*listing) == before
