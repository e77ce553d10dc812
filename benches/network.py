#!/usr/bin/env python3
"""Compares raft-node with etcd 3.5 on slow, far and lossy links, both with default options. Prints JSON lines, and then a table.

    BIN=target/release benches/network.py                        # about 21 minutes
    BIN=target/release benches/network.py 400ms busy --seconds 60
    BIN=target/release benches/network.py --parts degrade --old DIR    # beside an older release
    benches/network.py 5mbit --run 'nsenter --net=$NODE1 ping -c 3 10.0.0.2'

Each node has its own network namespace. links.c connects each pair at the rate in the table.
Clients use etcd's JSON API from the namespace of their node.

  writes    Three nodes get five writes per second, of 100 bytes to 1 MB: 0.15 MB/s, on 6.2 MB of keys.
  join      The writes go on. The time ends when a fourth node votes and answers a linearizable read.
            `snapshot` is the store's own figure of its data and history, and `tcp_s` their time on a plain TCP connection.
  failover  The leader of a new, idle cluster is killed, or loses all packets. The time ends with the first acknowledged write.
  degrade   Runs last, on links without delay, and has its own table. Each round has a new cluster for each fault:
            mtu      The leader's links lose full-sized packets, and it gets 3 KB. The time ends when another node acknowledges 3 KB.
            flushes  The leader's flushes take 0.8 s for 10 s, and then 2.5 s for 20 s. Each node gets five writes per second.
            lag      A follower's links have 5 Mbit/s, and the leader gets 2 MB/s. After 15 s, the follower gets reads and probes.

It needs root, cc, ip and strace. The conditions run at once, except for the failover of 0ms, and then busy.
"""

import argparse
import asyncio
import base64
import contextlib
import ctypes
import dataclasses
import itertools
import json
import math
import os
import random
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

Json = dict[str, Any]
LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x40000000
FOUNDERS, JOINER = (1, 2, 3), 4
WRITES_PER_SECOND = 5
SIZES = [100] * 20 + [1000] * 15 + [10_000] * 10 + [100_000] * 4 + [1_000_000]
ABOVE_MTU = 3000
KEYS = {size: 4 if size == max(SIZES) else 20 for size in (*SIZES, ABOVE_MTU)}
VALUES = {size: base64.b64encode(random.randbytes(size)) for size in KEYS}
COLUMNS = {
    "elections": "elections",
    "failed": "failed writes",
    "p50_ms": "p50, ms",
    "p99_ms": "p99, ms",
    "join_s": "join, s",
    "join_mb": "sent, MB",
    "snapshot_mb": "snapshot, MB",
    "tcp_s": "plain TCP, s",
}
DEGRADE_COLUMNS = {
    "resume_s": "mtu: writes resume, s",
    "failed_percent": "flushes: failed at the others, %",
    "slow_failed_percent": "at the slow node, %",
    "flush_p50_ms": "p50 at the others, ms",
    "reads": "lag: reads of 5",
    "ready": "ready of 5",
}
CUT, NARROW, SLOW = 0, 64, 128  # the faults of links.c


@dataclasses.dataclass(frozen=True)
class Condition:
    round_trip_ms: int = 0
    mbit: int = 1000
    loss_percent: int = 0
    flush_ms: int = 0
    busy_processes: int = 0


CONDITIONS = {
    "0ms": Condition(),
    **{f"{ms}ms": Condition(round_trip_ms=ms, mbit=100) for ms in (50, 200, 400)},
    **{f"{mbit}mbit": Condition(round_trip_ms=10, mbit=mbit) for mbit in (5, 20, 100)},
    "loss": Condition(round_trip_ms=10, mbit=100, loss_percent=2),
    "disk": Condition(flush_ms=250),
    "busy": Condition(busy_processes=4),
}


async def until(condition: Callable[[], Awaitable[Any]], seconds: float, what: str) -> Any:
    try:
        async with asyncio.timeout(seconds):
            while not (result := await condition()):
                await asyncio.sleep(0.1)
            return result
    except TimeoutError:
        raise TimeoutError(f"no {what} within {seconds:.0f} s") from None


@contextlib.asynccontextmanager
async def background() -> AsyncIterator[Callable[[Coroutine[Any, Any, None]], None]]:
    """Yields a function that starts a task. The end of the block cancels the tasks."""
    tasks: list[asyncio.Task[None]] = []
    try:
        yield lambda work: tasks.append(asyncio.create_task(work))
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def kill(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    while process.poll() is None:
        await asyncio.sleep(0.01)


class Network:
    def __init__(self, options: argparse.Namespace, condition: Condition, stack: contextlib.AsyncExitStack) -> None:
        numbers = JOINER, condition.round_trip_ms, condition.mbit, condition.loss_percent
        command = [options.home / "links", *map(str, numbers)]
        self.links = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        stack.push_async_callback(kill, self.links)
        assert self.links.stdout
        self.spaces = dict(enumerate(self.links.stdout.readline().decode().split(), 1))
        congestion = f"congctl {options.congestion}" if options.congestion else ""
        for node in (*FOUNDERS, JOINER):
            self.enter(node)
            script = f"link set lo up\naddress add 10.0.0.{node} dev wire\nlink set wire txqueuelen 10000 up\n"
            script += f"route add 10.0.0.0/24 dev wire {congestion}\n"
            subprocess.run(["ip", "-batch", "-"], input=script, text=True, check=True)

    def enter(self, node: int) -> None:
        """Puts new sockets and processes into the namespace of `node`, until the next `await`."""
        with open(self.spaces[node], "rb") as space:
            if LIBC.setns(space.fileno(), CLONE_NEWNET):
                raise RuntimeError(f"cannot enter a namespace: {os.strerror(ctypes.get_errno())}")

    def cut(self, node: int, fault: int = CUT) -> None:
        assert self.links.stdin
        self.links.stdin.write(bytes([fault + node]))

    def received_bytes(self, node: int) -> int:
        self.enter(node)
        return int(Path("/proc/thread-self/net/dev").read_text().split("wire:")[1].split()[0])

    def new_socket(self, node: int) -> socket.socket:
        self.enter(node)
        return socket.socket()

    async def exchange(self, node: int, address: tuple[str, int], request: bytes) -> bytes:
        loop, response = asyncio.get_running_loop(), b""
        with self.new_socket(node) as client:
            client.setblocking(False)
            await loop.sock_connect(client, address)
            await loop.sock_sendall(client, request)
            while part := await loop.sock_recv(client, 1 << 16):
                response += part
        return response

    async def tcp_seconds(self, size: int) -> float:
        async def consume(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer):
                await reader.readexactly(size)

        listener = self.new_socket(2)
        listener.bind(("10.0.0.2", 0))
        async with await asyncio.start_server(consume, sock=listener):
            began = time.monotonic()
            await self.exchange(1, listener.getsockname(), bytes(size))
            return time.monotonic() - began


class Cluster:
    def __init__(self, options: argparse.Namespace, name: str, store: str, stack: contextlib.AsyncExitStack) -> None:
        self.options, self.condition, self.is_etcd = options, CONDITIONS[name], store == "etcd"
        self.directories = [options.old] * JOINER if store == "old" else options.mixed
        self.home = Path(tempfile.mkdtemp(dir=options.home))
        stack.push_async_callback(asyncio.to_thread, shutil.rmtree, self.home)
        self.logs = f"{options.logs or self.home}/{name}-{store}"
        self.network = Network(options, self.condition, stack)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        stack.push_async_callback(self.stop)
        for node in FOUNDERS:
            self.start(node)

    def command(self, node: int) -> list[str]:
        data = f"--data-dir={self.home}/{node}"
        if self.is_etcd:
            client, peer = f"http://10.0.0.{node}:7001", f"http://10.0.0.{node}:7002"
            members = ",".join(f"n{other}=http://10.0.0.{other}:7002" for other in {*FOUNDERS, node})
            return [
                *(self.options.etcd, f"--name=n{node}", data, f"--initial-cluster={members}"),
                *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
                *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
                f"--initial-cluster-state={'existing' if node == JOINER else 'new'}",
            ]
        directory = self.directories[node - 1] if node <= len(self.directories) else os.environ["BIN"]
        peers = [f"--peer=n{other}=10.0.0.{other}:7001" for other in FOUNDERS if other != node]
        others = ["--join=10.0.0.1:7001"] if node == JOINER else peers
        return [f"{directory}/raft-node", f"--id=n{node}", f"--listen=10.0.0.{node}:7001", "--insecure", data, *others]

    def start(self, node: int) -> None:
        command = self.command(node)
        if self.condition.flush_ms:
            # With -D, the node stays the child of this process.
            delay = f"--inject=fsync,fdatasync:delay_exit={self.condition.flush_ms}ms"
            command = ["strace", "-Dfqq", "--seccomp-bpf", "-o/dev/null", "--trace=fsync,fdatasync", delay, *command]
        self.network.enter(node)
        with open(f"{self.logs}-n{node}.log", "ab") as log:
            environment = {"PATH": os.environ["PATH"], "HOME": str(self.home)}
            self.processes[node] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)

    async def stop(self) -> None:
        await asyncio.gather(*map(kill, self.processes.values()))

    async def request(self, node: int, method: str, path: str, body: bytes) -> bytes:
        """Returns the body of the response, which is empty unless its status is 200."""
        request = f"{method} {path} HTTP/1.0\r\nhost: 10.0.0.{node}\r\ncontent-length: {len(body)}\r\n\r\n".encode() + body
        with contextlib.suppress(OSError):
            async with asyncio.timeout(15):
                response = await self.network.exchange(node, (f"10.0.0.{node}", 7001), request)
            if response[9:12] == b"200":
                return response.partition(b"\r\n\r\n")[2]
        return b""

    async def post(self, node: int, path: str, body: bytes = b"{}") -> Json:
        return dict(json.loads(await self.request(node, "POST", path, body) or b"{}"))

    async def put(self, node: int, size: int = 100, number: int = 0) -> bool:
        key = base64.b64encode(b"%d/%d" % (size, number % KEYS[size]))
        return bool(await self.post(node, "/v3/kv/put", b'{"key":"%s","value":"%s"}' % (key, VALUES[size])))

    async def statuses(self) -> list[Json]:
        return await asyncio.gather(*(self.post(node, "/v3/maintenance/status") for node in FOUNDERS))

    async def term(self) -> int:
        return max(int(status.get("raftTerm", 0)) for status in await self.statuses())

    async def leader(self) -> int:
        """Waits until each founder acknowledges a write, and all name the same leader."""

        async def find() -> int | None:
            if not all(await asyncio.gather(*map(self.put, FOUNDERS))) or not all(statuses := await self.statuses()):
                return None
            leaders = {status.get("leader") for status in statuses}
            return next((node for node, status in zip(FOUNDERS, statuses) if leaders == {status["header"]["member_id"]}), None)

        return int(await until(find, 60, "write at each node"))

    async def snapshot_bytes(self, node: int) -> int:
        """Returns the store's own figure for its keys and their history."""
        if self.is_etcd:
            return int((await self.statuses())[node - 1].get("dbSizeInUse", 0))
        metrics = await self.request(node, "GET", "/metrics", b"")
        return sum(map(int, re.findall(rb"(?m)^netbelt_raft_(?:data|history)_bytes\S* (\d+)", metrics)))

    async def join(self, leader: int) -> float:
        learner = b""
        if self.is_etcd:
            request = b'{"peerURLs":["http://10.0.0.%d:7002"],"isLearner":true}' % JOINER
            added = await until(lambda: self.post(leader, "/v3/cluster/member/add", request), 30, "new learner")
            learner = json.dumps({"ID": added["member"]["ID"]}).encode()

        async def votes() -> bool:
            members = (await self.post(leader, "/v3/cluster/member/list")).get("members", [])
            member = next((member for member in members if member.get("name") == f"n{JOINER}"), None)
            if member and learner:
                await self.post(leader, "/v3/cluster/member/promote", learner)
            return bool(member and not member.get("isLearner"))

        async def serves() -> bool:
            if self.processes[JOINER].poll() is not None:
                raise TimeoutError(f"the new member has exited with {self.processes[JOINER].returncode}")
            return await votes() and bool(await self.post(JOINER, "/v3/kv/range", b'{"key":"AA=="}'))

        began = time.monotonic()
        self.start(JOINER)
        await until(serves, self.options.join_seconds, "new voter")
        return time.monotonic() - began


class Load:
    """Sends writes on a schedule, whether or not the earlier ones were answered."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.latencies: list[float] = []
        self.failed_sizes: list[int] = []
        self.written_bytes = 0

    async def write(self, node: int, size: int, number: int) -> None:
        began = time.monotonic()
        if await self.cluster.put(node, size, number):
            self.latencies.append(time.monotonic() - began)
            self.written_bytes += size
        else:
            self.failed_sizes.append(size)

    async def run(self) -> None:
        numbers = {size: itertools.count() for size in KEYS}
        sizes = random.Random(0).sample(SIZES, len(SIZES))
        began = time.monotonic() + random.random()
        first = random.randrange(len(sizes))  # keeps the clusters from sending their large values at one moment
        async with background() as start:
            for count, node in enumerate(itertools.cycle(FOUNDERS)):
                await asyncio.sleep(began + count / WRITES_PER_SECOND - time.monotonic())
                size = sizes[(first + count) % len(sizes)]
                start(self.write(node, size, next(numbers[size])))


async def measure_writes(cluster: Cluster, row: Json) -> None:
    options, load = cluster.options, Load(cluster)
    await cluster.leader()
    async with background() as start:
        first_term = await cluster.term()
        start(load.run())
        await asyncio.sleep(options.warm_up)
        term = await cluster.term()
        await asyncio.sleep(options.seconds - options.warm_up)
        row.update(early_elections=term - first_term, elections=await cluster.term() - term)
        failed = len(load.failed_sizes)
        row.update(writes=len(load.latencies) + failed, failed=failed, failed_sizes=sorted(set(load.failed_sizes)))
        if len(load.latencies) > 1:
            percentiles = statistics.quantiles(load.latencies, n=100, method="inclusive")
            row.update(p50_ms=round(percentiles[49] * 1000), p99_ms=round(percentiles[98] * 1000))
        if "join" not in options.parts:
            return
        leader = await cluster.leader()
        snapshot = await cluster.snapshot_bytes(leader)
        row["written_mb"] = round(load.written_bytes / 1e6, 1)
        row["snapshot_mb"] = round(snapshot / 1e6, 1)
        term, failed = await cluster.term(), len(load.failed_sizes)
        try:
            row["join_s"] = round(await cluster.join(leader), 1)
        finally:
            row["join_mb"] = round(cluster.network.received_bytes(JOINER) / 1e6, 1)
            row.update(join_elections=await cluster.term() - term, join_failed=len(load.failed_sizes) - failed)
    await cluster.stop()
    if not cluster.is_etcd:
        row["tcp_s"] = round(await cluster.network.tcp_seconds(snapshot), 1)


async def first_write(cluster: Cluster, nodes: list[int], size: int = 100) -> float:
    """Does not wait for responses, because a store may hold a write for seconds that it has forwarded to the lost leader."""
    began = time.monotonic()
    times: list[float] = []

    async def write(node: int) -> None:
        if await cluster.put(node, size):
            times.append(time.monotonic() - began)

    async with background() as start:
        for node in itertools.cycle(nodes):
            if times:
                break
            if (elapsed := time.monotonic() - began) > 30:
                raise TimeoutError("no failover within 30 s")
            start(write(node))
            await asyncio.sleep(max(0.01, elapsed / 50))
    return round(times[0], 2)


async def measure_failover(cluster: Cluster, row: Json) -> None:
    for fault in ("kill", "silence") * cluster.options.rounds:
        await cluster.leader()
        await asyncio.sleep(1 + random.random())
        leader = await cluster.leader()
        await asyncio.sleep(random.random() / 10)  # a random moment between two heartbeats
        if fault == "kill":
            cluster.processes[leader].kill()
        else:
            cluster.network.cut(leader)
        row.setdefault(f"{fault}_s", []).append(await first_write(cluster, [node for node in FOUNDERS if node != leader]))
        await asyncio.sleep(2)  # a shorter fault would look like a bad link, and raise the timeouts of the next round
        cluster.network.cut(0)
        if fault == "kill":
            await kill(cluster.processes[leader])
            cluster.start(leader)


async def measure_mtu(cluster: Cluster, leader: int, others: list[int]) -> Json:
    cluster.network.cut(leader, NARROW)
    await asyncio.sleep(0.1)
    async with background() as start:
        start(Load(cluster).write(leader, ABOVE_MTU, 0))
        try:
            return {"resume_s": await first_write(cluster, others, ABOVE_MTU)}
        except TimeoutError:
            return {"resume_s": None}


async def measure_flushes(cluster: Cluster, leader: int, others: list[int]) -> Json:
    healthy, slow = Load(cluster), Load(cluster)
    for flush_ms, seconds in (800, 10), (2500, 20):
        delay = f"--inject=fsync,fdatasync:delay_enter={flush_ms}ms"
        command = ["strace", "-fqq", "-o/dev/null", "--trace=fsync,fdatasync", delay, f"-p{cluster.processes[leader].pid}"]
        tracer = await asyncio.create_subprocess_exec(*command)
        try:
            await asyncio.sleep(0.5)
            async with asyncio.TaskGroup() as writes:
                for number in range(seconds * WRITES_PER_SECOND):
                    await asyncio.sleep(1 / WRITES_PER_SECOND)
                    for node in FOUNDERS:
                        writes.create_task((healthy if node in others else slow).write(node, 100, number))
            await asyncio.sleep(3)  # so that no flush is fast between two tracers
        finally:
            tracer.terminate()
            await tracer.wait()

    def failed_percent(load: Load) -> float:
        return round(100 * len(load.failed_sizes) / (len(load.failed_sizes) + len(load.latencies)), 1)

    p50 = round(1000 * statistics.median(healthy.latencies)) if healthy.latencies else None
    return {"failed_percent": failed_percent(healthy), "slow_failed_percent": failed_percent(slow), "flush_p50_ms": p50}


async def measure_lag(cluster: Cluster, leader: int, others: list[int]) -> Json:
    async def write() -> None:
        for number in itertools.count():
            await asyncio.gather(cluster.put(leader, 100_000, number), asyncio.sleep(0.05))

    async def successes(method: str, path: str, body: bytes) -> int:
        async def after(seconds: int) -> bool:
            await asyncio.sleep(seconds)
            return bool(await cluster.request(others[0], method, path, body))

        return sum(await asyncio.gather(*map(after, range(15, 20))))

    cluster.network.cut(others[0], SLOW)
    async with background() as start:
        start(write())
        reads, ready = await asyncio.gather(successes("POST", "/v3/kv/range", b'{"key":"AA=="}'), successes("GET", "/readyz", b""))
    return {"reads": reads, "ready": ready}


async def compare_degraded(options: argparse.Namespace) -> None:
    rows: dict[str, Json] = {store: {column: [] for column in DEGRADE_COLUMNS} for store in options.stores}

    async def run(store: str, measure: Callable[[Cluster, int, list[int]], Awaitable[Json]]) -> None:
        async with contextlib.AsyncExitStack() as stack:
            cluster = Cluster(options, "0ms", store, stack)
            await cluster.leader()
            await asyncio.sleep(2 + random.random())
            leader = await cluster.leader()
            figures = await measure(cluster, leader, [node for node in FOUNDERS if node != leader])
        print(json.dumps({"store": store, "part": "degrade", **figures}), flush=True)
        for column, figure in figures.items():
            rows[store][column].append(math.inf if figure is None else figure)

    for _ in range(options.rounds):
        async with asyncio.TaskGroup() as group:
            for store, measure in itertools.product(options.stores, (measure_mtu, measure_flushes, measure_lag)):
                group.create_task(run(store, measure))
    print(markdown(["store", *DEGRADE_COLUMNS.values()], [[store, *map(spread, row.values())] for store, row in rows.items()]))


async def record_lateness(row: Json) -> None:
    """Records how long this program had to wait for a processor. A figure near a timeout means that the machine was overloaded."""
    while True:
        due = time.monotonic() + 0.1
        await asyncio.sleep(0.1)
        row["client_late_ms"] = max(row.get("client_late_ms", 0), round((time.monotonic() - due) * 1000))


def spread(figures: list[float] | None) -> str:
    return f"{statistics.median(figures):.4g} ({min(figures):.4g} to {max(figures):.4g})" if figures else "-"


def markdown(header: list[str], lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in [header, ["---"] * len(header), *lines])


def table(rows: dict[tuple[str, str], Json]) -> str:
    lines = []
    for (name, store), row in rows.items():
        cells = [str(row.get(column, "-")) for column in COLUMNS]
        lines.append([name, str(CONDITIONS[name].mbit), store, *cells, spread(row.get("kill_s")), spread(row.get("silence_s"))])
    return markdown(["condition", "link, Mbit/s", "store", *COLUMNS.values(), "failover after a kill, s", "after a silence, s"], lines)


async def compare(options: argparse.Namespace) -> None:
    rows: dict[tuple[str, str], Json] = {(name, store): {} for name in options.conditions for store in options.stores}
    slots = asyncio.Semaphore(options.jobs)

    async def measure(name: str, store: str, part: str) -> None:
        row: Json = {}
        async with contextlib.AsyncExitStack() as stack, background() as start:
            start(record_lateness(row))
            try:
                await (measure_writes if part == "writes" else measure_failover)(Cluster(options, name, store, stack), row)
            except TimeoutError as error:
                row["error"] = str(error)
        rows[name, store].update(row)
        print(json.dumps({"condition": name, "store": store, "part": part, **row}), flush=True)

    async def run(name: str, store: str, parts: list[str], delay: float = 0) -> None:
        await asyncio.sleep(delay)
        async with slots:
            for part in parts:
                await measure(name, store, part)

    writes = ["writes"] if {"writes", "join"} & set(options.parts) else []
    failover = ["failover"] if "failover" in options.parts else []
    async with asyncio.TaskGroup() as group:
        # The slowest link starts first, and the starts are apart, so that the joins do not compete for the processors.
        shared = sorted((key for key in rows if key[0] != "busy"), key=lambda key: CONDITIONS[key[0]].mbit)
        for number, (name, store) in enumerate(shared):
            group.create_task(run(name, store, writes + failover * (name != "0ms"), number * options.seconds / 100))
    for store in options.stores * ("0ms" in options.conditions):
        await run("0ms", store, failover)
    if "busy" in options.conditions:
        async with busy(CONDITIONS["busy"]), asyncio.TaskGroup() as group:
            for store in options.stores:
                group.create_task(run("busy", store, writes + failover))
    print(table(rows))


@contextlib.asynccontextmanager
async def busy(condition: Condition) -> AsyncIterator[None]:
    async with contextlib.AsyncExitStack() as stack:
        for _ in range(condition.busy_processes):
            stack.callback((await asyncio.create_subprocess_exec("sh", "-c", "while :; do :; done")).kill)
        yield


async def run_command(options: argparse.Namespace) -> None:
    for name in options.conditions:
        async with busy(CONDITIONS[name]), contextlib.AsyncExitStack() as stack:
            spaces = {f"NODE{node}": path for node, path in Network(options, CONDITIONS[name], stack).spaces.items()}
            shell = await asyncio.create_subprocess_shell(options.run, env={**os.environ, **spaces, "CONDITION": name})
            if status := await shell.wait():
                print(f"{name}: the command has exited with {status}", file=sys.stderr)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add, parts, stores = parser.add_argument, ["writes", "join", "failover", "degrade"], ["raft-node", "etcd"]
    add("conditions", nargs="*", default=list(CONDITIONS), help=f"among {', '.join(CONDITIONS)} (all)")
    add("--skip", nargs="+", default=[], choices=CONDITIONS, metavar="CONDITION", help="conditions to leave out")
    add("--parts", nargs="+", default=parts, choices=parts, help="join includes writes (all)")
    add("--stores", nargs="+", default=stores, choices=stores, help="(both)")
    add("--seconds", type=float, default=300, help="duration of the writes (%(default)s)")
    add("--warm-up", type=float, default=30, help="seconds in which elections count as early (%(default)s)")
    add("--join-seconds", type=float, default=150, help="time after which a join has failed (%(default)s)")
    add("--rounds", type=int, default=5, help="failovers and degradations of each kind (%(default)s)")
    add("--jobs", type=int, default=18, help="clusters at once (%(default)s)")
    add("--etcd", default="etcd", help="the program, which tests/etcd/install.sh unpacks (%(default)s)")
    add("--old", metavar="DIR", help="also measure the raft-node in this directory")
    add("--mixed", nargs="+", default=[], metavar="DIR", help="directories that replace BIN for the first nodes")
    add("--congestion", metavar="NAME", help="TCP's congestion control, such as cubic (that of the machine)")
    add("--logs", type=Path, metavar="DIR", help="keep the logs of the nodes")
    add("--run", metavar="COMMAND", help="only run a shell command on each network: $NODE1 to $NODE4 have 10.0.0.1 to 10.0.0.4")
    options = parser.parse_args()
    if unknown := set(options.conditions) - set(CONDITIONS):
        parser.error(f"unknown conditions: {', '.join(unknown)}")
    options.stores += ["old"] * bool(options.old)
    options.conditions = [name for name in options.conditions if name not in options.skip]
    if not options.run and "raft-node" in options.stores and "BIN" not in os.environ:
        parser.error("set BIN to the directory of raft-node")
    if not options.run and "etcd" in options.stores and "Version: 3.5" not in subprocess.getoutput(f"{options.etcd} --version"):
        parser.error(f"{options.etcd} is not etcd 3.5: set --etcd")
    return options


async def run_until_signal(options: argparse.Namespace) -> None:
    task = asyncio.current_task()
    assert task
    for number in signal.SIGTERM, signal.SIGHUP:
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    if options.run:
        return await run_command(options)
    if options.parts != ["degrade"]:
        await compare(options)
    if "degrade" in options.parts:
        await compare_degraded(options)


def main() -> None:
    options = parse_options()
    if options.logs:
        options.logs.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="netbelt-network-") as home:
        options.home = Path(home)
        subprocess.run(["cc", "-O2", "-o", options.home / "links", Path(__file__).with_name("links.c")], check=True)
        try:
            asyncio.run(run_until_signal(options))
        except (KeyboardInterrupt, asyncio.CancelledError):
            sys.exit(130)


main()
