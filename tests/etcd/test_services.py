"""What random requests do not reach. Tests with the fixture `server` also run on etcd, which shows that they expect the right answers."""

import hashlib
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest
from api import Gateway, Grpc
from servers import Cluster, Etcd, run, until

LARGEST_VALUE = 1500 << 10


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as servers:
        yield servers


@pytest.fixture(scope="module")
def etcd():
    with Etcd("--experimental-watch-progress-notify-interval=1s") as servers:
        yield servers


@pytest.fixture(params=["etcd", "cluster"])
def server(request):
    servers = request.getfixturevalue(request.param)
    Gateway(servers.addr).ok("kv/deleterange", key=b"\0", range_end=b"\0")
    return servers


@pytest.fixture(params=[Gateway, Grpc])
def client(request, server):
    return request.param(server.addr)


def error(response):
    return response.get("code"), response.get("message")


def body(response):
    return {name: value for name, value in response.items() if name != "header"}


def watch(client, **request):
    stream = client.open("watch", {"create_request": request})
    assert stream.read()["created"]
    return stream


def in_background(client, path, **request):
    """Returns the future of a contender, once it waits in the queue."""
    count = len(client.items())
    future = ThreadPoolExecutor().submit(client.call, path, request)
    until(lambda: len(client.items()) > count)
    assert not wait([future], 0.1).done
    return future


def test_watchers_share_a_stream(server):
    client = Grpc(server.addr)
    with watch(client, key=b"a") as stream:

        def ask(**request):
            stream.send(request)
            return body(stream.read())

        refused = {"watch_id": "-1", "created": True, "canceled": True}
        assert ask(create_request={"key": b"b", "watch_id": 1}) == {"watch_id": "1", "created": True}
        assert ask(create_request={"key": b"c"}) == {"watch_id": "2", "created": True}
        duplicate = "mvcc: duplicate watch ID provided on the WatchStream"
        assert ask(create_request={"key": b"d", "watch_id": 2}) == refused | {"cancel_reason": duplicate}
        assert ask(create_request={"key": b"b", "range_end": b"a"}) == refused | {"cancel_reason": "mvcc: watcher range is empty"}
        stream.send({"cancel_request": {"watch_id": 99}})
        assert ask(cancel_request={"watch_id": 1}) == {"watch_id": "1", "canceled": True}
        client.put(b"b")
        client.put(b"c")
        assert stream.read()["watch_id"] == "2"
        revision = client.put(b"elsewhere")
        stream.send({"progress_request": {}})
        progress = stream.read()
        assert (body(progress), int(progress["header"]["revision"])) == ({"watch_id": "-1"}, revision)


def test_idle_watch_reports_progress(server):
    client = Grpc(server.addr)
    with watch(client, key=b"a", progress_notify=True) as stream:
        revision = client.put(b"elsewhere")
        until(lambda: int(stream.read()["header"]["revision"]) == revision)


@pytest.mark.parametrize("fragment", [False, True])
def test_large_revision_is_split_only_on_request(server, fragment):
    client = Grpc(server.addr)
    for key in (b"a", b"b", b"c"):
        client.put(key, bytes(1_000_000))
    with watch(client, key=b"a", range_end=b"z", prev_kv=True, fragment=fragment) as stream:
        client.ok("kv/deleterange", key=b"a", range_end=b"z")
        messages = [stream.read()]
        while messages[-1].get("fragment"):
            messages.append(stream.read())
    assert (len(messages) > 1) == fragment
    assert [len(event["prev_kv"]["value"]) for message in messages for event in message["events"]] == [1_000_000] * 3


def test_lease_ends_with_its_keys_in_one_revision(server):
    client = Grpc(server.addr)
    assert client.ok("lease/grant", TTL=-1)["TTL"] == "2"
    with watch(client, key=b"a", range_end=b"z", filters=["NOPUT"]) as stream:
        began, lease = time.monotonic(), client.grant(3, ID=-5)
        client.ok("kv/txn", success=[{"request_put": {"key": key, "lease": lease}} for key in (b"b", b"a")])
        assert [event["kv"]["key"] for event in stream.read()["events"]] == [b"a", b"b"]
    assert time.monotonic() - began >= 3
    assert client.ok("lease/timetolive", ID=lease)["TTL"] == "-1"


def test_leases_are_listed_by_their_end(client):
    long, short = ([client.grant(seconds) for _ in range(8)] for seconds in (900, 600))
    listed = [lease["ID"] for lease in client.ok("lease/leases")["leases"]]
    assert [lease for lease in listed if lease in short + long] == short + long


def test_long_ranges_equal_those_of_etcd(etcd, cluster):
    def answers(client):
        span = {"key": b"k", "range_end": b"l"}
        for start in range(0, 5000, 125):
            puts = [{"key": b"k%d" % n, "value": b"%d" % (n * 7919 % 5003)} for n in range(start, start + 125)]
            revision = int(client.ok("kv/txn", success=[{"request_put": put} for put in puts])["header"]["revision"])
        deleted = client.ok("kv/deleterange", key=b"k2", range_end=b"k3", prev_kv=True)
        yield deleted["deleted"], [kv["key"] for kv in deleted["prev_kvs"]]
        for options in (
            {"limit": 129},
            {"count_only": True},
            {"revision": revision, "sort_target": "VALUE", "sort_order": "ASCEND", "keys_only": True},
            {"limit": 200, "sort_order": "DESCEND"},
            {"limit": 200, "min_mod_revision": revision - 2},
        ):
            in_txn = client.ok("kv/txn", success=[{"request_range": span | options}])["responses"][0]["response_range"]
            for answer in (client.ok("kv/range", **span, **options), in_txn):
                yield answer["count"], answer.get("more"), [(kv["key"], kv.get("value")) for kv in answer.get("kvs", [])]

    assert list(answers(Gateway(cluster.addr))) == list(answers(Gateway(etcd.addr)))


def test_requests_have_limits(client):
    client.put(b"a", bytes(LARGEST_VALUE))
    assert error(client.call("kv/put", {"key": b"a", "value": bytes(1537 << 10)})) == (3, "etcdserver: request is too large")
    many = [{"request_range": {"key": b"b"}}] * 129
    client.ok("kv/txn", success=many[1:])
    assert error(client.call("kv/txn", {"success": many})) == (3, "etcdserver: too many operations in txn request")


def test_largest_value_survives_snapshots_and_backups(tmp_path):
    key, value = b"k" * 1024, b"\1" * LARGEST_VALUE
    with Cluster() as cluster, Cluster(size=1) as other:
        leader = cluster.addrs[cluster.leader()]
        cluster.processes[cluster.follower].end()
        client = Grpc(leader)
        client.put(key, bytes(LARGEST_VALUE))
        client.put(b"a")
        client.ok("kv/compaction", revision=client.put(b"a", bytes(250 << 10)))  # the first chunk then has both values
        client.put(key, value)
        run("curl", "-f", "-X", "POST", f"{leader}/snapshot")
        for _ in ("receives the snapshot", "reads it from its disk"):
            cluster.processes[cluster.follower].end()
            cluster.start(cluster.follower)
            cluster.wait()
            assert Grpc(cluster.addr).items()[key] == (value, None)
        run("etcdctl", "--endpoints", cluster.addr, "snapshot", "save", tmp_path / "backup")
        run(*other.ctl, "restore", tmp_path / "backup")
        assert other.json("get", key.decode())["value"] == value.decode()


def test_lock_passes_in_order(client):
    leases = [client.grant() for _ in range(4)]
    key = client.ok("lock/lock", name=b"l", lease=leases[0])["key"]
    assert key == b"l/%x" % int(leases[0]) == client.ok("lock/lock", name=b"l", lease=leases[0])["key"]
    second, expired, last = (in_background(client, "lock/lock", name=b"l", lease=lease) for lease in leases[1:])
    client.ok("lease/revoke", ID=leases[2])
    client.ok("lock/unlock", key=key)
    assert "key" in second.result() and not wait([last], 0.1).done
    client.ok("lease/revoke", ID=leases[1])
    assert error(expired.result()) == (2, "mutex: session is expired")
    assert list(client.items()) == [last.result()["key"]]


class SmallNode(Cluster):
    """`limit` is an option of prlimit."""

    def __init__(self, limit):
        self.limit = limit
        super().__init__(size=1)

    def command(self, name):
        return ["prlimit", self.limit, *super().command(name)]


def start_call(client, path, **request):
    return client.method(client.channel.unary_unary, path).future(request, **client.options)


@pytest.mark.parametrize("limit", [f"--data={400 << 20}", "--nofile=1408"])  # each allows 1,120 waiters
def test_waiters_beyond_the_limit_get_the_reason_and_the_others_their_locks(limit):
    with SmallNode(limit) as node:
        client, leases, waiters = Grpc(node.addr), range(1, 114), []
        holder, extra = client.grant(), client.grant()
        for grant in [start_call(client, "lease/grant", ID=lease, TTL=600) for lease in leases]:
            grant.result()
        for number, path in enumerate(["lock/lock", "election/campaign"] * 5):
            connection, name = Grpc(node.addr), b"%d" % number
            client.ok(path, name=name, lease=holder)
            waiters += [start_call(connection, path, name=name, lease=lease) for lease in leases]
        until(lambda: sum(waiter.done() for waiter in waiters) >= 10)
        assert [waiter.code().name for waiter in waiters if waiter.done()] == ["RESOURCE_EXHAUSTED"] * 10
        waiters = [waiter for waiter in waiters if not waiter.done()]
        for path in "lock/lock", "election/campaign":
            assert "wait for locks: this node allows 1120" in client.call(path, {"name": b"0", "lease": extra})["message"]
            until(lambda: client.ok("kv/range", key=b"0", range_end=b":", count_only=True)["count"] == "1130")
        own = Gateway(node.addr).connect()
        own.request("POST", "/locks/0", json.dumps({"lease": f"{int(extra):016x}"}))
        assert json.load(own.getresponse())["code"] == "too_many_waiters"
        client.ok("lock/lock", name=b"free", lease=extra)
        client.ok("lease/revoke", ID=holder)
        until(lambda: sum(waiter.done() for waiter in waiters) >= 10)
        assert [waiter.code().name for waiter in waiters if waiter.done()] == ["OK"] * 10
        for revoke in [start_call(client, "lease/revoke", ID=lease) for lease in leases]:
            revoke.result()
        assert {waiter.details() for waiter in waiters if waiter.exception()} <= {"mutex: session is expired"}


def test_lock_without_a_lease_gets_one(client):
    key = client.ok("lock/lock", name=b"l")["key"]
    assert client.ok("lease/timetolive", ID=client.items()[key][1])["grantedTTL"] == "60"


@pytest.mark.parametrize("path", ["lock/lock", "election/campaign"])
def test_contender_that_hangs_up_leaves_the_queue(client, path):
    client.ok(path, name=b"l", lease=client.grant())
    with client.open(path, {"name": b"l", "lease": client.grant()}):
        until(lambda: len(client.items()) == 2)
    until(lambda: len(client.items()) == 1, 20)


def test_election_shows_each_leader_and_value(client):
    first = client.ok("election/campaign", name=b"e", lease=client.grant(), value=b"1")["leader"]
    with client.open("election/observe", {"name": b"e"}) as stream:
        assert stream.read()["kv"]["create_revision"] == first["rev"]
        second = in_background(client, "election/campaign", name=b"e", lease=client.grant(), value=b"4")
        client.ok("election/proclaim", leader=first, value=b"2")
        assert client.ok("election/campaign", name=b"e", lease=first["lease"], value=b"3")["leader"] == first
        client.ok("election/resign", leader=first)
        assert [stream.read()["kv"]["value"] for _ in range(3)] == [b"2", b"3", b"4"]
    assert client.ok("election/leader", name=b"e")["kv"]["key"] == second.result()["leader"]["key"]
    assert error(client.call("election/proclaim", {"leader": first})) == (2, "election: not leader")
    client.ok("election/resign", leader=first)


@pytest.mark.parametrize("kind", [Gateway, Grpc])
def test_odd_requests_get_the_answers_of_etcd(etcd, cluster, kind):
    calls = [
        *((path, {}) for path in ("kv/range", "kv/put", "kv/deleterange", "kv/txn", "lock/unlock", "auth/authenticate")),
        *((f"lease/{name}", {}) for name in ("revoke", "keepalive", "timetolive")),
        *((f"election/{name}", {}) for name in ("proclaim", "resign", "leader")),
        *((f"maintenance/{name}", {}) for name in ("alarm", "defragment")),
        *((path, {"name": b"l", "lease": 404}) for path in ("lock/lock", "election/campaign")),
        ("lock/unlock", {"key": b"none"}),
        ("kv/range", {"key": b"none", "revision": -1, "limit": -1}),
        ("kv/range", {"key": b"n" * 5000}),
        ("kv/range", {"key": b"none", "revision": 2**63 - 1}),
        ("kv/deleterange", {"key": b"n" * 5000}),
        ("kv/put", {"key": b"none", "lease": 404, "ignore_value": True}),
        ("kv/txn", {"success": [{"request_put": {"key": b"none", "lease": 404, "ignore_value": True}}]}),
        ("kv/txn", {"success": [{}]}),
        ("kv/txn", {"compare": [{"key": b"none", "target": "MOD", "result": "LESS", "mod_revision": 1}]}),
        ("kv/txn", {"compare": [{"key": b"none", "target": "CREATE", "result": "GREATER", "create_revision": -1}]}),
        ("kv/compaction", {"revision": -1}),
        ("maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"}),
        ("watch", {"create_request": {}}),
    ]
    theirs, ours = (
        {str(call): body(client.call(*call)) | {"status": None} for call in calls} for client in (kind(etcd.addr), kind(cluster.addr))
    )
    assert ours == theirs


@pytest.mark.parametrize("kind", [Gateway, Grpc])
def test_alarm_stops_new_data_as_in_etcd(etcd, cluster, kind):
    def alarm(action, alarm="NOSPACE"):
        return "maintenance/alarm", {"action": action, "alarm": alarm}

    put, delete = ("kv/put", {"key": b"alarmed", "value": b"v"}), ("kv/deleterange", {"key": b"alarmed"})
    calls = [alarm("ACTIVATE", "NONE"), put, alarm("ACTIVATE"), alarm("ACTIVATE"), delete, put, ("lease/grant", {"TTL": 9})]
    calls += [alarm("GET", "CORRUPT"), alarm("DEACTIVATE", "NONE"), alarm("GET", "NONE"), alarm("DEACTIVATE"), alarm("GET"), put, delete]
    theirs, ours = ([body(client.call(*call)) | {"status": None} for call in calls] for client in (kind(etcd.addr), kind(cluster.addr)))
    assert ours == theirs
    assert "database space exceeded" in str(ours[5])


def test_alarm_shows_in_status_and_stops_a_restore_before_it_deletes(tmp_path):
    with Cluster() as servers:
        client, backup = Gateway(servers.addr), tmp_path / "backup"
        client.ok("kv/put", key=b"old", value=b"v")
        run(*servers.ctl, "snapshot", "--out", backup)
        client.ok("kv/deleterange", key=b"old")
        client.ok("kv/put", key=b"new", value=b"kept")
        client.ok("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE")
        assert "alarm NOSPACE" in run(*servers.ctl, "set", "more", "v", status=None)
        assert "alarm NOSPACE" in run(*servers.ctl, "status", "--json", status=None)
        assert "allows 0, so nothing was restored" in run(*servers.ctl, "restore", "--force", backup, status=None)
        assert run(*servers.ctl, "get", "new").strip() == "kept"


def test_status_names_members(client):
    status, members = client.ok("maintenance/status"), client.ok("cluster/member/list", linearizable=True)["members"]
    assert {status["leader"], status["header"]["member_id"]} <= {member["ID"] for member in members}
    assert set(body(status)) == {"version", "dbSize", "dbSizeInUse", "leader", "raftIndex", "raftTerm", "raftAppliedIndex"}


def test_hash_follows_the_data(server):
    client = Grpc(server.addr)
    revision, before = client.put(b"a", b"1"), client.ok("maintenance/hashkv")["hash"]
    client.put(b"a", b"2")
    assert client.ok("maintenance/hashkv")["hash"] != before == client.ok("maintenance/hashkv", revision=revision)["hash"]
    assert client.call("maintenance/hashkv", {"revision": revision + 2})["code"] == 11


def test_snapshot_ends_with_its_checksum(server):
    parts = []
    with Grpc(server.addr).open("maintenance/snapshot", {}) as stream, pytest.raises(StopIteration):
        while True:
            parts.append(stream.read()["blob"])
    data = b"".join(parts)
    assert len(data) % 512 == 32 and hashlib.sha256(data[:-32]).digest() == data[-32:]


def test_bursts_of_ordinary_clients_are_served():
    with Cluster(size=1) as node:
        print(run(sys.executable, Path(__file__).with_name("http2-bursts.py"), node.addr.split(":")[1], node.processes["n1"].pid))
