"""Moves data from etcd to raft-node, and back."""

import contextlib
import itertools
import json
import random
import signal
import struct
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from api import Gateway, Grpc
from servers import PORTS, Cluster, Etcd, Process, run, until


@pytest.fixture
def etcd():
    with Etcd("--max-txn-ops=100000") as servers:
        yield servers


@pytest.fixture
def node():
    with Cluster(size=1) as servers:
        yield servers


def put_all(client, items):
    client.ok("kv/txn", success=[{"request_put": {"key": key, "value": value}} for key, value in items])


def fill(client, count):
    put_all(client, [(b"\0", b""), (b"\xff\xfe", bytes(range(256))), (b"x" * 1024, bytes(1500 << 10))])
    for start in range(0, count, 100):
        put_all(client, [(b"k%d" % n, b"%d" % n) for n in range(start, start + 100)])
    for lease in (0, -7, 2**63 - 1):
        client.put(b"leased%d" % lease, lease=client.grant(ID=lease))
    client.grant(900)


def leases(client):
    ids = [lease["ID"] for lease in client.ok("lease/leases").get("leases", [])]
    return {one: client.ok("lease/timetolive", ID=one).get("grantedTTL") for one in ids}


@contextlib.contextmanager
def writing(client):
    """Keeps changing a key of the first page and one of the last, together."""
    stop = threading.Event()

    def write():
        for n in itertools.takewhile(lambda _: not stop.wait(0.01), itertools.count()):
            put_all(client, [(b"a", b"%d" % n), (b"z", b"%d" % n), (b"n%d" % n, b"")])

    writer = ThreadPoolExecutor().submit(write)
    try:
        yield
    finally:
        stop.set()
        writer.result()


def test_copy_shows_one_revision(etcd, node):
    source, target = Gateway(etcd.addr), Gateway(node.addr)
    fill(source, 2500)
    with writing(source):
        summary = node.json("import", f"127.0.0.1:{next(PORTS)},http://{etcd.addr}")
    copied = target.items()
    assert copied == source.items(revision=summary["revision"]) != source.items()
    assert (summary["keys"], summary["leases"], leases(target)) == (len(copied), 4, leases(source))
    assert "compacted" in target.call("kv/range", {"key": b"a", "revision": summary["revision"]})["message"]


def history(client):
    """Returns each key's count of writes, and the ranks of its creation and of its last write."""
    kvs = client.ok("kv/range", key=b"\0", range_end=b"\0")["kvs"]
    revisions = sorted({kv[field] for kv in kvs for field in ("create_revision", "mod_revision")}, key=int)
    return {kv["key"]: (kv["version"], revisions.index(kv["create_revision"]), revisions.index(kv["mod_revision"])) for kv in kvs}


def shuffle(client, seed):
    choice = random.Random(seed)
    for _ in range(60):
        keys = [b"k%d" % n for n in choice.sample(range(12), choice.choice([1, 1, 3]))]
        if choice.random() < 0.2:
            client.ok("kv/deleterange", key=keys[0])
        else:
            put_all(client, [(key, b"v") for key in keys])


def test_keys_keep_their_counts_of_writes_and_their_order(etcd, node):
    source, target = Grpc(etcd.addr), Grpc(node.addr)
    shuffle(source, 1)
    with Process(*node.ctl, "import", etcd.addr, "--follow") as follow:
        assert "Following" in follow.line()
        assert history(target) == history(source)
        follow.send_signal(signal.SIGSTOP)  # the revisions arrive together
        shuffle(source, 2)
        follow.send_signal(signal.SIGINT)
        follow.send_signal(signal.SIGCONT)
        assert follow.wait(60) == 0
    assert history(target) == history(source)


@pytest.mark.parametrize("follows", [False, True])
def test_lease_keeps_its_remaining_time_and_at_least_30_seconds(node, follows):
    """The source is a raft-node, because only its leases can be aged without waiting."""
    month, day = 30 * 86400, 86400
    with Cluster(size=1) as old:
        source, target = Gateway(old.addr), Gateway(node.addr)

        def age(lease, ttl, remaining):
            body = struct.pack(">BIqQQ?I", 3, 1, lease, ttl * 10**6, remaining * 10**6, False, 0)  # Restore::Follow
            urllib.request.urlopen(f"http://{old.addr}/restore", body, 60).close()

        age(1, month, day)
        age(2, month, 20)
        age(3, 25, 20)
        if follows:
            with Process(*node.ctl, "import", old.addr, "--follow") as follow:
                assert "Following" in follow.line()
                age(1, month, 2 * day)
                follow.terminate()
                assert follow.wait(60) == 0
        else:
            node.json("import", old.addr)
        assert leases(target) == leases(source)
        for lease, expected in enumerate([2 * day if follows else day, 30, 25], 1):
            assert expected - 5 < int(target.ok("lease/timetolive", ID=lease)["TTL"]) <= expected


def test_follow_survives_failures_until_the_switch(etcd):
    source = Gateway(etcd.addr)
    fill(source, 300)
    with Cluster(key=True) as cluster, Process(*cluster.ctl, "--json", "--quiet", "import", etcd.addr, "--follow") as follow:
        assert json.loads(follow.line())["event"] == "copied"
        target = Gateway(cluster.addr, **cluster.tls)
        with writing(source):
            until(lambda: target.items(key=b"a", range_end=b""))
            cluster.processes[cluster.leader()].end()
            source.ok("kv/deleterange", key=b"k", range_end=b"l")
            source.ok("lease/revoke", ID=-7)
        etcd.processes["n1"].end()
        etcd.start("n1")
        until(lambda: source.put(b"restarted", lease=source.grant()))
        until(lambda: "kvs" in target.call("kv/range", {"key": b"restarted"}))
        follow.send_signal(signal.SIGSTOP)
        last = source.put(b"last")
        follow.send_signal(signal.SIGINT)
        follow.send_signal(signal.SIGCONT)
        assert follow.wait(60) == 0
        assert json.loads(follow.stdout.readlines()[-1])["revision"] == last
        assert target.items() == source.items()
        assert history(target) == history(source)
        assert leases(target) == leases(source)


def test_copy_of_a_lease_lives_while_its_owner_renews_at_etcd(etcd, node):
    source, target = Gateway(etcd.addr), Gateway(node.addr)
    with Process(*node.ctl, "import", etcd.addr, "--follow") as follow:
        assert "Following" in follow.line()
        lease = source.grant(4)
        source.put(b"a", lease=lease)
        for _ in range(10):
            time.sleep(0.5)
            source.ok("lease/keepalive", ID=lease)
        follow.terminate()
        assert follow.wait(60) == 0
    assert target.items() == {b"a": (b"", lease)}
    until(lambda: not target.items())


def test_bad_input_changes_nothing(etcd):
    with Cluster("--max-data=1MiB", size=1) as node:
        source, target = Grpc(etcd.addr), Grpc(node.addr)
        revision = target.put(b"own")

        def fails(status, text, *arguments):
            assert text in run(*node.ctl, "import", *arguments, status=status)

        fails(1, "--force", etcd.addr)
        fails(2, "expected HOST:PORT", "ftp://host")
        fails(2, "same cluster", node.addr, "--force")
        fails(2, "--cacert", f"https://{etcd.addr}")
        fails(2, "no password", etcd.addr, "--user=root")
        fails(3, "refused", f"127.0.0.1:{next(PORTS)}", "--force")
        fails(6, "not a certificate", etcd.addr, "--cacert", __file__)
        for key, size, status, text in (
            (b"k" * 1025, 0, 1, "1025 bytes"),
            (b"k", 1510 << 10, 1, "value of k"),
            (b"k", 1200 << 10, 5, "--max-data"),
        ):
            source.put(key, bytes(size))
            fails(status, text, etcd.addr, "--force")
            source.ok("kv/deleterange", key=key)
        lease = source.grant()
        source.ok("kv/txn", success=[{"request_put": {"key": b"%0500d" % n, "lease": lease}} for n in range(1000)])
        fails(5, "--max-data", etcd.addr, "--force")  # they would fit without the lease
        source.ok("lease/revoke", ID=lease)
        assert target.put(b"own", lease=target.grant()) == revision + 1
        source.put(b"theirs")
        lock = target.ok("lock/lock", name=b"job", lease=target.grant(ID=-5))["key"]
        fails(1, "has the lock key job/-5", etcd.addr, "--force")
        target.ok("lock/unlock", key=lock)
        node.json("import", etcd.addr, "--force")
        assert (list(target.items()), leases(target)) == ([b"theirs"], {})
        target.ok("kv/deleterange", key=b"theirs")
        target.grant(ID=source.grant())
        fails(1, "--force", etcd.addr)


def test_source_can_require_tls_and_a_user(node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    signed = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
    for name, options in (("ca", ""), ("other", ""), ("etcd", signed)):
        run(*f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt {options}".split())
    with Etcd("--cert-file=etcd.crt", "--key-file=etcd.key", "--trusted-ca-file=ca.crt", "--client-cert-auth", scheme="https") as etcd:
        tls, start = ["--cacert=ca.crt", "--cert=etcd.crt", "--key=etcd.key"], [*node.ctl, "import", etcd.addr]
        for command in ("put a 1", "user add root:secret", "auth enable"):
            run("etcdctl", "--endpoints", etcd.addr, "--command-timeout=30s", *tls, *command.split())
        for options in ([], tls[:1], ["--cacert=other.crt", *tls[1:]]):
            assert "--cacert" in run(*start, *options, status=3)
        assert "permission denied" in run(*start, *tls, status=5)
        assert "authentication failed" in run(*start, *tls, "--user=root:wrong", status=5)
        with Process(*start, *tls, "--user=root:secret", "--follow") as follow:
            assert "has users and roles" in follow.line()
            assert "Following" in follow.line()
            run("etcdctl", "--endpoints", etcd.addr, "--dial-timeout=30s", *tls, "--user=root:secret", "put", "b", "2")
            until(lambda: list(Gateway(node.addr).items()) == [b"a", b"b"])


def test_make_mirror_is_the_way_back(etcd, node):
    source, target = Gateway(node.addr), Gateway(etcd.addr)
    fill(source, 200)
    with Process("etcdctl", "--endpoints", node.addr, "make-mirror", etcd.addr):
        with writing(source):
            until(lambda: target.items(key=b"\xff"))
            source.ok("kv/deleterange", key=b"k", range_end=b"l")
        assert target.items()[b"leased0"] == (b"", None), "the mirror drops leases"
        for lease in leases(source):
            source.ok("lease/revoke", ID=lease)
        source.put(b"moved")
        until(lambda: target.items(key=b"moved", range_end=b""))
    assert target.items() == source.items()
