#!/usr/bin/env python3
"""Measures the work on a large store, in raft-node and in etcd: a list, a backup, a restore, conversions, large deletes and revokes.

    BIN=target/release benches/backup.py
    BIN=target/release benches/backup.py data --megabytes 10 --rounds 1

Needs etcd, etcdctl, GNU time and curl with HTTP/2. `data` runs on one node, and `deletes` on three with their default time-outs. `save`
also runs `netbelt etcd`, which sends etcd's format. `convert` restores a snapshot of etcd into each store, and exports raft-node's data for
etcd. Memory is the peak of the resident size, which for etcd includes its mapped file. Only one store runs at a time. TMPDIR is the place
of the data, and needs five times the largest size.
"""

import argparse
import base64
import collections
import contextlib
import http.client
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from nodes import Node, free_ports

STORES = "raft-node", "etcd"
CONNECTIONS = 8
PATIENCE = 600
Figures = dict[str, float]


class Etcd(Node):
    def __init__(self, number: int, ports: list[int], peer_ports: list[int], home: str, is_ours: bool) -> None:
        self.port, self.data = ports[number], Path(home, str(number))
        url, peer_urls = f"http://127.0.0.1:{self.port}", [f"http://127.0.0.1:{port}" for port in peer_ports]
        self.member = [f"--name=n{number}", f"--data-dir={self.data}", f"--initial-advertise-peer-urls={peer_urls[number]}"]
        self.member.append("--initial-cluster=" + ",".join(f"n{other}={peer}" for other, peer in enumerate(peer_urls)))
        program = [f"{os.environ['BIN']}/netbelt", "etcd"] if is_ours else ["etcd"]
        self.command = [*program, *self.member, f"--listen-peer-urls={peer_urls[number]}", f"--listen-client-urls={url}"]
        self.command += [f"--advertise-client-urls={url}", f"--quota-backend-bytes={8 << 30}", "--log-level=fatal"]
        self.start()


@contextlib.contextmanager
def started(store: str, size: int) -> Iterator[list[Node]]:
    with tempfile.TemporaryDirectory() as home, contextlib.ExitStack() as stack:
        ports = free_ports(2 * size)
        nodes: list[Node] = []
        for number in range(size):
            if store.endswith("etcd"):
                nodes.append(Etcd(number, ports[:size], ports[size:], home, store != "etcd"))
            else:
                nodes.append(Node(store, ["--max-data=8GiB"], number, ports[:size], home, None))
            stack.callback(nodes[-1].kill)
        for node in nodes:
            wait_until_empty(node)
        yield nodes


class Client:
    """A connection to etcd's JSON gateway, which both stores serve."""

    def __init__(self, node: Node) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=PATIENCE)

    def call(self, method: str, body: str = "{}") -> dict[str, Any]:
        """Returns the response, which is empty unless the call has succeeded."""
        try:
            self.connection.request("POST", f"/v3/{method}", body)
            response = self.connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            return {}
        return dict(json.loads(text)) if response.status == 200 else {}


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def key(number: int) -> str:
    return encoded(b"k%08d" % number)


def wait_for(condition: Callable[[], Any]) -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.005)


def read(node: Node, number: int) -> dict[str, Any]:
    assert node.process.poll() is None, f"the node at {node.port} has died with {node.process.returncode}"
    return Client(node).call("kv/range", json.dumps({"key": key(number)}))


def wait_until_empty(node: Node, number: int = 0) -> None:
    wait_for(lambda: (response := read(node, number)) and "kvs" not in response)


def fill(node: Node, keys: int, value_bytes: int, lease: int = 0) -> None:
    rest, step = f'","value":"{encoded(os.urandom(value_bytes))}","lease":{lease}}}}}', max(1, min(128, (1 << 20) // value_bytes))

    def send(connection: int) -> None:
        client = Client(node)
        for first in range(connection * step, keys, CONNECTIONS * step):
            puts = ",".join('{"request_put":{"key":"' + key(number) + rest for number in range(first, min(first + step, keys)))
            body = f'{{"success":[{puts}]}}'
            wait_for(lambda: client.call("kv/txn", body))  # noqa: B023

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(send, range(CONNECTIONS)))


def run(*command: str | Path, stdin: bytes = b"") -> bytes:
    result = subprocess.run(command, input=stdin, capture_output=True, timeout=PATIENCE, check=False)
    assert result.returncode == 0, f"{command} has failed: {result.stderr.decode()}"
    return result.stdout


@contextlib.contextmanager
def timed(figures: Figures, name: str) -> Iterator[None]:
    os.sync()
    began = time.monotonic()
    yield
    figures[f"{name}, s"] = time.monotonic() - began


@contextlib.contextmanager
def meanwhile(step: Callable[[], None]) -> Iterator[None]:
    """Repeats `step` in another thread."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(0.005):
            step()

    with ThreadPoolExecutor(1) as pool:
        repeating = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        repeating.result()


def list_all(node: Node, least_bytes: int, figures: Figures) -> None:
    """One gRPC range. curl drops the response, because decoding it would take longer than sending it."""
    command = ["curl", "-sS", "--noproxy", "*", "--http2-prior-knowledge", "-H", "content-type: application/grpc", "-H", "te: trailers"]
    command += ["--data-binary", "@-", "-o", os.devnull, "-w", "%{size_download}", f"http://127.0.0.1:{node.port}/etcdserverpb.KV/Range"]
    heap = [node.mebibytes("RssAnon")]
    with meanwhile(lambda: heap.append(node.mebibytes("RssAnon"))), timed(figures, "list"):
        received = int(run(*command, stdin=b"\0\0\0\0\x06\x0a\x01k\x12\x01l"))
    assert received >= least_bytes, f"the list has only {received} bytes"
    figures["list, extra heap, MiB"] = max(heap) - heap[0]


def data(store: str, keys: int, value_bytes: int) -> Figures:
    figures: Figures = {}
    with started(store, 1) as [node], tempfile.TemporaryDirectory() as home:
        backup, addr = Path(home, "backup"), f"127.0.0.1:{node.port}"
        ctl = f"{os.environ['BIN']}/raft-ctl", "--nodes", addr
        fill(node, keys, value_bytes)
        time.sleep(2)
        if store == "raft-node":
            with timed(figures, "raft-ctl snapshot"):
                run(*ctl, "snapshot", "--out", backup)
            backup.unlink()
        with timed(figures, "etcdctl snapshot save"):
            run("etcdctl", "--endpoints", addr, "snapshot", "save", backup)

        node.kill()
        shutil.rmtree(node.data)
        with timed(figures, "offline restore, until a read"):
            if isinstance(node, Etcd):
                run("etcdctl", "snapshot", "restore", backup, *node.member)
            else:
                run(node.command[0], "restore", backup, "--id", "n0", "--data-dir", node.data)
            node.start()
            wait_for(lambda: "kvs" in read(node, keys - 1))
        # A new process has no free heap from the writes, which would hide what the list takes.
        time.sleep(2)
        list_all(node, keys * value_bytes, figures)

        if store == "raft-node":
            node.kill()
            shutil.rmtree(node.data)
            node.start()
            wait_until_empty(node)
            with timed(figures, "raft-ctl restore, until a read"):
                run(*ctl, "restore", backup)
                wait_for(lambda: "kvs" in read(node, keys - 1))
    return figures


def save(store: str, keys: int, value_bytes: int) -> Figures:
    figures: Figures = {}
    with started(store, 1) as [node], tempfile.TemporaryDirectory() as home:
        fill(node, keys, value_bytes)
        # A new process has no free heap from the writes, which would hide what the backup takes.
        node.kill()
        node.start()
        wait_for(lambda: "kvs" in read(node, keys - 1))
        time.sleep(5)
        os.sync()
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # resets the peak
        before, writer, waits = node.mebibytes("VmHWM"), Client(node), []

        def write() -> None:
            began = time.monotonic()
            writer.call("kv/put", json.dumps({"key": encoded(b"small")}))
            waits.append(time.monotonic() - began)

        with meanwhile(write), timed(figures, "etcdctl snapshot save"):
            run("etcdctl", "--endpoints", f"127.0.0.1:{node.port}", "snapshot", "save", Path(home, "backup"))
        figures["further memory of the node, MiB"] = node.mebibytes("VmHWM") - before
        figures["p99 of another client's writes, µs"] = sorted(waits)[len(waits) * 99 // 100] * 1e6
        figures["file, MiB"] = Path(home, "backup").stat().st_size / (1 << 20)
    return figures


def run_measured(figures: Figures, name: str, *command: str | Path) -> None:
    with tempfile.NamedTemporaryFile("r") as report:
        with timed(figures, name):
            run("time", "--format=%M", f"--output={report.name}", *command)
        figures[f"{name}, MiB"] = int(report.read()) / 1024


def convert(store: str, keys: int, value_bytes: int) -> Figures:
    figures: Figures = {}
    utl = [f"{os.environ['BIN']}/netbelt", "etcdutl"]
    with tempfile.TemporaryDirectory() as home:
        snapshot, backup = Path(home, "snapshot"), Path(home, "backup")
        with started("etcd", 1) as [node]:
            fill(node, keys, value_bytes)
            run("etcdctl", "--endpoints", f"127.0.0.1:{node.port}", "snapshot", "save", snapshot)
        with started(store, 1) as [node]:
            node.kill()
            shutil.rmtree(node.data)
            tool, flags = (["etcdctl"], node.member) if isinstance(node, Etcd) else (utl, ["--name=n0", f"--data-dir={node.data}"])
            run_measured(figures, "restore of etcd's snapshot", *tool, "snapshot", "restore", snapshot, *flags)
            snapshot.unlink()
            node.start()
            wait_for(lambda: "kvs" in read(node, keys - 1))
            figures["node with that data, MiB"] = node.mebibytes("VmHWM")
            if store == "etcd":
                return figures
            run("etcdctl", "--endpoints", f"127.0.0.1:{node.port}", "snapshot", "save", backup)
        run_measured(figures, "export for etcd", *utl, "snapshot", "export", backup, "--out", snapshot)
        run("etcdctl", "snapshot", "restore", snapshot, f"--data-dir={home}/accepted")
    return figures


def leader_and_term(nodes: list[Node]) -> tuple[Node, int]:
    leaders: list[tuple[Node, int]] = []

    def find() -> bool:
        for node in nodes:
            status = Client(node).call("maintenance/status")
            if status and status.get("leader") == status["header"]["member_id"]:
                leaders.append((node, int(status["raftTerm"])))
        return bool(leaders)

    wait_for(find)
    return max(leaders, key=lambda leader: leader[1])


def delete(store: str, keys: int, has_lease: bool) -> Figures:
    """The time ends when the leader shows that the keys are gone, because the request itself can time out."""
    figures: Figures = {}
    with started(store, 3) as nodes:
        leader, _ = leader_and_term(nodes)
        if has_lease:
            wait_for(lambda: Client(leader).call("lease/grant", '{"ID":1,"TTL":3600}'))
        fill(leader, keys, 100, int(has_lease))
        time.sleep(2)
        os.sync()
        leader, term = leader_and_term(nodes)
        writer, waits = Client(leader), []

        def write() -> None:
            began = time.monotonic()
            wait_for(lambda: writer.call("kv/put", json.dumps({"key": encoded(b"small")})))
            waits.append(time.monotonic() - began)

        with meanwhile(write):
            wait_for(lambda: waits)
            with timed(figures, "time"):
                if has_lease:
                    Client(leader).call("lease/revoke", '{"ID":1}')
                else:
                    Client(leader).call("kv/deleterange", json.dumps({"key": key(0), "range_end": key(keys)}))
                wait_until_empty(leader, keys - 1)
            for node in nodes:
                wait_until_empty(node, keys - 1)
            time.sleep(2)  # the keys leave the history with a later write
        figures["longest wait of a writer, s"] = max(waits)
        figures["elections"] = leader_and_term(nodes)[1] - term
    return figures


def compare(title: str, rounds: int, measure: Callable[..., Figures], *arguments: int) -> None:
    """Prints the median and the range of each figure."""
    stores = ("netbelt etcd", *STORES) if measure is save else STORES
    rows: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    for number in range(rounds):
        for store in stores[:: -1 if number % 2 else 1]:
            for name, figure in measure(store, *arguments).items():
                rows[name][store].append(figure)

    def cell(name: str, figures: list[float]) -> str:
        digits = 2 if name.endswith(", s") else 0
        return f"{statistics.median(figures):.{digits}f} ({min(figures):.{digits}f}–{max(figures):.{digits}f})" if figures else ""

    print(f"\n| {title} | {' | '.join(stores)} |\n|---|{'---|' * len(stores)}")
    for name, row in rows.items():
        print(f"| {name} | {' | '.join(cell(name, row[store]) for store in stores)} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", nargs="?", choices=["data", "save", "convert", "deletes"], help="default: all")
    parser.add_argument("--megabytes", type=int, nargs="+", default=[100, 1000], help="sizes of the values together (100 1000)")
    parser.add_argument("--value-bytes", type=int, default=10_000, help="size of a value in all but `deletes` (10000)")
    parser.add_argument("--deleted-keys", type=int, default=1_000_000, help="keys of the delete (1000000)")
    parser.add_argument("--leased-keys", type=int, default=100_000, help="keys of the revoke (100000)")
    parser.add_argument("--rounds", type=int, default=3, help="rounds for each figure (3)")
    options = parser.parse_args()
    print(run("etcd", "--version").decode().splitlines()[0])
    for part in (data, save, convert):
        for megabytes in options.megabytes if options.part in (None, part.__name__) else []:
            keys = megabytes * 1_000_000 // options.value_bytes
            compare(f"{megabytes} MB in {keys:,} keys", options.rounds, part, keys, options.value_bytes)
    if options.part in (None, "deletes"):
        compare(f"a delete of {options.deleted_keys:,} keys", options.rounds, delete, options.deleted_keys, False)
        compare(f"a revoke of {options.leased_keys:,} keys", options.rounds, delete, options.leased_keys, True)


main()
