#!/usr/bin/env python3
"""Checks that the memory and the descriptors of three raft-nodes stay flat under Kubernetes, leases, renewed certificates and kills.

    BIN=target/release benches/soak.py

n1 and n2 take turns to lead and be killed. n3 runs throughout, so a leak accumulates there. The verdict compares the second sixth of the
run with the last; the nodes need up to 20 minutes to reach their steady size. The exit code is 1 if a check fails.

It needs root, and the programs of tests/etcd/install.sh in ETCD_TOOLS. It has its own network and processes. The data is in TMPDIR.
"""

import argparse
import collections
import contextlib
import http.client
import itertools
import json
import os
import random
import ssl
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parent.parent
PARSER = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
PARSER.add_argument("--minutes", type=int, default=120)
SECONDS = 60 * PARSER.parse_args().minutes

if "SOAK_IS_APART" not in os.environ:
    TOOLS = Path(os.environ.get("ETCD_TOOLS", ROOT / "target/ci-tools/etcd")).resolve()
    BIN = Path(os.environ.get("BIN", ROOT / "target/release")).resolve()
    ENV = {"SOAK_IS_APART": "1", "ETCD_TOOLS": str(TOOLS), "PATH": f"{BIN}:{TOOLS}/kubernetes/bin:{os.environ['PATH']}"}
    ENV |= {"PYTHONPATH": f"{ROOT}/tests/etcd", "TMPDIR": tempfile.gettempdir(), "GRPC_VERBOSITY": "none", "GRPC_ENABLE_FORK_SUPPORT": "0"}
    APART = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    os.execvpe("unshare", [*APART, f"{TOOLS}/python/bin/python", "-Bu", *sys.argv], ENV)

from api import TIMEOUT, Gateway, Grpc  # noqa: E402
from servers import KubeadmCluster, Process, run, until  # noqa: E402

# The small limits are reached within minutes. The election timeout is that of etcd.
NODE_OPTIONS = ["--max-history=2MiB", "--snapshot-every=1MiB", "--heartbeat=250ms", "--election-timeout=1s..2s"]
APISERVER_OPTIONS = """--bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port=6443 --endpoint-reconciler-type=none
    --cert-dir=. --token-auth-file=tokens --authorization-mode=RBAC --service-cluster-ip-range=10.0.0.0/24
    --service-account-issuer=https://127.0.0.1 --service-account-key-file=sa.key --service-account-signing-key-file=sa.key
    --watch-cache-sizes=configmaps#0 --event-ttl=20s --lease-reuse-duration-seconds=1"""
NAMESPACE = "/api/v1/namespaces/default"
LIVE_OBJECTS = 20
SAMPLES_PER_MINUTE = 12
MAX_MEMORY_GROWTH = 1.1
MAX_MORE_DESCRIPTORS = 4
# Kills and a busy machine make requests fail.
MAX_FAILED_SHARE = 0.1


class Sample(NamedTuple):
    mebibytes: float
    descriptors: float

    def __str__(self) -> str:
        return f"{self.mebibytes:5.1f} MiB {self.descriptors:3.0f} fds"


def sample(pid: int) -> Sample:
    kibibytes = int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0])
    return Sample(kibibytes / 1024, len(os.listdir(f"/proc/{pid}/fd")))


def median(samples: list[Sample]) -> Sample:
    return Sample(*map(statistics.median, zip(*samples, strict=True)))


class Kubernetes(threading.local):
    """Each thread has its own connection."""

    def __init__(self) -> None:
        tls = ssl.create_default_context(cafile="apiserver.crt")
        self.connection = http.client.HTTPSConnection("127.0.0.1:6443", timeout=2 * TIMEOUT, context=tls)

    def call(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        headers = {"authorization": "Bearer token", "content-type": "application/json"}
        try:
            self.connection.request(method, path, json.dumps(body).encode() if body else None, headers)
            response = self.connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return 0, repr(error).encode()

    def ok(self, method: str, path: str, body: object = None, accepted: tuple[int, ...] = (200, 201)) -> bytes:
        status, response = self.call(method, f"{NAMESPACE}/{path}", body)
        assert status in accepted, (status, response)
        return response


class Soak:
    def __init__(self, cluster: Any, kubernetes: Kubernetes) -> None:
        self.cluster = cluster
        self.kubernetes = kubernetes
        self.stop = threading.Event()
        # Held while a node has no process.
        self.restarting = threading.Lock()
        self.done: collections.Counter[str] = collections.Counter()
        self.failed: collections.Counter[str] = collections.Counter()
        # The path and the value of each object, oldest first. The value is None unless its write was acknowledged.
        self.objects: dict[str, str | None] = {}
        self.verified = 0
        self.lost: list[str] = []
        self.killed_leaders = 0

    def attempt(self, action: Callable[[int], None], number: int) -> None:
        try:
            action(number)
            self.done[action.__name__] += 1
        except Exception as error:
            self.failed[action.__name__] += 1
            if self.failed[action.__name__].bit_count() == 1:
                print(f"{action.__name__}, failure {self.failed[action.__name__]}: {error!r:.300}")

    def repeat(self, pause: float, *actions: Callable[[int], None]) -> None:
        for number in itertools.count():
            for action in actions:
                if self.stop.wait(pause):
                    return
                self.attempt(action, number)

    @contextlib.contextmanager
    def connect(self) -> Iterator[Any]:
        client = Grpc(random.choice(list(self.cluster.addrs.values())), **self.cluster.tls)
        with client.channel:
            yield client

    def verify_and_delete(self, keep: int) -> None:
        for path, value in list(self.objects.items())[: max(0, len(self.objects) - keep)]:
            if value:
                stored = json.loads(self.kubernetes.ok("GET", path, accepted=(200, 404)))
                if stored.get("data") != {"v": value}:
                    self.lost.append(path)
                self.verified += 1
                self.objects[path] = None
            self.kubernetes.ok("DELETE", path, accepted=(200, 404))
            del self.objects[path]

    def write_object(self, number: int) -> None:
        self.verify_and_delete(LIVE_OBJECTS)
        kind = ("configmaps", "secrets")[number % 2]
        path = f"{kind}/o{number}"
        value = random.randbytes(2 * random.randrange(1, 25_000)).hex()  # also valid base64
        self.objects[path] = None
        created = json.loads(self.kubernetes.ok("POST", kind, {"metadata": {"name": f"o{number}"}}))
        self.kubernetes.ok("PUT", path, {"metadata": created["metadata"], "data": {"v": value}})
        self.objects[path] = value

    def write_event(self, number: int) -> None:
        self.kubernetes.ok("POST", "events", {"metadata": {"name": f"e{number}"}, "involvedObject": {"namespace": "default"}})

    def list_and_watch(self, _: int) -> None:
        """ConfigMaps have no watch cache, so both requests reach the store."""
        version = json.loads(self.kubernetes.ok("GET", "configmaps?limit=2"))["metadata"]["resourceVersion"]
        events = self.kubernetes.ok("GET", f"configmaps?watch=1&timeoutSeconds=5&resourceVersion={version}")
        assert b'"type":"ERROR"' not in events, events[-200:]

    def hold_lease(self, number: int) -> None:
        """Keeps a lease alive on a new connection, and then revokes it or leaves it to expire."""
        key = b"leased/%d" % number
        with self.connect() as client:
            lease = client.grant(10)
            revision = client.put(key, lease=lease)
            with client.open("watch", {"create_request": {"key": key, "start_revision": revision}}) as watch:
                assert watch.read().get("created") and watch.read().get("events"), "the watch misses the key"
                with client.open("lease/keepalive", {"ID": lease}) as stream:
                    for _ in range(3):
                        assert "TTL" in (response := stream.read()), response
                        time.sleep(0.5)
                        stream.send({"ID": lease})
            if number % 2:
                client.ok("lease/revoke", ID=lease)

    def abandon_watch(self, number: int) -> None:
        """Closes a connection to the gateway, whose watch never gets an event."""
        client = Gateway(random.choice(list(self.cluster.addrs.values())), **self.cluster.tls)
        with client.open("watch", {"create_request": {"key": b"idle/%d" % number}}) as watch:
            assert (response := watch.read()).get("created"), response

    def scrape(self, number: int) -> None:
        with contextlib.closing(Gateway(self.cluster.metrics[f"n{number % 3 + 1}"]).connect()) as connection:
            connection.request("GET", "/metrics")
            assert b"etcd_server_has_leader" in connection.getresponse().read()

    def kill(self, _: int) -> None:
        name = f"n{self.done['kill'] % 2 + 1}"
        run(*self.cluster.ctl, "transfer", name, status=None)
        self.killed_leaders += self.cluster.leader() == name
        with self.restarting:
            assert self.cluster.processes[name].poll() is None, f"{name} has ended"
            self.cluster.processes[name].end()
            time.sleep(3)  # longer than the election timeout
            self.cluster.start(name)
        self.cluster.wait()

    def renew(self, _: int) -> None:
        self.cluster.renew()

    def measure(self) -> dict[str, list[Sample]]:
        samples: dict[str, list[Sample]] = {name: [] for name in self.cluster.addrs}
        began = time.monotonic()
        for minute in range(SECONDS // 60):
            for tick in range(1, SAMPLES_PER_MINUTE + 1):
                time.sleep(max(0, began + 60 * (minute + tick / SAMPLES_PER_MINUTE) - time.monotonic()))
                with self.restarting:
                    for name, process in self.cluster.processes.items():
                        assert process.poll() is None, f"{name} has ended with {process.returncode}"
                        samples[name].append(sample(process.pid))
            sizes = " | ".join(f"{name} {median(series[-SAMPLES_PER_MINUTE:])}" for name, series in samples.items())
            print(f"{minute + 1:3} min | {sizes} | {self.done.total()} done, {self.failed.total()} failed, {len(self.lost)} lost")
        return samples

    def run(self) -> dict[str, list[Sample]]:
        schedule = [
            (3, self.write_object),
            (5, self.write_event),
            (10, self.list_and_watch),
            (6, self.hold_lease),
            (5, self.abandon_watch, self.scrape),
            (min(80, SECONDS / 8), self.kill, self.renew, self.kill),
        ]
        threads = [threading.Thread(target=self.repeat, args=line, daemon=True) for line in schedule]
        for thread in threads:
            thread.start()
        samples = self.measure()
        self.stop.set()
        for thread in threads:
            thread.join()
        return samples

    def check_counts(self) -> Iterator[tuple[bool, str]]:
        for name in sorted(self.done | self.failed):
            allowed = 0 if name == "renew" else MAX_FAILED_SHARE * self.done[name]
            yield self.failed[name] <= allowed, f"{name}: {self.done[name]} done, {self.failed[name]} failed"
        yield self.killed_leaders > 0, f"{self.killed_leaders} kills hit the leader"

    def check_data(self) -> Iterator[tuple[bool, str]]:
        self.kubernetes.connection.close()  # that of this thread has idled since the start, so the server has ended it
        self.verify_and_delete(0)
        yield self.verified > 0 and not self.lost, f"{self.verified} acknowledged objects read back, lost: {self.lost}"
        clients = [Grpc(addr, **self.cluster.tls) for addr in self.cluster.addrs.values()]
        until(lambda: clients[0].call("lease/leases", {}).keys() == {"header"}, 5 * TIMEOUT)
        revision = clients[0].put(b"last")
        first, *others = (client.items(revision=revision) for client in clients)
        yield all(items == first for items in others), f"all nodes have the same {len(first)} keys"
        yield not any(key.startswith((b"leased/", b"/registry/events/")) for key in first), "all leases have ended with their keys"


def check_sizes(samples: dict[str, list[Sample]]) -> Iterator[tuple[bool, str]]:
    """The memory of n1 and n2 depends on the length of the log at their last start, so they may be as large as n3."""
    sixth = len(samples["n3"]) // 6
    baselines = {name: median(series[sixth : 2 * sixth]) for name, series in samples.items()}
    for name, early in baselines.items():
        late = median(samples[name][-sixth:])
        limit = max(early.mebibytes, baselines["n3"].mebibytes) * MAX_MEMORY_GROWTH
        is_flat = late.mebibytes <= limit and late.descriptors <= early.descriptors + MAX_MORE_DESCRIPTORS
        yield is_flat, f"{name}: {early} in the second sixth, {late} in the last"


def main() -> int:
    run("ip", "link", "set", "lo", "up")
    with tempfile.TemporaryDirectory() as tempfile.tempdir, KubeadmCluster(*NODE_OPTIONS) as cluster:
        os.chdir(cluster.dir)
        run("openssl", "genrsa", "-out", "sa.key", "2048")
        Path("tokens").write_text("token,admin,admin,system:masters\n")
        options = [f"--etcd-servers={cluster.urls}", *cluster.apiserver_options, *APISERVER_OPTIONS.split()]
        with Process("kube-apiserver", *options, log=Path("apiserver.log")):
            until(Path("apiserver.key").exists, 5 * TIMEOUT)
            kubernetes = Kubernetes()
            until(lambda: all(kubernetes.call("GET", path)[0] == 200 for path in (NAMESPACE, "/readyz")), 10 * TIMEOUT)
            print(f"{time.strftime('%F %T')}: the median of RssAnon and of the descriptors in each minute")
            soak = Soak(cluster, kubernetes)
            failures = 0
            for holds, text in itertools.chain(check_sizes(soak.run()), soak.check_counts(), soak.check_data()):
                print("ok  " if holds else "FAIL", text)
                failures += not holds
    print("FAILED" if failures else "PASSED")
    return int(failures > 0)


sys.exit(main())
