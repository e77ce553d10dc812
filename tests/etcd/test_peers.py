"""Peer certificates under the name etcd. Needs openssl and faketime."""

import contextlib
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from servers import Etcd, Process, run, until
from test_certificates import CA, SERVER, authority, issue, join  # noqa: F401 (a fixture)
from test_command import CLIENT, JOIN, LINK, MUTUAL, OURS, RANGE, addrs, etcdctl, on_both, start, status, wait

CLIENT_ONLY = "extendedKeyUsage=clientAuth"


class Members(contextlib.ExitStack):
    """Three members, each with its own copy of one certificate."""

    def __init__(self) -> None:
        super().__init__()
        self.urls, self.peers = ([f"https://{addr}" for addr in addrs(3)] for _ in range(2))
        self.running: dict[int, Process] = {}

    def restart(self, n: int, *more: str) -> None:
        if n in self.running:
            self.running[n].end()
        flags = [f"--peer-cert-file=n{n}.crt", f"--peer-key-file=n{n}.key", "--peer-trusted-ca-file=peers.crt"]
        flags.append("--initial-cluster=" + ",".join(f"n{other}={peer}" for other, peer in enumerate(self.peers)))
        self.running[n] = self.enter_context(start(OURS, self.urls[n], self.peers[n], *MUTUAL, *flags, *more, name=f"n{n}"))

    def serves(self, n: int) -> bool:
        return bool(status(self.urls[n], "/readyz", *CLIENT) == 200)


@pytest.fixture
def members(authority: None) -> Iterator[Members]:  # noqa: F811
    issue("client", "ca", CLIENT_ONLY)
    issue("other", None, CA)
    join("peers.crt", "ca.crt")
    with Members() as cluster:
        for n in range(3):
            for kind in ("crt", "key"):
                shutil.copy(f"server.{kind}", f"n{n}.{kind}")
            cluster.restart(n)
        until(lambda: all(map(cluster.serves, range(3))))
        yield cluster


def test_peer_port_demands_a_certificate_for_peers(members: Members) -> None:
    peer, own = members.peers[0], ["--cert", "n1.crt", "--key", "n1.key"]
    for route in (RANGE, LINK, JOIN, ["/status"]):
        assert status(peer.replace("https", "http"), *route) == 400
        for options in ([], CLIENT, ["--tls-max", "1.2"], [*CLIENT, "--tls-max", "1.2"]):
            assert status(peer, *route, *options) == 0
    assert [status(peer, path, *own) for path in ("/status", "/kv", "/raft")] == [200, 421, 421]
    assert peer in etcdctl(members.urls[1], "member", "list")
    run("raft-node", "keygen", "--out", "belt.key")
    run("raft-ctl", "--nodes", peer.removeprefix("https://"), "--key-file=belt.key", "members", status=5)
    assert "either certificates or" in run("env", "NETBELT_KEY_FILE=belt.key", OURS, "--peer-cert-file=n0.crt", status=2)


@pytest.mark.parametrize(
    ("issuer", "extensions", "clock", "why"),
    [
        ("other", [SERVER], "-1h", "does not come from a trusted CA"),
        ("ca", [SERVER], "-2d", "has expired"),
        ("ca", [SERVER, CLIENT_ONLY], "-1h", "wrong extended key usage"),
        ("ca", ["subjectAltName=IP:127.0.0.9"], "-1h", "alternative names: [127.0.0.9]"),
    ],
)
def test_wrong_certificate_stays_outside_until_it_is_renewed(members: Members, issuer: str, extensions: list[str], clock: str, why: str) -> None:
    issue("n2", issuer, *extensions, clock=clock)
    members.restart(2)
    wait("n0", why)
    wait("n2", "rejects this node's certificate")
    until(lambda: members.serves(0))
    assert not members.serves(2)
    issue("n2", "ca", SERVER)
    until(lambda: members.serves(2))


def test_member_opens_no_link_to_a_certificate_for_servers_only(members: Members) -> None:
    issue("n2", "ca", SERVER, "extendedKeyUsage=serverAuth")
    members.restart(2)
    dialled = re.escape(members.peers[2].removeprefix("https://"))
    until(lambda: re.search(dialled + ".*wrong extended key usage", Path("n0.log").read_text()))
    assert not members.serves(2)


def test_authority_is_replaced_without_a_restart(members: Members) -> None:
    join("peers.crt", "ca.crt", "other.crt")
    for n in range(2):
        wait(f"n{n}", "reloaded")
        issue(f"n{n}", "other", SERVER)
    join("peers.crt", "other.crt")
    until(lambda: not members.serves(2) and members.serves(0))
    issue("n2", "other", SERVER, clock="-23h")
    until(lambda: members.serves(2))
    assert "n2.crt expires at" in run("curl", "-sk", *CLIENT, members.urls[2] + "/status")
    assert "expires at" not in Path("n0.log").read_text()


@on_both
@pytest.mark.parametrize(
    ("flag", "admitted"),
    [
        ("cn=a,b", "a b last"),
        ("hostname=a.etcd.svc.,b.etcd.svc", "a b wildcard"),
        ("hostname=*.etcd.svc", "wildcard"),
        ("hostname=a.etcd", "short"),
        ("hostname=[127.0.0.9]", "first"),
    ],
)
def test_peer_port_admits_only_allowed_names(program: str, flag: str, admitted: str) -> None:
    callers = {
        "a": ("a", ",DNS:a.etcd.svc"),
        "b": ("b", ",DNS:B.etcd.svc"),
        "upper": ("A", ""),
        "first": ("a/CN=c", ",IP:127.0.0.9"),
        "last": ("c/CN=a", ""),
        "common": ("a.etcd.svc", ""),
        "wildcard": ("w", ",DNS:*.etcd.svc"),
        "short": ("s", ",DNS:*.etcd"),
    }
    for name, (subject, hosts) in callers.items():
        issue(name, "ca", SERVER + hosts, subject=subject)
    client, peer = addrs(2)
    files = ["--peer-cert-file=a.crt", "--peer-key-file=a.key", "--peer-trusted-ca-file=ca.crt"]
    with start(program, f"http://{client}", f"https://{peer}", *files, "--peer-auto-tls", f"--peer-cert-allowed-{flag}"):
        wait()
        codes = {name: status(f"https://{peer}", "/version", "--http1.1", "--cert", f"{name}.crt", "--key", f"{name}.key") for name in callers}
    assert [name for name, code in codes.items() if code] == admitted.split()


@on_both
@pytest.mark.parametrize(
    ("flags", "wanted"),
    [
        ("--tls-min-version=TLS1.3", [0, 0, 200]),
        ("--tls-max-version=TLS1.2", [200, 200, 0]),
        ("--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", [200, 0, 200]),
    ],
)
def test_versions_and_ciphers_limit_a_client_port(program: str, flags: str, wanted: list[int]) -> None:
    issue("client", "ca")
    client, peer = addrs(2)
    bracketed = "https://[" + client.replace(":", "]:")
    offers = [["--tls-max", "1.2", "--ciphers", cipher] for cipher in ("AES128", "AES256")] + [["--tlsv1.3"]]
    with start(program, bracketed, f"http://{peer}", *MUTUAL, "--auto-tls", flags):
        wait()
        assert etcdctl(bracketed, "put", "k", "v") == "OK\n"
        assert [status(f"https://{client}", "/version", "--http1.1", *CLIENT, *offer) for offer in offers] == wanted


@pytest.mark.parametrize("version", ["TLS1.2", "TLS1.3"])
def test_status_shows_members_whose_peer_ports_reject_its_name(members: Members, version: str) -> None:
    for n in range(3):
        members.restart(n, "--peer-cert-allowed-cn=server", f"--tls-max-version={version}")
    until(lambda: all(map(members.serves, range(3))))
    issue("admin", "ca", SERVER)
    command = ["raft-ctl", "--cacert=ca.crt", "--cert=admin.crt", "--key=admin.key", "--nodes"]
    table = run(*command, members.urls[0].removeprefix("https://"), "status")
    assert all(url.removeprefix("https://") in table for url in members.urls), table
    assert "check --cert" in run(*command, members.peers[0].removeprefix("https://"), "--timeout=1s", "members", status=3)


def test_import_uses_a_client_certificate(members: Members) -> None:
    with Etcd() as etcd:
        run("etcdctl", "--endpoints", etcd.addr, "put", "k", "v")
        command = ["raft-ctl", "--nodes", members.urls[0].removeprefix("https://"), "import", etcd.addr]
        command += ["--dest-cert=client.crt", "--dest-key=client.key"]
        assert "trusted CA" in run(*command, "--dest-cacert=other.crt", status=5)
        run(*command, "--dest-cacert=ca.crt")
    assert etcdctl(members.urls[1], "get", "k") == "k\nv\n"
