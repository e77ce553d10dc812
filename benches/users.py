#!/usr/bin/env python3
"""Measures logins, and what users add to the cost of a call, in three raft-nodes and in three members of etcd.

    BIN=target/release benches/users.py
    BIN=target/release benches/users.py --rounds 1 --seconds 0.5 --users 8

Needs etcd. Each round starts three clusters of one store: one with users, one that has never had any, and a control like the second. They
take turns under the same load over gRPC, at their leaders. The caller's role has ten prefixes. The ratio of the control shows the noise.

Judge the cost of a call by the processor time of the three servers, because this script limits the rates. Busy polling is off, or it would
hide a difference. Both stores use bcrypt's cost 10. raft-node caches a verified password, so first and later logins differ.
"""

import argparse
import asyncio
import base64
import collections
import contextlib
import functools
import http.client
import itertools
import json
import socket
import statistics
import struct
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

from nodes import CLIENTS, SIZE, Node, free_ports, until

STORES = "raft-node", "etcd"
KINDS = PLAIN, CONTROL, WITH_USERS = "without users", "control", "with users"
KEYS = 1024
LOGINS_AT_ONCE = 8
Figures = dict[str, float]


class Etcd(Node):
    def __init__(self, number: int, ports: list[int], peer_ports: list[int], home: str) -> None:
        self.port, self.data = ports[number], Path(home, str(number))
        url, peers = f"http://127.0.0.1:{self.port}", [f"http://127.0.0.1:{port}" for port in peer_ports]
        self.command = ["etcd", f"--name=n{number}", f"--data-dir={self.data}", "--log-level=fatal"]
        self.command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        self.command += [f"--listen-peer-urls={peers[number]}", f"--initial-advertise-peer-urls={peers[number]}"]
        self.command.append("--initial-cluster=" + ",".join(f"n{other}={peer}" for other, peer in enumerate(peers)))
        self.start()


def field(number: int, data: bytes) -> bytes:
    """Encodes a field of protobuf with less than 16 KiB."""
    length = [len(data)] if len(data) < 128 else [len(data) % 128 + 128, len(data) // 128]
    return bytes([number << 3 | 2, *length]) + data


class Connection:
    """Calls one method of gRPC. A library would take more processor time than the servers, with which this script shares the cores."""

    DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
    ACK, END_STREAM, END_HEADERS = 1, 1, 4

    def __init__(self, node: Node, method: str, token: str = "") -> None:
        self.method, self.streams, self.window = method, itertools.count(1, 2), 65_535
        self.socket = socket.create_connection(("127.0.0.1", node.port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        headers = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.{method}", ":authority": "localhost"}
        headers |= {"content-type": "application/grpc", "te": "trailers"} | ({"token": token} if token else {})
        # As in Go's client, the first call adds the headers to HPACK's table, and later calls refer to them.
        self.headers = "".join(f"\x40{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items()).encode("ascii")
        self.indexed_headers = bytes(0x80 | 62 + number for number in reversed(range(len(headers))))
        opening = self.frame(self.SETTINGS, 0, 0) + self.frame(self.WINDOW_UPDATE, 0, 0, ((1 << 31) - 1 - 65_535).to_bytes(4))
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + opening)

    @staticmethod
    def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
        return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload

    def receive(self, succeeded: set[int]) -> bool:
        """Reads a frame, and returns true if it ends a call. A failed call has no message."""
        head, flags, stream = struct.unpack(">IBI", self.input.read(9))
        kind, payload = head & 255, self.input.read(head >> 8)
        if kind == self.DATA:
            succeeded.add(stream)
        elif kind == self.HEADERS and flags & self.END_STREAM:
            assert stream in succeeded, f"the server has rejected {self.method}"
            return True
        elif kind in (self.SETTINGS, self.PING) and not flags & self.ACK:
            self.socket.sendall(self.frame(kind, self.ACK, 0, payload if kind == self.PING else b""))
        elif kind == self.WINDOW_UPDATE and stream == 0:
            self.window += int.from_bytes(payload)
        assert kind != self.GOAWAY and (kind != self.RST_STREAM or stream in succeeded), f"the server has ended {self.method}"
        return False

    def call(self, requests: list[bytes]) -> float:
        """Sends the requests at once, and returns the seconds until the last response."""
        began, output = time.monotonic(), bytearray()
        for request, stream in zip(requests, self.streams, strict=False):
            output += self.frame(self.HEADERS, self.END_HEADERS, stream, self.headers)
            output += self.frame(self.DATA, self.END_STREAM, stream, len(request).to_bytes(5) + request)
            self.headers = self.indexed_headers
            self.window -= 5 + len(request)
        assert self.window >= 0, "the requests exceed the server's window: lower CLIENTS or SIZE"
        self.socket.sendall(output)
        succeeded: set[int] = set()
        waiting = len(requests)
        while waiting:
            waiting -= self.receive(succeeded)
        return time.monotonic() - began

    def close(self) -> None:
        self.input.close()
        self.socket.close()


def gateway(node: Node, method: str, **request: object) -> dict[str, Any]:
    """Returns the response of the JSON gateway, which must be a success."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)) as connection:
        connection.request("POST", f"/v3/{method}", json.dumps(request, default=lambda data: base64.b64encode(data).decode()))
        response = connection.getresponse()
        body = response.read()
    if response.status != 200:
        raise ConnectionError(f"{method}: {body!r}")
    return dict(json.loads(body))


async def serves(node: Node) -> bool:
    with contextlib.suppress(ConnectionError):
        return bool(gateway(node, "kv/range", key=b"a"))
    return False


def leads(node: Node) -> bool:
    status = gateway(node, "maintenance/status")
    return bool(status["leader"] == status["header"]["member_id"])


class Cluster:
    def __init__(self, store: str, stack: contextlib.ExitStack) -> None:
        home, ports = stack.enter_context(tempfile.TemporaryDirectory()), free_ports(6)
        self.token = ""
        self.nodes: list[Node] = []
        for number in range(3):
            is_etcd = store == "etcd"
            node = Etcd(number, ports[:3], ports[3:], home) if is_etcd else Node(store, ["--busy-poll=0s"], number, ports[:3], home, None)
            self.nodes.append(node)
            stack.callback(node.kill)
        for node in self.nodes:
            asyncio.run(until(functools.partial(serves, node)))
        self.leader, self.follower, _ = sorted(self.nodes, key=lambda node: not leads(node))

    def enable_users(self, names: list[str]) -> None:
        """Uses a follower, so that the leader has seen no password."""
        gateway(self.follower, "auth/role/add", name="app")
        for prefix in range(10):
            permission = {"permType": "READWRITE", "key": b"app%d/" % prefix, "range_end": b"app%d0" % prefix}
            gateway(self.follower, "auth/role/grant", name="app", perm=permission)
        for name in ("root", "app", *names):
            gateway(self.follower, "auth/user/add", name=name, password=f"password of {name}")
            gateway(self.follower, "auth/user/grant", user=name, role="root" if name == "root" else "app")
        gateway(self.follower, "auth/enable")
        self.token = gateway(self.leader, "auth/authenticate", name="app", password="password of app")["token"]

    def processor_seconds(self) -> float:
        return sum(node.processor_seconds() for node in self.nodes)

    def load(self, method: str, requests: list[bytes], seconds: float) -> collections.Counter[str]:
        """Returns the number of calls, and the times that they took, in microseconds."""
        source, calls = itertools.cycle(requests), 0
        with contextlib.closing(Connection(self.leader, method, self.token)) as connection:
            used, began = self.processor_seconds(), time.monotonic()
            while time.monotonic() < began + seconds:
                connection.call(list(itertools.islice(source, CLIENTS)))
                calls += CLIENTS
        elapsed, used = time.monotonic() - began, self.processor_seconds() - used
        return collections.Counter(calls=calls, elapsed=round(elapsed * 1e6), processor=round(used * 1e6))


def logins(cluster: Cluster, names: list[str]) -> Figures:
    figures: Figures = {}
    requests = [field(1, name.encode()) + field(2, f"password of {name}".encode()) for name in names]
    alone, together = requests[: len(names) // 2], requests[len(names) // 2 :]
    with contextlib.closing(Connection(cluster.leader, "Auth/Authenticate")) as connection:
        for which in ("first", "later"):
            figures[f"a {which} login, ms"] = 1000 * statistics.median(connection.call([request]) for request in alone)
            batches = [together[first : first + LOGINS_AT_ONCE] for first in range(0, len(together), LOGINS_AT_ONCE)]
            count, seconds = 0, 0.0
            while not count or (which == "later" and seconds < 0.5):
                count, seconds = count + len(together), seconds + sum(map(connection.call, batches))
            figures[f"{which} logins, {LOGINS_AT_ONCE} at once, per second"] = count / seconds
    return figures


def calls(clusters: dict[str, Cluster], seconds: float) -> Figures:
    figures: Figures = {}
    keys = [field(1, b"app%d/%d" % (number % 10, number)) for number in range(KEYS)]
    for name, method, requests in (("put", "KV/Put", [key + field(2, bytes(SIZE)) for key in keys]), ("get", "KV/Range", keys)):
        sums: dict[str, collections.Counter[str]] = {kind: collections.Counter() for kind in KINDS}
        for cluster in clusters.values():
            cluster.load(method, requests, seconds / 2)  # warms up
        # The symmetric order cancels a drift of the machine's speed.
        for kind in (*clusters, *reversed(clusters)):
            sums[kind] += clusters[kind].load(method, requests, seconds)
        rates = {kind: total["calls"] / total["elapsed"] * 1e6 for kind, total in sums.items()}
        costs = {kind: total["processor"] / total["calls"] for kind, total in sums.items()}
        for title, values in ((f"{name}s per second", rates), (f"processor time of a {name}, µs", costs)):
            figures |= {f"{title}: {kind}": values[kind] for kind in (PLAIN, WITH_USERS)}
            figures |= {f"{title.removesuffix(', µs')}: {kind} / {PLAIN}": values[kind] / values[PLAIN] for kind in (WITH_USERS, CONTROL)}
    return figures


def measure(store: str, order: list[str], options: argparse.Namespace) -> Figures:
    with contextlib.ExitStack() as stack:
        clusters = {kind: Cluster(store, stack) for kind in order}
        names = [f"user{number}" for number in range(options.users)]
        clusters[WITH_USERS].enable_users(names)
        # The calls come first, because each login gives etcd a token to keep.
        figures = calls(clusters, options.seconds)
        return logins(clusters[WITH_USERS], names) | figures


def cell(figures: list[float]) -> str:
    """Returns the median and the range."""
    median = statistics.median(figures)
    digits = 3 if median < 10 else 1 if median < 1000 else 0
    return f"{median:,.{digits}f} ({min(figures):,.{digits}f}–{max(figures):,.{digits}f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=6, help="rounds for each figure (6)")
    parser.add_argument("--seconds", type=float, default=1, help="length of a turn; a cluster has two for each method in a round (1)")
    parser.add_argument("--users", type=int, default=32, help="users that log in, at least 2 (32)")
    options = parser.parse_args()
    print(subprocess.check_output(["etcd", "--version"], text=True).splitlines()[0])
    rows: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    for number in range(options.rounds):
        order = [KINDS[(number + place) % len(KINDS)] for place in range(len(KINDS))]
        for store in STORES[:: -1 if number % 2 else 1]:
            for name, figure in measure(store, order, options).items():
                rows[name][store].append(figure)

    print(f"\n| {CLIENTS} calls at once, values of {SIZE} bytes | {' | '.join(STORES)} | {' / '.join(STORES)} |\n|---|---|---|---|")
    for name, row in rows.items():
        ratio = "" if " / " in name else cell([ours / theirs for ours, theirs in zip(*(row[store] for store in STORES), strict=True)])
        print(f"| {name} | {' | '.join(cell(row[store]) for store in STORES)} | {ratio} |")


if __name__ == "__main__":
    main()
