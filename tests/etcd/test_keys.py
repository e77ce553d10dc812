"""etcd's clients at a cluster with a key."""

import re
import ssl
from pathlib import Path

import pytest
from api import LOCK_METHODS, METHODS, Gateway, Grpc, grpc_method
from servers import Cluster, run

both_kinds = pytest.mark.parametrize("kind", [Gateway, Grpc])


@pytest.fixture(scope="module")
def cluster():
    with Cluster(key=True) as servers:
        run("raft-node", "keygen", "--read-only", servers.key, "--out", servers.dir / "monitor.key")
        yield servers


def token(key):
    return run("raft-node", "keygen", "--token", key).strip()


def test_tests_know_every_method():
    routes = (Path(__file__).parents[2] / "crates/node/src/raft/etcd/routes.rs").read_text()
    assert set(re.findall(r'"(/\w+pb\.\w+/\w+)"', routes)) == {grpc_method(path)[0] for path in METHODS | LOCK_METHODS}


def test_keygen_writes_private_files_once(cluster, tmp_path):
    def files():
        return {file.name: (file.stat().st_mode & 0o777, file.read_text()) for file in cluster.certs.iterdir()}

    before, keygen = files(), ["raft-node", "keygen", "--etcd"]
    assert {mode for mode, _ in before.values()} == {0o600}
    assert [name for name, (_, text) in before.items() if "PRIVATE" in text or token(cluster.key) in text] == ["client.key"]
    run("openssl", "verify", "-x509_strict", "-purpose", "sslclient", "-CAfile", "ca.crt", "client.crt", cwd=cluster.certs)
    assert "already exists" in run(*keygen, cluster.key, "--out", cluster.certs, status=2)
    assert "key file of the nodes" in run(*keygen, cluster.dir / "monitor.key", "--out", tmp_path, status=2)
    assert "--out" in run(*keygen, cluster.key, status=2)
    assert files() == before and not list(tmp_path.iterdir())


def test_etcdctl_needs_a_certificate_or_the_token(cluster):
    def put(*login, status):
        options = ["--endpoints", cluster.addr, "--cacert=ca.crt", "--dial-timeout=30s", "--command-timeout=30s"]
        return run("etcdctl", *options, *login, "put", "a", "1", cwd=cluster.certs, status=status)

    put("--cert=client.crt", "--key=client.key", status=0)
    put(f"--user=anyone:{token(cluster.key)}", status=0)
    assert "permission denied" in put(f"--user=anyone:{token(cluster.dir / 'monitor.key')}", status=1)
    assert "authentication failed" in put("--user=anyone:wrong", status=2)
    assert "user name is empty" in put(status=1)
    assert "keygen --etcd" in run("etcdctl", "--endpoints", cluster.addr, "put", "a", "1", status=1)


@both_kinds
def test_every_method_needs_a_login(cluster, kind):
    for wrong, message in ((None, "etcdserver: user name is empty"), ("wrong", "etcdserver: invalid auth token")):
        client = kind(cluster.addr, cluster.tls["ca"], token=wrong)
        for path in {*METHODS, *LOCK_METHODS} - {"auth/authenticate"}:
            assert client.call(path, {}).get("message") == message, path
    assert client.call("auth/authenticate", {"name": "u"})["code"] == 3
    session = client.ok("auth/authenticate", name="u", password=token(cluster.key))["token"]
    kind(cluster.addr, cluster.tls["ca"], token=session).put(b"a")


def test_certificate_of_another_key_is_refused(cluster, tmp_path):
    run("raft-node", "keygen", "--out", tmp_path / "key")
    run("raft-node", "keygen", "--etcd", tmp_path / "key", "--out", tmp_path)
    tls = cluster.tls | {"identity": (tmp_path / "client.crt", tmp_path / "client.key")}
    assert "code" in Grpc(cluster.addr, **tls).call("kv/range", {"key": b"a"})
    with pytest.raises((ssl.SSLError, ConnectionError)):
        Gateway(cluster.addr, **tls).items()


@both_kinds
def test_read_only_token_changes_nothing(cluster, kind):
    owner, ca = kind(cluster.addr, **cluster.tls), cluster.tls["ca"]
    session = kind(cluster.addr, ca).ok("auth/authenticate", name="u", password=token(cluster.dir / "monitor.key"))["token"]
    reader, lease, name = kind(cluster.addr, ca, token=session), owner.grant(), kind.__name__.encode()
    leader, key = owner.ok("election/campaign", name=name, lease=lease)["leader"], {"key": b"a"}
    owner.ok("auth/user/add", name=name.decode(), password="secret")
    owner.ok("auth/role/add", name=name.decode())
    writes = [
        ("kv/put", key),
        ("kv/deleterange", key),
        ("kv/txn", {"success": [{"request_range": key}, {"request_put": key}]}),
        ("kv/txn", {"failure": [{"request_delete_range": key}]}),
        ("kv/txn", {"success": [{"request_txn": {"success": [{"request_put": key}]}}]}),
        ("kv/compaction", {"revision": owner.put(b"a", b"kept")}),
        ("lease/grant", {"TTL": 600}),
        ("lease/revoke", {"ID": lease}),
        ("lease/keepalive", {"ID": lease}),
        ("lock/lock", {"name": b"free"}),
        ("lock/lock", {"name": b"free", "lease": lease}),
        ("lock/unlock", key),
        ("cluster/member/remove", {"ID": 1}),
        ("cluster/member/add", {"peerURLs": ["https://127.0.0.1:1"]}),
        ("cluster/member/promote", {"ID": 1}),
        ("cluster/member/update", {"ID": 1, "peerURLs": ["https://127.0.0.1:1"]}),
        ("election/campaign", {"name": b"free", "lease": lease}),
        ("election/proclaim", {"leader": leader, "value": b"new"}),
        ("election/resign", {"leader": leader}),
        ("maintenance/transfer-leadership", {"targetID": owner.ok("maintenance/status")["header"]["member_id"]}),
        *((f"auth/{name}", {}) for name in ("enable", "disable")),
        *((f"auth/user/{name}", {}) for name in ("add", "delete", "changepw", "grant", "revoke")),
        *((f"auth/role/{name}", {}) for name in ("add", "delete", "grant", "revoke")),
    ]
    reads = {path: {} for path in METHODS if path not in dict(writes)} | {
        "kv/range": key,
        "kv/txn": {"success": [{"request_range": key}]},
        "watch": {"create_request": key},
        "election/leader": {"name": name},
        "election/observe": {"name": name},
        "auth/authenticate": {"name": "u", "password": session},
        "auth/user/get": {"name": name.decode()},
        "auth/role/get": {"role": name.decode()},
    }
    assert set(dict(writes) | reads) == {*METHODS, *LOCK_METHODS}

    def state():
        hashed = owner.ok("maintenance/hashkv")
        return hashed["header"]["revision"], hashed["hash"], hashed["compact_revision"], owner.ok("lease/leases")["leases"]

    before = state()
    for path, request in writes:
        assert reader.call(path, request).get("message") == "etcdserver: permission denied", path
    for path, request in reads.items():
        reader.ok(path, **request)
    assert state() == before
