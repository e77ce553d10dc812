#!/usr/bin/env python3
"""Measures how the stores wait, start and use threads and memory. A ratio is netbelt's result divided by the peer's in the same round.

Needs etcd, redis-server and redis-cli, and cargo for the load generator, unless WRITE_LOAD is its path.
The data is in BENCH_DIR, by default /dev/shm.
"""

import base64
import http.client
import json
import os
import resource
import shutil
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

from commands import PEER, ROOT, Bench, Run, main, output, post, shell
from nodes import free_ports

SO_TIMESTAMPNS = 35


@dataclass
class Member:
    line: str
    port: int
    data: str
    process: subprocess.Popen[bytes]

    def request(self, method: str, path: str) -> tuple[int, bytes]:
        """Returns the status 0 while the member does not answer."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=5)
        try:
            connection.request(method, path, "{}" if method == "POST" else None)
            response = connection.getresponse()
            return response.status, response.read()
        except OSError:
            return 0, b""
        finally:
            connection.close()

    def leads(self) -> bool:
        if not self.line.startswith("etcd "):
            return self.request("GET", "/leader")[0] == 200
        code, body = self.request("POST", "/v3/maintenance/status")
        return code == 200 and (status := json.loads(body)).get("leader") == status["header"]["member_id"]

    def nanoseconds(self) -> dict[int, int]:
        """Returns the processor time of each thread."""
        return {int(task.name): int((task / "schedstat").read_text().split()[0]) for task in Path(f"/proc/{self.process.pid}/task").iterdir()}

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@cache
def write_load() -> str:
    return output(f'name=daemons.py root="{ROOT}" build_profile=release; . "$root/scripts/lib.sh"; find_load; echo "$WRITE_LOAD"').strip()


def until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not is_done():
        if time.monotonic() > deadline:
            raise SystemExit("a server did not become ready")
        time.sleep(0.005)


def leader_of(members: list[Member]) -> Member:
    until(lambda: any(member.leads() for member in members))
    return next(member for member in members if member.leads())


def resident(process: subprocess.Popen[bytes]) -> dict[str, float]:
    return {"MiB": int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]) * resource.getpagesize() / 2**20}


def grpc_watch_of_w() -> bytes:
    """Returns all that a client of HTTP/2 sends to watch the key `w`."""

    def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
        return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload

    headers = {":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.Watch/Watch", ":authority": "localhost", "content-type": "application/grpc"}
    literals = b"".join(bytes([0, len(name), *name.encode(), len(value), *value.encode()]) for name, value in headers.items())
    settings = frame(4, 0, 0) + frame(4, 1, 0)
    create_request = b"\n\x03\n\x01w"
    message = struct.pack(">BI", 0, len(create_request)) + create_request
    return b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + settings + frame(1, 4, 1, literals) + frame(0, 0, 1, message)


def arrival(watcher: socket.socket, mark: bytes) -> float:
    """Returns the time at which the kernel received `mark`, so that the time of this script does not count."""
    while True:
        data, ancillary, _, _ = watcher.recvmsg(65536, 64)
        if not data:
            raise SystemExit("a watch has ended")
        if mark in data:
            seconds, nanoseconds = struct.unpack("qq", ancillary[0][2])
            return float(seconds + nanoseconds / 1e9)


class Servers(Bench):
    def start(self, line: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(line.split(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def cluster(self, program: str, count: int, options: str = "") -> list[Member]:
        """Starts the members, without waiting for them."""
        ports = free_ports(2 * count)
        members = []
        for number, port in enumerate(ports[:count]):
            data = tempfile.mkdtemp(dir=".")
            if program == "etcd":
                urls = [f"http://127.0.0.1:{at}" for at in ports]
                founders = ",".join(f"n{other}={url}" for other, url in enumerate(urls[count:]))
                line = f"etcd --name n{number} --listen-client-urls {urls[number]} --advertise-client-urls {urls[number]} --initial-cluster {founders}"
                line += f" --listen-peer-urls {urls[count + number]} --initial-advertise-peer-urls {urls[count + number]}"
            else:
                peers = " ".join(f"--peer=n{other}=127.0.0.1:{at}" for other, at in enumerate(ports[:count]) if other != number)
                line = f"{program} --id n{number} --listen 127.0.0.1:{port} {peers} {options}"
            line += f" --data-dir {data}"
            members.append(Member(line, port, data, self.start(line)))
        return members

    def store_leaders(self, count: int) -> Iterator[tuple[str, Member]]:
        for name in [*self.builds, PEER]:
            yield name, leader_of(self.cluster("etcd" if name == PEER else f"{name}/raft-node", count))

    def row_writer(self) -> Iterator[tuple[str, Run]]:
        """One gRPC client writes to three nodes: raft-node, and etcd"""

        def run(leader: Member) -> dict[str, float]:
            figures = output(f"{write_load()} etcd 127.0.0.1:{leader.port} {self.size} 2 256")
            return {"writes/s": float(figures.split()[0])}

        yield from ((name, partial(run, leader)) for name, leader in self.store_leaders(3))

    def row_watchers(self) -> Iterator[tuple[str, Run]]:
        """A write reaches 1,000 clients: raft-node's /watch, and etcd's gRPC"""

        def run(node: Member, watchers: list[socket.socket]) -> dict[str, float]:
            mark = os.urandom(8).hex().encode()
            start = time.time()
            post(node.port, "/v3/kv/put", {"key": base64.b64encode(b"w").decode(), "value": base64.b64encode(mark).decode()})
            time.sleep(0.6 * self.size)
            return {"ms": 1000 * (max(arrival(watcher, mark) for watcher in watchers) - start)}

        for name, node in self.store_leaders(1):
            watchers = [self.stack.enter_context(socket.create_connection(("127.0.0.1", node.port), 20)) for _ in range(1000 * self.size)]
            for watcher in watchers:
                watcher.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
                watcher.sendall(grpc_watch_of_w() if name == PEER else b"GET /watch?prefix=w HTTP/1.1\r\nhost: localhost\r\n\r\n")
            time.sleep(2 * self.size)
            yield name, partial(run, node, watchers)

    def row_threads(self) -> Iterator[tuple[str, Run]]:
        """The processor time of a leader with 256 gRPC clients: raft-node --workers 4, and the same with one thread"""

        def run(leader: Member) -> dict[str, float]:
            results = {}
            for call, kind in ("write", "etcd"), ("read", "etcd-read-each"):
                calls = 50_000
                before = leader.nanoseconds()
                line = f"{write_load()} {kind} 127.0.0.1:{leader.port} {256 * self.size} 60 256"
                elapsed = shell(f"LOAD_CALLS={calls} {line}")["ms"]
                spent = {thread: (now - before.get(thread, 0)) / 1000 / calls for thread, now in leader.nanoseconds().items()}
                results[f"us a {call}, machine"] = spent[leader.process.pid]
                results[f"us a {call}, in all"] = sum(spent.values())
                results[f"{call}s/s"] = 1000 * calls / elapsed
            return results

        for name, build, workers in [*((build, build, 4) for build in self.builds), (PEER, self.builds[-1], 1)]:
            leader = leader_of(self.cluster(f"{build}/raft-node", 3, f"--workers {workers} --busy-poll 0s"))
            shell(f"{write_load()} fill 127.0.0.1:{leader.port} 10000 256")
            yield name, partial(run, leader)

    def time_start(self, program: str) -> dict[str, float]:
        start = time.monotonic()
        members = self.cluster(program, 3)
        leader_of(members)
        elapsed = time.monotonic() - start
        for member in members:
            member.kill()
        return {"ms": 1000 * elapsed}

    def row_start(self) -> Iterator[tuple[str, Run]]:
        """Three new nodes elect a leader: replica-node, and raft-node"""
        yield from ((build, partial(self.time_start, f"{build}/replica-node")) for build in self.builds)
        yield PEER, partial(self.time_start, f"{self.builds[-1]}/raft-node")

    def restore(self, build: str, leader: Member, keys: int) -> None:
        with open("dump", "w") as dump:
            dump.writelines(f'{{"key":"key/{number:08}","value":"{"v" * 100}"}}\n' for number in range(keys))
        shell(f"{build}/replica-node restore 127.0.0.1:{leader.port} dump")

    def row_rejoin(self) -> Iterator[tuple[str, Run]]:
        """An emptied follower with 1,000 keys serves again: replica-node, and the start of three raft-nodes"""

        def run(follower: Member) -> dict[str, float]:
            follower.kill()
            shutil.rmtree(follower.data)
            time.sleep(0.7)  # the others back off
            start = time.monotonic()
            follower.process = self.start(follower.line)
            until(lambda: follower.request("GET", "/readyz")[0] == 200)
            return {"ms": 1000 * (time.monotonic() - start)}

        for build in self.builds:
            members = self.cluster(f"{build}/replica-node", 3)
            leader = leader_of(members)
            self.restore(build, leader, 1000 * self.size)
            yield build, partial(run, next(member for member in members if member is not leader))
        yield PEER, partial(self.time_start, f"{self.builds[-1]}/raft-node")

    def row_memory(self) -> Iterator[tuple[str, Run]]:
        """500,000 keys of 100 bytes: the leader of three replica-nodes, and Redis"""
        keys = 500_000 * self.size

        def ours(build: str) -> dict[str, float]:
            members = self.cluster(f"{build}/replica-node", 3)
            leader = leader_of(members)
            self.restore(build, leader, keys)
            time.sleep(6)  # the node trims its heap once the data is steady
            result = resident(leader.process)
            for member in members:
                member.kill()
                shutil.rmtree(member.data)
            return result

        def theirs() -> dict[str, float]:
            with open("pipe", "w", newline="\r\n") as pipe:
                pipe.writelines(f"*3\n$3\nSET\n$12\nkey/{number:08}\n$100\n{'v' * 100}\n" for number in range(keys))
            port, server = self.listening(f"redis-server --bind 127.0.0.1 --port PORT --dir {tempfile.mkdtemp(dir='.')} --save '' --appendonly yes")
            shell(f"redis-cli -p {port} --pipe <pipe; sleep 3")
            result = resident(server)
            server.kill()
            return result

        yield from ((build, partial(ours, build)) for build in self.builds)
        yield PEER, theirs


if __name__ == "__main__":
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    main(Servers, __doc__)
