"""Starts three nodes of BIN on loopback, and sends them requests. SIZE is the size of a value, and CLIENTS the number of connections."""

import asyncio
import collections
import contextlib
import itertools
import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

SIZE = int(os.environ.get("SIZE", "100"))
CLIENTS = int(os.environ.get("CLIENTS", "64"))
Request = tuple[str, str, bytes]


def cgroup_root() -> tuple[Path, str]:
    """Returns the directory for new cgroups, and the name of the file with the limit."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        if ":memory:" in line:
            return Path("/sys/fs/cgroup/memory" + line.split(":", 2)[2]), "memory.limit_in_bytes"
    return Path("/sys/fs/cgroup"), "memory.max"


def encode(request: Request) -> bytes:
    method, path, body = request
    return f"{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {len(body)}\r\n\r\n".encode() + body


class Node:
    def __init__(self, tool: str, flags: list[str], number: int, ports: list[int], home: str, cgroup: Path | None) -> None:
        self.port, self.data = ports[number], Path(home, str(number))
        self.command = [f"{os.environ['BIN']}/{tool}", "-q", "--id", f"n{number}", "--listen", f"127.0.0.1:{self.port}"]
        self.command += ["--data-dir", str(self.data), *flags]
        self.command += [f"--peer=n{other}=127.0.0.1:{port}" for other, port in enumerate(ports) if other != number]
        if cgroup:
            self.command = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(cgroup / "cgroup.procs"), *self.command]
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def mebibytes(self, field: str) -> int:
        assert self.process.poll() is None, f"the node at {self.port} has died with {self.process.returncode}"
        return int(Path(f"/proc/{self.process.pid}/status").read_text().split(f"{field}:")[1].split()[0]) >> 10

    def processor_seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")")[-1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    async def send(self, requests: Iterable[Request], on_response: Callable[[int, bytes], None]) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        with contextlib.closing(writer):
            for request in requests:
                writer.write(encode(request))
                head = await reader.readuntil(b"\r\n\r\n")
                on_response(int(head[9:12]), await reader.readexactly(int(head.split(b"content-length: ")[1].split(b"\r")[0])))

    async def get(self, path: str) -> dict[str, Any]:
        """Returns the body, which is empty unless the status is 200."""
        found: dict[str, Any] = {}
        with contextlib.suppress(OSError, EOFError):
            await self.send([("GET", path, b"")], lambda status, body: found.update(json.loads(body) if status == 200 else {}))
        return found

    async def load(self, requests: Iterator[Request], last: int = 0) -> dict[int, int]:
        """Sends requests until one gets the status `last`, and counts the statuses. 0 counts lost connections."""
        counts: collections.Counter[int] = collections.Counter()
        has_ended = False

        async def client() -> None:
            nonlocal has_ended
            while not has_ended and self.process.poll() is None:
                try:
                    rest = itertools.takewhile(lambda _: not (last and counts[last]), requests)
                    await self.send(rest, lambda status, _: counts.update([status]))
                    has_ended = True
                except (OSError, EOFError):
                    counts[0] += 1

        await asyncio.gather(*(client() for _ in range(CLIENTS)))
        return dict(counts)

    def fill(self, requests: Iterator[Request]) -> None:
        """Sends pipelined requests, which must succeed. With `load`, this script would be slower than the nodes, and hide their growth."""
        depth = max(1, 16384 // (SIZE + 100))  # the requests and the responses fit into the buffers of a socket
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(socket.create_connection(("127.0.0.1", self.port), 60)) for _ in range(CLIENTS)]
            while batch := list(itertools.islice(requests, depth * CLIENTS)):
                for number, client in enumerate(clients):
                    client.sendall(b"".join(map(encode, batch[number::CLIENTS])))
                for number, client in enumerate(clients):
                    expected, responses = len(batch[number::CLIENTS]), b""
                    while responses.count(b"\r\n\r\n") < expected:
                        responses += (received := client.recv(1 << 20))
                        assert received, "the node has closed a connection"
                    assert responses.count(b"HTTP/1.1 20") == expected, responses[-500:]


async def until(condition: Callable[[], Awaitable[Any]]) -> float:
    began = time.monotonic()
    while not await condition():
        assert time.monotonic() < began + 120, "timed out"
        await asyncio.sleep(0.02)
    return time.monotonic() - began


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as sockets:
        return [sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@contextlib.contextmanager
def cluster(tool: str, flags: list[str], limit: int | None = None) -> Iterator[list[Node]]:
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory())
        ports, nodes = free_ports(3), []
        for number in range(3):
            cgroup = None
            if limit:
                root, file = cgroup_root()
                cgroup = Path(tempfile.mkdtemp(prefix="netbelt-", dir=root))
                stack.callback(cgroup.rmdir)
                (cgroup / file).write_text(str(limit))
            nodes.append(Node(tool, flags, number, ports, home, cgroup))
            stack.callback(nodes[-1].kill)
        yield nodes


async def leader_first(nodes: list[Node]) -> list[Node]:
    for node in nodes:
        await until(lambda: node.get("/readyz"))  # noqa: B023
    leader = int((await nodes[0].get("/status"))["leaderId"][1:])
    return nodes[leader:] + nodes[:leader]
