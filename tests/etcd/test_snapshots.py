"""etcd's snapshot file in both directions, with real etcd as the judge."""

import hashlib
import json
import os
import random
import shutil
import subprocess
import tempfile

import pytest
from api import Grpc
from processes import run, until
from servers import PORTS, Servers

ALL = {"key": b"\0", "range_end": b"\0"}
OURS = ["netbelt", "etcdutl"]
# etcd 3.4 has no etcdutl, and cannot bump revisions.
HAS_ETCDUTL = bool(shutil.which("etcdutl"))
THEIRS = ["etcdutl" if HAS_ETCDUTL else "etcdctl"]
FIRST_SEED, RUNS = int(os.environ.get("SEED", 1)), min(int(os.environ.get("RUNS", 4)), 20)


class Store(Servers):
    """Members of etcd or of `netbelt etcd`, which start from `file` if there is one."""

    def __init__(self, is_ours, file=None, *options, size=1):
        super().__init__(size, None)
        self.program = ["netbelt", "etcd"] if is_ours else ["etcd", "--max-request-bytes=3000000", "--bcrypt-cost=4"]
        self.peers = {name: f"http://127.0.0.1:{next(PORTS)}" for name in self.addrs}
        for name in self.addrs:
            if file:
                run(*(OURS if is_ours else THEIRS), "snapshot", "restore", file, *self.member(name), *options)
            self.start(name)
        self.wait()

    def member(self, name):
        listing = ",".join(f"{name}={url}" for name, url in self.peers.items())
        return [f"--name={name}", f"--data-dir={self.dir / name}", f"--initial-cluster={listing}", f"--initial-advertise-peer-urls={self.peers[name]}"]

    def command(self, name):
        url = f"http://{self.addrs[name]}"
        return [*self.program, *self.member(name), f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={self.peers[name]}"]

    def wait(self):
        for addr in self.addrs.values():
            until(lambda: "code" not in Grpc(addr).call("kv/range", {"key": b"a"}))
        self.client = Grpc(self.addrs["n1"])

    def restart(self):
        for name, process in self.processes.items():
            process.end()
            self.start(name)
        self.wait()

    def ctl(self, *words):
        return run("etcdctl", "--endpoints", self.addrs["n1"], "--command-timeout=60s", *words)

    def save(self):
        file = self.dir / f"saved-{next(PORTS)}"
        self.ctl("snapshot", "save", file)
        return file

    def export(self):
        file = self.dir / f"exported-{next(PORTS)}"
        run(*OURS, "snapshot", "export", self.save(), "--out", file)
        return file

    def revision(self):
        return int(self.client.ok("kv/range", key=b"a")["header"]["revision"])

    def content(self, name="n1"):
        client = Grpc(self.addrs[name])
        ids = sorted(lease["ID"] for lease in client.ok("lease/leases").get("leases", []))
        leases = [client.ok("lease/timetolive", ID=id, keys=True) for id in ids]
        found = client.ok("kv/range", **ALL)
        return {
            "revision": int(found["header"]["revision"]),
            "kvs": found.get("kvs", []),
            "leases": [(lease["ID"], lease["grantedTTL"], sorted(lease.get("keys", []))) for lease in leases],
        }

    def watch(self, revision):
        """Writes a key, and returns the first response of a watch from `revision`."""
        self.client.put(b"watched")
        with self.client.open("watch", {"create_request": {**ALL, "start_revision": revision}}) as stream:
            assert stream.read()["created"]
            return stream.read()


def write_randomly(store, rng, count):
    client = store.client
    leases = [0, 0, 0, client.grant(600), client.grant(9_000_000_000), client.grant(700, ID=-rng.randrange(1, 1 << 63))]

    def key():
        return rng.choice([b"k/", b"\0", b"\xff\xfe", b"l" * 1022]) + bytes([rng.randrange(40), rng.choice([0, 255])])

    def put(key):
        size = rng.choices([0, 10, 300, 2100, 4080, 70_000], [5, 30, 30, 5, 5, 1])[0]
        return {"key": key, "value": rng.randbytes(size), "lease": rng.choice(leases)}

    for _ in range(count):
        kind = rng.randrange(100)
        if kind < 65:
            client.ok("kv/put", **put(key()))
        elif kind < 80:
            gone, *keys = dict.fromkeys(key() for _ in range(8))
            client.ok("kv/txn", success=[{"request_delete_range": {"key": gone}}, *({"request_put": put(key)} for key in keys)])
        elif kind < 94:
            client.ok("kv/deleterange", key=key())
        elif kind < 96:
            start = key()
            client.ok("kv/deleterange", key=start, range_end=start[:-2] + bytes([start[-2] + 3]))
        elif kind < 98:
            client.call("kv/compaction", {"revision": max(1, store.revision() - rng.randrange(20)), "physical": rng.random() < 0.5})
        else:
            client.ok("lease/revoke", ID=leases.pop())
            leases.append(client.grant(rng.randrange(600, 6000)))


def empty(store):
    pass


def only_a_lease(store):
    store.client.grant()


def last_write_deletes(store):
    for key in (b"a", b"b", b"a"):
        store.client.put(key)
    store.client.ok("kv/deleterange", key=b"b")


def all_deleted_and_compacted(store):
    store.client.put(b"a")
    store.client.ok("kv/deleterange", **ALL)
    store.client.ok("kv/compaction", revision=store.revision(), physical=True)


def largest_values(store):
    for number in range(5):
        store.client.put(bytes([number]) * 1024, random.Random(number).randbytes(1500 << 10))


def oversized_history(store):
    store.client.put(b"a", bytes(2_000_000))
    store.client.put(b"a", b"small")
    store.client.put(b"k" * 2000)
    store.client.ok("kv/deleterange", key=b"k" * 2000)


def three_levels_of_pages(store):
    for batch in range(101):
        store.client.ok("kv/txn", success=[{"request_put": {"key": b"%d/%d" % (n, batch), "value": bytes(350)}} for n in range(128)])


FIXED = [empty, only_a_lease, last_write_deletes, all_deleted_and_compacted, largest_values, oversized_history, three_levels_of_pages]


@pytest.fixture
def own_directory(monkeypatch):
    """Removes the test's stores, because the data is in memory and each etcd allocates 128 MB."""
    with tempfile.TemporaryDirectory() as directory:
        monkeypatch.setattr(tempfile, "tempdir", directory)
        yield


@pytest.mark.usefixtures("own_directory")
@pytest.mark.parametrize("case", [*FIXED, *range(FIRST_SEED, FIRST_SEED + RUNS)])
def test_store_is_equal_after_both_conversions(case):
    rng = None if callable(case) else random.Random(case)
    with Store(False) as source:
        write_randomly(source, rng, 400) if rng else case(source)
        expected, file = source.content(), source.save()
    before = hashlib.sha256(file.read_bytes()).digest()
    status, judged = (json.loads(run(*tool, "snapshot", "status", "-w", "json", file)) for tool in (OURS, THEIRS))
    assert (status["hash"], status["revision"], status["totalKey"]) == (judged["hash"], expected["revision"], len(expected["kvs"]))

    with Store(True, file, size=3 if rng else 1) as ours:
        assert all(ours.content(name) == expected for name in ours.addrs)
        if rng:
            write_randomly(ours, rng, 100)
            expected = ours.content()
        ours.restart()
        assert ours.content() == expected
        backup, exported = ours.save(), ours.export()
    assert hashlib.sha256(file.read_bytes()).digest() == before
    for again in ([backup, "--keep-revisions"], [exported]):
        with Store(True, *again) as ours:
            assert ours.content() == expected

    # etcd's status also checks the structure of the database.
    for file in (exported, backup):
        status, judged = (json.loads(run(*tool, "snapshot", "status", "-w", "json", file)) for tool in (OURS, THEIRS))
        assert (judged["hash"], max(1, judged["revision"])) == (status["hash"], expected["revision"])
    with Store(False, exported) as target:
        assert target.content() == expected
    with Store(False, backup) as target:
        assert target.content() == expected
        assert all("key" in event["kv"] for event in target.watch(expected["revision"])["events"])
        assert target.revision() == expected["revision"] + 1
        # These make bbolt rebalance and free each page of the file.
        target.client.ok("kv/deleterange", **ALL)
        target.client.put(b"last")
        target.client.ok("kv/compaction", revision=target.revision(), physical=True)
        run(*THEIRS, "snapshot", "status", target.save())
        target.ctl("defrag")
        assert list(target.client.items()) == [b"last"]


def test_revisions_jump_after_our_backup_but_not_once_etcd_has_saved_it_again():
    with Store(True) as ours:
        last_write_deletes(ours)
        file = ours.save()
    with Store(True, file) as jumped, Store(False, file) as etcd, Store(True, etcd.save()) as kept:
        assert jumped.revision() > 1 << 40 and kept.content() == etcd.content()


def test_etcd_does_not_start_on_our_directory():
    with Store(True) as ours:
        ours.client.put(b"a")
        ours.processes["n1"].end()
        assert "snap" in run("etcd", *ours.command("n1")[2:], status=1)
        ours.start("n1")
        ours.wait()
        assert list(ours.client.items()) == [b"a"]


def test_history_is_that_of_an_etcd_compacted_at_the_last_revision():
    def answers(store):
        reads = [store.client.call("kv/range", {**ALL, "revision": revision}) for revision in (3, 4, 5)]
        watches = [store.watch(revision) for revision in (3, 4)]
        events = [event for event in watches[1]["events"] if event["kv"]["key"] != b"watched"]
        return [read.get("message") or read["kvs"] for read in reads], watches[0]["compact_revision"], events

    with Store(False) as etcd:
        etcd.client.put(b"a", b"1")
        etcd.client.put(b"b", b"2")
        etcd.client.ok("kv/txn", success=[{"request_put": {"key": key, "value": b"3"}} for key in (b"c", b"a")])
        with Store(True, etcd.save()) as ours, Store(False, ours.export()) as back:
            etcd.client.ok("kv/compaction", revision=4, physical=True)
            expected = answers(etcd)
            assert answers(ours) == expected
            assert answers(back) == (*expected[:2], expected[2][::-1]), "a backup has the keys of a revision in their order"


def test_leases_expire_and_renew_after_both_conversions():
    with Store(False) as etcd:
        etcd.client.put(b"short", lease=etcd.client.grant(8))
        etcd.client.put(b"long", lease=(lease := etcd.client.grant(600)))
        file = etcd.save()
    with Store(True, file) as ours:
        with Store(False, ours.export()) as back:
            for store in (ours, back):
                until(lambda: list(store.client.items()) == [b"long"])
                store.client.ok("lease/keepalive", ID=lease)
                assert int(store.client.ok("lease/timetolive", ID=lease)["TTL"]) > 595


@pytest.mark.skipif(not HAS_ETCDUTL, reason="needs etcd 3.5")
@pytest.mark.parametrize("bump", [1, 1 << 33])
def test_bump_is_that_of_etcd(bump):
    options = [f"--bump-revision={bump}", "--mark-compacted"]
    with Store(False) as source:
        last_write_deletes(source)
        file = source.save()
    with Store(True, file, *options) as ours, Store(False, file, *options) as etcd:
        assert ours.content() == etcd.content() and ours.revision() == 5 + bump
        with Store(True, etcd.save(), *options) as twice, Store(False, ours.export(), *options) as back:
            assert twice.content() == back.content() and back.revision() == 5 + 2 * bump
        assert ours.watch(4 + bump)["compact_revision"] == etcd.watch(4 + bump)["compact_revision"]
        assert ours.watch(5 + bump)["events"] == etcd.watch(5 + bump)["events"]


def test_database_of_a_stopped_member_needs_skip_hash_check(tmp_path):
    with Store(False) as etcd:
        write_randomly(etcd, random.Random(1), 200)
        expected = etcd.content()
        etcd.processes["n1"].terminate()
        etcd.processes["n1"].wait()
    file = etcd.dir / "n1/member/snap/db"
    assert "--skip-hash-check" in run(*OURS, "snapshot", "restore", file, "--data-dir", tmp_path / "data", status=1)
    with Store(True, file, "--skip-hash-check") as ours:
        assert ours.content() == expected


def test_oversized_value_is_refused(tmp_path):
    with Store(False) as etcd:
        etcd.client.put(b"large", bytes((1500 << 10) + 1))
        assert '"large"' in run(*OURS, "snapshot", "restore", etcd.save(), "--data-dir", tmp_path / "data", status=1)


def test_both_commands_use_pipes(tmp_path):
    with Store(True) as ours:
        last_write_deletes(ours)
        piped = subprocess.run([*OURS, "snapshot", "export", "-", "--out", "-"], input=ours.save().read_bytes(), capture_output=True, check=True)
        assert piped.stdout == ours.export().read_bytes()
    subprocess.run(["raft-node", "restore", "-", "--id=n1"], input=piped.stdout, cwd=tmp_path, capture_output=True, check=True)
